/* Has pgregent-files measure the disk space in every HA cycle, and between cycles while the WAL
 * volume could fill before the next one. Worker process. */
#pragma once
#include <jansson.h>

#include "worker/server/server.h"

void disk_watch_ask(struct server *srv);
void disk_watch_files_new(struct server *srv); /* the process that was asked is gone */
/* Adds "wal_space" to the document from which api makes its metrics. */
void disk_watch_describe(const struct server *srv, json_t *out);
