/* Decides what this member writes to the DCS key of `fast_failover: auto` (lease_tuning.h). A
 * member that asks for heartbeats adds its stalls. The leader also adds the time for which it has
 * watched, and says whether the DCS may be patient. This code does no I/O and reads no clock. */
#pragma once
#include "worker/ha/lease/arming.h"

/* The DCS stays patient for so long without the short lease, which a change of leader interrupts.
 */
#define PATIENCE_GRACE_MS 10000

/* A new worker begins with zeros. */
struct tuner {
	/* From the previous report of pgregent-heartbeat. */
	uint64_t heartbeat_id;
	int64_t expiries[OBSERVED_LEASES], answered_ms;

	struct lease_stall stall; /* the worst that the key does not show yet */
	unsigned stall_level;

	/* As the leader. */
	int64_t lacking_since_ms; /* since when it has no short lease; 0 = it has one */
	int64_t stepped_ms;	  /* of the last step with a short lease; 0 = that was without */
	int64_t observed_ms;	  /* that the key does not include yet */

	int64_t written_ms,
		written_over; /* the time of the last write, and the version before it */
};

struct tuner_plan {
	bool writes; /* write `key` if the DCS has key.version, or lacks the key for 0 */
	struct lease_tuning key;
	int64_t wake_ms; /* when to call again; INT64_MAX = no timer */
};

/* The short lease of this length has expired, in a stall of stall_ms. */
void tuner_take_expiry(struct tuner *t, int64_t lease_ms, int64_t stall_ms);
/* Call this after each arming_step(). */
void tuner_step(struct tuner *t, const struct short_lease_facts *f, const struct arming *a,
	int64_t now_ms, int64_t wall_s, struct tuner_plan *out);
