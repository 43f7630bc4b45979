/* See held_work.h. Worker process. */
#include "worker/server/held_work.h"

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/model/held_work.h"
#include "worker/postgres/config/render.h"
#include "worker/server/cluster_ops/pg_upgrade.h"

#define STATEMENT_MS 5000

static void on_detached(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	if (f != PGC_OK)
		turn_note(srv->g, LOG_WARNING, "could not detach the subscriptions: %s", text);
	else
		srv->detach.done_generation = srv->detach.asked_generation;
	srv->detach.due &= f != PGC_OK;
	if (f == PGC_OK)
		render_log_detached(res);
	pgc_close(c);
}

/* A running server keeps its workers held when the setting is removed, and must not lose the
 * statement that was still due then. */
void held_work_follow(struct server *srv)
{
	struct detach *d = &srv->detach;
	const struct pg_sql *f = &srv->probe.facts;
	struct err err = ERR_INIT;
	bool done = d->done_generation != 0 && d->done_generation == srv->host.pg.generation;
	srv->pg.holds_subscriptions = pgu_holds_subscriptions(srv, done);
	if (srv->pg.bootstrapping)
		return;
	d->due |= !done && (srv->pg.holds_subscriptions || render_holds_workers(&srv->pg));
	if (!d->due || !f->valid || f->in_recovery || srv->host.pg.state != PG_PROC_RUNNING ||
		pgc_busy(&d->conn))
		return;
	d->asked_generation = srv->host.pg.generation;
	pgctx_params_local(&srv->pg, &d->conn, "2000");
	if (pgc_exec(&d->conn, DETACH_SUBSCRIPTIONS_SQL(WORKERS_HELD_SQL), NULL, 0,
		    clock_boot_ms() + STATEMENT_MS, on_detached, srv, &err) != ERR_OK)
		turn_note(srv->g, LOG_WARNING, "could not detach the subscriptions: %s", err.text);
}
