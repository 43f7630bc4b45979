/* Which logical slots are meant to survive a change of leader, and whether a standby's copy can be
 * used after a promotion. Pure. */
#pragma once
#include "common/model/pgstate.h"
#include "common/model/settings.h"
#include "common/model/slot_state.h"

/* Classifies a slot of the primary as SLOT_FAILOVER or SLOT_PERMANENT. Returns SLOT_UNREPORTED if
 * the slot is invalidated, or is not meant to survive a change of leader. */
enum slot_state slot_kind(const struct settings *set, const struct pg_slot *slot);

/* Returns the state of a standby's copy of a logical slot. `copy` is NULL if the standby has none.
 * `kind` is slot_kind() of the slot on the primary. `wal_begin` is the LSN of the oldest segment in
 * the standby's pg_wal; 0 = not known. */
enum slot_state slot_copy_state(
	const struct pg_slot *copy, enum slot_state kind, uint64_t wal_begin);
