/* Writes the leader's DCS keys: /status (its LSN and slots), /failsafe (the members' API URLs) and
 * /history (the timelines). Worker process. */
#pragma once
#include "worker/server/server.h"

/* Writes /status if its value has changed, and returns whether a write was started. For a routine
 * update, release_lsn is 0. For the final write before the leader key is released, release_lsn is
 * the LSN of the shutdown checkpoint in `control`. The callback of store_on_position() runs when
 * the final write has finished. */
bool keys_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control);
/* What keys_status() would write; NULL = nothing. The caller frees it. */
char *keys_new_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control);
void keys_failsafe(struct server *srv, bool equal_too);
void keys_history(struct server *srv);
/* Returns the value of /status after a restore or a major upgrade. The value omits the old LSNs,
 * but keeps the records of logical slots. It includes `timeline` unless that is 0. The caller frees
 * the string; NULL = no memory. */
char *keys_status_of_new_data(struct server *srv, int64_t timeline);
