/* Runs the check of the archive's history files (worker/postgres/operations/archive_history.h)
 * once for each timeline of a primary, beside the tasks and never in their way. Worker process. */
#pragma once
#include "worker/server/server.h"

struct archive_check *archive_check_new(struct server *srv);
/* Called after each event-loop iteration: starts, repeats or cancels the check. */
void archive_check_follow(struct server *srv);
