/* Detects a broken replica, and reinitializes it if that helps and is allowed (X107). The faults
 * are removed WAL (X105), failed starts or damaged data (X106), a hung restore_command (X108) and a
 * refused replication login (X109). A timeout alone never causes a reinit. */
#include <stdarg.h>
#include <stdio.h>
#include <sys/param.h>

#include "common/core/utf8.h"
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/repair/repair.h"

#define FAILURES_BEFORE_TRIAL 2
#define TRIAL_AGAIN_CYCLES    10
#define TRIAL_MIN_MS	      5000
#define TRIAL_MAX_MS	      600000
#define SURVIVED_MS	      2000
#define CLONE_PAUSE_MAX_MS    3600000
#define RESTORE_GRACE_MS      1000

static bool clone_helps(enum repair_fault fault)
{
	return fault != FAULT_NONE && fault < FAULT_START;
}

/* Whether the settings allow an automatic clone for this fault. A user who sets
 * remove_data_directory_on_diverged_timelines accepts even clones that lose WAL, so that setting
 * implies reinit_broken_replica. As in Patroni, standby clusters get no automatic clone. */
static bool clone_allowed(const struct settings *set, enum repair_fault fault)
{
	bool rewind = fault == FAULT_HALF_REWOUND && set->remove_on_rewind_failure;
	return clone_helps(fault) && (set->reinit_broken || set->remove_on_diverged || rewind) &&
	       !set->standby_cluster;
}

static void clear_fault(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	r->fault = FAULT_NONE;
	r->obstacle[0] = '\0';
	r->approved_ms = 0;
}

static void fault_over(struct step *s)
{
	if (s->m->repair.fault != FAULT_NONE)
		plan_note(s, HA_LOG_INFO, "resolved: %s", s->m->repair.reason);
	clear_fault(s);
}

static void set_fault(struct step *s, enum repair_fault fault, const char *fmt, ...) PRINTF(3, 4);

static void set_fault(struct step *s, enum repair_fault fault, const char *fmt, ...)
{
	struct ha_repair *r = &s->m->repair;
	char text[2 * sizeof(r->reason)];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	utf8_copy(r->reason, sizeof(r->reason), text);
	if (r->fault == fault)
		return;
	clear_fault(s);
	r->fault = fault;
	r->since_ms = s->v->now_ms;
	plan_note(s, HA_LOG_WARNING, "%s%s rule=%s", r->reason,
		clone_helps(fault) && !clone_allowed(s->set, fault) ? "; run pgregentctl reinit"
								    : "",
		fault == FAULT_WAL_REMOVED     ? "X105"
		: fault == FAULT_RESTORE_HANGS ? "X108"
		: fault == FAULT_LOGIN_REFUSED ? "X109"
					       : "X106");
}

static void set_obstacle(struct step *s, const char *text)
{
	struct ha_repair *r = &s->m->repair;
	if (text[0] != '\0' && !str_eq(text, r->obstacle))
		plan_note(s, HA_LOG_INFO, "the replica is not cloned yet: %s rule=X107", text);
	utf8_copy(r->obstacle, sizeof(r->obstacle), text);
}

static void watch_directory(struct step *s)
{
	const struct pg_files *f = s->v->files;
	enum repair_fault fault = s->m->repair.fault;
	if (!f->valid)
		return;
	if ((fault == FAULT_CONTROL_FILE && f->control.valid) ||
		(fault == FAULT_HALF_REWOUND && f->mark != PG_MARK_REWIND))
		fault_over(s);
	if (s->v->proc != PG_PROC_NONE || s->v->task != TASK_NONE || s->v->orphan_job)
		return;
	enum pg_control_fault control = f->control.valid ? PG_CONTROL_GOOD : f->control.fault;
	if (!f->dir_readable)
		set_fault(s, FAULT_START, "the data directory is not accessible");
	else if (f->mark == PG_MARK_REWIND && s->m->rewind.state == REWIND_FAILED)
		set_fault(s, FAULT_HALF_REWOUND, "pg_rewind did not finish and cannot be repeated");
	/* If backup_label exists, a missing pg_control does not count as damage. A user may still
	 * be running pg_basebackup, which writes pg_control last. */
	else if (control == PG_CONTROL_ABSENT && f->backup_label)
		set_fault(s, FAULT_START,
			"the data directory holds an incomplete base backup: finish it, or run pgregentctl reinit");
	else if (control == PG_CONTROL_ABSENT || control == PG_CONTROL_SHORT ||
		 control == PG_CONTROL_CRC)
		set_fault(s, FAULT_CONTROL_FILE, "data is damaged: global/pg_control %s",
			control == PG_CONTROL_ABSENT ? "is missing" : "is not valid");
	else if (control != PG_CONTROL_GOOD)
		set_fault(s, FAULT_START, "could not read global/pg_control");
}

static bool is_start(enum ha_task task)
{
	return task == TASK_RESTART_AFTER_FAILURE || task == TASK_FOLLOW_AFTER_DEMOTION ||
	       task == TASK_CHANGE_CONNINFO;
}

/* A member that has diverged may not find its last checkpoint, which looks like damage. Only the
 * divergence check can tell the two apart. */
static bool may_need_rewind(const struct step *s)
{
	return s->m->rewind.state == REWIND_CHECK && s->v->repair->check_refusal[0] != '\0' &&
	       s->v->control_timeline < cluster_timeline(s->c);
}

static void trial_ended(struct step *s)
{
	const struct repair_facts *f = s->v->repair;
	s->m->repair.trial_ms = s->v->now_ms;
	if (s->v->task_result == TASK_RESULT_CANCELLED)
		return;
	if (may_need_rewind(s))
		set_fault(s, FAULT_START,
			"PostgreSQL does not start and may need pg_rewind, but the leader refuses the login: %s",
			f->check_refusal);
	else if (f->trial_damage)
		set_fault(s, FAULT_DAMAGE_AT_START, "data is damaged: %s", f->trial_error);
	/* PostgreSQL's own hint names only the setting, which the agent never allows. */
	else if (strstr(f->trial_error, "wal_level=minimal") != NULL)
		set_fault(s, FAULT_START,
			"PostgreSQL does not start as a standby: its WAL has wal_level=minimal, as after pg_resetwal; see docs/reference/broken-replica.md");
	else
		set_fault(s, FAULT_START, "PostgreSQL does not start: %s",
			f->trial_error[0] != '\0' ? f->trial_error : "its log has the cause");
}

/* Resets the count of failed starts once PostgreSQL has outlasted its last failed run by
 * SURVIVED_MS, or has run for one ttl. A standby may accept connections and crash only when replay
 * reaches a bad WAL record. An earlier reset would hide such a crash loop. */
static void watch_survival(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	bool fault = r->fault == FAULT_START || r->fault == FAULT_DAMAGE_AT_START;
	if ((r->failures == 0 && !fault) || !s->pg_there ||
		!(s->v->sql->valid || s->v->sql->refused))
		return;
	int64_t span_ms = r->failures > 0 ? r->lifetime_ms + SURVIVED_MS : 0;
	int64_t until_ms =
		s->v->proc_started_at_ms + (span_ms < s->set->ttl_ms ? span_ms : s->set->ttl_ms);
	if (s->v->now_ms < until_ms) {
		plan_wake(s, until_ms);
		return;
	}
	r->failures = 0;
	r->trial_ms = 0;
	if (fault)
		fault_over(s);
}

static void watch_starts(struct step *s)
{
	const struct ha_view *v = s->v;
	struct ha_repair *r = &s->m->repair;
	bool exited = v->proc == PG_PROC_NONE && v->repair->exit_failed;
	if (exited && v->generation != r->failed_generation) {
		r->failed_generation = v->generation;
		r->lifetime_ms = v->now_ms - v->proc_started_at_ms;
		r->failures++;
	}
	/* start_error says why the agent could not start PostgreSQL. It is empty if the postmaster
	 * was started and then exited. */
	if (is_start(v->task_ended) && v->task_result == TASK_RESULT_FALSE &&
		v->repair->start_error[0] != '\0' && r->fault != FAULT_CONTROL_FILE)
		set_fault(s, FAULT_START, "PostgreSQL does not start: %s", v->repair->start_error);
	if (v->task_ended == TASK_TRIAL_START)
		trial_ended(s);
	watch_survival(s);
}

static void watch_logins(struct step *s)
{
	const struct ha_view *v = s->v;
	bool damage = s->pg_there && v->sql->refused && v->repair->login_damage[0] != '\0';
	if (damage && v->now_ms - v->sql->failed_since_ms >= s->set->loop_wait_ms)
		set_fault(s, FAULT_DAMAGE_AT_LOGIN, "data is damaged: %s", v->repair->login_damage);
	else if (!damage && s->m->repair.fault == FAULT_DAMAGE_AT_LOGIN)
		fault_over(s);
}

static bool is_about_wal(enum repair_fault fault)
{
	return fault == FAULT_WAL_REMOVED || fault == FAULT_RESTORE_HANGS ||
	       fault == FAULT_LOGIN_REFUSED;
}

static bool streams(const struct step *s)
{
	return s->pg_there && s->v->sql->valid && s->v->sql->receiver_streaming;
}

static bool restore_hangs(const struct step *s)
{
	int64_t since_ms = s->v->repair->restore_since_ms;
	return since_ms != 0 && s->v->now_ms - since_ms >= s->set->ttl_ms;
}

/* Tracks progress by the replay LSN: even a failing WAL receiver briefly reports "streaming". */
static void watch_replay(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	bool advanced = s->v->sql->valid && s->v->sql->replay_lsn > r->replay_lsn;
	if (advanced || !s->pg_there || r->replayed_ms == 0)
		r->replayed_ms = s->v->now_ms;
	if (advanced)
		r->replay_lsn = s->v->sql->replay_lsn;
	if ((advanced && is_about_wal(r->fault)) ||
		(r->fault == FAULT_RESTORE_HANGS && !restore_hangs(s)))
		fault_over(s);
	if (restore_hangs(s) && !clone_helps(r->fault))
		set_fault(s, FAULT_RESTORE_HANGS,
			"restore_command has not returned for %d seconds, and WAL replay waits for it",
			(int)(s->set->ttl_ms / 1000));
	if (!streams(s))
		r->streams_since_ms = 0;
	else if (r->streams_since_ms == 0)
		r->streams_since_ms = s->v->now_ms;
	else if (s->v->now_ms - r->streams_since_ms >= s->set->loop_wait_ms &&
		 r->fault == FAULT_NONE)
		r->clones = 0;
}

static void watch_promotion(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	bool promoting = !s->unlocked && !member_reports_leading(cluster_leader_peek(s->c));
	if (promoting || r->promoting)
		r->promoting_ms = s->v->now_ms;
	r->promoting = promoting;
}

/* Re-enables a restore_command that was disabled because it hung, once PostgreSQL streams or has
 * stopped. */
static void resume_restore(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	if (!r->restore_suspended || s->v->generation == r->suspended_generation ||
		s->v->task != TASK_NONE)
		return;
	/* Before PostgreSQL 14, wait for a stop. The change needs a restart there, and a restarted
	 * standby would run the command, and hang again, before it tries to stream. */
	if (!s->pg_there || (streams(s) && s->v->sql->server_version >= 140000))
		r->restore_suspended = false;
}

/* Returns the earliest time of the next automatic clone. Each futile clone doubles the delay. */
static int64_t clone_due_ms(const struct step *s)
{
	const struct ha_repair *r = &s->m->repair;
	int64_t pause_ms = r->clones > 0 ? s->set->ttl_ms : 0;
	for (unsigned i = 1; i < r->clones && pause_ms < CLONE_PAUSE_MAX_MS; i++)
		pause_ms *= 2;
	return r->cloned_ms + (pause_ms < CLONE_PAUSE_MAX_MS ? pause_ms : CLONE_PAUSE_MAX_MS);
}

/* Handles the result of the periodic search for the WAL that a stalled standby needs next. Returns
 * true if two searches found that this WAL was removed. With a WAL archive they must be one ttl
 * apart, because a briefly unreachable archive looks like one that lacks the WAL. */
static bool take_supply(struct step *s)
{
	const struct repair_facts *f = s->v->repair;
	struct ha_repair *r = &s->m->repair;
	if (f->supply == SUPPLY_UNKNOWN || (clone_helps(r->fault) && !is_about_wal(r->fault)))
		return false;
	if (f->supply != SUPPLY_UPSTREAM && f->supply != SUPPLY_LOCAL && r->restore_suspended) {
		/* Re-enable restore_command, because only the archive may have the needed WAL. */
		r->restore_suspended = false;
	} else if (f->supply == SUPPLY_NONE && f->needed_lsn >= r->replay_lsn) {
		bool again = r->fault == FAULT_WAL_REMOVED && r->needed_lsn == f->needed_lsn;
		set_fault(s, FAULT_WAL_REMOVED, "cannot catch up: %s", f->detail);
		r->needed_lsn = f->needed_lsn;
		if (!again)
			r->since_ms = s->v->now_ms;
		return again && (!f->has_archive || s->v->now_ms - r->since_ms >= s->set->ttl_ms);
	} else if (r->fault == FAULT_RESTORE_HANGS) {
		r->approved_ms = f->supply == SUPPLY_UPSTREAM ? s->v->now_ms : 0;
	} else if (f->supply == SUPPLY_LOGIN_REFUSED) {
		if (r->fault == FAULT_WAL_REMOVED)
			set_obstacle(s, f->detail);
		else
			set_fault(s, FAULT_LOGIN_REFUSED, "%s", f->detail);
	} else if (is_about_wal(r->fault)) {
		fault_over(s);
	}
	return false;
}

/* A standby that can get WAL and replays none may have another history under the leader's timeline
 * ID, for example from the archive. No change of the upstream then causes a check (X43). */
static void suspect_divergence(struct step *s)
{
	const struct repair_facts *f = s->v->repair;
	struct ha_repair *r = &s->m->repair;
	bool supplied = f->supply == SUPPLY_LOCAL || f->supply == SUPPLY_UPSTREAM ||
			f->supply == SUPPLY_ARCHIVE;
	if (!(supplied || f->upstream_lacks_wal) || s->standby || s->paused || !s->v->sql->valid ||
		r->compared_lsn == r->replay_lsn || s->m->timeline.diverged ||
		r->fault != FAULT_NONE || f->restore_since_ms != 0 ||
		s->v->now_ms - r->replayed_ms < s->set->loop_wait_ms)
		return;
	r->compared_lsn = r->replay_lsn;
	rewind_trigger(s);
}

/* A promotion that crashed leaves the history file of a timeline without WAL. PostgreSQL aims at
 * that timeline from its next start on, and refuses each later one that does not descend from it. A
 * restart makes it choose the latest. The check for divergence comes first (X241). If no ID lies
 * between the two timelines, the stall has another cause, which a restart could hide. */
static void suspect_dead_timeline(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	const struct member *upstream = cluster_member_peek(s->c, r->order.upstream);
	if (upstream == NULL || s->v->repair->supply != SUPPLY_UPSTREAM || s->standby ||
		r->fault != FAULT_NONE || r->compared_lsn != r->replay_lsn ||
		s->m->rewind.state == REWIND_NEED || my_timeline(s) <= 0 ||
		upstream->timeline <= my_timeline(s) + 1 || upstream->timeline == r->restarted_for)
		return;
	r->restarted_for = upstream->timeline;
	r->restart_due = true;
}

static void take_response(struct step *s)
{
	const struct repair_facts *f = s->v->repair;
	struct ha_repair *r = &s->m->repair;
	if (!r->pending || f->serial != r->order.serial)
		return;
	r->pending = false;
	r->answered_ms = s->v->now_ms;
	r->approved_ms = 0;
	bool about_wal = r->order.upstream[0] != '\0';
	if (about_wal) {
		suspect_dead_timeline(s);
		suspect_divergence(s);
	}
	bool confirmed = about_wal ? take_supply(s) : r->fault != FAULT_WAL_REMOVED;
	if (!clone_helps(r->fault) || r->order.source[0] == '\0')
		return;
	/* Try another start before deleting the data if an obstacle to cloning, such as an
	 * unmounted volume, has just gone. That obstacle may also have made the last start fail,
	 * and the data may be intact. */
	if (f->clone_safe && r->fault == FAULT_DAMAGE_AT_START && r->obstacle[0] != '\0') {
		clear_fault(s);
		r->trial_ms = 0;
		return;
	}
	if (f->clone_safe || f->obstacle[0] != '\0')
		set_obstacle(s, f->obstacle);
	if (confirmed && f->clone_safe)
		r->approved_ms = s->v->now_ms;
}

static const char *cluster_obstacle(const struct step *s)
{
	const struct member *leader = cluster_leader_peek(s->c);
	if (s->paused)
		return "the cluster is in maintenance mode";
	if (s->v->store != STORE_OK || !s->v->c_fresh || s->injected)
		return "the DCS is unreachable";
	if (leader == NULL || str_eq(s->leader, s->v->name) || !cluster_init_valid(s->c) ||
		!str_eq(leader->state, "running") ||
		!(str_eq(leader->role, "primary") || str_eq(leader->role, "master")))
		return "the cluster has no running primary";
	if (s->v->now_ms < clone_due_ms(s))
		return "the last clone did not help, and the next one is delayed";
	return NULL;
}

/* Whether this standby should get WAL from its upstream, but has replayed none for loop_wait. It is
 * false if the stall has a known cause other than missing WAL, such as divergence (X82). */
static bool waits_for_wal(const struct step *s)
{
	const struct ha_repair *r = &s->m->repair;
	const struct ha_view *v = s->v;
	bool recovers = v->sql->valid ? !v->sql->replay_paused : s->starting && !v->sql->refused;
	return v->proc == PG_PROC_RUNNING && recovers && !s->set->tags.nostream &&
	       (!streams(s) || is_about_wal(r->fault)) && !s->m->timeline.diverged &&
	       (!clone_helps(r->fault) || r->fault == FAULT_WAL_REMOVED) &&
	       v->now_ms - r->replayed_ms >= s->set->loop_wait_ms &&
	       cluster_member_peek(s->c, v->following) != NULL;
}

static void order_check(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	struct repair_order order = { .serial = r->order.serial + 1 };
	if (r->pending || r->approved_ms != 0)
		return;
	if (waits_for_wal(s))
		memcpy(order.upstream, s->v->following, LIMIT_NAME);
	bool considered = clone_allowed(s->set, r->fault) &&
			  (r->fault != FAULT_WAL_REMOVED || order.upstream[0] != '\0');
	const char *obstacle = considered ? cluster_obstacle(s) : NULL;
	if (obstacle != NULL)
		set_obstacle(s, obstacle);
	/* Ask for a check that a clone is safe. Setting order.leader adds the condition that the
	 * leader has all of this member's WAL, which the clone deletes. Omit that condition after
	 * an interrupted pg_rewind, which was discarding WAL anyway. */
	else if (considered && clone_source(s, false, order.source) &&
		 r->fault != FAULT_HALF_REWOUND)
		memcpy(order.leader, s->leader, LIMIT_NAME);
	if (order.upstream[0] == '\0' && order.source[0] == '\0')
		return;
	int64_t due_ms = r->answered_ms + s->set->loop_wait_ms;
	if (s->v->now_ms < due_ms) {
		plan_wake(s, due_ms);
		return;
	}
	r->order = order;
	r->pending = true;
}

/* Faults are tracked only on a replica whose data directory is neither empty nor being replaced. */
static bool is_replica_with_data(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	bool empty = f->valid && (!f->dir_exists || (f->dir_readable && f->dir_empty));
	bool rewound = s->v->task_ended == TASK_REWIND && s->v->task_result == TASK_RESULT_TRUE;
	bool copies = (s->v->task == TASK_CLONE || s->v->task == TASK_REINIT) && !s->starting;
	return !s->has_lock && !s->primary && !s->m->bootstrap.running && !empty && !rewound &&
	       !copies && !data_dir_unfinished(s);
}

static void forget(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	clear_fault(s);
	r->pending = r->restart_due = false;
	r->replay_lsn = r->compared_lsn = 0;
	r->replayed_ms = r->trial_ms = r->streams_since_ms = 0;
	r->failures = 0;
	r->failed_generation = s->pg_there ? 0 : s->v->generation;
	r->restore_suspended = false;
}

void repair_remember(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	if (s->v->repair == NULL)
		return;
	if (!is_replica_with_data(s)) {
		forget(s);
		return;
	}
	if (s->v->now_ms - r->approved_ms >= s->set->loop_wait_ms)
		r->approved_ms = 0;
	r->restart_due &= waits_for_wal(s);
	watch_starts(s);
	watch_directory(s);
	watch_logins(s);
	watch_replay(s);
	watch_promotion(s);
	resume_restore(s);
	take_response(s);
	order_check(s);
}

static void plan_restart(struct step *s)
{
	struct ha_action *a = plan_task(s, TASK_CHANGE_CONNINFO);
	a->task.force = true;
	a->task.start.role = PG_ROLE_REPLICA;
	memcpy(a->task.start.target, s->m->repair.order.upstream, LIMIT_NAME);
}

static bool restart_for_timeline(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	if (!r->restart_due || s->paused || s->unlocked || s->v->task != TASK_NONE ||
		s->v->orphan_job || !str_eq(r->order.upstream, s->v->following))
		return false;
	r->restart_due = false;
	plan_restart(s);
	return plan_done(s, RULE_X241,
		"restarting PostgreSQL: it does not follow %s to timeline %lld", r->order.upstream,
		(long long)r->restarted_for);
}

/* A command that began when the leader died has lasted ttl at the failover. The agent's own command
 * ends once the successor is promoted, so the restart waits for that, up to another ttl. */
static bool restart_without_restore(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	int64_t due_ms = MIN(r->promoting_ms + RESTORE_GRACE_MS,
		s->v->repair->restore_since_ms + 2 * s->set->ttl_ms);
	if (s->v->now_ms < due_ms) {
		plan_wake(s, due_ms);
		return false;
	}
	plan_restart(s);
	r->restore_suspended = true;
	r->suspended_generation = s->v->generation;
	clear_fault(s);
	return plan_done(s, RULE_X108,
		"restarting PostgreSQL without restore_command, to stream from %s",
		r->order.upstream);
}

/* Whether the running task has nothing left to do but start PostgreSQL. */
static bool task_only_starts(const struct step *s)
{
	enum ha_task task = s->v->task;
	bool ends_with_start = task == TASK_RESTART || task == TASK_CLONE || task == TASK_REINIT;
	return is_start(task) || task == TASK_TRIAL_START || (ends_with_start && s->starting);
}

bool repair_start_is_futile(const struct step *s)
{
	const struct ha_timeline *t = &s->m->timeline;
	return (clone_helps(s->m->repair.fault) || (t->diverged && t->told)) && task_only_starts(s);
}

/* Clones a broken replica, or restarts it with restore_command disabled if that command hangs. A
 * start task may wait for ever for removed WAL, so this rule must precede rule_task_running(),
 * which ends the HA cycle while any task runs. */
bool rule_repair(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	if (restart_for_timeline(s))
		return true;
	if (r->approved_ms == 0 || s->paused || s->v->orphan_job || s->v->proc == PG_PROC_FENCING ||
		(s->v->task != TASK_NONE && !(task_only_starts(s) && s->starting)))
		return false;
	if (r->fault == FAULT_RESTORE_HANGS)
		return str_eq(r->order.upstream, s->v->following) && restart_without_restore(s);
	bool same_leader = r->order.leader[0] == '\0' || str_eq(r->order.leader, s->leader);
	bool replay_paused = s->v->sql->valid && s->v->sql->replay_paused;
	if (!clone_allowed(s->set, r->fault) || cluster_obstacle(s) != NULL || !same_leader ||
		replay_paused || (r->fault == FAULT_DAMAGE_AT_START && s->pg_there))
		return false;
	struct ha_action *a = plan_task(s, TASK_REINIT);
	a->task.clone.cause = REINIT_BROKEN;
	a->task.clone.seen_ms = r->approved_ms;
	a->task.force = true;
	a->task.timeout_ms = s->set->retry_timeout_ms;
	memcpy(a->task.clone.source, r->order.source, LIMIT_NAME);
	r->approved_ms = 0;
	r->clones++;
	r->cloned_ms = s->v->now_ms;
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_X107, "reinitializing from %s: %s", r->order.source, r->reason);
}

/* After repeated failed starts, plans a trial start: PostgreSQL runs without clients, and the agent
 * captures its error message. The trial is repeated periodically, as the cause may change. */
bool repair_before_start(struct step *s)
{
	struct ha_repair *r = &s->m->repair;
	const struct pg_files *f = s->v->files;
	if (r->fault == FAULT_DAMAGE_AT_START && r->pending && r->order.source[0] != '\0')
		return plan_done(s, RULE_X107, "checking whether the replica can be cloned");
	bool due = r->trial_ms == 0 ||
		   s->v->now_ms - r->trial_ms >= TRIAL_AGAIN_CYCLES * s->set->loop_wait_ms;
	if (r->failures < FAILURES_BEFORE_TRIAL || !due || !f->control.valid ||
		!(f->standby_signal || f->recovery_conf) || s->m->rewind.twin)
		return false;
	int64_t limit_ms = TRIAL_MIN_MS + 2 * r->lifetime_ms;
	plan_task(s, TASK_TRIAL_START)->task.timeout_ms =
		limit_ms < TRIAL_MAX_MS ? limit_ms : TRIAL_MAX_MS;
	r->failures = FAILURES_BEFORE_TRIAL - 1; /* The next trial needs another failed start. */
	return plan_done(s, RULE_X106,
		"PostgreSQL failed repeatedly: starting it without clients to read its error");
}

bool ha_repair_needed(const struct ha_memory *memory)
{
	return clone_helps(memory->repair.fault);
}

bool ha_repair_problem(
	const struct settings *set, const struct ha_memory *memory, char *out, size_t size)
{
	const struct ha_repair *r = &memory->repair;
	char text[sizeof(r->reason) + sizeof(r->obstacle) + 64];
	if (r->fault == FAULT_NONE)
		return false;
	if (!clone_helps(r->fault))
		snprintf(text, sizeof(text), "%s", r->reason);
	else if (!clone_allowed(set, r->fault))
		snprintf(text, sizeof(text), "%s; run pgregentctl reinit", r->reason);
	else if (r->obstacle[0] == '\0')
		snprintf(text, sizeof(text), "%s; automatic reinit is pending", r->reason);
	else
		snprintf(text, sizeof(text), "%s; no automatic reinit: %s", r->reason, r->obstacle);
	utf8_copy(out, size, text);
	return true;
}
