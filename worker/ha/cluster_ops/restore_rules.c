/* Decides this member's next step in pgregentctl restore. Until /restore has the phase "restored",
 * a failure leaves the old data in use. From that phase on, no member starts the old data. Pure. */
#include <stdio.h>

#include "common/core/utf8.h"
#include "worker/ha/cluster_ops/driver.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/ha/failsafe/failsafe.h"

/* How long a replica waits for the leader to archive the timeline that a restore has begun. Each
 * replica restores its own copy of the backup, and needs the start of that timeline to follow the
 * leader. After this time it discards its copy and clones the leader. */
#define ARCHIVE_MS 60000
/* A new restore waits until the previous restore's leader has made its restored copy the data
 * directory. If that step keeps failing for this long, the new restore proceeds anyway. */
#define ACTIVATE_MS 60000
/* /restore names the member that will lead. If that member does not get the leader key within
 * KEY_TTLS * ttl in the phase "switching", it aborts the restore. */
#define KEY_TTLS 3

/* ---- until the cluster switches to the restored data (X150, X151) ---- */

static bool aborts(struct step *s, const char *reason)
{
	op_set_phase(s, RESTORE_ABORTED, reason);
	return op_waits(s, RULE_X151, "going back to the old data");
}

/* Whether a restore with --to latest would miss commits. It replays the timeline that was the
 * newest when it began, from the archive and from the pg_wal of r->member. So it misses the commits
 * of any other leader or later timeline. */
static bool overtaken(const struct step *s, const struct restore *r, char why[static OP_TEXT_BYTES])
{
	const struct member *m = s->unlocked ? NULL : cluster_leader_peek(s->c);
	bool serves = s->has_lock && s->primary && s->v->sql->valid;
	bool seen = m != NULL && str_eq(m->role, "primary") && str_eq(m->state, "running");
	if (!str_eq(r->target, "latest") || r->timeline_fixed || (!serves && !seen))
		return false;
	int64_t timeline = serves ? my_timeline(s) : m->timeline;
	if (!str_eq(s->leader, r->member))
		snprintf(why, OP_TEXT_BYTES,
			"the leader has changed from %.100s to %.100s since the restore began: restore again",
			r->member, s->leader);
	else if (timeline > r->timeline)
		snprintf(why, OP_TEXT_BYTES,
			"the primary is on timeline %lld, but the archive ended on timeline %lld when the restore began: restore again, or give --timeline %lld to lose the later commits",
			(long long)timeline, (long long)r->timeline, (long long)r->timeline);
	else
		return false;
	return true;
}

/* Restores the backup into a directory beside the data directory, while PostgreSQL runs (X150). */
static void preparing(struct step *s, const struct restore *r)
{
	char why[OP_TEXT_BYTES];
	if (s->has_lock && overtaken(s, r, why)) {
		op_set_phase(s, RESTORE_ABORTED, why);
		return;
	}
	op_run_beside(s, RESTORE_STEP_PREPARE);
	if (op_outcome(s, RESTORE_STEP_PREPARE) != STEP_FAILED)
		return;
	/* Restoring the copy has failed. The designated leader, r->member, aborts the restore. Any
	 * other member deletes its partial copy, which may have filled the volume. */
	if (str_eq(r->member, s->v->name))
		op_set_phase(s, RESTORE_ABORTED, s->v->restore.steps.error);
	else if (s->v->restore.known && !restore_has_copy(s->v, r))
		op_run_beside(s, RESTORE_STEP_DISCARD_BESIDE);
}

/* Whether the restore must be aborted instead of switching to the restored data. Every member
 * checks this before it stops PostgreSQL. */
static bool cannot_switch(
	const struct step *s, const struct restore *r, char why[static OP_TEXT_BYTES])
{
	bool left = !str_eq(r->member, s->v->name) && cluster_member_peek(s->c, r->member) == NULL;
	if (!left && !s->paused)
		return overtaken(s, r, why);
	snprintf(why, OP_TEXT_BYTES, "%s",
		left ? "the member that was to lead has left" : "maintenance mode was turned on");
	return true;
}

/* Handles the phase "switching" on all members but the restore's designated leader. A primary
 * stops. A standby keeps streaming, so that it has every commit if the restore is aborted. */
static bool switching_other(struct step *s)
{
	if ((s->has_lock || s->primary) && op_step_aside(s, RULE_X151, true))
		return true;
	return op_waits(s, RULE_X151, "waiting for the switch to the restored data");
}

/* Handles the phase "switching". The primary stops. Then the restore's designated leader,
 * r->member, takes the leader key and promotes its restored copy of the backup. */
static bool switching(struct step *s, const struct restore *r)
{
	const struct restore_facts *f = &s->v->restore;
	char why[OP_TEXT_BYTES];
	bool serves = s->has_lock && s->primary;
	if ((serves || s->v->store != STORE_FAILING) && cannot_switch(s, r, why)) {
		if (!serves)
			return aborts(s, why);
		/* The primary keeps running, so return false to let the other HA rules manage
		 * it. */
		op_set_phase(s, RESTORE_ABORTED, why);
		return false;
	}
	if (serves)
		op_keeps_primary_stopped(s);
	if (!str_eq(r->member, s->v->name))
		return switching_other(s);
	if (!s->has_lock && op_phase_older(s, KEY_TTLS * settings_dcs_lease_ms(s->set)) &&
		!s->pg_there && s->v->store != STORE_FAILING)
		return aborts(s, "the member that was to lead did not get the leader key");
	/* In failsafe mode the old primary can keep running after its leader key has expired. Do
	 * not take the key while that is possible (S1). */
	if (op_step_aside(s, RULE_X151, false) ||
		op_needs_leader_key(s, RULE_X151,
			s->has_lock || (!failsafe_forbids_promotion(s) &&
					       !failsafe_excludes(s, s->v->name))))
		return true;
	if (op_outcome(s, RESTORE_STEP_PROMOTE) == STEP_NOT_RUN)
		return op_run(
			s, RESTORE_STEP_PROMOTE, RULE_X151, "ending the recovery of the copy");
	if (op_outcome(s, RESTORE_STEP_PROMOTE) != STEP_OK)
		return aborts(s, f->steps.error);
	if (cluster_known_timeline(s->c) >= f->promoted_to)
		return aborts(s, "another member was promoted meanwhile");
	op_set_phase(s, RESTORE_RESTORED, "");
	return op_waits(s, RULE_X152, "making the restored data the cluster");
}

/* ---- after the switch to the restored data (X152, X153) ---- */

/* Takes the leader key and makes the restored copy the data directory. There is no leader race,
 * because only this member's copy has been promoted to the new timeline. */
static bool lead(struct step *s)
{
	if (op_needs_leader_key(s, RULE_X152, true))
		return true;
	op_lead_other_data(s);
	promotion_has_reason(s, "pgregentctl restore");
	op_keeps_primary_stopped(s);
	if (op_outcome(s, RESTORE_STEP_KEYS) != STEP_OK)
		return op_run(
			s, RESTORE_STEP_KEYS, RULE_X152, "rewriting /sync, /history and /status");
	return op_run(s, RESTORE_STEP_ACTIVATE, RULE_X152, "moving the restored data into place");
}

static bool leader_has_data(const struct step *s, const struct restore *r)
{
	const struct member *m = s->unlocked ? NULL : cluster_leader_peek(s->c);
	return m != NULL && m->timeline >= r->data_timeline && member_reports_leading(m) &&
	       str_eq(m->state, "running");
}

static bool follow_leader(struct step *s)
{
	if (op_gave_up(s, RESTORE_STEP_FOLLOW, ARCHIVE_MS))
		return op_run(
			s, RESTORE_STEP_DISCARD, RULE_X153, "giving up the copy for a new clone");
	return op_run(s, RESTORE_STEP_FOLLOW, RULE_X153, "moving the restored data into place");
}

/* Returns `rule`, or RULE_O to keep a pgregentctl reinit request pending. If set_aside() could not
 * rename the old data directory, that request allows it to overwrite the data. An HA cycle that
 * ended with `rule` would refuse the request before set_aside() sees it (refuse_unreached()). */
static enum rule unless_reinit_waits(const struct step *s, enum rule rule)
{
	bool waits = s->v->request.reinit && op_outcome(s, RESTORE_STEP_SET_ASIDE) == STEP_FAILED;
	return waits ? RULE_O : rule;
}

/* Renames the data directory, to keep the data from before the restore. If that fails, for example
 * on a mount point, the directory must be overwritten with a clone of the leader. That destroys any
 * commits that are not archived, so it waits for pgregentctl reinit if there may be some. */
static bool set_aside(struct step *s, const struct restore *r)
{
	const struct restore_facts *f = &s->v->restore;
	const struct op_step_record *last = &f->steps.of[RESTORE_STEP_SET_ASIDE];
	int64_t again_ms = last->ended_ms + s->set->loop_wait_ms;
	bool may_clone = last->outcome == STEP_FAILED && leader_has_data(s, r);
	if (may_clone && plan_requested_reinit(s))
		return true;
	if (may_clone && f->old_is_archived && s->m->bootstrap.clone_failed_ms < last->ended_ms) {
		struct ha_action *a = plan_task(s, TASK_REINIT);
		a->task.clone.cause = REINIT_ORDERED;
		utf8_copy(a->task.clone.source, sizeof(a->task.clone.source), s->leader);
		return plan_done(s, RULE_X153, "restore: replacing the old data by a clone of %s",
			s->leader);
	}
	if (last->outcome != STEP_FAILED || s->v->now_ms >= again_ms)
		return op_run(s, RESTORE_STEP_SET_ASIDE, RULE_X153, "setting the old data aside");
	plan_wake(s, again_ms);
	return plan_stuck(
		s, RULE_X153, "restore: could not set the old data aside: %s", f->steps.error);
}

/* Whether this member is the designated leader of the last restore, and has yet to make its
 * restored copy the data directory. A new restore must wait for that, because it begins by deleting
 * any earlier copy. If it were then aborted, the cluster would have no data to return to. */
static bool activation_due(const struct step *s, const struct restore *r)
{
	return str_eq(r->data_member, s->v->name) && restore_has_copy(s->v, r) &&
	       (r->phase != RESTORE_PREPARING ||
		       !op_gave_up(s, RESTORE_STEP_ACTIVATE, ACTIVATE_MS));
}

static bool replace_data(struct step *s, const struct restore *r)
{
	const struct ha_view *v = s->v;
	enum restore_part part = restore_data_part(v, r);
	bool leads = str_eq(r->data_member, v->name) && restore_has_copy(v, r);
	if (part == RESTORE_PART_NEW || restore_clones(v, r) || s->m->bootstrap.running)
		return false;
	/* It is unknown whether the data is old or restored, for example because the disk is
	 * stalled. Leave a running primary to the other rules, which can demote it. */
	if (part == RESTORE_PART_NONE && s->primary && v->lock != LOCK_NONE)
		return false;
	if (part == RESTORE_PART_NONE)
		return op_waits(s, unless_reinit_waits(s, RULE_X153),
			"checking which data the data directory has");
	if (part == RESTORE_PART_CLONING && v->task == TASK_NONE) {
		bool held = s->has_lock || (s->unlocked && !s->set->no_leader_methods);
		return !held && !leader_has_data(s, r) &&
		       op_waits(s, RULE_X153, "waiting for a leader with the restored data");
	}
	if (op_step_aside(s, RULE_X153, !leads))
		return true;
	op_forget_data(s);
	plan_set_role(s, PG_ROLE_UNINITIALIZED);
	if (!restore_dir_is_empty(v->files))
		return set_aside(s, r);
	if (v->files->mark != PG_MARK_NONE)
		plan_add(s, HA_CLEAR_MARK);
	if (activation_due(s, r))
		return lead(s);
	if (r->phase != RESTORE_PREPARING && leader_has_data(s, r))
		return follow_leader(s);
	return op_waits(s, RULE_X153, "waiting for a leader with the restored data");
}

bool rule_restore(struct step *s)
{
	const struct restore *r = restore_peek(s->c);
	const struct ha_view *v = s->v;
	op_enter(s, &restore_kind, &v->restore.steps);
	if (v->task == TASK_RESTORE) {
		if (v->restore.steps.running == RESTORE_STEP_PROMOTE &&
			(r == NULL || r->phase != RESTORE_SWITCHING))
			plan_add(s, HA_TASK_CANCEL);
		return plan_done(
			s, unless_reinit_waits(s, RULE_X151), "restore: a step is in progress");
	}
	if (r == NULL)
		return false;
	if (r->phase == RESTORE_SWITCHING)
		return switching(s, r);
	/* This member prepares a new restore only after it has finished the previous one. So it
	 * waits while its data directory may still hold data from before the previous restore. If
	 * it is the leader of that restore, it also waits until its restored copy is in place. */
	enum restore_part part = restore_data_part(v, r);
	bool in_the_way = part == RESTORE_PART_NONE ||
			  (part == RESTORE_PART_OLD &&
				  (!restore_dir_is_empty(v->files) || activation_due(s, r)));
	if (r->phase == RESTORE_PREPARING && !in_the_way)
		preparing(s, r);
	if (r->phase == RESTORE_ABORTED && v->restore.known && !restore_has_copy(v, r))
		op_run_beside(s, RESTORE_STEP_DISCARD_BESIDE);
	if (r->phase == RESTORE_RESTORED && v->restore.known && v->restore.copy_id != r->id)
		op_run_beside(s, RESTORE_STEP_DISCARD_BESIDE);
	if (replace_data(s, r))
		return true;
	return op_resume_primary(s, r->phase == RESTORE_RESTORED ? RULE_X152 : RULE_X151);
}
