/* Terminates the sessions that block WAL replay on the local standby. This happens only while a
 * promotion, a switchover or synchronous replication waits for the replay. At other times,
 * max_standby_streaming_delay applies. Worker process. */
#pragma once
#include "worker/server/server.h"

struct replay_conflicts *replay_conflicts_new(struct server *srv);
void replay_conflicts_follow(struct server *srv); /* call after each event-loop iteration */
