#include "common/ext/sql.h"

#include <stdlib.h>

#define READ_AGAIN_MS 50

PGconn *sql_open(const char *conninfo, const struct sql_word *words)
{
	/* The defaults come first, because libpq uses a parameter's last value. conninfo is passed
	 * as the first dbname, the only one that libpq expands. Without keepalives,
	 * tcp_user_timeout would not detect a dead server during the wait for a result. The
	 * application name "pgregent" is admitted even while protect_commits refuses other
	 * sessions. */
	const char *keys[SQL_WORDS_MAX + 7] = { "connect_timeout", "tcp_user_timeout",
		"keepalives_idle", "keepalives_interval", "fallback_application_name", "dbname" };
	const char *values[SQL_WORDS_MAX + 7] = { getenv("PGCONNECT_TIMEOUT") == NULL ? "10" : NULL,
		"30000", "10", "5", "pgregent", conninfo };
	for (unsigned i = 0; i < SQL_WORDS_MAX && words[i].key != NULL; i++) {
		keys[6 + i] = words[i].key;
		values[6 + i] = words[i].value;
	}
	return PQconnectdbParams(keys, values, conninfo != NULL && conninfo[0] != '\0');
}

/* Returns false if the timeout passes or the connection breaks. */
static bool result_arrives(PGconn *conn, const struct wait *w)
{
	while (PQisBusy(conn)) {
		/* Read even if the socket is empty. PQconsumeInput can leave the end of a large
		 * TLS record in OpenSSL's buffer, which does not make the socket readable. */
		struct wait interval = wait_begin(READ_AGAIN_MS, 0);
		(void)!wait_readable(&interval, PQsocket(conn));
		if (!wait_more(w) || PQconsumeInput(conn) != 1)
			return false;
	}
	return true;
}

static PGresult *last_result(PGconn *conn, int64_t timeout_ms)
{
	PGresult *last = NULL;
	for (struct wait w = wait_begin(timeout_ms, 0); result_arrives(conn, &w);) {
		PGresult *next = PQgetResult(conn);
		if (next == NULL)
			return last;
		PQclear(last);
		last = next;
		/* During a COPY, libpq returns the same result again and again. */
		ExecStatusType status = PQresultStatus(last);
		if (status == PGRES_COPY_IN || status == PGRES_COPY_OUT ||
			status == PGRES_COPY_BOTH)
			return last;
	}
	PQclear(last);
	return NULL;
}

PGresult *sql_run(PGconn *conn, const char *statements, int64_t timeout_ms)
{
	bool sent = PQstatus(conn) == CONNECTION_OK && PQsendQuery(conn, statements) == 1;
	return sent ? last_result(conn, timeout_ms) : NULL;
}

PGresult *sql_run_params(
	PGconn *conn, const char *statement, struct sql_params params, int64_t timeout_ms)
{
	bool sent = PQstatus(conn) == CONNECTION_OK &&
		    PQsendQueryParams(conn, statement, params.count, NULL, params.values, NULL,
			    NULL, params.binary_result) == 1;
	return sent ? last_result(conn, timeout_ms) : NULL;
}

const char *sql_error(PGconn *conn)
{
	bool timed_out = PQstatus(conn) == CONNECTION_OK && PQisBusy(conn);
	return timed_out ? "no response from the server" : PQerrorMessage(conn);
}
