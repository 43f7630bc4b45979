/* See recovering.h. Worker process. */
#include "worker/server/recovering.h"

#include "common/core/clock.h"

#define ASK_AGAIN_MS 200
/* A connection that fails without an error code is retried for this long, to learn whether crash
 * recovery has begun. After a crash, the postmaster first terminates its children, and a connection
 * that is opened just then is closed without an error code. */
#define UNCLEAR_MS 1000

static bool runs_as_primary(const struct server *srv)
{
	return srv->host.pg.state == PG_PROC_RUNNING && srv->pg.state == PG_STATE_RUNNING &&
	       srv->pg.role == PG_ROLE_PRIMARY;
}

static void ask(struct loop *l, void *arg)
{
	struct server *srv = arg;
	(void)l;
	if (runs_as_primary(srv))
		probe_ask(&srv->probe);
	else
		srv->recovering.generation = 0;
}

/* The postmaster closes all sessions before a crash recovery. So query PostgreSQL at once when the
 * idle monitoring connection is lost. */
static void on_lost(void *arg)
{
	struct server *srv = arg;
	loop_timer_set(&srv->g->loop, &srv->recovering.timer, clock_boot_ms(), ask, srv);
}

void recovering_init(struct server *srv)
{
	srv->probe.conn.on_idle_lost = on_lost;
	srv->probe.conn.on_idle_lost_arg = srv;
}

bool recovering_now(const struct server *srv)
{
	return runs_as_primary(srv) && srv->recovering.generation == srv->host.pg.generation;
}

void recovering_probed(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	int64_t now_ms = clock_boot_ms();
	bool was = recovering_now(srv);
	bool failed = runs_as_primary(srv) && !f->valid && !f->refused;
	/* A connection that is killed or times out does not show that the recovery has ended. */
	bool recovers = failed && (f->rejecting || was);
	srv->recovering.generation = recovers ? srv->host.pg.generation : 0;
	if (recovers || (failed && now_ms - f->failed_since_ms < UNCLEAR_MS))
		loop_timer_set(
			&srv->g->loop, &srv->recovering.timer, now_ms + ASK_AGAIN_MS, ask, srv);
	if (was != recovering_now(srv))
		stale_page(srv->g);
}
