/* Runs the jobs of the temporary copy, one at a time. See temporary_copy.h. Worker process. */
#include "worker/server/backup/temporary_copy.h"

#include <stdlib.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"

#define OPERATION "temporary copy"
#define GRACE_MS  2000 /* an upgrade of the agent waits 5 s for all jobs */

enum copy_step { COPY_STEP_NONE = 0, COPY_STEP_RESTORE, COPY_STEP_SERVE, COPY_STEP_REMOVE };

static const struct {
	const char *name, *job;
} steps[] = {
	[COPY_STEP_RESTORE] = { COPY_JOB_RESTORE, BACKUP_JOB_NAME(COPY_JOB_RESTORE) },
	[COPY_STEP_SERVE] = { COPY_JOB_SERVE, BACKUP_JOB_NAME(COPY_JOB_SERVE) },
	[COPY_STEP_REMOVE] = { COPY_JOB_REMOVE, BACKUP_JOB_NAME(COPY_JOB_REMOVE) },
};

struct temporary_copy {
	struct server *srv;
	json_t *document; /* owned; NULL = there is no copy */
	bool looked, known;
	uint64_t job;
	int64_t began_ms, not_before_ms;
	/* While both are set, the running step is cancelled, and its result is ignored. */
	enum copy_step running, next;
};

struct temporary_copy *temporary_copy_new(struct server *srv)
{
	struct temporary_copy *t = calloc(1, sizeof(*t));
	if (t != NULL)
		t->srv = srv;
	return t;
}

static bool is_in_state(const struct temporary_copy *t, const char *state)
{
	return str_eq(json_path_str(t->document, COPY_STATE), state);
}

static void take_document(struct temporary_copy *t, json_t *document)
{
	json_decref(t->document);
	t->document = document;
	t->known = true;
}

static void set_state(struct temporary_copy *t, const char *state, const char *error)
{
	if (t->document == NULL)
		take_document(t, json_object());
	json_object_set_new(t->document, COPY_STATE, json_string(state));
	json_object_set_new(t->document, COPY_ERROR, json_string_or_null(error));
	turn_want(t->srv->g, OPERATION);
}

static void run_next(struct temporary_copy *t, enum copy_step step)
{
	if (t->running != COPY_STEP_NONE && t->next == COPY_STEP_NONE)
		host_job_cancel(&t->srv->host, t->job);
	t->next = step;
	t->not_before_ms = 0;
}

/* ---- the end of a job ---- */

static void note_failure(struct temporary_copy *t, const char *state, const char *error)
{
	set_state(t, state, error);
	log_warning(OPERATION " has ended state=%s: %s", state, error);
	event(t->srv->g, EVENT_OPERATION_FAILED, .operation = OPERATION,
		.duration_ms = clock_boot_ms() - t->began_ms, .reason = error);
}

static void restore_ended(struct temporary_copy *t, json_t *document, const char *error)
{
	if (error != NULL) {
		note_failure(t, COPY_FAILED, error);
		t->next = COPY_STEP_REMOVE;
		return;
	}
	take_document(t, json_incref(document));
	set_state(t, COPY_STARTING, NULL);
	t->next = COPY_STEP_SERVE;
	event(t->srv->g, EVENT_OPERATION_FINISHED, .operation = OPERATION,
		.duration_ms = clock_boot_ms() - t->began_ms);
}

/* A job that was killed or could not be started has given no response, and has removed nothing. */
static void serve_ended(struct temporary_copy *t, const json_t *response, const char *error)
{
	json_t *document = json_object_get(response, COPY_DOCUMENT);
	bool killed = step_outcome_of(response) == STEP_TRY_AGAIN;
	if (killed && t->document == NULL) {
		turn_note(t->srv->g, LOG_WARNING, "could not look for a temporary copy: %s", error);
		t->next = COPY_STEP_SERVE;
		t->not_before_ms = clock_boot_ms() + t->srv->g->set.ttl_ms;
		return;
	}
	if (document != NULL)
		take_document(t, json_incref(document));
	if (document != NULL || killed)
		note_failure(t, COPY_STOPPED, error != NULL ? error : "its job got SIGTERM");
	else if (error != NULL)
		note_failure(t, COPY_FAILED, error);
	else
		take_document(t, NULL);
}

/* After a failed restore the cause stays, for the command that waits for it. */
static void remove_ended(struct temporary_copy *t, const char *error)
{
	if (error != NULL)
		note_failure(t, COPY_STOPPED, error);
	else if (!is_in_state(t, COPY_FAILED))
		take_document(t, NULL);
}

static void on_ended(struct host *h, const struct host_reply *r, void *arg)
{
	struct temporary_copy *t = arg;
	json_auto_t *response = backup_response(t->srv, r->data, r->data_len, r->text);
	const char *error = json_path_text(response, STEP_FIELD_ERROR);
	enum copy_step step = t->running;
	(void)h;
	t->running = COPY_STEP_NONE;
	turn_want(t->srv->g, OPERATION);
	if (t->next != COPY_STEP_NONE)
		return;
	if (r->cancelled)
		t->next = step == COPY_STEP_REMOVE ? step : COPY_STEP_SERVE;
	else if (step == COPY_STEP_RESTORE)
		restore_ended(t, json_object_get(response, COPY_DOCUMENT), error);
	else if (step == COPY_STEP_SERVE)
		serve_ended(t, response, error);
	else
		remove_ended(t, error);
}

/* ---- the start of a job ---- */

/* The server runs until the user removes the copy, so that job has no time limit. */
static void start_next(struct temporary_copy *t)
{
	struct server *srv = t->srv;
	struct host_cmd cmd = HOST_CMD_INIT;
	char progress[LIMIT_PATH];
	if (str_format(progress, sizeof(progress), "%s/" COPY_PROGRESS_FILE,
		    srv->g->welcome.runtime_dir))
		unlink(progress);
	t->running = t->next;
	t->next = COPY_STEP_NONE;
	t->began_ms = clock_boot_ms();
	backup_command(srv, steps[t->running].name, NULL,
		t->running == COPY_STEP_RESTORE ? t->document : NULL, &cmd);
	t->job = host_job(&srv->host, steps[t->running].job, &cmd, "/",
		JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
		t->running == COPY_STEP_SERVE ? 0 : backup_job_timeout_ms(srv), GRACE_MS, on_ended,
		t);
	host_cmd_done(&cmd);
}

static void adopt_job(struct temporary_copy *t)
{
	for (enum copy_step step = COPY_STEP_RESTORE;
		step <= COPY_STEP_REMOVE && t->running == COPY_STEP_NONE; step++) {
		if (!host_job_there(&t->srv->host, steps[step].job))
			continue;
		t->job = host_job_adopt(&t->srv->host, steps[step].job, on_ended, t);
		t->running = step;
		t->began_ms = clock_boot_ms();
		t->looked = true;
		if (t->next != COPY_STEP_NONE)
			host_job_cancel(&t->srv->host, t->job);
		else if (step == COPY_STEP_REMOVE)
			set_state(t, COPY_REMOVING, NULL);
	}
}

void temporary_copy_follow(struct server *srv, bool agent_ends)
{
	struct temporary_copy *t = srv->backup->temporary_copy;
	if (!srv->host.told || srv->store->c == NULL)
		return;
	adopt_job(t);
	if (!t->looked && backup_configured(srv)) {
		t->looked = true;
		t->next = t->next != COPY_STEP_NONE ? t->next : COPY_STEP_SERVE;
	}
	if (agent_ends && t->running == COPY_STEP_SERVE && t->next == COPY_STEP_NONE) {
		run_next(t, COPY_STEP_SERVE);
		if (t->document != NULL)
			set_state(t, COPY_STARTING, NULL);
	}
	if (!agent_ends && t->running == COPY_STEP_NONE && t->next != COPY_STEP_NONE &&
		clock_boot_ms() >= t->not_before_ms)
		start_next(t);
}

/* ---- for requests and conditions ---- */

static void read_progress(struct temporary_copy *t)
{
	AUTO(buf) text = BUF_INIT(LIMIT_JOB_OUTPUT);
	struct err err = ERR_INIT;
	if (runfile_read(t->srv->g->welcome.runtime_dir, COPY_PROGRESS_FILE, &text, &err) != ERR_OK)
		return;
	json_t *document = json_read_str(buf_str(&text));
	if (document != NULL)
		take_document(t, document);
}

const json_t *temporary_copy_peek(struct server *srv)
{
	struct temporary_copy *t = srv->backup->temporary_copy;
	if ((t->running == COPY_STEP_RESTORE || t->running == COPY_STEP_SERVE) &&
		t->next == COPY_STEP_NONE && !is_in_state(t, COPY_RUNNING))
		read_progress(t);
	return t->document;
}

bool temporary_copy_is_known(const struct server *srv)
{
	const struct temporary_copy *t = srv->backup->temporary_copy;
	return t->known || (!t->looked && !backup_configured(srv));
}

bool temporary_copy_exists(struct server *srv)
{
	return temporary_copy_peek(srv) != NULL &&
	       !is_in_state(srv->backup->temporary_copy, COPY_FAILED);
}

void temporary_copy_restore(struct server *srv, const json_t *wanted)
{
	struct temporary_copy *t = srv->backup->temporary_copy;
	log_info(OPERATION " is being restored target=%s", json_path_or_empty(wanted, COPY_TARGET));
	take_document(t, json_deep_copy(wanted));
	set_state(t, COPY_RESTORING, NULL);
	run_next(t, COPY_STEP_RESTORE);
}

void temporary_copy_start(struct server *srv)
{
	struct temporary_copy *t = srv->backup->temporary_copy;
	if (!is_in_state(t, COPY_STOPPED))
		return;
	set_state(t, COPY_STARTING, NULL);
	run_next(t, COPY_STEP_SERVE);
}

/* The step also runs if no copy is known, because the section backup may have been removed. */
void temporary_copy_remove(struct server *srv)
{
	struct temporary_copy *t = srv->backup->temporary_copy;
	if (is_in_state(t, COPY_REMOVING))
		return;
	set_state(t, COPY_REMOVING, NULL);
	run_next(t, COPY_STEP_REMOVE);
}
