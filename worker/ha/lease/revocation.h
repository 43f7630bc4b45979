/* When a member deletes the key of a leader whose short lease has ended. All voters have voted
 * then, so that leader's PostgreSQL is dead. The ordinary leader race follows. This code does no
 * I/O and reads no clock. */
#pragma once
#include "worker/ha/lease/arming.h"

/* Plain data. A new worker begins with zeros. */
struct revocation {
	/* The last leader that a snapshot has shown. */
	char leader[LIMIT_NAME];
	int64_t version;
	uint64_t heartbeat_id;
	int64_t ended_ms; /* when its votes were complete; 0 = they are not */
	int64_t freed_ms; /* when its key was seen to be gone; 0 = it is there */
	int64_t delete_at_ms;
};

/* True: delete the leader key now, if it is at r->version. *out_wake_ms: when to call again, or
 * INT64_MAX. */
bool revocation_step(struct revocation *r, const struct short_lease_facts *f, int64_t now_ms,
	int64_t *out_wake_ms);
/* The leader that the race need not wait for, or "". */
const char *revocation_fenced_leader(const struct revocation *r, int64_t now_ms);
