/* PostgreSQL is down (rules B), what is left of a demotion (4.2), and the rewind (6.5). Pure. */
#include "worker/ha/step.h"

#define RELEASE_AGAIN_MS 1000
#define SUCCESSOR_MS	 1000 /* the same after a handover */
#define PROMOTION_MS	 5000 /* since the demotion; a promotion takes a second */

/* The states of pg_control in which a primary was not shut down cleanly. */
static bool control_unclean(const struct step *s)
{
	const struct pg_control *k = &s->v->files->control;
	return k->valid && (k->state == PG_DB_IN_PRODUCTION || k->state == PG_DB_SHUTDOWNING ||
				   k->state == PG_DB_IN_CRASH_RECOVERY);
}

/* One that has not run yet: single-user recovery would write records of its own after those of its
 * leader. Before 15 a primary leaves that file, too, when it crashes during an exclusive backup. */
static bool fresh_copy(const struct pg_files *f)
{
	return f->backup_label && (f->major >= 15 || f->standby_signal);
}

/* CR() of B4: one single-user run between two start attempts, and only where its clean end is of
 * use. */
static bool crash_recovery(struct step *s, enum rule rule)
{
	if (s->m->postgres.crash_recovery_started_ms != 0 || !(s->unlocked || s->v->can_rewind))
		return false;
	if (space_recovery_waits(s, rule))
		return true;
	s->m->postgres.crash_recovery_started_ms = s->v->now_ms;
	s->m->rewind.recovered_unchecked = rule == RULE_B4;
	plan_task(s, TASK_CRASH_RECOVERY);
	return plan_done(s, rule, "doing crash recovery in a single user mode");
}

/* A node that the check and the rewind connect to: the remote member, or a leader with an address.
 */
static bool rewind_source(const struct step *s, char out[static LIMIT_NAME])
{
	/* A standby cluster may be fed by an archive alone: nobody to ask then. */
	if (s->standby)
		return s->set->standby_host[0] != '\0' &&
		       str_copy(out, LIMIT_NAME, HA_TARGET_REMOTE);
	if (s->unlocked || s->leader[0] == '\0' || str_eq(s->leader, s->v->name) ||
		s->leader_conn_url[0] == '\0')
		return false;
	return str_copy(out, LIMIT_NAME, s->leader);
}

/* A new leader is in recovery until it was promoted, and cannot tell where its timeline begins: its
 * member key says when (6.3). */
static bool source_is_primary(const struct step *s)
{
	const struct member *m = s->standby ? NULL : cluster_member_peek(s->c, s->leader);
	return m == NULL || str_eq(m->role, "primary") || str_eq(m->role, "master");
}

/* X43: on a disk that was rolled back, crash recovery writes WAL at an LSN that the cluster has
 * used already. Streaming would overwrite those records before the check can compare them. */
bool rewind_check_comes_first(const struct step *s)
{
	return s->m->rewind.recovered_unchecked && !s->unlocked && !source_is_primary(s);
}

/* Patroni keeps the state CHECK when it could not tell and asks again in its next cycle; ours
 * are more frequent. */
static bool check_due(const struct step *s)
{
	return s->m->rewind.state == REWIND_CHECK && source_is_primary(s) &&
	       (s->m->rewind.checked_ms == 0 ||
		       s->v->now_ms - s->m->rewind.checked_ms >= s->set->loop_wait_ms);
}

/* X43: as a standby it would append the leader's records to others. A standby leader releases the
 * leader key, so that a member with the remote primary's data can lead, and reinit is allowed. */
static bool stay_apart(struct step *s, const char *leader)
{
	if (s->has_lock && s->standby && !s->primary && !s->paused) {
		if (handover_void(s))
			return true;
		plan_add(s, HA_RELEASE);
		s->plan->verdict = VERDICT_DROP;
	}
	if (s->pg_there && s->v->following[0] != '\0')
		plan_add(s, HA_FOLLOW_RELOAD)->follow.role = PG_ROLE_REPLICA;
	return plan_done(s, RULE_X43,
		"the local timeline has the same ID as %s's but a different history, which "
		"pg_rewind cannot fix: reinitialize this member (pgregentctl reinit)",
		leader);
}

/* What is rewound cannot be opened before it has WAL of the remote primary, which comes through the
 * standby leader. Were all rewound at once, and that primary lost just then, no copy would be left
 * that opens. A leader that runs has a ttl to find out about itself. */
static bool standby_leader_goes_first(struct step *s)
{
	const struct member *m = s->unlocked ? NULL : cluster_member_peek(s->c, s->leader);
	if (!s->standby || s->has_lock || m == NULL || str_eq(m->name, s->v->name) ||
		!s->pg_there || !s->v->sql->valid || s->primary)
		return false;
	bool arrived =
		m->timeline > s->v->sql->timeline || str_eq(m->replication_state, "streaming");
	if (str_eq(m->state, "running") &&
		(arrived || s->v->now_ms - s->m->rewind.checked_ms >= s->set->ttl_ms))
		return false;
	/* No time bounds a rewind of the leader, so the member list tells of this wait. */
	return plan_stuck(s, RULE_6_5,
		"pg_rewind is needed, waiting until the standby leader %s follows the remote "
		"member",
		s->leader);
}

/* 6.5, for F6 and B7. True = a task was started. Where no rewind is allowed the check is made all
 * the same, for X82, but no start waits for it. */
bool rewind_step(struct step *s)
{
	char source[LIMIT_NAME];
	bool open = s->m->rewind.state == REWIND_CHECK || s->m->rewind.state == REWIND_NEED;
	/* X43: whatever ended meanwhile, a pause for instance, only a check says otherwise. */
	if (s->m->rewind.twin && !open) {
		rewind_trigger(s);
		open = true;
	}
	/* The cluster was promoted since the check. Its leader may never open, and a standby that
	 * was stopped for pg_rewind could not take over from it. */
	if (s->m->rewind.state == REWIND_NEED && s->m->rewind.need_of_remote && !s->standby &&
		s->pg_there) {
		s->m->rewind.state = REWIND_CHECK;
		s->m->rewind.need_of_remote = false;
	}
	bool starts = !rewind_allowed(s) && !s->pg_there && !s->m->rewind.twin;
	if (!open || !rewind_source(s, source) || starts)
		return false;
	const char *shown = s->standby ? "the remote member" : s->leader;
	bool fits;
	if (check_due(s)) {
		fits = str_copy(
			plan_task(s, TASK_REWIND_CHECK)->task.rewind.source, LIMIT_NAME, source);
		INVARIANT(fits);
		/* Once a loop_wait for a member that cannot follow: its end tells what is new. */
		s->plan->log_level = HA_LOG_DEBUG;
		return plan_done(s, RULE_6_3, "checking whether this node diverged from %s", shown);
	}
	bool twin = s->m->rewind.twin && s->m->rewind.state == REWIND_CHECK;
	if (!twin && (s->m->rewind.state != REWIND_NEED || !rewind_allowed(s)))
		return false;
	if (twin && !(s->set->remove_on_diverged && !s->standby))
		return stay_apart(s, shown);
	if (space_rewind_waits(s))
		return true;
	int64_t again_ms = s->m->rewind.failed_ms + s->set->loop_wait_ms;
	if (s->m->rewind.failed_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return plan_done(s, RULE_6_5,
			"pg_rewind is needed but was not possible, trying again in %d seconds",
			(int)((again_ms - s->v->now_ms + 999) / 1000));
	}
	if (s->v->can_rewind && !twin) {
		if (standby_leader_goes_first(s))
			return true;
		const struct pg_control *k = &s->v->files->control;
		if (!s->pg_there && k->valid && k->state == PG_DB_IN_ARCHIVE_RECOVERY &&
			crash_recovery(s, RULE_6_5))
			return true;
		struct ha_action *a = plan_task(s, TASK_REWIND);
		a->task.rewind.remove_on_failure = settings_failed_rewind_removes(s->set);
		fits = str_copy(a->task.rewind.source, LIMIT_NAME, source) &&
		       str_copy(s->m->rewind.source, LIMIT_NAME, source);
		INVARIANT(fits);
		return plan_done(s, RULE_6_5, "running pg_rewind from %s", shown);
	}
	if (s->set->remove_on_diverged && !s->standby) {
		/* X65: nobody can be copied before the new leader is promoted (X53), nor while it
		 * still makes the cluster (X46): what is here may be of another one (A14). A copy
		 * that failed is not begun again at once: what there was is gone by then. */
		again_ms = s->m->bootstrap.clone_failed_ms + s->set->loop_wait_ms;
		bool failed = s->m->bootstrap.clone_failed_ms != 0 && s->v->now_ms < again_ms;
		if (failed)
			plan_wake(s, again_ms);
		if (failed || !source_is_primary(s) || !cluster_init_valid(s->c))
			return plan_done(s, RULE_X65,
				"this member must be cloned again from %s, waiting until that is "
				"possible",
				shown);
		struct ha_action *a = plan_task(s, TASK_REINIT);
		a->task.timeout_ms = s->set->retry_timeout_ms;
		if (!clone_source(s, false, a->task.clone.source)) {
			fits = str_copy(a->task.clone.source, LIMIT_NAME, source);
			INVARIANT(fits);
		}
		return plan_done(s, RULE_6_5, "reinitializing due to diverged timelines");
	}
	return false;
}

/* Start in recovery. B8, and the end of every demotion. */
static bool start_in_recovery(struct step *s, enum ha_task task, enum pg_role role,
	const char *target, int64_t timeout_ms)
{
	struct ha_action *a = plan_task(s, task);
	a->task.start.role = role;
	a->task.timeout_ms = timeout_ms;
	bool fits = str_copy(a->task.start.target, LIMIT_NAME, target);
	INVARIANT(fits);
	s->m->demote.mode = 0;
	s->m->demote.ended_ms = 0;
	return true;
}

static void drop_ssn(struct step *s)
{
	if (s->sync == SYNC_OFF)
		return;
	plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){ .managed = true };
}

/* What was rewound and never ran since has records of that leader. Should it have been lost
 * meanwhile, the next one need not have them all (S9). */
bool rewound_for_leader(const struct step *s)
{
	char source[LIMIT_NAME];
	return s->m->rewind.state == REWIND_SUCCESS &&
	       (s->m->rewind.source[0] == '\0' || !rewind_source(s, source) ||
		       str_eq(source, s->m->rewind.source));
}

/* B7: unless the rewind was executed, or the check was already made since this postmaster ended. */
static bool check_wanted(const struct step *s)
{
	switch (s->m->rewind.state) {
	case REWIND_SUCCESS: return !rewound_for_leader(s);
	case REWIND_FAILED:
	case REWIND_CHECK: return false;
	case REWIND_NOT_NEED: return s->m->rewind.checked_generation != s->v->generation;
	case REWIND_INITIAL:
	case REWIND_CHECKPOINT:
	case REWIND_NEED: break;
	}
	return true;
}

/* X78: Patroni decides once a loop_wait; ours is told of the failure at once, and a check
 * that could not be made (A11) does not keep it from the next start. */
bool start_failed_lately(struct step *s)
{
	int64_t again_ms = s->m->postgres.start_failed_ms + s->set->loop_wait_ms;
	if (s->m->postgres.start_failed_ms == 0 || s->v->now_ms >= again_ms)
		return false;
	plan_wake(s, again_ms);
	return plan_done(s, RULE_X78, "failed to start postgres, trying again in %d seconds",
		(int)((again_ms - s->v->now_ms + 999) / 1000));
}

/* B6 to B8. */
static bool recover_as_standby(struct step *s)
{
	char target[LIMIT_NAME] = "";
	enum pg_role role = PG_ROLE_REPLICA;
	enum rule rule = RULE_B8;
	const char *reason = "starting as a secondary";
	if (s->has_lock && !s->standby) {
		/* B6: it starts read-only and promotes in the next cycle (E), never straight into
		 * writing. */
		s->m->rewind.state = REWIND_INITIAL;
		rule = RULE_B6;
		reason = "starting as readonly because i had the session lock";
	} else {
		if (check_wanted(s))
			rewind_trigger(s);
		if (rewind_step(s) || repair_before_start(s) || start_failed_lately(s))
			return true;
		if (s->has_lock) {
			role = PG_ROLE_STANDBY_LEADER;
			reason = "starting as a standby leader because i had the session lock";
		} else if (s->standby && s->unlocked) {
			reason = "trying to follow a remote member because standby cluster is "
				 "unhealthy";
		}
		if (s->standby && s->unlocked) {
			bool fits = str_copy(target, sizeof(target), HA_TARGET_REMOTE);
			INVARIANT(fits);
		} else if (!follow_target(s, target)) {
			target[0] = '\0';
		}
		drop_ssn(s);
	}
	s->m->postgres.recovering = true;
	/* With the lock the start is watched by I3 against primary_start_timeout, not by the task.
	 */
	start_in_recovery(s, TASK_RESTART_AFTER_FAILURE, role, target,
		s->has_lock ? s->set->primary_start_timeout_ms : 0);
	return plan_done(s, rule, "%s", reason);
}

bool stage_recover(struct step *s)
{
	/* B5 wants C as it is now; without an answer the start has to wait, except that a standby
	 * needs no store. */
	return recover_as_standby(s);
}

/* B2 to B5. */
static bool recover(struct step *s, int64_t timeout_ms)
{
	const struct pg_files *f = s->v->files;
	const struct pg_control *k = &f->control;
	bool stopped_as_primary =
		k->valid &&
		(k->state == PG_DB_IN_PRODUCTION || k->state == PG_DB_IN_CRASH_RECOVERY ||
			k->state == PG_DB_SHUTDOWNING || k->state == PG_DB_SHUTDOWNED);
	bool crashed = s->v->state == PG_STATE_CRASHED || s->v->state == PG_STATE_RUNNING ||
		       s->v->state == PG_STATE_STARTING;
	if (timeout_ms > 0 && stopped_as_primary && crashed && s->v->role == PG_ROLE_PRIMARY &&
		!f->standby_signal && !f->recovery_signal && !s->standby &&
		s->v->lock == LOCK_HELD) {
		sync_start_strict(s);
		struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
		a->task.start.role = PG_ROLE_PRIMARY;
		a->task.timeout_ms = timeout_ms;
		s->m->postgres.recovering = true;
		return plan_done(s, RULE_B2, "starting primary after failure");
	}
	if (s->v->watchdog_armed)
		plan_add(s, HA_WATCHDOG_OFF);
	if (control_unclean(s)) {
		if (fresh_copy(f))
			plan_note(s, HA_LOG_INFO,
				"Skipping single-user crash recovery because backup_label exists "
				"rule=B4");
		else if (crash_recovery(s, RULE_B4))
			return true;
	}
	return plan_reread(s, STAGE_RECOVER, RULE_B5);
}

bool crashed_polled(struct step *s, bool possible)
{
	if (!possible)
		return recover(s, 0);
	if (handover_void(s))
		return true;
	plan_note(s, HA_LOG_INFO, "Primary crashed. Failing over.");
	plan_add(s, HA_WATCHDOG_OFF);
	plan_on_stop(s); /* the demotion finds no postmaster to stop */
	plan_demote(s, DEMOTE_IMMEDIATE);
	return plan_done(s, RULE_B1, "stopped PostgreSQL to fail over after a crash");
}

bool rule_crashed(struct step *s)
{
	if (!s->has_lock || !lock_usable(s))
		return recover(s, 0);
	if (s->set->primary_start_timeout_ms == 0) {
		if (failover_ask(s, POLL_CRASHED, false))
			return true;
		return recover(s, 0);
	}
	return recover(s, s->set->primary_start_timeout_ms);
}

/* X6: a clean stop for a switchover ended and no standby has its last record. Giving the key away
 * now would let a candidate that misses acknowledged commits be promoted by name (S15); this node
 * has everything, so it goes on as the primary. */
static bool undo_handover(struct step *s)
{
	if (s->c->failover_present) {
		struct ha_action *a = plan_add(s, HA_CLEAR_FAILOVER);
		a->cas.version = s->c->failover_version;
	}
	sync_start_strict(s);
	struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
	a->task.start.role = PG_ROLE_PRIMARY;
	a->task.timeout_ms = s->set->primary_start_timeout_ms;
	s->m->postgres.recovering = true;
	s->m->demote.mode = 0;
	s->m->demote.ended_ms = 0;
	s->m->switchover.undone_ms = s->v->now_ms;
	s->m->rewind.state = REWIND_INITIAL;
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_X6,
		"%s: no member received the shutdown checkpoint, continuing as the leader",
		handover_word(s));
}

/* Without synchronous replication no standby is known to have the last commits of a stop that X98
 * cut short. A manual failover accepts their loss, and a standby cluster has none of its own. */
static bool handover_failed(const struct step *s)
{
	const struct pg_control *k = &s->v->files->control;
	bool cut = s->m->outage.stop_cut && !s->sync_active && !s->v->files->standby_signal &&
		   !s->v->files->recovery_conf;
	return lock_usable(s) && !s->standby && !handover_is_failover(s) && k->valid &&
	       (k->state == PG_DB_SHUTDOWNED || cut);
}

/* Before it was promoted the new leader cannot tell where its timeline begins. One that crashed as
 * a primary, and starts meanwhile, has to be stopped again for pg_rewind a moment later. Somebody
 * who was asked to hand over has nothing of its own, and is wanted as a standby at once. */
static bool waits_for_promotion(struct step *s)
{
	char source[LIMIT_NAME];
	int64_t until_ms = s->m->demote.ended_ms + PROMOTION_MS;
	if (s->m->demote.mode == DEMOTE_GRACEFUL || s->m->rewind.state != REWIND_CHECK ||
		!rewind_allowed(s) || source_is_primary(s) || !rewind_source(s, source) ||
		s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(
		s, RULE_4_2, "waiting until %s is promoted, to check for divergence", source);
}

/* Members that share a machine or its disks would make the promotion, for which the writers wait,
 * longer by a start that nobody waits for. In synchronous mode they may wait for just this one. */
static bool lets_successor_go_first(struct step *s)
{
	int64_t until_ms = s->m->demote.ended_ms + SUCCESSOR_MS;
	if (s->m->demote.mode != DEMOTE_GRACEFUL || s->sync != SYNC_OFF || s->has_lock ||
		source_is_primary(s) || s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(s, RULE_4_2, "waiting until %s is promoted", s->leader);
}

/* The rest of a demotion (4.2): who leads now, and start as its standby. */
bool rule_after_demotion(struct step *s)
{
	enum ha_demote_mode mode = s->m->demote.mode;
	if (mode == 0 || mode == DEMOTE_SHUTDOWN)
		return false;
	/* X30: a standby of nobody would look to the next worker like the end of a bootstrap that
	 * is still to come. */
	if (s->m->bootstrap.running && !s->m->bootstrap.publish_tried &&
		s->m->promote.result == TASK_RESULT_FALSE) {
		s->plan->verdict = VERDICT_DROP;
		return plan_done(s, RULE_X30,
			"the bootstrap has failed, waiting for the DCS to release the leader key");
	}
	if (s->m->demote.ended_ms == 0)
		s->m->demote.ended_ms = s->v->now_ms;
	bool releases = mode == DEMOTE_GRACEFUL || mode == DEMOTE_IMMEDIATE;
	if (mode == DEMOTE_GRACEFUL && handover_failed(s))
		return undo_handover(s);
	if (releases && s->has_lock) {
		/* The task ended without its release; the key must not stay with a node that
		 * stepped down. Not at every look: the answer takes its time (X48). */
		int64_t again_ms = s->m->demote.release_again_ms;
		s->plan->verdict = VERDICT_DROP;
		if (again_ms != 0 && s->v->now_ms < again_ms) {
			plan_wake(s, again_ms);
			return plan_done(s, RULE_X7, "waiting for the leader key to expire");
		}
		if (handover_void(s))
			return true;
		plan_add(s, HA_RELEASE);
		s->m->demote.release_again_ms = s->v->now_ms + RELEASE_AGAIN_MS;
		return plan_done(s, RULE_X7, "released leader key after demotion");
	}
	bool leads = s->standby && s->has_lock;
	if (mode == DEMOTE_OFFLINE || s->v->store == STORE_FAILING) {
		/* The lease is still there, but nothing writes under it. */
		if (s->v->watchdog_armed)
			plan_add(s, HA_WATCHDOG_OFF);
		drop_ssn(s);
		/* Who leads is not known, but where the remote primary is. */
		start_in_recovery(s, TASK_FOLLOW_AFTER_DEMOTION,
			leads ? PG_ROLE_STANDBY_LEADER : PG_ROLE_REPLICA,
			standby_target(s) ? HA_TARGET_REMOTE : "", 0);
		return plan_done(s, RULE_4_2, "starting after demotion");
	}
	int64_t until_ms = s->m->demote.ended_ms + 2000;
	if (releases && s->unlocked && s->v->now_ms < until_ms) {
		/* Others get two seconds to take the key, so that the first start already follows
		 * them. */
		plan_wake(s, until_ms);
		return plan_done(s, RULE_4_2, "waiting for a new leader after demotion");
	}
	if (control_unclean(s) && s->v->can_rewind && !fresh_copy(s->v->files) &&
		crash_recovery(s, RULE_B4))
		return true;
	if (rewind_step(s) || waits_for_promotion(s) || lets_successor_go_first(s))
		return true;
	char target[LIMIT_NAME];
	if (!follow_target(s, target))
		target[0] = '\0';
	drop_ssn(s);
	start_in_recovery(s, TASK_FOLLOW_AFTER_DEMOTION,
		leads ? PG_ROLE_STANDBY_LEADER : PG_ROLE_REPLICA, target, 0);
	return plan_done(s, RULE_4_2, "starting after demotion");
}
