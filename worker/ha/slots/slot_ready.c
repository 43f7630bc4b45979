/* Checks whether a standby's copy of a logical slot would be usable after a promotion. */
#include "worker/ha/slots/slot_ready.h"

#include <stdio.h>

#include "common/core/str.h"
#include "worker/ha/citus/citus_notice.h"

bool slot_has_table_sync_name(const struct pg_slot *slot)
{
	int length = 0;
	(void)sscanf(slot->name, "pg_%*[0-9]_sync_%*[0-9]_%*[0-9]%n", &length);
	return slot->logical && length > 0 && slot->name[length] == '\0';
}

bool slot_has_consumer(const struct settings *set, const struct pg_slot *slot)
{
	return slot->logical && !slot->temporary && slot->confirmed_flush_lsn != 0 &&
	       !slot_has_table_sync_name(slot) &&
	       !citus_owns_slot(set, slot->name, slot->database, slot->plugin);
}

bool slot_is_as_declared(const struct settings *set, const struct pg_slot *slot)
{
	const struct permanent_slot *p = settings_permanent_peek(set, slot->name);
	return p != NULL && p->logical && slot->logical && str_eq(p->database, slot->database) &&
	       str_eq(p->plugin, slot->plugin);
}

enum slot_state slot_kind(const struct settings *set, const struct pg_slot *slot)
{
	if (slot->invalidated || !slot_has_consumer(set, slot))
		return SLOT_UNREPORTED;
	if (slot->failover)
		return SLOT_FAILOVER;
	return slot_is_as_declared(set, slot) ? SLOT_PERMANENT : SLOT_LOCAL;
}

enum slot_state slot_copy_state(
	const struct pg_slot *copy, enum slot_state kind, uint64_t wal_begin)
{
	if (copy == NULL && kind == SLOT_LOCAL)
		return SLOT_UNDECLARED;
	if (copy == NULL)
		return kind == SLOT_FAILOVER ? SLOT_NOT_SYNCED : SLOT_NOT_COPIED;
	if (copy->invalidated)
		return SLOT_INVALIDATED;
	/* A copy made by PostgreSQL's slot synchronization is ready. Such a copy is temporary until
	 * it is usable, and the agent leaves out temporary slots when it lists the slots. */
	if (copy->synced)
		return SLOT_READY;
	if (!copy->logical || copy->failover || kind == SLOT_FAILOVER)
		return SLOT_LEFT_OVER;
	if (wal_begin == 0)
		return SLOT_UNREPORTED;
	/* pg_replication_slots.wal_status is of no use here: it shows "reserved" even for WAL from
	 * before this standby was cloned. */
	return copy->restart_lsn < wal_begin ? SLOT_WAL_MISSING : SLOT_READY;
}
