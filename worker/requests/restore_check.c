/* Ends the restore of a pgregentctl restore --check that was killed or has lost its connection, so
 * that a check never leaves copies behind. Worker process. */
#include <stdio.h>

#include "common/core/clock.h"
#include "worker/requests/parts.h"
#include "worker/server/backup/backup.h"

#define LOOK_MS 2000
/* pgregentctl polls at least every 10 s, and then reads each member's result. */
#define ABANDONED_MS 60000

static void on_written(const struct dcs_event *e, void *arg)
{
	struct requests *rq = arg;
	store_answered(rq->store, e->outcome);
}

static void on_timer(struct loop *l, void *arg)
{
	struct requests *rq = arg;
	struct restore r = rq->store->c->restore;
	struct operations ops;
	int64_t now_ms = clock_boot_ms();
	bool late = now_ms - rq->restore_check.since_ms >= ABANDONED_MS;
	/* The snapshot may not show the restore yet. */
	if (r.id == rq->restore_check.id ? r.phase != RESTORE_PREPARING : late)
		return;
	requests_operations(rq, &ops);
	if (operations_have(&ops, PHASE_RESTORE_COPYING)) {
		rq->restore_check.since_ms = now_ms;
	} else if (late) {
		r.phase = RESTORE_ABORTED;
		snprintf(r.reason, sizeof(r.reason), "it was only a check, whose command has gone");
		restore_write(rq->server, &r, on_written, rq);
	}
	loop_timer_set(l, &rq->restore_check.timer, now_ms + LOOK_MS, on_timer, rq);
}

void requests_watch_check(struct requests *rq, int64_t restore_id)
{
	rq->restore_check.id = restore_id;
	rq->restore_check.since_ms = clock_boot_ms();
	loop_timer_set(
		&rq->g->loop, &rq->restore_check.timer, clock_boot_ms() + LOOK_MS, on_timer, rq);
}
