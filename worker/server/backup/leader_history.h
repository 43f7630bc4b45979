/* Publishes the leader's history in the runtime directory, where archive_command and
 * restore_command judge each file by it (common/model/archive_gate.h). Worker process. */
#pragma once
#include "worker/server/server.h"

/* In "backup" of the leader's member key: the first false segment that the archive has. */
#define FALSE_SEGMENT_FIELD "false_segment"

void leader_history_follow(struct server *srv); /* after each iteration of the event loop */
/* The highest timeline ID that this member has found in the archive and not in the DCS; 0 = none.
 */
int64_t leader_history_unknown_timeline(const struct server *srv);
