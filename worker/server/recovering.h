/* Notices that the postmaster of a running primary rejects connections, as it does during the crash
 * recovery after one of its children has died. The postmaster survives that, so the supervisor
 * reports nothing. Only health checks use the result (S21). Worker process. */
#pragma once
#include "worker/server/server.h"

void recovering_init(struct server *srv);
void recovering_probed(struct server *srv); /* call after each query for PostgreSQL's state */
bool recovering_now(const struct server *srv);
