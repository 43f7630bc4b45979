/* The queue of PostgreSQL's archiver. Worker process. */
#pragma once
#include "worker/server/server.h"

/* `failed` is the file on which archive_command keeps failing, or NULL. It is marked as archived if
 * it is a WAL segment that reaches past the end of an earlier timeline. */
void archive_queue_unblock(struct server *srv, const char *failed);
