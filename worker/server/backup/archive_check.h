/* Checks that the WAL archive has all timeline history files, once for each timeline of a primary
 * (worker/postgres/operations/wal/archive_history.h). The check runs in the background, and delays
 * no other operation on PostgreSQL. Worker process. */
#pragma once
#include "worker/server/server.h"

struct archive_check *archive_check_new(struct server *srv);
/* Called after each event-loop iteration: starts, repeats or cancels the check. */
void archive_check_follow(struct server *srv);
