/* Decides whether the consumer of a logical slot can resume without a gap. Pure. */
#include "worker/ha/slots/slot_continuity.h"

#include "common/core/str.h"

#define RECORD_ALIGNMENT 8

/* Some clients confirm the LSN after the last one that they have received. */
static bool is_past(uint64_t confirmed_lsn, uint64_t wal_end)
{
	return confirmed_lsn >= wal_end + RECORD_ALIGNMENT;
}

bool slot_place_is_here(const struct slot_place *place, const struct slot_primary *p)
{
	return place->timeline == p->timeline && str_eq(place->system_id, p->c->init);
}

bool slot_place_is_replaced(const struct slot_place *place, const struct cluster *c)
{
	const struct restore *restore = restore_peek(c);
	return !str_eq(place->system_id, c->init) ||
	       (restore != NULL && place->timeline != 0 &&
		       restore->data_timeline > place->timeline);
}

/* A backup contains no slots, and pg_upgrade carries them only from PostgreSQL 17 on. */
static bool data_came_without_slots(const struct slot_place *at, const struct cluster *c)
{
	const struct pg_upgrade *u = &c->pg_upgrade;
	if (str_eq(at->system_id, c->init))
		return slot_place_is_replaced(at, c);
	return u->from < 17 && str_eq(at->system_id, u->old_system_id) &&
	       str_eq(c->init, u->new_system_id);
}

/* Whether the primary has all the WAL that the consumer has read. */
static enum slot_fate position_fate(const struct slot_record *r, const struct slot_primary *p)
{
	const struct slot_place *at = &r->consumed;
	const struct pg_upgrade *u = &p->c->pg_upgrade;
	/* This slot is from before a demotion, or PostgreSQL has synchronized it. Its consumer may
	 * have received WAL from the remote primary that never arrived here. */
	if (r->inherited)
		return SLOT_DIVERGED;
	if (at->system_id[0] == '\0')
		return SLOT_CONTINUES;
	/* A different system identifier normally means that pg_upgrade has run. The consumer can
	 * continue, because pg_upgrade keeps only slots whose changes were all consumed. The
	 * exception is pgregentctl pg-upgrade --back. A consumer that has read from the new major
	 * version then has changes that the old version lacks. */
	if (!str_eq(at->system_id, p->c->init))
		return str_eq(at->system_id, u->new_system_id) &&
				       str_eq(p->c->init, u->old_system_id)
			       ? SLOT_DIVERGED
			       : SLOT_CONTINUES;
	if (at->timeline == 0 || at->timeline == p->timeline)
		return SLOT_CONTINUES;
	/* Of a long history only the newest rows are read, so an older timeline may be part of it.
	 */
	if (!p->history_known ||
		(p->history_count == LIMIT_HISTORY && at->timeline < p->history[0].timeline))
		return SLOT_UNDECIDED;
	for (unsigned i = 0; i < p->history_count; i++) {
		if (p->history[i].timeline == at->timeline)
			return is_past(at->lsn, p->history[i].lsn) ? SLOT_DIVERGED : SLOT_CONTINUES;
	}
	return SLOT_DIVERGED;
}

enum slot_fate slot_fate(const struct slot_record *r, const struct slot_primary *p,
	uint64_t restart_lsn, bool was_absent)
{
	/* Only a user can have made room for this slot, by dropping the placeholder. */
	if (slot_place_is_here(&r->missing, p))
		return SLOT_CONTINUES;
	enum slot_fate fate = position_fate(r, p);
	if (fate != SLOT_CONTINUES || r->consumed.system_id[0] == '\0' ||
		!(was_absent || data_came_without_slots(&r->consumed, p->c)))
		return fate;
	if (!p->history_known)
		return SLOT_UNDECIDED;
	/* PostgreSQL may have finished its copy of a failover slot just before the promotion. Such
	 * a copy begins on an earlier timeline, which a new slot cannot. */
	uint64_t timeline_begin = p->history_count > 0 ? p->history[p->history_count - 1].lsn : 0;
	return restart_lsn >= timeline_begin ? SLOT_DIVERGED : SLOT_CONTINUES;
}

/* The record that switches segments ends where the next segment begins. A walsender can read it
 * before the rest of the old segment is flushed. */
bool slot_lsn_is_unwritten(uint64_t confirmed_lsn, uint64_t flush_lsn, uint32_t segment_bytes)
{
	bool after_switch = segment_bytes != 0 &&
			    confirmed_lsn % segment_bytes < RECORD_ALIGNMENT &&
			    confirmed_lsn - flush_lsn < segment_bytes;
	return is_past(confirmed_lsn, flush_lsn) && !after_switch;
}

const char *slot_loss_cause(const struct slot_record *r, const struct cluster *c, int64_t timeline)
{
	if (r->inherited)
		return "in the promotion of this standby cluster";
	if (r->dropped)
		return "when the agent dropped it; pgregentctl events has the reason";
	if (r->consumed.lsn == 0 && !r->physical)
		return "with the cluster whose backup this one was made from";
	if (!str_eq(r->consumed.system_id, c->init))
		return "in a change of the major version";
	if (r->consumed.timeline == timeline)
		return "on this primary, which drops a slot whose consumer resumes past the end of WAL";
	if (slot_place_is_replaced(&r->consumed, c))
		return "in a restore";
	return "in a change of leader";
}
