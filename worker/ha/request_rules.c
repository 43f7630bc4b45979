/* What people and schedules ask of this node: the end of the agent (1.15), restart (N),
 * reinitialise (O). Pure. */
#include "worker/ha/step.h"

#include <inttypes.h>

/* ---- schedules ---- */

/* Wall time as text; civil calendar from days, without the C library's time zones. */
void iso_time(int64_t wall_us, char out[static 40])
{
	int64_t sec = wall_us / 1000000, days = sec / 86400, rest = sec % 86400;
	int64_t z = days + 719468, era = z / 146097, doe = z - era * 146097;
	int64_t yoe = (doe - doe / 1460 + doe / 36524 - doe / 146096) / 365;
	int64_t doy = doe - (365 * yoe + yoe / 4 - yoe / 100), mp = (5 * doy + 2) / 153;
	int64_t month = mp < 10 ? mp + 3 : mp - 9, year = yoe + era * 400 + (month <= 2);
	bool fits = str_format(out, 40, "%04d-%02d-%02dT%02d:%02d:%02d+00:00", (int)year,
		(int)month, (int)(doy - (153 * mp + 2) / 5 + 1), (int)(rest / 3600),
		(int)(rest / 60 % 60), (int)(rest % 60));
	INVARIANT(fits);
}

/* A timer is armed where Patroni sleeps inside its cycle. */
enum due schedule_due(struct step *s, const char *what, int64_t at_wall_us, bool bad)
{
	if (s->paused)
		return DUE_NO;
	if (bad || at_wall_us <= 0) {
		plan_note(s, HA_LOG_WARNING, "Incorrect value of scheduled_at for %s", what);
		return DUE_STALE;
	}
	char at[40];
	iso_time(at_wall_us, at);
	int64_t delta_ms = (at_wall_us - s->v->wall_us) / 1000;
	if (delta_ms > s->set->loop_wait_ms) {
		plan_note(s, HA_LOG_INFO, "Awaiting %s at %s (in %" PRId64 " seconds)", what, at,
			delta_ms / 1000);
		return DUE_NO;
	}
	if (delta_ms < -(s->set->loop_wait_ms + s->set->loop_wait_ms / 2) / 1000 * 1000) {
		plan_note(s, HA_LOG_WARNING, "Found a stale %s value, cleaning up: %s", what, at);
		return DUE_STALE;
	}
	if (delta_ms > 0) {
		plan_wake(s, s->v->now_ms + delta_ms);
		return DUE_NO;
	}
	plan_note(s, HA_LOG_INFO, "Manual scheduled %s at %s", what, at);
	return DUE_NOW;
}

/* ---- not while it is a synchronous standby ---- */

bool ha_effective_nosync(const struct ha_view *view, const struct ha_memory *memory)
{
	return view->set->tags.nosync || memory->request.nosync_until_ms != 0;
}

/* A synchronous standby that stops holds up commits; first it asks not to be one. Bounded, and
 * never a reason not to stop. */
bool wait_not_sync(struct step *s)
{
	if (s->has_lock || s->primary || s->sync == SYNC_OFF || s->set->tags.nosync || s->paused ||
		s->v->store == STORE_FAILING)
		return false;
	if (s->m->request.nosync_until_ms == 0)
		s->m->request.nosync_until_ms = s->v->now_ms + 2 * s->set->loop_wait_ms;
	if (!cluster_sync_is_voter(s->c, s->v->name) ||
		s->v->now_ms >= s->m->request.nosync_until_ms)
		return false;
	plan_wake(s, s->v->now_ms + 2000 < s->m->request.nosync_until_ms
			     ? s->v->now_ms + 2000
			     : s->m->request.nosync_until_ms);
	return plan_done(s, RULE_N1, "Waiting for primary to release us from synchronous standby");
}

/* ---- the end of the agent (1.15) ---- */

static bool shutdown_done(struct step *s, bool leave)
{
	plan_add(s, HA_SHUTDOWN_DONE)->shutdown_done.leave_postgres = leave;
	s->plan->verdict = leave && s->has_lock ? VERDICT_HOLD : VERDICT_DROP;
	if (leave)
		return plan_done(s, RULE_1_15,
			"Leader key is not deleted and Postgresql is not stopped due paused state");
	return plan_done(s, RULE_1_15, "PostgreSQL is stopped, the agent is exiting");
}

/* X72: the key goes at the end of the stop whether anybody has the last record or not; by name it
 * would be taken by one that has not (S15). */
static bool removes_switchover(struct step *s)
{
	return s->has_lock && lock_usable(s) && s->v->store == STORE_OK && handover_void(s);
}

bool rule_shutdown(struct step *s)
{
	if (!s->v->request.shutdown)
		return false;
	s->m->request.shutdown_seen = true;
	if (s->v->task == TASK_DEMOTE && s->m->demote.mode == DEMOTE_SHUTDOWN &&
		s->v->lock == LOCK_LOST && s->primary)
		return false; /* H4: no time for a gentle stop any more */
	if (s->v->task != TASK_NONE) {
		handover_late(s);
		if (s->v->task != TASK_DEMOTE)
			plan_add(s, HA_TASK_CANCEL);
		return plan_done(
			s, RULE_1_15, "shutting down, %s in progress", ha_task_word(s->v->task));
	}
	if (s->paused || s->m->bootstrap.join_aborted) {
		if (s->v->watchdog_armed)
			plan_add(s, HA_WATCHDOG_OFF);
		return shutdown_done(s, true);
	}
	if (s->pg_there) {
		if (wait_not_sync(s) || removes_switchover(s))
			return true;
		struct ha_action *a = plan_demote(s, DEMOTE_SHUTDOWN);
		/* No member can be asked to go on as primary here. */
		a->task.demote.release_regardless = true;
		a->task.timeout_ms = s->sync != SYNC_OFF ? s->set->primary_stop_timeout_ms : 0;
		if (s->has_lock)
			failover_names(s, a);
		return plan_done(s, RULE_1_15, "shutting down, stopping PostgreSQL");
	}
	if (s->v->proc == PG_PROC_FENCING)
		return plan_done(s, RULE_X4, "waiting for the killed PostgreSQL processes to exit");
	plan_on_stop(s); /* for a PostgreSQL that has crashed */
	if (removes_switchover(s))
		return true;
	if (s->has_lock)
		plan_add(s, HA_RELEASE);
	return shutdown_done(s, false);
}

/* ---- O ---- */

static bool refuse(struct step *s, enum ha_task task, enum rule rule, const char *text)
{
	plan_add(s, HA_REQUEST_REFUSED)->refused.task = task;
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, rule, "%s", text);
}

bool ha_reinit_needs_no_leader(const struct settings *set, const struct ha_memory *memory)
{
	return set->standby_cluster && set->standby_host[0] != '\0' && memory->rewind.twin;
}

bool rule_reinit(struct step *s)
{
	if (!s->v->request.reinit)
		return false;
	return plan_reread(s, STAGE_REINIT, RULE_O);
}

bool stage_reinit(struct step *s)
{
	if (!s->v->request.reinit)
		return cycle_run(s);
	if (s->r->outcome != HA_OUT_OK)
		return refuse(
			s, TASK_REINIT, RULE_O, "DCS is not accessible, can not reinitialize");
	bool from_remote = s->unlocked && ha_reinit_needs_no_leader(s->set, s->m);
	if (s->unlocked && !from_remote)
		return refuse(
			s, TASK_REINIT, RULE_O, "Cluster has no leader, can not reinitialize");
	if (s->has_lock || str_eq(s->leader, s->v->name))
		return refuse(s, TASK_REINIT, RULE_O, "I am the leader, can not reinitialize");
	/* As in K2: the leader has not ended its bootstrap. Were it lost now, a copy of it would be
	 * promoted, and what post_bootstrap makes would be missing for ever (S12). */
	if (!cluster_init_valid(s->c))
		return refuse(s, TASK_REINIT, RULE_O,
			"Cluster is not initialized yet, can not reinitialize");
	bool force = s->v->request.reinit_force || repair_start_is_futile(s) ||
		     s->v->task == TASK_REWIND_CHECK;
	if (s->v->task != TASK_NONE && !force) {
		char text[96];
		bool fits = str_format(
			text, sizeof(text), "%s already in progress", ha_task_word(s->v->task));
		INVARIANT(fits);
		return refuse(s, TASK_REINIT, RULE_O, text);
	}
	struct ha_action *a = plan_task(s, TASK_REINIT);
	a->task.force = force;
	a->task.clone.from_leader = s->v->request.reinit_from_leader;
	a->task.timeout_ms = s->set->retry_timeout_ms;
	if (from_remote ? !str_copy(a->task.clone.source, LIMIT_NAME, HA_TARGET_REMOTE)
			: !clone_source(
				  s, s->v->request.reinit_from_leader, a->task.clone.source)) {
		s->plan->count--;
		return refuse(
			s, TASK_REINIT, RULE_O, "leader has no address yet, can not reinitialize");
	}
	return plan_done(s, RULE_O, "reinitialize started");
}

/* Where the cycle ends in a rule that comes before the one for the request, that could wait for as
 * long as the cause lasts: hours later nobody expects it any more. What is under way, or over in a
 * moment, is waited for; what came in the middle of a cycle has the next one. */
void refuse_unreached(struct step *s)
{
	static const enum rule moments[] = { RULE_X0, RULE_X2, RULE_X8, RULE_N1, RULE_O };
	bool starts = false;
	for (unsigned i = 0; i < sizeof(moments) / sizeof(moments[0]); i++)
		if (str_eq(s->plan->rule, rule_name(moments[i])))
			return;
	for (unsigned i = 0; i < s->plan->count; i++)
		starts = starts || s->plan->actions[i].kind == HA_TASK_START;
	if (s->v->request.reinit && s->m->request.reinit_seen)
		plan_add(s, HA_REQUEST_REFUSED)->refused.task = TASK_REINIT;
	if (s->v->request.restart && s->m->request.restart_seen && s->v->task == TASK_NONE &&
		!starts)
		plan_add(s, HA_REQUEST_REFUSED)->refused.task = TASK_RESTART;
}

/* ---- N ---- */

/* upstream: "" = whom it followed before. After pg_rewind that may be nobody, and a copy that waits
 * for WAL lets nobody in without it. */
static bool restart_now(struct step *s, int64_t timeout_ms, enum rule rule, const char *upstream)
{
	if (wait_not_sync(s))
		return true;
	/* X63: the restart may come before the first synchronous replication step of this primary.
	 */
	if (s->primary && s->has_lock && !s->paused) {
		if (s->v->sql->valid)
			sync_keep_strict(s);
		else
			sync_start_strict(s);
	}
	struct ha_action *a = plan_task(s, TASK_RESTART);
	bool fits = str_copy(a->task.start.target, sizeof(a->task.start.target), upstream);
	INVARIANT(fits);
	a->task.start.role = s->v->role;
	a->task.timeout_ms = timeout_ms > 0 ? timeout_ms : s->set->primary_start_timeout_ms;
	s->m->postgres.start_timeout_ms = a->task.timeout_ms;
	s->m->postgres.recovering = true;
	return plan_done(s, rule, "restart initiated");
}

/* N3: only with a leader, as Patroni looks at it after E. */
static bool scheduled_restart(struct step *s)
{
	const struct ha_request *r = &s->v->request;
	if (!r->scheduled_restart || s->unlocked)
		return false;
	if (r->scheduled_restart_start_us != 0 && s->v->postmaster_start_us != 0 &&
		r->scheduled_restart_start_us != s->v->postmaster_start_us) {
		plan_note(s, HA_LOG_INFO,
			"Cancelling scheduled restart: postgres restart has already happened");
		plan_add(s, HA_DROP_SCHEDULED_RESTART);
		return false;
	}
	/* It was due, and waits only to be no synchronous standby any more: that takes longer than
	 * a time may be in the past. */
	if (s->m->request.nosync_until_ms != 0 && !s->paused &&
		s->m->request.restart_due_wall_us == r->scheduled_restart_at_wall_us)
		return true;
	enum due due = schedule_due(s, "restart", r->scheduled_restart_at_wall_us, false);
	/* Its conditions are those of the moment when it is due, and it has that one chance. */
	bool unmet = due == DUE_NOW && r->scheduled_restart_unmet;
	if (unmet)
		plan_note(s, HA_LOG_WARNING,
			"Scheduled restart: restart conditions are not satisfied");
	if (due == DUE_STALE || unmet)
		plan_add(s, HA_DROP_SCHEDULED_RESTART);
	if (due != DUE_NOW || unmet)
		return false;
	s->m->request.restart_due_wall_us = r->scheduled_restart_at_wall_us;
	return true;
}

/* In pause what is down stays down, but for a restart that was asked for by hand. Never as a
 * primary: its key is given up by the same rule, and there may be another one by now. */
bool restart_while_down(struct step *s)
{
	if (!s->v->request.restart)
		return false;
	if (s->v->role == PG_ROLE_PRIMARY || s->v->role == PG_ROLE_PROMOTED || s->has_lock)
		return false;
	/* pg_rewind may have been cut in the middle: nothing starts in that directory before
	 * another one went through. */
	if (s->m->rewind.state == REWIND_NEED)
		return !rewind_allowed(s) && refuse(s, TASK_RESTART, RULE_N1,
						     "pg_rewind is needed first, can not restart");
	char target[LIMIT_NAME];
	bool checked = rewound_for_leader(s) ||
		       (s->m->rewind.state == REWIND_NOT_NEED &&
			       s->m->rewind.checked_generation == s->v->generation);
	const char *upstream =
		checked && follow_target(s, target) && target_has_address(s, target) ? target : "";
	return restart_now(s, s->v->request.restart_timeout_ms, RULE_N1, upstream);
}

bool rule_restart(struct step *s)
{
	if (s->v->request.restart)
		return restart_now(s, s->v->request.restart_timeout_ms, RULE_N1, "");
	if (s->v->request.scheduled_restart_due || scheduled_restart(s))
		return restart_now(s, s->v->request.scheduled_restart_timeout_ms, RULE_N3, "");
	/* Whatever it was that wanted no synchronous standby here has been withdrawn. */
	s->m->request.nosync_until_ms = 0;
	return false;
}
