/* Builds the plan of an HA cycle: its actions, its log lines, and whether it awaits a response. */
#include <stdarg.h>
#include <stdio.h>

#include "worker/ha/base/base.h"

struct ha_action *plan_add(struct step *s, enum ha_action_kind kind)
{
	INVARIANT(s->plan->count < LIMIT_PLAN_ACTIONS);
	struct ha_action *a = &s->plan->actions[s->plan->count++];
	memset(a, 0, sizeof(*a));
	a->kind = kind;
	a->name_first = (uint16_t)s->plan->name_count;
	return a;
}

/* Adds a member name to an action. Add all names of one action before those of the next. */
bool plan_name(struct step *s, struct ha_action *a, const char *name)
{
	unsigned max = sizeof(s->plan->names) / sizeof(s->plan->names[0]);
	if (s->plan->name_count >= max)
		return false;
	INVARIANT(a->name_first + a->name_count == s->plan->name_count);
	if (!str_copy(s->plan->names[s->plan->name_count], LIMIT_NAME, name))
		return false;
	s->plan->name_count++;
	a->name_count++;
	return true;
}

static void print_cut(char *dst, size_t size, const char *fmt, va_list ap)
{
	if (vsnprintf(dst, size, fmt, ap) < 0)
		dst[0] = '\0';
}

void plan_note(struct step *s, int level, const char *fmt, ...)
{
	unsigned max = sizeof(s->plan->notes) / sizeof(s->plan->notes[0]);
	/* If notes[] is full, replace its last log line, because the newest reports the outcome. */
	if (s->plan->note_count >= max)
		s->plan->note_count = max - 1;
	va_list ap;
	va_start(ap, fmt);
	print_cut(s->plan->notes[s->plan->note_count], sizeof(s->plan->notes[0]), fmt, ap);
	va_end(ap);
	s->plan->note_level[s->plan->note_count++] = level;
}

bool plan_done(struct step *s, enum rule rule, const char *fmt, ...)
{
	char text[400];
	va_list ap;
	va_start(ap, fmt);
	print_cut(text, sizeof(text), fmt, ap);
	va_end(ap);
	bool fits = str_copy(s->plan->rule, sizeof(s->plan->rule), rule_name(rule));
	INVARIANT(fits);
	fits = str_format(s->plan->reason, sizeof(s->plan->reason), "%s%s rule=%s",
		s->paused ? "PAUSE: " : "", text, rule_name(rule));
	INVARIANT(fits);
	if (s->plan->log_level == 0)
		s->plan->log_level = HA_LOG_INFO;
	s->plan->await = AWAIT_NONE;
	s->m->cycle.stage = STAGE_START;
	s->m->cycle.stage_count = 0;
	s->m->cycle.awaiting = AWAIT_NONE;
	return true;
}

bool plan_stuck(struct step *s, enum rule rule, const char *fmt, ...)
{
	char text[400];
	va_list ap;
	va_start(ap, fmt);
	print_cut(text, sizeof(text), fmt, ap);
	va_end(ap);
	s->plan->waits = true;
	return plan_done(s, rule, "%s", text);
}

bool plan_await(
	struct step *s, enum ha_stage stage, enum ha_await await, int64_t wait_ms, enum rule rule)
{
	s->m->cycle.stage = (uint16_t)stage;
	s->m->cycle.stage_count++;
	s->m->cycle.awaiting = await;
	s->m->cycle.await_deadline_ms = s->v->now_ms + wait_ms;
	s->m->cycle.began.pg_there = s->pg_there;
	s->m->cycle.began.generation = s->v->generation;
	s->m->cycle.began.lock_lost = s->v->lock == LOCK_LOST;
	s->m->cycle.began.store_failing = s->v->store == STORE_FAILING;
	s->m->cycle.began.paused = s->paused;
	s->m->cycle.began.stopped = s->stopped;
	bool fits = str_copy(s->plan->rule, sizeof(s->plan->rule), rule_name(rule));
	INVARIANT(fits);
	s->plan->await = await;
	s->plan->await_deadline_ms = s->m->cycle.await_deadline_ms;
	return true;
}

bool plan_reread(struct step *s, enum ha_stage stage, enum rule rule)
{
	plan_add(s, HA_REREAD);
	return plan_await(s, stage, AWAIT_REREAD, s->set->retry_timeout_ms, rule);
}

/* Discards the current stage, so that ha_step() runs the table of rules from the top. */
bool cycle_again(struct step *s)
{
	s->again = true;
	return true;
}

bool plan_requested_reinit(struct step *s)
{
	return s->v->request.reinit && plan_reread(s, STAGE_REINIT, RULE_O);
}

struct ha_action *plan_task(struct step *s, enum ha_task task)
{
	struct ha_action *a = plan_add(s, HA_TASK_START);
	a->task.kind = task;
	return a;
}

struct ha_follow *plan_follow(struct step *s, bool restart)
{
	if (restart)
		return &plan_task(s, TASK_CHANGE_CONNINFO)->task.start;
	return &plan_add(s, HA_FOLLOW_RELOAD)->follow;
}

struct ha_action *plan_demote(struct step *s, enum ha_demote_mode mode)
{
	struct ha_action *a = plan_task(s, TASK_DEMOTE);
	a->task.demote.mode = mode;
	a->task.force = mode != DEMOTE_GRACEFUL && mode != DEMOTE_CLUSTER;
	s->m->demote.mode = mode;
	s->m->demote.ended_ms = 0;
	s->m->demote.for_failover = failover_is_manual(s);
	bool fits = str_copy(s->m->demote.candidate, LIMIT_NAME, s->c->failover_candidate);
	INVARIANT(fits);
	if (mode != DEMOTE_SHUTDOWN)
		rewind_trigger(s);
	/* Renew the lease during the stop, unless the key is lost or the DCS is unreachable. */
	bool renew = mode != DEMOTE_OFFLINE && mode != DEMOTE_IMMEDIATE_NOLOCK && s->has_lock;
	plan_hold_key(s, renew);
	return a;
}

void plan_hold_key(struct step *s, bool hold)
{
	s->plan->verdict = hold && !s->key_must_expire ? VERDICT_HOLD : VERDICT_DROP;
}

void plan_release(struct step *s)
{
	plan_add(s, HA_RELEASE);
	s->plan->verdict = VERDICT_DROP;
}

void plan_wake(struct step *s, int64_t at_ms)
{
	if (s->plan->next_run_ms == 0 || at_ms < s->plan->next_run_ms)
		s->plan->next_run_ms = at_ms;
}

void plan_set_role(struct step *s, enum pg_role role)
{
	if (s->v->role == role)
		return;
	plan_add(s, HA_SET_ROLE)->set_role.role = role;
}

void plan_stop_at_once(struct step *s)
{
	if (stop_is_ordered(s))
		return;
	struct ha_action *a = plan_add(s, HA_STOP_PG);
	a->stop.mode = PG_STOP_IMMEDIATE;
	a->stop.timeout_ms = s->set->retry_timeout_ms;
	s->m->postgres.stop_generation = s->v->generation;
	s->m->postgres.stop_ordered_ms = s->v->now_ms;
}

void plan_on_stop(struct step *s)
{
	enum pg_role role = s->m->postgres.ran_as;
	if (s->v->proc != PG_PROC_NONE || role == PG_ROLE_UNINITIALIZED)
		return;
	s->m->postgres.ran_as = PG_ROLE_UNINITIALIZED;
	if (!s->v->callbacks_called || s->v->on_stop_called)
		return;
	struct ha_action *a = plan_add(s, HA_CALLBACK);
	a->callback.which = CB_ON_STOP;
	a->callback.role = role;
}

bool plan_task_continues(struct step *s)
{
	return plan_done(s, RULE_H2, "updated leader lock during %s", ha_task_word(s->v->task));
}

/* Ends the HA cycle and returns true if a start of PostgreSQL failed less than one loop_wait ago.
 * This keeps the start from being retried in a tight loop (X78). */
bool start_failed_lately(struct step *s)
{
	int64_t again_ms = s->m->postgres.start_failed_ms + s->set->loop_wait_ms;
	if (s->m->postgres.start_failed_ms == 0 || s->v->now_ms >= again_ms)
		return false;
	plan_wake(s, again_ms);
	return plan_done(s, RULE_X78, "failed to start postgres, trying again in %d seconds",
		(int)((again_ms - s->v->now_ms + 999) / 1000));
}
