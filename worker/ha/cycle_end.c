/* What follows every decision, whichever rule made it: slots, on_start, and the keys that a member
 * keeps up to date (A18, A19). Pure. */
#include "worker/ha/step.h"

/* Is this plan's end a moment at which PostgreSQL answers for itself? (A18) Not before the store
 * was read: on_start would come before A15 could say that this node has to wait. */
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

/* The end of A18. It stops PostgreSQL for a moment, so nothing else may be under way. */
static void copy_slots(struct step *s)
{
	bool replay_paused = s->v->sql->valid && s->v->sql->replay_paused; /* a restart ends that */
	if (s->v->slots_to_copy == 0 || replay_paused || s->v->task != TASK_NONE ||
		plan_has(s, HA_TASK_START) || s->unlocked || s->injected || s->primary ||
		s->has_lock)
		return;
	plan_task(s, TASK_COPY_SLOTS);
	plan_done(s, RULE_A18, "Copying logical slots from the primary");
}

/* Whoever reads /failsafe takes it for the map of a leader that takes writes, so it waits for the
 * promotion. Not for long: nobody stands on the map of the last leader any more (X17), and if this
 * one dies before it has led, those who are missing there would be kept from the race for ever (D9,
 * V1). */
static bool map_waits(struct step *s)
{
	struct ha_memory *m = s->m;
	if (!s->has_lock || s->primary || s->standby)
		m->leader.unpromoted_ms = 0;
	else if (m->leader.unpromoted_ms == 0)
		m->leader.unpromoted_ms = s->v->now_ms;
	return m->leader.unpromoted_ms != 0 &&
	       s->v->now_ms - m->leader.unpromoted_ms < s->set->loop_wait_ms;
}

/* A18, A19 and the writes of E3 that are no renewal. */
bool finish_cycle(struct step *s)
{
	bool leader = s->has_lock && s->v->lock == LOCK_HELD && !plan_has(s, HA_RELEASE);
	bool map_late = map_waits(s);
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
		s->m->failsafe.active_until_ms = 0;
		/* Not while the cluster is being made: /status says that it was complete (X40). */
		bool leads =
			s->pg_there && !s->m->bootstrap.running && s->plan->verdict != VERDICT_DROP;
		/* A promotion that begins now writes it with the number of its timeline (X80), and
		 * two at once would take each other for somebody else's. */
		if (leads && s->v->task == TASK_NONE && !plan_has(s, HA_TASK_START))
			plan_add(s, HA_WRITE_STATUS);
		if (leads && (s->v->task == TASK_NONE || s->v->task == TASK_PROMOTE) && !map_late)
			failsafe_map_step(s);
	}
	/* Where both keys hang on one session, a write of the member key would keep alive the
	 * leader key that is to run out. */
	bool running_out = (s->has_lock || fence_overdue(s)) && s->plan->verdict == VERDICT_DROP &&
			   !plan_has(s, HA_RELEASE);
	if (!running_out)
		plan_add(s, HA_TOUCH_MEMBER);
	return true;
}
