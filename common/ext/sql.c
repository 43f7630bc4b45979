#include "common/ext/sql.h"

#include <stdlib.h>

#include "common/core/wait.h"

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

PGresult *sql_result_within(PGconn *conn, const char *statement, int64_t timeout_ms)
{
	if (PQsendQuery(conn, statement) != 1)
		return NULL;
	for (struct wait w = wait_begin(timeout_ms, 0); PQisBusy(conn);) {
		if (!wait_readable(&w, PQsocket(conn)) || PQconsumeInput(conn) != 1)
			return NULL;
	}
	return PQgetResult(conn);
}
