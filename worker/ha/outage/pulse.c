/* Decides whether an unresponsive PostgreSQL is hung or only slow. It is hung if its processes stay
 * idle in every sample until the time limit. Any activity, or a gap in the samples, restarts the
 * timer. If the disk is stalled, the limit is at least DISK_MS. Pure. */
#include "worker/ha/outage/pulse.h"

#include <stddef.h>

#include "common/core/invariant.h"

#define ASK_MIN_MS     1000
#define ASK_MAX_MS     5100 /* only one probe fits between two HA cycles that are 10 s apart */
#define WATCH_MIN_MS   4000
#define RESERVE_MIN_MS 500
#define RESERVE_MAX_MS 2000
/* The first sample of the processes is taken up to this long after the probe query. */
#define FIRST_LOOK_MS 1000
/* If two samples are further apart than this, the hang timer restarts: the whole machine was frozen
 * or overloaded, which explains why PostgreSQL did not respond. */
#define LOOK_GAP_MS 3000
/* Up to 1/50 of a CPU counts as idle, because timers and new connections use some CPU time. */
#define IDLE_SHARE   50
#define IDLE_MORE_US 20000
/* While the disk is stalled, PostgreSQL counts as hung only after at least this long. A disk
 * usually recovers, and a failover does not help if the standbys use the same storage. */
#define DISK_MS		60000
#define FILES_SILENT_MS 1500

static int64_t clamp(int64_t v, int64_t min, int64_t max)
{
	return v < min ? min : v > max ? max : v;
}

/* Leaves WATCH_MIN_MS of the timeout for observing the processes of an unresponsive PostgreSQL. */
int64_t pulse_ask_every_ms(int64_t timeout_ms)
{
	return clamp((timeout_ms - WATCH_MIN_MS) / 2, ASK_MIN_MS, ASK_MAX_MS);
}

int64_t pulse_limit_ms(int64_t timeout_ms)
{
	return timeout_ms - pulse_ask_every_ms(timeout_ms) -
	       clamp(timeout_ms / 10, RESERVE_MIN_MS, RESERVE_MAX_MS);
}

const char *pulse_word(enum pulse_why why)
{
	static const char *const words[PULSE_WHY_COUNT] = {
		[PULSE_ANSWERS] = "it answers",
		[PULSE_UNKNOWN] = "its processes cannot be seen",
		[PULSE_WORKS] = "its processes are active",
		[PULSE_DISK] = "it waits for the disk",
		[PULSE_IDLE] = "its processes are idle",
		[PULSE_DEAF] = "it accepts no connections, its postmaster is stopped",
		[PULSE_STOPPED] = "its processes are stopped",
	};
	INVARIANT((unsigned)why < PULSE_WHY_COUNT);
	return words[why];
}

void pulse_answered(struct pulse *p)
{
	*p = (struct pulse){ .silent_ms = 0 };
}

static void begin_anew(struct pulse *p, const struct pulse_look *l)
{
	p->still_ms = l->at_ms;
	p->still_worked_us = l->worked_us;
}

/* Whether PostgreSQL was active since still_ms. A drop in CPU time counts: a process has exited. */
static bool at_work(const struct pulse *p, const struct pulse_look *l)
{
	int64_t idle_us = (l->at_ms - p->still_ms) * 1000 / IDLE_SHARE + IDLE_MORE_US;
	return l->running > 0 || l->worked_us < p->still_worked_us ||
	       l->worked_us - p->still_worked_us > idle_us;
}

static void judge(struct pulse *p, const struct pulse_look *l, int64_t limit_ms)
{
	bool all_stopped = l->stopped == l->processes;
	bool readable = l->files_answered_ms >= p->still_ms;
	int64_t need_ms = limit_ms - FIRST_LOOK_MS;
	if ((p->disk || !readable) && need_ms < DISK_MS)
		need_ms = DISK_MS;
	/* A new connection that hangs is not enough, as a catalog lock may block only logins. An
	 * established connection must hang too (l->held), or all processes must be suspended. */
	p->hung = p->lasting && (all_stopped || l->held) && l->at_ms - p->still_ms >= need_ms;
}

static void weigh(struct pulse *p, const struct pulse_look *l, int64_t limit_ms)
{
	bool first = p->still_ms == 0;
	if (first || at_work(p, l)) {
		begin_anew(p, l);
		p->why = PULSE_WORKS;
		if (!first || l->running > 0)
			return;
	}
	bool disk = l->waiting > 0 || l->files_waiting_ms >= FILES_SILENT_MS;
	bool woken = p->why == PULSE_STOPPED && l->stopped == 0;
	if (disk != p->disk || woken)
		begin_anew(p, l);
	p->disk = disk;
	p->why = disk ? PULSE_DISK : l->stopped > 0 ? PULSE_STOPPED : PULSE_IDLE;
	judge(p, l, limit_ms);
}

void pulse_looked(struct pulse *p, const struct pulse_look *l, int64_t asked_ms, int64_t timeout_ms)
{
	int64_t limit_ms = pulse_limit_ms(timeout_ms);
	if (p->silent_ms == 0)
		p->silent_ms = asked_ms;
	int64_t since_ms = p->looked_ms != 0 ? p->looked_ms : asked_ms;
	if (l->at_ms - since_ms > LOOK_GAP_MS) {
		p->silent_ms = l->at_ms;
		p->still_ms = 0;
	}
	p->looked_ms = l->at_ms;
	p->lasting = l->at_ms - p->silent_ms >= limit_ms;
	p->hung = false;
	if (!l->told) {
		p->why = PULSE_UNKNOWN;
		p->still_ms = 0;
		return;
	}
	weigh(p, l, limit_ms);
	if (l->deaf && l->stopped < l->processes)
		p->why = PULSE_DEAF;
}
