/* Conditions of a member of a Citus cluster. Worker process. */
#include "worker/explain/explain.h"

void detect_citus(struct explain *ex)
{
	struct citus_troubles t = citus_troubles_of(ex->server->citus);
	struct conditions *cs = &ex->conditions;
	if (t.unconfirmed != NULL)
		condition_holds(cs, CONDITION_CITUS_COORDINATOR_UNREACHABLE,
			.group = ex->g->set.citus_group, .reason = t.unconfirmed);
	if (t.unreadable != NULL)
		condition_holds(cs, CONDITION_CITUS_GROUPS_UNREADABLE, .reason = t.unreadable);
	if (t.update_failure != NULL)
		condition_holds(cs, CONDITION_CITUS_UPDATE_FAILS, .group = t.failed_group,
			.reason = t.update_failure);
	if (t.held_for != NULL)
		condition_holds(cs, CONDITION_CITUS_QUERIES_HELD, .group = t.held_group,
			.member = t.held_for);
}
