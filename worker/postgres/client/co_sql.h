/* Lets a coroutine wait for the result of an SQL statement. Worker process. */
#pragma once
#include "worker/base/coroutine.h"
#include "worker/postgres/client/connection.h"

/* Follow with CO_WAIT. The rows are then in co->res, and an error in co->note and co->sqlstate. */
void co_sql(struct co *co, struct pgc *conn, const char *sql, const char *const *args,
	unsigned arg_count, int64_t timeout_ms);
