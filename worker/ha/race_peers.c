/* The leader race: compares this member with the responses of the other members, by LSN, timeline,
 * priority and quorum votes. Pure. */
#include "common/model/history.h"
#include "worker/ha/step.h"

static bool peer_limited(const struct ha_peer *p)
{
	return !p->answered || p->nofailover || p->watchdog_failed;
}

static bool past_the_end(const struct step *s, int64_t timeline, uint64_t position)
{
	uint64_t end = history_left_at(s->c->history, s->c->history_count, timeline);
	return end != 0 && position > end;
}

/* X26: a voter cannot show the tag by which others know that it disqualifies itself, its
 * word is needed, and one that runs Patroni and that check_timeline keeps out shows none. But
 * whoever holds the votes without it, or is named by /sync, has every acknowledged commit, so that
 * it is ahead is no reason to wait for one that may never lead (V1). */
bool race_peer_barred(const struct step *s, const struct ha_peer *p)
{
	if (failsafe_excludes(s, p->name))
		return true;
	if (!history_applies(s) || p->timeline <= 0 || p->timeline >= cluster_timeline(s->c))
		return false;
	return s->set->check_timeline || past_the_end(s, p->timeline, p->position);
}

/* Is it where we are, with a higher priority? */
static bool comes_first(struct step *s, const struct ha_peer *p, const char *former)
{
	int mine = s->set->tags.failover_priority;
	if (p->position != my_position(s) || mine >= p->failover_priority)
		return false;
	if (former[0] != '\0' && str_eq(former, p->name)) {
		plan_note(s, HA_LOG_INFO,
			"Ignoring former leader %s having priority %d higher than this nodes %d "
			"priority",
			former, p->failover_priority, mine);
		return false;
	}
	if (race_peer_barred(s, p) || (s->quorum_active && !cluster_sync_matches(s->c, p->name)))
		return false;
	plan_note(s, HA_LOG_INFO,
		"%s has equally tolerable WAL position and priority %d, while this node "
		"has priority %d",
		p->name, p->failover_priority, mine);
	return true;
}

/* One answer at a position that is not ahead of ours: does it stand in the way, or vote? */
static bool peer_level(struct step *s, const struct ha_peer *p, const char *former, int *votes)
{
	if (comes_first(s, p, former))
		return false;
	if (s->quorum_active && cluster_sync_matches(s->c, p->name)) {
		plan_note(s, HA_LOG_INFO, "Got quorum vote from %s", p->name);
		(*votes)++;
	}
	return true;
}

/* The LSN at which my own history file leaves an earlier timeline; 0 = the file is not known. A
 * timeline that my branch never used counts as left where the one before it was. */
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

/* X26 where /history lacks the promotion that began my timeline. The peer waits for me because my
 * timeline is later (X68), so I must not wait for its LSN. It gives no vote. */
static bool peer_waits_for_my_timeline(const struct step *s, const struct ha_peer *p)
{
	uint64_t end = left_by_my_branch(s, p->timeline);
	return s->quorum_active && end != 0 && p->position > end;
}

/* X20: /sync names me as the last who led. Nobody can have acknowledged anything after
 * me, so a peer whose last records are on a branch that ended before mine began is not ahead,
 * however far that branch went; to wait for it would be to wait for ever, because S9 keeps it from
 * leading itself (V1). Elsewhere the position alone counts: a timeline that is reported too old
 * must not hide commits that only that peer has. */
static bool peer_on_dead_end(const struct step *s, const struct ha_peer *p)
{
	const struct ha_view *v = s->v;
	int64_t tli = my_timeline(s);
	if (!s->quorum_active || !str_eq(s->c->sync_leader, v->name) || p->timeline <= 0 ||
		p->timeline >= tli || tli < cluster_timeline(s->c))
		return false;
	/* What I led may be missing in /history, if the store went away before it was written; my
	 * own history file says where it began. */
	uint64_t end = left_by_my_branch(s, p->timeline);
	return end != 0 ? p->position > end : past_the_end(s, p->timeline, p->position);
}

/* X68: a position counts among those of one history. Whoever is on a later timeline than mine
 * followed somebody who was promoted after the last of my records, and may hold what was
 * acknowledged there, however far my own branch went on alone: that is no vote for me (S4).
 * Without a quorum there are no votes: whoever /sync names has everything, and two that wait for
 * each other, one by timeline and one by position, would wait for ever (V1). */
static bool peer_ahead(struct step *s, const struct ha_peer *p)
{
	if (s->quorum_active && p->timeline > my_timeline(s)) {
		plan_note(s, HA_LOG_INFO, "Timeline %d of %s is later than my timeline %d rule=X68",
			(int)p->timeline, p->name, (int)my_timeline(s));
		return true;
	}
	if (p->position > my_position(s)) {
		plan_note(
			s, HA_LOG_INFO, "Wal position of %s is ahead of my wal position", p->name);
		return true;
	}
	return false;
}

bool race_health(struct step *s, const char *former)
{
	int votes = s->quorum_active && cluster_sync_matches(s->c, s->v->name) ? 0 : -1;
	unsigned ahead = 0;
	if (s->sync_active)
		former = s->c->sync_leader;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (peer_limited(p))
			continue;
		if (!p->in_recovery) {
			plan_note(s, HA_LOG_WARNING, "Primary (%s) is still alive", p->name);
			return false;
		}
		if (peer_on_dead_end(s, p)) {
			plan_note(s, HA_LOG_INFO,
				"Timeline %d of %s ended before its wal position rule=X20",
				(int)p->timeline, p->name);
			continue;
		}
		if (peer_ahead(s, p)) {
			ahead++;
			if (race_peer_barred(s, p) || peer_waits_for_my_timeline(s, p))
				plan_note(s, HA_LOG_INFO,
					"%s is on a diverged timeline and cannot be promoted "
					"rule=X26",
					p->name);
			else if (!s->sync_active || !str_eq_nocase(s->c->sync_leader, p->name))
				return false;
			else
				plan_note(s, HA_LOG_INFO,
					"Ignoring the former leader being ahead of us");
		} else if (p->position > 0 && !peer_level(s, p, former, &votes)) {
			return false;
		}
	}
	if (!s->quorum_active || votes >= s->c->sync_quorum)
		return true;
	if (ahead == 0 && str_eq(s->c->sync_leader, s->v->name))
		return true;
	plan_note(s, HA_LOG_INFO, "not enough quorum votes: %d, needed: %d", votes < 0 ? 0 : votes,
		s->c->sync_quorum);
	return false;
}

/* The member that comes first may have the key before the others have heard everybody: why it was
 * not this one is said all the same. */
void race_tell_who_was_first(struct step *s)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (str_eq(p->name, s->leader) && !peer_limited(p) && p->in_recovery &&
			!peer_ahead(s, p))
			(void)comes_first(s, p, "");
	}
}
