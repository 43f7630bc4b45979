/* Notices that a running primary rejects connections. This happens during crash recovery, after a
 * child of the postmaster has died. The postmaster keeps running, so the supervisor reports
 * nothing. The REST API's health checks and the progress report use the result (S21). Worker
 * process. */
#pragma once
#include "worker/server/server.h"

void recovering_init(struct server *srv);
void recovering_probed(struct server *srv); /* call after each query for PostgreSQL's state */
bool recovering_now(const struct server *srv);
