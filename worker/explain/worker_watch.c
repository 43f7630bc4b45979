/* See worker_watch.h. */
#include "worker/explain/worker_watch.h"

#define SETTLED_MS	1000 /* most errors end a worker sooner */
#define RESTARTS_FAILED 2    /* a single one also follows a change of the subscription */

/* A large transaction or table can fail at the same point after minutes, again and again. So after
 * restarts a worker has to get well beyond its predecessors, or to run out of work. */
static bool has_recovered(const struct worker_watch *w, const struct worker_sample *now)
{
	return now->age_ms > WORKER_STUCK_MS + (now->idle ? 0 : 2 * w->longest_ms);
}

void worker_watch_take(struct worker_watch *w, const struct worker_sample *now)
{
	struct worker_sample last = w->last;
	bool advanced = last.at_ms != 0 && now->progress != last.progress;
	if (now->pid != 0 && last.pid != 0 && now->pid != last.pid) {
		w->restarts++;
		w->longest_ms = last.age_ms > w->longest_ms ? last.age_ms : w->longest_ms;
	}
	if (advanced || has_recovered(w, now))
		w->longest_ms = w->restarts = 0;
	if (last.at_ms != 0 && now->errors > last.errors)
		w->error_ms = now->at_ms;
	w->last = *now;
	if (now->pid == 0) {
		w->last.pid = last.pid;
		w->last.age_ms = last.age_ms;
	}
	bool runs = now->pid != 0 && !now->connects && (now->age_ms >= SETTLED_MS || now->idle);
	/* Other tables can be copied while one fails, and then only the count shows it. */
	bool errs = w->error_ms != 0 && now->at_ms - w->error_ms < WORKER_STUCK_MS;
	if (!errs && runs && w->restarts < RESTARTS_FAILED)
		w->failing_since_ms = 0;
	else if (w->failing_since_ms == 0 || (advanced && !errs))
		w->failing_since_ms = now->at_ms;
}

bool worker_watch_is_stuck(const struct worker_watch *w)
{
	return w->failing_since_ms != 0 && w->last.at_ms - w->failing_since_ms >= WORKER_STUCK_MS;
}
