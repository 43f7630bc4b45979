/* When to check for divergence, run pg_rewind, or finish an interrupted one (rules 6.3, 6.5,
 * X41, X42). */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/space/space.h"

/* Plans crash recovery in single-user mode, at most once between two starts. It is needed only for
 * pg_rewind or for a leader race (B4). */
bool plan_crash_recovery(struct step *s, enum rule rule)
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

/* The server to compare with and to rewind from: the remote primary, or a leader with an address.
 */
bool rewind_source(const struct step *s, char out[static LIMIT_NAME])
{
	/* A standby cluster that uses only an archive has none. */
	if (s->standby)
		return s->set->standby_host[0] != '\0' &&
		       str_copy(out, LIMIT_NAME, HA_TARGET_REMOTE);
	if (s->unlocked || s->leader[0] == '\0' || str_eq(s->leader, s->v->name) ||
		s->leader_conn_url[0] == '\0')
		return false;
	return str_copy(out, LIMIT_NAME, s->leader);
}

/* False while the leader's member key shows that it is not promoted yet. Its new timeline does not
 * exist before that, so no check is possible (rule 6.3).
 */
bool rewind_source_is_primary(const struct step *s)
{
	const struct member *m = s->standby ? NULL : cluster_member_peek(s->c, s->leader);
	return m == NULL || str_eq(m->role, "primary") || str_eq(m->role, "master");
}

/* X43: on a disk that was rolled back, crash recovery writes WAL at an LSN that the cluster has
 * used already. Streaming would overwrite those records before the check can compare them. */
bool rewind_check_comes_first(const struct step *s)
{
	return s->m->rewind.recovered_unchecked && !s->unlocked && !rewind_source_is_primary(s);
}

/* A check without a result is repeated after one loop_wait. */
static bool check_due(const struct step *s)
{
	return s->m->rewind.state == REWIND_CHECK && rewind_source_is_primary(s) &&
	       (s->m->rewind.checked_ms == 0 ||
		       s->v->now_ms - s->m->rewind.checked_ms >= s->set->loop_wait_ms);
}

/* A standby would append the leader's WAL to its own, different WAL (X43). A standby leader
 * releases the leader key, so that a member with the remote primary's data can lead, and reinit is
 * allowed. */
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
		"the local timeline has the same ID as %s's but a different history, which "
		"pg_rewind cannot fix: reinitialize this member (pgregentctl reinit)",
		leader);
}

/* A rewound member needs WAL of the remote primary before it opens. If all members were rewound at
 * once and that primary then failed, none would open. So the standby leader is rewound first. A
 * running one gets one ttl to notice its own divergence. */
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
	/* The leader's rewind has no time limit, so the member list shows this wait. */
	return plan_stuck(s, RULE_6_5,
		"pg_rewind is needed, waiting until the standby leader %s follows the remote "
		"member",
		s->leader);
}

/* Plans the check for divergence, pg_rewind or a new base backup, if one is due (rule 6.5). Where
 * rewind is off, the check still runs for X82, but no start waits for it. */
bool rewind_step(struct step *s)
{
	char source[LIMIT_NAME];
	bool open = s->m->rewind.state == REWIND_CHECK || s->m->rewind.state == REWIND_NEED;
	/* Only another check can end a divergence under the same timeline ID (X43). */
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
		/* This repeats every loop_wait on a diverged member. The check logs a changed
		 * result itself. */
		s->plan->log_level = HA_LOG_DEBUG;
		return plan_done(s, RULE_6_3, "checking whether this node diverged from %s", shown);
	}
	bool twin = s->m->rewind.twin && s->m->rewind.state == REWIND_CHECK;
	if (!twin && (s->m->rewind.state != REWIND_NEED || !rewind_allowed(s)))
		return false;
	if (twin && !(s->set->remove_on_diverged && !s->standby))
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
		const struct pg_control *k = &s->v->files->control;
		if (!s->pg_there && k->valid && k->state == PG_DB_IN_ARCHIVE_RECOVERY &&
			plan_crash_recovery(s, RULE_6_5))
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

/* Whether the last pg_rewind has succeeded, and is not known to be from another member than the
 * current leader. A later leader may lack the WAL that was copied (S9). */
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

/* A job of the previous worker still works on the data directory. It is taken over or waited for
 * (X41). */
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
		s->m->rewind.source[0] = '\0'; /* Its source is not known. */
		struct ha_action *a = plan_task(s, TASK_REWIND);
		a->task.rewind.remove_on_failure = settings_failed_rewind_removes(s->set);
		bool fits = str_copy(a->task.rewind.source, LIMIT_NAME, s->leader);
		INVARIANT(fits);
		return plan_done(s, RULE_X41, "taking over pg_rewind of the previous worker");
	}
	if (s->v->orphan_task == TASK_CLONE && data_dir_unfinished(s) && !s->paused && !s->unlocked)
		return false; /* K2 takes the clone over. */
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
	/* pg_rewind writes this state and a backup_label at its end, and syncs the files only after
	 * that. So the directory is complete, unless pg_rewind failed or the machine has rebooted
	 * since. */
	bool written = f->control.valid && f->control.state == PG_DB_IN_ARCHIVE_RECOVERY &&
		       f->backup_label;
	if (written && s->m->rewind.state != REWIND_FAILED && !f->mark_from_before) {
		plan_add(s, HA_CLEAR_MARK);
		s->m->rewind.state = REWIND_SUCCESS;
		s->m->rewind.source[0] = '\0';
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
			"released leader key: an interrupted pg_rewind left the data directory "
			"inconsistent");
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
		"an interrupted pg_rewind left the data directory inconsistent and cannot be "
		"repeated: reinitialize this member (pgregentctl reinit)");
}
