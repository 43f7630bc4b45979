/* Decides which work a member postpones during a switchover. Pure. */
#include "worker/ha/switchover/postpone.h"

#include <string.h>

#include "common/core/str.h"

static bool holds_key(const struct cluster *c, const char *name)
{
	return !cluster_unlocked(c) && str_eq(c->leader, name);
}

static enum postpone_phase phase_of(const struct postpone_facts *f)
{
	if (!cluster_switchover_due(f->c, f->wall_us))
		return POSTPONE_NONE;
	if (!holds_key(f->c, f->c->failover_leader) || (f->demoting && f->stopping))
		return POSTPONE_CHANGING;
	return f->demoting ? POSTPONE_PREPARING : POSTPONE_NONE;
}

static bool has_ended(const struct postpone *p, const struct postpone_facts *f)
{
	const struct cluster *c = f->c;
	if (f->urgent || f->now_ms >= p->until_ms)
		return true;
	if (holds_key(c, p->former_leader))
		return !c->failover_present || c->failover_version != p->request_version;
	return holds_key(c, f->name) ? f->serves : member_reports_leading(cluster_leader_peek(c));
}

/* Whether this standby can postpone its HA cycle while another member takes the leader key or is
 * promoted. In synchronous mode it must follow a new leader at once, because that leader's commits
 * may wait for this standby. */
static bool next_step_is_elsewhere(const struct postpone_facts *f)
{
	const struct cluster *c = f->c;
	if (cluster_unlocked(c))
		return c->failover_present && c->failover_candidate[0] != '\0' &&
		       !str_eq(c->failover_candidate, f->name);
	return !holds_key(c, f->name) && !f->synchronous;
}

static bool nothing_to_decide(const struct postpone_facts *f)
{
	return f->demoting || (f->promoting && holds_key(f->c, f->name)) ||
	       (f->idle_standby && next_step_is_elsewhere(f));
}

/* Whether the candidate can reuse its last query result instead of querying PostgreSQL again. The
 * old leader writes the LSN of its shutdown checkpoint to /status (last_lsn), and no WAL follows
 * that checkpoint. So once the candidate's LSN is past it, a new query would return the same
 * LSN. */
static bool state_is_known(const struct postpone_facts *f)
{
	const struct cluster *c = f->c;
	bool takes_key = f->awaits_leader_key ||
			 (cluster_unlocked(c) && str_eq(c->failover_candidate, f->name));
	return takes_key && f->standby_lsn > c->last_lsn &&
	       f->now_ms - f->state_asked_ms < STATE_LASTS_MS;
}

void postpone_update(struct postpone *p, const struct postpone_facts *f)
{
	enum postpone_phase phase = phase_of(f);
	bool same_request = p->request_version == f->c->failover_version;
	if (phase > (same_request ? p->phase : POSTPONE_NONE)) {
		p->request_version = f->c->failover_version;
		p->phase = phase;
		p->until_ms = f->now_ms + POSTPONE_MS;
		memcpy(p->former_leader, f->c->failover_leader, sizeof(p->former_leader));
	}
	if (p->until_ms != 0 && has_ended(p, f))
		p->until_ms = 0;
	p->member_key = p->until_ms != 0;
	p->cycle = p->member_key && nothing_to_decide(f);
	p->state_query = p->member_key && state_is_known(f);
}
