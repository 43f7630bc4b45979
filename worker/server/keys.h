/* The keys that a leader writes. Worker process. */
#pragma once
#include "worker/server/server.h"

json_t *keys_slots(const struct server *srv); /* name -> LSN of a primary; NULL when not known */
/* /status. True: a write is on its way; store_on_position tells the end of one with release_lsn.
 * control is the pg_control from which release_lsn was taken. */
bool keys_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control);
/* What keys_status() would write; NULL = nothing. The caller frees it. */
char *keys_new_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control);
void keys_failsafe(struct server *srv, bool equal_too);
void keys_history(struct server *srv);
/* /status after a restore or a major upgrade: without the LSNs of the old data, but with the
 * logical slots that it had. timeline 0 = none. The caller frees it; NULL = no memory. */
char *keys_status_of_new_data(struct server *srv, int64_t timeline);
