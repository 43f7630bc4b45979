/* Lets a coroutine wait for the result of an SQL statement. Worker process. */
#include "worker/postgres/client/co_sql.h"

#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"

static void on_sql(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct co *co = arg;
	if (!co->active || co->serial != co->sql_serial)
		return; /* cancelled meanwhile */
	co->ok = f == PGC_OK;
	co->code = f == PGC_TIMEOUT ? ANSWER_TIMEOUT : co->ok ? ANSWER_OK : ANSWER_FAILED;
	snprintf(co->note, sizeof(co->note), "%s", text);
	memcpy(co->sqlstate, c->sqlstate, sizeof(co->sqlstate));
	if (res != NULL)
		co->res = PQcopyResult(res, PG_COPYRES_TUPLES | PG_COPYRES_ATTRS);
	co->step(co);
}

void co_sql(struct co *co, struct pgc *conn, const char *sql, const char *const *args,
	unsigned arg_count, int64_t timeout_ms)
{
	struct err err = ERR_INIT;
	co->sql_serial = co_ticket(co);
	if (pgc_exec(conn, sql, args, arg_count, clock_boot_ms() + timeout_ms, on_sql, co, &err) !=
		ERR_OK)
		co_wake(co, co_ticket(co), false, err.text);
}
