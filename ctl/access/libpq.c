/* libpq, loaded at the first call. Linked, it would cost every command the start of its libraries.
 * These functions are linked into pgregentctl instead. */
#include <libpq-fe.h>

#define LIBRARY	   "libpq.so.5"
#define IF_MISSING "This needs PostgreSQL's client library"
#include "ctl/access/forward.h"
#include "ctl/access/root.h"

/* For each function that opens a connection. */
#define FORWARD_GUARDED(result, name)                                                              \
	result name(const char *const *keys, const char *const *values, int expand)                \
	{                                                                                          \
		static __typeof__(&name) real;                                                     \
		root_guard_libpq(keys, values);                                                    \
		if (real == NULL)                                                                  \
			load(#name, &real);                                                        \
		return real(keys, values, expand);                                                 \
	}

FORWARD_GUARDED(PGconn *, PQconnectdbParams)
FORWARD_GUARDED(PGPing, PQpingParams)
FORWARD(ConnStatusType, PQstatus, (const PGconn *c), (c))
FORWARD(char *, PQerrorMessage, (const PGconn *c), (c))
FORWARD(void, PQfinish, (PGconn * c), (c))
FORWARD(int, PQsendQuery, (PGconn * c, const char *sql), (c, sql))
FORWARD(int, PQsendQueryParams,
	(PGconn * c, const char *sql, int count, const Oid *types, const char *const *values,
		const int *lengths, const int *formats, int result_format),
	(c, sql, count, types, values, lengths, formats, result_format))
FORWARD(char *, PQencryptPasswordConn,
	(PGconn * c, const char *password, const char *user, const char *algorithm),
	(c, password, user, algorithm))
FORWARD(int, PQsocket, (const PGconn *c), (c))
FORWARD(int, PQconsumeInput, (PGconn * c), (c))
FORWARD(int, PQisBusy, (PGconn * c), (c))
FORWARD(PGresult *, PQgetResult, (PGconn * c), (c))
FORWARD(ExecStatusType, PQresultStatus, (const PGresult *r), (r))
FORWARD(char *, PQresultErrorField, (const PGresult *r, int field), (r, field))
FORWARD(void, PQclear, (PGresult * r), (r))
FORWARD(char *, PQcmdStatus, (PGresult * r), (r))
FORWARD(int, PQntuples, (const PGresult *r), (r))
FORWARD(int, PQnfields, (const PGresult *r), (r))
FORWARD(char *, PQfname, (const PGresult *r, int column), (r, column))
FORWARD(Oid, PQftype, (const PGresult *r, int column), (r, column))
FORWARD(int, PQgetisnull, (const PGresult *r, int row, int column), (r, row, column))
FORWARD(char *, PQgetvalue, (const PGresult *r, int row, int column), (r, row, column))
