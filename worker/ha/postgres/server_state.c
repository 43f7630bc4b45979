/* The rules for a postmaster that is absent, being fenced, or has not responded yet. */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/postgres/postgres.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/requests/requests.h"

/* Checks the outcome of the last start. A leader whose start has failed releases the key (A11). */
bool rule_recovered(struct step *s)
{
	if (!s->m->postgres.recovering)
		return false;
	bool rewinding = rewind_is_pending(s);
	bool failed = !rewinding && !s->pg_there && s->v->proc != PG_PROC_FENCING;
	if (failed && s->has_lock && switchover_removal_pending(s))
		return true;
	s->m->postgres.recovering = false;
	if (failed) {
		plan_add(s, HA_WATCHDOG_OFF);
		if (!s->has_lock)
			return plan_done(s, RULE_A11, "failed to start postgres");
		if (s->v->role == PG_ROLE_PRIMARY || s->v->role == PG_ROLE_STANDBY_LEADER) {
			plan_set_role(s, PG_ROLE_DEMOTED);
			struct ha_action *a = plan_add(s, HA_CALLBACK);
			a->callback.which = CB_ON_ROLE_CHANGE;
			a->callback.role = PG_ROLE_DEMOTED;
		}
		plan_release(s);
		return plan_done(s, RULE_A11,
			"removed leader key after trying and failing to start postgres");
	}
	crash_recovery_forget(s);
	if (s->m->rewind.state == REWIND_SUCCESS)
		rewind_forget(s);
	return false;
}

void fencing_remember(struct step *s)
{
	if (s->v->proc != PG_PROC_FENCING) {
		s->m->postgres.fencing_ms = 0;
	} else if (s->m->postgres.fencing_ms == 0) {
		s->m->postgres.fencing_ms = s->v->now_ms;
		if (s->has_lock)
			/* Renew now: the supervisor may discard the lease when it fences (X67). */
			plan_add(s, HA_RENEW);
	}
}

/* Runs the on_stop callback after fencing, or after an immediate shutdown that no task ordered
 * (tasks run on_stop themselves). It must not be missed: it may remove a virtual IP address. */
void on_stop_callback_remember(struct step *s)
{
	const struct ha_view *v = s->v;
	struct ha_postgres_memory *p = &s->m->postgres;
	if (s->pg_there && v->role != PG_ROLE_UNINITIALIZED)
		p->ran_as = v->role;
	bool ordered = p->stop_ordered_ms != 0 && p->stop_generation == v->generation;
	bool fenced = v->proc == PG_PROC_NONE && v->exit_class == EXIT_CLASS_FENCED;
	if (v->task != TASK_NONE || s->m->bootstrap.running)
		return;
	/* A new worker cannot tell whether on_stop has run, and runs it again to be safe. */
	if (fenced && !v->callbacks_called) {
		struct ha_action *a = plan_add(s, HA_CALLBACK);
		a->callback.which = CB_ON_STOP;
		a->callback.role = PG_ROLE_PRIMARY;
	} else if (fenced || ordered) {
		plan_on_stop(s);
	}
}

/* Until fencing has confirmed the exit of all processes, no postmaster may start (X4). */
bool rule_fencing(struct step *s)
{
	if (s->v->proc != PG_PROC_FENCING)
		return false;
	return plan_done(s, RULE_X4, "waiting for the killed PostgreSQL processes to exit");
}

/* In maintenance mode PostgreSQL is started only to finish a manual switchover, a rewind or a
 * requested restart (A16). */
static bool pause_not_running(struct step *s)
{
	if (s->m->demote.mode != 0 && s->m->demote.mode != DEMOTE_SHUTDOWN)
		return false;
	if (restart_while_down(s))
		return true;
	if (s->v->state != PG_STATE_STOPPED)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_STOPPED;
	if (s->has_lock) {
		plan_release(s);
		return plan_done(
			s, RULE_A16, "removed leader lock because postgres is not running");
	}
	bool rewinding = rewind_is_pending(s);
	if (s->m->rewind.state == REWIND_SUCCESS || rewinding)
		return false;
	if (s->unlocked)
		return plan_stuck(s, RULE_A16,
			"postgres is not running, and a paused cluster without a leader elects none: 'pgregentctl resume' ends the pause and brings it back");
	return plan_done(s, RULE_A16, "postgres is not running");
}

bool rule_not_running(struct step *s)
{
	if (s->pg_there)
		return false;
	if (promotion_stopped(s))
		return true;
	if (s->paused && pause_not_running(s))
		return true;
	if (s->v->state == PG_STATE_RUNNING || s->v->state == PG_STATE_STARTING)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_CRASHED;
	return rule_rewind_interrupted(s) || rule_after_demotion(s) || rule_adopted(s) ||
	       rule_crashed(s);
}

/* Waits until the first query to a postmaster has succeeded or failed, because the server's role is
 * unknown until then. After a failed query, the last known role applies (X8). */
bool rule_facts_unknown(struct step *s)
{
	if (s->v->sql->valid || s->v->sql->failed_since_ms != 0)
		return false;
	return plan_done(s, RULE_X8, "waiting for the first response from PostgreSQL");
}
