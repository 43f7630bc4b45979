/* The findings of pgregentctl doctor (checks.def), and the document that collects them:
 * {"findings": [{name, level, member, what, why, fix}], "not_checked": [{member, check, reason}]}.
 * No I/O. The worker and pgregentctl use it. */
#pragma once
#include <jansson.h>

#include "common/core/err.h"

enum finding_id {
#define HEADING(text)
#define FINDING(id, name, level, when, why, fix) FINDING_##id,
#include "common/status/checks.def"
#undef FINDING
#undef HEADING
};

json_t *checks_document_new(void); /* NULL = no memory */
/* member NULL: the finding is about the whole cluster. The format says what was found. */
void checks_found(json_t *doc, enum finding_id id, const char *member, const char *fmt, ...)
	PRINTF(4, 5);
/* Records a check that could not run, so that nobody takes it for passed. The format says why. */
void checks_skipped(json_t *doc, const char *member, const char *check, const char *fmt, ...)
	PRINTF(4, 5);
