/* A primary whose PostgreSQL is hung (V12): it holds the key, answers nobody, and
 * will not go on by itself. Whether it is hung, and not slow, is decided in pulse.c. Pure. */
#include "worker/ha/step.h"

#define ASK_AGAIN_MS 2000 /* somebody who can take over may appear at any moment */

static bool may_step_down(const struct step *s)
{
	const struct ha_view *v = s->v;
	return v->hung && s->primary && !s->standby && !s->paused && !s->m->bootstrap.running &&
	       s->has_lock && v->lock == LOCK_HELD && v->proc == PG_PROC_RUNNING &&
	       v->task == TASK_NONE;
}

/* X90: it gives way, but only to somebody who could win the race: an outage that nobody would end
 * is none that a kill makes better, and what sleeps may still be woken by hand. */
bool rule_hung(struct step *s)
{
	struct ha_memory *m = s->m;
	if (!may_step_down(s)) {
		m->leader.hung_asked_ms = 0;
		return false;
	}
	bool asked = m->leader.hung_asked_ms != 0 &&
		     s->v->now_ms < m->leader.hung_asked_ms + ASK_AGAIN_MS;
	if (!asked)
		m->leader.hung_asked_ms = s->v->now_ms;
	plan_wake(s, m->leader.hung_asked_ms + ASK_AGAIN_MS);
	return !asked && failover_ask(s, POLL_HUNG, false);
}

/* S2: the key goes after the proof that nothing of PostgreSQL is left, which the task waits for. A
 * signal to stop would wait in a stopped process for ever; SIGKILL does not. */
bool hung_polled(struct step *s, bool possible)
{
	if (!possible || !may_step_down(s)) {
		/* The answers may have taken as long as the next question waits: this decision is
		 * not the one that asks it. */
		s->m->leader.hung_asked_ms = s->v->now_ms;
		return cycle_run(s);
	}
	if (handover_void(s))
		return true;
	plan_demote(s, DEMOTE_IMMEDIATE)->task.demote.kill = true;
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X90,
		"PostgreSQL hangs: it has been unresponsive and idle for %d seconds; killing it so "
		"that another member takes over",
		(int)((s->v->now_ms - s->v->silent_since_ms + 500) / 1000));
}

/* X91: a stop that was asked of a hung server never ends, and with it the restart or the switchover
 * that it is for. Killed, it is over at once, and the task goes on from there. */
void hung_while_stopping(struct step *s)
{
	enum ha_task task = s->v->task;
	bool stops = task == TASK_RESTART || task == TASK_DEMOTE;
	/* The CHECKPOINT before the stop hangs as well. */
	bool before = s->v->proc == PG_PROC_RUNNING && !s->starting;
	if (!s->v->hung || !stops || (s->v->proc != PG_PROC_STOPPING && !before) || s->paused)
		return;
	plan_note(s, HA_LOG_ERROR, "PostgreSQL hangs during shutdown: killing it rule=X91");
	plan_add(s, HA_FENCE);
}
