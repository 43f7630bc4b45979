/* Checks whether the running cluster operations allow work that this member starts without a user's
 * request (common/model/operations.def). Worker process. */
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
