/* Handles requests to stop the agent, restart PostgreSQL or reinitialize (rules 1.15, N, O). */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/replica/replica.h"
#include "worker/ha/requests/requests.h"
#include "worker/ha/sync/sync.h"

#define RESTART_AGAIN_MS 60000

bool ha_effective_nosync(const struct ha_view *view, const struct ha_memory *memory)
{
	return view->set->tags.nosync || memory->request.nosync_until_ms != 0;
}

/* Whether the leader has stopped, and every other member of /sync is stopping too. No member will
 * then change /sync, or need this one's quorum vote. */
static bool all_are_stopping(const struct step *s)
{
	if (!s->v->request.shutdown || !s->unlocked || !s->c->last_leader_stopped)
		return false;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (!str_eq(m->name, s->v->name) && !str_eq(m->name, s->c->last_leader) &&
			str_eq(m->state, "running") && cluster_sync_is_voter(s->c, m->name) &&
			!m->tags.nosync)
			return false;
	}
	return true;
}

/* Delays the stop of a synchronous standby, so that commits do not block. The member publishes the
 * tag nosync, and waits up to twice loop_wait for the leader to remove it from /sync (N1). */
bool wait_not_sync(struct step *s)
{
	if (s->has_lock || s->primary || s->sync == SYNC_OFF || s->set->tags.nosync || s->paused ||
		s->v->store == STORE_FAILING)
		return false;
	if (s->m->request.nosync_until_ms == 0)
		s->m->request.nosync_until_ms = s->v->now_ms + 2 * s->set->loop_wait_ms;
	if (!cluster_sync_is_voter(s->c, s->v->name) || all_are_stopping(s) ||
		s->v->now_ms >= s->m->request.nosync_until_ms)
		return false;
	plan_wake(s, s->v->now_ms + 2000 < s->m->request.nosync_until_ms
			     ? s->v->now_ms + 2000
			     : s->m->request.nosync_until_ms);
	return plan_done(s, RULE_N1, "Waiting for primary to release us from synchronous standby");
}

static bool shutdown_done(struct step *s, bool leave)
{
	plan_add(s, HA_SHUTDOWN_DONE)->shutdown_done.leave_postgres = leave;
	plan_hold_key(s, leave && s->has_lock);
	if (leave)
		return plan_done(s, RULE_1_15,
			"Leader key is not deleted and Postgresql is not stopped due paused state");
	return plan_done(s, RULE_1_15, "PostgreSQL is stopped, the agent is exiting");
}

/* Removes a pending switchover from /failover before the agent exits. An exiting agent releases the
 * leader key even if the candidate lacks WAL. If the request remained, that candidate could take
 * over, although a switchover must lose no commit (X72, S15). */
static bool removes_switchover(struct step *s)
{
	return s->has_lock && lease_is_usable(s) && s->v->store == STORE_OK &&
	       switchover_removal_pending(s);
}

bool rule_shutdown(struct step *s)
{
	if (!s->v->request.shutdown)
		return false;
	s->m->request.shutdown_seen = true;
	if (s->v->task == TASK_DEMOTE && s->m->demote.mode == DEMOTE_SHUTDOWN &&
		s->v->lock == LOCK_LOST && s->primary)
		return false; /* rule_task_running() then forces an immediate shutdown (H4). */
	if (s->v->task != TASK_NONE) {
		switchover_remove_late(s);
		if (s->v->task != TASK_DEMOTE)
			plan_add(s, HA_TASK_CANCEL);
		return plan_done(
			s, RULE_1_15, "shutting down, %s in progress", ha_task_word(s->v->task));
	}
	if (bootstrap_abandoned(s))
		return true;
	if (s->paused || s->m->bootstrap.join_aborted) {
		if (s->v->watchdog_armed)
			plan_add(s, HA_WATCHDOG_OFF);
		return shutdown_done(s, true);
	}
	if (s->pg_there) {
		if (wait_not_sync(s) || removes_switchover(s))
			return true;
		struct ha_action *a = plan_demote(s, DEMOTE_SHUTDOWN);
		/* Always release the key: the agent exits, so this primary cannot resume. */
		a->task.demote.release_regardless = true;
		if (s->has_lock)
			successors_name(s, a);
		a->task.demote.awaits_all = s->set->in_kubernetes && a->name_count > 1;
		return plan_done(s, RULE_1_15, "shutting down, stopping PostgreSQL");
	}
	if (s->v->proc == PG_PROC_FENCING)
		return plan_done(s, RULE_X4, "waiting for the killed PostgreSQL processes to exit");
	plan_on_stop(s); /* If PostgreSQL has crashed, on_stop has not run yet. */
	if (removes_switchover(s))
		return true;
	if (s->has_lock)
		plan_add(s, HA_RELEASE);
	return shutdown_done(s, false);
}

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

bool stage_reinit(struct step *s)
{
	if (!s->v->request.reinit)
		return cycle_again(s);
	if (s->r->outcome != HA_OUT_OK)
		return refuse(
			s, TASK_REINIT, RULE_O, "DCS is not accessible, can not reinitialize");
	bool from_remote = s->unlocked && ha_reinit_needs_no_leader(s->set, s->m);
	if (s->unlocked && !from_remote)
		return refuse(
			s, TASK_REINIT, RULE_O, "Cluster has no leader, can not reinitialize");
	if (s->has_lock || str_eq(s->leader, s->v->name))
		return refuse(s, TASK_REINIT, RULE_O, "I am the leader, can not reinitialize");
	/* Refuse until the leader has finished its bootstrap. If the leader failed before that, the
	 * clone could be promoted without the results of post_bootstrap (S12). */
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
	a->task.clone.cause = REINIT_ORDERED;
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

/* Refuses a restart or reinit request if a rule of higher priority ended the HA cycle. The request
 * could otherwise run hours later. It stays pending if it arrived during this cycle, or if the
 * cycle was ended by one of the rules in `moments`, which apply only briefly. */
void refuse_unreached(struct step *s)
{
	static const enum rule moments[] = { RULE_X0, RULE_X2, RULE_X8, RULE_N1, RULE_O };
	bool starts = false;
	/* A cycle can have several steps, so the wait of X242 is kept in memory. */
	bool waits = s->v->now_ms < s->m->request.waits_until_ms;
	for (unsigned i = 0; i < sizeof(moments) / sizeof(moments[0]); i++)
		if (str_eq(s->plan->rule, rule_name(moments[i])))
			return;
	for (unsigned i = 0; i < s->plan->count; i++)
		starts = starts || s->plan->actions[i].kind == HA_TASK_START;
	if (s->v->request.reinit && s->m->cycle.reinit_seen)
		plan_add(s, HA_REQUEST_REFUSED)->refused.task = TASK_REINIT;
	if (s->v->request.restart && s->m->cycle.restart_seen && s->v->task == TASK_NONE &&
		!starts && !waits)
		plan_add(s, HA_REQUEST_REFUSED)->refused.task = TASK_RESTART;
}

/* Restarts PostgreSQL. `upstream` names the member to stream from; "" keeps the current one. */
static bool restart_now(struct step *s, int64_t timeout_ms, enum rule rule, const char *upstream)
{
	if (wait_not_sync(s))
		return true;
	/* With synchronous_mode_strict, set synchronous_standby_names before the restart. On a new
	 * primary it may still be empty, and commits would not wait for a standby (X63). */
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
	restart_is_awaited(s, a->task.timeout_ms);
	return plan_done(s, rule, "restart initiated");
}

/* Whether a scheduled restart is due. As in Patroni, the cluster must have a leader (N3). */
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
	/* Do not drop a due restart as stale while it waits for /sync or for another member. */
	bool waits = s->m->request.nosync_until_ms != 0 ||
		     (s->m->request.guarded_since_ms != 0 && !r->scheduled_restart_unmet);
	if (waits && !s->paused &&
		s->m->request.restart_due_wall_us == r->scheduled_restart_at_wall_us)
		return true;
	enum due due = schedule_due(s, "restart", r->scheduled_restart_at_wall_us, false);
	/* The conditions (role, version, pending_restart) are checked only at the due time. */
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

/* In maintenance mode a requested restart starts a stopped standby. A former primary is not
 * started, because another member may lead by now. */
bool restart_while_down(struct step *s)
{
	if (!s->v->request.restart)
		return false;
	if (s->v->role == PG_ROLE_PRIMARY || s->v->role == PG_ROLE_PROMOTED || s->has_lock)
		return false;
	/* pg_rewind may have been interrupted, and must finish before PostgreSQL starts. */
	if (s->m->rewind.state == REWIND_NEED)
		return !rewind_allowed(s) && refuse(s, TASK_RESTART, RULE_N1,
						     "pg_rewind is needed first, can not restart");
	char target[LIMIT_NAME];
	bool checked = rewound_for_leader(s) ||
		       (s->m->rewind.state == REWIND_NOT_NEED &&
			       s->m->rewind.checked_generation == s->v->generation);
	/* Choose an upstream if the data directory was rewound, or needs no rewind. A rewound
	 * server may have none configured, and needs WAL from one to become consistent. */
	const char *upstream =
		checked && follow_target(s, target) && target_has_address(s, target) ? target : "";
	return restart_now(s, s->v->request.restart_timeout_ms, RULE_N1, upstream);
}

/* A standby waits for a leader before it restarts by itself, because that would delay a failover.
 */
static bool may_restart_standby(const struct step *s)
{
	return !s->paused && !s->primary && !s->unlocked && (!s->has_lock || s->standby);
}

static void restart_standby(struct step *s)
{
	struct ha_action *a = plan_task(s, TASK_RESTART);
	a->task.start.role = s->v->role;
	a->task.timeout_ms = s->set->primary_start_timeout_ms;
	restart_is_awaited(s, a->task.timeout_ms);
	s->plan->log_level = HA_LOG_WARNING;
}

/* Such a standby still streams, so it could win a leader race and then serve no client (X241). */
static bool restart_for_shared_memory(struct step *s)
{
	int64_t last_ms = s->m->request.restarted_for_memory_ms;
	if (!s->v->service.lost_shared_memory || !may_restart_standby(s) ||
		(last_ms != 0 && s->v->now_ms - last_ms < RESTART_AGAIN_MS))
		return false;
	s->m->request.restarted_for_memory_ms = s->v->now_ms;
	restart_standby(s);
	return plan_done(s, RULE_X241,
		"restarting PostgreSQL: new sessions fail, because its shared memory was removed");
}

/* Restarts a standby whose running version cannot load the WAL receiver of the installed one. One
 * attempt is made for each installed version, so that there is no loop if the restart is refused or
 * does not help (X241). */
static bool restart_for_update(struct step *s)
{
	int32_t version = s->v->blocking_update;
	if (version == 0 || version == s->m->request.restarted_for_version ||
		!may_restart_standby(s))
		return false;
	s->m->request.restarted_for_version = version;
	restart_standby(s);
	return plan_done(s, RULE_X241,
		"restarting PostgreSQL: it cannot load the WAL receiver of the installed version "
		"%d.%d",
		version / 10000, version % 10000);
}

/* PostgreSQL forgets the highest LSN that a standby has reported only in a restart (X281). */
static bool restart_for_commits(struct step *s)
{
	if (!sync_needs_restart(s))
		return false;
	plan_note(s, HA_LOG_WARNING,
		"restarting PostgreSQL: a replication client has reported an LSN far ahead of this "
		"primary, so no commit waits for a standby rule=X281");
	return restart_now(s, 0, RULE_X281, "");
}

bool rule_restart(struct step *s)
{
	const struct ha_request *r = &s->v->request;
	char why[RESTART_WHY_BYTES];
	if (!r->restart && !r->scheduled_restart_due && !scheduled_restart(s)) {
		restart_ended(s);
		return restart_for_update(s) || restart_for_shared_memory(s) ||
		       restart_for_commits(s);
	}
	switch (restart_guard(s, !r->restart, why)) {
	case RESTART_ALLOWED: break;
	case RESTART_READS: return true;
	case RESTART_WAITS: return false;
	case RESTART_REFUSED:
		restart_guard_forget(s);
		if (r->restart)
			return refuse(s, TASK_RESTART, RULE_X242, why);
		plan_note(s, HA_LOG_WARNING, "Scheduled %s rule=X242", why);
		plan_add(s, HA_DROP_SCHEDULED_RESTART);
		return false;
	}
	return r->restart ? restart_now(s, r->restart_timeout_ms, RULE_N1, "")
			  : restart_now(s, r->scheduled_restart_timeout_ms, RULE_N3, "");
}

void restart_ended(struct step *s)
{
	s->m->request.nosync_until_ms = 0;
	restart_guard_forget(s);
}
