/* Checks a recovered copy while its private server is open, before the copy replaces anything: each
 * database must accept a login, and each tablespace must have its directory. Part of
 * pgregent-backup. */
#include <stdlib.h>
#include <string.h>

#include "common/ext/sql.h"
#include "common/model/held_work.h"
#include "worker/programs/backup/wal_reader.h"

/* Of commits after the target. DROP DATABASE lasts as long as an immediate checkpoint. */
#define DROP_LASTS_US (INT64_C(1800) * 1000000)

/* A database's owner can set most parameters for all its sessions, and none of them may decide a
 * check. The options override those that act at the login or on this statement, which resets the
 * others. */
static const char reset_query[] =
	"SELECT set_config(name, boot_val, false) FROM pg_settings WHERE source IN ('database', "
	"'user', 'database user', 'global') AND context IN ('user', 'superuser') AND boot_val IS "
	"NOT NULL";

PGconn *inspect_log_in(const struct job *j, int major, const char *database)
{
	struct path options = path_of(
		"-c search_path=pg_catalog -c statement_timeout=0 -c lock_timeout=0 "
		"-c idle_in_transaction_session_timeout=0 -c default_transaction_read_only=off "
		"-c default_transaction_isolation=read\\ committed -c client_encoding=SQL_ASCII "
		"-c jit=off -c work_mem=4MB -c max_parallel_workers_per_gather=0 "
		"-c session_preload_libraries= -c local_preload_libraries= -c role=none%s%s",
		major >= 14 ? " -c idle_session_timeout=0" : "",
		major >= 17 ? " -c event_triggers=off -c transaction_timeout=0" : "");
	const struct sql_word words[] = { { "host", j->sockets.s }, { "port", PRIVATE_PORT },
		{ "user", request_text(j, BACKUP_REQUEST_SUPERUSER) }, { "dbname", database },
		{ "options", options.s }, { "connect_timeout", "0" }, { 0 } };
	PGconn *conn = sql_open(NULL, words);
	if (PQstatus(conn) == CONNECTION_OK)
		PQclear(sql_rows(conn, reset_query));
	return conn;
}

static bool follows(uint32_t xid, uint32_t other)
{
	return (int32_t)(xid - other) > 0;
}

/* True: the DROP DATABASE that has marked this database as invalid went on after the target. Else
 * it had been interrupted, and the database was unusable then too. xid is 0 if replay stopped
 * before that command had deleted the row. */
static bool is_dropped_later(const struct replay *p, uint32_t oid, uint32_t xid)
{
	static struct lineage l; /* large */
	AUTO(wal_reader) wal = wal_reader_of_archive(p->repo, p->timeline, p->dir, &l);
	struct wal_record record;
	uint32_t newest = xid;
	int64_t first_us = 0;
	wal_reader_seek(&wal, p->stop->lsn);
	while (wal_reader_next(&wal, &record)) {
		if (record.lsn < p->stop->lsn + p->stop->inclusive)
			continue;
		if (record.kind == WAL_DROP_DATABASE && record.oid == oid)
			return xid == 0 || record.xid == xid;
		if (record.kind == WAL_COMMIT && xid != 0 && record.xid == xid)
			return true;
		if (record.kind == WAL_RUNNING_XACTS && newest != 0 &&
			follows(record.oldest_xid, newest))
			return false;
		if (record.kind == WAL_RUNNING_XACTS && newest == 0)
			newest = record.next_xid;
		if (record.kind == WAL_COMMIT && first_us == 0)
			first_us = record.wall_us;
		if (record.kind == WAL_COMMIT && record.wall_us > first_us + DROP_LASTS_US)
			return false;
	}
	return false;
}

static uint32_t number_at(const PGresult *rows, int row, int column)
{
	return (uint32_t)strtoul(PQgetvalue(rows, row, column), NULL, 10);
}

/* DROP DATABASE first overwrites the connection limit with -2, which no rollback undoes, and then
 * waits for a checkpoint. The files are whole until that has ended, and others commit meanwhile. */
static void revive_databases(const struct replay *p, PGconn *conn)
{
	PGresult *rows =
		sql_rows(conn, "SELECT oid, xmax FROM pg_database WHERE datconnlimit = -2");
	for (int i = 0; p->stop != NULL && p->stop->lsn != 0 && i < PQntuples(rows); i++) {
		uint32_t oid = number_at(rows, i, 0);
		if (is_dropped_later(p, oid, number_at(rows, i, 1)))
			PQclear(sql_rows(conn, path_of("UPDATE pg_database SET datconnlimit = -1 "
						       "WHERE oid = %u RETURNING 1",
						       oid)
						       .s));
	}
	PQclear(rows);
}

static void find_faults(const struct replay *p, PGconn *conn, struct buf *out)
{
	PGresult *rows = sql_rows(conn, "SELECT spcname FROM pg_tablespace WHERE spcname NOT IN "
					"('pg_default', 'pg_global') "
					"AND pg_stat_file('pg_tblspc/' || oid, true) IS NULL");
	for (int i = 0; i < PQntuples(rows); i++)
		buf_addf(out, "tablespace \"%s\" has no directory. ", PQgetvalue(rows, i, 0));
	PQclear(rows);
	rows = sql_rows(conn, "SELECT datname FROM pg_database WHERE datallowconn AND "
			      "datconnlimit <> -2 ORDER BY 1");
	for (int i = 0; i < PQntuples(rows); i++) {
		PGconn *other = inspect_log_in(p->repo->j, p->repo->major, PQgetvalue(rows, i, 0));
		const char *error = PQerrorMessage(other), *fatal = strstr(error, "FATAL:");
		if (PQstatus(other) != CONNECTION_OK)
			buf_addf(out, "database \"%s\" does not open: %s ", PQgetvalue(rows, i, 0),
				fatal != NULL ? fatal : error);
		PQfinish(other);
	}
	PQclear(rows);
}

PGconn *inspect_log_in_anywhere(const struct job *j, int major)
{
	PGconn *conn = inspect_log_in(j, major, "postgres");
	if (PQstatus(conn) == CONNECTION_OK)
		return conn;
	PQfinish(conn);
	return inspect_log_in(j, major, "template1");
}

void inspect_copy(const struct replay *p, struct buf *out_faults)
{
	PGconn *conn = inspect_log_in_anywhere(p->repo->j, p->repo->major);
	if (PQstatus(conn) == CONNECTION_OK) {
		revive_databases(p, conn);
		find_faults(p, conn, out_faults);
	} else {
		buf_addf(out_faults, "the superuser cannot log in: %s", PQerrorMessage(conn));
	}
	PQfinish(conn);
}

void inspect_detach_subscriptions(const struct job *j)
{
	PGconn *conn = inspect_log_in_anywhere(j, postgres_major(j));
	if (PQstatus(conn) != CONNECTION_OK)
		fail("the restored data is damaged: the superuser cannot log in: %s",
			PQerrorMessage(conn));
	PGresult *rows = sql_run(conn, DETACH_SUBSCRIPTIONS_SQL("true"), WAIT_FOREVER);
	if (PQresultStatus(rows) != PGRES_TUPLES_OK)
		fail("could not detach the subscriptions: %s", PQerrorMessage(conn));
	PQclear(rows);
	PQfinish(conn);
}
