/* Abandons a promotion that does not finish, such as when restore_command blocks (G4, X95). */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/sync/sync.h"

#define STALLED_MIN_MS 3000
#define BUSY_CPU_MS    50 /* far more than a startup process uses while it waits */
/* How long standbys get to catch up before a promotion is tried again. It is longer than a
 * walreceiver's pause between two connection attempts. */
#define CATCH_UP_MS 8000

static bool under_way(const struct step *s)
{
	return s->has_lock && s->pg_there && s->v->promote_sent && !s->primary;
}

/* Clears timeline.reason, which explains this member's promotion in /history, once PostgreSQL has
 * restarted. Otherwise a second promotion after a crash would be recorded with the old reason. */
static void forget_used_reason(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	if (t->reason_generation != 0 && t->reason_generation != s->v->generation)
		t->reason[0] = '\0';
	if (s->primary || t->reason[0] == '\0')
		t->reason_generation = t->reason[0] != '\0' ? s->v->generation : 0;
}

void promotion_remember(struct step *s)
{
	const struct ha_view *v = s->v;
	struct ha_promote_memory *p = &s->m->promote;
	if (!s->has_lock || s->standby || (v->sql->valid && !v->sql->in_recovery) ||
		v->generation != p->end_generation)
		p->end_lsn = 0;
	if (s->has_lock && !s->standby && v->sql->valid && v->sql->in_recovery) {
		/* Do not update end_tli after the promotion request: late in a promotion,
		 * PostgreSQL reports the new timeline with the old LSN. */
		if (!v->promote_sent || p->end_lsn == 0)
			p->end_tli = my_timeline(s);
		p->end_lsn = v->sql->wal_end_unknown ? 0 : my_position(s);
		p->end_generation = v->generation;
	}
	if (!s->has_lock || (s->pg_there && v->generation != s->m->postgres.stop_generation))
		p->successor_count = 0;
	if (p->second_try && p->second_try_ms == 0 && p->end_lsn != 0 && s->pg_there)
		p->second_try_ms = v->now_ms + CATCH_UP_MS;
	if (!s->has_lock || s->primary || (p->second_try_ms != 0 && v->now_ms >= p->second_try_ms))
		p->second_try = false;
	forget_used_reason(s);
	if (s->m->promote.promotion_seen && s->has_lock && s->primary && v->sql->valid)
		s->m->promote.promoted_ms = v->now_ms;
	if (v->sql->valid || !s->has_lock)
		s->m->promote.promotion_seen = s->has_lock && v->sql->in_recovery;
	if (!under_way(s)) {
		p->generation = 0;
		return;
	}
	if (p->generation != v->generation) {
		p->generation = v->generation;
		p->replayed_ms = v->now_ms;
		p->since_wall_us = v->wall_us;
		p->startup_cpu_ms = v->startup_cpu_ms;
	}
	/* One WAL record can take long, and any other member would need as long. At a shutdown
	 * checkpoint, PostgreSQL runs restore_command for each prepared transaction. */
	if (p->replay_lsn != v->sql->replay_lsn ||
		v->startup_cpu_ms - p->startup_cpu_ms >= BUSY_CPU_MS) {
		p->replay_lsn = v->sql->replay_lsn;
		p->startup_cpu_ms = v->startup_cpu_ms;
		p->replayed_ms = v->now_ms;
	}
}

/* Returns the time at which the promotion counts as stalled. The limit is 2/5 of ttl without
 * progress, so that another member can accept writes within ttl/2. The limit doubles each time this
 * member steps down because it cannot serve. */
static int64_t stalled_at_ms(const struct step *s)
{
	int64_t limit_ms = s->set->ttl_ms * 2 / 5;
	limit_ms = limit_ms > STALLED_MIN_MS ? limit_ms : STALLED_MIN_MS;
	return s->m->promote.replayed_ms + outage_doubled_ms(s, limit_ms);
}

bool promotion_stalled(const struct step *s)
{
	const struct ha_promote_memory *p = &s->m->promote;
	if (s->v->task != TASK_NONE)
		return false;
	return under_way(s) ? s->v->now_ms >= stalled_at_ms(s)
			    : p->second_try && p->second_try_ms != 0;
}

bool promotion_replays(const struct step *s)
{
	return under_way(s) && s->v->now_ms < stalled_at_ms(s);
}

static void stop_for_successor(struct step *s)
{
	if (s->v->task != TASK_NONE)
		plan_add(s, HA_TASK_CANCEL);
	if (s->v->hung)
		plan_add(s, HA_FENCE);
	else
		plan_stop_at_once(s);
}

bool promotion_stopping(struct step *s)
{
	const struct ha_promote_memory *p = &s->m->promote;
	if (p->successor_count > 0 && s->pg_there && !s->v->request.shutdown) {
		stop_for_successor(s);
		return plan_done(s, RULE_X95, "stopping PostgreSQL so that %s can take over",
			p->successors[0]);
	}
	/* Before PostgreSQL 13, a promotion request does not resume paused WAL replay (F7). */
	if (under_way(s) && s->v->sql->replay_paused && s->m->cycle.stage_count == 0) {
		plan_note(s, HA_LOG_INFO, "resuming WAL replay for the promotion rule=F7");
		plan_add(s, HA_RESUME_REPLAY);
	}
	return false;
}

/* Whether this peer is eligible and has all of this member's WAL, so that no commit is lost. */
static bool can_take_over(struct step *s, const struct ha_peer *p)
{
	const struct ha_promote_memory *m = &s->m->promote;
	return !(race_peer_obstacles(s, p) & (LEAD_UNABLE | LEAD_LAG)) && p->in_recovery &&
	       p->timeline != 0 && (p->timeline == m->end_tli || p->timeline == my_timeline(s)) &&
	       p->position >= m->end_lsn && !race_peer_barred(s, p);
}

/* Abandons the promotion by stopping PostgreSQL, if a peer can take over. The promotion may still
 * finish before the stop, and accept commits that the peer lacks. So the leader key is kept until
 * promotion_stopped() has ruled that out (X95). */
bool promotion_hand_over(struct step *s)
{
	struct ha_promote_memory *p = &s->m->promote;
	if (p->end_lsn == 0 || !s->pg_there || s->v->request.shutdown || s->v->task == TASK_DEMOTE)
		return false;
	for (unsigned i = 0; i < s->peer_count && p->successor_count < LIMIT_SYNC_NAMES; i++) {
		if (can_take_over(s, &s->v->peers[i]))
			memcpy(p->successors[p->successor_count++], s->v->peers[i].name,
				LIMIT_NAME);
	}
	if (p->successor_count == 0)
		return false;
	bool stalled = promotion_stalled(s) && !p->second_try;
	int64_t since_ms = stalled ? p->replayed_ms : s->m->outage.since_ms;
	if (!p->second_try)
		outage_count_attempt(s, p->end_tli);
	/* Record that this postmaster is being stopped; fencing a hung server does not record it.
	 * Otherwise promotion_remember() would assume a new start, and clear p->successors. */
	s->m->postgres.stop_generation = s->v->generation;
	stop_for_successor(s);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X95,
		"could not finish the promotion: %s for %d seconds; stopping PostgreSQL so that %s can take over",
		stalled ? "no WAL was replayed"
		: s->v->task == TASK_PROMOTE && !s->v->promote_sent
			? "pre_promote has been running"
			: "PostgreSQL has been in recovery",
		(int)((s->v->now_ms - since_ms) / 1000), p->successors[0]);
}

/* Releases the leader key, and stays out of the leader race for one ttl (D1). */
static bool give_way(struct step *s)
{
	s->m->promote.successor_count = 0;
	race_stay_out(s, true);
	plan_demote(s, DEMOTE_IMMEDIATE);
	return plan_done(
		s, RULE_X95, "releasing the leader key after a promotion that did not finish");
}

/* Whether the stopped server is still a standby, and so has accepted no write. A promotion removes
 * standby.signal or recovery.conf before it accepts writes. */
static bool never_promoted(const struct pg_files *f)
{
	return f->control.valid && f->control.state == PG_DB_IN_ARCHIVE_RECOVERY &&
	       (f->standby_signal || f->recovery_conf);
}

/* Releases the leader key after promotion_hand_over() has stopped PostgreSQL. If the promotion may
 * have finished after all, the key is kept, and rule_crashed() starts PostgreSQL again. */
bool promotion_stopped(struct step *s)
{
	struct ha_promote_memory *p = &s->m->promote;
	if (p->successor_count == 0)
		return false;
	if (s->paused || s->v->lock != LOCK_HELD || !never_promoted(s->v->files)) {
		/* A promotion that hangs late, such as in recovery_end_command, has removed
		 * standby.signal while pg_control still shows archive recovery. It would probably
		 * hang again, so delay the next try: another member may catch up and take over. */
		p->second_try = s->v->files->control.state == PG_DB_IN_ARCHIVE_RECOVERY;
		p->second_try_ms = 0;
		p->successor_count = 0;
		return false;
	}
	if (switchover_removal_pending(s))
		return true;
	if (s->sync == SYNC_OFF)
		return give_way(s);
	/* In synchronous mode only members in /sync may win the leader race, so list the successors
	 * there. Each has every acknowledged commit. The field `quorum` therefore stays 0, which
	 * lets one win without the vote of another member. */
	struct ha_action *a = plan_add(s, HA_WRITE_SYNC);
	a->write_sync.version = s->c->sync_key_exists ? s->c->sync_version : -1;
	for (unsigned i = 0; i < p->successor_count; i++)
		plan_name(s, a, p->successors[i]);
	/* The DCS may apply this write even after a timeout. So this member must write /sync again
	 * before it relies on that key for another promotion (X12). */
	sync_write_may_apply(s);
	return plan_await(s, STAGE_GIVE_WAY, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X95);
}

bool stage_give_way(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK && s->has_lock && s->v->task == TASK_NONE)
		return give_way(s);
	s->m->promote.successor_count = 0;
	plan_note(s, HA_LOG_WARNING,
		"could not name a successor in /sync: keeping the leader key and starting PostgreSQL again rule=X95");
	return cycle_again(s);
}

/* Delays the second try of a promotion that hung after its timeline switch. It would probably hang
 * again, so other members first get time to catch up and take over (X95). */
bool promotion_left_to_others(struct step *s)
{
	if (!s->m->promote.second_try || s->paused)
		return false;
	plan_wake(s, s->v->now_ms + 1000);
	return plan_stuck(s, RULE_X95,
		"the last promotion did not finish: waiting for another member to catch up");
}

bool promotion_report(struct step *s)
{
	char since[40];
	if (!under_way(s))
		return false;
	iso_time(s->m->promote.since_wall_us, since);
	if (!promotion_stalled(s)) {
		plan_wake(s, stalled_at_ms(s));
		return plan_stuck(s, RULE_G4, "promotion in progress since %s", since);
	}
	s->plan->log_level = HA_LOG_WARNING;
	return plan_stuck(s, RULE_G4,
		"promotion in progress since %s, WAL replay does not advance, and no other member can take over without loss: check restore_command, or run pgregentctl failover",
		since);
}
