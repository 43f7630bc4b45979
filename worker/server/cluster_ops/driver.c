/* Writes the DCS key of a restore or major upgrade, runs its side jobs (external commands that run
 * while the HA cycles go on), and handles the jobs that a previous worker left. Worker process. */
#include "worker/server/cluster_ops/driver.h"

#include <stdio.h>

#include "common/core/clock.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"

void op_driver_init(struct op_driver *d, struct server *srv, const struct op_kind *kind,
	const struct op_effects *effects, struct op_steps *steps)
{
	*d = (struct op_driver){
		.srv = srv, .effects = effects, .tracker = { .kind = kind, .steps = steps }
	};
}

const char *op_job_name(
	const struct op_driver *d, unsigned step, char out[static OP_JOB_NAME_BYTES])
{
	snprintf(out, OP_JOB_NAME_BYTES, "%s %s", d->effects->job_prefix,
		d->tracker.kind->steps[step].mode);
	return out;
}

enum op_change op_snapshot(struct op_driver *d, int64_t id, unsigned phase, int64_t version)
{
	enum op_change change = op_key_seen(&d->tracker, id, phase, version, clock_boot_ms());
	if (change >= OP_NEW_PHASE && op_side_job_obsolete(&d->tracker))
		host_job_cancel(&d->srv->host, d->side_job);
	if (change != OP_SAME)
		turn_want(d->srv->g, d->tracker.kind->name);
	return change;
}

/* ---- writing /restore or /pg_upgrade ---- */

uint64_t op_write(struct server *srv, enum dcs_op_kind key, json_t *value, int64_t version,
	bool leader_only, dcs_done_fn fn, void *arg)
{
	AUTO_FREE char *text = value != NULL ? json_compact(value) : NULL;
	struct dcs_op op = { .kind = key,
		.value = text,
		.when = version != 0 ? dcs_at(version) : DCS_ABSENT,
		.leader_only = leader_only };
	json_decref(value);
	if (text != NULL)
		return dcs_submit(srv->store->dcs, &op, fn, arg);
	fn(&(struct dcs_event){ .kind = key, .outcome = DCS_DENIED, .text = "out of memory" }, arg);
	return 0;
}

static void on_key_changed(const struct dcs_event *e, void *arg)
{
	struct op_driver *d = arg;
	op_write_ended(&d->tracker, e->outcome == DCS_OK);
	store_answered(d->srv->store, e->outcome);
	if (e->outcome != DCS_CONFLICT)
		store_complain(d->srv->store, e);
}

void op_change_key(
	struct op_driver *d, enum dcs_op_kind key, json_t *value, int64_t version, bool leader_only)
{
	if (op_write_begins(&d->tracker, version))
		op_write(d->srv, key, value, version, leader_only, on_key_changed, d);
	else
		json_decref(value);
}

/* ---- side jobs ---- */

static void on_side_job(struct host *h, const struct host_reply *r, void *arg)
{
	struct op_driver *d = arg;
	const struct op_kind *kind = d->tracker.kind;
	unsigned step = d->tracker.side.step;
	json_auto_t *doc = d->effects->response(d->srv, r->data, r->data_len, r->text);
	const char *error = json_path_str(doc, STEP_FIELD_ERROR);
	(void)h;
	bool used = op_side_job_ended(
		&d->tracker, step_outcome_of(doc), r->cancelled, error, clock_boot_ms());
	if (used && step_outcome_of(doc) != STEP_OK)
		log_warning("%s: step %s failed: %s", kind->name, kind->steps[step].mode, error);
	d->effects->job_ended(d, step, used ? doc : NULL);
	turn_want(d->srv->g, kind->name);
	stale_member(d->srv->g);
}

/* Adopts a side job that a previous worker left, and returns true if there is one. No new side job
 * may start before it ends, because both would work on the same files. */
static bool inherit_side_job(struct op_driver *d)
{
	const struct op_kind *kind = d->tracker.kind;
	char name[OP_JOB_NAME_BYTES];
	for (unsigned step = 0; step < kind->step_count; step++) {
		if (kind->steps[step].method != OP_SIDE_JOB)
			continue;
		d->side_job =
			host_job_adopt(&d->srv->host, op_job_name(d, step, name), on_side_job, d);
		if (d->side_job == 0)
			continue;
		op_side_job_begins(&d->tracker, step, true);
		if (op_side_job_obsolete(&d->tracker))
			host_job_cancel(&d->srv->host, d->side_job);
		return true;
	}
	return false;
}

void op_start_side_job(struct op_driver *d, unsigned step)
{
	if (d->tracker.side.runs || inherit_side_job(d))
		return;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char name[OP_JOB_NAME_BYTES];
	op_side_job_begins(&d->tracker, step, false);
	d->effects->command(d, step, &cmd);
	d->side_job = host_job(&d->srv->host, op_job_name(d, step, name), &cmd, "/",
		JOB_KEEP_STDOUT | JOB_DIES_WITH_US, d->effects->timeout_ms(d, step),
		(uint32_t)d->effects->grace_ms, on_side_job, d);
}

/* ---- steps of a previous worker ---- */

/* Returns true while a previous worker's job for a step of this operation still runs. The HA rules
 * wait for that job, then repeat its step if it is still due (X41). */
bool op_inherited_job_runs(struct op_driver *d)
{
	const struct op_kind *kind = d->tracker.kind;
	char name[OP_JOB_NAME_BYTES];
	for (unsigned step = 0; step < kind->step_count; step++) {
		uint64_t job = kind->steps[step].method == OP_JOB
				       ? host_orphan_find(&d->srv->host, op_job_name(d, step, name))
				       : 0;
		if (job == 0)
			continue;
		if (d->tracker.steps->id != 0 && !op_step_wanted(&d->tracker, step))
			host_orphan_cancel(&d->srv->host, job);
		return true;
	}
	return false;
}
