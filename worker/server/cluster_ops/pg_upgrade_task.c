/* TASK_PG_UPGRADE: the steps of a major upgrade during which no other operation may use the data
 * directory. Each can be repeated. See pg_upgrade.h. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "worker/ha/keeper_state.h"
#include "worker/pooler/hold.h"
#include "worker/server/cluster_ops/pg_upgrade.h"

#define START_ORDER_MS 10000
#define STEP_MS	       3600000 /* a replica fetches the catalogs, and links every file */
#define GRACE_MS       2000
#define LOOK_MS	       1000

struct co *pgu_task_prepare(struct server *srv, enum pgu_step step)
{
	struct pgu *pgu = srv->pg_upgrade;
	pgu->task = (struct pgu_task){ .pgu = pgu,
		.step = step,
		.upgrade = srv->store->c->pg_upgrade,
		.generation = srv->host.pg.generation };
	return &pgu->task.co;
}

static void finish(struct pgu_task *t, bool ok, const char *text)
{
	ok = ok && !t->co.cancelled;
	if (t->upgrade.id == t->pgu->id)
		pgu_step_ended(t->pgu, t->step,
			ok				  ? STEP_OK
			: t->try_again || t->co.cancelled ? STEP_TRY_AGAIN
							  : STEP_FAILED,
			text);
	co_finish(&t->co, ok, "%s", text);
}

static void on_written(const struct dcs_event *e, void *arg)
{
	struct pgu_task *t = arg;
	char text[sizeof(e->text) + 80];
	store_answered(t->pgu->srv->store, e->outcome);
	snprintf(text, sizeof(text), "could not write the DCS key %s: %s", dcs_op_name(e->kind),
		e->outcome == DCS_CONFLICT ? "it has changed, or the leader key is lost" : e->text);
	if (e->id == t->write_id)
		co_wake(&t->co, t->ticket, e->outcome == DCS_OK, text);
}

/* The pause lasts until a postmaster of either version accepts connections (pg_upgrade.c). */
static void pause_poolers(struct co *co, void *arg)
{
	struct pgu_task *t = arg;
	t->pgu->pauses_poolers = true;
	co_hold(co, t->pgu->srv->pooler,
		t->upgrade.terminate_transactions ? HOLD_TERMINATE : HOLD_REFUSE);
}

/* A server that is killed aborts the upgrade or needs a base backup, so it gets as long as
 * pg_upgrade, unless the old version waits for it. primary_outage_timeout may end the leader's
 * shutdown earlier. */
static int64_t stop_timeout_ms(const struct pgu_task *t)
{
	return t->upgrade.phase == PGU_REVERTING ? t->pgu->srv->g->set.retry_timeout_ms
						 : t->upgrade.timeout_ms;
}

static void call_stop(struct pgu_task *t, bool leader)
{
	struct server *srv = t->pgu->srv;
	/* A fast shutdown ends with the checkpoint, or restartpoint, that the upgrade needs. */
	t->stop = (struct seq_stop){ .p = &srv->pg,
		.mode = PG_STOP_FAST,
		.checkpoint = leader,
		.abandonable = leader,
		.drain = leader ? pause_poolers : NULL,
		.arg = t,
		.timeout_ms = stop_timeout_ms(t) };
	co_call(&t->co, &t->stop.co, seq_stop_step);
}

static void stop_leader(struct pgu_task *t)
{
	struct co *co = &t->co;
	CO_BEGIN(co);
	call_stop(t, true);
	CO_WAIT(co);
	if (t->stop.abandoned || t->stop.refused) {
		pgctx_set_state(&t->pgu->srv->pg, PG_STATE_RUNNING);
		co_say(co, "%s. " HOLD_REFUSAL_HINT, hold_refusal(t->pgu->srv->pooler));
		finish(t, false,
			t->stop.refused ? co->note : "the stop of the leader was cancelled");
		return;
	}
	if (!co->ok || !t->stop.shutdown_seen) {
		finish(t, false, "PostgreSQL did not shut down cleanly on the leader");
		return;
	}
	t->upgrade.phase = PGU_UPGRADING;
	t->upgrade.checkpoint = t->stop.shutdown.checkpoint_lsn;
	t->upgrade.timeline = t->stop.control.files.control.checkpoint_tli;
	t->ticket = co_ticket(co);
	t->write_id = pgu_write(t->pgu->srv, &t->upgrade, true, on_written, t);
	CO_WAIT(co);
	finish(t, co->ok, co->ok ? "the leader has stopped" : co->note);
	return;
	CO_END(co);
}

static void stop(struct pgu_task *t)
{
	struct co *co = &t->co;
	CO_BEGIN(co);
	call_stop(t, false);
	CO_WAIT(co);
	finish(t, co->ok, "PostgreSQL has stopped");
	return;
	CO_END(co);
}

static void start_job(struct pgu_task *t, const char *mode)
{
	struct host_cmd cmd = HOST_CMD_INIT;
	char name[32];
	snprintf(name, sizeof(name), "pg-upgrade %s", mode);
	pgu_command(t->pgu->srv, mode, &t->upgrade, NULL, &cmd);
	co_job_in(&t->co, name, &cmd, "/", JOB_KEEP_STDOUT | JOB_DATA_DIR, STEP_MS, GRACE_MS);
	host_cmd_done(&cmd);
}

static void finish_job(struct pgu_task *t)
{
	json_auto_t *doc = pgu_response(t->co.data.data, t->co.data.len, t->co.note);
	const char *id = json_path_str(doc, "system_id"), *done = json_path_str(doc, "done");
	bool ok = step_outcome_of(doc) == STEP_OK;
	t->try_again = step_outcome_of(doc) == STEP_TRY_AGAIN;
	if (ok && t->step == PGU_STEP_RUN) {
		ok = id != NULL &&
		     str_copy(t->pgu->new_system_id, sizeof(t->pgu->new_system_id), id);
		t->pgu->upgrade_ms = json_integer_value(json_object_get(doc, "upgrade_ms"));
	}
	finish(t, ok, !ok ? json_path_str(doc, "error") : done != NULL ? done : "done");
}

/* Started like a primary, pg_upgrade needs the lease. The servers that it starts inherit the lock
 * by which the supervisor and the dead-man find every process that they have to kill (S1). */
static void start_fenced(struct pgu_task *t)
{
	struct server *srv = t->pgu->srv;
	struct host_cmd cmd = HOST_CMD_INIT;
	int64_t now_ms = clock_boot_ms();
	bool held = keeper_lock(&srv->store->keeper, now_ms) == LOCK_HELD;
	pgu_command(srv, "run", &t->upgrade, NULL, &cmd);
	co_pg_start(&t->co, PG_START_PRIMARY, held ? srv->store->keeper.acked_until_ms : 0, &cmd,
		now_ms + START_ORDER_MS);
	host_cmd_done(&cmd);
}

/* The program keeps its result, so a second run after a restart of the worker only confirms it. */
static void run(struct pgu_task *t)
{
	struct co *co = &t->co;
	const struct msg_pg_event *pg = &t->pgu->srv->host.pg;
	CO_BEGIN(co);
	start_fenced(t);
	CO_WAIT(co);
	if (!co->ok) {
		finish(t, false, co->note);
		return;
	}
	while (!co->cancelled && (pg->generation == t->generation || pg->state != PG_PROC_NONE)) {
		co_wait_pg(co, clock_boot_ms() + LOOK_MS);
		CO_WAIT(co);
	}
	if (pg->generation != t->generation)
		t->pgu->generation = pg->generation;
	if (co->cancelled) {
		finish(t, false, "pg_upgrade was cancelled");
		return;
	}
	start_job(t, "result");
	CO_WAIT(co);
	finish_job(t);
	return;
	CO_END(co);
}

/* /initialize is last: it tells every member, and the next worker, that the others are done. /sync
 * names this member alone, because no other one can have all commits of this version yet (S4). */
static void write_key(struct pgu_task *t)
{
	struct server *srv = t->pgu->srv;
	const struct cluster *c = srv->store->c;
	AUTO_FREE char *sync = encode_sync(srv->g->welcome.name, 0, NULL, 0);
	const struct dcs_op ops[] = {
		{ .kind = DCS_SET_SYNC, .value = sync },
		{ .kind = DCS_SET_HISTORY, .value = "[]" },
		{ .kind = DCS_SET_STATUS, .value = "{}" },
		{ .kind = DCS_INIT_SET,
			.value = pgu_is_new(&t->upgrade) ? t->upgrade.new_system_id
							 : t->upgrade.old_system_id,
			.when = dcs_when_read(c->init_version) },
	};
	if (t->key == 0 && c->sync_leader[0] == '\0' &&
		settings_sync_mode(&srv->g->set) == SYNC_OFF)
		t->key++;
	struct dcs_op op = ops[t->key];
	op.leader_only = true;
	t->ticket = co_ticket(&t->co);
	t->write_id = dcs_submit(srv->store->dcs, &op, on_written, t);
}

static void write_keys(struct pgu_task *t)
{
	enum { KEY_COUNT = 4 };
	struct co *co = &t->co;
	CO_BEGIN(co);
	for (t->key = 0; t->key < KEY_COUNT; t->key++) {
		write_key(t);
		CO_WAIT(co);
		if (!co->ok)
			break;
	}
	finish(t, co->ok, co->ok ? "the DCS names the other database system" : co->note);
	return;
	CO_END(co);
}

static void change_data_dir(struct pgu_task *t, const char *mode)
{
	struct co *co = &t->co;
	CO_BEGIN(co);
	start_job(t, mode);
	CO_WAIT(co);
	finish_job(t);
	return;
	CO_END(co);
}

void pgu_task_step(struct co *co)
{
	struct pgu_task *t = (struct pgu_task *)co;
	switch (t->step) {
	case PGU_STEP_STOP_LEADER: stop_leader(t); break;
	case PGU_STEP_RUN: run(t); break;
	case PGU_STEP_KEYS: write_keys(t); break;
	case PGU_STEP_STOP: stop(t); break;
	case PGU_STEP_UNDO: change_data_dir(t, "undo"); break;
	case PGU_STEP_ACTIVATE: change_data_dir(t, "activate"); break;
	case PGU_STEP_FOLLOW: change_data_dir(t, "follow"); break;
	case PGU_STEP_DISCARD: change_data_dir(t, "discard"); break;
	default: finish(t, false, "this step is not a task"); break;
	}
}
