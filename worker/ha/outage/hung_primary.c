/* Kills a PostgreSQL that hangs. pulse.c decides whether it hangs or is only slow (X90, X91). */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/outage/outage.h"

#define ASK_AGAIN_MS 2000 /* interval between polls for a member that can take over */

static bool may_step_down(const struct step *s)
{
	const struct ha_view *v = s->v;
	return v->hung && s->primary && !s->standby && !s->paused && !s->m->bootstrap.running &&
	       s->has_lock && v->lock == LOCK_HELD && v->proc == PG_PROC_RUNNING &&
	       v->task == TASK_NONE;
}

/* Polls for a member that could win the leader race. Without such a member the hung primary is not
 * killed: that would gain nothing, and an operator may still revive it (X90). */
bool rule_hung(struct step *s)
{
	struct ha_memory *m = s->m;
	if (!may_step_down(s)) {
		m->stall.hung_asked_ms = 0;
		return false;
	}
	bool asked =
		m->stall.hung_asked_ms != 0 && s->v->now_ms < m->stall.hung_asked_ms + ASK_AGAIN_MS;
	if (!asked)
		m->stall.hung_asked_ms = s->v->now_ms;
	plan_wake(s, m->stall.hung_asked_ms + ASK_AGAIN_MS);
	return !asked && successors_poll(s, POLL_HUNG, false);
}

/* Kills the hung primary if the poll found a successor; a frozen process would ignore a shutdown
 * signal. The leader key is released only after all PostgreSQL processes have exited (S2). */
bool hung_polled(struct step *s, bool possible)
{
	if (!possible || !may_step_down(s)) {
		/* Count ASK_AGAIN_MS from the end of the poll, which may have been slow. */
		s->m->stall.hung_asked_ms = s->v->now_ms;
		return cycle_again(s);
	}
	if (switchover_removal_pending(s))
		return true;
	plan_demote(s, DEMOTE_IMMEDIATE)->task.demote.kill = true;
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X90,
		"PostgreSQL hangs: it has been unresponsive and idle for %d seconds; killing it so that another member takes over",
		(int)((s->v->now_ms - s->v->silent_since_ms + 500) / 1000));
}

/* Kills a hung server during a restart or demotion, because its shutdown would never finish. The
 * task then continues (X91). */
void hung_while_stopping(struct step *s)
{
	enum ha_task task = s->v->task;
	bool stops = task == TASK_RESTART || task == TASK_DEMOTE;
	/* Also kill a server that is not stopping yet: the CHECKPOINT before a stop hangs too. */
	bool before = s->v->proc == PG_PROC_RUNNING && !s->starting;
	if (!s->v->hung || !stops || (s->v->proc != PG_PROC_STOPPING && !before) || s->paused)
		return;
	plan_note(s, HA_LOG_ERROR, "PostgreSQL hangs during shutdown: killing it rule=X91");
	plan_add(s, HA_FENCE);
}
