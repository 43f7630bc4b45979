/* Records this member's progress in a restore or major upgrade. Pure. */
#include "worker/ha/cluster_ops/tracker.h"

#include <string.h>

#include "common/core/utf8.h"

enum op_change op_key_seen(
	struct op_tracker *t, int64_t id, unsigned phase, int64_t version, int64_t now_ms)
{
	struct op_steps *steps = t->steps;
	enum op_change change = id != steps->id		? OP_NEW_ATTEMPT
				: phase != t->phase	? OP_NEW_PHASE
				: version != t->version ? OP_NEW_VERSION
							: OP_SAME;
	for (unsigned i = 0; change >= OP_NEW_PHASE && i < t->kind->step_count; i++) {
		if (change == OP_NEW_ATTEMPT || t->kind->steps[i].each_phase)
			steps->of[i] = (struct op_step_record){ .outcome = STEP_NOT_RUN };
	}
	if (change >= OP_NEW_PHASE)
		steps->phase_since_ms = now_ms;
	steps->id = id;
	t->phase = phase;
	t->version = version;
	/* written_version blocks a second write based on the same version of the DCS key. Clear it
	 * once the key has changed. Versions can start over after pgregentctl remove, so an old
	 * number could block a valid write. */
	if (version != t->written_version)
		t->written_version = 0;
	return change;
}

bool op_write_begins(struct op_tracker *t, int64_t version)
{
	if (t->writing || t->written_version == version)
		return false;
	t->writing = true;
	t->written_version = version;
	return true;
}

void op_write_ended(struct op_tracker *t, bool written)
{
	t->writing = false;
	if (!written)
		t->written_version = 0;
}

static void record(struct op_tracker *t, unsigned step, enum step_outcome outcome,
	const char *error, int64_t now_ms)
{
	struct op_step_record *r = &t->steps->of[step];
	unsigned tries_max = t->kind->steps[step].tries_max;
	if (r->tries++ == 0)
		r->first_ms = now_ms;
	bool spent = outcome == STEP_TRY_AGAIN && tries_max != 0 && r->tries >= tries_max;
	r->outcome = spent ? STEP_FAILED : outcome;
	r->ended_ms = now_ms;
	if (outcome != STEP_OK)
		utf8_copy(t->steps->error, sizeof(t->steps->error), error != NULL ? error : "");
}

bool op_step_wanted(const struct op_tracker *t, unsigned step)
{
	unsigned phases = t->kind->steps[step].phases;
	return phases == 0 || (phases & OP_PHASE(t->phase)) != 0;
}

/* `inherited` means that a previous worker started the job, perhaps for an earlier restore or
 * upgrade. The job's result is then ignored, and the step runs again. */
void op_side_job_begins(struct op_tracker *t, unsigned step, bool inherited)
{
	t->side.runs = true;
	t->side.step = step;
	t->side.id = inherited ? 0 : t->steps->id;
}

bool op_side_job_obsolete(const struct op_tracker *t)
{
	bool of_earlier_attempt = t->side.id != 0 && t->side.id != t->steps->id;
	return t->side.runs && t->kind->steps[t->side.step].phases != 0 &&
	       (of_earlier_attempt || !op_step_wanted(t, t->side.step));
}

bool op_side_job_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms)
{
	t->side.runs = false;
	if (t->side.id != t->steps->id || cancelled)
		return false;
	record(t, t->side.step, outcome, error, now_ms);
	return true;
}

void op_task_begins(struct op_tracker *t, unsigned step)
{
	t->steps->running = step;
	t->task_id = t->steps->id;
}

bool op_task_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms)
{
	if (t->task_id != t->steps->id)
		return false;
	record(t, t->steps->running, cancelled && outcome != STEP_OK ? STEP_TRY_AGAIN : outcome,
		error, now_ms);
	return true;
}

enum op_key op_first_key(const struct cluster *c, const struct settings *set)
{
	bool has_sync = c->sync_leader[0] != '\0' || settings_sync_mode(set) != SYNC_OFF;
	return has_sync ? OP_KEY_SYNC : OP_KEY_HISTORY;
}
