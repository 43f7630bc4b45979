/* The status query of health checks. See health_query.h. */
#include "worker/postgres/client/health_query.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/str.h"

/* Two statements that differ in their last column. Setting up the list of WAL senders takes
 * PostgreSQL as long as all the rest, and most standbys have none: they are only counted until
 * there is one. */
static const char execute[] = "EXECUTE pgregent_status";
static const char execute_list[] = "EXECUTE pgregent_status_list";

static const char senders_any[] =
	" CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_stat_get_wal_senders()) THEN '' END";
static const char senders_list[] =
	" (SELECT pg_catalog.json_agg(pg_catalog.json_build_object('usename', "
	"pg_catalog.pg_get_userbyid(a.usesysid), 'application_name', a.application_name,"
	" 'client_addr', a.client_addr, 'state', s.state, 'sync_state', s.sync_state,"
	" 'sync_priority', s.sync_priority)) FROM pg_catalog.pg_stat_get_wal_senders() s"
	" CROSS JOIN LATERAL pg_catalog.pg_stat_get_activity(s.pid) a)";

enum col {
	COL_RECOVERY,
	COL_POSITION, /* flushed, or replayed */
	COL_RECEIVE,
	COL_PAUSED,
	COL_START,
	COL_REPLAY_TIME,
	COL_RCV_STATUS,
	COL_RCV_TLI,
	COL_RCV_END,
	COL_RCV_WRITTEN,
	COL_WALFILE, /* of a primary */
	COL_REPLICATION,
	COL_COUNT,
};

/* Health checks wait for it, so it is written for PostgreSQL's executor: no join, no arithmetic of
 * type numeric, and the role is asked for where it is needed, which costs less than a subquery that
 * remembers it. Without a receiver, and on a primary, its row is all null. */
static void prepare_sql(struct buf *out, int32_t major, bool list)
{
	buf_addf(out, "PREPARE %s AS SELECT pg_catalog.pg_is_in_recovery(),",
		(list ? execute_list : execute) + 8);
	buf_adds(out,
		" CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn()"
		" ELSE pg_catalog.pg_current_wal_flush_lsn() END,"
		" pg_catalog.pg_last_wal_receive_lsn(),"
		" CASE WHEN pg_catalog.pg_is_in_recovery()"
		" THEN pg_catalog.pg_is_wal_replay_paused() ELSE false END,"
		" (pg_catalog.date_part('epoch', pg_catalog.pg_postmaster_start_time())"
		" * 1000000)::bigint,"
		" (pg_catalog.date_part('epoch', pg_catalog.pg_last_xact_replay_timestamp())"
		" * 1000000)::bigint,"
		" w.status, w.received_tli, w.latest_end_lsn,");
	buf_adds(out, major >= 13 ? " w.written_lsn," : " NULL,");
	buf_adds(out, " CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN "
		      "pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()) END,");
	buf_adds(out, list ? senders_list : senders_any);
	buf_adds(out, " FROM pg_catalog.pg_stat_get_wal_receiver() w; ");
}

static uint64_t lsn_of(const PGresult *res, int col)
{
	uint64_t lsn = 0;
	return !PQgetisnull(res, 0, col) && str_to_lsn(PQgetvalue(res, 0, col), &lsn) ? lsn : 0;
}

static int64_t number_of(const PGresult *res, int col)
{
	int64_t n = 0;
	return !PQgetisnull(res, 0, col) && str_to_i64(PQgetvalue(res, 0, col), &n) ? n : 0;
}

bool status_read(const PGresult *res, struct pg_status *out)
{
	struct pg_status s = { 0 };
	if (PQntuples(res) != 1 || PQnfields(res) != COL_COUNT)
		return false;
	s.in_recovery = PQgetvalue(res, 0, COL_RECOVERY)[0] == 't';
	if (s.in_recovery) {
		s.replay_lsn = lsn_of(res, COL_POSITION);
		s.receive_lsn = lsn_of(res, COL_RECEIVE);
		s.written_lsn = lsn_of(res, COL_RCV_WRITTEN);
		s.latest_end_lsn = lsn_of(res, COL_RCV_END);
	} else { /* what it received before its promotion says nothing */
		s.flush_lsn = lsn_of(res, COL_POSITION);
	}
	s.replay_paused = PQgetvalue(res, 0, COL_PAUSED)[0] == 't';
	s.start_time_us = number_of(res, COL_START);
	s.replay_time_us = number_of(res, COL_REPLAY_TIME);
	s.receiver_streaming = strcmp(PQgetvalue(res, 0, COL_RCV_STATUS), "streaming") == 0;
	/* The first 8 digits of a WAL file's name are its timeline. */
	char tli[9] = "";
	snprintf(tli, sizeof(tli), "%s", PQgetvalue(res, 0, COL_WALFILE));
	s.timeline = s.in_recovery ? number_of(res, COL_RCV_TLI) : strtol(tli, NULL, 16);
	if (!PQgetisnull(res, 0, COL_REPLICATION))
		s.replication_json = PQgetvalue(res, 0, COL_REPLICATION);
	*out = s;
	return true;
}

static void on_answer(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg);

static bool send(struct status_query *q, bool prepare)
{
	struct err err = ERR_INIT;
	AUTO(buf) sql = BUF_INIT(4096);
	if (prepare) {
		prepare_sql(&sql, q->major, false);
		prepare_sql(&sql, q->major, true);
	}
	buf_adds(&sql, q->list ? execute_list : execute);
	q->preparing = prepare;
	return !sql.failed && pgc_exec(&q->conn, buf_str(&sql), NULL, 0, q->deadline_ms, on_answer,
				      q, &err) == ERR_OK;
}

static void on_answer(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct status_query *q = arg;
	struct pg_status s;
	(void)text;
	/* 26000, no such statement: the connection was lost and opened anew on the way. */
	if (f == PGC_STATEMENT && !q->preparing && strcmp(c->sqlstate, "26000") == 0 &&
		send(q, true))
		return;
	if (f == PGC_OK && !status_read(res, &s))
		f = PGC_STATEMENT;
	if (f == PGC_OK && !q->list && s.replication_json != NULL) {
		q->list = true;
		if (send(q, false))
			return;
		f = PGC_STATEMENT;
	}
	if (f == PGC_OK) {
		q->list = s.replication_json != NULL;
		s.server_version = c->server_version;
	} else {
		pgc_close(c); /* the next question prepares its statements again */
	}
	q->fn(q, f, f == PGC_OK ? &s : NULL, q->arg);
}

bool status_ask(struct status_query *q, int32_t major, int64_t deadline_ms)
{
	if (pgc_busy(&q->conn))
		return false;
	if (q->major != major)
		pgc_close(&q->conn); /* another server */
	q->major = major;
	q->deadline_ms = deadline_ms;
	return send(q, q->conn.state == PGC_CLOSED);
}

void status_init(struct status_query *q, struct loop *loop, status_fn fn, void *arg)
{
	*q = (struct status_query){ .fn = fn, .arg = arg };
	pgc_init(&q->conn, loop, "restapi");
}
