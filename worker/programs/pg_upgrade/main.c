/* pgregent-pgupgrade STEP: started by the worker, with the request as JSON in the environment
 * variable PGREGENT_PG_UPGRADE. It prints one JSON document with "outcome" and "error". It decides
 * nothing about the cluster, and has no access to the DCS. See upgrade.h. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/upgrade.h"

static const struct step {
	const char *name;
	void (*run)(struct job *j);
	bool exclusive; /* it changes the work directory */
	bool servers;	/* it starts programs that must not outlive it */
} steps[] = {
	{ PGU_JOB_LOCATE, step_locate, false, false },
	{ PGU_JOB_CHECK, step_check, true, true },
	{ PGU_JOB_PREPARE, step_prepare, true, true },
	{ PGU_JOB_RUN, step_run, true, false },
	{ PGU_JOB_RESULT, step_result, false, false },
	{ PGU_JOB_UNDO, step_undo, true, false },
	{ PGU_JOB_ACTIVATE, step_activate, true, false },
	{ PGU_JOB_FOLLOW, step_follow, true, false },
	{ PGU_JOB_UNLINK, step_unlink, true, false },
	{ PGU_JOB_DISCARD, step_discard, true, false },
	{ PGU_JOB_COMMIT, step_commit, false, false },
	{ PGU_JOB_ANALYZE, step_analyze, false, true },
	{ PGU_JOB_CLEAN, step_clean, true, false },
};

static struct {
	struct job job;
	const struct step *step;
	bool ending;
} self;

void step_respond(const char *outcome, const char *error)
{
	struct job *j = &self.job;
	bool again = self.ending, runs = self.step != NULL && self.step->run == step_run;
	self.ending = true;
	if (again) {
		fprintf(stderr, "pgregent-pgupgrade: %s\n", error);
		_exit(1);
	}
	json_object_set_new(j->response, STEP_FIELD_OUTCOME, json_string(outcome));
	json_object_set_new(j->response, STEP_FIELD_ERROR, text_json(error));
	json_object_set_new(j->response, PGU_FIELD_ID, json_integer(j->u.id));
	const char *text = json_compact(j->response);
	if (text == NULL)
		_exit(1);
	if (self.step != NULL && self.step->servers)
		process_kill_descendants();
	if (self.step != NULL && self.step->run == step_check)
		files_remove(path_of("%s/check", j->work.s).s);
	if (self.step != NULL && self.step->run == step_check)
		rmdir(j->work.s);
	if (runs)
		cluster_stop_servers(j);
	/* The supervisor runs that step in place of a postmaster, whose output is the log. */
	if (runs && error[0] != '\0')
		fprintf(stderr, "pgregent-pgupgrade: %s\n", error);
	if (runs)
		files_write(path_of("%s/result", j->work.s).s, text);
	else
		write_all(STDOUT_FILENO, text, strlen(text), "the response");
	_exit(0);
}

/* A step of a previous worker may still run. The lock ends with the process. */
static void wait_for_other_steps(const struct job *j)
{
	struct path path = path_of("%s/pg_upgrade.lock", request_text(j, STEP_REQUEST_RUNTIME_DIR));
	int fd = open(path.s, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (fd < 0 || flock(fd, LOCK_EX) < 0)
		fail_for_now("could not lock %s: %m", path.s);
}

static void read_request(struct job *j, const struct step *step, const char *text)
{
	char real[PATH_MAX];
	j->request = json_read_str(text);
	if (!json_is_object(j->request) || request_text(j, STEP_REQUEST_DATA_DIR)[0] != '/')
		fail("the request is malformed");
	pgu_decode(request_value(j, STEP_REQUEST_UPGRADE), &j->u);
	if (j->u.phase == PGU_NONE && step->run != step_locate)
		fail("the request names no upgrade");
	const char *data = request_text(j, STEP_REQUEST_DATA_DIR);
	j->data = path_of("%s", realpath(data, real) != NULL ? real : data);
	files_pin(j->data.s);
	j->cwd = j->work = path_of("%s.pg_upgrade", j->data.s);
	j->other = path_of("%s/new", j->work.s);
	j->sockets = path_of("%s/upg", request_text(j, STEP_REQUEST_RUNTIME_DIR));
}

int main(int argc, char **argv)
{
	const char *request = getenv(PGU_REQUEST_VARIABLE);
	const struct step *step = NULL;
	if (argc == 2 && strcmp(argv[1], "--version") == 0)
		return printf("pgregent-pgupgrade %s\n", PGREGENT_VERSION) < 0;
	for (unsigned i = 0; argc == 2 && i < ARRAY_LEN(steps); i++)
		step = str_eq(argv[1], steps[i].name) ? &steps[i] : step;
	if (step == NULL || request == NULL) {
		fprintf(stderr,
			"pgregent-pgupgrade is started by pgregent: use pgregentctl pg-upgrade\n");
		return 2;
	}
	self.job.response = json_object();
	read_request(&self.job, step, request);
	/* The output of other programs is parsed, and they must not inherit the passwords. */
	if (unsetenv(PGU_REQUEST_VARIABLE) < 0 || setenv("LC_ALL", "C", 1) < 0)
		fail("could not change the environment: %m");
	umask(027);
	if (step->servers)
		process_own_descendants();
	if (step->exclusive)
		wait_for_other_steps(&self.job);
	self.step = step;
	step->run(&self.job);
	step_respond(STEP_OUTCOME_OK, "");
}
