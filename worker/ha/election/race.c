/* Decides whether this member may lead (rules D), and requests the free leader key (rules C). */
#include "common/model/leaving.h"
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/failsafe/failsafe.h"
#include "worker/ha/leader/leader.h"
#include "worker/ha/replica/replica.h"

#define STREAM_LOOK_MS 1000
#define UNFIT_DELAY_MS 3000 /* long enough for a healthy standby to poll the other members */

/* Whether a running primary may take the free leader key: yes, unless another member was promoted
 * meanwhile. In maintenance mode it only needs the cluster's system identifier (D4). */
static enum may primary_may(struct step *s)
{
	if (s->paused)
		return !s->c->init_present || str_eq(s->c->init, s->v->system_id) ? MAY_YES
										  : MAY_NO;
	int64_t tli = my_timeline(s);
	if (stray_timeline_is_certain(s) || (s->sync_active && s->m->stray.own_wal)) {
		plan_note(s, HA_LOG_WARNING,
			"not taking the leader key: this server was %s by hand, and may lack acknowledged commits rule=X255",
			stray_timeline_is_certain(s) ? "promoted" : "started");
		return MAY_NO;
	}
	if (tli < cluster_timeline(s->c)) {
		plan_note(s, HA_LOG_WARNING,
			"My timeline %d is behind last known cluster timeline %d", (int)tli,
			(int)cluster_timeline(s->c));
		return MAY_NO;
	}
	/* Refuse if the timeline is unknown (0), since it may be older than the cluster's (S10). */
	return tli > 0 ? MAY_YES : MAY_NO;
}

static bool known_later(const struct step *s, const char *name)
{
	return cluster_member_peek(s->c, name) != NULL;
}

/* A /sync from a backup still limits who may lead, but does not prove who has every commit. So the
 * responses are judged as if the DCS had lost that key (D10, S4, S5). */
static bool peers_allow(struct step *s)
{
	struct step judged = *s;
	judged.sync_active = s->sync_active && s->m->seen.sync.went_back_ms == 0;
	return race_peers_allow(&judged, s->m->seen.leader) && forgotten_allows(s);
}

/* Polls the members that are in the DCS, in /failsafe, or were seen earlier (D11). */
static enum may ask_all_known(struct step *s)
{
	struct ha_action *a;
	const struct cluster *c = s->c;
	bool failsafe = s->set->failsafe_mode && c->failsafe_present;
	poll_begin(s, POLL_RACE, &a);
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *p = &c->members[i];
		if (forgotten_wal_is_needed(s, p) ||
			(race_polls_member(s, p->name, p->api_url, p->tags.nofailover) &&
				(!s->sync_active || cluster_sync_matches(c, p->name))))
			plan_name(s, a, p->name);
	}
	for (unsigned i = 0; failsafe && i < c->failsafe_count; i++) {
		const struct failsafe_member *p = &c->failsafe[i];
		if (!known_later(s, p->name) && race_polls_member(s, p->name, p->api_url, false) &&
			(!s->sync_active || cluster_sync_matches(c, p->name)))
			plan_name(s, a, p->name);
	}
	for (unsigned i = 0; i < s->m->seen.member_count; i++) {
		bool later = known_later(s, s->m->seen.members[i].name);
		for (unsigned k = 0; failsafe && !later && k < c->failsafe_count; k++)
			later = str_eq(c->failsafe[k].name, s->m->seen.members[i].name);
		if (!later &&
			race_polls_member(s, s->m->seen.members[i].name,
				s->m->seen.members[i].api_url, s->m->seen.members[i].nofailover) &&
			(!s->sync_active || cluster_sync_matches(c, s->m->seen.members[i].name)))
			plan_name(s, a, s->m->seen.members[i].name);
	}
	if (a->name_count == 0) {
		s->plan->count--;
		return peers_allow(s) ? MAY_YES : MAY_NO;
	}
	plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_D11);
	return MAY_AWAIT;
}

static enum may standby_may(struct step *s)
{
	unsigned found = race_own_obstacles(s);
	if (s->paused || (found & LEAD_NOFAILOVER))
		return MAY_NO; /* D5, D6 */
	if (failsafe_promise_forgotten(s))
		return MAY_NO;
	/* A member missing from /failsafe may not lead, even by a manual failover. A primary
	 * without DCS access contacts only the members in that key, so it would not notice the
	 * promotion and would keep running (D9, X16, S1). */
	if (found & LEAD_OUTSIDE_FAILSAFE) {
		const char *advice =
			", and failsafe mode was turned off while no leader could clear that key: delete it once none of its members runs PostgreSQL";
		plan_note(s, HA_LOG_INFO,
			"not taking part in the leader race: this member is not in /failsafe%s rule=D9",
			s->set->failsafe_mode ? "" : advice);
		return MAY_NO;
	}
	/* A member that does not know its LSN is ineligible, even as the named candidate. If it
	 * won, it could drop absent members from /failsafe, which bars them from leading. It might
	 * then have to release the leader key unpromoted, because its PostgreSQL still does not
	 * respond or its WAL turns out to have diverged. Possibly no member could lead after that
	 * (X55, V1). */
	if (found & LEAD_SILENT) {
		plan_note(s, HA_LOG_INFO, "not taking part in the leader race: %s rule=X55",
			s->v->sql->valid ? "the end of the WAL in pg_wal is not known yet"
					 : "PostgreSQL does not answer");
		return MAY_NO;
	}
	/* As the leader, this member would corrupt every index on text (X240). */
	if (found & LEAD_COLLATION) {
		plan_note(s, HA_LOG_WARNING,
			"not taking part in the leader race: this machine sorts text differently from the last leader rule=X240");
		return MAY_NO;
	}
	if (failover_request_is_open(s)) { /* D7 */
		if (s->c->failover_leader[0] != '\0' && s->sync_active &&
			!cluster_sync_matches(s->c, s->v->name))
			return MAY_NO;
		enum may may = manual_race_begin(s);
		return may == MAY_GO_ON ? MAY_NO : may;
	}
	if (lost_wal_bars(s)) {
		plan_note(s, HA_LOG_WARNING,
			"not taking part in the leader race: this member led last, but has lost WAL that it had flushed rule=X350");
		return MAY_NO;
	}
	if (s->quorum_active && s->m->stray.own_wal) {
		plan_note(s, HA_LOG_WARNING,
			"not taking part in the leader race: this server has run outside of recovery, so its LSN does not show which commits it has rule=X255");
		return MAY_NO;
	}
	if (found & LEAD_NO_WATCHDOG) {
		plan_note(s, HA_LOG_WARNING, "Watchdog device is not usable");
		return MAY_NO; /* D8 */
	}
	if (found & LEAD_NOT_SYNCHRONOUS)
		return MAY_NO; /* D10 */
	return race_own_data_allows(s, true) ? ask_all_known(s) : MAY_NO;
}

static enum may eligible(struct step *s)
{
	/* A primary that still runs is in maintenance mode, and its key keeps others from leading.
	 */
	if (site_superseded(s) && !s->primary) {
		plan_note(s, HA_LOG_WARNING,
			"not taking part in the leader race: the site %s %s rule=X261",
			s->v->site.name, site_superseded_how(s));
		return MAY_NO;
	}
	if (s->m->leader.released_ms != 0 &&
		s->v->now_ms - s->m->leader.released_ms < s->set->ttl_ms) {
		plan_note(s, HA_LOG_INFO,
			"backoff: skip leader race after %s and releasing the lock voluntarily",
			s->m->leader.released_unable ? "being unable to serve"
						     : "pre_promote script failure");
		plan_wake(s, s->m->leader.released_ms + s->set->ttl_ms);
		return MAY_NO; /* D1 */
	}
	if (s->paused && !is_nofailover(s) && s->c->failover_present && !s->c->failover_scheduled) {
		enum may may = manual_race_begin(s); /* D2 */
		if (may != MAY_GO_ON)
			return may;
	}
	if (s->starting)
		return MAY_NO; /* D3 */
	return s->primary ? primary_may(s) : standby_may(s);
}

/* Delays the leader race, by up to primary_race_backoff, while WAL still arrives from the old
 * primary. That server is then still running, and perhaps only its agent has failed (C1). */
static bool race_backoff(struct step *s)
{
	const struct settings *set = s->set;
	if (s->paused || s->standby || s->c->failover_candidate[0] != '\0' ||
		s->v->fenced_leader[0] != '\0' || set->primary_race_backoff_ms <= 0 ||
		s->m->wal.prev_lsn == 0)
		return false;
	if (s->m->race.backoff_ms == 0)
		s->m->race.backoff_ms = s->v->now_ms;
	int64_t left = s->m->race.backoff_ms + set->primary_race_backoff_ms - s->v->now_ms;
	bool moved =
		left > 0 && s->v->sql->receiver_streaming && my_position(s) > s->m->wal.prev_lsn;
	if (!moved && left <= set->primary_race_backoff_ms - set->loop_wait_ms)
		return false;
	plan_wake(s, s->v->now_ms + (left < set->loop_wait_ms ? left : set->loop_wait_ms));
	return plan_done(s, RULE_C1,
		"My (%s) wal position moved since last heart beat loop, %d seconds until leader race",
		s->v->name, (int)((left + 500) / 1000));
}

static bool streams_from_the_leader(const struct step *s, const struct member *m)
{
	if (cluster_member_peek(s->c, m->tags.replicatefrom) != NULL)
		return false;
	if (str_eq(m->name, s->v->name))
		return s->v->sql->valid && s->v->sql->receiver_streaming;
	/* The key of a pod that has failed keeps its last state. */
	return str_eq(m->replication_state, "streaming") &&
	       (!s->set->in_kubernetes || s->m->seen.leader_fence == LEADER_UNFENCED);
}

/* A worker that has started after the leader key vanished cannot tell whether that leader was in
 * maintenance mode, and assumes so. It needs the name for that, because the standbys may also
 * stream from a former leader that has become a standby. */
static bool last_leader_may_be_unfenced(const struct step *s)
{
	const struct ha_seen_memory *seen = &s->m->seen;
	const char *name = seen->leader[0] != '\0' ? seen->leader : s->c->last_leader;
	const struct member *last = cluster_member_peek(s->c, name);
	if (last != NULL && str_eq(last->state, "running") && str_eq(last->role, "replica"))
		return false;
	if (seen->leader_fence == LEADER_FENCE_UNKNOWN)
		return name[0] != '\0' && !str_eq(name, s->v->name);
	return seen->leader_fence == LEADER_UNFENCED;
}

/* Nothing fences a primary whose agent stopped, or lost the DCS, in maintenance mode. So nobody is
 * promoted while a standby streams from it, however the mode was ended. If its machine is off,
 * wal_receiver_timeout ends the stream (X340, S1). */
static bool unfenced_primary_runs(struct step *s)
{
	if (!last_leader_may_be_unfenced(s) || s->standby || s->primary ||
		(s->paused && !s->c->failover_present))
		return false;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (!streams_from_the_leader(s, m))
			continue;
		plan_wake(s, s->v->now_ms + STREAM_LOOK_MS);
		return plan_done(s, RULE_X340,
			"not taking the leader key: %s still streams from a primary that %s outlived its key in maintenance mode: start its agent, or stop that PostgreSQL",
			m->name, s->m->seen.leader_fence == LEADER_UNFENCED ? "has" : "may have");
	}
	return false;
}

/* Follows another member, because this one may not lead or is not the healthiest (C4, C5). */
static bool not_eligible(struct step *s)
{
	bool nofailover = is_nofailover(s);
	enum follow_why why = nofailover ? FOLLOW_NOT_ALLOWED : FOLLOW_NOT_HEALTHIEST;
	if (s->c->failover_candidate[0] == '\0' && (!nofailover || s->paused))
		return follow(s, why);
	/* Request a divergence check: after a manual failover, or with the tag nofailover, this
	 * member may have more WAL than the new leader. */
	rewind_trigger(s);
	if (s->m->race.wait_ms == 0)
		s->m->race.wait_ms = s->v->now_ms;
	int64_t until_ms = s->m->race.wait_ms + 2000;
	if (s->primary || s->v->now_ms >= until_ms)
		return follow(s, why);
	plan_wake(s, until_ms);
	return plan_done(s, RULE_C4, "%s",
		nofailover ? "following a different leader because I am not allowed to promote"
			   : "following a different leader because i am not the healthiest node");
}

static bool another_offers_vip(const struct step *s)
{
	for (unsigned i = 0; s->v->service.lacks_vip && i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (m->vip_offer == VIP_OFFER_READY && may_take_over(s, m, false))
			return true;
	}
	return false;
}

/* Why this member might not be able to serve as the leader, or NULL. */
static const char *doubt_about_service(const struct step *s)
{
	if (s->v->service.fault != SERVICE_FAULT_NONE)
		return "this member fails its service checks";
	if (s->m->seen.leader_cannot_reach_me)
		return "the last leader could not connect to this member";
	if (s->v->service.collation == COLLATION_IN_DOUBT)
		return "this machine may sort text differently from the last leader";
	return NULL;
}

/* Delays a member that might not be able to serve, so that an equally good standby can take the
 * leader key first. This member stays eligible, because it may be the only one with every commit
 * (X204). */
static bool fit_standby_awaited(struct step *s)
{
	const char *doubt = doubt_about_service(s);
	bool lacks_vip = s->v->service.fault == SERVICE_FAULT_NONE && another_offers_vip(s);
	if ((doubt == NULL && !lacks_vip) || s->primary ||
		str_eq(s->c->failover_candidate, s->v->name))
		return false;
	if (s->m->race.unfit_ms == 0)
		s->m->race.unfit_ms = s->v->now_ms;
	int64_t until_ms = s->m->race.unfit_ms + UNFIT_DELAY_MS;
	if (s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	if (lacks_vip)
		return plan_done(s, RULE_X276,
			"delaying the leader race by %d seconds: this member cannot serve the virtual IP",
			UNFIT_DELAY_MS / 1000);
	return plan_done(s, RULE_X204, "delaying the leader race by %d seconds: %s",
		UNFIT_DELAY_MS / 1000, doubt);
}

/* Whether a member that stays has every commit that this one has. */
static bool another_has_my_commits(const struct step *s)
{
	if (s->sync_active && !cluster_sync_matches(s->c, s->v->name))
		return true;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (race_peer_obstacles(s, p) == 0 && !race_peer_barred(s, p) &&
			p->position >= my_position(s) && !cluster_is_leaving(s->c, p->name))
			return true;
	}
	return false;
}

/* A member that is leaving the cluster leaves the key to one that stays. That one may be unable to
 * take it for a reason that its response does not show, so the wait ends after one ttl (X231). */
static bool staying_member_awaited(struct step *s)
{
	if (!cluster_is_leaving(s->c, s->v->name) || s->primary ||
		str_eq(s->c->failover_candidate, s->v->name) || !another_has_my_commits(s))
		return false;
	if (s->m->race.leaving_ms == 0)
		s->m->race.leaving_ms = s->v->now_ms;
	int64_t until_ms = s->m->race.leaving_ms + s->set->ttl_ms;
	if (s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(s, RULE_X231,
		"leaving the leader key to another member: this member is leaving the cluster");
}

bool race_answer(struct step *s, bool yes)
{
	/* The other site's report, or the result of the collation check, may have arrived during a
	 * poll (X261, X240). */
	if (!yes ||
		(!s->primary && (site_superseded(s) || (race_own_obstacles(s) & LEAD_COLLATION)))) {
		s->m->timeline.waits_for[0] = '\0'; /* Stop reporting a wait for the last leader. */
		return not_eligible(s);
	}
	if (stopped_leader_awaited(s))
		return true;
	if (last_leader_awaited(s))
		return true;
	if (lost_wal_standby_awaited(s) || damaged_wal_bars(s))
		return true;
	if (staying_member_awaited(s))
		return true;
	if (sound_standby_awaited(s))
		return true;
	if (fit_standby_awaited(s))
		return true;
	if (higher_pod_awaited(s))
		return true;
	if (site_awaited(s))
		return true;
	s->m->leader.race_decided = true;
	s->m->race.sync_version = s->c->sync_key_exists ? s->c->sync_version : -1;
	plan_add(s, HA_ACQUIRE);
	return plan_await(s, STAGE_ACQUIRE, AWAIT_DCS, s->set->retry_timeout_ms, RULE_C2);
}

void race_remember(struct step *s)
{
	s->m->race.wal_damaged &= s->unlocked;
	if (!s->unlocked)
		s->m->race.backoff_ms = s->m->race.wait_ms = s->m->race.unfit_ms =
			s->m->race.leaving_ms = s->m->race.left_to_ms = s->m->race.pod_ms =
				s->m->race.wal_check_ms = 0;
}

bool rule_no_leader(struct step *s)
{
	if (!s->unlocked)
		return false;
	if (unfenced_primary_runs(s) || race_backoff(s))
		return true;
	damaged_wal_check(s);
	enum may may = eligible(s);
	return may == MAY_AWAIT || race_answer(s, may == MAY_YES);
}

bool race_polled(struct step *s, enum poll_use use)
{
	INVARIANT(use == POLL_RACE);
	if (!s->unlocked && !s->has_lock && !s->primary && !s->paused)
		race_tell_who_was_first(s);
	/* Start over if a leader has appeared, or the state has changed since the poll. */
	if (!s->unlocked || s->primary || s->starting || s->paused || poll_outdated(s))
		return cycle_again(s);
	return race_answer(
		s, !lost_wal_shown_by_peer(s) && race_own_data_allows(s, true) && peers_allow(s));
}

/* Clears the request in /failover after this member has won the leader key. In maintenance mode a
 * switchover request only loses the old leader's name. In that mode a standby normally releases the
 * leader key, but keeps it while /failover names it as the candidate (C2, E1). */
static void acquired_failover_key(struct step *s)
{
	if (!s->c->failover_key_exists || !s->c->failover_present)
		return;
	bool keep = s->paused && s->c->failover_leader[0] != '\0' &&
		    s->c->failover_candidate[0] != '\0';
	plan_note(s, HA_LOG_INFO, "%s failover key after acquiring leader lock...",
		keep ? "Updating" : "Cleaning up");
	struct ha_action *a = plan_add(s, keep ? HA_REWRITE_FAILOVER : HA_CLEAR_FAILOVER);
	a->cas.version = s->c->failover_version;
}

bool ha_awaits_leader_key(const struct ha_memory *memory)
{
	return memory->cycle.awaiting == AWAIT_DCS && memory->cycle.stage == STAGE_ACQUIRE;
}

bool stage_acquire(struct step *s)
{
	switch (s->r->outcome) {
	case HA_OUT_OK: break;
	case HA_OUT_CONFLICT:
	case HA_OUT_DENIED: return follow(s, FOLLOW_LOST_RACE);
	case HA_OUT_NONE:
	case HA_OUT_UNKNOWN:
		/* If the DCS granted the leader key after all, a later HA cycle adopts it (X2). */
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_J3, "DCS is not accessible");
	}
	if (!s->has_lock)
		return cycle_again(s);
	s->m->leader.lock_won = true;
	promotion_attempts_forget(s);
	/* If /history is older than this member's data, as after a major upgrade, rewrite it before
	 * the promotion. Otherwise keep it: it may record other members' promotions (X84). */
	history_is_due_first(s, history_predates_data(s->c, s->m));
	last_leader_replaced(s);
	acquired_failover_key(s);
	if (s->standby)
		return follow(s, FOLLOW_STANDBY_PROMOTED);
	return act_primary(s, ACT_ACQUIRED);
}
