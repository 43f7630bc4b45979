/* Plans waits, retries, stops and leader key changes for restores and major upgrades. Pure. */
#include "worker/ha/cluster_ops/driver.h"

#include "common/core/utf8.h"
#include "worker/ha/sync/sync.h"

void op_enter(struct step *s, const struct op_kind *kind, const struct op_steps *steps)
{
	s->op = kind;
	s->op_steps = steps;
}

enum step_outcome op_outcome(const struct step *s, unsigned step)
{
	return s->op_steps->of[step].outcome;
}

bool op_gave_up(const struct step *s, unsigned step, int64_t patience_ms)
{
	const struct op_step_record *r = &s->op_steps->of[step];
	return r->outcome == STEP_FAILED ||
	       (r->outcome == STEP_TRY_AGAIN && s->v->now_ms - r->first_ms >= patience_ms);
}

bool op_phase_older(const struct step *s, int64_t ms)
{
	return s->v->now_ms - s->op_steps->phase_since_ms >= ms;
}

bool op_waits(struct step *s, enum rule rule, const char *what)
{
	bool old = op_phase_older(s, OP_LOOK_SOON_FOR_MS);
	plan_wake(s, s->v->now_ms + (old ? OP_LOOK_MS : OP_LOOK_SOON_MS));
	return plan_done(s, rule, "%s: %s", s->op->name, what);
}

void op_set_phase(struct step *s, unsigned phase, const char *reason)
{
	struct ha_action *a = plan_add(s, s->op->phase_action);
	a->op.phase = phase;
	utf8_copy(a->op.reason, sizeof(a->op.reason), reason);
	plan_wake(s, s->v->now_ms + OP_LOOK_MS);
}

static bool pauses_after_failure(struct step *s, unsigned step)
{
	const struct op_step_record *r = &s->op_steps->of[step];
	int64_t retry_ms = s->op->steps[step].retry_ms;
	int64_t again_ms = r->ended_ms + (retry_ms != 0 ? retry_ms : OP_LOOK_MS);
	if (r->outcome == STEP_NOT_RUN || r->outcome == STEP_OK || s->v->now_ms >= again_ms)
		return false;
	plan_wake(s, again_ms);
	return true;
}

bool op_run(struct step *s, unsigned step, enum rule rule, const char *what)
{
	if (pauses_after_failure(s, step))
		return plan_stuck(s, rule, "%s: %s failed, trying again: %s", s->op->name, what,
			s->op_steps->error);
	plan_task(s, s->op->task)->task.op_step = step;
	return plan_done(s, rule, "%s: %s", s->op->name, what);
}

void op_run_beside(struct step *s, unsigned step)
{
	bool open = op_outcome(s, step) == STEP_NOT_RUN || op_outcome(s, step) == STEP_TRY_AGAIN;
	if (open && !pauses_after_failure(s, step))
		plan_add(s, s->op->job_action)->op.step = step;
}

bool op_step_aside(struct step *s, enum rule rule, bool release)
{
	if (s->v->task != TASK_NONE)
		plan_add(s, HA_TASK_CANCEL);
	if (s->v->task != TASK_NONE || s->v->proc == PG_PROC_FENCING || s->v->orphan_job)
		return op_waits(s, rule, "waiting for the previous operation to end");
	if (s->pg_there)
		return op_run(s, s->op->stop_step, rule, "stopping PostgreSQL");
	if (!release || !s->has_lock)
		return false;
	s->plan->verdict = VERDICT_DROP;
	if (s->v->now_ms < s->m->demote.release_again_ms)
		return op_waits(
			s, rule, "waiting for the DCS to confirm the release of the leader key");
	release_waits(s, OP_LOOK_MS);
	plan_add(s, HA_WATCHDOG_OFF);
	plan_add(s, HA_RELEASE);
	return plan_done(s, rule, "%s: released the leader key", s->op->name);
}

bool op_needs_leader_key(struct step *s, enum rule rule, bool may_take)
{
	if (s->has_lock && s->v->lock == LOCK_HELD)
		return false;
	if (!s->unlocked || s->v->store == STORE_FAILING || !may_take)
		return op_waits(s, rule, "waiting for the leader key");
	s->m->cycle.op_rule = rule;
	plan_add(s, HA_ACQUIRE);
	return plan_await(s, STAGE_OP_ACQUIRE, AWAIT_DCS, s->set->retry_timeout_ms, rule);
}

bool stage_op_acquire(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK)
		return cycle_again(s);
	plan_wake(s, s->v->now_ms + OP_LOOK_MS);
	return plan_done(s, (enum rule)s->m->cycle.op_rule,
		"could not acquire the leader key, trying again");
}

void op_forget_data(struct step *s)
{
	old_data_forget(s);
	sync_forget_standbys(s);
}

void op_lead_other_data(struct step *s)
{
	op_forget_data(s);
	leader_key_won(s, true);
	race_is_over(s);
	bool strict = s->set->sync_strict;
	if (s->sync != SYNC_OFF)
		plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){ .managed = true,
			.quorum = strict && s->sync == SYNC_QUORUM,
			.n = strict,
			.placeholder = strict };
}

/* Records which operation stopped the primary: a restore or a major upgrade. A finished operation
 * keeps its DCS key, so its rules still run and call op_resume_primary(). They must not restart a
 * primary that the other operation has stopped. */
void op_keeps_primary_stopped(struct step *s)
{
	s->m->leader.stopped_by = s->op->task;
}

void op_remember(struct step *s)
{
	if (!s->has_lock || (s->pg_there && !s->v->pg_upgrade.runs && s->v->task == TASK_NONE))
		s->m->leader.stopped_by = TASK_NONE;
}

/* Restarts the primary even in maintenance mode, because the agent stopped it, not a user. If the
 * leader key was lost meanwhile, the ordinary rules start a standby for the leader race. */
bool op_resume_primary(struct step *s, enum rule rule)
{
	const struct pg_files *f = s->v->files;
	if (s->m->leader.stopped_by != s->op->task || s->pg_there ||
		s->v->proc == PG_PROC_FENCING || s->v->task != TASK_NONE || s->v->orphan_job ||
		s->v->lock != LOCK_HELD || !s->has_lock || !f->valid || !f->control.valid ||
		f->standby_signal || f->recovery_signal || site_superseded(s))
		return false;
	if (site_awaited(s))
		return true;
	s->m->leader.stopped_by = TASK_NONE;
	start_is_awaited(s, true);
	sync_start_strict(s);
	struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
	a->task.start.role = PG_ROLE_PRIMARY;
	a->task.timeout_ms = s->set->primary_start_timeout_ms;
	return plan_done(s, rule, "%s: starting PostgreSQL %d", s->op->name, (int)f->major);
}
