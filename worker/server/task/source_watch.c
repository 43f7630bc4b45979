/* See source_watch.h. Worker process. */
#include "worker/server/task/source_watch.h"

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/server/task/task.h"

/* Neither sign is enough alone: a spread checkpoint takes minutes, and a server can outlive its
 * agent and finish the copy. The task is cancelled and not failed, because a failed pg_rewind may
 * cost the data directory. */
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
