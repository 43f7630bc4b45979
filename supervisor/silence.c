/* Whether a helper lives. Supervisor only. See silence.h. The timer is never read: the helper could
 * make that wait. */
#include "supervisor/silence.h"

#include <sys/timerfd.h>

#include "common/core/ipc/alive.h"
#include "common/core/fd.h"

static bool timer_runs(const struct silence *q)
{
	struct itimerspec left;
	return q->timer_fd >= 0 && timerfd_gettime(q->timer_fd, &left) == 0 &&
	       (left.it_value.tv_sec != 0 || left.it_value.tv_nsec != 0);
}

int64_t silence_due_ms(const struct silence *q, int64_t ttl_ms)
{
	return q->timed ? INT64_MAX : q->seen_ms + (ttl_ms > 0 ? ttl_ms : ALIVE_TTL_UNKNOWN_MS) / 6;
}

bool silence_holds(struct silence *q, int64_t ttl_ms, int64_t now_ms)
{
	if (now_ms < silence_due_ms(q, ttl_ms))
		return false;
	q->timed = !q->stopped && timer_runs(q);
	q->ran_out = q->ran_out && !q->timed;
	return !q->timed;
}

void silence_heard(struct silence *q, int64_t at_ms)
{
	if (at_ms > q->seen_ms)
		q->seen_ms = at_ms;
	q->ran_out = false;
}

/* Counted from now: the whole node may have been frozen since, and the helper needs a turn. */
void silence_timer_ran_out(struct silence *q, int64_t ttl_ms, int64_t now_ms)
{
	if (!q->stopped)
		silence_heard(q, now_ms - alive_beat_ms(ttl_ms));
	q->timed = false;
	q->ran_out = true;
}

/* From here on its timer proves nothing. */
static void distrust_timer(struct silence *q, int64_t lived_ms)
{
	if (q->timed || timer_runs(q))
		silence_heard(q, lived_ms);
	q->timed = false;
}

/* Half a beat early: its successor is to run when a sixth of the ttl is over. */
void silence_set_stopped(struct silence *q, bool stopped, int64_t ttl_ms, int64_t now_ms)
{
	if (stopped && !q->stopped)
		distrust_timer(q, now_ms - alive_beat_ms(ttl_ms) / 2);
	else if (!stopped && q->stopped)
		silence_heard(q, now_ms - alive_beat_ms(ttl_ms)); /* it needs a turn */
	q->stopped = stopped;
}

void silence_close_timer(struct silence *q, int64_t now_ms)
{
	distrust_timer(q, now_ms);
	fd_close(&q->timer_fd);
}
