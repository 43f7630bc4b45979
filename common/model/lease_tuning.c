/* Derives the length of the short lease from the stalls that a cluster remembers. Pure. */
#include "common/model/lease_tuning.h"

#include <stddef.h>

#include "common/model/short_lease.h"

#define FIRST_LEVEL 2 /* of a cluster that has not been observed for QUIET_TIME_S */
#define TOP_LEVEL   (TUNED_LEASES - 1)

const int64_t tuned_leases_ms[TUNED_LEASES] = { 1500, 2000, 3000, 5000, 8000 };

/* A stall that fenced a primary says little about the next one, and a second false failover costs
 * more than a slow real one. So it gets the longest lease. A stall that the primary survived turns
 * nothing off, because the leader falls back to the DCS when only its peers are silent. */
unsigned lease_stall_level(const struct lease_stall *stall, int64_t lease_ms)
{
	int64_t top_ms = tuned_leases_ms[TOP_LEVEL];
	if (stall->fenced)
		return lease_ms >= top_ms ? LEVEL_OFF : TOP_LEVEL;
	if (lease_ms == 0 && stall->ms > short_lease_survives_ms(top_ms))
		return LEVEL_OFF;
	unsigned level = 0;
	while (level < TOP_LEVEL &&
		2 * short_lease_survives_ms(tuned_leases_ms[level]) < 3 * stall->ms)
		level++;
	return level;
}

bool lease_tuning_remembers(const struct lease_tuning *t, unsigned level)
{
	const struct lease_stall *stall = &t->stalls[level];
	return stall->ms != 0 && t->observed_s - stall->observed_s < STALL_MEMORY_S;
}

static unsigned level_without_stalls(const struct lease_tuning *t)
{
	return t->observed_s < QUIET_TIME_S ? FIRST_LEVEL : 0;
}

unsigned lease_tuning_level(const struct lease_tuning *t)
{
	unsigned level = LEVEL_OFF;
	while (level > level_without_stalls(t) && !lease_tuning_remembers(t, level))
		level--;
	return level;
}

const struct lease_stall *lease_tuning_cause(const struct lease_tuning *t)
{
	unsigned level = lease_tuning_level(t);
	return level > level_without_stalls(t) ? &t->stalls[level] : NULL;
}

int64_t lease_tuning_left_s(const struct lease_tuning *t)
{
	unsigned level = lease_tuning_level(t);
	if (level == 0)
		return 0;
	if (lease_tuning_remembers(t, level))
		return t->stalls[level].observed_s + STALL_MEMORY_S - t->observed_s;
	return QUIET_TIME_S - t->observed_s;
}
