#include "common/model/may_lead.h"

#include "common/core/str.h"
#include "common/model/ha_view.h"

unsigned lead_sync_obstacle(const struct cluster *c, const struct settings *set, const char *name)
{
	enum sync_mode mode = settings_sync_mode(set);
	if (mode == SYNC_OFF || c->sync_leader[0] == '\0' || cluster_sync_matches(c, name))
		return 0;
	/* In quorum mode a member that /sync does not list may lead too. That also holds after
	 * synchronous_mode was changed, as long as /sync still has a quorum above 0 (X28). */
	if (mode != SYNC_QUORUM && c->sync_quorum == 0)
		return LEAD_NOT_SYNCHRONOUS;
	return c->sync_voter_count == 0 ? LEAD_NO_VOTERS : 0;
}

bool lead_trusts_sync(const struct settings *set, const struct pg_sql *own)
{
	return (set->managed || set->of_chart) && settings_sync_mode(set) != SYNC_OFF &&
	       !str_eq(own->synchronous_commit, "off") && !str_eq(own->synchronous_commit, "local");
}

/* Whether this standby can win the leader race only with every acknowledged commit: /sync names it,
 * or it needs the quorum's votes. The last leader is left out, because it lags behind its own LSN
 * only if it has lost data. /sync says nothing of WAL that a standby leader has received. */
static bool sync_vouches_for(const struct cluster *c, const struct settings *set, const char *name)
{
	return c->sync_leader[0] != '\0' && c->sync_voter_count > 0 &&
	       c->last_lsn_standby[0] == '\0' && !str_eq_nocase(c->sync_leader, name) &&
	       lead_sync_obstacle(c, set, name) == 0;
}

unsigned lead_obstacles(
	const struct cluster *c, const struct settings *set, const struct candidate *m)
{
	unsigned found = lead_sync_obstacle(c, set, m->name);
	if (m->silent)
		found |= LEAD_SILENT;
	if (m->nofailover)
		found |= LEAD_NOFAILOVER;
	if (m->outside_failsafe)
		found |= LEAD_OUTSIDE_FAILSAFE;
	if (m->watchdog_failed)
		found |= LEAD_NO_WATCHDOG;
	if (m->leader_lsn > m->lsn &&
		m->leader_lsn - m->lsn > (uint64_t)set->maximum_lag_on_failover &&
		!(m->trusts_sync && sync_vouches_for(c, set, m->name)))
		found |= LEAD_LAG;
	if (m->collation_differs && !cluster_failover_names(c, m->name))
		found |= LEAD_COLLATION;
	if (m->diverged)
		found |= LEAD_DIVERGED;
	if (!set->check_timeline || set->standby_cluster)
		return found;
	if (m->timeline == 0)
		return found | LEAD_TIMELINE_UNKNOWN;
	return m->timeline < cluster_timeline(c) ? found | LEAD_TIMELINE_OLD : found;
}

struct candidate candidate_of_peer(const struct cluster *c, const struct ha_peer *p)
{
	const struct member *key = cluster_member_peek(c, p->name);
	return (struct candidate){ .name = p->name,
		.silent = !p->answered,
		.nofailover = p->nofailover,
		.watchdog_failed = p->watchdog_failed,
		.collation_differs = key != NULL && key->collation_differs,
		.lsn = p->position,
		.timeline = p->timeline };
}

bool lead_yields_to_sound_member(const struct cluster *c, const char *name)
{
	const struct member *m = cluster_member_peek(c, name);
	for (unsigned i = 0; m != NULL && member_is_impaired(m) && i < c->member_count; i++) {
		const struct member *o = &c->members[i];
		if (!member_is_impaired(o) && str_eq(o->state, "running") &&
			(o == cluster_leader_peek(c) || !member_is_never_elected(o)))
			return true;
	}
	return false;
}
