/* Which logical slots are meant to survive a change of leader, and whether a standby's copy can be
 * used after a promotion. Pure. */
#pragma once
#include "common/model/pgstate.h"
#include "common/model/settings.h"
#include "common/model/slot_state.h"

/* For a slot of the primary: SLOT_FAILOVER, SLOT_PERMANENT, or SLOT_UNREPORTED when it is not meant
 * to survive or is invalidated already. */
enum slot_state slot_kind(const struct settings *set, const struct pg_slot *slot);

/* For a slot of a standby. copy: NULL = there is none. kind: what the primary reports for that
 * name. wal_begin: LSN of the oldest segment in pg_wal; 0 = not known yet. */
enum slot_state slot_copy_state(
	const struct pg_slot *copy, enum slot_state kind, uint64_t wal_begin);
