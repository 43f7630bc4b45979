/* Warns of replication slots that retain much WAL, and gives up those over slot_wal_budget, as
 * worker/ha/slots/slot_budget.h decides. Worker process. */
#pragma once
#include "worker/server/server.h"

struct slot_retention *slot_retention_new(struct server *srv); /* NULL = no memory */
void slot_retention_check(struct server *srv);		       /* with a valid list of slots */
/* A new slot retains the WAL since the last checkpoint. So one that was dropped for the budget is
 * recreated only after the checkpoint that follows. */
bool slot_retention_defers(const struct server *srv, const char *slot);
