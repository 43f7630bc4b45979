/* Which logical slots a change of leader must not lose, and whether a standby's copy can be
 * used after a promotion. Pure. */
#pragma once
#include "common/model/pgstate.h"
#include "common/model/settings.h"
#include "common/model/slot_state.h"

/* Whether this is the slot that a subscriber creates for the initial copy of one table. */
bool slot_has_table_sync_name(const struct pg_slot *slot);
/* Whether a consumer may keep its position in this logical slot. That is not so while the slot is
 * being created, nor if it serves one copy of a table or of a Citus shard. */
bool slot_has_consumer(const struct settings *set, const struct pg_slot *slot);
/* Whether `slots` has this logical slot with its present database and plugin. */
bool slot_is_as_declared(const struct settings *set, const struct pg_slot *slot);
/* Classifies a slot of the primary as SLOT_FAILOVER, SLOT_PERMANENT or SLOT_LOCAL. Returns
 * SLOT_UNREPORTED if the slot is invalidated, or has no consumer. */
enum slot_state slot_kind(const struct settings *set, const struct pg_slot *slot);

/* Returns the state of a standby's copy of a logical slot. `copy` is NULL if the standby has none.
 * `kind` is slot_kind() of the slot on the primary. `wal_begin` is the LSN of the oldest segment in
 * the standby's pg_wal; 0 = not known. */
enum slot_state slot_copy_state(
	const struct pg_slot *copy, enum slot_state kind, uint64_t wal_begin);
