/* No leader (C): may this node take the key (D), and what happens when it tries (C2 to C5). Pure.
 */
#include "common/model/history.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/ha/step.h"

/* ---- who is asked, and what the answers mean ---- */

void poll_begin(struct step *s, enum poll_use use, struct ha_action **out)
{
	s->m->poll.sync_mode = s->sync;
	s->m->poll.quorum = s->quorum_active;
	s->m->poll.sync_version = s->c->sync_version;
	s->m->poll.failover_version = s->c->failover_version;
	s->m->poll.use = (int)use;
	*out = plan_add(s, HA_POLL_PEERS);
}

/* X52: who was asked, and whether this node may run at all (D7, D10), was decided under one mode,
 * one /sync and one request. The answers are read under the same, or they are asked for again: a
 * non-voter that needed votes would need none after a change to priority mode (S4). */
bool poll_outdated(const struct step *s)
{
	return s->m->poll.sync_mode != s->sync || s->m->poll.quorum != s->quorum_active ||
	       s->m->poll.sync_version != s->c->sync_version ||
	       s->m->poll.failover_version != s->c->failover_version;
}

bool race_wants(const struct step *s, const char *name, const char *api_url, bool nofailover)
{
	if (str_eq(name, s->v->name) || api_url[0] == '\0')
		return false;
	return !nofailover || (s->quorum_active && cluster_sync_matches(s->c, name));
}

/* Where my timeline ended, as /history tells it; 0 = it did not. */
uint64_t race_timeline_end(const struct step *s)
{
	int64_t tli = my_timeline(s);
	if (!history_applies(s) || tli == 0 || tli >= cluster_timeline(s->c))
		return 0;
	return history_left_at(s->c->history, s->c->history_count, tli);
}

/* Mine has the number of the cluster's last timeline, and began elsewhere. */
static uint64_t twin_fork(const struct step *s)
{
	const struct ha_view *v = s->v;
	int64_t tli = my_timeline(s);
	if (!history_applies(s) || tli <= 1 || tli != cluster_timeline(s->c) ||
		v->local_history_tli != tli)
		return 0;
	return history_fork(
		v->local_history, v->local_history_count, s->c->history, s->c->history_count);
}

/* /history proves that this node's last records are on a branch that ended before them (S9,
 * S10). A standby counts as diverged only by what it holds beyond the fork: replaying up to it
 * is what every standby does. */
bool race_diverged(const struct step *s)
{
	uint64_t end = race_timeline_end(s);
	if (end == 0)
		end = twin_fork(s);
	/* The check compared the records themselves: nothing else shows two timelines of one number
	 * that began at the same position. */
	return (end != 0 && my_position(s) > end) || (s->m != NULL && s->m->rewind.twin);
}

/* What a cluster wrote itself before it stood by is no measure for the data that it has from the
 * remote primary (V1). */
static uint64_t last_of_the_remote(const struct step *s)
{
	const struct cluster *c = s->c;
	const struct ha_view *v = s->v;
	int64_t tli = my_timeline(s), led = c->last_lsn_timeline;
	bool whole = c->history_count == 0 ? led == 1 : c->history[0].timeline == 1;
	if (led <= 0 || tli <= 0 || !whole || (tli > 1 && v->local_history_tli != tli))
		return c->last_lsn;
	uint64_t end = history_parting(c->history, c->history_count, led, v->local_history,
		tli > 1 ? v->local_history_count : 0, tli);
	return end < c->last_lsn ? end : c->last_lsn;
}

uint64_t race_last_position(const struct step *s)
{
	uint64_t last = history_applies(s) ? cluster_last_position(s->c) : last_of_the_remote(s);
	bool superseded = cluster_position_superseded(s->c, s->v->name, my_timeline(s));
	return superseded && my_position(s) < last ? my_position(s) : last;
}

bool race_lagging(const struct step *s, uint64_t position)
{
	uint64_t last = race_last_position(s);
	return last > position && last - position > (uint64_t)s->set->maximum_lag_on_failover;
}

/* Only a holder of the leader key writes /sync or /failsafe with no name but its own. */
static bool nobody_else_may_lead(const struct step *s)
{
	const struct cluster *c = s->c;
	if (s->sync_active)
		return str_eq(c->sync_leader, s->v->name) && c->sync_voter_count == 0;
	return failsafe_names_only_me(s);
}

/* X73: I took over, and was lost before I was promoted: /status is my predecessor's. What it asks
 * for was not asked of me then (a request by hand goes without the lag rule), and nobody else may
 * lead (V1). */
static bool took_over(const struct step *s)
{
	const struct cluster *c = s->c;
	int64_t tli = my_timeline(s);
	if (!nobody_else_may_lead(s))
		return false;
	/* Had I been promoted, my timeline would be the last one reserved in /status (X80). This
	 * shows also where /history names no leader, as for the timelines of a remote primary. */
	if (tli > 0 && tli == c->last_lsn_timeline && c->status_timeline > 0 &&
		c->status_timeline != tli)
		return true;
	if (c->history_count == 0 || tli == 0 || tli > cluster_timeline(c))
		return false;
	const char *led = c->history[c->history_count - 1].new_leader;
	return led[0] != '\0' && !str_eq(led, s->v->name);
}

bool race_self_ok(struct step *s, bool with_lag)
{
	int64_t tli = my_timeline(s), cluster_tli = cluster_timeline(s->c);
	if (with_lag && race_lagging(s, my_position(s)) && !took_over(s)) {
		plan_note(s, HA_LOG_INFO, "My wal position exceeds maximum replication lag");
		return false;
	}
	if (s->m->rewind.twin) {
		plan_note(s, HA_LOG_WARNING,
			"not taking part in the leader race: timeline %d of this member differs "
			"from that of its former upstream rule=X43",
			(int)tli);
		return false;
	}
	if (race_diverged(s)) {
		plan_note(s, HA_LOG_WARNING,
			"My wal position is past the end of timeline %d in the history of the "
			"cluster",
			(int)tli);
		return false;
	}
	if (!history_applies(s) || !s->set->check_timeline || took_over(s))
		return true;
	if (tli == 0)
		plan_note(s, HA_LOG_INFO, "Can not figure out my timeline");
	else if (tli < cluster_tli)
		plan_note(s, HA_LOG_INFO, "My timeline %d is behind last known cluster timeline %d",
			(int)tli, (int)cluster_tli);
	return tli != 0 && tli >= cluster_tli;
}

/* ---- D: is this node eligible? ---- */

/* D4: a primary without the key takes it back, unless another led meanwhile. */
static enum may primary_may(struct step *s)
{
	if (s->paused)
		return !s->c->init_present || str_eq(s->c->init, s->v->system_id) ? MAY_YES
										  : MAY_NO;
	int64_t tli = my_timeline(s);
	if (tli < cluster_timeline(s->c)) {
		plan_note(s, HA_LOG_WARNING,
			"My timeline %d is behind last known cluster timeline %d", (int)tli,
			(int)cluster_timeline(s->c));
		return MAY_NO;
	}
	/* S10: a running primary whose timeline is unknown cannot prove that it is not behind. */
	return tli > 0 ? MAY_YES : MAY_NO;
}

static bool known_later(const struct step *s, const char *name)
{
	return cluster_member_peek(s->c, name) != NULL;
}

/* D11: the members of the healthy time, of the failsafe map and of now; the later entry of a name
 * wins. */
static enum may ask_all_known(struct step *s)
{
	struct ha_action *a;
	const struct cluster *c = s->c;
	bool failsafe = s->set->failsafe_mode && c->failsafe_present;
	poll_begin(s, POLL_RACE, &a);
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *p = &c->members[i];
		if (race_wants(s, p->name, p->api_url, p->tags.nofailover) &&
			(!s->sync_active || cluster_sync_matches(c, p->name)))
			plan_name(s, a, p->name);
	}
	for (unsigned i = 0; failsafe && i < c->failsafe_count; i++) {
		const struct failsafe_member *p = &c->failsafe[i];
		if (!known_later(s, p->name) && race_wants(s, p->name, p->api_url, false) &&
			(!s->sync_active || cluster_sync_matches(c, p->name)))
			plan_name(s, a, p->name);
	}
	for (unsigned i = 0; i < s->m->seen.member_count; i++) {
		bool later = known_later(s, s->m->seen.members[i].name);
		for (unsigned k = 0; failsafe && !later && k < c->failsafe_count; k++)
			later = str_eq(c->failsafe[k].name, s->m->seen.members[i].name);
		if (!later &&
			race_wants(s, s->m->seen.members[i].name, s->m->seen.members[i].api_url,
				s->m->seen.members[i].nofailover) &&
			(!s->sync_active || cluster_sync_matches(c, s->m->seen.members[i].name)))
			plan_name(s, a, s->m->seen.members[i].name);
	}
	if (a->name_count == 0) {
		s->plan->count--;
		return race_health(s, s->m->seen.leader) ? MAY_YES : MAY_NO;
	}
	plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_D11);
	return MAY_AWAIT;
}

static enum may standby_may(struct step *s)
{
	if (s->paused || is_nofailover(s))
		return MAY_NO; /* D5, D6 */
	if (failsafe_promise_forgotten(s))
		return MAY_NO;
	/* D9. X16: before D7, not after it. Whoever is not in the map is not asked by a primary in
	 * failsafe mode, so nothing, not even a manual request, may make it one (S1, S18). */
	if (failsafe_excludes(s, s->v->name)) {
		const char *advice =
			", and failsafe mode was turned off while no leader could clear that key: "
			"delete it once none of its members runs PostgreSQL";
		plan_note(s, HA_LOG_INFO,
			"not taking part in the leader race: this member is not in /failsafe%s "
			"rule=D9",
			s->set->failsafe_mode ? "" : advice);
		return MAY_NO;
	}
	/* X55: before D7 too. One whose PostgreSQL does not answer has no position that could be
	 * compared; it would win a switchover, name itself alone in /failsafe and give the key back
	 * (V1). */
	if (!s->v->sql->valid) {
		plan_note(s, HA_LOG_INFO,
			"not taking part in the leader race: PostgreSQL does not answer rule=X55");
		return MAY_NO;
	}
	if (s->v->sql->wal_end_unknown) {
		plan_note(s, HA_LOG_INFO,
			"not taking part in the leader race: the end of the WAL in pg_wal is not "
			"known yet rule=X55");
		return MAY_NO;
	}
	if (handover_open(s)) { /* D7 */
		if (s->c->failover_leader[0] != '\0' && s->sync_active &&
			!cluster_sync_matches(s->c, s->v->name))
			return MAY_NO;
		enum may may = handover_no_leader(s);
		return may == MAY_GO_ON ? MAY_NO : may;
	}
	if (s->v->watchdog_failed && s->set->watchdog_mode == WATCHDOG_REQUIRED) {
		plan_note(s, HA_LOG_WARNING, "Watchdog device is not usable");
		return MAY_NO; /* D8 */
	}
	if (s->sync_active && !s->quorum_active && !cluster_sync_matches(s->c, s->v->name))
		return MAY_NO; /* D10 */
	return race_self_ok(s, true) ? ask_all_known(s) : MAY_NO;
}

static enum may eligible(struct step *s)
{
	if (s->m->race.released_ms != 0 && s->v->now_ms - s->m->race.released_ms < s->set->ttl_ms) {
		plan_note(s, HA_LOG_INFO,
			"backoff: skip leader race after %s and releasing the "
			"lock voluntarily",
			s->m->race.released_unable ? "failed promotions"
						   : "pre_promote script failure");
		plan_wake(s, s->m->race.released_ms + s->set->ttl_ms);
		return MAY_NO; /* D1 */
	}
	if (s->paused && !is_nofailover(s) && s->c->failover_present && !s->c->failover_scheduled) {
		enum may may = handover_no_leader(s); /* D2 */
		if (may != MAY_GO_ON)
			return may;
	}
	if (s->starting)
		return MAY_NO; /* D3 */
	return s->primary ? primary_may(s) : standby_may(s);
}

/* ---- C ---- */

/* C1: the old primary may only have lost its agent; while its WAL still flows it is better left to
 * live. */
static bool race_backoff(struct step *s)
{
	const struct settings *set = s->set;
	if (s->paused || s->standby || s->c->failover_candidate[0] != '\0' ||
		set->primary_race_backoff_ms <= 0 || s->m->wal.prev_lsn == 0)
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
		"My (%s) wal position moved since last heart beat loop, %d seconds until leader "
		"race",
		s->v->name, (int)((left + 500) / 1000));
}

/* C4, C5. */
static bool not_eligible(struct step *s)
{
	bool nofailover = is_nofailover(s);
	enum follow_why why = nofailover ? FOLLOW_NOT_ALLOWED : FOLLOW_NOT_HEALTHIEST;
	if (s->c->failover_candidate[0] == '\0' && (!nofailover || s->paused))
		return follow(s, why);
	/* The new leader of a manual action need not be ahead of this node, and a nofailover node
	 * may be ahead of all. */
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

bool race_answer(struct step *s, bool yes)
{
	if (!yes) {
		s->m->timeline.waits_for[0] = '\0'; /* somebody else is ahead, or comes first */
		return not_eligible(s);
	}
	if (timeline_waits(s))
		return true;
	s->m->race.decided = true;
	s->m->race.sync_version = s->c->sync_key_exists ? s->c->sync_version : -1;
	plan_add(s, HA_ACQUIRE);
	return plan_await(s, STAGE_ACQUIRE, AWAIT_DCS, s->set->retry_timeout_ms, RULE_C2);
}

bool rule_no_leader(struct step *s)
{
	if (!s->unlocked)
		return false;
	if (race_backoff(s))
		return true;
	enum may may = eligible(s);
	return may == MAY_AWAIT || race_answer(s, may == MAY_YES);
}

bool race_polled(struct step *s, enum poll_use use)
{
	INVARIANT(use == POLL_RACE);
	if (!s->unlocked && !s->has_lock && !s->primary && !s->paused)
		race_tell_who_was_first(s);
	/* A leader appeared, or PostgreSQL is another thing than when the question was asked. */
	if (!s->unlocked || s->primary || s->starting || s->paused || poll_outdated(s))
		return cycle_run(s);
	return race_answer(s, race_self_ok(s, true) && race_health(s, s->m->seen.leader));
}

/* C2: what the key of a manual action is for is done now. */
static void acquired_failover_key(struct step *s)
{
	if (!s->c->failover_key_exists || !s->c->failover_present)
		return;
	bool keep = s->paused && s->c->failover_leader[0] != '\0' &&
		    s->c->failover_candidate[0] != '\0';
	plan_note(s, HA_LOG_INFO, "%s failover key after acquiring leader lock...",
		keep ? "Updating" : "Cleaning up");
	struct ha_action *a = plan_add(s, keep ? HA_REWRITE_FAILOVER : HA_CLEAR_FAILOVER);
	/* CAS: a request that came in between is another one. */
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
		/* It may be ours all the same: then C will show my name, and X2 takes it over. */
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_J3, "DCS is not accessible");
	}
	if (!s->has_lock)
		return cycle_run(s); /* won and lost again already */
	s->m->leader.lock_won = true;
	s->m->promote.unable_count = 0;
	s->m->leader.stood_by = s->history_is_older; /* X84: another may have led unseen */
	timeline_won(s);
	acquired_failover_key(s);
	if (s->standby)
		return follow(s, FOLLOW_STANDBY_PROMOTED);
	return act_primary(s, ACT_ACQUIRED);
}

/* ---- what peers and readers are told ---- */

const char *ha_nofailover_reason(const struct ha_view *view, const struct ha_memory *memory)
{
	if (view->set->tags.nofailover)
		return "it is set in this member's configuration";
	struct step s;
	step_init(&s, view, NULL, NULL, NULL); /* facts only: none of what follows writes */
	if (!s.has_lock && pgu_holds_back(view))
		return "a major upgrade keeps it from serving";
	if (!s.has_lock && restore_holds_back(view))
		return "a restore keeps it from serving";
	if (s.has_lock || s.primary || s.quorum_active)
		return NULL;
	s.failsafe_void = memory->failsafe.void_version;
	if (memory->race.released_ms != 0 &&
		view->now_ms - memory->race.released_ms < view->set->ttl_ms)
		return memory->race.released_unable /* D1 */
			       ? "its last promotion failed recently"
			       : "its pre_promote script refused a promotion recently";
	if (failsafe_excludes(&s, view->name))
		return "it is not in /failsafe, so a primary without DCS access does not contact "
		       "it";
	s.history_is_older = history_predates_data(view->c, memory);
	if (race_diverged(&s) || memory->rewind.twin)
		return "its WAL has diverged from the cluster's timeline history";
	if (view->set->check_timeline && history_applies(&s) && my_timeline(&s) > 0 &&
		my_timeline(&s) < cluster_timeline(view->c) && !took_over(&s))
		return "its timeline is older than the cluster's, and check_timeline is on";
	return NULL;
}

bool ha_effective_nofailover(const struct ha_view *view, const struct ha_memory *memory)
{
	return ha_nofailover_reason(view, memory) != NULL;
}
