/* The HA cycle while the cluster has a leader (rules E), and this member's promotion (rules G). */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/failsafe/failsafe.h"
#include "worker/ha/leader/leader.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/replica/replica.h"
#include "worker/ha/space/space.h"
#include "worker/ha/switchover/switchover.h"
#include "worker/ha/sync/sync.h"

#define PROMOTE_AGAIN_MS 1000
#define PROMOTE_TRIES	 2 /* On a busy machine the first promotion attempt may time out (X85). */

/* In maintenance mode, a standby releases the key unless it is being promoted (E1, E2). */
static bool pause_lock_not_primary(struct step *s)
{
	if (s->primary)
		return false;
	if (s->c->failover_present && str_eq(s->c->failover_candidate, s->v->name))
		return plan_done(s, RULE_E1, "waiting to become primary after promote...");
	/* Keep the leader key if PostgreSQL may still act on a request to promote. Maintenance mode
	 * has no fencing by default, so a release could cause split brain (S1). */
	if (s->v->promote_sent && s->pg_there) {
		if (!failover_is_manual(s))
			return plan_done(s, RULE_E1, "waiting to become primary after promote...");
		/* Another member is to lead. Stop PostgreSQL before the key is released. */
		plan_demote(s, DEMOTE_IMMEDIATE);
		return plan_done(s, RULE_E_M, "%s: demoting myself", failover_request_name(s));
	}
	/* Keep the key as standby leader, or while replication is stopped for a promotion (X56). */
	if (s->standby || s->m->promote.detaching)
		return false;
	plan_release(s);
	return plan_done(
		s, RULE_E2, "removed leader lock because postgres is not running as primary");
}

/* Requests a checkpoint after a promotion. pg_rewind cannot safely use this server as its source
 * until a checkpoint has written the new timeline to pg_control. */
static void checkpoint_step(struct step *s)
{
	if (!s->primary || !s->v->sql->valid || s->m->rewind.state == REWIND_CHECKPOINT)
		return;
	if (s->v->control_timeline > 0 && s->v->control_timeline == s->v->sql->timeline)
		rewind_source_is_ready(s);
	else if (!s->v->checkpoint_running && !sync_delays_checkpoint(s))
		plan_add(s, HA_CHECKPOINT);
}

static bool leader_continue(struct step *s)
{
	checkpoint_step(s);
	half_record_step(s);
	switchover_if_leaving(s);
	space_request_switchover(s);
	if (s->standby) {
		history_of_remote(s);
		standby_drop_sync(s);
		return follow(s, FOLLOW_STANDBY_LEADER);
	}
	return act_primary(s, ACT_HAD_LOCK);
}

bool leader_switchover_polled(struct step *s, bool possible)
{
	return switchover_polled(s, possible) || leader_continue(s);
}

bool rule_leader_exists(struct step *s)
{
	if (!s->has_lock) {
		s->m->promote.detaching = false;
		history_is_due_first(s, false);
		bool mine = str_eq(s->leader, s->v->name);
		if (mine && s->v->lock == LOCK_LOST && !s->primary)
			return plan_done(s, RULE_E5,
				"not promoting because failed to update leader lock in DCS");
		return follow(s, FOLLOW_NO_LOCK);
	}
	if (s->paused && pause_lock_not_primary(s))
		return true;
	if (switchover_begin(s, POLL_SWITCHOVER))
		return true;
	return leader_continue(s);
}

static bool no_watchdog(struct step *s)
{
	s->plan->log_level = HA_LOG_ERROR;
	if (s->primary) {
		switchover_remove(s);
		plan_demote(s, DEMOTE_IMMEDIATE);
		return plan_done(
			s, RULE_G1, "Demoting self because watchdog could not be activated");
	}
	if (switchover_removal_pending(s))
		return true;
	plan_release(s);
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

static bool leader_end_cycle(struct step *s, enum act_why why)
{
	if (s->v->task != TASK_NONE)
		return plan_task_continues(s);
	return promotion_report(s) || leader_reason(s, why);
}

/* Releases the leader key instead of promoting. If the promotion was already requested, PostgreSQL
 * may still become a primary, so a demotion first stops it and then releases the key (S2). */
static bool release_key(struct step *s, enum rule rule, const char *why)
{
	if (s->v->promote_sent && s->pg_there) {
		switchover_remove(s);
		plan_demote(s, DEMOTE_IMMEDIATE);
	} else if (switchover_removal_pending(s)) {
		return true;
	} else {
		plan_release(s);
	}
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, rule, "%s", why);
}

static bool release_key_diverged(struct step *s)
{
	return release_key(s, RULE_X44,
		"releasing the leader key instead of promoting: the local WAL has diverged from "
		"the cluster's timeline history");
}

static bool release_key_superseded(struct step *s)
{
	return release_key(s, RULE_X261,
		"releasing the leader key instead of promoting: the other site was promoted");
}

/* Releases the leader key after repeated failed promotions, even if no other member can lead. They
 * usually fail because PostgreSQL does not apply the new synchronous_standby_names. If it were
 * promoted anyway, commits might not wait for the standbys in /sync (X85, S4). */
static bool release_key_unpromotable(struct step *s)
{
	if (switchover_removal_pending(s))
		return true;
	race_stay_out(s, true);
	s->m->promote.unable_count = 0;
	return release_key(s, RULE_X85,
		"releasing the leader key: this member could not be promoted, see the errors of "
		"the previous attempts");
}

/* Stops replication if /history shows that this standby's timeline has ended. Otherwise the old
 * primary could return and send WAL past the switch point (X56, S9). Returns whether it added an
 * action to the plan. */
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

static bool promote_now(struct step *s)
{
	enum act_why why = (enum act_why)s->m->cycle.act_why;
	/* The DCS must have confirmed the lease (S3). */
	if (s->v->lock != LOCK_HELD)
		return plan_done(
			s, RULE_X10, "not promoting while the leader key is not confirmed");
	if (failsafe_forbids_promotion(s))
		return release_key(s, RULE_X17,
			"releasing the leader key instead of promoting: another member may run as "
			"primary in failsafe mode with this member's acknowledgement");
	if (site_superseded(s))
		return release_key_superseded(s);
	/* Check for divergence again: the old primary may have sent more WAL since the leader race.
	 * The promotion task checks once more after pre_promote (X44, S9). */
	if (race_diverged(s))
		return release_key_diverged(s);
	if (detach(s) || space_promotion_waits(s))
		return true;
	/* Wait before retrying a failed promotion. Each attempt runs pre_promote and then needs the
	 * supervisor's approval, which requires a valid lease. If the lease is invalid, immediate
	 * retries would only rerun the script until the next renewal (X47). */
	int64_t again_ms = s->m->promote.refused_ms + PROMOTE_AGAIN_MS;
	if (s->m->promote.refused_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return plan_done(s, RULE_X47,
			"the supervisor has not allowed the promotion yet, trying again");
	}
	failsafe_deactivate(s);
	promotion_begins(s);
	half_record_note(s);
	s->m->promote.refused_ms = 0;
	s->m->promote.result = TASK_RESULT_NONE;
	struct ha_action *a = plan_task(s, TASK_PROMOTE);
	a->task.timeout_ms = s->set->loop_wait_ms;
	a->task.promote.lsn_limit = race_timeline_end(s);
	a->task.promote.commits_must_wait = sync_promises_at_promotion(s);
	a->task.promote.loses_no_wal = s->m->timeline.has_shutdown_checkpoint;
	/* Warn if the timeline ID in /status is ignored as implausibly high. Each promotion records
	 * its ID there, and the next normally picks a higher one, because pg_rewind and standbys
	 * confuse timelines with the same ID (X80). */
	if (s->c->status_timeline > cluster_known_timeline(s->c))
		plan_note(s, HA_LOG_WARNING,
			"ignoring timeline %lld in /status: it is far higher than all other "
			"timeline IDs rule=X80",
			(long long)s->c->status_timeline);
	if (why == ACT_ACQUIRED)
		return plan_done(s, RULE_G5, "promoted self to leader by acquiring session lock");
	return plan_done(s, RULE_G5, "promoted self to leader because I had the session lock");
}

/* Whether another member may have led since this member requested the leader key. In synchronous
 * mode every leader writes /sync before its first commit, which changes that key's version
 * (X51). */
static bool promise_moved(const struct step *s)
{
	int64_t version = s->c->sync_key_exists ? s->c->sync_version : -1;
	return s->m->leader.race_decided && s->sync != SYNC_OFF &&
	       version != s->m->race.sync_version && !str_eq(s->c->sync_leader, s->v->name);
}

/* Releases the key if this standby holds it without having just won the leader race. The DCS may
 * apply a request for the key long after it was sent, even after the sending worker has exited, and
 * other members may have led in between (X18, S4, S5). */
static bool stray_key(struct step *s)
{
	bool decided = s->m->leader.lock_won && !promise_moved(s);
	/* In maintenance mode, release the key only if another member has led since the race. */
	if (decided || s->primary || (s->paused && !promise_moved(s)) || !s->v->sql->valid)
		return false;
	return release_key(s, RULE_X18,
		"releasing the leader key: the result of the leader race is no longer valid");
}

/* Whether the promotion must be repeated because its trigger file was never created (X70, V1). */
static bool promotion_forgotten(const struct step *s)
{
	return s->v->sql->valid && !s->paused && !s->v->task_promote_committed;
}

static bool act_armed(struct step *s, enum act_why why)
{
	/* Release the key if pre_promote failed, unless PostgreSQL became a primary anyway (S2). */
	if (!s->paused && !s->primary && s->m->promote.result == TASK_RESULT_FALSE) {
		if (switchover_removal_pending(s))
			return true;
		plan_note(s, HA_LOG_WARNING,
			"Releasing the leader key voluntarily because the pre-promote script "
			"failed");
		race_stay_out(s, false);
		s->m->promote.result = TASK_RESULT_NONE;
		return release_key(
			s, RULE_G2, "Promotion cancelled because the pre-promote script failed");
	}
	if (!s->paused && !s->primary && s->m->promote.unable_count >= PROMOTE_TRIES)
		return release_key_unpromotable(s);
	if (stray_key(s))
		return true;
	if (s->primary) {
		race_is_over(s);
		/* Keep PG_ROLE_PROMOTED while pg_control shows that the promotion is unfinished.
		 * s->primary does not prove that it has finished: a server that cannot be queried
		 * counts as a primary as soon as it was asked to promote. */
		if (s->v->role != PG_ROLE_PROMOTED || !still_in_recovery(s))
			plan_set_role(s, PG_ROLE_PRIMARY);
		demotion_forget(s);
		history_step(s);
		return sync_step(s) || leader_end_cycle(s, why);
	}
	if ((s->v->role == PG_ROLE_PRIMARY || s->v->role == PG_ROLE_PROMOTED) &&
		!promotion_forgotten(s))
		return sync_step(s) || leader_end_cycle(s, why);
	if (!s->v->sql->valid)
		return plan_done(s, RULE_X10, "not promoting while PostgreSQL does not answer");
	if (site_superseded(s))
		return release_key_superseded(s);
	if (lapse_polls(s))
		return true;
	/* In maintenance mode no later HA cycle would promote (E1), and the leader race has asked.
	 */
	if (!s->paused && site_awaited(s))
		return true;
	if (promotion_left_to_others(s) || history_comes_first(s))
		return true;
	/* A diverged member must release the leader key before sync_prepromote(), which can remove
	 * all other members from /sync. None of them could then take over. */
	if (race_diverged(s))
		return release_key_diverged(s);
	return sync_prepromote(s) || promote_now(s);
}

/* This member then stays out of the leader race, until the others have written their keys (X360).
 */
bool leader_lapse_polled(struct step *s)
{
	if (!s->has_lock || s->primary || s->v->task != TASK_NONE || !s->v->sql->valid)
		return cycle_again(s);
	const char *successor = lapse_successor(s);
	if (successor == NULL)
		return lapse_waits(s) || cycle_again(s);
	plan_note(s, HA_LOG_WARNING, "%s is a primary, or on a later timeline", successor);
	race_stay_out(s, true);
	return release_key(s, RULE_X361,
		"releasing the leader key instead of promoting: another member has led since this member's lease ended");
}

void promotion_ended(struct step *s, enum ha_task_result result)
{
	struct ha_promote_memory *p = &s->m->promote;
	/* A failed promotion is retried, unless pre_promote refused it (TASK_RESULT_FALSE). */
	p->result = result == TASK_RESULT_FALSE ? TASK_RESULT_FALSE : TASK_RESULT_NONE;
	p->refused_ms =
		result == TASK_RESULT_NONE || result == TASK_RESULT_UNABLE ? s->v->now_ms : 0;
	p->unable_count = result == TASK_RESULT_UNABLE ? p->unable_count + 1 : 0;
	/* Renew the lease before the retry. The supervisor must approve each promotion, and after a
	 * jump of the wall clock it refuses until the lease is renewed (X67). */
	if (p->refused_ms != 0 && s->has_lock)
		plan_add(s, HA_RENEW);
}

void promotion_attempts_forget(struct step *s)
{
	s->m->promote.unable_count = 0;
}

bool act_primary(struct step *s, enum act_why why)
{
	s->m->cycle.act_why = (int)why;
	if (s->paused || s->set->watchdog_mode == WATCHDOG_OFF || s->v->watchdog_armed)
		return act_armed(s, why);
	if (s->set->watchdog_mode == WATCHDOG_AUTOMATIC) {
		plan_add(s, HA_WATCHDOG_ARM); /* A failure is only logged. */
		return act_armed(s, why);
	}
	plan_add(s, HA_WATCHDOG_ARM);
	return plan_await(s, STAGE_WATCHDOG, AWAIT_WATCHDOG, 2000, RULE_G1);
}

bool stage_watchdog(struct step *s)
{
	if (!s->has_lock)
		return cycle_again(s);
	if (s->r->outcome != HA_OUT_OK)
		return no_watchdog(s);
	return act_armed(s, (enum act_why)s->m->cycle.act_why);
}

bool stage_sync(struct step *s)
{
	enum act_why why = (enum act_why)s->m->cycle.act_why;
	bool written = sync_written(s);
	if (!s->has_lock || !s->primary || s->sync == SYNC_OFF || s->v->lock != LOCK_HELD ||
		!s->v->sql->valid)
		return cycle_again(s);
	return (written && sync_continue(s)) || leader_end_cycle(s, why);
}

bool stage_prepromote(struct step *s)
{
	if (!s->has_lock || s->primary || s->v->task != TASK_NONE)
		return cycle_again(s);
	return sync_written(s) ? promote_now(s) : sync_postpones_promotion(s);
}
