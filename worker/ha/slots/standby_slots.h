/* The value of synchronized_standby_slots (PostgreSQL 17 and later) where the agent manages it, and
 * the faults of a value that the user has set. A consumer of a failover slot gets a change only
 * after each physical slot in that list has confirmed it. Pure. */
#pragma once
#include "worker/ha/slots/slots_plan.h"

/* When each listed slot last kept up with the primary. */
struct standby_slots_memory {
	struct standby_slot_progress {
		char name[LIMIT_SLOT_NAME];
		uint64_t lsn;
		int64_t at_ms;
	} slot[LIMIT_MEMBERS];
	unsigned count;
};

/* Computes the list that follows `current`, with commas (X117). On a standby, where the setting has
 * no effect, it is the list that has to be in effect from the moment of a promotion. */
void standby_slots_next(const struct slots_in *in, const struct pg_sql *f, const char *current,
	int64_t now_ms, struct standby_slots_memory *m, char out[static LIMIT_STANDBY_SLOTS]);

enum standby_slots_fault { STANDBY_SLOTS_GOOD = 0, STANDBY_SLOTS_OWN, STANDBY_SLOTS_ABSENT };
/* Finds the first name in the value in effect that would make consumers wait for ever. */
enum standby_slots_fault standby_slots_check(
	const char *me, const struct pg_sql *f, char out_name[static LIMIT_SLOT_NAME]);
