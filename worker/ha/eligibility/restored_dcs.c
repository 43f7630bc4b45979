/* A DCS that was restored or wiped, and a member that was absent before that (X360, X361).
 *
 * Such a member cannot notice the loss, because the DCS has nothing older than what it last read.
 * Only the members that stayed know the later /sync and the later timeline. So they publish in
 * their member keys what the DCS has forgotten about them. */
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/ha/eligibility/eligibility.h"

/* A member that has just been demoted reports no LSN, but writes its member key within this time.
 */
#define SILENT_WAIT_MS	2000
#define SILENT_AGAIN_MS 500

static bool sync_is_forgotten(const struct step *s)
{
	const struct ha_seen_memory *seen = &s->m->seen;
	return seen->sync.leader[0] != '\0' && (!s->sync_active || seen->sync.went_back_ms != 0);
}

/* A lower timeline alone proves no rewind, because a restarted standby replays it again. */
static void remember_timeline(struct step *s)
{
	int64_t own = my_timeline(s);
	bool settled = s->v->sql->receiver_streaming || (s->primary && s->has_lock);
	if (own > 0 && own <= timeline_last_recorded(s->c) &&
		(own > s->m->seen.recorded_timeline || settled))
		s->m->seen.recorded_timeline = own;
}

void forgotten_remember(struct step *s)
{
	struct ha_seen_memory *seen = &s->m->seen;
	if (!s->v->c_fresh)
		return;
	seen->forgotten = (struct forgotten){ 0 };
	/* Data that the cluster has given up must not keep others from leading. */
	if (!history_applies(s) || s->v->system_id[0] == '\0' || s->m->timeline.diverged ||
		pgu_holds_back(s->v) || restore_holds_back(s->v)) {
		seen->recorded_timeline = 0;
		return;
	}
	remember_timeline(s);
	if (seen->recorded_timeline > timeline_last_recorded(s->c))
		seen->forgotten.timeline = seen->recorded_timeline;
	if (!sync_is_forgotten(s))
		return;
	if (str_eq(seen->sync.leader, s->v->name))
		seen->forgotten.sync = FORGOTTEN_LEADER;
	for (unsigned i = 0; i < seen->sync.voter_count; i++) {
		if (str_eq_nocase(seen->sync.voters[i], s->v->name))
			seen->forgotten.sync = FORGOTTEN_STANDBY;
	}
}

const struct member *forgotten_timeline_after(const struct cluster *c, int64_t timeline)
{
	for (unsigned i = 0; i < c->member_count; i++) {
		if (c->members[i].forgotten.timeline > timeline)
			return &c->members[i];
	}
	return NULL;
}

/* A member that remembers the same leader can tell from that /sync whether it needs its WAL. */
bool forgotten_wal_is_needed(const struct step *s, const struct member *m)
{
	if (m->forgotten.sync == FORGOTTEN_NONE || str_eq(m->name, s->v->name) ||
		m->api_url[0] == '\0' || m->start_fails || str_eq(m->name, s->v->fenced_leader))
		return false;
	/* Such a member was absent too, and remembers a /sync that a later leader has replaced. */
	if (m->timeline > 0 && m->timeline < s->m->seen.forgotten.timeline)
		return false;
	return m->forgotten.sync == FORGOTTEN_STANDBY || !sync_is_forgotten(s) ||
	       !str_eq(s->m->seen.sync.leader, m->name);
}

bool forgotten_allows(struct step *s)
{
	const struct member *later = forgotten_timeline_after(s->c, my_timeline(s));
	if (later != NULL) {
		plan_note(s, HA_LOG_WARNING,
			"not taking the leader key: the DCS was restored or wiped, and %s is on the later timeline %d rule=X360",
			later->name, (int)later->forgotten.timeline);
		return false;
	}
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (!forgotten_wal_is_needed(s, m) || race_has_wal_of(s, m->name))
			continue;
		plan_note(s, HA_LOG_WARNING,
			"not taking the leader key: the DCS was restored or wiped, and %s may have acknowledged commits that this member lacks rule=X360",
			m->name);
		return false;
	}
	return true;
}

/* ---- a leader key that has outlived its lease ---- */

void lapse_remember(struct step *s)
{
	struct ha_leader_memory *l = &s->m->leader;
	bool confirmed = s->v->lock == LOCK_HELD && s->v->lease_until_ms > s->v->now_ms;
	if (l->lease_until_ms != 0 && s->v->now_ms >= l->lease_until_ms) {
		l->lapsed = true;
		l->lease_until_ms = l->lapse_polled_ms = 0;
	}
	if (confirmed)
		l->lease_until_ms = s->v->lease_until_ms;
	/* A race is a poll too, and a primary that still runs has never been replaced. */
	if (!l->lock_won || (confirmed && s->primary))
		l->lapsed = false;
	if (!l->lock_won && !confirmed)
		l->lease_until_ms = 0;
}

/* The restored DCS may lack the key of a member, so those that were seen earlier count too. */
bool lapse_polls(struct step *s)
{
	const struct ha_seen_memory *seen = &s->m->seen;
	struct ha_action *a;
	if (!s->m->leader.lapsed || s->paused)
		return false;
	poll_begin(s, POLL_LAPSED, &a);
	for (unsigned i = 0; i < s->c->member_count; i++) {
		if (race_polls_member(s, s->c->members[i].name, s->c->members[i].api_url, false))
			plan_name(s, a, s->c->members[i].name);
	}
	for (unsigned i = 0; i < seen->member_count; i++) {
		if (cluster_member_peek(s->c, seen->members[i].name) == NULL &&
			race_polls_member(
				s, seen->members[i].name, seen->members[i].api_url, false))
			plan_name(s, a, seen->members[i].name);
	}
	if (a->name_count == 0) {
		s->plan->count--;
		s->m->leader.lapsed = false;
		return false;
	}
	if (s->m->leader.lapse_polled_ms == 0)
		s->m->leader.lapse_polled_ms = s->v->now_ms;
	return plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_X361);
}

const char *lapse_successor(const struct step *s)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (p->answered && (!p->in_recovery || p->timeline > my_timeline(s)))
			return p->name;
	}
	const struct member *later = forgotten_timeline_after(s->c, my_timeline(s));
	return later != NULL ? later->name : NULL;
}

bool lapse_waits(struct step *s)
{
	bool early = s->v->now_ms < s->m->leader.lapse_polled_ms + SILENT_WAIT_MS;
	for (unsigned i = 0; early && i < s->peer_count; i++) {
		if (s->v->peers[i].timeline > 0)
			continue;
		plan_wake(s, s->v->now_ms + SILENT_AGAIN_MS);
		return plan_done(s, RULE_X361,
			"waiting up to %d seconds for the timeline of %s before the promotion",
			SILENT_WAIT_MS / 1000, s->v->peers[i].name);
	}
	s->m->leader.lapsed = false;
	return false;
}
