/* Conditions of fast_failover. Worker process. */
#include <string.h>

#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "worker/explain/explain.h"

#define HOUR_S 3600

static void detect_raised(struct explain *ex)
{
	const struct settings *set = &ex->g->set;
	const struct cluster *c = ex->store->c;
	const struct lease_stall *stall = lease_tuning_cause(&c->tuning);
	char at[40];
	if (!set->patient || stall == NULL || !str_eq(c->leader, ex->g->welcome.name))
		return;
	clock_iso8601(stall->wall_s * 1000000, at, sizeof(at));
	condition_holds(&ex->conditions, CONDITION_FAST_FAILOVER_RAISED, .member = stall->member,
		.duration_ms = stall->ms, .at = at, .state = stall->fenced ? "fenced" : "",
		.count = (lease_tuning_left_s(&c->tuning) + HOUR_S - 1) / HOUR_S,
		.limit_ms = set->fast_failover_ms != 0 ? set->fast_failover_ms
						       : settings_dcs_lease_ms(set));
}

void detect_fast_failover(struct explain *ex)
{
	char why[FIELD_TEXT_BYTES];
	int64_t failure = ex->fast_failover->link.report.socket_errno;
	if (failure != 0)
		condition_holds(&ex->conditions, CONDITION_HEARTBEAT_PORT_FAILS,
			.reason = strerror((int)failure));
	if (fast_failover_is_suspended(ex->fast_failover, why, sizeof(why)))
		condition_holds(&ex->conditions, CONDITION_FAST_FAILOVER_SUSPENDED, .reason = why,
			.limit_ms = settings_dcs_lease_ms(&ex->g->set));
	detect_raised(ex);
}
