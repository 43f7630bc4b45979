/* Checks whether a standby's copy of a logical slot would be usable after a promotion. */
#include "worker/ha/slots/slot_ready.h"

#include "common/core/str.h"

enum slot_state slot_kind(const struct settings *set, const struct pg_slot *slot)
{
	if (!slot->logical || slot->invalidated || slot->confirmed_flush_lsn == 0)
		return SLOT_UNREPORTED;
	if (slot->failover)
		return SLOT_FAILOVER;
	for (unsigned i = 0; i < set->permanent_count; i++) {
		if (set->permanent[i].logical && str_eq(set->permanent[i].name, slot->name))
			return SLOT_PERMANENT;
	}
	return SLOT_UNREPORTED;
}

enum slot_state slot_copy_state(
	const struct pg_slot *copy, enum slot_state kind, uint64_t wal_begin)
{
	if (copy == NULL)
		return kind == SLOT_FAILOVER ? SLOT_NOT_SYNCED : SLOT_NOT_COPIED;
	if (copy->invalidated)
		return SLOT_INVALIDATED;
	if (copy->synced) /* synced slots are temporary, and not listed, until usable */
		return SLOT_READY;
	if (!copy->logical || copy->failover || kind == SLOT_FAILOVER)
		return SLOT_LEFT_OVER;
	if (wal_begin == 0)
		return SLOT_UNREPORTED;
	/* wal_status cannot be used: it says "reserved" even for WAL that this clone never had. */
	return copy->restart_lsn < wal_begin ? SLOT_WAL_MISSING : SLOT_READY;
}
