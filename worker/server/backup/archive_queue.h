/* The queue of PostgreSQL's archiver. Worker process. */
#pragma once
#include "worker/server/server.h"

/* failed: the file for which archive_command keeps failing; may be NULL. */
void archive_queue_unblock(struct server *srv, const char *failed);
