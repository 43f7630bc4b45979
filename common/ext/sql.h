/* Blocking connections to PostgreSQL, for programs that may block. The worker's event loop has its
 * own client, in worker/postgres/client. */
#pragma once
#include <libpq-fe.h>
#include <stdint.h>

#define SQL_WORDS_MAX 80

/* A parameter of libpq. Without a value it is left to libpq's defaults. */
struct sql_word {
	const char *key, *value;
};

/* The words, up to one without a key, override conninfo, which may be NULL. Unless either says
 * otherwise, the attempt ends after 10 s, and a server that has lost its power is noticed after
 * 30 s. The caller checks PQstatus, and calls PQfinish. */
PGconn *sql_open(const char *conninfo, const struct sql_word *words);
/* The result of one statement. NULL: there was none within the timeout, or the connection broke. */
PGresult *sql_result_within(PGconn *conn, const char *statement, int64_t timeout_ms);
