/* The table of operations for the work that a member starts by itself. Worker process. */
#pragma once
#include "common/model/operations.h"
#include "worker/server/server.h"

static inline bool server_may_run(const struct server *srv, enum cluster_command command)
{
	struct operations ops;
	struct ruling ruling;
	operations_of(srv->store->c, srv->g->set.pause, 0, &ops);
	return operations_allow(&ops, (struct intent){ .command = command }, &ruling);
}
