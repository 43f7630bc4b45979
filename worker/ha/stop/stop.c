/* Stops PostgreSQL for pgregentctl stop, and keeps it stopped (X200, X201). Pure. */
#include "worker/ha/stop/stop.h"

#include "worker/ha/postgres/postgres.h"
#include "worker/ha/requests/requests.h"

/* How long a standby waits for the leader's shutdown checkpoint after the leader key is free. A
 * cascading standby may receive it late. */
#define LAST_WAL_MS	 5000
#define LAST_WAL_LOOK_MS 200
#define RELEASE_AGAIN_MS 1000

/* Whether the cluster has a leader again after pgregentctl start. If the start closely follows
 * pgregentctl stop, the former leader may still hold the leader key while it shuts down. So that
 * member counts only if its member key also shows it running as the leader. */
static bool has_leader_again(const struct step *s)
{
	const struct member *leader = cluster_leader_peek(s->c);
	return !s->unlocked &&
	       (!str_eq(s->leader, s->m->stop.leader) ||
		       (member_reports_leading(leader) && str_eq(leader->state, "running")));
}

void stop_remember(struct step *s)
{
	struct ha_stop_memory *stop = &s->m->stop;
	stop->done = s->stopped && s->v->proc == PG_PROC_NONE && s->v->task == TASK_NONE &&
		     !s->v->orphan_job && !s->has_lock;
	if (!s->set->stopped_cluster || !s->unlocked)
		stop->unlocked_ms = 0;
	else if (stop->unlocked_ms == 0)
		stop->unlocked_ms = s->v->now_ms;
	if (s->set->stopped_cluster) {
		memcpy(stop->leader, s->set->stopped_leader, sizeof(stop->leader));
		stop->started_ms = 0;
		stop->resume_tried = false;
	} else if (stop->leader[0] != '\0') {
		if (stop->started_ms == 0)
			stop->started_ms = s->v->now_ms;
		if (has_leader_again(s) && !leader_key_just_won(s))
			stop->leader[0] = '\0';
	}
}

/* Cancels the running task, unless it is a demotion, pg_rewind or crash recovery. An interrupted
 * pg_rewind or crash recovery would have to be repeated. */
static bool end_task(struct step *s)
{
	enum ha_task task = s->v->task;
	if (task != TASK_DEMOTE && task != TASK_REWIND && task != TASK_CRASH_RECOVERY)
		plan_add(s, HA_TASK_CANCEL);
	return rule_task_running(s);
}

/* Delays a standby's stop for up to LAST_WAL_MS, until it has the leader's shutdown checkpoint. The
 * leader writes the LSN at which that record starts to /status (last_lsn). A standby has the record
 * only if its own LSN is greater (X201). */
static bool awaits_last_wal(struct step *s)
{
	if (!s->v->sql->valid || my_position(s) > s->c->last_lsn || s->standby ||
		s->v->now_ms >= s->m->stop.unlocked_ms + LAST_WAL_MS)
		return false;
	plan_wake(s, s->v->now_ms + LAST_WAL_LOOK_MS);
	return plan_done(
		s, RULE_X201, "waiting for the leader's shutdown checkpoint before stopping");
}

static bool stop_postgres(struct step *s)
{
	/* Leave a primary that lacks the leader key to the later HA rules. They either demote it or
	 * reacquire the key. */
	if (s->primary && !s->has_lock)
		return false;
	if (s->set->stopped_cluster && !s->has_lock) {
		if (!s->unlocked)
			return plan_done(
				s, RULE_X201, "waiting until the leader %s has stopped", s->leader);
		if (awaits_last_wal(s))
			return true;
	} else if (wait_not_sync(s) || (s->has_lock && switchover_removal_pending(s))) {
		return true;
	}
	/* Name no candidate to take over, so that the leader key is released only after PostgreSQL
	 * and its walsenders have exited. When the whole cluster stops, the free key is the signal
	 * for the standbys to stop, so an earlier release could cut off their WAL. */
	struct ha_action *a = plan_demote(s, DEMOTE_SHUTDOWN);
	a->task.demote.release_regardless = true;
	return plan_done(s, RULE_X200, "stopping PostgreSQL for pgregentctl stop");
}

static bool release_key(struct step *s)
{
	if (switchover_removal_pending(s))
		return true;
	s->plan->verdict = VERDICT_DROP;
	if (s->v->now_ms >= s->m->demote.release_again_ms) {
		plan_add(s, HA_RELEASE);
		release_waits(s, RELEASE_AGAIN_MS);
	}
	plan_wake(s, s->m->demote.release_again_ms);
	return plan_done(s, RULE_X200, "releasing the leader key for pgregentctl stop");
}

static bool stay_stopped(struct step *s)
{
	/* A start that pgregentctl stop has cancelled must not count as a failed start (A11). */
	start_is_awaited(s, false);
	crash_recovery_forget(s);
	plan_on_stop(s);
	if (s->v->watchdog_armed)
		plan_add(s, HA_WATCHDOG_OFF);
	if (s->v->state != PG_STATE_STOPPED)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_STOPPED;
	if (s->has_lock)
		return release_key(s);
	return plan_done(s, RULE_X200,
		"%s was stopped by pgregentctl stop; pgregentctl start starts it",
		s->set->stopped_cluster ? "the cluster" : "this member");
}

bool rule_stop(struct step *s)
{
	bool busy = s->pg_there || s->v->task != TASK_NONE;
	/* In maintenance mode a user may run PostgreSQL, and the agent does not stop it (S17). */
	if (!s->stopped || s->m->bootstrap.running || (s->paused && busy))
		return false;
	if (s->v->task != TASK_NONE)
		return end_task(s);
	if (s->pg_there)
		return stop_postgres(s);
	return rule_fencing(s) || stay_stopped(s);
}
