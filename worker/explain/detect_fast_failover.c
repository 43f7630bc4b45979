/* Conditions of fast_failover. Worker process. */
#include <string.h>

#include "worker/explain/explain.h"

void detect_fast_failover(struct explain *ex)
{
	char why[FIELD_TEXT_BYTES];
	int64_t failure = ex->fast_failover->link.report.socket_errno;
	if (failure != 0)
		condition_holds(&ex->conditions, CONDITION_HEARTBEAT_PORT_FAILS,
			.reason = strerror((int)failure));
	if (fast_failover_is_suspended(ex->fast_failover, why, sizeof(why)))
		condition_holds(&ex->conditions, CONDITION_FAST_FAILOVER_SUSPENDED, .reason = why,
			.limit_ms = ex->g->set.ttl_ms);
}
