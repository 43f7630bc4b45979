/* The document in which the members and pgregentctl doctor collect what their checks find:
 * {"findings": [{name, level, member, what, why, fix}], "not_checked": [{member, check, reason}]}.
 *
 * Released programs and scripts read it, so `name` is the alias of an entry that has one, and
 * `level` has the word "note" for info. checks_finish() adds the catalogue's name and level as
 * `condition` and `severity`. No I/O. */
#pragma once
#include <jansson.h>

#include "common/core/err.h"
#include "common/status/catalogue.h"

json_t *checks_document_new(void); /* NULL = no memory */
/* id has a row in checks.def. member NULL: the finding is about the whole cluster. The format says
 * what was found. */
void checks_found(json_t *doc, enum entry_id id, const char *member, const char *fmt, ...)
	PRINTF(4, 5);
/* Records a check that could not run, so that nobody takes it for passed. The format says why. */
void checks_skipped(json_t *doc, const char *member, const char *check, const char *fmt, ...)
	PRINTF(4, 5);
/* Adds the conditions of the cluster's status, after the checks that may have found them too. A row
 * with "repeats": true is such a fault under its second name, and is not for people. */
void checks_add_conditions(json_t *doc, const json_t *conditions);
/* Gives each finding its `condition` and `severity`, and puts the most severe ones first. */
void checks_finish(json_t *doc);
