/* What a cluster of pgregent init lacks of the defaults that a new one gets. See checks.h. Worker
 * process. */
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/checks/checks.h"

/* The settings of a library are listed only while it is loaded. */
void checks_of_defaults(struct checks *ck, const json_t *settings)
{
	const char *self = ck->g->welcome.name;
	const char *prefix = json_path_or_empty(settings, "log_line_prefix");
	const json_t *cron_workers = json_object_get(settings, "cron.use_background_workers");
	if (!json_is_true(json_path(ck->g->tree, "raft.managed")))
		return;
	if (str_eq(json_string_value(cron_workers), "off") &&
		str_eq(json_string_value(json_object_get(settings, "cron.host")), "localhost"))
		checks_found(ck->doc, FINDING_CRON_CANNOT_LOG_IN, self,
			"pg_cron is loaded, and cron.use_background_workers is off");
	/* The cure is the same for all members, so only one of them reports these. */
	if (!str_eq(ck->store->c->leader, self))
		return;
	if (json_object_get(settings, "pg_stat_statements.max") == NULL)
		checks_found(ck->doc, FINDING_NO_QUERY_STATISTICS, self,
			"pg_stat_statements is not in shared_preload_libraries");
	if (strstr(prefix, "%u") == NULL || strstr(prefix, "%d") == NULL)
		checks_found(ck->doc, FINDING_LOG_WITHOUT_CLIENT, self,
			"log_line_prefix lacks the user or the database");
	if (!ck->g->set.keep_logical_slots)
		checks_found(ck->doc, FINDING_LOGICAL_SLOTS_DROPPED, self,
			"postgresql.keep_logical_slots is off");
}
