/* The queue of PostgreSQL's archiver. Worker process. */
#pragma once
#include "worker/server/server.h"

/* `failed` names the file on which archive_command keeps failing, and may be NULL. If the file is a
 * WAL segment of an earlier timeline and reaches past that timeline's end, this function marks it
 * as archived. */
void archive_queue_unblock(struct server *srv, const char *failed);
