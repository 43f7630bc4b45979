/* See replay_conflicts.h. The startup process neither promotes nor reads a new primary_conninfo
 * while it waits in a recovery conflict. */
#include "worker/server/replay_conflicts.h"

#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/str.h"

/* While the cluster waits for WAL replay, the worker looks for conflicting queries every LOOK_MS.
 * After EAGER_MS, it looks every IDLE_MS. A normal promotion takes less than LOOK_MS, so the worker
 * opens no connection for it. */
#define LOOK_MS	 200
#define IDLE_MS	 1000
#define EAGER_MS 10000
#define QUERY_MS 3000

struct replay_conflicts {
	struct server *srv;
	struct pgc conn;
	struct loop_timer timer;
	int64_t since_ms; /* when the cluster began to wait for WAL replay; 0 = not waiting */
};

/* Terminates the sessions that may block the startup process. Lock holders come from pg_locks,
 * because pg_blocking_pids() does not work for that process. PostgreSQL does not show who causes
 * other conflicts, so a snapshot conflict terminates all sessions with a snapshot, and any other,
 * such as a buffer pin, all sessions in a transaction. */
static const char terminate_sql[] =
	"SELECT count(*) FILTER (WHERE pg_terminate_backend(pid)) FROM (SELECT a.pid"
	" FROM pg_stat_activity s, pg_stat_activity a"
	" WHERE s.backend_type = 'startup' AND a.backend_type = 'client backend'"
	" AND a.application_name !~ '^Patroni ' AND CASE"
	" WHEN s.wait_event_type = 'Lock' THEN a.pid IN (SELECT h.pid FROM pg_locks h JOIN "
	"pg_locks w"
	" USING (locktype, database, relation) WHERE h.granted AND NOT w.granted AND w.pid = s.pid)"
	" WHEN s.wait_event = 'RecoveryConflictSnapshot' THEN a.backend_xmin IS NOT NULL"
	" WHEN s.wait_event LIKE 'RecoveryConflict%' OR s.wait_event_type LIKE 'Buffer%'"
	" THEN a.xact_start IS NOT NULL END OFFSET 0) blockers";

struct replay_conflicts *replay_conflicts_new(struct server *srv)
{
	struct replay_conflicts *r = calloc(1, sizeof(*r));
	if (r != NULL) {
		r->srv = srv;
		pgc_init(&r->conn, &srv->g->loop, "replay");
	}
	return r;
}

/* Returns the name of the operation that waits for this standby's WAL replay, or NULL if none. */
static const char *what_waits(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	const struct settings *set = &srv->g->set;
	const struct pg_sql *f = &srv->probe.facts;
	if (!srv->store->fresh || srv->host.pg.state != PG_PROC_RUNNING || !f->valid ||
		!f->in_recovery || set->standby_cluster || cluster_unlocked(c))
		return NULL;
	if (str_eq(c->leader, srv->pg.name))
		return set->pause && !srv->host.pg.promote_sent ? NULL : "the promotion";
	if (c->failover_present && !c->failover_scheduled &&
		str_eq(c->failover_candidate, srv->pg.name) && !set->tags.nofailover)
		return "the switchover";
	const struct member *leader = cluster_leader_peek(c);
	bool follows = f->receiver_streaming && (leader == NULL || f->timeline >= leader->timeline);
	bool needed = settings_sync_mode(set) != SYNC_OFF && !set->tags.nosync &&
		      !set->tags.nostream &&
		      (c->sync_voter_count == 0 || cluster_sync_is_voter(c, srv->pg.name));
	return needed && !follows && !set->pause ? "synchronous replication from the leader" : NULL;
}

static void on_terminated(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct replay_conflicts *r = arg;
	const char *what = what_waits(r->srv);
	int64_t count = 0;
	(void)c;
	(void)text;
	if (f == PGC_OK && PQntuples(res) == 1 && str_to_i64(PQgetvalue(res, 0, 0), &count) &&
		count > 0)
		event(r->srv->g, EVENT_STANDBY_QUERIES_ENDED, .count = count,
			.operation = what != NULL ? what : "the change of leader");
}

static void on_timer(struct loop *l, void *arg)
{
	struct replay_conflicts *r = arg;
	const struct pg_sql *f = &r->srv->probe.facts;
	(void)l;
	if (what_waits(r->srv) == NULL || pgc_busy(&r->conn) || f->replay_lsn >= pg_sql_position(f))
		return;
	if (r->conn.state == PGC_CLOSED)
		pgctx_params_local(&r->srv->pg, &r->conn, "2000");
	struct err err = ERR_INIT;
	if (pgc_exec(&r->conn, terminate_sql, NULL, 0, clock_boot_ms() + QUERY_MS, on_terminated, r,
		    &err) != ERR_OK)
		log_warning("could not look for queries that hold up WAL replay: %s", err.text);
}

void replay_conflicts_follow(struct server *srv)
{
	struct replay_conflicts *r = srv->replay_conflicts;
	int64_t now_ms = clock_boot_ms();
	if (what_waits(srv) == NULL) {
		r->since_ms = 0;
		loop_timer_stop(&srv->g->loop, &r->timer);
		if (r->conn.state == PGC_IDLE)
			pgc_close(&r->conn);
		return;
	}
	r->since_ms = r->since_ms != 0 ? r->since_ms : now_ms;
	if (r->timer.at_ms == 0)
		loop_timer_set(&srv->g->loop, &r->timer,
			now_ms + (now_ms - r->since_ms < EAGER_MS ? LOOK_MS : IDLE_MS), on_timer,
			r);
}
