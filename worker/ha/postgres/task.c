/* Handles a finished task, and the HA cycle while a task runs or PostgreSQL starts (rules H, I). */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/leader/leader.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/postgres/postgres.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/replica/replica.h"
#include "worker/ha/requests/requests.h"
#include "worker/ha/switchover/switchover.h"
#include "worker/ha/sync/sync.h"

void task_ended(struct step *s)
{
	struct ha_memory *m = s->m;
	enum ha_task_result result = s->v->task_result;
	switch (s->v->task_ended) {
	case TASK_REWIND_CHECK: rewind_check_ended(s, result); break;
	case TASK_REWIND: rewind_ended(s, result); break;
	case TASK_PROMOTE: promotion_ended(s, result); break;
	case TASK_BOOTSTRAP:
	case TASK_BOOTSTRAP_STANDBY_LEADER:
	case TASK_POST_BOOTSTRAP: bootstrap_task_ended(s, result); break;
	case TASK_DEMOTE:
		bootstrap_task_ended(s, result);
		if (m->demote.mode != 0)
			m->demote.ended_ms = s->v->now_ms;
		break;
	case TASK_CLONE:
	case TASK_REINIT:
		rewind_forget(s);
		if (result == TASK_RESULT_TRUE)
			data_replaced(m);
		else if (m->timeline.diverged) /* The data may still be there. */
			rewind_trigger(s);
		if (result == TASK_RESULT_TRUE && s->v->follow_known &&
			str_eq(s->v->following, HA_TARGET_REMOTE))
			history_data_from_remote(s);
		bootstrap_clone_ended(s, result == TASK_RESULT_TRUE);
		break;
	case TASK_RESTART_AFTER_FAILURE:
	case TASK_FOLLOW_AFTER_DEMOTION:
	case TASK_CHANGE_CONNINFO:
		m->postgres.start_failed_ms = result == TASK_RESULT_FALSE ? s->v->now_ms : 0;
		break;
	case TASK_CRASH_RECOVERY: lost_wal_recovery_ended(s); break;
	case TASK_RESTART: restart_ended(s); break;
	default: break;
	}
}

/* If crash recovery exceeds primary_start_timeout, asks whether a member can take over (H1). */
static bool crash_task_late(struct step *s)
{
	if (s->v->task != TASK_CRASH_RECOVERY)
		return false;
	int64_t until_ms =
		s->m->postgres.crash_recovery_started_ms + s->set->primary_start_timeout_ms;
	if (s->v->now_ms < until_ms) {
		plan_wake(s, until_ms);
		return false;
	}
	return successors_poll(s, POLL_CRASH_TASK, false);
}

bool task_crash_polled(struct step *s, bool possible)
{
	if (s->v->task != TASK_CRASH_RECOVERY || !s->has_lock)
		return cycle_again(s);
	if (!possible)
		return plan_task_continues(s);
	if (switchover_removal_pending(s))
		return true;
	plan_note(s, HA_LOG_INFO, "Demoting self because crash recovery is taking too long");
	plan_demote(s, DEMOTE_IMMEDIATE);
	return plan_done(s, RULE_H1, "terminated crash recovery because of startup timeout");
}

/* Handles a running task while this member lacks the leader key. Cancels a promotion that has not
 * been sent to PostgreSQL yet, and stops any server that may accept writes (H3, H4, S3). */
static bool task_without_lock(struct step *s)
{
	enum ha_task task = s->v->task;
	if (task == TASK_PROMOTE && !s->v->task_promote_committed) {
		plan_add(s, HA_TASK_CANCEL);
		return plan_done(s, RULE_H3, "lost leader before promote");
	}
	/* Let these tasks finish: no server runs that could accept writes, and an interrupted
	 * pg_rewind would leave the data directory inconsistent (S9). */
	if (!s->pg_there && (task == TASK_REWIND || task == TASK_CRASH_RECOVERY ||
				    task == TASK_CLONE || task == TASK_REINIT))
		return false;
	bool writes = s->primary || task == TASK_PROMOTE || s->v->role == PG_ROLE_PRIMARY ||
		      s->v->role == PG_ROLE_PROMOTED;
	if (!writes)
		return false;
	if (task == TASK_DEMOTE) {
		/* A clean stop becomes an immediate one only when the key is known to be lost. */
		bool gentle = s->m->demote.mode == DEMOTE_GRACEFUL ||
			      s->m->demote.mode == DEMOTE_CLUSTER ||
			      s->m->demote.mode == DEMOTE_SHUTDOWN;
		if (!gentle || s->v->lock != LOCK_LOST)
			return false;
	}
	plan_note(s, HA_LOG_INFO, "Demoting primary during %s", ha_task_word(task));
	plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
	return plan_done(s, RULE_H4, "lost leader lock during %s", ha_task_word(task));
}

/* Cancels the start task, but leaves PostgreSQL running, if a starting standby needs a different
 * upstream. The upstream cannot be changed while the task waits for the standby to accept
 * connections, and the old upstream may never send enough WAL for that (X77). */
static bool start_outdated(struct step *s)
{
	char target[LIMIT_NAME];
	bool start = s->v->task == TASK_RESTART_AFTER_FAILURE ||
		     s->v->task == TASK_FOLLOW_AFTER_DEMOTION ||
		     s->v->task == TASK_CHANGE_CONNINFO || s->v->task == TASK_CLONE ||
		     s->v->task == TASK_REINIT || s->v->task == TASK_RESTART;
	/* A leader has an upstream only in a standby cluster. */
	if (s->has_lock && !s->standby)
		return false;
	/* The task asks the supervisor to start the postmaster. Cancel only once the postmaster
	 * runs: a task that is cancelled while it awaits the response treats the start as
	 * failed. */
	if (!start || !s->starting || s->v->proc != PG_PROC_RUNNING || s->primary || s->paused ||
		!follow_target(s, target) || str_eq(target, s->v->following) ||
		!target_has_address(s, target))
		return false;
	plan_add(s, HA_TASK_CANCEL);
	return plan_done(s, RULE_X77, "the upstream is now %s: no longer waiting for %s",
		str_eq(target, HA_TARGET_REMOTE) ? "the remote member" : target,
		s->v->following[0] != '\0' ? s->v->following : "nobody");
}

/* Keeps managing synchronous standbys while a stop runs CHECKPOINT and before_stop. That may take
 * minutes, and commits must not hang on a standby that is lost meanwhile (V16). */
static bool sync_before_stop(struct step *s)
{
	leader_key_was_held(s);
	bool stops = s->v->task == TASK_RESTART || s->v->task == TASK_DEMOTE;
	return stops && s->sync != SYNC_OFF && s->v->proc == PG_PROC_RUNNING && !s->starting &&
	       !s->paused && !s->standby && sync_step(s);
}

/* Demotes a starting primary if the cluster has become a standby cluster. Once started, it would
 * accept writes alongside the remote primary (S16). */
static bool start_in_standby_cluster(struct step *s)
{
	bool starts = s->v->task == TASK_START_PRIMARY || s->v->task == TASK_RESTART ||
		      s->v->task == TASK_NONE;
	return starts && s->standby && s->primary && !s->paused &&
	       standby_demote(s, "cannot be a real primary in a standby cluster");
}

bool rule_task_running(struct step *s)
{
	if (s->v->task == TASK_NONE)
		return false;
	switchover_remove_late(s);
	hung_while_stopping(s);
	if (fence_overdue(s) && s->has_lock)
		return plan_done(s, RULE_X4,
			"waiting for the killed PostgreSQL processes to exit; letting the leader "
			"key expire");
	if (rebuild_cancels_start(s))
		return true;
	if (s->has_lock && lease_is_usable(s))
		return crash_task_late(s) || start_in_standby_cluster(s) || start_outdated(s) ||
		       sync_before_stop(s) || plan_task_continues(s);
	if (!s->m->bootstrap.running && !s->paused && task_without_lock(s))
		return true;
	if (start_outdated(s))
		return true;
	if (s->unlocked && !s->m->bootstrap.running)
		plan_note(s, HA_LOG_INFO, "not healthy enough for leader race");
	return plan_done(s, RULE_H5, "%s in progress", ha_task_word(s->v->task));
}

static int64_t start_left_ms(const struct step *s)
{
	int64_t timeout = s->m->postgres.start_timeout_ms > 0 ? s->m->postgres.start_timeout_ms
							      : s->set->primary_start_timeout_ms;
	return s->v->state_since_ms + timeout - s->v->now_ms;
}

static bool still_starting(struct step *s)
{
	int64_t left = start_left_ms(s);
	plan_wake(s, s->v->now_ms + left);
	return plan_done(s, RULE_I5, "PostgreSQL is still starting up, %d seconds until timeout",
		(int)((left + 500) / 1000));
}

static bool start_timed_out(struct step *s)
{
	/* The candidate named in /failover cannot take over. Delete /failover, so that the next
	 * poll includes the other members. */
	if (failover_request_is_open(s) && s->c->failover_candidate[0] != '\0')
		failover_request_refuse(s);
	return plan_done(s, RULE_I4,
		"primary start has timed out, but continuing to wait because failover is not "
		"possible");
}

bool starting_polled(struct step *s, enum poll_use use, bool possible)
{
	if (!s->starting || !s->has_lock || s->paused || s->v->task != TASK_NONE)
		return cycle_again(s);
	if (use == POLL_START_TIMEOUT) {
		if (!possible)
			return start_timed_out(s);
		if (switchover_removal_pending(s))
			return true;
		plan_note(
			s, HA_LOG_INFO, "Demoting self because primary startup is taking too long");
		plan_demote(s, DEMOTE_IMMEDIATE);
		return plan_done(s, RULE_I3, "stopped PostgreSQL because of startup timeout");
	}
	if (possible && s->c->failover_present)
		return leader_switchover_polled(s, true);
	if (s->c->failover_present)
		plan_add(s, HA_CLEAR_FAILOVER)->cas.version = s->c->failover_version;
	return still_starting(s);
}

bool rule_starting(struct step *s)
{
	if (!s->starting) {
		s->m->postgres.start_timeout_ms = 0;
		return false;
	}
	if (s->paused) {
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_RUNNING;
		s->starting = false;
		return false;
	}
	if (!s->has_lock) {
		plan_note(s, HA_LOG_INFO, "Still starting up as a standby.");
		return false;
	}
	if (start_in_standby_cluster(s))
		return true;
	follow_while_starting(s);
	if (start_left_ms(s) <= 0)
		return successors_poll(s, POLL_START_TIMEOUT, false) || start_timed_out(s);
	return switchover_begin(s, POLL_SWITCHOVER_START) || still_starting(s);
}
