/* Limits the WAL that replication slots retain. Pure. */
#include "worker/ha/slots/slot_budget.h"

#include "common/core/str.h"

/* When free space is low, only slots that retain at least this many WAL segments get a warning.
 * Even a healthy slot retains one or two. */
#define WARNING_SEGMENTS_MIN 4

int64_t slot_retained_bytes(const struct pg_sql *sql, const struct pg_slot *slot)
{
	uint64_t end = pg_sql_position(sql);
	if (slot->invalidated || slot->restart_lsn == 0 || slot->restart_lsn >= end)
		return 0;
	return (int64_t)(end - slot->restart_lsn);
}

/* A slot gets a warning when it is halfway to exceeding slot_wal_budget or to filling the WAL
 * volume. It is halfway to filling the volume when it retains as many bytes as are still free. */
int64_t slot_warning_bytes(const struct slot_budget_in *in)
{
	int64_t half = in->set->slot_wal_budget_bytes / 2;
	if (in->space->wal_total == 0)
		return half;
	int64_t least = WARNING_SEGMENTS_MIN * in->space->segment_bytes;
	int64_t room = space_wal_room(in->space) > least ? space_wal_room(in->space) : least;
	return half > 0 && half < room ? half : room;
}

/* Never drops a permanent logical slot: the agent would recreate it at the current LSN, and its
 * consumer would skip changes unnoticed. Dropping a physical slot is safe, because its consumer
 * gets an error if WAL is missing. Invalidation needs PostgreSQL 13. */
enum slot_remedy slot_remedy_of(const struct slot_budget_in *in, const struct pg_slot *slot)
{
	if (in->sql->server_version >= 130000)
		return slot->logical || slots_ignored(in->set, slot) ? SLOT_REMEDY_INVALIDATE
								     : SLOT_REMEDY_DROP;
	return slot->logical && settings_permanent_peek(in->set, slot->name) != NULL
		       ? SLOT_REMEDY_NONE
		       : SLOT_REMEDY_DROP;
}

static bool is_of_absent_member(const struct cluster *c, const char *slot)
{
	char name[LIMIT_SLOT_NAME];
	for (unsigned i = 0; i < c->member_count; i++) {
		str_slot_name(c->members[i].name, name);
		if (str_eq(name, slot))
			return false;
	}
	for (unsigned i = 0; i < c->retain_count; i++) {
		if (str_eq(c->retain_slots[i], slot))
			return true;
	}
	return false;
}

static enum slot_rank rank_of(const struct slot_budget_in *in, const struct pg_slot *slot)
{
	if (slot->logical || slot_remedy_of(in, slot) == SLOT_REMEDY_INVALIDATE)
		return SLOT_RANK_LOGICAL;
	if (slot->active)
		return SLOT_RANK_ACTIVE;
	return is_of_absent_member(in->c, slot->name) ? SLOT_RANK_ABSENT_MEMBER
						      : SLOT_RANK_INACTIVE;
}

/* Whether the slot exceeds slot_wal_budget, and dropping or invalidating it would free WAL.
 * Dropping a slot that needs only WAL since the last checkpoint frees none, because PostgreSQL
 * keeps that WAL anyway. */
static bool is_over_budget(const struct slot_budget_in *in, const struct pg_slot *slot)
{
	enum slot_remedy remedy = slot_remedy_of(in, slot);
	if (remedy == SLOT_REMEDY_NONE ||
		(remedy == SLOT_REMEDY_DROP && slot->restart_lsn >= in->redo_lsn))
		return false;
	return slot_retained_bytes(in->sql, slot) > in->set->slot_wal_budget_bytes;
}

const struct pg_slot *slot_budget_next(const struct slot_budget_in *in)
{
	const struct pg_slot *next = NULL;
	if (in->set->slot_wal_budget_bytes == 0 || in->set->pause)
		return NULL;
	for (unsigned i = 0; i < in->sql->slot_count; i++) {
		const struct pg_slot *slot = &in->sql->slots[i];
		if (!is_over_budget(in, slot))
			continue;
		if (next == NULL || rank_of(in, slot) < rank_of(in, next) ||
			(rank_of(in, slot) == rank_of(in, next) &&
				slot->restart_lsn < next->restart_lsn))
			next = slot;
	}
	return next;
}
