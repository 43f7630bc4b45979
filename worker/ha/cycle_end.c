/* Adds the routine work at the end of every HA cycle: slot maintenance, the on_start callback, and
 * the writes of /status, /failsafe and the member key (A18, A19, E3). */
#include "worker/ha/cycle_end.h"
#include "worker/ha/failsafe/failsafe.h"
#include "worker/ha/slots/copy_turn.h"

/* Whether slot maintenance and the on_start callback may run (A18). Both wait until the DCS has
 * been read, because a replica's agent exits if it finds no /initialize there (A15). */
static bool slots_may_run(const struct step *s)
{
	if (!s->v->c_fresh || !s->pg_there || s->starting || s->m->bootstrap.running ||
		stop_is_ordered(s) || s->v->store == STORE_FAILING || !s->v->sql->valid)
		return false;
	if (s->v->task != TASK_NONE && s->v->task != TASK_PROMOTE)
		return false;
	for (unsigned i = 0; i < s->plan->count; i++) {
		const struct ha_action *a = &s->plan->actions[i];
		if (a->kind == HA_EXIT || a->kind == HA_SHUTDOWN_DONE ||
			(a->kind == HA_TASK_START && a->task.kind != TASK_PROMOTE))
			return false;
	}
	return true;
}

static bool plan_has(const struct step *s, enum ha_action_kind kind)
{
	for (unsigned i = 0; i < s->plan->count; i++) {
		if (s->plan->actions[i].kind == kind)
			return true;
	}
	return false;
}

/* Starts copying logical slots from the primary, which restarts PostgreSQL (A18). */
static void copy_slots(struct step *s)
{
	bool replay_paused =
		s->v->sql->valid && s->v->sql->replay_paused; /* A restart would resume replay. */
	bool due = s->v->slots_to_copy > 0 && !replay_paused && s->v->task == TASK_NONE &&
		   !plan_has(s, HA_TASK_START) && !s->unlocked && !s->injected && !s->primary &&
		   !s->has_lock;
	if (slot_copy_waits(s, due) || !due)
		return;
	plan_task(s, TASK_COPY_SLOTS);
	plan_done(s, RULE_A18, "Copying logical slots from the primary");
}

/* Whether a new leader postpones writing the member list to /failsafe until it is promoted. A
 * script may poll GET /failsafe and use the leader as soon as the new list appears. Without the
 * delay, that script would find PostgreSQL still in recovery. */
static bool map_waits(struct step *s)
{
	struct ha_memory *m = s->m;
	if (!s->has_lock || s->primary || s->standby)
		m->leader.unpromoted_ms = 0;
	else if (m->leader.unpromoted_ms == 0)
		m->leader.unpromoted_ms = s->v->now_ms;
	/* Limit the delay. Only members in /failsafe may lead, so if this leader died before the
	 * write, a member missing from the old list could never take over (D9, V1). */
	return m->leader.unpromoted_ms != 0 &&
	       s->v->now_ms - m->leader.unpromoted_ms < s->set->loop_wait_ms;
}

/* After a failed base backup the directory is empty, and a file there would prevent the next one.
 */
static bool own_wal_file_is_due(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	return s->m->stray.older_data && f->valid && f->control.valid && !f->own_wal &&
	       s->v->task == TASK_NONE && !plan_has(s, HA_TASK_START);
}

bool finish_cycle(struct step *s)
{
	bool leader = s->has_lock && s->v->lock == LOCK_HELD && !plan_has(s, HA_RELEASE);
	bool map_late = map_waits(s);
	if (s->m->stray.own_wal_refuted)
		plan_add(s, HA_CLEAR_OWN_WAL);
	else if (own_wal_file_is_due(s))
		plan_add(s, HA_NOTE_OWN_WAL);
	if (slots_may_run(s)) {
		plan_add(s, HA_SYNC_SLOTS);
		if (!s->v->callbacks_called && !plan_has(s, HA_CALLBACK)) {
			if (!s->primary && s->v->task != TASK_PROMOTE)
				rewind_trigger(s);
			struct ha_action *a = plan_add(s, HA_CALLBACK);
			a->callback.which = CB_ON_START;
			a->callback.role = s->v->role;
		}
		copy_slots(s);
	}
	if (s->v->store == STORE_FAILING || !s->v->c_fresh)
		return true;
	if (leader) {
		failsafe_deactivate(s);
		/* Do not write /status during a bootstrap: once that key exists, the bootstrap
		 * counts as complete (X40). */
		bool leads =
			s->pg_there && !s->m->bootstrap.running && s->plan->verdict != VERDICT_DROP;
		/* Do not write /status while a task runs. The promotion task writes that key
		 * itself, and the two writes would conflict (X80). */
		if (leads && s->v->task == TASK_NONE && !plan_has(s, HA_TASK_START))
			plan_add(s, HA_WRITE_STATUS);
		if (leads && (s->v->task == TASK_NONE || s->v->task == TASK_PROMOTE) && !map_late)
			failsafe_map_step(s);
	}
	/* Do not write the member key while the leader key is being left to expire. If both keys
	 * share one DCS session, the write would renew the leader key too. */
	bool running_out = (s->has_lock || fence_overdue(s)) && s->plan->verdict == VERDICT_DROP &&
			   !plan_has(s, HA_RELEASE);
	if (!running_out)
		plan_add(s, HA_TOUCH_MEMBER);
	return true;
}
