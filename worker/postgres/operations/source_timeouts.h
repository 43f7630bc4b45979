/* TCP timeouts for connections to another server. pg_basebackup, pg_rewind and a long query only
 * wait for data most of the time, so without keepalives they notice a source that lost power after
 * two hours. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

/* Appends the connection parameters that end a dead connection after about ttl, except those that
 * postgresql.authentication.<section> sets. major is the program's version, 0 = unknown. */
void source_timeouts_add(
	const struct pgctx *p, const char *section, int32_t major, struct buf *dsn);
/* The same for a connection of the worker: parameters that params has already are kept. */
MUST_USE bool source_timeouts_set(const struct pgctx *p, struct pgc_params *params);
