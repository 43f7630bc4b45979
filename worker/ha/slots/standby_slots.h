/* Computes synchronized_standby_slots (PostgreSQL 17+) if the agent manages it, and checks a value
 * that the user has set. A consumer of a failover slot gets a change only after each physical slot
 * in that list has confirmed the change. Pure. */
#pragma once
#include "worker/ha/slots/slots_plan.h"

/* Stores, for each slot that is eligible for synchronized_standby_slots, its restart_lsn and the
 * last time at which the slot advanced or was caught up. */
struct standby_slots_memory {
	struct standby_slot_progress {
		char name[LIMIT_SLOT_NAME];
		uint64_t lsn;
		int64_t at_ms;
	} slot[LIMIT_MEMBERS];
	unsigned count;
};

/* Computes the next value of synchronized_standby_slots from its `current` value. It is also set on
 * a standby, so that it is already in effect when that standby is promoted (X117). */
void standby_slots_next(const struct slots_in *in, const struct pg_sql *f, const char *current,
	int64_t now_ms, struct standby_slots_memory *m, char out[static LIMIT_STANDBY_SLOTS]);

enum standby_slots_fault { STANDBY_SLOTS_GOOD = 0, STANDBY_SLOTS_OWN, STANDBY_SLOTS_ABSENT };
/* Finds a name in synchronized_standby_slots that would block logical consumers for ever, because
 * the primary has no such slot. This member's own slot name is reported even on a standby, because
 * a member keeps no slot for itself. */
enum standby_slots_fault standby_slots_check(
	const char *me, const struct pg_sql *f, char out_name[static LIMIT_SLOT_NAME]);
