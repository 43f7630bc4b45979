/* Decides when a replica deletes the leader key under fast_failover. The leader has chosen members
 * to extend its short lease, the voters. Once all voters have voted that the lease has ended, the
 * leader's PostgreSQL is known to be fenced, and the key is deleted. The ordinary leader race
 * follows. This code does no I/O and reads no clock. */
#pragma once
#include "worker/ha/lease/arming.h"

struct revocation {
	/* The last leader that a snapshot has shown. */
	char leader[LIMIT_NAME];
	int64_t version;
	/* Its last two heartbeat processes. A machine that boots at once has a new one before the
	 * vote. */
	uint64_t heartbeat_ids[2];
	int64_t ended_ms; /* when all voters had voted that the short lease ended; 0 = not yet */
	int64_t freed_ms; /* when the leader key was first seen to be gone; 0 = it exists */
	int64_t delete_at_ms;
};

/* Returns true if the caller must now delete the leader key, by compare-and-swap on r->version.
 * Sets *out_wake_ms to the time of the next call, or to INT64_MAX if no timer is needed. */
bool revocation_step(struct revocation *r, const struct short_lease_facts *f, int64_t now_ms,
	int64_t *out_wake_ms);
/* Returns the name of the leader if its short lease has just ended, and otherwise "". That member
 * is fenced, so the leader race need not poll it. */
const char *revocation_fenced_leader(const struct revocation *r, int64_t now_ms);
