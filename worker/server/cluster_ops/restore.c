/* Collects the facts about a restore for the HA rules, writes /restore, and implements the driver's
 * callbacks for the steps that pgregent-backup runs. Worker process. */
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/restore_key.h"
#include "common/ext/json.h"
#include "common/model/restore_steps.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/server/backup/backup.h"
#include "worker/server/cluster_ops/driver.h"

#define SURVEY_AGAIN_MS 2000
#define GRACE_MS	5000

struct restore_work {
	struct op_driver driver; /* must be first: callbacks cast its address to this struct */
	struct server *srv;
	struct restore_facts facts;
	/* State of the job "survey", which reads what a restore has left on this node's disk. */
	bool surveying, survey_outdated;
	int64_t survey_again_ms;
	char kept_in[LIMIT_PATH];
	json_t *prepared;	     /* JSON output of RESTORE_STEP_PREPARE; owned */
	struct restore task_restore; /* value of /restore when the last task began */
};

/* ---- reading the state of a restore from disk ---- */

static void on_survey(struct host *h, const struct host_reply *r, void *arg)
{
	struct restore_work *w = arg;
	json_auto_t *doc = backup_response(w->srv, r->data, r->data_len, r->text);
	(void)h;
	w->surveying = false;
	turn_want(w->srv->g, "restore");
	if (step_outcome_of(doc) != STEP_OK) {
		turn_note(w->srv->g, LOG_WARNING, "could not read the files of a restore: %s",
			json_path_str(doc, STEP_FIELD_ERROR));
		w->survey_again_ms = clock_boot_ms() + SURVEY_AGAIN_MS;
		return;
	}
	w->facts.known = !w->survey_outdated;
	w->facts.mark = json_path_int(doc, RESTORE_FIELD_MARK);
	w->facts.copy_id = json_path_int(doc, RESTORE_FIELD_COPY_ID);
	if (json_path_int(doc, RESTORE_FIELD_KEPT) == 0 ||
		json_path_str(doc, RESTORE_FIELD_WORK_DIR) == NULL ||
		!str_copy(
			w->kept_in, sizeof(w->kept_in), json_path_str(doc, RESTORE_FIELD_WORK_DIR)))
		w->kept_in[0] = '\0';
}

void restore_look_again(struct server *srv)
{
	srv->backup->restore->facts.known = false;
	srv->backup->restore->survey_outdated = true;
}

/* Returns what a restore has left on this node's disk, and starts the job "survey" if that is not
 * known. Reads /restore without restore_peek(), which hides the key once a major upgrade has
 * changed the system identifier. The data directory from before the restore may still be on disk
 * then, and must be found. */
const struct restore_facts *restore_facts_peek(struct server *srv)
{
	struct restore_work *w = srv->backup->restore;
	if (op_inherited_job_runs(&w->driver))
		restore_look_again(srv);
	else if (srv->store->c->restore.phase != RESTORE_NONE && !w->facts.known && !w->surveying &&
		 srv->host.told && clock_boot_ms() >= w->survey_again_ms) {
		w->surveying = true;
		w->survey_outdated = false;
		backup_job(srv, RESTORE_JOB_SURVEY, NULL, NULL, on_survey, w);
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

void restore_write(struct server *srv, const struct restore *r, dcs_done_fn fn, void *arg)
{
	op_write(srv, DCS_SET_RESTORE, restore_encode(r), r->version, restore_needs_leader(r), fn,
		arg);
}

void restore_set_phase(struct server *srv, const struct ha_action *a)
{
	struct restore_work *w = srv->backup->restore;
	struct restore r = restore_next_value(&srv->store->c->restore, &w->facts, a);
	op_change_key(&w->driver, DCS_SET_RESTORE, restore_encode(&r), r.version,
		restore_needs_leader(&r));
}

void restore_snapshot(struct server *srv)
{
	struct restore_work *w = srv->backup != NULL ? srv->backup->restore : NULL;
	const struct restore *r = &srv->store->c->restore;
	enum op_change change =
		w != NULL ? op_snapshot(&w->driver, r->id, r->phase, r->version) : OP_SAME;
	if (change >= OP_NEW_PHASE)
		restore_look_again(srv);
	if (change == OP_NEW_ATTEMPT) {
		json_decref(w->prepared);
		w->prepared = NULL;
	}
}

const json_t *restore_result_peek(const struct server *srv)
{
	return srv->backup->restore->prepared;
}

/* ---- steps ---- */

static struct restore_work *work_of(struct op_driver *d)
{
	return (struct restore_work *)d;
}

static bool is_side_job(unsigned step)
{
	return restore_kind.steps[step].method == OP_SIDE_JOB;
}

static void command(struct op_driver *d, unsigned step, struct host_cmd *out)
{
	const struct restore *r =
		is_side_job(step) ? &d->srv->store->c->restore : &work_of(d)->task_restore;
	backup_command(d->srv, restore_kind.steps[step].mode, r, NULL, out);
}

static int64_t timeout_ms(const struct op_driver *d, unsigned step)
{
	return is_side_job(step) ? backup_job_timeout_ms(d->srv)
				 : (d->srv->backup->set.timeout_s + 3600) * 1000;
}

static void job_ended(struct op_driver *d, unsigned step, json_t *doc)
{
	struct restore_work *w = work_of(d);
	const char *password_error = json_path_text(doc, RESTORE_FIELD_PASSWORD_ERROR);
	restore_look_again(d->srv);
	if (password_error != NULL)
		turn_note(d->srv->g, LOG_WARNING, "%s", password_error);
	if (doc != NULL && step == RESTORE_STEP_PREPARE) {
		json_decref(w->prepared);
		w->prepared = json_incref(doc);
	}
	if (step == RESTORE_STEP_SET_ASIDE)
		w->facts.old_is_archived =
			json_is_true(json_object_get(doc, RESTORE_FIELD_ARCHIVED));
	if (doc != NULL && step == RESTORE_STEP_PROMOTE) {
		w->facts.promoted_to = json_path_int(doc, RESTORE_FIELD_TIMELINE);
		w->facts.replaces = json_path_int(doc, RESTORE_FIELD_REPLACES);
	}
}

/* A primary archives its last WAL while it shuts down. The stop waits at most ttl for that. */
static void adjust_stop(struct op_driver *d, struct seq_stop *stop)
{
	stop->checkpoint = work_of(d)->task_restore.phase == RESTORE_SWITCHING;
	stop->timeout_ms = d->srv->g->set.ttl_ms;
}

static const struct op_effects effects = { .job_prefix = "pgregent-backup",
	.grace_ms = GRACE_MS,
	.command = command,
	.timeout_ms = timeout_ms,
	.response = backup_response,
	.job_ended = job_ended,
	.adjust_stop = adjust_stop };

struct restore_work *restore_work_new(struct server *srv)
{
	struct restore_work *w = calloc(1, sizeof(*w));
	if (w == NULL)
		return NULL;
	w->srv = srv;
	op_driver_init(&w->driver, srv, &restore_kind, &effects, &w->facts.steps);
	return w;
}

void restore_run_beside(struct server *srv, enum restore_step step)
{
	op_start_side_job(&srv->backup->restore->driver, step);
}

struct co *restore_task_prepare(struct server *srv, enum restore_step step)
{
	struct restore_work *w = srv->backup->restore;
	struct op_task *t = op_task_prepare(&w->driver, step);
	w->task_restore = srv->store->c->restore;
	t->timeline = w->task_restore.data_timeline;
	return &t->co;
}
