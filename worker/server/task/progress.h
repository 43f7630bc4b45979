/* Measures and reports the progress of a base backup, pg_rewind, WAL recovery, promotion,
 * switchover, shutdown, backup, verification, restore or pg_upgrade, once a second. No operation
 * waits for a measurement, and a value that cannot be measured is reported as unknown. Worker
 * process. */
#pragma once
#include "worker/server/server.h"

struct progress *progress_new(struct server *srv);
void progress_follow(struct server *srv);     /* call after each HA cycle */
void progress_expect_job(struct server *srv); /* One may start before the next HA cycle. */
void progress_expect_upgrade(struct server *srv, int64_t duration_ms); /* 0 = not predicted */
/* These two add the field "progress" to out if there is progress to report. The second is for the
 * member key, and its value is refreshed at most once per loop_wait. */
void progress_describe(const struct server *srv, json_t *out);
void progress_describe_in_key(const struct server *srv, json_t *out);
