/* Ends a pg_basebackup or pg_rewind whose source is frozen. The kernel of such a node still answers
 * TCP keepalives, so the connection never fails by itself. Worker process. */
#pragma once
#include "worker/server/server.h"

/* Call after each progress measurement. idle_ms is the time since pg_basebackup or pg_rewind last
 * copied data. */
void source_watch(struct server *srv, int64_t idle_ms);
