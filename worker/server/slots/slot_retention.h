/* Warns of replication slots that retain much WAL, and drops or invalidates those that exceed
 * slot_wal_budget, as worker/ha/slots/slot_budget.h decides. Worker process. */
#pragma once
#include "worker/server/server.h"

struct slot_retention *slot_retention_new(struct server *srv); /* NULL = no memory */
/* Call only while srv->probe.facts has a valid list of slots. */
void slot_retention_check(struct server *srv);
/* Returns true if the slot was dropped for slot_wal_budget and must not be recreated before the
 * next checkpoint. A new slot would at once retain all WAL since the last checkpoint. */
bool slot_retention_defers(const struct server *srv, const char *slot);
