/* Replication slots of this server. Worker process. */
#pragma once
#include "worker/ha/slots/slots_plan.h"
#include "worker/server/server.h"

struct slots_work *slots_new(struct server *srv); /* NULL = no memory */
void slots_sync(struct server *srv);
struct slots_in slots_input(const struct server *srv);
/* The plan of the last slots_sync(); NULL if the settings or the slot list have changed since. */
const struct slots_plan *slots_plan_peek(const struct server *srv);
/* Whether a member's or a permanent slot that is not in the cached slot list does not exist. */
bool slots_list_has_managed(const struct server *srv);
/* Runs slots_sync() if slots_look_again() was called and the slots have been queried again. */
void slots_sync_again(struct server *srv);
void slots_look_again(struct server *srv); /* marks the cached slot list as outdated */
/* Closes the connection for slot changes if it is idle. The next change reconnects. */
void slots_disconnect(struct server *srv);
/* Starts or stops forcing hot_standby_feedback on, as the logical slots require. */
void slots_feedback(struct server *srv);
/* Stores the slot LSNs from the leader's failsafe request, and runs slots_sync(). */
void slots_said_leader(struct server *srv, const json_t *slots);
/* Stores the LSN that a member returned when it responded to this leader's failsafe request. */
void slots_said_member(struct server *srv, const char *member, int64_t lsn);
/* Returns the new list retain_slots for /status, or NULL if the stored list is to be kept. */
json_t *slots_retain(struct server *srv);

/* ---- slots_logical.c ---- */

struct seq_copy_slots;
struct slots_logical *slots_logical_new(struct server *srv); /* NULL = no memory */
void slots_logical_sync(
	struct server *srv, const struct slots_in *in, const struct slots_plan *plan);
unsigned slots_to_copy(const struct server *srv);
/* Fills s with the slots to copy. */
void slots_copy_begin(struct server *srv, struct seq_copy_slots *s);
void slots_copy_ended(struct server *srv);
void slots_promoting(struct server *srv);
/* Whether this slot stays only because of postgresql.keep_logical_slots. */
bool slots_keeps_unnamed(const struct server *srv, const struct pg_slot *s);
