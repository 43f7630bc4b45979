/* Computes synchronized_standby_slots (PostgreSQL 17+) if the agent manages it, and checks a value
 * that the user has set. A consumer of a failover slot gets a change only after each physical slot
 * in that list has confirmed the change. Pure. */
#pragma once
#include "worker/ha/slots/slots_plan.h"

/* For each slot that is eligible for synchronized_standby_slots: its restart_lsn, and when it last
 * advanced or was caught up. */
struct standby_slots_memory {
	struct standby_slot_progress {
		char name[LIMIT_SLOT_NAME];
		uint64_t lsn;
		int64_t at_ms;
	} slot[LIMIT_MEMBERS];
	unsigned count;
};

/* Computes the comma-separated list that should replace `current` (X117). A standby gets a list
 * too, so that the right one is already in effect when it is promoted. */
void standby_slots_next(const struct slots_in *in, const struct pg_sql *f, const char *current,
	int64_t now_ms, struct standby_slots_memory *m, char out[static LIMIT_STANDBY_SLOTS]);

enum standby_slots_fault { STANDBY_SLOTS_GOOD = 0, STANDBY_SLOTS_OWN, STANDBY_SLOTS_ABSENT };
/* Finds a listed slot that would block consumers for ever: this node's own, or a missing one. */
enum standby_slots_fault standby_slots_check(
	const char *me, const struct pg_sql *f, char out_name[static LIMIT_SLOT_NAME]);
