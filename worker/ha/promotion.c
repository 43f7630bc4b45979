/* A promotion that does not finish, for instance because restore_command blocks. The member holds
 * the leader key and takes no writes. Runs in the worker and in the simulator; pure. */
#include "worker/ha/step.h"

#define POLL_AGAIN_MS 2000 /* a member that can take over may appear at any moment */
#define DOUBLINGS_MAX 10

static bool under_way(const struct step *s)
{
	return s->has_lock && s->pg_there && s->v->promote_sent && !s->primary;
}

void promotion_remember(struct step *s)
{
	const struct ha_view *v = s->v;
	struct ha_promote_memory *p = &s->m->promote;
	if (my_timeline(s) > p->gave_way_tli)
		p->gave_way_count = 0;
	if (!s->has_lock || (s->pg_there && v->generation != s->m->postgres.stop_generation))
		p->successor_count = 0;
	if (!under_way(s)) {
		p->generation = 0;
		return;
	}
	if (p->generation != v->generation) {
		p->generation = v->generation;
		p->replayed_ms = v->now_ms;
		p->since_wall_us = v->wall_us;
	}
	if (p->replay_lsn != v->sql->replay_lsn) {
		p->replay_lsn = v->sql->replay_lsn;
		p->replayed_ms = v->now_ms;
	}
}

/* If a promotion takes longer than ttl/2 on every member, a fixed limit would pass the leader key
 * around for ever. So the limit doubles each time until some promotion has finished. */
static int64_t stalled_at_ms(const struct step *s)
{
	const struct ha_promote_memory *p = &s->m->promote;
	return p->replayed_ms + (s->set->ttl_ms / 2 << p->gave_way_count);
}

static bool stalled(const struct step *s)
{
	return under_way(s) && s->v->task == TASK_NONE && s->v->now_ms >= stalled_at_ms(s);
}

/* The request by which this member has just won the leader key may still be in the snapshot, so a
 * failover counts only after loop_wait. A switchover waits for the promotion (X11). */
static bool failover_requested(const struct step *s)
{
	const struct cluster *c = s->c;
	int64_t since_ms = s->m->leader.unpromoted_ms;
	return c->failover_present && c->failover_leader[0] == '\0' && !c->failover_scheduled &&
	       !c->failover_schedule_bad && c->failover_candidate[0] != '\0' &&
	       !str_eq(c->failover_candidate, s->v->name) && since_ms != 0 &&
	       s->v->now_ms - since_ms >= s->set->loop_wait_ms;
}

static bool may_step_down(const struct step *s)
{
	return s->has_lock && s->v->lock == LOCK_HELD && s->pg_there && !s->primary && !s->paused &&
	       !s->standby && (s->v->task == TASK_NONE || s->v->task == TASK_PROMOTE);
}

/* /sync is no guide here: this member has rewritten it for its own promotion. */
static bool poll_members(struct step *s)
{
	struct ha_action *a;
	poll_begin(s, POLL_PROMOTION, &a);
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (race_wants(s, m->name, m->api_url, m->tags.nofailover))
			plan_name(s, a, m->name);
	}
	if (a->name_count == 0) {
		s->plan->count--;
		return false;
	}
	return plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_X95);
}

static void refuse_failover(struct step *s)
{
	plan_note(s, HA_LOG_WARNING,
		"manual failover: no healthy members found, failover is not possible");
	plan_add(s, HA_CLEAR_FAILOVER)->cas.version = s->c->failover_version;
}

/* True = decided. Called for a leader that is not primary, also while the promotion task runs. */
bool promotion_overruled(struct step *s)
{
	struct ha_promote_memory *p = &s->m->promote;
	if (!may_step_down(s))
		return false;
	if (p->successor_count > 0) {
		plan_stop_at_once(s);
		return plan_done(s, RULE_X95, "stopping PostgreSQL so that %s can take over",
			p->successors[0]);
	}
	/* Before version 13 the promotion signal does not end a pause of replay (F7). */
	if (under_way(s) && s->v->sql->replay_paused) {
		plan_note(s, HA_LOG_INFO, "resuming WAL replay for the promotion rule=F7");
		plan_add(s, HA_RESUME_REPLAY);
	}
	bool requested = failover_requested(s);
	if (!requested && !stalled(s))
		return false;
	if (s->v->now_ms < p->polled_ms + POLL_AGAIN_MS) {
		plan_wake(s, p->polled_ms + POLL_AGAIN_MS);
		return false;
	}
	p->polled_ms = s->v->now_ms;
	if (!requested)
		return poll_members(s);
	if (failover_ask(s, POLL_PROMOTION_FAILOVER, false))
		return true;
	refuse_failover(s);
	return false;
}

/* The stop is immediate, because a clean one would wait for the same startup process. */
bool promotion_failover_polled(struct step *s, bool possible)
{
	s->m->promote.polled_ms = s->v->now_ms;
	if (!may_step_down(s) || !failover_requested(s) || poll_outdated(s))
		return cycle_run(s);
	if (!possible) {
		refuse_failover(s);
		return cycle_run(s);
	}
	plan_demote(s, DEMOTE_IMMEDIATE);
	return plan_done(s, RULE_E_M, "manual failover: demoting myself");
}

/* A member with all the WAL of this one has every commit that this one could have kept. */
static bool can_take_over(struct step *s, const struct ha_peer *p)
{
	return p->answered && p->in_recovery && !p->nofailover && !p->watchdog_failed &&
	       !s->v->sql->wal_end_unknown && p->timeline == my_timeline(s) &&
	       p->position >= my_position(s) && !race_lagging(s, p->position) &&
	       !race_peer_barred(s, p);
}

static int stalled_s(const struct step *s)
{
	return (int)((s->v->now_ms - s->m->promote.replayed_ms) / 1000);
}

/* PostgreSQL is stopped first and the leader key is kept: the promotion may finish at any moment,
 * and only the stopped data directory shows that it has not (X95). */
bool promotion_polled(struct step *s)
{
	struct ha_promote_memory *p = &s->m->promote;
	p->polled_ms = s->v->now_ms;
	if (!may_step_down(s) || !stalled(s))
		return cycle_run(s);
	for (unsigned i = 0; i < s->peer_count && p->successor_count < LIMIT_SYNC_NAMES; i++) {
		if (can_take_over(s, &s->v->peers[i]))
			memcpy(p->successors[p->successor_count++], s->v->peers[i].name,
				LIMIT_NAME);
	}
	if (p->successor_count == 0)
		return cycle_run(s);
	p->gave_way_tli = my_timeline(s);
	p->gave_way_count += p->gave_way_count < DOUBLINGS_MAX;
	plan_stop_at_once(s);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X95,
		"could not finish the promotion: no WAL was replayed for %d seconds; stopping "
		"PostgreSQL so that %s can take over",
		stalled_s(s), p->successors[0]);
}

/* The member stays out of the race for one ttl (D1). */
static bool give_way(struct step *s)
{
	s->m->promote.successor_count = 0;
	s->m->race.released_ms = s->v->now_ms;
	s->m->race.released_unable = true;
	plan_demote(s, DEMOTE_IMMEDIATE);
	return plan_done(
		s, RULE_X95, "releasing the leader key after a promotion that did not finish");
}

/* PostgreSQL removes its recovery settings file before it takes the first write. */
static bool never_promoted(const struct pg_files *f)
{
	return f->control.valid && f->control.state == PG_DB_IN_ARCHIVE_RECOVERY &&
	       (f->standby_signal || f->recovery_conf);
}

/* PostgreSQL has stopped. If it had become primary after all, rules B start it again here. */
bool promotion_stopped(struct step *s)
{
	struct ha_promote_memory *p = &s->m->promote;
	if (p->successor_count == 0)
		return false;
	if (s->paused || s->v->lock != LOCK_HELD || !never_promoted(s->v->files)) {
		p->successor_count = 0;
		return false;
	}
	if (handover_void(s))
		return true;
	if (s->sync == SYNC_OFF)
		return give_way(s);
	/* Each successor has every acknowledged commit, which is what a quorum of 0 says. */
	struct ha_action *a = plan_add(s, HA_WRITE_SYNC);
	a->write_sync.version = s->c->sync_key_exists ? s->c->sync_version : -1;
	for (unsigned i = 0; i < p->successor_count; i++)
		plan_name(s, a, p->successors[i]);
	/* The write may apply at any time, and the next promotion here must write over it (X12). */
	s->m->sync.unknown = true;
	s->m->sync.written = false;
	return plan_await(s, STAGE_GIVE_WAY, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X95);
}

bool stage_give_way(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK && s->has_lock && s->v->task == TASK_NONE)
		return give_way(s);
	s->m->promote.successor_count = 0;
	plan_note(s, HA_LOG_WARNING,
		"could not name a successor in /sync: keeping the leader key and starting "
		"PostgreSQL again rule=X95");
	return cycle_run(s);
}

/* The line of a cycle in which the promotion has not finished (G4). */
bool promotion_report(struct step *s)
{
	char since[40];
	if (!under_way(s))
		return false;
	iso_time(s->m->promote.since_wall_us, since);
	if (!stalled(s)) {
		plan_wake(s, stalled_at_ms(s));
		return plan_stuck(s, RULE_G4, "promotion in progress since %s", since);
	}
	s->plan->log_level = HA_LOG_WARNING;
	return plan_stuck(s, RULE_G4,
		"promotion in progress since %s, WAL replay does not advance, and no other member "
		"can take over without loss: check restore_command, or run pgregentctl failover",
		since);
}
