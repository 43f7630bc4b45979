/* What the agent knows of the server module in worker/programs/module. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define COMMIT_MODULE		"pgregent_commits"
#define COMMIT_MODULE_MAJOR_MIN 14
#define COMMIT_MODULE_SETTING	"protect_commits" /* in the dynamic configuration */
/* True also on a server without the module. */
#define ADMITS_CLIENTS_SQL                                                                         \
	"pg_catalog.current_setting('" COMMIT_MODULE ".admits_clients', true)"                     \
	" IS DISTINCT FROM 'off'"
/* A server that has loaded a lower revision does not count as protected. */
#define COMMIT_MODULE_REVISION_MIN 2
/* 0 = not loaded. Revision 1, of release 0.3.0, lacks the setting that shows it. */
#define COMMIT_MODULE_REVISION_SQL                                                                 \
	"CASE WHEN pg_catalog.current_setting('" COMMIT_MODULE                                     \
	".admits_clients', true) IS NULL THEN '0' ELSE "                                           \
	"COALESCE(pg_catalog.current_setting('" COMMIT_MODULE ".revision', true), '1') END"

static inline bool commit_module_is_wanted(bool protect_commits, int32_t major)
{
	return protect_commits && major >= COMMIT_MODULE_MAJOR_MIN;
}
