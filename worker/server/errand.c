/* See errand.h. Worker process. */
#include "worker/server/errand.h"

#include "common/core/clock.h"
#include "common/core/log.h"

#define CHECKPOINT_MS	      3600000
#define RESTARTPOINT_AGAIN_MS 2000

static void on_checkpoint(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)res;
	srv->checkpoint_running = false;
	if (f != PGC_OK)
		log_warning("could not run the checkpoint after promotion: %s", text);
	pgc_close(c); /* frees a connection slot for clients */
	turn_want(srv->g, "checkpoint");
}

void errand_checkpoint(struct server *srv)
{
	struct err err = ERR_INIT;
	if (srv->checkpoint_running)
		return;
	pgctx_params_local(&srv->pg, &srv->checkpoint, "0");
	if (pgc_exec(&srv->checkpoint, "CHECKPOINT", NULL, 0, clock_boot_ms() + CHECKPOINT_MS,
		    on_checkpoint, srv, &err) == ERR_OK)
		srv->checkpoint_running = true;
	else
		log_warning("could not run the checkpoint after promotion: %s", err.text);
}

static void on_restartpoint(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)res;
	if (f == PGC_OK)
		srv->pg.checkpointer_read_ms = srv->restartpoint_asked_ms;
	else if (srv->host.pg.state == PG_PROC_RUNNING)
		turn_note(
			srv->g, LOG_WARNING, "could not run CHECKPOINT on this standby: %s", text);
	pgc_close(c);
}

/* The postmaster signals the checkpointer before it accepts this connection. The checkpointer may
 * have passed its check for a reload just before the first request, but not before the second. */
void errand_reach_checkpointer(struct server *srv)
{
	struct err err = ERR_INIT;
	const struct pg_sql *f = &srv->probe.facts;
	int64_t now_ms = clock_boot_ms();
	bool failed_lately = srv->restartpoint_asked_ms > srv->pg.ssn_empty_ms &&
			     now_ms - srv->restartpoint_asked_ms < RESTARTPOINT_AGAIN_MS;
	if (!f->in_recovery || srv->host.pg.promote_sent || srv->pg.ssn[0] == '\0' ||
		f->synchronous_standby_names[0] == '\0' || pgctx_commits_would_wait(&srv->pg) ||
		srv->host.pg.state != PG_PROC_RUNNING || pgc_busy(&srv->restartpoint) ||
		failed_lately)
		return;
	srv->restartpoint_asked_ms = now_ms;
	pgctx_params_local(&srv->pg, &srv->restartpoint, "0");
	if (pgc_exec(&srv->restartpoint, "CHECKPOINT; CHECKPOINT", NULL, 0, now_ms + CHECKPOINT_MS,
		    on_restartpoint, srv, &err) != ERR_OK)
		log_warning("could not run CHECKPOINT on this standby: %s", err.text);
}

static void on_small_sql(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	(void)c;
	(void)res;
	if (f != PGC_OK)
		log_warning("%s: %s", (const char *)arg, text);
}

/* Sends a statement without waiting for the result. A failure is logged and otherwise ignored.
 * Returns false if the shared connection is busy. */
static bool small_sql(struct server *srv, const char *sql, const char *what)
{
	struct err err = ERR_INIT;
	if (pgc_busy(&srv->pg.sql))
		return false;
	pgctx_params_local(&srv->pg, &srv->pg.sql, "2000");
	if (pgc_exec(&srv->pg.sql, sql, NULL, 0, clock_boot_ms() + 3000, on_small_sql, (void *)what,
		    &err) != ERR_OK)
		log_warning("%s: %s", what, err.text);
	return true;
}

void errand_resume_replay(struct server *srv)
{
	/* If the connection is busy, ha_step() orders this again in the next HA cycle. */
	(void)small_sql(srv, "SELECT pg_catalog.pg_wal_replay_resume()", "resume of WAL replay");
}

void errand_poke_wal(struct server *srv)
{
	/* Skip the write during a demotion or a restart: stopping PostgreSQL needs the same
	 * connection for its CHECKPOINT, and then closes it. */
	srv->poke_due = srv->task != TASK_DEMOTE && srv->task != TASK_RESTART &&
			!small_sql(srv,
				"SELECT pg_catalog.set_config('synchronous_commit', 'off', true),"
				" pg_catalog.txid_current()",
				"could not write a WAL record for the standbys");
}

/* A segment without a record is not switched, so the commit record serves the next call. */
void errand_switch_wal(struct server *srv)
{
	/* If the connection is busy, ha_step() orders this again in the next HA cycle. */
	(void)small_sql(srv,
		"SELECT pg_catalog.set_config('synchronous_commit', 'off', true),"
		" pg_catalog.txid_current(), pg_catalog.pg_switch_wal()",
		"could not switch the WAL segment");
}

void errand_again(struct server *srv)
{
	if (srv->poke_due)
		errand_poke_wal(srv);
}

void errand_new_server(struct server *srv)
{
	srv->checkpoint_running = false;
}

void errand_init(struct server *srv)
{
	pgc_init(&srv->checkpoint, &srv->g->loop, "checkpoint");
	pgc_init(&srv->restartpoint, &srv->g->loop, "restartpoint");
	pgc_init(&srv->detach.conn, &srv->g->loop, "subscriptions");
}
