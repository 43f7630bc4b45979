/* Keeps a record of each permanent logical slot that has existed in this cluster, and of how far
 * its consumer got. If the primary lacks a recorded slot, the agent does not recreate it, because
 * the consumer would silently skip changes (worker/ha/slots/slot_continuity.h). The leader stores
 * the records in the field logical_slots of /status, where they survive a restore and a major
 * upgrade. Worker process. */
#pragma once
#include "worker/ha/slots/slot_continuity.h"
#include "worker/server/server.h"

struct slot_records *slot_records_new(void); /* NULL = no memory */
/* Updates the records: a replica reads them from /status, the primary from its own slots. */
void slot_records_update(struct server *srv);
/* Records the logical slots of a standby cluster's remote primary, given as names with spaces
 * between them. */
void slot_records_inherit(struct server *srv, const char *names);
/* The names of the slots that a promotion of this standby cluster would lose, as a new array. */
json_t *slot_records_inherited(const struct server *srv);
/* Returns the next lost slot that is to be reported, or NULL. Start with *at = 0. */
const struct slot_record *slot_records_next_lost(const struct server *srv, unsigned *at);
/* Adds the field logical_slots to a new value of /status, which has its field "slots" already. */
void slot_records_put(struct server *srv, json_t *status);
/* Returns the slot's record if the slot is lost, and NULL otherwise. A lost slot once existed in
 * the cluster, but is missing on this primary. The agent must not recreate it. */
const struct slot_record *slot_records_lost_peek(const struct server *srv, const char *name);
/* Returns true if the slot must be dropped, because its consumer got WAL that this primary
 * lacks. */
bool slot_records_diverged(const struct server *srv, const char *name);
/* Returns true if this member runs the cluster's primary and has a valid list of its slots. */
bool slot_records_current(const struct server *srv);
