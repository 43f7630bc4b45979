/* Whether PostgreSQL has found pages with a wrong checksum in this member's data. PostgreSQL
 * forgets that in a crash, so pgregent-files keeps a record until the data is replaced (X310).
 * Worker process. */
#pragma once
#include "worker/server/server.h"

/* Call in each HA cycle. It reads the record once for each postmaster. */
void checksums_follow(struct server *srv);
/* database: "" for the shared catalogs. A count of 0 removes the record. */
void checksums_record(struct server *srv, const char *database, int64_t count);
/* Whether there is a record, and ignore_conditions does not name checksum_failures. */
bool checksums_have_failed(const struct server *srv);
