/* Detects that the leader's own PostgreSQL hangs. Worker process. */
#pragma once
#include "worker/server/server.h"

void hang_init(struct server *srv);
void hang_configure(struct server *srv); /* call when the local connection parameters change */
/* Starts the liveness queries if they are needed. Call in each HA cycle and on postmaster
 * events. */
void hang_watch(struct server *srv);
void hang_answered(struct server *srv); /* call when PostgreSQL responds on any connection */
/* Call after a successful state query: it shows liveness, so the next liveness query can wait. */
void hang_spare_question(struct server *srv);
bool hang_postmaster_is_stopped(struct server *srv); /* as by SIGSTOP */
void hang_describe(const struct server *srv, json_t *out);
