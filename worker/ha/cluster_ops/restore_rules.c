/* pgregentctl restore: the next step of this member, from /restore and its data directory. Until
 * the phase "restored" is written, any fault ends with the old data; afterwards no member starts
 * that data again. Runs in the worker; pure. */
#include <stdio.h>

#include "common/core/utf8.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/ha/step.h"

#define LOOK_MS	   1000
#define FOLLOW_MS  200	 /* between two looks for the leader's timeline in the archive */
#define ARCHIVE_MS 60000 /* for the leader to archive that timeline */
#define KEY_TTLS   3	 /* for the previous leader to stop, and its key to expire */

/* ---- facts ---- */

static bool is_empty(const struct pg_files *f)
{
	return !f->dir_exists || f->dir_empty;
}

static bool has_copy(const struct ha_view *v, const struct restore *r)
{
	return v->restore.known && r->data_id != 0 && v->restore.copy_id == r->data_id;
}

static bool clones(const struct ha_view *v, const struct restore *r)
{
	return (v->task == TASK_CLONE || v->task == TASK_REINIT) &&
	       v->restore.clone_id == r->data_id;
}

/* No member had a timeline of that ID before the restore. A foreign database system is A14's. */
static bool beyond_doubt(const struct ha_view *v, const struct restore *r)
{
	const struct pg_control *k = &v->files->control;
	if (r->data_id == 0 || (v->sql->valid && v->sql->timeline >= r->data_timeline))
		return true;
	return v->files->valid && k->valid &&
	       (k->checkpoint_tli >= r->data_timeline || k->min_recovery_tli >= r->data_timeline ||
		       !str_eq(v->system_id, r->system_id));
}

/* An unfinished clone or bootstrap is never started, and the ordinary rules remove it. */
static bool has_old_data(const struct ha_view *v, const struct restore *r)
{
	const struct pg_files *f = v->files;
	bool unfinished = f->mark != PG_MARK_NONE && f->mark != PG_MARK_REWIND;
	return !is_empty(f) && v->restore.mark != r->data_id && (!unfinished || has_copy(v, r));
}

static enum restore_part data_part(const struct ha_view *v, const struct restore *r)
{
	if (clones(v, r))
		return RESTORE_PART_CLONING;
	if (beyond_doubt(v, r))
		return RESTORE_PART_NEW;
	if (!v->restore.known)
		return RESTORE_PART_NONE;
	if (!v->files->valid)
		return v->restore.mark == r->data_id ? RESTORE_PART_NEW : RESTORE_PART_NONE;
	if (has_old_data(v, r) || (is_empty(v->files) && has_copy(v, r)))
		return RESTORE_PART_OLD;
	return v->restore.mark == r->data_id ? RESTORE_PART_NEW : RESTORE_PART_CLONING;
}

enum restore_part restore_part_of(const struct ha_view *v)
{
	const struct restore *r = restore_peek(v->c);
	enum step_outcome prepared = v->restore.steps[RESTORE_STEP_PREPARE].outcome;
	if (!restore_runs(r))
		return r != NULL && r->data_id != 0 ? data_part(v, r) : RESTORE_PART_NONE;
	/* The member key is also written between a new snapshot and the next decision. */
	if (v->restore.steps_id != r->id)
		return RESTORE_PART_RESTORING;
	return prepared == STEP_OK	 ? RESTORE_PART_READY
	       : prepared == STEP_FAILED ? RESTORE_PART_FAILED
					 : RESTORE_PART_RESTORING;
}

bool restore_holds_back(const struct ha_view *v)
{
	const struct restore *r = restore_peek(v->c);
	if (r == NULL)
		return false;
	enum restore_part part = data_part(v, r);
	return r->phase == RESTORE_SWITCHING || v->task == TASK_RESTORE ||
	       part == RESTORE_PART_OLD || (part == RESTORE_PART_NONE && v->lock == LOCK_NONE);
}

void restore_obstacle(
	const struct cluster *c, const struct settings *set, char out[static PGU_TEXT_BYTES])
{
	const struct pg_upgrade *u = pgu_peek(c);
	snprintf(out, PGU_TEXT_BYTES, "%s",
		!cluster_init_valid(c) ? "the cluster is not initialized: for a new cluster from a "
					 "repository, set backup.bootstrap_from"
		: u != NULL && !pgu_ended(u)
			? "a major upgrade is in progress: end it with --finish or --back"
		: set->pause
			? "the cluster is in maintenance mode, in which nothing is fenced: run "
			  "pgregentctl resume"
		: set->standby_cluster ? "this is a standby cluster: restore the primary cluster"
		: c->failover_present  ? "a switchover or failover is pending: wait for it, or run "
					 "pgregentctl flush"
				       : "");
	for (unsigned i = 0; out[0] == '\0' && i < c->member_count; i++) {
		if (c->members[i].is_patroni)
			snprintf(out, PGU_TEXT_BYTES,
				"%s runs Patroni, which cannot take part: migrate it first",
				c->members[i].name);
	}
}

/* ---- parts of a plan ---- */

static bool waits(struct step *s, enum rule rule, const char *what)
{
	plan_wake(s, s->v->now_ms + LOOK_MS);
	return plan_done(s, rule, "restore: %s", what);
}

static void set_phase(struct step *s, enum restore_phase phase, const char *reason)
{
	struct ha_action *a = plan_add(s, HA_RESTORE_PHASE);
	a->restore.phase = phase;
	utf8_copy(a->restore.reason, sizeof(a->restore.reason), reason);
	plan_wake(s, s->v->now_ms + LOOK_MS);
}

static bool aborts(struct step *s, const char *reason)
{
	set_phase(s, RESTORE_ABORTED, reason);
	return waits(s, RULE_X151, "going back to the old data");
}

static enum step_outcome outcome(const struct step *s, enum restore_step step)
{
	return s->v->restore.steps[step].outcome;
}

static void run_beside(struct step *s, enum restore_step step)
{
	bool again = outcome(s, step) == STEP_TRY_AGAIN &&
		     s->v->now_ms - s->v->restore.steps[step].ended_ms >= s->set->loop_wait_ms;
	if (outcome(s, step) == STEP_NOT_RUN || again)
		plan_add(s, HA_RESTORE_JOB)->restore.step = step;
}

static bool run(struct step *s, enum restore_step step, enum rule rule, const char *what)
{
	bool failed = outcome(s, step) == STEP_FAILED || outcome(s, step) == STEP_TRY_AGAIN;
	int64_t again_ms = s->v->restore.steps[step].ended_ms +
			   (step == RESTORE_STEP_FOLLOW ? FOLLOW_MS : LOOK_MS);
	if (failed && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return plan_stuck(
			s, rule, "restore: %s failed, trying again: %s", what, s->v->restore.error);
	}
	plan_task(s, TASK_RESTORE)->task.restore_step = step;
	return plan_done(s, rule, "restore: %s", what);
}

/* True: decided, because PostgreSQL still runs or the leader key is still held. */
static bool step_aside(struct step *s, enum rule rule, bool release)
{
	if (s->v->task != TASK_NONE)
		plan_add(s, HA_TASK_CANCEL);
	if (s->v->task != TASK_NONE || s->v->proc == PG_PROC_FENCING || s->v->orphan_job)
		return waits(s, rule, "waiting for the previous operation to end");
	if (s->pg_there)
		return run(s, RESTORE_STEP_STOP, rule, "stopping PostgreSQL");
	if (!release || !s->has_lock)
		return false;
	plan_add(s, HA_WATCHDOG_OFF);
	plan_add(s, HA_RELEASE);
	s->plan->verdict = VERDICT_DROP;
	return plan_done(s, rule, "restore: released the leader key");
}

/* True: decided, because the leader key is not held yet. */
static bool needs_leader_key(struct step *s, enum rule rule, bool may_take)
{
	if (s->has_lock && s->v->lock == LOCK_HELD)
		return false;
	if (!s->unlocked || s->v->store == STORE_FAILING || !may_take)
		return waits(s, rule, "waiting for the leader key");
	plan_add(s, HA_ACQUIRE);
	return plan_await(s, STAGE_UPGRADE, AWAIT_DCS, s->set->retry_timeout_ms, rule);
}

/* ---- before the restored data is the cluster (X150, X151) ---- */

/* The cluster serves meanwhile, so the ordinary rules go on (X150). */
static void preparing(struct step *s, const struct restore *r)
{
	run_beside(s, RESTORE_STEP_PREPARE);
	if (outcome(s, RESTORE_STEP_PREPARE) != STEP_FAILED)
		return;
	/* An unfinished copy may have filled the volume of the running server. */
	if (str_eq(r->member, s->v->name))
		set_phase(s, RESTORE_ABORTED, s->v->restore.error);
	else if (s->v->restore.known && !has_copy(s->v, r))
		run_beside(s, RESTORE_STEP_CLEAN);
}

/* The standbys keep running, so they have every commit if the restore is aborted. */
static bool switching_other(struct step *s, const struct restore *r)
{
	if (cluster_member_peek(s->c, r->member) == NULL && s->v->store != STORE_FAILING)
		return aborts(s, "the member that was to lead has left");
	if ((s->has_lock || s->primary) && step_aside(s, RULE_X151, true))
		return true;
	return waits(s, RULE_X151, "waiting for the switch to the restored data");
}

/* A primary in failsafe mode runs without the leader key, as long as the members allow it (S1). */
static bool switching(struct step *s, const struct restore *r)
{
	const struct restore_facts *f = &s->v->restore;
	if (!str_eq(r->member, s->v->name))
		return switching_other(s, r);
	if (s->paused && s->v->store != STORE_FAILING)
		return aborts(s, "maintenance mode was turned on");
	if (!s->has_lock && s->v->now_ms - f->phase_since_ms >= KEY_TTLS * s->set->ttl_ms &&
		!s->pg_there && s->v->store != STORE_FAILING)
		return aborts(s, "the member that was to lead did not get the leader key");
	if (step_aside(s, RULE_X151, false) ||
		needs_leader_key(s, RULE_X151,
			s->has_lock ||
				(!failsafe_word_forbids(s) && !failsafe_excludes(s, s->v->name))))
		return true;
	if (outcome(s, RESTORE_STEP_PROMOTE) == STEP_NOT_RUN)
		return run(s, RESTORE_STEP_PROMOTE, RULE_X151, "ending the recovery of the copy");
	if (outcome(s, RESTORE_STEP_PROMOTE) != STEP_OK)
		return aborts(s, f->error);
	if (cluster_known_timeline(s->c) >= f->promoted_to)
		return aborts(s, "another member was promoted meanwhile");
	set_phase(s, RESTORE_RESTORED, "");
	return waits(s, RULE_X152, "making the restored data the cluster");
}

/* ---- afterwards (X152, X153) ---- */

/* No other member can run the restored data yet, so there is no leader race. */
static bool lead(struct step *s)
{
	if (needs_leader_key(s, RULE_X152, true))
		return true;
	lead_other_data(s);
	utf8_copy(s->m->timeline.reason, sizeof(s->m->timeline.reason), "pgregentctl restore");
	s->m->leader.stopped_for_upgrade = true;
	if (outcome(s, RESTORE_STEP_KEYS) != STEP_OK)
		return run(
			s, RESTORE_STEP_KEYS, RULE_X152, "rewriting /sync, /history and /status");
	return run(s, RESTORE_STEP_ACTIVATE, RULE_X152, "moving the restored data into place");
}

static bool leader_has_data(const struct step *s, const struct restore *r)
{
	const struct member *m = s->unlocked ? NULL : cluster_leader_peek(s->c);
	return m != NULL && m->timeline >= r->data_timeline && str_eq(m->role, "primary") &&
	       str_eq(m->state, "running");
}

static bool follow_leader(struct step *s)
{
	enum step_outcome followed = outcome(s, RESTORE_STEP_FOLLOW);
	bool late = s->v->now_ms - s->v->restore.steps[RESTORE_STEP_FOLLOW].first_ms >= ARCHIVE_MS;
	if (followed == STEP_FAILED || (followed == STEP_TRY_AGAIN && late))
		return run(
			s, RESTORE_STEP_DISCARD, RULE_X153, "giving up the copy for a new clone");
	return run(s, RESTORE_STEP_FOLLOW, RULE_X153, "moving the restored data into place");
}

static bool replace_data(struct step *s, const struct restore *r)
{
	const struct ha_view *v = s->v;
	enum restore_part part = data_part(v, r);
	bool leads = str_eq(r->data_member, v->name) && has_copy(v, r);
	if (part == RESTORE_PART_NEW || clones(v, r) || s->m->bootstrap.running)
		return false;
	/* A stalled disk must not keep the other rules from demoting a primary. */
	if (part == RESTORE_PART_NONE && s->primary && v->lock != LOCK_NONE)
		return false;
	if (part == RESTORE_PART_NONE)
		return waits(s, RULE_X153, "checking which data the data directory has");
	if (part == RESTORE_PART_CLONING && v->task == TASK_NONE) {
		bool held = s->has_lock || (s->unlocked && !s->set->no_leader_methods);
		return !held && !leader_has_data(s, r) &&
		       waits(s, RULE_X153, "waiting for a leader with the restored data");
	}
	if (step_aside(s, RULE_X153, !leads))
		return true;
	forget_database_system(s);
	plan_set_role(s, PG_ROLE_UNINITIALIZED);
	if (!is_empty(v->files))
		return run(s, RESTORE_STEP_SET_ASIDE, RULE_X153, "setting the old data aside");
	if (v->files->mark != PG_MARK_NONE)
		plan_add(s, HA_CLEAR_MARK);
	if (r->phase != RESTORE_PREPARING && leads)
		return lead(s);
	if (r->phase != RESTORE_PREPARING && leader_has_data(s, r))
		return follow_leader(s);
	return waits(s, RULE_X153, "waiting for a leader with the restored data");
}

bool rule_restore(struct step *s)
{
	const struct restore *r = restore_peek(s->c);
	const struct ha_view *v = s->v;
	if (v->task == TASK_RESTORE) {
		if (v->restore.running == RESTORE_STEP_PROMOTE &&
			(r == NULL || r->phase != RESTORE_SWITCHING))
			plan_add(s, HA_TASK_CANCEL);
		return plan_done(s, RULE_X151, "restore: a step is in progress");
	}
	if (r == NULL)
		return false;
	if (r->phase == RESTORE_SWITCHING)
		return switching(s, r);
	/* A preparation would keep the other steps waiting. */
	bool in_the_way = data_part(v, r) == RESTORE_PART_NONE ||
			  (data_part(v, r) == RESTORE_PART_OLD && !is_empty(v->files));
	if (r->phase == RESTORE_PREPARING && !in_the_way)
		preparing(s, r);
	if (r->phase == RESTORE_ABORTED && v->restore.known && !has_copy(v, r))
		run_beside(s, RESTORE_STEP_CLEAN);
	if (r->phase == RESTORE_RESTORED && v->restore.known && v->restore.copy_id != r->id)
		run_beside(s, RESTORE_STEP_CLEAN);
	if (replace_data(s, r))
		return true;
	return r->phase == RESTORE_RESTORED && v->task == TASK_NONE && !v->orphan_job &&
	       resume_primary(s, RULE_X152, "restore");
}
