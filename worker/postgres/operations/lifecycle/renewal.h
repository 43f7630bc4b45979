/* Waits for an overdue renewal of the leader lease, between a stop and a start of the primary. A
 * primary may not start while a renewal is overdue, and a failed start would cause a failover or
 * discard a bootstrap. The wait ends at the latest with the lease that was in force when it began.
 * The caller reads the lease afterwards. Worker process. */
#pragma once
#include "worker/base/coroutine.h"

struct seq_renewal {
	struct co co;
	/* Returns the end of the lease while its renewal is overdue, and otherwise 0. */
	int64_t (*overdue_lease_until)(void *arg);
	void *arg;
	/* private */
	int64_t until_ms;
};
void seq_renewal_step(struct co *co);
