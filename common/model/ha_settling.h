/* Tells when a standby has got over its start, for /readiness?failover=true. A rollout stops the
 * leader as soon as the last restarted pod is ready, so by then that pod must be able to take over.
 * Only obstacles that pass by themselves count. No HA rule reads the result. Pure;
 * worker/ha/settling.c has the code. */
#pragma once
#include "common/model/ha_plan.h"

struct settling {
	uint64_t generation; /* of the postmaster that the other fields are about */
	/* It stays set until PostgreSQL is started again, so that the probe does not flap when the
	 * leader or /sync changes, or the DCS is unreachable. */
	bool settled;
	int64_t streamed_ms;   /* when it was first seen streaming; 0 = not yet */
	int64_t stream_due_ms; /* until then it may be changing its upstream after a switchover */
	int64_t look_ms;       /* when an HA cycle should read the facts again; 0 = as usual */
};

void ha_settle(const struct ha_view *view, const struct ha_memory *memory,
	const struct forecast *forecast, struct settling *settling);
