/* Reports how far a long operation is: a base backup, pg_rewind, WAL recovery, a promotion, a
 * switchover. It only observes, once a second while one runs. No operation waits for it, and what
 * it cannot find out is reported as unknown. Worker process. */
#pragma once
#include "worker/server/server.h"

struct progress *progress_new(struct server *srv);
void progress_follow(struct server *srv); /* after each decision */
/* Both set "progress" while there is something to report. The value for the member key changes at
 * most once in loop_wait. */
void progress_describe(const struct server *srv, json_t *out);
void progress_describe_in_key(const struct server *srv, json_t *out);
