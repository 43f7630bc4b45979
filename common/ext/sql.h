/* Blocking connections to PostgreSQL, for programs that may block. The worker's event loop has its
 * own client, in worker/postgres/client. */
#pragma once
#include <libpq-fe.h>
#include <stdint.h>

#define SQL_WORDS_MAX 80

/* A libpq connection parameter. libpq ignores a parameter whose value is NULL. */
struct sql_word {
	const char *key, *value;
};

/* Connects with conninfo, which may be NULL. The parameters in `words` override it; that array ends
 * with a NULL key. The defaults are connect_timeout 10 s, unless PGCONNECT_TIMEOUT is set, and
 * tcp_user_timeout 30 s with keepalives. The caller checks PQstatus, and calls PQfinish. */
PGconn *sql_open(const char *conninfo, const struct sql_word *words);
/* Runs one statement. Returns NULL if the timeout passes or the connection breaks. */
PGresult *sql_result_within(PGconn *conn, const char *statement, int64_t timeout_ms);
