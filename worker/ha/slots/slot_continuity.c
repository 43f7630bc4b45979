/* Decides whether the consumer of a permanent logical slot can resume without a gap. Pure. */
#include "worker/ha/slots/slot_continuity.h"

#include "common/core/str.h"

enum slot_fate slot_fate(const struct slot_record *r, const struct slot_primary *p)
{
	const struct slot_place *at = &r->consumed;
	const struct pg_upgrade *u = &p->c->pg_upgrade;
	/* Accept a slot that was missing earlier on this timeline. The agent never recreates a lost
	 * slot, so a user has done that. */
	if (r->missing.timeline == p->timeline && str_eq(r->missing.system_id, p->c->init))
		return SLOT_CONTINUES;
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
			return at->lsn <= p->history[i].lsn ? SLOT_CONTINUES : SLOT_DIVERGED;
	}
	return SLOT_DIVERGED;
}

const char *slot_loss_cause(const struct slot_record *r, const struct cluster *c)
{
	const struct restore *restore = restore_peek(c);
	if (r->inherited)
		return "in the promotion of this standby cluster";
	if (r->consumed.lsn == 0)
		return "with the cluster whose backup this one was made from";
	if (!str_eq(r->consumed.system_id, c->init))
		return "in a change of the major version";
	if (r->consumed.timeline == r->missing.timeline)
		return "on this primary, which drops a slot whose consumer resumes past the end of "
		       "WAL";
	if (restore != NULL && restore->data_timeline > r->consumed.timeline)
		return "in a restore";
	return "in a change of leader";
}
