/* The permanent logical slots that have existed in this cluster, and how far their consumers got.
 * The leader keeps them in the field logical_slots of /status, also across a restore and a major
 * upgrade. A slot with a record is never created by the agent (worker/ha/slots/slot_continuity.h).
 * Worker process. */
#pragma once
#include "worker/ha/slots/slot_continuity.h"
#include "worker/server/server.h"

struct slot_records *slot_records_new(void); /* NULL = no memory */
/* Follows /status on a replica, and the slots of PostgreSQL on the primary. */
void slot_records_update(struct server *srv);
void slot_records_put(struct server *srv, json_t *status); /* into a new value of /status */
/* The record of a slot that this primary lacks and must not create; else NULL. */
const struct slot_record *slot_records_lost_peek(const struct server *srv, const char *name);
bool slot_records_diverged(const struct server *srv, const char *name); /* it must be dropped */
bool slot_records_current(const struct server *srv); /* they are about the running primary */
