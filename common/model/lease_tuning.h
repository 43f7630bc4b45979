/* The DCS key /fast_failover: the stalls from which `fast_failover: auto` derives the length of the
 * short lease. Any member writes it, by compare-and-swap. No safety rule depends on it, because
 * each request for a short lease carries its own length. This code does no I/O and reads no clock.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

/* The lengths, ascending. One more level stands for "off". */
#define TUNED_LEASES 5
#define LEVEL_OFF    TUNED_LEASES
extern const int64_t tuned_leases_ms[TUNED_LEASES];

/* These count only time in which a leader was watching for stalls, so no wall clock matters. The
 * first is long enough for a nightly job, and the second for a weekly one. */
#define QUIET_TIME_S   (25 * 3600)
#define STALL_MEMORY_S (8 * 24 * 3600)
/* No level would survive a longer interruption, so that is an outage and changes nothing. */
#define STALL_MAX_MS 12000

/* While the short lease gives the speed, the DCS lease has at least this length, and the HA cycle
 * this interval. The leader then survives a DCS that stalls for STALL_MAX_MS. */
#define PATIENT_TTL_MS	     20000
#define PATIENT_LOOP_WAIT_MS 2000

struct lease_stall {
	int64_t ms;		 /* 0 = none */
	char member[LIMIT_NAME]; /* that heard no other member for so long */
	bool fenced;		 /* its short lease expired */
	int64_t wall_s;		 /* only for display */
	int64_t observed_s;	 /* lease_tuning.observed_s at that time */
};

struct lease_tuning {
	int64_t version; /* 0 = the key does not exist */
	/* The leader has the short lease, or lacks it only because of stalls. */
	bool patient;
	int64_t observed_s;
	struct lease_stall stalls[LEVEL_OFF + 1]; /* the last one that needed each level */
};

static inline int64_t lease_level_ms(unsigned level)
{
	return level < LEVEL_OFF ? tuned_leases_ms[level] : 0;
}

/* The level that keeps a margin over this stall. lease_ms: the length at that time, or 0. */
unsigned lease_stall_level(const struct lease_stall *stall, int64_t lease_ms);
bool lease_tuning_remembers(const struct lease_tuning *t, unsigned level);
unsigned lease_tuning_level(const struct lease_tuning *t);
/* The stall without which the level would be lower, or NULL. */
const struct lease_stall *lease_tuning_cause(const struct lease_tuning *t);
/* The observed time after which the level falls, or 0 if it is the lowest. */
int64_t lease_tuning_left_s(const struct lease_tuning *t);
