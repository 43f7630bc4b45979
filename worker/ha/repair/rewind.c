/* Plans divergence checks and pg_rewind (rules 6.3, 6.5). Also handles a pg_rewind that was
 * interrupted, or that the previous worker left running (X41, X42). */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/space/space.h"

/* Plans crash recovery in single-user mode, because pg_rewind needs a clean shutdown. The recovery
 * runs only if pg_rewind is usable or the cluster has no leader. It runs at most once between two
 * starts of PostgreSQL (B4). */
bool plan_crash_recovery(struct step *s)
{
	if (s->m->postgres.crash_recovery_started_ms != 0 || !(s->unlocked || s->v->can_rewind))
		return false;
	if (space_recovery_waits(s, RULE_B4))
		return true;
	s->m->postgres.crash_recovery_started_ms = s->v->now_ms;
	s->m->rewind.recovered_unchecked = true;
	plan_task(s, TASK_CRASH_RECOVERY);
	return plan_done(s, RULE_B4, "doing crash recovery in a single user mode");
}

/* Chooses the server to compare with and rewind from: the remote primary or the leader. */
bool rewind_source(const struct step *s, char out[static LIMIT_NAME])
{
	/* An archive-only standby cluster has no server to rewind from. */
	if (s->standby)
		return s->set->standby_host[0] != '\0' &&
		       str_copy(out, LIMIT_NAME, HA_TARGET_REMOTE);
	if (s->unlocked || s->leader[0] == '\0' || str_eq(s->leader, s->v->name) ||
		s->leader_conn_url[0] == '\0')
		return false;
	return str_copy(out, LIMIT_NAME, s->leader);
}

/* Returns false while the leader's member key does not show the role primary. Divergence cannot be
 * checked until the leader's promotion has created its new timeline (rule 6.3). */
bool rewind_source_is_primary(const struct step *s)
{
	const struct member *m = s->standby ? NULL : cluster_member_peek(s->c, s->leader);
	return m == NULL || str_eq(m->role, "primary") || str_eq(m->role, "master");
}

/* Whether streaming must wait for a result of the divergence check. This applies
 * after single-user crash recovery, which appends a checkpoint to the local WAL. If the disk was
 * rolled back to an older state, the leader has different WAL at that LSN. Streaming would
 * overwrite the checkpoint, and so hide the divergence from the check (X43). */
bool rewind_check_comes_first(const struct step *s)
{
	char source[LIMIT_NAME];
	/* A remote primary may never allow the logins of the check. */
	return s->m->rewind.recovered_unchecked && !s->unlocked && !s->standby &&
	       rewind_source(s, source);
}

/* Whether the divergence check is due. If it gave no result, it is repeated after loop_wait. */
static bool check_due(const struct step *s)
{
	return s->m->rewind.state == REWIND_CHECK && rewind_source_is_primary(s) &&
	       (s->m->rewind.checked_ms == 0 ||
		       s->v->now_ms - s->m->rewind.checked_ms >= s->set->loop_wait_ms);
}

/* Disconnects from an upstream with the same timeline ID but a different history, so that its WAL
 * is not appended to the local WAL. A standby leader also releases the leader key, because a leader
 * cannot be reinitialized (X43). */
static bool refuse_to_follow(struct step *s, const char *leader)
{
	if (s->has_lock && s->standby && !s->primary && !s->paused) {
		if (switchover_removal_pending(s))
			return true;
		plan_release(s);
	}
	if (s->pg_there && s->v->following[0] != '\0')
		plan_add(s, HA_FOLLOW_RELOAD)->follow.role = PG_ROLE_REPLICA;
	return plan_done(s, RULE_X43,
		"the local timeline has the same ID as %s's but a different history, which pg_rewind cannot fix: reinitialize this member (pgregentctl reinit)",
		leader);
}

/* In a standby cluster, delays a replica's pg_rewind until the leader is rewound. A rewound server
 * needs the remote primary's WAL before it accepts connections. So if all members were rewound at
 * once and the remote primary failed, no member would come up. */
static bool standby_leader_goes_first(struct step *s)
{
	const struct member *m = s->unlocked ? NULL : cluster_member_peek(s->c, s->leader);
	if (!s->standby || s->has_lock || m == NULL || str_eq(m->name, s->v->name) ||
		!s->pg_there || !s->v->sql->valid || s->primary)
		return false;
	bool arrived =
		m->timeline > s->v->sql->timeline || str_eq(m->replication_state, "streaming");
	/* One ttl after the divergence check, it is enough that the leader's PostgreSQL runs. */
	if (str_eq(m->state, "running") &&
		(arrived || s->v->now_ms - s->m->rewind.checked_ms >= s->set->ttl_ms))
		return false;
	/* This wait has no time limit, so plan_stuck() shows it in the member list. */
	return plan_stuck(s, RULE_6_5,
		"pg_rewind is needed, waiting until the standby leader %s follows the remote member",
		s->leader);
}

/* Plans the divergence check, pg_rewind or a reinit, if one is due (rule 6.5). */
bool rewind_step(struct step *s)
{
	char source[LIMIT_NAME];
	bool open = s->m->rewind.state == REWIND_CHECK || s->m->rewind.state == REWIND_NEED;
	/* Repeat the check while this member has the leader's timeline ID but a different history.
	 * Only a new check can clear that state (X43). */
	if (s->m->rewind.twin && !open) {
		rewind_trigger(s);
		open = true;
	}
	/* Check again if a rewind from the remote primary is pending, but the standby cluster has
	 * been promoted since. The source is now the leader, from which this member may not have
	 * diverged. A needless pg_rewind would stop a standby that a failover may need. */
	if (s->m->rewind.state == REWIND_NEED && s->m->rewind.need_of_remote && !s->standby &&
		s->pg_there) {
		s->m->rewind.state = REWIND_CHECK;
		s->m->rewind.need_of_remote = false;
	}
	/* If the settings allow neither pg_rewind nor a reinit, divergence can only be reported. So
	 * let PostgreSQL start first, and check afterwards (X82). */
	bool starts = !rewind_allowed(s) && !s->pg_there && !s->m->rewind.twin;
	if (!open || !rewind_source(s, source) || starts)
		return false;
	const char *shown = s->standby ? "the remote member" : s->leader;
	bool fits;
	if (check_due(s)) {
		fits = str_copy(
			plan_task(s, TASK_REWIND_CHECK)->task.rewind.source, LIMIT_NAME, source);
		INVARIANT(fits);
		s->m->rewind.hold.check_began = true;
		s->m->rewind.hold.checked_early = !s->v->sql->valid || s->v->sql->wal_end_unknown;
		/* Use debug level: this repeats every loop_wait, and the check logs any change. */
		s->plan->log_level = HA_LOG_DEBUG;
		return plan_done(s, RULE_6_3, "checking whether this node diverged from %s", shown);
	}
	bool twin = s->m->rewind.twin && s->m->rewind.state == REWIND_CHECK;
	if (!twin && (s->m->rewind.state != REWIND_NEED || !rewind_allowed(s)))
		return false;
	if (twin && (!s->set->remove_on_diverged || s->standby || s->m->rewind.leader_reset))
		return refuse_to_follow(s, shown);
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
		struct ha_action *a = plan_task(s, TASK_REWIND);
		a->task.rewind.remove_on_failure = settings_failed_rewind_removes(s->set);
		fits = str_copy(a->task.rewind.source, LIMIT_NAME, source) &&
		       str_copy(s->m->rewind.source, LIMIT_NAME, source);
		INVARIANT(fits);
		return plan_done(s, RULE_6_5, "running pg_rewind from %s", shown);
	}
	if (s->set->remove_on_diverged && !s->standby) {
		/* The leader can be cloned only after its promotion and its bootstrap (X53, X46).
		 * After a failed clone the next one waits one loop_wait (X65). */
		again_ms = s->m->bootstrap.clone_failed_ms + s->set->loop_wait_ms;
		bool failed = s->m->bootstrap.clone_failed_ms != 0 && s->v->now_ms < again_ms;
		if (failed)
			plan_wake(s, again_ms);
		if (failed || !rewind_source_is_primary(s) || !cluster_init_valid(s->c))
			return plan_done(s, RULE_X65,
				"this member must be cloned again from %s, waiting until that is possible",
				shown);
		struct ha_action *a = plan_task(s, TASK_REINIT);
		a->task.clone.cause = REINIT_DIVERGED;
		a->task.timeout_ms = s->set->retry_timeout_ms;
		if (!clone_source(s, false, a->task.clone.source)) {
			fits = str_copy(a->task.clone.source, LIMIT_NAME, source);
			INVARIANT(fits);
		}
		return plan_done(s, RULE_6_5, "reinitializing due to diverged timelines");
	}
	return false;
}

/* Whether the last pg_rewind succeeded and still applies. It does not if the leader is known to
 * have changed since, because the new leader may lack the WAL that was copied (S9). */
bool rewound_for_leader(const struct step *s)
{
	char source[LIMIT_NAME];
	return s->m->rewind.state == REWIND_SUCCESS &&
	       (s->m->rewind.source[0] == '\0' || !rewind_source(s, source) ||
		       str_eq(source, s->m->rewind.source));
}

/* A stopped server is checked for divergence before its start, unless it was rewound or checked
 * since it stopped (B7). */
bool rewind_check_wanted(const struct step *s)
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

/* Takes over, or waits for, an external command such as pg_rewind that the previous worker started
 * and that still uses the data directory (X41). */
bool rule_orphan_job(struct step *s)
{
	if (!s->v->orphan_job || s->pg_there)
		return false;
	if (s->v->orphan_task == TASK_CRASH_RECOVERY) {
		s->m->postgres.crash_recovery_started_ms = s->v->now_ms;
		plan_task(s, TASK_CRASH_RECOVERY);
		return plan_done(
			s, RULE_X41, "taking over the crash recovery of the previous worker");
	}
	if (s->v->orphan_task == TASK_REWIND && !s->unlocked && s->leader_conn_url[0] != '\0' &&
		!str_eq(s->leader, s->v->name)) {
		s->m->rewind.state = REWIND_NEED;
		s->m->rewind.source[0] = '\0'; /* The source server of this pg_rewind is unknown. */
		struct ha_action *a = plan_task(s, TASK_REWIND);
		a->task.rewind.remove_on_failure = settings_failed_rewind_removes(s->set);
		bool fits = str_copy(a->task.rewind.source, LIMIT_NAME, s->leader);
		INVARIANT(fits);
		return plan_done(s, RULE_X41, "taking over pg_rewind of the previous worker");
	}
	if (s->v->orphan_task == TASK_CLONE && data_dir_unfinished(s) && !s->paused && !s->unlocked)
		return false; /* The bootstrap rule takes over the clone (K2). */
	return plan_done(s, RULE_X41,
		"waiting for the previous worker's job on the data directory to finish");
}

/* An interrupted pg_rewind leaves the directory inconsistent, although pg_control is unchanged. The
 * directory is rewound again or cloned, and never started (X42). */
bool rule_rewind_interrupted(struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (!f->valid || f->mark != PG_MARK_REWIND || s->m->rewind.state == REWIND_SUCCESS)
		return false;
	/* pg_rewind writes pg_control and backup_label last, and then runs fsync. So the rewind is
	 * complete if both are written, unless pg_rewind reported a failure or the machine has
	 * rebooted since (mark_from_before), which may have lost unsynced files. */
	bool written = f->control.valid && f->control.state == PG_DB_IN_ARCHIVE_RECOVERY &&
		       f->backup_label;
	if (written && s->m->rewind.state != REWIND_FAILED && !f->mark_from_before) {
		plan_add(s, HA_CLEAR_MARK);
		s->m->rewind.state = REWIND_SUCCESS;
		s->m->rewind.source[0] = '\0';
		start_failures_forget(s);
		data_replaced(s->m);
		return false;
	}
	if (written)
		s->m->rewind.state = REWIND_FAILED;
	s->plan->log_level = HA_LOG_WARNING;
	if (s->has_lock && switchover_removal_pending(s))
		return true;
	if (s->has_lock) {
		plan_release(s);
		return plan_done(s, RULE_X42,
			"released leader key: an interrupted pg_rewind left the data directory inconsistent");
	}
	bool again = s->m->rewind.state != REWIND_FAILED && rewind_allowed(s);
	if (again) {
		s->m->rewind.state = REWIND_NEED;
		if (rewind_step(s))
			return true;
		if (s->v->can_rewind)
			return plan_stuck(s, RULE_X42,
				"an interrupted pg_rewind must be repeated: waiting for a leader");
	}
	s->plan->log_level = HA_LOG_ERROR;
	return plan_stuck(s, RULE_X42,
		"an interrupted pg_rewind left the data directory inconsistent and cannot be repeated: reinitialize this member (pgregentctl reinit)");
}
