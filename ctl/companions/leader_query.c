/* See leader_query.h. libpq is loaded when it is needed, as cmd_query.c does: linked, it would cost
 * every command of the tool the start of its libraries. */
#include "ctl/companions/leader_query.h"

#include <libpq-fe.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/library.h"

#define CONNECT_S "10"
#define ANSWER_MS 10000

static const char question[] =
	"SELECT CASE WHEN pg_catalog.pg_is_in_recovery()"
	" THEN GREATEST(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())"
	" ELSE pg_catalog.pg_current_wal_lsn() END";

struct libpq {
	__typeof__(PQconnectdb) *connect;
	__typeof__(PQstatus) *status;
	__typeof__(PQerrorMessage) *error;
	__typeof__(PQfinish) *finish;
	__typeof__(PQsendQuery) *send;
	__typeof__(PQsocket) *socket;
	__typeof__(PQconsumeInput) *consume;
	__typeof__(PQisBusy) *busy;
	__typeof__(PQgetResult) *result;
	__typeof__(PQntuples) *rows;
	__typeof__(PQgetvalue) *value;
	__typeof__(PQclear) *clear;
};

static enum err_code load(struct libpq *pq, struct err *err)
{
	static const struct library library = { .file = "libpq.so.5",
		.if_missing = "PostgreSQL's client library" };
	const struct library_symbol wanted[] = { { "PQconnectdb", &pq->connect },
		{ "PQstatus", &pq->status }, { "PQerrorMessage", &pq->error },
		{ "PQfinish", &pq->finish }, { "PQsendQuery", &pq->send },
		{ "PQsocket", &pq->socket }, { "PQconsumeInput", &pq->consume },
		{ "PQisBusy", &pq->busy }, { "PQgetResult", &pq->result },
		{ "PQntuples", &pq->rows }, { "PQgetvalue", &pq->value },
		{ "PQclear", &pq->clear } };
	return library_load(&library, wanted, ARRAY_LEN(wanted), err);
}

/* False: the server went away, or is silent for too long. */
static bool wait_answer(const struct libpq *pq, PGconn *conn)
{
	int64_t end_ms = clock_boot_ms() + ANSWER_MS;
	while (pq->busy(conn)) {
		struct pollfd p = { .fd = pq->socket(conn), .events = POLLIN };
		int64_t left_ms = end_ms - clock_boot_ms();
		if (left_ms <= 0 || poll(&p, 1, (int)left_ms) < 0 || !pq->consume(conn))
			return false;
	}
	return true;
}

enum err_code leader_position(const char *connstring, uint64_t *out_lsn, struct err *err)
{
	struct libpq pq;
	enum err_code rc = load(&pq, err);
	if (rc != ERR_OK)
		return rc;
	/* The connection string's own word goes before the environment's. */
	(void)setenv("PGCONNECT_TIMEOUT", CONNECT_S, 0);
	PGconn *conn = pq.connect(connstring);
	if (pq.status(conn) != CONNECTION_OK || !pq.send(conn, question)) {
		rc = err_set(err, ERR_AGAIN, 0, "%.400s", pq.error(conn));
	} else if (!wait_answer(&pq, conn)) {
		rc = err_set(err, ERR_TIMEOUT, 0, "no response from the server");
	} else {
		PGresult *r = pq.result(conn);
		if (pq.rows(r) != 1 || !str_to_lsn(pq.value(r, 0, 0), out_lsn))
			rc = err_set(
				err, ERR_PROTO, 0, "could not get the LSN: %.400s", pq.error(conn));
		pq.clear(r);
	}
	pq.finish(conn);
	return rc;
}
