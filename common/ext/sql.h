/* Blocking connections to PostgreSQL, for programs that may block. The worker's event loop has its
 * own client, in worker/postgres/client. */
#pragma once
#include <libpq-fe.h>

#include "common/core/wait.h"

#define SQL_WORDS_MAX 80
#define SQL_SHORT_MS  60000 /* timeout for a statement whose work does not grow with the data */

/* A libpq connection parameter. libpq ignores a parameter whose value is NULL. */
struct sql_word {
	const char *key, *value;
};

/* Connects with conninfo, which may be NULL. The parameters in `words` override it; that array ends
 * with a NULL key. The defaults are connect_timeout 10 s, unless PGCONNECT_TIMEOUT is set, and
 * tcp_user_timeout 30 s with keepalives. The caller checks PQstatus, and calls PQfinish. */
PGconn *sql_open(const char *conninfo, const struct sql_word *words);

/* The values of $1, $2 and so on, as text. */
struct sql_params {
	const char *const *values;
	int count;
	bool binary_result;
};

/* These two functions return the result of the last statement, which the caller frees with PQclear.
 * They return NULL if the connection has failed, or if the timeout passes. After a timeout the
 * server may still execute the statement, and the connection accepts no other. */
PGresult *sql_run(PGconn *conn, const char *statements, int64_t timeout_ms);
PGresult *sql_run_params(
	PGconn *conn, const char *statement, struct sql_params params, int64_t timeout_ms);
/* Returns why the connection or its last statement failed. Unlike PQerrorMessage, this function
 * also has a message for a timeout. */
const char *sql_error(PGconn *conn);
