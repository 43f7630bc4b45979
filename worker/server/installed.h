/* The version of PostgreSQL that the next start would run. It differs from the running one after a
 * package upgrade. No HA decision depends on it. Worker process. */
#pragma once
#include "worker/server/server.h"

struct installed *installed_new(struct server *srv); /* NULL = no memory */
/* Starts to read the version of the postgres binary, unless that was done within max_age_ms for
 * this postmaster. The event loop calls `done` when the check has finished. */
void installed_check(struct server *srv, int64_t max_age_ms, void (*done)(void *arg), void *arg);
bool installed_checking(const struct server *srv);
/* Returns the installed version in the format of server_version_num, or 0 if it is unknown. */
int32_t installed_version(const struct server *srv);
/* Adds "server_version" and "installed_server_version" to a member key, where they are known. */
void installed_describe(const struct server *srv, json_t *out);
