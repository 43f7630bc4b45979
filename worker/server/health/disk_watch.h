/* Measures the free disk space through pgregent-files in every HA cycle, and more often while the
 * WAL volume could fill before the next cycle. Worker process. */
#pragma once
#include <jansson.h>

#include "worker/server/server.h"

void disk_watch_ask(struct server *srv);
void disk_watch_files_new(struct server *srv); /* call when pgregent-files has restarted */
/* Adds "wal_space" to the status from which pgregent-api builds its metrics. */
void disk_watch_describe(const struct server *srv, json_t *out);
