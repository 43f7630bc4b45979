/* Changes of pg_hba and pg_ident in the dynamic configuration: making them, and checking them
 * before they are written. Pure; pgregentctl uses all of it, and the worker the refusals. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"
#include "common/core/err.h"

#define HBA_COMPLETED_SINCE "0.4" /* the first release whose agents add the nodes' rules */

/* Puts the rule before the user's other rules in each list of config, unless it is there. */
MUST_USE enum err_code hba_change_add(json_t *config, const char *rule, struct err *err);
/* ERR_NOTFOUND: no list has the rule. */
MUST_USE enum err_code hba_change_remove(json_t *config, const char *rule, struct err *err);

/* In these functions tree is a node's configuration, and before may be NULL. */
bool hba_change_touches(const json_t *before, const json_t *after);
#define HBA_CHANGE_LISTS 8 /* those of pg_hba, and then those of pg_ident */
/* Returns the key of that list and its text for rules_trial.h, or NULL if it is not changed. */
const char *hba_change_text(
	const json_t *before, const json_t *after, unsigned list, struct buf *out);
#define HBA_CHANGE_REFUSED "PostgreSQL does not accept postgresql.%s: %s"
/* Refuses what would lock out the nodes of a cluster of init, although their agents complete the
 * lists. old_members names the members whose agents do not, and is "" if there are none. */
MUST_USE enum err_code hba_change_check(const json_t *tree, const json_t *before,
	const json_t *after, const char *old_members, struct err *err);
/* For other clusters: adds a line for each login of the agents that the change shuts out. members
 * is that list of GET /cluster. */
void hba_change_warn(const json_t *tree, const json_t *before, const json_t *after,
	const json_t *members, struct buf *out);
