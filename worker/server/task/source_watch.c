/* See source_watch.h. Worker process. */
#include "worker/server/task/source_watch.h"

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/server/task/task.h"

/* Cancels the task if nothing was copied for ttl and the source's member key is gone. An idle copy
 * alone is not enough, because a spread checkpoint can delay the copy for minutes. A missing key
 * alone is not enough, because the source's PostgreSQL can outlive its agent. The task counts as
 * cancelled rather than failed, because a failed pg_rewind can lead to the removal of the data
 * directory. */
void source_watch(struct server *srv, int64_t idle_ms)
{
	const struct pg_target *source = &srv->pg.long_job.source;
	const struct store *st = srv->store;
	if (idle_ms < srv->g->set.ttl_ms || source->kind != TARGET_MEMBER || !st->fresh ||
		store_failing(st, clock_boot_ms()) ||
		cluster_member_peek(st->c, source->name) != NULL || task_is_cancelled(srv))
		return;
	log_warning("the source %s has left the cluster, and has sent nothing for %lld s",
		source->name, (long long)idle_ms / 1000);
	task_cancel(srv);
}
