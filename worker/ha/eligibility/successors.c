/* Polls the other members, and judges whether one of them could take over (rule 3.6). */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/failsafe/failsafe.h"

void poll_begin(struct step *s, enum poll_use use, struct ha_action **out)
{
	s->m->poll.sync_mode = s->sync;
	s->m->poll.quorum = s->quorum_active;
	s->m->poll.sync_version = s->c->sync_version;
	s->m->poll.failover_version = s->c->failover_version;
	s->m->poll.use = (int)use;
	*out = plan_add(s, HA_POLL_PEERS);
}

/* Whether the synchronous mode, /sync or /failover has changed since the poll began. They determine
 * who is polled and who may lead, so the poll must then be repeated (X52, S4). */
bool poll_outdated(const struct step *s)
{
	return s->m->poll.sync_mode != s->sync || s->m->poll.quorum != s->quorum_active ||
	       s->m->poll.sync_version != s->c->sync_version ||
	       s->m->poll.failover_version != s->c->failover_version;
}

bool race_polls_member(const struct step *s, const char *name, const char *api_url, bool nofailover)
{
	if (str_eq(name, s->v->name) || api_url[0] == '\0' || str_eq(name, s->v->fenced_leader))
		return false;
	return !nofailover || (s->quorum_active && cluster_sync_matches(s->c, name));
}

/* Whether the candidate in /failover needs quorum votes. In quorum mode it does for a switchover,
 * which must lose no acknowledged commit. The old leader may die before it has checked the
 * candidate's WAL, and then only the votes show that no commit is missing (X19, S15). The candidate
 * of a manual failover needs no votes. */
bool switchover_needs_votes(const struct step *s)
{
	return s->quorum_active && s->c->failover_leader[0] != '\0';
}

/* Whether the leader polls p as a quorum voter before a switchover to a named candidate. The leader
 * shuts PostgreSQL down only if enough voters respond. With too few voters the candidate could not
 * win the leader race. The cluster would then have no leader until the wait for the candidate times
 * out (X57, X59). */
static bool vote_asked(const struct step *s, const struct member *p)
{
	const struct cluster *c = s->c;
	return !s->unlocked && c->failover_present && c->failover_candidate[0] != '\0' &&
	       switchover_needs_votes(s) && cluster_sync_is_voter(c, p->name) &&
	       !str_eq(p->name, s->v->name) && p->api_url[0] != '\0';
}

bool switchover_lacks_votes(const struct step *s)
{
	unsigned votes = 0, need = (unsigned)s->c->sync_quorum + 1;
	if (s->unlocked || !s->c->failover_present || s->c->failover_candidate[0] == '\0' ||
		!switchover_needs_votes(s))
		return false;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (p->answered && p->in_recovery && cluster_sync_is_voter(s->c, p->name))
			votes++;
	}
	return votes < need;
}

bool may_take_over(const struct step *s, const struct member *p, bool exclude_candidate)
{
	const struct cluster *c = s->c;
	const char *candidate = failover_request_is_open(s) ? c->failover_candidate : "";
	if (str_eq(p->name, s->v->name) || p->tags.nofailover || p->api_url[0] == '\0')
		return false;
	if (p->collation_differs && !cluster_failover_names(c, p->name))
		return false; /* X240 */
	/* A member missing from /failsafe cannot win the leader race. Check this only while the
	 * leader key is free, because a leader can still add the member to /failsafe (D9, X26). */
	if (s->unlocked && failsafe_excludes(s, p->name))
		return false;
	if (candidate[0] != '\0') {
		bool named = str_eq(p->name, candidate);
		if (exclude_candidate ? named : !named)
			return false;
	}
	bool any = c->failover_present && c->failover_leader[0] == '\0';
	/* While this leader's PostgreSQL is starting, /sync may still name the previous leader.
	 * That member then has every commit, so it may take over. */
	bool predecessor = s->has_lock && s->starting && str_eq(c->sync_leader, p->name);
	return !s->sync_active || any || predecessor || cluster_sync_is_voter(c, p->name);
}

bool successors_poll(struct step *s, enum poll_use use, bool exclude_candidate)
{
	struct ha_action *a;
	bool any = false;
	poll_begin(s, use, &a);
	s->m->poll.exclude_candidate = exclude_candidate;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		bool able = may_take_over(s, &s->c->members[i], exclude_candidate);
		any |= able;
		if (able || vote_asked(s, &s->c->members[i]))
			plan_name(s, a, s->c->members[i].name);
	}
	if (!any) {
		s->plan->name_count = a->name_first;
		s->plan->count--;
		plan_note(s, HA_LOG_WARNING, "%s: candidates list is empty",
			failover_request_name(s));
		return false;
	}
	return plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_3_6);
}

static unsigned needed_votes(const struct step *s, bool exclude_candidate)
{
	bool named =
		s->c->failover_present && s->c->failover_candidate[0] != '\0' && !exclude_candidate;
	return s->quorum_active && !named ? (unsigned)s->c->sync_quorum + 1 : 1;
}

const char *race_unable_text(unsigned obstacles)
{
	return obstacles & LEAD_SILENT	     ? "not reachable"
	       : obstacles & LEAD_NOFAILOVER ? "not allowed to promote"
					     : "not watchdog capable";
}

static bool peer_can(struct step *s, const struct ha_peer *p)
{
	unsigned found = race_peer_obstacles(s, p);
	if (found & LEAD_UNABLE)
		plan_note(s, HA_LOG_INFO, "Member %s is %s", p->name, race_unable_text(found));
	else if ((s->unlocked || s->v->hung) && race_peer_barred(s, p))
		plan_note(s, HA_LOG_INFO, "Member %s is %s rule=X26", p->name,
			race_barred_text(s, p));
	else if (found & LEAD_LAG)
		plan_note(s, HA_LOG_INFO, "Member %s exceeds maximum replication lag", p->name);
	else if (found & LEAD_TIMELINE)
		plan_note(s, HA_LOG_INFO,
			"Timeline %d of member %s is behind the cluster timeline %d",
			(int)p->timeline, p->name, (int)cluster_timeline(s->c));
	else
		return true;
	return false;
}

bool successor_exists(struct step *s, bool exclude_candidate)
{
	unsigned able = 0;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct member *m = cluster_member_peek(s->c, s->v->peers[i].name);
		/* Repeat may_take_over(), because /failover may have changed during the poll. */
		if (m != NULL && may_take_over(s, m, exclude_candidate) &&
			peer_can(s, &s->v->peers[i]))
			able++;
	}
	unsigned need = needed_votes(s, exclude_candidate);
	if (able > 0 && able < need)
		plan_note(s, HA_LOG_INFO, "Quorum requirement %d can not be reached",
			s->c->sync_quorum);
	bool voteless = switchover_lacks_votes(s);
	if (voteless)
		plan_note(s, HA_LOG_INFO, "%s: %s would not get enough quorum votes rule=X59",
			failover_request_name(s), s->c->failover_candidate);
	return able >= need && !voteless;
}

/* Lag does not count here, because the member gets the missing WAL during the shutdown. */
static bool would_stay_out(const struct step *s, const struct member *m)
{
	return forecast_answer_now(&m->forecast, s->c) == FORECAST_NO &&
	       m->forecast.obstacles != LEAD_LAG;
}

/* The key is released as soon as one of these members has the last WAL, so that must be one that
 * would take over (X301). If none says that it would, the WAL should still reach any of them. */
void successors_name(struct step *s, struct ha_action *a)
{
	bool one_would = false;
	INVARIANT(a->kind == HA_TASK_START && a->task.kind == TASK_DEMOTE);
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		one_would |= may_take_over(s, m, false) &&
			     forecast_answer_now(&m->forecast, s->c) == FORECAST_YES;
	}
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (may_take_over(s, m, false) && !(one_would && would_stay_out(s, m)))
			plan_name(s, a, m->name);
	}
}
