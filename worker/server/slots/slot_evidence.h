/* The one gate before any replication slot is dropped. Worker process. */
#pragma once
#include "worker/ha/slots/slot_drop.h"
#include "worker/server/server.h"

/* Returns true if the caller may send the statement now, and logs the drop with its evidence.
 * Otherwise logs what is missing, once. `why` ends the sentence "dropping replication slot X: ". */
MUST_USE bool slots_drop_begins(
	struct server *srv, enum slot_drop drop, const char *slot, const char *why);
