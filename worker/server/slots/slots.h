/* Replication slots of this server. Worker process. */
#pragma once
#include "worker/ha/slots/slots_plan.h"
#include "worker/server/server.h"

struct slots_work *slots_new(struct server *srv); /* NULL = no memory */
void slots_sync(struct server *srv);
struct slots_in slots_input(const struct server *srv);
void slots_sync_again(struct server *srv); /* when a change of ours has been looked at */
void slots_look_again(struct server *srv); /* there was one */
void slots_disconnect(struct server *srv); /* if idle; the next change connects again */
void slots_feedback(struct server *srv);   /* hot_standby_feedback is forced on, or no more */
void slots_said_leader(struct server *srv, const json_t *slots); /* with its failsafe word */
void slots_said_member(struct server *srv, const char *member, int64_t lsn); /* answer to ours */
json_t *slots_retain(struct server *srv); /* list for /status, NULL = keep what is there */

/* ---- slots_logical.c ---- */

struct seq_copy_slots;
struct slots_logical *slots_logical_new(struct server *srv); /* NULL = no memory */
void slots_logical_sync(
	struct server *srv, const struct slots_in *in, const struct slots_plan *plan);
unsigned slots_to_copy(const struct server *srv);
void slots_copy_begin(struct server *srv, struct seq_copy_slots *s); /* which ones */
void slots_copy_ended(struct server *srv);
void slots_promoting(struct server *srv);
