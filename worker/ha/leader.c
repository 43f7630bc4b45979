/* Rules of a cluster that has a leader (E), and of the node that holds the key (G). Pure. */
#include "worker/ha/step.h"

#define PROMOTE_AGAIN_MS 1000
#define PROMOTE_TRIES	 2 /* X85; the first may have come too early on a busy machine */

/* Patroni's "lock update succeeded": the keeper renews on its own timer, so this is a look at
 * what it proved. */
bool lock_usable(const struct step *s)
{
	if (!s->has_lock)
		return false;
	return s->v->lock == LOCK_HELD ||
	       (s->v->lock == LOCK_UNCERTAIN && s->v->now_ms < s->v->gentle_at_ms);
}

/* pg_rewind from here is safe only after a checkpoint on this timeline. */
static void checkpoint_step(struct step *s)
{
	if (!s->primary || !s->v->sql->valid || s->m->rewind.state == REWIND_CHECKPOINT)
		return;
	if (s->v->control_timeline > 0 && s->v->control_timeline == s->v->sql->timeline)
		s->m->rewind.state = REWIND_CHECKPOINT;
	else if (!s->v->checkpoint_running)
		plan_add(s, HA_CHECKPOINT);
}

bool leader_after_handover(struct step *s)
{
	checkpoint_step(s);
	space_request_switchover(s);
	if (s->standby) {
		history_of_remote(s);
		standby_drop_sync(s);
		return follow(s, FOLLOW_STANDBY_LEADER);
	}
	return act_primary(s, ACT_HAD_LOCK);
}

/* A promotion cannot be taken back and may finish at any moment. The agent began it, so the agent
 * ends it, in maintenance mode too (S1, S22). */
static bool promotion_lost_its_key(struct step *s)
{
	const struct ha_view *v = s->v;
	if (!s->pg_there || !v->promote_sent || s->primary || v->task != TASK_NONE)
		return false;
	/* Outside of maintenance mode the supervisor enforces the end of the lease. */
	if (s->paused && v->gentle_at_ms != 0) {
		if (v->now_ms >= v->gentle_at_ms)
			return true;
		plan_wake(s, v->gentle_at_ms);
	}
	bool taken = !s->unlocked && !str_eq(s->leader, v->name);
	return v->lock == LOCK_LOST || (v->lock == LOCK_NONE && taken);
}

/* X1: proof that the key is lost. Nothing is asked or read any more: another node may hold it
 * already (S1). I2 is the same for a primary that is still starting. */
bool rule_lock_lost(struct step *s)
{
	if (promotion_lost_its_key(s)) {
		plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_X1,
			"stopping PostgreSQL: the lease has ended before the promotion finished");
	}
	if (s->v->lock != LOCK_LOST || !s->primary || s->v->task == TASK_DEMOTE)
		return false;
	if (s->paused) {
		if (!str_eq(s->c->leader, s->v->name))
			return false;
		return plan_done(s, RULE_E5,
			"continue to run as primary after failing to update leader lock in DCS");
	}
	if (s->v->task == TASK_NONE) {
		plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
		s->plan->log_level = HA_LOG_ERROR;
		if (s->starting)
			return plan_done(s, RULE_I2,
				"stopped PostgreSQL while starting up because leader key was lost");
		return plan_done(
			s, RULE_X1, "demoted self because failed to update leader lock in DCS");
	}
	return false; /* H3, H4 */
}

bool rule_leader_exists(struct step *s)
{
	if (!s->has_lock) {
		s->m->promote.detaching = false;
		s->m->leader.stood_by = false;
		bool mine = str_eq(s->leader, s->v->name);
		if (mine && s->v->lock == LOCK_LOST && !s->primary)
			return plan_done(s, RULE_E5,
				"not promoting because failed to update leader lock in DCS");
		return follow(s, FOLLOW_NO_LOCK);
	}
	if (s->paused && pause_lock_not_primary(s))
		return true;
	if (handover_leader(s, POLL_HANDOVER))
		return true;
	return leader_after_handover(s);
}

/* ---- G ---- */

static bool no_watchdog(struct step *s)
{
	s->plan->log_level = HA_LOG_ERROR;
	if (s->primary) {
		handover_remove(s);
		plan_demote(s, DEMOTE_IMMEDIATE);
		return plan_done(
			s, RULE_G1, "Demoting self because watchdog could not be activated");
	}
	if (handover_void(s))
		return true;
	plan_add(s, HA_RELEASE);
	s->plan->verdict = VERDICT_DROP;
	return plan_done(s, RULE_G1, "Not promoting self because watchdog could not be activated");
}

static bool leader_reason(struct step *s, enum act_why why)
{
	if (why == ACT_ACQUIRED)
		return plan_done(s, RULE_C2, "acquired session lock as a leader");
	if (s->v->silent_since_ms != 0)
		return plan_done(s, RULE_E4,
			"PostgreSQL does not answer. I am (%s), the leader with the lock",
			s->v->name);
	return plan_done(s, RULE_E4, "no action. I am (%s), the leader with the lock", s->v->name);
}

/* The end of G3 and G4, also when it comes after writes of /sync. */
bool act_primary_done(struct step *s, enum act_why why)
{
	if (s->v->task != TASK_NONE)
		return lock_updated(s);
	return promotion_report(s) || leader_reason(s, why);
}

/* A PostgreSQL that was told to promote may still do it: it is stopped before the key goes (S2),
 * and before anything is waited for. A request that would be served by that (X72) is removed beside
 * it. */
static bool give_back(struct step *s, enum rule rule, const char *why)
{
	if (s->v->promote_sent && s->pg_there) {
		handover_remove(s);
		plan_demote(s, DEMOTE_IMMEDIATE);
	} else if (handover_void(s)) {
		return true;
	} else {
		plan_add(s, HA_RELEASE);
		s->plan->verdict = VERDICT_DROP;
	}
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, rule, "%s", why);
}

static bool give_back_diverged(struct step *s)
{
	return give_back(s, RULE_X44,
		"releasing the leader key instead of promoting: the local WAL has diverged from "
		"the cluster's timeline history");
}

/* X85: it would fail for ever, and keep the key from all others. If none of them can lead, nobody
 * does: a primary that confirms commits alone while /sync promises them to others loses them with
 * the next failover (S4). */
static bool give_back_unable(struct step *s)
{
	if (handover_void(s))
		return true;
	s->m->race.released_ms = s->v->now_ms;
	s->m->race.released_unable = true;
	s->m->promote.unable_count = 0;
	return give_back(s, RULE_X85,
		"releasing the leader key: this member could not be promoted, see the errors of "
		"the previous attempts");
}

/* X56: a standby on a timeline that has ended is as far as it may go, or not there yet; its
 * upstream, the old primary with a tail that the history left behind, may come back at any moment,
 * also between the last look and the moment in which the startup process sees the promotion (S9).
 * So it follows nobody before it is promoted. */
bool leave_upstream(struct step *s)
{
	const struct ha_view *v = s->v;
	bool restart = v->recovery_settings_differ && v->recovery_needs_restart;
	if (race_timeline_end(s) == 0 || (v->follow_known && v->following[0] == '\0' && !restart))
		return false;
	plan_follow(s, restart)->role = PG_ROLE_REPLICA;
	return true;
}

static bool detach(struct step *s)
{
	const struct ha_view *v = s->v;
	s->m->promote.detaching = leave_upstream(s);
	if (!s->m->promote.detaching)
		return false;
	plan_wake(s, v->now_ms + 100);
	return plan_done(s, RULE_X56,
		"stopping replication before the promotion: timeline %d has ended, and %s may have "
		"WAL past its switchpoint",
		(int)my_timeline(s), v->following[0] != '\0' ? v->following : "its upstream");
}

/* The end of G5: everything that must be true before the promotion is. */
bool promote_now(struct step *s)
{
	enum act_why why = (enum act_why)s->m->cycle.act_why;
	/* S3: not on a lease that is only hoped for. */
	if (s->v->lock != LOCK_HELD)
		return plan_done(
			s, RULE_X10, "not promoting while the leader key is not confirmed");
	if (failsafe_word_forbids(s))
		return give_back(s, RULE_X17,
			"releasing the leader key instead of promoting: another member may run as "
			"primary in failsafe mode with this member's acknowledgement");
	/* X44: what was true when the key was asked for need not be now. Until it is told otherwise
	 * a standby streams from the old upstream, which may be the old primary with a tail that
	 * the history of the cluster left behind (S9). The task looks again after pre_promote. */
	if (race_diverged(s))
		return give_back_diverged(s);
	if (detach(s))
		return true;
	/* X47: the supervisor said no, or did not answer. What it waits for (the next renewal)
	 * takes its time, and each try runs pre_promote again. */
	int64_t again_ms = s->m->promote.refused_ms + PROMOTE_AGAIN_MS;
	if (s->m->promote.refused_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return plan_done(s, RULE_X47,
			"the supervisor has not allowed the promotion yet, trying again");
	}
	s->m->failsafe.active_until_ms = 0;
	s->m->wal.timeline = 0;
	s->m->promote.refused_ms = 0;
	s->m->rewind.state = REWIND_INITIAL;
	s->m->promote.result = TASK_RESULT_NONE;
	struct ha_action *a = plan_task(s, TASK_PROMOTE);
	a->task.timeout_ms = s->set->loop_wait_ms;
	a->task.promote.lsn_limit = race_timeline_end(s);
	a->task.promote.taken_tli = cluster_known_timeline(s->c); /* X80 */
	if (s->c->status_timeline > a->task.promote.taken_tli)
		plan_note(s, HA_LOG_WARNING,
			"ignoring timeline %lld in /status: it is far higher than all other "
			"timeline IDs rule=X80",
			(long long)s->c->status_timeline);
	if (why == ACT_ACQUIRED)
		return plan_done(s, RULE_G5, "promoted self to leader by acquiring session lock");
	return plan_done(s, RULE_G5, "promoted self to leader because I had the session lock");
}

/* X51: a request may have been on its way until its answer came at the last moment. Whoever led
 * meanwhile wrote /sync before its first acknowledgement (5.6), so a promise that moved since the
 * decision tells. What this node wrote itself, with the key, names itself. */
static bool promise_moved(const struct step *s)
{
	int64_t version = s->c->sync_key_exists ? s->c->sync_version : -1;
	return s->m->race.decided && s->sync != SYNC_OFF && version != s->m->race.sync_version &&
	       !str_eq(s->c->sync_leader, s->v->name);
}

/* X18: an acquire without an answer may be carried out much later, also after the end of the worker
 * that sent it. The decision behind it is as old: others may have led and acknowledged since (S4,
 * S5). A standby that finds itself with such a key gives it back and races for it on today's facts;
 * if it is ahead of all, it wins. */
static bool stray_key(struct step *s)
{
	bool decided = s->m->leader.lock_won && !promise_moved(s);
	/* A pause that began meanwhile does not make up for what another leader acknowledged. */
	if (decided || s->primary || (s->paused && !promise_moved(s)) || !s->v->sql->valid)
		return false;
	return give_back(s, RULE_X18,
		"releasing the leader key: the result of the leader race is no longer valid");
}

/* X70: the supervisor took the order after the task had stopped waiting for its answer, and while
 * PostgreSQL did not answer it counted as a primary. It answers again, in recovery, and nobody has
 * made the promote file: what G3 would wait for has never begun (V1). */
static bool promotion_forgotten(const struct step *s)
{
	return s->v->sql->valid && !s->paused && !s->v->task_promote_committed;
}

static bool act_armed(struct step *s, enum act_why why)
{
	/* S2: never under a PostgreSQL that became primary all the same. */
	if (!s->paused && !s->primary && s->m->promote.result == TASK_RESULT_FALSE) {
		if (handover_void(s))
			return true;
		plan_note(s, HA_LOG_WARNING,
			"Releasing the leader key voluntarily because the pre-promote script "
			"failed");
		s->m->race.released_ms = s->v->now_ms;
		s->m->race.released_unable = false;
		s->m->promote.result = TASK_RESULT_NONE;
		return give_back(
			s, RULE_G2, "Promotion cancelled because the pre-promote script failed");
	}
	if (!s->paused && !s->primary && s->m->promote.unable_count >= PROMOTE_TRIES)
		return give_back_unable(s);
	if (stray_key(s))
		return true;
	if (s->primary) {
		s->m->race.decided = false;
		/* A query that fails during a slow promotion does not show that it has finished. */
		if (s->v->role != PG_ROLE_PROMOTED || !still_in_recovery(s))
			plan_set_role(s, PG_ROLE_PRIMARY);
		s->m->demote.mode = 0;
		s->m->demote.ended_ms = 0;
		history_step(s);
		return sync_step(s, why) || act_primary_done(s, why);
	}
	if ((s->v->role == PG_ROLE_PRIMARY || s->v->role == PG_ROLE_PROMOTED) &&
		!promotion_forgotten(s))
		return sync_step(s, why) || act_primary_done(s, why);
	if (!s->v->sql->valid)
		return plan_done(s, RULE_X10, "not promoting while PostgreSQL does not answer");
	if (promotion_left_to_others(s) || history_comes_first(s))
		return true;
	/* Before /sync is written: it would name a member that cannot lead, and bar all others. */
	if (race_diverged(s))
		return give_back_diverged(s);
	s->m->cycle.act_why = (int)why;
	return sync_prepromote(s) || promote_now(s);
}

bool act_primary(struct step *s, enum act_why why)
{
	if (s->paused || s->set->watchdog_mode == WATCHDOG_OFF || s->v->watchdog_armed)
		return act_armed(s, why);
	if (s->set->watchdog_mode == WATCHDOG_AUTOMATIC) {
		plan_add(s, HA_WATCHDOG_ARM); /* its failure is a warning of the executor's */
		return act_armed(s, why);
	}
	s->m->cycle.act_why = (int)why;
	plan_add(s, HA_WATCHDOG_ARM);
	return plan_await(s, STAGE_WATCHDOG, AWAIT_WATCHDOG, 2000, RULE_G1);
}

bool stage_watchdog(struct step *s)
{
	if (!s->has_lock)
		return cycle_run(s);
	if (s->r->outcome != HA_OUT_OK)
		return no_watchdog(s);
	return act_armed(s, (enum act_why)s->m->cycle.act_why);
}
