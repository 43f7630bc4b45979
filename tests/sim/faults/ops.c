/* The model of worker/server/cluster_ops: it reports to the real tracker, and runs the steps that
 * the rules ask for as jobs, stops and writes to the DCS. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "tests/sim/sim.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/cluster_ops/restore.h"

static struct sim_op_worker *ops_of(struct sim *s, int node)
{
	return &s->nodes[node].w.ops;
}

static bool is_op_task(enum ha_task task)
{
	return task == TASK_RESTORE || task == TASK_PG_UPGRADE;
}

static enum sim_op_kind kind_of(enum ha_task task)
{
	return task == TASK_RESTORE ? SIM_RESTORE : SIM_UPGRADE;
}

int ops_sysid(const char *system_id)
{
	return (int)(strtoull(system_id, NULL, 10) % 1000);
}

void ops_worker_start(struct sim *s, int node)
{
	struct sim_op_worker *o = ops_of(s, node);
	o->trackers[SIM_RESTORE] =
		(struct op_tracker){ .kind = &restore_kind, .steps = &o->restore.steps };
	o->trackers[SIM_UPGRADE] =
		(struct op_tracker){ .kind = &pgu_kind, .steps = &o->upgrade.steps };
}

static void look_again(struct sim_op_worker *o)
{
	o->restore.known = false;
	o->survey_ms = 0;
}

/* ---- jobs ---- */

static struct sim_op_request request_of(const struct cluster *c, enum sim_op_kind kind)
{
	const struct restore *r = &c->restore;
	const struct pg_upgrade *u = &c->pg_upgrade;
	if (kind == SIM_UPGRADE)
		return (struct sim_op_request){ .id = u->id,
			.checkpoint = u->checkpoint,
			.timeline = u->timeline,
			.new_sysid = ops_sysid(u->new_system_id) };
	return (struct sim_op_request){ .id = r->id,
		.data_id = r->data_id,
		.data_timeline = r->data_timeline,
		.timeline = r->timeline,
		.taken_timeline = cluster_known_timeline(c),
		.latest = str_eq(r->target, "latest"),
		.undo = str_eq(r->target, RESTORE_UNDO) };
}

bool ops_job_runs(const struct sim *s, int node, unsigned slot)
{
	const struct sim_node *n = &s->nodes[node];
	const struct sim_op_job *job = &n->ops.jobs[slot];
	return job->runs && n->procs[PROC_SUP].alive &&
	       n->procs[PROC_SUP].incarnation == job->supervisor;
}

static bool inherited(const struct sim *s, int node, unsigned slot)
{
	const struct sim_node *n = &s->nodes[node];
	return ops_job_runs(s, node, slot) &&
	       n->ops.jobs[slot].worker != n->procs[PROC_WORKER].incarnation;
}

static void job_ends_in(struct sim *s, int node, unsigned slot, int64_t ms)
{
	uint32_t serial = ++s->nodes[node].ops.jobs[slot].serial;
	sim_at(s, s->now_ms + ms, EV_JOB_ENDS, node, slot, serial, NULL);
}

static void start_job(struct sim *s, int node, unsigned slot, enum sim_op_kind kind, unsigned step,
	struct sim_op_request request)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_op_job *job = &n->ops.jobs[slot];
	const char *mode = n->w.ops.trackers[kind].kind->steps[step].mode;
	bool busy = n->pg.phase != PGP_NONE || (n->orphan && s->now_ms < n->orphan_until_ms);
	if (ops_job_runs(s, node, slot) || (slot == SIM_TASK_JOB && busy))
		violation(s, "S20", "%s begins the step %s while its files are in use",
			sim_name(node), mode);
	*job = (struct sim_op_job){ .runs = true,
		.kind = kind,
		.step = step,
		.serial = job->serial,
		.supervisor = n->procs[PROC_SUP].incarnation,
		.worker = n->procs[PROC_WORKER].incarnation,
		.request = request };
	sim_log(s, node, "job %s starts", mode);
	if (kind == SIM_RESTORE)
		restore_job_begins(s, node, job);
	job_ends_in(s, node, slot, sim_range(&s->rng, 30, sim_chance(&s->rng, 300) ? 6000 : 1000));
}

static void cancel_job(struct sim *s, int node, unsigned slot)
{
	struct sim_op_job *job = &s->nodes[node].ops.jobs[slot];
	if (!ops_job_runs(s, node, slot) || job->cancelled)
		return;
	job->cancelled = true;
	job_ends_in(s, node, slot, sim_range(&s->rng, 5, 500));
}

void ops_job_ends(struct sim *s, int node, unsigned slot, uint32_t serial)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_op_job *job = &n->ops.jobs[slot];
	if (!ops_job_runs(s, node, slot) || serial != job->serial)
		return;
	if (n->vm_paused || n->files_slow) {
		job_ends_in(s, node, slot, 200);
		return;
	}
	job->runs = false;
	if (job->cancelled)
		job->result = (struct sim_op_result){ STEP_TRY_AGAIN, .error = "it was killed" };
	else if (job->result.outcome == STEP_NOT_RUN)
		job->result = (job->kind == SIM_RESTORE ? restore_job_ends : upgrade_job_ends)(
			s, node, job);
	sim_log(s, node, "job ends: %s", job->result.error ? job->result.error : "ok");
	if (job->worker == n->procs[PROC_WORKER].incarnation)
		sim_at_proc(s, s->now_ms + 1, EV_JOB_REPORTED, node, PROC_WORKER, slot, 0, NULL);
	else
		node_turn_soon(s, node, 1);
}

void ops_job_reported(struct sim *s, int node, unsigned slot)
{
	struct sim_op_worker *o = ops_of(s, node);
	const struct sim_op_job *job = &s->nodes[node].ops.jobs[slot];
	if (slot == SIM_TASK_JOB) {
		o->job_ended = true;
		return;
	}
	bool used = op_side_job_ended(&o->trackers[job->kind], job->result.outcome, job->cancelled,
		job->result.error, node_clock(s, node));
	if (job->kind == SIM_RESTORE)
		look_again(o);
	else if (used && job->step == PGU_STEP_ANALYZE)
		o->analysis_unrecorded |= job->result.outcome == STEP_OK;
	node_turn_soon(s, node, 0);
}

static void start_side_job(struct sim *s, int node, enum sim_op_kind kind, unsigned step)
{
	struct sim_node *n = &s->nodes[node];
	struct op_tracker *t = &n->w.ops.trackers[kind];
	if (t->side.runs)
		return;
	if (!inherited(s, node, kind)) {
		op_side_job_begins(t, step, false);
		start_job(s, node, kind, kind, step, request_of(worker_cluster(n), kind));
		return;
	}
	n->ops.jobs[kind].worker = n->procs[PROC_WORKER].incarnation;
	op_side_job_begins(t, n->ops.jobs[kind].step, true);
	if (op_side_job_obsolete(t))
		cancel_job(s, node, kind);
}

/* ---- the two keys ---- */

void ops_snapshot(struct sim *s, int node)
{
	struct sim_op_worker *o = ops_of(s, node);
	const struct cluster *c = worker_cluster(&s->nodes[node]);
	int64_t now_ms = node_clock(s, node);
	enum op_change changes[SIM_OP_KINDS] = { op_key_seen(&o->trackers[SIM_RESTORE],
							 c->restore.id, c->restore.phase,
							 c->restore.version, now_ms),
		op_key_seen(&o->trackers[SIM_UPGRADE], c->pg_upgrade.id, c->pg_upgrade.phase,
			c->pg_upgrade.version, now_ms) };
	for (unsigned kind = 0; kind < SIM_OP_KINDS; kind++) {
		if (changes[kind] >= OP_NEW_PHASE && op_side_job_obsolete(&o->trackers[kind]))
			cancel_job(s, node, kind);
		if (changes[kind] != OP_SAME)
			node_turn_soon(s, node, 0);
	}
	if (changes[SIM_RESTORE] >= OP_NEW_PHASE)
		look_again(o);
}

static void submit(struct sim *s, int node, struct sim_op *op, enum req_use use)
{
	store_submit(s, node, op,
		(struct sim_request){ .use = use, .epoch = s->nodes[node].w.task.serial },
		node_clock(s, node) + worker_settings(s, node)->retry_timeout_ms, false);
}

static void write_upgrade(
	struct sim *s, int node, const struct pg_upgrade *u, bool leader_only, enum req_use use)
{
	if (use == REQ_PHASE &&
		!op_write_begins(&ops_of(s, node)->trackers[SIM_UPGRADE], u->version))
		return;
	struct sim_op *op = store_op(s, node, DCS_SET_PG_UPGRADE);
	op->upgrade = memcpy(arena_take_raw(&s->arena, ARENA_OTHER, sizeof(*u)), u, sizeof(*u));
	op->version = u->version;
	op->leader_only = leader_only;
	submit(s, node, op, use);
}

static void write_restore(struct sim *s, int node, const struct restore *r)
{
	if (!op_write_begins(&ops_of(s, node)->trackers[SIM_RESTORE], r->version))
		return;
	struct sim_op *op = store_op(s, node, DCS_SET_RESTORE);
	op->restore = memcpy(arena_take_raw(&s->arena, ARENA_OTHER, sizeof(*r)), r, sizeof(*r));
	op->version = r->version;
	op->leader_only = restore_needs_leader(r);
	submit(s, node, op, REQ_PHASE);
}

void ops_answer(struct sim *s, int node, const struct sim_request *req, enum ha_outcome outcome)
{
	struct sim_worker *w = &s->nodes[node].w;
	if (req->use == REQ_PHASE)
		op_write_ended(
			&w->ops.trackers[req->kind == DCS_SET_RESTORE ? SIM_RESTORE : SIM_UPGRADE],
			outcome == HA_OUT_OK);
	else if (req->epoch == w->task.serial)
		w->ops.written = outcome;
}

void ops_action(struct sim *s, int node, const struct ha_action *a)
{
	const struct cluster *c = worker_cluster(&s->nodes[node]);
	struct sim_op_worker *o = ops_of(s, node);
	if (a->kind == HA_RESTORE_PHASE) {
		struct restore r = restore_next_value(&c->restore, &o->restore, a);
		write_restore(s, node, &r);
	} else if (a->kind == HA_PG_UPGRADE_PHASE) {
		struct pg_upgrade u;
		bool leader_only = pgu_next_value(&c->pg_upgrade, &o->upgrade, a, &u);
		write_upgrade(s, node, &u, leader_only, REQ_PHASE);
	} else {
		start_side_job(
			s, node, a->kind == HA_RESTORE_JOB ? SIM_RESTORE : SIM_UPGRADE, a->op.step);
	}
}

/* ---- what the rules see ---- */

static void survey(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_op_worker *o = &n->w.ops;
	if (o->restore.known || worker_cluster(n)->restore.phase == RESTORE_NONE)
		return;
	if (!o->survey_ms)
		o->survey_ms = s->now_ms + sim_range(&s->rng, 5, 100);
	if (s->now_ms < o->survey_ms) {
		node_turn_soon(s, node, o->survey_ms - s->now_ms);
		return;
	}
	o->restore.known = true;
	o->restore.mark = n->pg.dir_empty ? 0 : n->pg.restore_mark;
	o->restore.copy_id = n->ops.copy.id;
}

static void update_kept_file(struct sim_node *n, const struct pg_upgrade *u)
{
	if (u && pgu_keeps(worker_cluster(n), sim_name(n->index)) &&
		n->pg.sysid == ops_sysid(u->old_system_id))
		n->pg.kept_id = u->id;
	else if (u && u->phase == PGU_REVERTED && u->id == n->pg.kept_id)
		n->pg.kept_id = 0;
	n->w.ops.upgrade.kept_id = n->pg.dir_empty ? 0 : n->pg.kept_id;
}

static bool pg_upgrade_runs(const struct sim_node *n)
{
	const struct guard *g = &n->sup.guard;
	const struct sim_task *t = &n->w.task;
	bool started = t->kind == TASK_PG_UPGRADE &&
		       n->w.ops.upgrade.steps.running == PGU_STEP_RUN && t->step > 0 &&
		       g->generation != t->generation;
	return g->pm_state != PG_PROC_NONE && g->pm_state != PG_PROC_FENCING &&
	       (started || (n->pg.upgrading && n->pg.generation == g->generation));
}

void ops_before_decision(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_op_worker *o = &n->w.ops;
	const struct sim_op_job *job = &n->ops.jobs[SIM_TASK_JOB];
	const struct pg_upgrade *u = pgu_peek(worker_cluster(n));
	if (inherited(s, node, SIM_TASK_JOB) && job->kind == SIM_RESTORE) {
		look_again(o);
		if (o->restore.steps.id && !op_step_wanted(&o->trackers[SIM_RESTORE], job->step))
			cancel_job(s, node, SIM_TASK_JOB);
	} else {
		survey(s, node);
	}
	update_kept_file(n, u);
	o->upgrade.programs_id = u ? u->id : 0;
	o->upgrade.programs_found = u != NULL;
	o->upgrade.runs = pg_upgrade_runs(n);
	o->analysis_unrecorded &= u && pgu_is_new(u) && !u->analyzed;
	if (o->analysis_unrecorded) {
		struct pg_upgrade analyzed = pgu_analyzed_value(u, &o->upgrade);
		write_upgrade(s, node, &analyzed, false, REQ_PHASE);
	}
}

void ops_view(const struct sim *s, int node, struct ha_view *v, struct pg_files *f)
{
	const struct sim_node *n = &s->nodes[node];
	v->restore = n->w.ops.restore;
	v->pg_upgrade = n->w.ops.upgrade;
	if (f->major)
		f->major = upgrade_major(s, n->pg.sysid);
	if (f->valid && n->pg.linked && !n->pg.dir_empty)
		f->control = (struct pg_control){ .fault = PG_CONTROL_ABSENT };
	if (inherited(s, node, SIM_TASK_JOB)) {
		v->orphan_job = true;
		v->orphan_task = TASK_CLONE; /* as in worker/view_build.c */
	}
}

void ops_describe_member(const struct ha_view *v, struct member *m)
{
	m->restore_part = restore_part_of(v);
	m->restore_id = m->restore_part ? v->c->restore.id : 0;
	m->pg_upgrade_part = pgu_part_of(v);
	m->pg_upgrade_id = m->pg_upgrade_part ? v->c->pg_upgrade.id : 0;
}

/* ---- the background task ---- */

void ops_task_begins(struct sim *s, int node, const struct ha_task_args *args)
{
	struct sim_op_worker *o = ops_of(s, node);
	const struct cluster *c = worker_cluster(&s->nodes[node]);
	const struct restore *r = restore_peek(c);
	if (args->kind == TASK_CLONE || args->kind == TASK_REINIT)
		o->restore.clone_id = r ? r->data_id : 0;
	if (!is_op_task(args->kind))
		return;
	op_task_begins(&o->trackers[kind_of(args->kind)], args->op_step);
	o->request = request_of(c, kind_of(args->kind));
	o->job_ended = false;
	if (args->kind == TASK_RESTORE && args->op_step == RESTORE_STEP_STOP)
		ops_check_stop(s, node);
}

void ops_task_ended(struct sim *s, int node, enum ha_task kind)
{
	if (kind == TASK_CLONE || kind == TASK_REINIT || kind == TASK_RESTORE)
		look_again(ops_of(s, node));
}

static struct op_tracker *task_tracker(struct sim *s, int node)
{
	return &ops_of(s, node)->trackers[kind_of(s->nodes[node].w.task.kind)];
}

static void end(struct sim *s, int node, enum step_outcome outcome, const char *error)
{
	op_task_ended(task_tracker(s, node), outcome, false, error, node_clock(s, node));
	task_finish(s, node, outcome == STEP_OK ? TASK_RESULT_TRUE : TASK_RESULT_FALSE);
}

/* The model's tasks end at once when they are cancelled, and so does the job. */
void ops_task_cancelled(struct sim *s, int node)
{
	if (!is_op_task(s->nodes[node].w.task.kind))
		return;
	if (!inherited(s, node, SIM_TASK_JOB))
		s->nodes[node].ops.jobs[SIM_TASK_JOB].runs = false;
	op_task_ended(task_tracker(s, node), STEP_FAILED, true, "cancelled", node_clock(s, node));
}

/* True once PostgreSQL has stopped. */
static bool stops(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	const struct settings *set = worker_settings(s, node);
	if (n->w.task.step == 0 && !task_stopped(s, node))
		task_ask_fast_stop(s, node,
			n->w.task.kind == TASK_RESTORE
				? set->ttl_ms
				: pgu_stop_timeout_ms(&worker_cluster(n)->pg_upgrade, set));
	n->w.task.step = 1;
	if (!task_stopped(s, node))
		return false;
	n->w.state = PG_STATE_STOPPED;
	n->w.on_stop_called = true;
	return true;
}

static void write_key(struct sim *s, int node)
{
	static const enum dcs_op_kind kinds[OP_KEY_END] = { DCS_SET_SYNC, DCS_SET_HISTORY,
		DCS_SET_STATUS, DCS_INIT_SET };
	static struct history_row no_rows[1];
	struct sim_op_worker *o = ops_of(s, node);
	const struct cluster *c = worker_cluster(&s->nodes[node]);
	struct sim_op *op = store_op(s, node, kinds[o->key]);
	op->leader_only = true;
	op->history = no_rows;
	op->taken = o->request.data_timeline;
	op->sysid = s->nodes[node].w.task.sysid;
	op->version = o->key == OP_KEY_INITIALIZE ? c->init_version : 0;
	o->written = HA_OUT_NONE;
	submit(s, node, op, REQ_STEP);
}

static void write_keys(struct sim *s, int node)
{
	struct sim_op_worker *o = ops_of(s, node);
	struct sim_task *t = &s->nodes[node].w.task;
	const struct cluster *c = worker_cluster(&s->nodes[node]);
	const struct pg_upgrade *u = &c->pg_upgrade;
	if (t->step == 0) {
		t->step = 1;
		t->sysid = ops_sysid(pgu_is_new(u) ? u->new_system_id : u->old_system_id);
		o->key = op_first_key(c, worker_settings(s, node));
		write_key(s, node);
	} else if (o->written == HA_OUT_NONE) {
		return;
	} else if (o->written != HA_OUT_OK) {
		end(s, node, STEP_TRY_AGAIN, "could not write a key");
	} else if (o->key++ == (t->kind == TASK_RESTORE ? OP_KEY_STATUS : OP_KEY_INITIALIZE)) {
		end(s, node, STEP_OK, NULL);
	} else {
		write_key(s, node);
	}
}

/* first: the value of sim_task.step at which the job starts. */
static void run_job(struct sim *s, int node, int first)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_op_worker *o = &n->w.ops;
	const struct sim_op_result *result = &n->ops.jobs[SIM_TASK_JOB].result;
	if (n->w.task.step == first) {
		n->w.task.step++;
		start_job(s, node, SIM_TASK_JOB, kind_of(n->w.task.kind),
			task_tracker(s, node)->steps->running, o->request);
	}
	if (!o->job_ended)
		return;
	if (result->timeline)
		o->restore.promoted_to = result->timeline;
	if (result->sysid)
		sim_put_system_id(o->upgrade.new_system_id, (unsigned)result->sysid);
	end(s, node, result->outcome, result->error);
}

static void stop_leader(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_op_worker *o = &n->w.ops;
	if (n->w.task.step == 2) {
		if (o->written != HA_OUT_NONE)
			end(s, node, o->written == HA_OUT_OK ? STEP_OK : STEP_FAILED,
				"not written");
		return;
	}
	struct pg_upgrade u = worker_cluster(n)->pg_upgrade;
	if (n->w.task.step == 0)
		n->w.task.version = u.version;
	if (!stops(s, node))
		return;
	if (n->pg.control != PG_DB_SHUTDOWNED || u.version != n->w.task.version) {
		end(s, node, STEP_FAILED, "no clean shutdown, or the key has changed");
		return;
	}
	u.phase = PGU_UPGRADING;
	u.checkpoint = n->pg.checkpoint_lsn;
	u.timeline = n->pg.checkpoint_tli;
	o->written = HA_OUT_NONE;
	n->w.task.step = 2;
	write_upgrade(s, node, &u, true, REQ_STEP);
}

static void run_pg_upgrade(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	int64_t now_ms = node_clock(s, node);
	if (t->step == 0) {
		bool held = keeper_lock(&n->w.keeper, now_ms) == LOCK_HELD;
		t->step = 1;
		t->generation = n->sup.guard.generation;
		t->request_id = ++n->w.next_id;
		t->until_ms = now_ms + 10000;
		worker_to_sup(s, node,
			(struct sim_message){ .kind = SM_START,
				.id = t->request_id,
				.mode = PG_START_PRIMARY,
				.pg_upgrade = true,
				.until_ms = held ? n->w.keeper.acked_until_ms : 0,
				.deadline_ms = t->until_ms });
	} else if (t->step == 1 && (t->answered ? t->refused : now_ms > t->until_ms)) {
		end(s, node, STEP_FAILED, "the supervisor did not start pg_upgrade");
	} else if (t->step > 1 || (t->answered && task_stopped(s, node))) {
		run_job(s, node, 1);
	}
}

void ops_task_run(struct sim *s, int node)
{
	const struct op_tracker *t = task_tracker(s, node);
	switch (t->kind->steps[t->steps->running].method) {
	case OP_STOP:
		if (stops(s, node))
			end(s, node, STEP_OK, NULL);
		break;
	case OP_KEYS: write_keys(s, node); break;
	case OP_JOB: run_job(s, node, 0); break;
	case OP_OWN:
		(t->steps->running == PGU_STEP_RUN ? run_pg_upgrade : stop_leader)(s, node);
		break;
	case OP_SIDE_JOB: violation(s, "RULE", "%s runs a side job as a task", sim_name(node));
	}
}
