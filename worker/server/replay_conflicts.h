/* Ends the queries on this standby that hold up WAL replay, while the cluster's writes depend on
 * that replay. At other times max_standby_streaming_delay decides. Worker process. */
#pragma once
#include "worker/server/server.h"

struct replay_conflicts *replay_conflicts_new(struct server *srv);
void replay_conflicts_follow(struct server *srv); /* call after each event-loop iteration */
