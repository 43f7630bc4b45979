/* The steps of a restore, and whether a member has the old or the restored data. Pure. */
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/model/restore_steps.h"
#include "worker/ha/cluster_ops/restore.h"

#define UNLESS_ABORTED                                                                             \
	(OP_PHASE(RESTORE_PREPARING) | OP_PHASE(RESTORE_SWITCHING) | OP_PHASE(RESTORE_RESTORED))

/* The side jobs get several tries, in case their process was killed. */
static const struct op_step steps[RESTORE_STEP_COUNT] = {
	[RESTORE_STEP_PREPARE] = { OP_SIDE_JOB, RESTORE_JOB_PREPARE, UNLESS_ABORTED, .tries_max = 3,
		.retry_ms = 5000 },
	[RESTORE_STEP_DISCARD_BESIDE] = { OP_SIDE_JOB, RESTORE_JOB_DISCARD, .tries_max = 3,
		.retry_ms = 5000 },
	[RESTORE_STEP_STOP] = { OP_STOP },
	/* Limited to the phase "switching", so that an abort cancels this job even if a previous
	 * worker started it. PostgreSQL is not restarted on the old data while the job runs
	 * (X41). */
	[RESTORE_STEP_PROMOTE] = { OP_JOB, RESTORE_JOB_PROMOTE, OP_PHASE(RESTORE_SWITCHING) },
	[RESTORE_STEP_SET_ASIDE] = { OP_JOB, RESTORE_JOB_SET_ASIDE },
	[RESTORE_STEP_KEYS] = { OP_KEYS },
	[RESTORE_STEP_ACTIVATE] = { OP_JOB, RESTORE_JOB_ACTIVATE },
	[RESTORE_STEP_FOLLOW] = { OP_JOB, RESTORE_JOB_FOLLOW, .retry_ms = 200 },
	[RESTORE_STEP_DISCARD] = { OP_JOB, RESTORE_JOB_DISCARD },
};

const struct op_kind restore_kind = { .name = "restore",
	.task = TASK_RESTORE,
	.phase_action = HA_RESTORE_PHASE,
	.job_action = HA_RESTORE_JOB,
	.stop_step = RESTORE_STEP_STOP,
	.steps = steps,
	.step_count = RESTORE_STEP_COUNT };

struct restore restore_next_value(
	const struct restore *now, const struct restore_facts *f, const struct ha_action *a)
{
	struct restore r = *now;
	r.phase = (enum restore_phase)a->op.phase;
	memcpy(r.reason, a->op.reason, sizeof(r.reason));
	if (r.phase == RESTORE_RESTORED) {
		r.data_id = r.id;
		r.data_timeline = f->promoted_to;
		r.data_replaced = f->replaces;
		memcpy(r.data_member, r.member, sizeof(r.data_member));
	}
	return r;
}

bool restore_needs_leader(const struct restore *r)
{
	return r->phase == RESTORE_RESTORED;
}

bool restore_dir_is_empty(const struct pg_files *f)
{
	return !f->dir_exists || f->dir_empty;
}

bool restore_has_copy(const struct ha_view *v, const struct restore *r)
{
	return v->restore.known && r->data_id != 0 && v->restore.copy_id == r->data_id;
}

bool restore_clones(const struct ha_view *v, const struct restore *r)
{
	return (v->task == TASK_CLONE || v->task == TASK_REINIT) &&
	       v->restore.clone_id == r->data_id;
}

/* Whether this member's data certainly need not be replaced: no restore has completed, the data is
 * on the restored timeline or a later one, or it belongs to another cluster (A14). */
static bool beyond_doubt(const struct ha_view *v, const struct restore *r)
{
	const struct pg_control *k = &v->files->control;
	if (r->data_id == 0 || (v->sql->valid && v->sql->timeline >= r->data_timeline))
		return true;
	return v->files->valid && k->valid &&
	       (k->checkpoint_tli >= r->data_timeline || k->min_recovery_tli >= r->data_timeline ||
		       !str_eq(v->system_id, r->system_id));
}

/* Whether the data directory must be set aside as data from before the restore. An unfinished
 * directory, such as a partial clone, counts only if a restored copy is ready to replace it.
 * Without a copy, the ordinary HA rules deal with it. */
static bool has_old_data(const struct ha_view *v, const struct restore *r)
{
	const struct pg_files *f = v->files;
	bool unfinished = f->mark != PG_MARK_NONE && f->mark != PG_MARK_REWIND;
	return !restore_dir_is_empty(f) && v->restore.mark != r->data_id &&
	       (!unfinished || restore_has_copy(v, r));
}

enum restore_part restore_data_part(const struct ha_view *v, const struct restore *r)
{
	if (restore_clones(v, r))
		return RESTORE_PART_CLONING;
	if (beyond_doubt(v, r))
		return RESTORE_PART_NEW;
	if (!v->restore.known)
		return RESTORE_PART_NONE;
	if (!v->files->valid)
		return v->restore.mark == r->data_id ? RESTORE_PART_NEW : RESTORE_PART_NONE;
	if (has_old_data(v, r) || (restore_dir_is_empty(v->files) && restore_has_copy(v, r)))
		return RESTORE_PART_OLD;
	return v->restore.mark == r->data_id ? RESTORE_PART_NEW : RESTORE_PART_CLONING;
}

enum restore_part restore_part_of(const struct ha_view *v)
{
	const struct restore *r = restore_peek(v->c);
	enum step_outcome prepared = v->restore.steps.of[RESTORE_STEP_PREPARE].outcome;
	if (!restore_runs(r))
		return r != NULL && r->data_id != 0 ? restore_data_part(v, r) : RESTORE_PART_NONE;
	/* `prepared` may still be the result of an earlier restore. The next HA cycle resets it. */
	if (v->restore.steps.id != r->id)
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
	enum restore_part part = restore_data_part(v, r);
	return r->phase == RESTORE_SWITCHING || v->task == TASK_RESTORE ||
	       part == RESTORE_PART_OLD || (part == RESTORE_PART_NONE && v->lock == LOCK_NONE);
}

void restore_obstacle(
	const struct cluster *c, const struct settings *set, char out[static OP_TEXT_BYTES])
{
	snprintf(out, OP_TEXT_BYTES, "%s",
		!cluster_init_valid(c)
			? "the cluster is not initialized: for a new cluster from a repository, set backup.bootstrap_from"
		: set->standby_cluster ? "this is a standby cluster: restore the primary cluster"
				       : "");
	for (unsigned i = 0; out[0] == '\0' && i < c->member_count; i++) {
		if (c->members[i].is_patroni)
			snprintf(out, OP_TEXT_BYTES,
				"%s runs Patroni, which cannot take part: migrate it first",
				c->members[i].name);
	}
}
