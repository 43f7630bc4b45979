/* Runs a step of a restore or major upgrade as a task (worker/server/task/task.h). Worker
 * process. */
#include <stdio.h>
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "worker/server/cluster_ops/driver.h"
#include "worker/server/keys.h"

struct op_task *op_task_prepare(struct op_driver *d, unsigned step)
{
	op_task_begins(&d->tracker, step);
	d->task = (struct op_task){ .d = d, .step = step };
	return &d->task;
}

static bool end(struct op_task *t, enum step_outcome outcome, const char *text)
{
	bool used = op_task_ended(&t->d->tracker, outcome, t->co.cancelled, text, clock_boot_ms());
	co_finish(&t->co, outcome == STEP_OK, "%s", text != NULL ? text : "");
	return used;
}

void op_task_finish(struct op_task *t, enum step_outcome outcome, const char *text)
{
	end(t, outcome, text);
}

/* ---- OP_STOP ---- */

void op_task_stop(struct op_task *t)
{
	t->stop = (struct seq_stop){ .p = &t->d->srv->pg, .mode = PG_STOP_FAST };
	t->d->effects->adjust_stop(t->d, &t->stop);
	co_call(&t->co, &t->stop.co, seq_stop_step);
}

static void stop(struct op_task *t)
{
	struct co *co = &t->co;
	CO_BEGIN(co);
	op_task_stop(t);
	CO_WAIT(co);
	end(t, co->ok ? STEP_OK : STEP_TRY_AGAIN, co->ok ? "PostgreSQL has stopped" : co->note);
	return;
	CO_END(co);
}

/* ---- OP_KEYS ---- */

void op_task_on_written(const struct dcs_event *e, void *task)
{
	struct op_task *t = task;
	char text[sizeof(e->text) + 80];
	store_answered(t->d->srv->store, e->outcome);
	snprintf(text, sizeof(text), "could not write the DCS key %s: %s", dcs_op_name(e->kind),
		e->outcome == DCS_CONFLICT ? "it has changed, or the leader key is lost" : e->text);
	if (e->id == t->write_id)
		co_wake(&t->co, t->ticket, e->outcome == DCS_OK, text);
}

/* Rewrites one DCS key after the cluster's data was replaced. /status and /history are reset,
 * because the old LSNs and timelines would make a member with the new data ineligible to lead.
 * /sync names only this member, because no other member runs on the new data yet (S4). */
static void write_key(struct op_task *t)
{
	struct server *srv = t->d->srv;
	AUTO_FREE char *sync = encode_sync(srv->g->welcome.name, 0, NULL, 0);
	AUTO_FREE char *status = keys_status_of_new_data(srv, t->timeline);
	const struct dcs_op ops[OP_KEY_END] = {
		[OP_KEY_SYNC] = { .kind = DCS_SET_SYNC, .value = sync },
		[OP_KEY_HISTORY] = { .kind = DCS_SET_HISTORY, .value = "[]" },
		[OP_KEY_STATUS] = { .kind = DCS_SET_STATUS, .value = status },
		[OP_KEY_INITIALIZE] = { .kind = DCS_INIT_SET,
			.value = t->system_id,
			.when = dcs_when_read(srv->store->c->init_version) },
	};
	struct dcs_op op = ops[t->key];
	op.leader_only = true;
	t->ticket = co_ticket(&t->co);
	t->write_id = dcs_submit(srv->store->dcs, &op, op_task_on_written, t);
}

static void write_keys(struct op_task *t)
{
	struct co *co = &t->co;
	struct server *srv = t->d->srv;
	enum op_key last = t->system_id[0] != '\0' ? OP_KEY_INITIALIZE : OP_KEY_STATUS;
	CO_BEGIN(co);
	for (t->key = op_first_key(srv->store->c, &srv->g->set); t->key <= last; t->key++) {
		write_key(t);
		CO_WAIT(co);
		if (!co->ok)
			break;
	}
	end(t, co->ok ? STEP_OK : STEP_TRY_AGAIN, co->ok ? "the DCS keys are rewritten" : co->note);
	return;
	CO_END(co);
}

/* ---- OP_JOB ---- */

void op_task_start_job(struct op_task *t)
{
	const struct op_effects *effects = t->d->effects;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char name[OP_JOB_NAME_BYTES];
	effects->command(t->d, t->step, &cmd);
	co_job_in(&t->co, op_job_name(t->d, t->step, name), &cmd, "/",
		JOB_KEEP_STDOUT | JOB_DATA_DIR, effects->timeout_ms(t->d, t->step),
		(uint32_t)effects->grace_ms);
}

void op_task_finish_job(struct op_task *t)
{
	struct op_driver *d = t->d;
	json_auto_t *doc =
		d->effects->response(d->srv, t->co.data.data, t->co.data.len, t->co.note);
	enum step_outcome outcome = step_outcome_of(doc);
	const char *text =
		json_path_str(doc, outcome == STEP_OK ? STEP_FIELD_DONE : STEP_FIELD_ERROR);
	bool used = end(t, outcome, text != NULL ? text : d->tracker.kind->steps[t->step].mode);
	d->effects->job_ended(d, t->step, used ? doc : NULL);
}

static void run_job(struct op_task *t)
{
	struct co *co = &t->co;
	CO_BEGIN(co);
	op_task_start_job(t);
	CO_WAIT(co);
	op_task_finish_job(t);
	return;
	CO_END(co);
}

void op_task_step(struct co *co)
{
	struct op_task *t = (struct op_task *)co;
	switch (t->d->tracker.kind->steps[t->step].method) {
	case OP_STOP: stop(t); break;
	case OP_KEYS: write_keys(t); break;
	case OP_JOB: run_job(t); break;
	case OP_OWN: t->d->effects->own_step(co); break;
	case OP_SIDE_JOB: end(t, STEP_FAILED, "this step is not a task"); break;
	}
}
