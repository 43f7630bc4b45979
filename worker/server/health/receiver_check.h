/* Why does this standby not stream? The WAL receiver's error is only in PostgreSQL's log, so the
 * check repeats the receiver's steps and keeps the error of the server that refuses one: it loads
 * the receiver's library, logs in at the upstream, and asks for WAL through the replication slot.
 * Worker process. */
#pragma once
#include "worker/server/server.h"

struct receiver_check *receiver_check_new(struct server *srv); /* NULL = no memory */
/* Call after each event-loop iteration to start a due check. `changed` is called when it ends. */
void receiver_check_follow(struct server *srv, void (*changed)(void *arg), void *arg);
/* The step that has failed, in the server's words; NULL = none has. */
const char *receiver_check_error(const struct server *srv);
/* The installed minor version, if the running server cannot load that version's library for the
 * receiver. Otherwise 0. */
int32_t receiver_check_blocking_update(const struct server *srv);
/* Whether the last check could log in at the upstream. */
bool receiver_check_reached_upstream(const struct server *srv);
