/* This member's part of a restore: it carries out what worker/ha/cluster_ops/restore_rules.c
 * decides, with the program pgregent-backup. Each step can be repeated. See backup.h. Worker
 * process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/dcs/decode.h"
#include "common/dcs/restore_key.h"
#include "common/ext/json.h"
#include "worker/server/backup.h"
#include "worker/server/cluster_ops/pg_upgrade.h"

#define SURVEY_AGAIN_MS 2000
#define GRACE_MS	5000
#define PREPARE_TRIES	3 /* of a program that is killed, for example for lack of memory */

struct restore_work {
	struct server *srv;
	struct restore_facts facts;
	/* /restore as last seen. */
	int64_t id, version;
	enum restore_phase phase;
	bool writing;
	int64_t written_version; /* that this worker has replaced, so it is out of date */
	/* The survey of the files. */
	bool surveying, survey_outdated;
	int64_t survey_again_ms;
	char kept_in[LIMIT_PATH];
	/* The job that runs beside the HA cycle. */
	uint64_t beside_job;
	int64_t beside_id;
	enum restore_step beside_step;
	unsigned prepare_tries;
	json_t *prepared; /* owned */
	struct restore_task {
		struct co co;
		struct restore_work *work;
		struct restore restore; /* as it was when the task began */
		struct seq_stop stop;
		uint32_t ticket;
		uint64_t write_id;
		unsigned key;
	} task;
};

static const char *const step_names[RESTORE_STEP_COUNT] = { [RESTORE_STEP_PREPARE] = "prepare",
	[RESTORE_STEP_CLEAN] = "discard",
	[RESTORE_STEP_PROMOTE] = "promote",
	[RESTORE_STEP_SET_ASIDE] = "set-aside",
	[RESTORE_STEP_ACTIVATE] = "activate",
	[RESTORE_STEP_FOLLOW] = "follow",
	[RESTORE_STEP_DISCARD] = "discard" };

struct restore_work *restore_work_new(struct server *srv)
{
	struct restore_work *w = calloc(1, sizeof(*w));
	if (w != NULL)
		w->srv = srv;
	return w;
}

/* ---- what the files say ---- */

static void on_survey(struct host *h, const struct host_reply *r, void *arg)
{
	struct restore_work *w = arg;
	json_auto_t *doc = backup_response(w->srv, r->data, r->data_len, r->text);
	(void)h;
	w->surveying = false;
	turn_want(w->srv->g, "restore");
	if (step_outcome_of(doc) != STEP_OK) {
		turn_note(w->srv->g, LOG_WARNING, "could not read the files of a restore: %s",
			json_path_str(doc, "error"));
		w->survey_again_ms = clock_boot_ms() + SURVEY_AGAIN_MS;
		return;
	}
	w->facts.known = !w->survey_outdated;
	w->facts.mark = json_integer_value(json_object_get(doc, "mark"));
	w->facts.copy_id = json_integer_value(json_object_get(doc, "copy"));
	if (json_integer_value(json_object_get(doc, "kept")) == 0 ||
		json_path_str(doc, "work_dir") == NULL ||
		!str_copy(w->kept_in, sizeof(w->kept_in), json_path_str(doc, "work_dir")))
		w->kept_in[0] = '\0';
}

void restore_look_again(struct server *srv)
{
	srv->backup->restore->facts.known = false;
	srv->backup->restore->survey_outdated = true;
}

static void on_cancelled(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)r;
	restore_look_again(arg);
}

/* It would keep the old data from starting (X41). */
static void cancel_orphan_promotion(struct server *srv)
{
	static const char name[] = "pgregent-backup promote";
	if (srv->store->c->restore.phase == RESTORE_ABORTED &&
		str_eq(host_orphan_peek(&srv->host), name))
		host_job_cancel(&srv->host, host_job_adopt(&srv->host, name, on_cancelled, srv));
}

const struct restore_facts *restore_facts_peek(struct server *srv)
{
	struct restore_work *w = srv->backup->restore;
	cancel_orphan_promotion(srv);
	/* A step of the previous worker may still change the files. */
	if (host_orphan_peek(&srv->host) != NULL && restore_peek(srv->store->c) != NULL &&
		str_starts(host_orphan_peek(&srv->host), "pgregent-backup "))
		restore_look_again(srv);
	else if (restore_peek(srv->store->c) != NULL && !w->facts.known && !w->surveying &&
		 srv->host.told && clock_boot_ms() >= w->survey_again_ms) {
		w->surveying = true;
		w->survey_outdated = false;
		backup_job(srv, "survey", NULL, NULL, on_survey, w);
	}
	return &w->facts;
}

int64_t restore_clone_begins(struct server *srv)
{
	const struct restore *r = restore_peek(srv->store->c);
	return srv->backup->restore->facts.clone_id = r != NULL ? r->data_id : 0;
}

const char *restore_kept_peek(const struct server *srv)
{
	const struct restore_work *w = srv->backup->restore;
	return w->kept_in[0] != '\0' ? w->kept_in : NULL;
}

/* ---- /restore ---- */

/* Only the holder of the leader key may decide for the restored data. */
void restore_write(struct server *srv, const struct restore *r, dcs_done_fn fn, void *arg)
{
	json_auto_t *value = restore_encode(r);
	AUTO_FREE char *text = value != NULL ? json_compact(value) : NULL;
	struct dcs_op op = { .kind = DCS_SET_RESTORE,
		.value = text,
		.when = r->version != 0 ? dcs_at(r->version) : DCS_ABSENT,
		.leader_only = r->phase == RESTORE_RESTORED };
	if (text != NULL)
		dcs_submit(srv->store->dcs, &op, fn, arg);
	else
		fn(
			&(struct dcs_event){
				.kind = op.kind, .outcome = DCS_DENIED, .text = "out of memory" },
			arg);
}

static void on_phase_written(const struct dcs_event *e, void *arg)
{
	struct restore_work *w = arg;
	w->writing = false;
	if (e->outcome != DCS_OK)
		w->written_version = 0;
	store_answered(w->srv->store, e->outcome);
	if (e->outcome != DCS_CONFLICT)
		store_complain(w->srv->store, e);
}

void restore_set_phase(struct server *srv, const struct ha_action *a)
{
	struct restore_work *w = srv->backup->restore;
	struct restore r = srv->store->c->restore;
	if (w->writing || w->written_version == r.version)
		return;
	r.phase = a->restore.phase;
	memcpy(r.reason, a->restore.reason, sizeof(r.reason));
	if (r.phase == RESTORE_RESTORED) {
		r.data_id = r.id;
		r.data_timeline = w->facts.promoted_to;
		r.data_replaced = w->facts.replaces;
		memcpy(r.data_member, r.member, sizeof(r.data_member));
	}
	w->writing = true;
	w->written_version = r.version;
	restore_write(srv, &r, on_phase_written, w);
}

void restore_snapshot(struct server *srv)
{
	struct restore_work *w = srv->backup != NULL ? srv->backup->restore : NULL;
	const struct restore *r = &srv->store->c->restore;
	if (w == NULL || (r->version == w->version && r->id == w->id && r->phase == w->phase))
		return;
	if (r->id != w->id) {
		memset(w->facts.steps, 0, sizeof(w->facts.steps));
		w->facts.steps_id = r->id;
		json_decref(w->prepared);
		w->prepared = NULL;
		w->prepare_tries = 0;
	}
	if (r->id != w->id || r->phase != w->phase) {
		w->facts.phase_since_ms = clock_boot_ms();
		restore_look_again(srv);
		bool wanted = r->id == w->beside_id && r->phase != RESTORE_ABORTED;
		if (w->beside_job != 0 && w->beside_step == RESTORE_STEP_PREPARE && !wanted)
			host_job_cancel(&srv->host, w->beside_job);
	}
	w->id = r->id;
	w->phase = r->phase;
	w->version = r->version;
	if (r->version != w->written_version)
		w->written_version = 0;
	turn_want(srv->g, "restore");
}

/* ---- steps ---- */

static void step_ended(
	struct restore_work *w, enum restore_step step, enum step_outcome outcome, const char *why)
{
	w->facts.steps[step].outcome = outcome;
	w->facts.steps[step].ended_ms = clock_boot_ms();
	if (w->facts.steps[step].first_ms == 0)
		w->facts.steps[step].first_ms = clock_boot_ms();
	if (outcome != STEP_OK)
		utf8_copy(w->facts.error, sizeof(w->facts.error), why != NULL ? why : "");
}

static void on_beside(struct host *h, const struct host_reply *r, void *arg)
{
	struct restore_work *w = arg;
	json_auto_t *doc = backup_response(w->srv, r->data, r->data_len, r->text);
	enum step_outcome outcome = step_outcome_of(doc);
	(void)h;
	w->beside_job = 0;
	restore_look_again(w->srv);
	turn_want(w->srv->g, "restore");
	stale_member(w->srv->g);
	if (w->beside_id != w->id || r->cancelled)
		return;
	if (outcome != STEP_OK)
		log_warning("restore: step %s failed: %s", step_names[w->beside_step],
			json_path_str(doc, "error"));
	if (outcome == STEP_TRY_AGAIN && ++w->prepare_tries >= PREPARE_TRIES)
		outcome = STEP_FAILED;
	step_ended(w, w->beside_step, outcome, json_path_str(doc, "error"));
	if (w->beside_step == RESTORE_STEP_PREPARE) {
		json_decref(w->prepared);
		w->prepared = json_incref(doc);
	}
}

void restore_run_beside(struct server *srv, enum restore_step step)
{
	struct restore_work *w = srv->backup->restore;
	if (w->beside_job != 0)
		return;
	/* It may be of an earlier attempt, so its result is not used. The step is repeated after
	 * it. */
	w->beside_step = RESTORE_STEP_PREPARE;
	w->beside_id = 0;
	w->beside_job = host_job_adopt(&srv->host, "pgregent-backup prepare", on_beside, w);
	if (w->beside_job != 0 && step != RESTORE_STEP_PREPARE)
		host_job_cancel(&srv->host, w->beside_job);
	if (w->beside_job != 0)
		return;
	w->beside_step = step;
	w->beside_id = w->id;
	w->beside_job =
		backup_job(srv, step_names[step], &srv->store->c->restore, NULL, on_beside, w);
}

bool restore_prepares(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	bool busy = false;
	for (unsigned i = 0; restore_runs(restore_peek(c)) && i < c->member_count; i++)
		busy = busy || c->members[i].restore_id != c->restore.id ||
		       c->members[i].restore_part == RESTORE_PART_RESTORING;
	return busy;
}

const json_t *restore_result_peek(const struct server *srv)
{
	return srv->backup->restore->prepared;
}

/* ---- TASK_RESTORE ---- */

struct co *restore_task_prepare(struct server *srv, enum restore_step step)
{
	struct restore_work *w = srv->backup->restore;
	w->facts.running = step;
	w->task = (struct restore_task){ .work = w, .restore = srv->store->c->restore };
	return &w->task.co;
}

static void finish(struct restore_task *t, enum step_outcome outcome, const char *text)
{
	struct restore_work *w = t->work;
	if (t->co.cancelled && outcome != STEP_OK)
		outcome = STEP_TRY_AGAIN;
	if (t->restore.id == w->id)
		step_ended(w, w->facts.running, outcome, text);
	co_finish(&t->co, outcome == STEP_OK, "%s", text != NULL ? text : "");
}

/* A primary archives its last WAL while it shuts down, unless that takes too long. */
static void stop(struct restore_task *t)
{
	struct co *co = &t->co;
	struct server *srv = t->work->srv;
	CO_BEGIN(co);
	t->stop = (struct seq_stop){ .p = &srv->pg,
		.mode = PG_STOP_FAST,
		.checkpoint = t->restore.phase == RESTORE_SWITCHING,
		.timeout_ms = srv->g->set.ttl_ms };
	co_call(co, &t->stop.co, seq_stop_step);
	CO_WAIT(co);
	finish(t, co->ok ? STEP_OK : STEP_TRY_AGAIN, co->ok ? "PostgreSQL has stopped" : co->note);
	return;
	CO_END(co);
}

static void on_key_written(const struct dcs_event *e, void *arg)
{
	struct restore_task *t = arg;
	char text[sizeof(e->text) + 80];
	store_answered(t->work->srv->store, e->outcome);
	snprintf(text, sizeof(text), "could not write the DCS key %s: %s", dcs_op_name(e->kind),
		e->outcome == DCS_CONFLICT ? "the leader key is lost" : e->text);
	if (e->id == t->write_id)
		co_wake(&t->co, t->ticket, e->outcome == DCS_OK, text);
}

/* The LSNs and the timeline history of the old data would keep the restored data from leading.
 * /sync names this member alone, because no other one runs that data yet (S4). */
static void write_key(struct restore_task *t)
{
	struct server *srv = t->work->srv;
	AUTO_FREE char *sync = encode_sync(srv->g->welcome.name, 0, NULL, 0);
	char status[48];
	snprintf(
		status, sizeof(status), "{\"timeline\":%lld}", (long long)t->restore.data_timeline);
	const struct dcs_op ops[] = { { .kind = DCS_SET_SYNC, .value = sync },
		{ .kind = DCS_SET_HISTORY, .value = "[]" },
		{ .kind = DCS_SET_STATUS, .value = status } };
	if (t->key == 0 && srv->store->c->sync_leader[0] == '\0' &&
		settings_sync_mode(&srv->g->set) == SYNC_OFF)
		t->key++;
	struct dcs_op op = ops[t->key];
	op.leader_only = true;
	t->ticket = co_ticket(&t->co);
	t->write_id = dcs_submit(srv->store->dcs, &op, on_key_written, t);
}

static void write_keys(struct restore_task *t)
{
	enum { KEY_COUNT = 3 };
	struct co *co = &t->co;
	CO_BEGIN(co);
	for (t->key = 0; t->key < KEY_COUNT; t->key++) {
		write_key(t);
		CO_WAIT(co);
		if (!co->ok)
			break;
	}
	finish(t, co->ok ? STEP_OK : STEP_TRY_AGAIN,
		co->ok ? "the DCS describes the restored data" : co->note);
	return;
	CO_END(co);
}

static void start_job(struct restore_task *t)
{
	struct host_cmd cmd = HOST_CMD_INIT;
	const char *step = step_names[t->work->facts.running];
	char name[32];
	snprintf(name, sizeof(name), "pgregent-backup %s", step);
	backup_command(t->work->srv, step, &t->restore, NULL, &cmd);
	co_job_in(&t->co, name, &cmd, "/", JOB_KEEP_STDOUT | JOB_DATA_DIR,
		(t->work->srv->backup->set.timeout_s + 3600) * 1000, GRACE_MS);
	host_cmd_done(&cmd);
}

static void finish_job(struct restore_task *t)
{
	struct restore_work *w = t->work;
	json_auto_t *doc = backup_response(w->srv, t->co.data.data, t->co.data.len, t->co.note);
	bool ok = step_outcome_of(doc) == STEP_OK;
	if (ok && w->facts.running == RESTORE_STEP_PROMOTE) {
		w->facts.promoted_to = json_integer_value(json_object_get(doc, "timeline"));
		w->facts.replaces = json_integer_value(json_object_get(doc, "replaces"));
	}
	finish(t, step_outcome_of(doc),
		ok ? step_names[w->facts.running] : json_path_str(doc, "error"));
}

static void run_job(struct restore_task *t)
{
	struct co *co = &t->co;
	CO_BEGIN(co);
	start_job(t);
	CO_WAIT(co);
	finish_job(t);
	return;
	CO_END(co);
}

void restore_task_step(struct co *co)
{
	struct restore_task *t = (struct restore_task *)co;
	switch (t->work->facts.running) {
	case RESTORE_STEP_STOP: stop(t); break;
	case RESTORE_STEP_KEYS: write_keys(t); break;
	default: run_job(t); break;
	}
}
