/* The leader race while /failover holds a manual switchover or failover (rule D-M). */
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/failsafe/failsafe.h"

#define TURN_MIN_MS 3000

/* Whether the named candidate of a switchover must win a leader race before it takes the key. In
 * quorum mode it needs the race to collect votes. In asynchronous mode it needs the race if the old
 * leader's member key is gone. That leader may have crashed before the candidate had all WAL. */
static bool health_wanted(const struct step *s)
{
	bool gone = !s->sync_active && !s->paused && s->c->failover_leader[0] != '\0' &&
		    cluster_member_peek(s->c, s->c->failover_leader) == NULL;
	return switchover_needs_votes(s) || gone;
}

/* Whether, in quorum mode, /sync lists `name` as a standby and not as the leader. manual_race()
 * normally does not poll the old leader of a switchover. But if /sync lists it as a standby,
 * another member has led since, and the old leader's vote may be needed (V1). */
static bool vote_counts(const struct step *s, const char *name)
{
	return s->quorum_active && cluster_sync_is_voter(s->c, name) &&
	       !str_eq_nocase(s->c->sync_leader, name);
}

/* Whether the leader key has stayed free for `turns` periods during the request in /failover. A
 * period is normally one ttl. Only the first period is reserved for the candidate, because even a
 * healthy candidate may never take the key, for example if it cannot reach the DCS. From the second
 * period on the other standbys may win, and from the third also the old leader (X57, V1, V5). */
static bool left_long_enough(struct step *s, int turns)
{
	struct ha_memory *m = s->m;
	if (m->race.left_to_ms == 0 || m->race.left_to_version != s->c->failover_version) {
		m->race.left_to_version = s->c->failover_version;
		m->race.left_to_ms = s->v->now_ms;
	}
	/* Wait less if the candidate reports in its member key that it has seen the switchover
	 * request. Such a candidate can reach the DCS, and should take the leader key quickly. */
	const struct member *named = cluster_member_peek(s->c, s->c->failover_candidate);
	int64_t turn_ms = s->set->ttl_ms;
	if (named != NULL && named->switchover_seen)
		turn_ms = turn_ms / 6 > TURN_MIN_MS ? turn_ms / 6 : TURN_MIN_MS;
	if (s->v->now_ms - m->race.left_to_ms < turns * turn_ms) {
		plan_wake(s, m->race.left_to_ms + turns * turn_ms);
		return false;
	}
	plan_note(s, HA_LOG_WARNING,
		"%s: no member took the leader key for %d seconds, no longer waiting rule=X57",
		failover_request_name(s), (int)((s->v->now_ms - m->race.left_to_ms) / 1000));
	return true;
}

/* Whether this member is the old leader named in /failover, which may take the leader key back
 * without a race if no other member can take over. In quorum mode /sync must name it as the leader
 * too. Otherwise another member has led since, and this member may lack commits (X58, S4). */
static bool led_last(const struct step *s)
{
	return str_eq(s->c->failover_leader, s->v->name) &&
	       (!s->quorum_active || str_eq(s->c->sync_leader, s->v->name));
}

/* Runs an ordinary leader race, but ignores maximum_lag_on_failover. */
static enum may manual_race(struct step *s)
{
	const struct cluster *c = s->c;
	struct ha_action *a;
	if (!race_own_data_allows(s, false))
		return MAY_NO;
	poll_begin(s, POLL_MANUAL_RACE, &a);
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *p = &c->members[i];
		if (!(str_eq(p->name, c->failover_leader) && !vote_counts(s, p->name)) &&
			race_polls_member(s, p->name, p->api_url, p->tags.nofailover) &&
			(!s->sync_active || cluster_sync_is_voter(c, p->name)))
			plan_name(s, a, p->name);
	}
	if (a->name_count == 0) {
		s->plan->count--;
		return race_peers_allow(s, "") ? MAY_YES : MAY_NO;
	}
	plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_D_M);
	return MAY_AWAIT;
}

/* Whether this member may lead when /failover names no candidate, or one that cannot take over. */
static enum may manual_rest(struct step *s, bool candidate_failed)
{
	if (!led_last(s))
		return manual_race(s);
	if (race_diverged(s))
		return MAY_NO;
	if (successors_poll(s, POLL_MANUAL_LEADER, candidate_failed))
		return MAY_AWAIT;
	return MAY_YES; /* No other member could take over. */
}

enum may manual_race_begin(struct step *s)
{
	const struct cluster *c = s->c;
	const char *candidate = c->failover_candidate;
	if (candidate[0] == '\0')
		return s->paused ? MAY_NO : manual_rest(s, false);
	if (str_eq(candidate, s->v->name)) {
		if (health_wanted(s))
			return manual_race(s);
		/* In synchronous mode, a switchover candidate must be in /sync. standby_may() has
		 * the same check, but in maintenance mode the leader race gets here without going
		 * through standby_may() (X69, S15). */
		if (s->c->failover_leader[0] != '\0' && s->sync_active &&
			!cluster_sync_matches(s->c, s->v->name))
			return MAY_NO;
		/* A switchover candidate can be behind the old leader's final LSN in /status, if it
		 * was named after the shutdown began. It may then lack commits, so it must win a
		 * leader race. */
		if (s->c->failover_leader[0] != '\0' && my_position(s) < race_last_position(s))
			return manual_race(s);
		return race_diverged(s) && !s->quorum_active ? MAY_NO : MAY_YES;
	}
	const struct member *target = cluster_member_peek(c, candidate);
	if (s->paused) {
		if (target != NULL || !s->primary)
			return MAY_NO;
		plan_note(s, HA_LOG_WARNING,
			"%s: removing failover key because failover candidate is not running",
			failover_request_name(s));
		plan_add(s, HA_CLEAR_FAILOVER)->cas.version = c->failover_version;
		return MAY_GO_ON;
	}
	/* Only a member in /sync may lead, unless /sync is empty. It is empty, for example, if the
	 * leader died just after synchronous mode was turned on (V5). */
	if (s->sync_active && s->sync == SYNC_PRIORITY && !cluster_sync_matches(c, s->v->name))
		return MAY_NO;
	/* Do not wait for a candidate that /sync or /failsafe bars from leading (D7, V5). */
	bool barred = (c->failover_leader[0] != '\0' && s->sync_active &&
			      !cluster_sync_matches(c, candidate)) ||
		      failsafe_excludes(s, candidate);
	if (target == NULL || target->api_url[0] == '\0' || barred)
		return manual_rest(s, true);
	struct ha_action *a;
	poll_begin(s, POLL_MANUAL_TARGET, &a);
	plan_name(s, a, candidate);
	plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_D_M);
	return MAY_AWAIT;
}

static enum may target_polled(struct step *s)
{
	const struct ha_peer *p = NULL;
	for (unsigned i = 0; i < s->peer_count; i++) {
		if (str_eq(s->v->peers[i].name, s->c->failover_candidate))
			p = &s->v->peers[i];
	}
	bool behind = p != NULL && p->answered && health_wanted(s) && p->position < my_position(s);
	if (behind) {
		char its[20], mine[20];
		str_from_lsn(p->position, its);
		str_from_lsn(my_position(s), mine);
		plan_note(s, HA_LOG_WARNING, "%s: member %s is behind me: %s < %s",
			failover_request_name(s), p->name, its, mine);
		return manual_rest(s, true);
	}
	/* In quorum mode the candidate of a switchover must win a leader race. Do not wait for a
	 * candidate that cannot win because of /failsafe, divergence or check_timeline (X26). */
	unsigned unable = p != NULL ? race_peer_obstacles(s, p) & LEAD_UNABLE : LEAD_SILENT;
	if (p != NULL && switchover_needs_votes(s) && race_peer_barred(s, p))
		unable |= LEAD_NOFAILOVER;
	if (p != NULL && (race_peer_obstacles(s, p) & LEAD_COLLATION))
		unable |= LEAD_NOFAILOVER;
	bool fit = unable == 0;
	if (fit && left_long_enough(s, 1))
		return manual_rest(s, true);
	if (fit) {
		plan_note(s, HA_LOG_INFO, "%s: to %s, i am %s", failover_request_name(s), p->name,
			s->v->name);
		return MAY_NO;
	}
	plan_note(s, HA_LOG_WARNING, "%s: member %s is %s", failover_request_name(s),
		s->c->failover_candidate, race_unable_text(unable));
	return manual_rest(s, true);
}

/* Whether this member, the old leader of a switchover, may lead again. It may at once if no other
 * member can take over. Otherwise it waits one period (normally ttl) for the candidate and one for
 * the other standbys, and then takes part in a leader race. */
static enum may leader_polled(struct step *s)
{
	if (!successor_exists(s, s->m->poll.exclude_candidate))
		return MAY_YES;
	return left_long_enough(s, 2) ? manual_race(s) : MAY_NO;
}

/* Removes the switchover request if this member is its candidate and keeps losing the leader race.
 * Patroni members would otherwise wait for this candidate for ever (V1). */
static void withdraw_as_candidate(struct step *s)
{
	if (!s->paused && s->c->failover_leader[0] != '\0' &&
		str_eq(s->c->failover_candidate, s->v->name) && left_long_enough(s, 3))
		failover_request_clear(s);
}

bool manual_race_polled(struct step *s, enum poll_use use)
{
	/* Discard the poll if this member is now a primary. The exception is maintenance mode, in
	 * which the named candidate may run the leader race as a primary (D2). */
	bool promoted = s->primary && !(s->paused && use == POLL_MANUAL_RACE);
	if (!s->unlocked || promoted || s->starting || !s->c->failover_present || poll_outdated(s))
		return cycle_again(s);
	enum may may = MAY_NO;
	if (use == POLL_MANUAL_TARGET)
		may = target_polled(s);
	else if (use == POLL_MANUAL_LEADER)
		may = leader_polled(s);
	else if (race_own_data_allows(s, false))
		may = race_peers_allow(s, "") ? MAY_YES : MAY_NO;
	if (may == MAY_NO)
		withdraw_as_candidate(s);
	return may == MAY_AWAIT || race_answer(s, may == MAY_YES);
}
