/* Implements the driver's callbacks for a major upgrade, and the two steps that only an upgrade
 * has: stopping the leader and running pg_upgrade. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/pooler/hold.h"
#include "worker/server/cluster_ops/pg_upgrade.h"

#define START_ORDER_MS 10000
/* Timeout of a step, which may read the catalogs of every database or link every file. */
#define STEP_MS	 3600000
#define GRACE_MS 2000
#define LOOK_MS	 1000

static struct pgu *pgu_of(struct op_driver *d)
{
	return (struct pgu *)d;
}

struct co *pgu_task_prepare(struct server *srv, enum pgu_step step)
{
	struct pgu *pgu = srv->pg_upgrade;
	const struct pg_upgrade *u = &srv->store->c->pg_upgrade;
	struct op_task *t = op_task_prepare(&pgu->driver, step);
	pgu->task_upgrade = *u;
	pgu->task_generation = srv->host.pg.generation;
	memcpy(t->system_id, pgu_is_new(u) ? u->new_system_id : u->old_system_id,
		sizeof(t->system_id));
	return &t->co;
}

/* ---- jobs ---- */

static void command(struct op_driver *d, unsigned step, struct host_cmd *out)
{
	const struct op_step *def = &pgu_kind.steps[step];
	const struct pg_upgrade *u = def->method == OP_SIDE_JOB ? &d->srv->store->c->pg_upgrade
								: &pgu_of(d)->task_upgrade;
	pgu_command(d->srv, def->mode, u, NULL, out);
}

static int64_t timeout_ms(const struct op_driver *d, unsigned step)
{
	(void)d;
	return step == PGU_STEP_ANALYZE || step == PGU_STEP_CLEAN ? 0 : STEP_MS;
}

static json_t *response(
	const struct server *srv, const char *output, size_t len, const char *errors)
{
	(void)srv;
	return pgu_response(output, len, errors);
}

static void job_ended(struct op_driver *d, unsigned step, json_t *doc)
{
	struct pgu *pgu = pgu_of(d);
	struct pgu_facts *f = &pgu->facts;
	const char *id = json_path_str(doc, PGU_FIELD_SYSTEM_ID);
	enum step_outcome outcome = f->steps.of[step].outcome;
	if (doc == NULL)
		return;
	if (step == PGU_STEP_RUN) {
		str_copy_or_empty(f->new_system_id, sizeof(f->new_system_id), id);
		f->upgrade_ms = json_path_int(doc, PGU_FIELD_UPGRADE_MS);
		f->no_subscriptions =
			json_is_true(json_object_get(doc, PGU_FIELD_NO_SUBSCRIPTIONS));
	}
	/* After an upgrade, the leader runs ANALYZE unless /pg_upgrade records it as finished.
	 * Record even a failed run, except if PostgreSQL no longer responds: the leader may be
	 * changing then, and the next leader should try again. */
	pgu->analysis_unrecorded |=
		step == PGU_STEP_ANALYZE &&
		(outcome == STEP_OK || (outcome == STEP_FAILED && d->srv->probe.facts.valid));
}

/* ---- stops ---- */

/* resume_poolers() in pg_upgrade.c ends this pause when the old or the new PostgreSQL runs, or when
 * this member is no longer the leader. */
static void pause_poolers(struct co *co, void *arg)
{
	struct pgu *pgu = arg;
	pgu->pauses_poolers = true;
	co_hold(co, pgu->srv->pooler,
		pgu->task_upgrade.terminate_transactions ? HOLD_TERMINATE : HOLD_REFUSE);
}

/* Leaves stop->mode at its default, a fast shutdown. The upgrade needs the leader's shutdown
 * checkpoint and each replica's shutdown restartpoint. */
static void adjust_stop(struct op_driver *d, struct seq_stop *stop)
{
	bool leader = d->task.step == PGU_STEP_STOP_LEADER;
	stop->checkpoint = stop->abandonable = leader;
	stop->drain = leader ? pause_poolers : NULL;
	stop->arg = pgu_of(d);
	stop->timeout_ms = pgu_stop_timeout_ms(&pgu_of(d)->task_upgrade, &d->srv->g->set);
}

static void stop_leader(struct op_task *t)
{
	struct co *co = &t->co;
	struct server *srv = t->d->srv;
	struct pg_upgrade *u = &pgu_of(t->d)->task_upgrade;
	CO_BEGIN(co);
	op_task_stop(t);
	CO_WAIT(co);
	if (t->stop.abandoned || t->stop.refused) {
		pgctx_set_state(&srv->pg, PG_STATE_RUNNING);
		co_say(co, "%s. " HOLD_REFUSAL_HINT, hold_refusal(srv->pooler));
		op_task_finish(t, STEP_FAILED,
			t->stop.refused ? co->note : "the stop of the leader was cancelled");
		return;
	}
	if (!co->ok || !t->stop.shutdown_seen) {
		op_task_finish(
			t, STEP_FAILED, "PostgreSQL did not shut down cleanly on the leader");
		return;
	}
	u->phase = PGU_UPGRADING;
	u->checkpoint = t->stop.shutdown.checkpoint_lsn;
	u->timeline = t->stop.control.files.control.checkpoint_tli;
	t->ticket = co_ticket(co);
	t->write_id = pgu_write(srv, u, true, op_task_on_written, t);
	CO_WAIT(co);
	op_task_finish(
		t, co->ok ? STEP_OK : STEP_FAILED, co->ok ? "the leader has stopped" : co->note);
	return;
	CO_END(co);
}

/* ---- pg_upgrade ---- */

/* Asks the supervisor to run pg_upgrade in place of a primary's postmaster, so that it needs a
 * valid lease and is fenced before the lease expires. Fencing also reaches the servers that
 * pg_upgrade starts: it finds processes by a file lock that all descendants inherit (S1). */
static void start_fenced(struct op_task *t)
{
	struct server *srv = t->d->srv;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	int64_t now_ms = clock_boot_ms();
	bool held = keeper_lock(&srv->store->keeper, now_ms) == LOCK_HELD;
	pgu_command(srv, PGU_JOB_RUN, &pgu_of(t->d)->task_upgrade, NULL, &cmd);
	co_pg_start(&t->co, PG_START_PRIMARY, held ? srv->store->keeper.acked_until_ms : 0, &cmd,
		now_ms + START_ORDER_MS);
}

/* Runs pgregent-pgupgrade twice: first to run pg_upgrade and save the result in a file, then to
 * read that file. A restarted worker may repeat this step. pg_upgrade is then not run again, and
 * the saved result is returned. */
static void run(struct op_task *t)
{
	struct co *co = &t->co;
	struct pgu *pgu = pgu_of(t->d);
	const struct msg_pg_event *pg = &pgu->srv->host.pg;
	CO_BEGIN(co);
	start_fenced(t);
	CO_WAIT(co);
	if (!co->ok) {
		op_task_finish(t, STEP_FAILED, co->note);
		return;
	}
	while (!co->cancelled &&
		(pg->generation == pgu->task_generation || pg->state != PG_PROC_NONE)) {
		co_wait_pg(co, clock_boot_ms() + LOOK_MS);
		CO_WAIT(co);
	}
	if (pg->generation != pgu->task_generation)
		pgu->generation = pg->generation;
	if (co->cancelled) {
		op_task_finish(t, STEP_FAILED, "pg_upgrade was cancelled");
		return;
	}
	op_task_start_job(t);
	CO_WAIT(co);
	op_task_finish_job(t);
	return;
	CO_END(co);
}

static void own_step(struct co *co)
{
	struct op_task *t = (struct op_task *)co;
	if (t->step == PGU_STEP_STOP_LEADER)
		stop_leader(t);
	else
		run(t);
}

const struct op_effects pgu_effects = { .job_prefix = "pg-upgrade",
	.grace_ms = GRACE_MS,
	.command = command,
	.timeout_ms = timeout_ms,
	.response = response,
	.job_ended = job_ended,
	.adjust_stop = adjust_stop,
	.own_step = own_step };
