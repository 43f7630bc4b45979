/* The end of the WAL of a standby that has not streamed since its start. PostgreSQL forgets the
 * received LSN when it restarts, and starts a walreceiver only after it has replayed all of pg_wal.
 * Until then it reports less WAL than it has acknowledged, so pgregent-files reads the WAL instead
 * (S4, S5). Worker process. */
#pragma once
#include "worker/server/server.h"

/* Call after each state query. Starts a scan of pg_wal if the end of WAL has to be found. */
void wal_end_find(struct server *srv);

/* Checks that a standby can replay the WAL that it has received. The result is in the view. */
void wal_end_check(struct server *srv);
