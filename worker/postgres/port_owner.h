/* Finds another server that listens on an address of our PostgreSQL, from the kernel's lists of
 * sockets. It opens no connection. Worker process. */
#pragma once
#include <sys/types.h>

#include "worker/postgres/pgctx.h"

/* postmaster is ours, or 0. After a failed start a socket also counts if it only may be in the way.
 * Returns whether one was found; out_where is then its address or path. */
bool port_owner_find(const struct pg_address *ours, pid_t postmaster, bool start_failed,
	char out_where[static LIMIT_URL]);
