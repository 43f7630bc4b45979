/* Detects without delay that the local PostgreSQL accepts connections after a start, or writes
 * after a promotion. A client that can log in expects the REST API to report "running". Worker
 * process. */
#pragma once
#include "worker/server/server.h"

/* Call whenever the supervisor reports the state of the postmaster. */
void opening_watch(struct server *srv);
/* Call after each result of the query that reads PostgreSQL's state. */
void opening_probed(struct server *srv);
