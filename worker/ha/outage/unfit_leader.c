/* Demotes a leader whose PostgreSQL responds to the agent, but cannot serve new clients because of
 * a fault of its own machine (V17). Each member regularly runs service checks: it opens a new
 * session, writes a file on each volume, and connects to the leader's address.
 *
 * 1. The leader or a standby reports a failed check in its own member key.
 * 2. Each standby repeats its own checks. If they succeed, it writes `passed` to its member key.
 * 3. When the failure has lasted for half of primary_outage_timeout, and a standby that passed
 *    could win the leader race, the leader stops cleanly and releases its key (X196).
 *
 * A single success of the failing check cancels these steps. A standby that passes late delays
 * step 3, so that the leader can repeat that check.
 *
 * A leader that cannot serve the virtual IP steps down in the same way, for a standby that offers
 * the address in its member key (X275). */
#include "common/core/minmax.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/outage/unfit_leader.h"
#include "worker/ha/sync/sync.h"

#define POLL_AGAIN_MS  2000
#define HOLD_MARGIN_MS 500  /* time to begin the poll before /sync may change */
#define RECHECK_MS     4000 /* twice the interval at which a failed check is repeated */

bool unfit_counts_standby(const struct tags *tags)
{
	return tags->replicatefrom[0] == '\0' && !tags->nostream;
}

bool unfit_leader_is_in_doubt(const struct cluster *c)
{
	const struct member *leader = cluster_leader_peek(c);
	for (unsigned i = 0; leader != NULL && i < c->member_count; i++) {
		if (str_eq(c->members[i].cannot_reach, leader->name))
			return true;
	}
	return leader != NULL && leader->service == SERVICE_FAILED;
}

/* Whether this leader counts as unreachable. All running standbys that stream directly from it must
 * report that they cannot connect. If the leader can still connect to its own address, clients may
 * be able to as well, so two more conditions apply: there are at least two of these standbys, and a
 * failover would lose no commit. */
static bool nobody_reaches_me(const struct step *s)
{
	unsigned failing = 0, streaming = 0;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (str_eq(m->name, s->v->name) || !str_eq(m->state, "running") ||
			!unfit_counts_standby(&m->tags))
			continue;
		if (!str_eq(m->cannot_reach, s->v->name))
			return false;
		failing++;
	}
	for (unsigned i = 0; s->v->sql->valid && i < s->v->sql->walsender_count; i++)
		streaming += s->v->sql->walsenders[i].flush_lsn >= s->m->wal.prev_lsn;
	bool lossless = s->sync_active ? s->c->sync_voter_count > 0 : streaming >= failing;
	return failing > 0 && (s->v->service.own_address_fails || (failing > 1 && lossless));
}

/* The primary works, so a change of leader must lose nothing: a standby that streams gets all WAL
 * in the clean shutdown. It must also win the leader race, in which standbys without the address
 * wait (X276) unless they have a higher failover_priority. */
static bool is_vip_successor(const struct step *s, const struct member *m)
{
	if (m->vip_offer != VIP_OFFER_READY || m->service == SERVICE_FAILED ||
		!str_eq(m->replication_state, "streaming") || !unfit_counts_standby(&m->tags) ||
		!may_take_over(s, m, false))
		return false;
	for (const struct member *o = s->c->members; o < s->c->members + s->c->member_count; o++) {
		if (o->vip_offer != VIP_OFFER_READY && may_take_over(s, o, false) &&
			o->tags.failover_priority > m->tags.failover_priority)
			return false;
	}
	return true;
}

static bool vip_needs_successor(const struct step *s)
{
	for (unsigned i = 0; s->v->service.lacks_vip && i < s->c->member_count; i++) {
		if (is_vip_successor(s, &s->c->members[i]))
			return true;
	}
	return false;
}

static enum ha_unfit_cause cause_now(const struct step *s)
{
	if (!s->has_lock || !s->primary || s->standby || s->v->proc != PG_PROC_RUNNING ||
		s->m->bootstrap.running)
		return UNFIT_NONE;
	switch (s->v->service.fault) {
	case SERVICE_FAULT_VOLUME: return UNFIT_VOLUME;
	case SERVICE_FAULT_SESSIONS: return UNFIT_SESSIONS;
	case SERVICE_FAULT_NONE: break;
	}
	return nobody_reaches_me(s)	? UNFIT_ADDRESS
	       : vip_needs_successor(s) ? UNFIT_VIP
					: UNFIT_NONE;
}

static bool is_fit_successor(const struct step *s, const struct member *m)
{
	if (m != NULL && s->m->unfit.cause == UNFIT_VIP)
		return is_vip_successor(s, m);
	return m != NULL && m->service == SERVICE_PASSED && may_take_over(s, m, false) &&
	       (s->m->unfit.cause != UNFIT_ADDRESS || s->v->service.reaches_a_member);
}

/* A standby whose lag varies can cease to be a successor for a moment. That does not restart the
 * time, as long as it passes its checks. */
static void remember_successor(struct step *s)
{
	struct ha_unfit_memory *u = &s->m->unfit;
	bool successor = false, passed = false;
	for (unsigned i = 0; u->cause != UNFIT_NONE && i < s->c->member_count; i++) {
		successor |= is_fit_successor(s, &s->c->members[i]);
		passed |= s->c->members[i].service == SERVICE_PASSED;
	}
	if (successor && u->successor_ms == 0)
		u->successor_ms = s->v->now_ms;
	else if (!successor && !passed)
		u->successor_ms = 0;
}

void unfit_remember(struct step *s)
{
	struct ha_unfit_memory *u = &s->m->unfit;
	enum ha_unfit_cause cause = cause_now(s);
	if (cause == UNFIT_NONE || u->cause == UNFIT_NONE ||
		(cause == UNFIT_VIP) != (u->cause == UNFIT_VIP))
		*u = (struct ha_unfit_memory){ .since_ms = s->v->now_ms };
	u->cause = cause;
	remember_successor(s);
}

/* When a fault that all nodes share is corrected, a standby may notice that first. So the leader
 * also waits until its own checks have run again. That wait must end while an unreachable leader
 * still keeps its standbys in /sync, because none of them could take over afterwards (X197). */
static int64_t step_down_at_ms(const struct step *s)
{
	int64_t recheck_ms = min64(RECHECK_MS, s->set->primary_outage_timeout_ms / 2);
	int64_t successor_ms = s->m->unfit.successor_ms;
	int64_t rechecked_ms = successor_ms != 0 ? successor_ms + recheck_ms : 0;
	int64_t hold_ms = s->sync_active ? unfit_sync_hold_ms(s) : 0;
	if (successor_ms < hold_ms)
		rechecked_ms = min64(rechecked_ms, hold_ms - HOLD_MARGIN_MS);
	return max64(unfit_step_down_ms(s), rechecked_ms);
}

static bool may_step_down(const struct step *s)
{
	return unfit_may_step_down(s) && s->m->unfit.cause != UNFIT_NONE &&
	       s->v->lock == LOCK_HELD && s->v->store == STORE_OK && s->v->task == TASK_NONE &&
	       !s->starting && !failover_request_is_open(s);
}

static const char *cause_text(const struct step *s)
{
	static const char *const texts[] = { [UNFIT_NONE] = "nothing is wrong",
		[UNFIT_VOLUME] = "a volume of PostgreSQL takes no new file",
		[UNFIT_SESSIONS] = "new sessions fail",
		[UNFIT_ADDRESS] = "no standby can connect to this member",
		[UNFIT_VIP] = "this member cannot serve the virtual IP" };
	return texts[s->m->unfit.cause];
}

static void warn_once(struct step *s)
{
	if (!s->m->unfit.warned)
		plan_note(s, HA_LOG_WARNING,
			"%s, and no other member has passed its service checks and can take over rule=X196",
			cause_text(s));
	s->m->unfit.warned = true;
}

bool rule_unfit_leader(struct step *s)
{
	struct ha_unfit_memory *u = &s->m->unfit;
	bool successor = false;
	if (!may_step_down(s))
		return false;
	int64_t at_ms =
		max64(step_down_at_ms(s), u->polled_ms != 0 ? u->polled_ms + POLL_AGAIN_MS : 0);
	/* Poll at most once per HA cycle: peer_count > 0 means that a rule has already polled. */
	if (s->v->now_ms < at_ms || s->peer_count > 0) {
		plan_wake(s, at_ms > s->v->now_ms ? at_ms : s->v->now_ms + 1);
		return false;
	}
	u->polled_ms = s->v->now_ms;
	plan_wake(s, u->polled_ms + POLL_AGAIN_MS);
	for (unsigned i = 0; i < s->c->member_count; i++)
		successor |= is_fit_successor(s, &s->c->members[i]);
	if (successor && successors_poll(s, POLL_UNFIT, false))
		return true;
	warn_once(s);
	return false;
}

/* Steps down if a polled successor has passed its service checks. The shutdown is clean, so that
 * streaming standbys get every commit. This member then skips the leader race for one ttl (D1). */
bool unfit_polled(struct step *s, bool possible)
{
	bool successor = false;
	s->m->unfit.polled_ms = s->m->unfit.polled_ms != 0 ? s->v->now_ms : 0;
	if (!may_step_down(s) || s->v->now_ms < step_down_at_ms(s) || poll_outdated(s))
		return cycle_again(s);
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		successor |= p->in_recovery &&
			     (race_peer_obstacles(s, p) & (LEAD_SILENT | LEAD_NOFAILOVER)) == 0 &&
			     is_fit_successor(s, cluster_member_peek(s->c, p->name));
	}
	if (!possible || !successor) {
		warn_once(s);
		return cycle_again(s);
	}
	if (switchover_removal_pending(s))
		return true;
	int lasted_s = (int)((s->v->now_ms - s->m->unfit.since_ms) / 1000);
	outage_count_attempt(s, my_timeline(s));
	race_stay_out(s, true);
	struct ha_action *a = plan_demote(s, DEMOTE_GRACEFUL);
	a->task.demote.release_regardless = true;
	successors_name(s, a);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, s->m->unfit.cause == UNFIT_VIP ? RULE_X275 : RULE_X196,
		"%s, for %d seconds now: demoting self", cause_text(s), lasted_s);
}
