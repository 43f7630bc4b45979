/* Compares this member with the responses of the others, by LSN, timeline, priority and votes. */
#include "common/model/history.h"
#include "common/model/leaving.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/failsafe/failsafe.h"

/* Returns why the peer cannot lead, as a set of enum lead_obstacle. Absence from /sync is left out,
 * because the callers check /sync before they poll a peer. */
unsigned race_peer_obstacles(const struct step *s, const struct ha_peer *p)
{
	const struct member *key = cluster_member_peek(s->c, p->name);
	struct candidate m = candidate_of_peer(s->c, p);
	/* A switchover would pause writes until a lagging candidate has caught up (X300). */
	bool switchover = failover_request_is_open(s) && s->c->failover_leader[0] != '\0';
	m.leader_lsn = race_last_position(s);
	/* A member of a release without forecasts applies the limit to itself in any case. */
	m.trusts_sync = lead_trusts_sync(s->set, s->v->sql) && !switchover && key != NULL &&
			key->forecast.answer != FORECAST_NONE;
	return lead_obstacles(s->c, s->set, &m) & ~(LEAD_NOT_SYNCHRONOUS | LEAD_NO_VOTERS);
}

static bool past_the_end(const struct step *s, int64_t timeline, uint64_t position)
{
	uint64_t end = history_left_at(s->c->history, s->c->history_count, timeline);
	return end != 0 && position > end;
}

/* Whether /failsafe, divergence, check_timeline or its collations keep the peer from leading, so
 * that this member must not yield to it. Such a peer normally reports the tag nofailover, but there
 * are three exceptions. In quorum mode pgregent does not add the tag, so that the peer can still
 * vote. Patroni does not add it for check_timeline (X26, V1). For collations it is not added,
 * because it would also rule out a manual failover (X240). */
bool race_peer_barred(const struct step *s, const struct ha_peer *p)
{
	if (failsafe_excludes(s, p->name))
		return true;
	if (race_peer_obstacles(s, p) & LEAD_COLLATION)
		return true;
	if (p->timeline > 0 && forgotten_timeline_after(s->c, p->timeline) != NULL)
		return true;
	if (!history_applies(s) || p->timeline <= 0 || p->timeline >= cluster_timeline(s->c))
		return false;
	return s->set->check_timeline || past_the_end(s, p->timeline, p->position);
}

/* The reason for which a peer's LSN is ignored, as words that follow "MEMBER is" in the log. */
const char *race_barred_text(const struct step *s, const struct ha_peer *p)
{
	if (failsafe_excludes(s, p->name))
		return "not in /failsafe";
	if (race_peer_obstacles(s, p) & LEAD_COLLATION)
		return "on another collation library";
	bool only_behind = race_peer_barred(s, p) && !past_the_end(s, p->timeline, p->position);
	return only_behind ? "on an earlier timeline" : "on a diverged timeline";
}

/* Whether the peer takes precedence: it has the same LSN and a higher failover_priority. */
static bool comes_first(struct step *s, const struct ha_peer *p, const char *former)
{
	int mine = s->set->tags.failover_priority;
	if (p->position != my_position(s) || mine >= p->failover_priority)
		return false;
	/* Ignore priorities if this member led before pgregentctl stop, because the peer then waits
	 * for this member to take the leader key (X202). */
	if (str_eq(s->m->stop.leader, s->v->name))
		return false;
	/* A peer that is leaving the cluster waits for this member (X231). */
	if (cluster_is_leaving(s->c, p->name))
		return false;
	/* An impaired peer waits for a sound member (X310). */
	const struct member *key = cluster_member_peek(s->c, p->name);
	if (key != NULL && member_is_impaired(key) && !service_is_impaired(&s->v->service))
		return false;
	if (former[0] != '\0' && str_eq(former, p->name)) {
		plan_note(s, HA_LOG_INFO,
			"Ignoring former leader %s having priority %d higher than this nodes %d priority",
			former, p->failover_priority, mine);
		return false;
	}
	if (race_peer_barred(s, p) || (s->quorum_active && !cluster_sync_matches(s->c, p->name)))
		return false;
	plan_note(s, HA_LOG_INFO,
		"%s has equally tolerable WAL position and priority %d, while this node has priority %d",
		p->name, p->failover_priority, mine);
	return true;
}

/* Whether this is the last leader, and it lacks WAL that it had flushed (X350). */
static bool lost_own_wal(const struct step *s, const char *name, uint64_t position)
{
	return s->sync_active && str_eq(s->c->sync_leader, name) &&
	       str_eq(s->c->last_leader, name) && position < race_last_position(s);
}

/* Counts the quorum vote of a peer that is not ahead. Returns false if this member must yield to
 * the peer's higher failover_priority. */
static bool peer_level(struct step *s, const struct ha_peer *p, const char *former, int *votes)
{
	if (comes_first(s, p, former))
		return false;
	if (s->quorum_active && cluster_sync_matches(s->c, p->name) &&
		!lost_own_wal(s, p->name, p->position)) {
		plan_note(s, HA_LOG_INFO, "Got quorum vote from %s", p->name);
		(*votes)++;
	}
	return true;
}

/* Returns the LSN at which an earlier timeline ends according to this member's history file, or 0
 * if unknown. That file may skip timelines. If this member went from timeline 1 directly to 3, the
 * result for timeline 2 is the end of timeline 1. */
static uint64_t left_by_my_branch(const struct step *s, int64_t timeline)
{
	const struct ha_view *v = s->v;
	if (v->local_history_tli != my_timeline(s) || v->local_history_count == 0 ||
		timeline <= 0 || timeline >= my_timeline(s))
		return 0;
	const struct history_row *last = &v->local_history[v->local_history_count - 1];
	return timeline > last->timeline
		       ? last->lsn
		       : history_left_at(v->local_history, v->local_history_count, timeline);
}

/* Whether no leader is known to have begun this member's timeline. A last leader that responds from
 * that timeline vouches for it, even if it has not recorded it. */
static bool my_timeline_in_doubt(const struct step *s)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (p->answered && str_eq(p->name, s->c->sync_leader) &&
			p->timeline == my_timeline(s))
			return false;
	}
	return stray_timeline_is_possible(s);
}

/* Whether to ignore the LSN and vote of a peer that has WAL past the end of its timeline, according
 * to this member's history file. In quorum mode a member yields both to a higher LSN and to a later
 * timeline. The peer thus yields to this member, and if this member yielded to the peer's LSN,
 * neither would lead (X68, X26). */
static bool peer_waits_for_my_timeline(const struct step *s, const struct ha_peer *p)
{
	uint64_t end = left_by_my_branch(s, p->timeline);
	return s->quorum_active && end != 0 && p->position > end && !my_timeline_in_doubt(s);
}

/* Whether the peer may have acknowledged commits that this member's timeline lacks, because no
 * leader is known to have begun that timeline (X255). */
static bool peer_passed_my_switch_point(const struct step *s, const struct ha_peer *p)
{
	return s->quorum_active && my_timeline_in_doubt(s) && p->timeline < my_timeline(s) &&
	       p->position > left_by_my_branch(s, p->timeline);
}

/* Whether this member, as the last leader in quorum mode, ignores a peer with WAL past the end of
 * an older timeline. The last leader has every acknowledged commit, so it needs none of that WAL.
 * Other members cannot be sure: the peer may have reported an outdated timeline ID, and in fact
 * have commits that they lack (X20, S9). */
static bool peer_on_ended_timeline(const struct step *s, const struct ha_peer *p)
{
	const struct ha_view *v = s->v;
	int64_t tli = my_timeline(s);
	if (!s->quorum_active || !str_eq(s->c->sync_leader, v->name) || p->timeline <= 0 ||
		p->timeline >= tli || tli < cluster_timeline(s->c))
		return false;
	/* Prefer the local history file, because /history may lack this member's own promotion. */
	uint64_t end = left_by_my_branch(s, p->timeline);
	return end != 0 ? p->position > end : past_the_end(s, p->timeline, p->position);
}

/* Whether the peer is ahead of this member, that is, has a higher LSN. In quorum mode a later
 * timeline also counts as ahead, because it may hold commits of a later leader (X68, S4). Other
 * modes ignore the timeline, so that a member with a higher LSN and one with a later timeline do
 * not yield to each other. With synchronous_mode: on, ignoring the timeline is safe, because every
 * member in /sync has all acknowledged commits. */
static bool peer_ahead(struct step *s, const struct ha_peer *p)
{
	if (s->quorum_active && p->timeline > my_timeline(s)) {
		plan_note(s, HA_LOG_INFO, "Timeline %d of %s is later than my timeline %d rule=X68",
			(int)p->timeline, p->name, (int)my_timeline(s));
		return true;
	}
	if (peer_passed_my_switch_point(s, p)) {
		plan_note(s, HA_LOG_WARNING,
			"%s has WAL that my timeline %d lacks, and no leader has recorded that timeline rule=X255",
			p->name, (int)my_timeline(s));
		return true;
	}
	if (p->position > my_position(s)) {
		plan_note(
			s, HA_LOG_INFO, "Wal position of %s is ahead of my wal position", p->name);
		return true;
	}
	return false;
}

bool race_yields_to(const struct step *s, const struct ha_peer *p)
{
	if ((race_peer_obstacles(s, p) & LEAD_UNABLE) || race_peer_barred(s, p))
		return false;
	return !s->sync_active ||
	       (cluster_sync_matches(s->c, p->name) && !str_eq_nocase(s->c->sync_leader, p->name));
}

/* Whether the named member is this one, or has responded with no WAL that this one lacks. */
bool race_has_wal_of(const struct step *s, const char *name)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (str_eq_nocase(p->name, name) && p->answered && p->position > 0)
			return p->position <= my_position(s) && p->timeline <= my_timeline(s);
	}
	return str_eq_nocase(s->v->name, name);
}

/* A DCS that has lost /sync must not turn the race into an asynchronous one. By the last content of
 * that key, its leader has every acknowledged commit, and so has one of any quorum + 1 of its
 * standbys (D10, S4, S5). */
static bool lost_sync_key_allows(struct step *s)
{
	const struct ha_seen_memory *seen = &s->m->seen;
	int votes = 0;
	if (s->sync_active || seen->sync.leader[0] == '\0' || race_has_wal_of(s, seen->sync.leader))
		return true;
	for (unsigned i = 0; i < seen->sync.voter_count; i++)
		votes += race_has_wal_of(s, seen->sync.voters[i]);
	if (votes > seen->sync.quorum)
		return true;
	plan_note(s, HA_LOG_WARNING,
		"not taking the leader key: the DCS has lost /sync, and %s or its synchronous standbys may have acknowledged commits that this member lacks rule=D10",
		seen->sync.leader);
	return false;
}

/* /sync does not vouch for a last leader whose data is older than its commits. One of any
 * quorum + 1 of its standbys has them all (X350, S4). */
static bool older_data_allows(struct step *s)
{
	const struct cluster *c = s->c;
	int votes = 0;
	if (c->sync_voter_count == 0 || !lost_own_wal(s, s->v->name, my_position(s)))
		return true;
	for (unsigned i = 0; i < c->sync_voter_count; i++)
		votes += race_has_wal_of(s, c->sync_voters[i]);
	if (votes > c->sync_quorum)
		return true;
	plan_note(s, HA_LOG_WARNING,
		"not taking the leader key: this member led last, but its data is older than the LSN in /status, and its synchronous standbys may have the later commits rule=X350");
	return false;
}

bool race_peers_allow(struct step *s, const char *former)
{
	int votes = s->quorum_active && cluster_sync_matches(s->c, s->v->name) ? 0 : -1;
	unsigned ahead = 0;
	if (s->sync_active)
		former = s->c->sync_leader;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer peer = stray_timeline_undone(s, &s->v->peers[i]), *p = &peer;
		if (race_peer_obstacles(s, p) & LEAD_UNABLE)
			continue;
		if (!p->in_recovery) {
			plan_note(s, HA_LOG_WARNING, "Primary (%s) is still alive", p->name);
			return false;
		}
		if (peer_on_ended_timeline(s, p)) {
			plan_note(s, HA_LOG_INFO,
				"Timeline %d of %s ended before its wal position rule=X20",
				(int)p->timeline, p->name);
			continue;
		}
		if (peer_ahead(s, p)) {
			ahead++;
			if (race_peer_barred(s, p) || peer_waits_for_my_timeline(s, p))
				plan_note(s, HA_LOG_INFO,
					"%s is %s and cannot be promoted rule=X26", p->name,
					race_barred_text(s, p));
			else if (!s->sync_active || !str_eq_nocase(s->c->sync_leader, p->name))
				return false;
			else
				plan_note(s, HA_LOG_INFO,
					"Ignoring the former leader being ahead of us");
		} else if (p->position > 0 && !peer_level(s, p, former, &votes)) {
			return false;
		}
	}
	if (!lost_sync_key_allows(s))
		return false;
	if (!older_data_allows(s))
		return false;
	s->plan->votes_counted = s->quorum_active;
	s->plan->spare_votes = votes - s->c->sync_quorum;
	if (!s->quorum_active || votes >= s->c->sync_quorum)
		return true;
	if (ahead == 0 && str_eq(s->c->sync_leader, s->v->name))
		return true;
	/* Both numbers include the first vote, which the quorum of /sync leaves out. */
	plan_note(s, HA_LOG_INFO, "not enough quorum votes: %d, needed: %d", votes + 1,
		s->c->sync_quorum + 1);
	return false;
}

/* If a peer took the leader key during the poll, logs whether its LSN or priority was higher. */
void race_tell_who_was_first(struct step *s)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (str_eq(p->name, s->leader) && !(race_peer_obstacles(s, p) & LEAD_UNABLE) &&
			p->in_recovery && !peer_ahead(s, p))
			(void)comes_first(s, p, "");
	}
}
