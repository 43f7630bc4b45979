/* Failover slots (PostgreSQL 17 and later) that a former primary still has as a standby. PostgreSQL
 * cannot synchronize the leader's slot over one of them, so it is dropped. But if the leader lacks
 * the slot, this is the last copy, and it is kept with a warning. Worker process. */
#pragma once
#include "worker/server/server.h"

struct slots_failover;
struct slots_failover *slots_failover_new(struct server *srv);
/* Starts a check in the background, at most once each loop_wait. leader: "" = there is none. */
void slots_failover_sync(struct slots_failover *f, const char *leader);
