/* pgregent-backup STEP: started by the worker, with the request as JSON in the environment variable
 * PGREGENT_BACKUP. It prints one JSON document with "outcome" and "error".
 * pgregent-backup STEP RUNTIME_DIR: as a replica method, bootstrap method, archive_command or
 * restore_command. The request is in that directory, and the exit status is the result. It decides
 * nothing about the cluster, and has no access to the DCS. See backup.h. */
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/core/runfile.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "common/model/restore_steps.h"
#include "worker/programs/backup/leader_note.h"
#include "worker/programs/backup/settings.h"
#include "worker/programs/backup/stage.h"
#include "worker/programs/backup/temporary_copy.h"
#include "worker/programs/backup/verify.h"
#include "worker/programs/backup/writable.h"

#define LOCK_S 3600

static const struct step {
	const char *name;
	void (*run)(struct job *j);
	const char *lock; /* steps with the same one run one after the other */
	bool method;
} steps[] = {
	{ BACKUP_JOB_MAINTAIN, step_maintain, "maintain", false },
	{ BACKUP_JOB_BACKUP, step_backup, "backup", false },
	{ BACKUP_JOB_EXPIRE, step_expire, "backup", false },
	{ BACKUP_JOB_NEW_REPOSITORY, step_new_repository, NULL, false },
	{ BACKUP_JOB_SET_ASIDE, step_set_foreign_aside, "maintain", false },
	{ BACKUP_JOB_NOTE_MOVE, step_note_move, "maintain", false },
	{ BACKUP_JOB_LIST, step_list, NULL, false },
	{ BACKUP_JOB_VERIFY, step_verify, NULL, false },
	{ BACKUP_JOB_AUTOVERIFY, step_autoverify, NULL, false },
	{ BACKUP_JOB_VERIFY_STATE, step_verify_state, NULL, false },
	{ BACKUP_JOB_VERIFY_CLEAN, step_verify_clean, NULL, false },
	{ BACKUP_JOB_FLUSH, step_flush, NULL, false },
	{ COPY_JOB_RESTORE, step_copy_restore, COPY_STEP_LOCK, false },
	{ COPY_JOB_SERVE, step_copy_serve, COPY_STEP_LOCK, false },
	{ COPY_JOB_REMOVE, step_copy_remove, COPY_STEP_LOCK, false },
	{ BACKUP_JOB_LAYOUT, step_layout, NULL, false },
	{ RESTORE_JOB_SURVEY, restore_step_survey, NULL, false },
	{ RESTORE_JOB_CHECK, restore_step_check, NULL, false },
	{ RESTORE_JOB_PREPARE, restore_step_prepare, "rst", false },
	{ RESTORE_JOB_PROMOTE, restore_step_promote, "rst", false },
	{ RESTORE_JOB_SET_ASIDE, restore_step_set_aside, "rst", false },
	{ RESTORE_JOB_ACTIVATE, restore_step_activate, "rst", false },
	{ RESTORE_JOB_FOLLOW, restore_step_follow, "rst", false },
	{ RESTORE_JOB_DISCARD, restore_step_discard, "rst", false },
	{ RESTORE_JOB_FINISH, restore_step_finish, "rst", false },
	{ BACKUP_JOB_INSPECT, step_inspect, NULL, false },
	{ BACKUP_JOB_CLONE, step_clone, "clone", true },
	{ BACKUP_JOB_BOOTSTRAP, step_bootstrap, "rst", true },
};

static struct {
	struct job job;
	bool ending, pushes, prints_json;
	char late[200];
} self;

/* The supervisor keeps only the end of a long output, so a long response goes into a file.
 * pgregent init has no runtime directory, and reads all of the output. */
static const char *response_text(const struct job *j)
{
	struct err err = ERR_INIT;
	const char *dir = request_text(j, STEP_REQUEST_RUNTIME_DIR);
	char *text = json_compact(j->response);
	if (text == NULL || strlen(text) < LIMIT_JOB_OUTPUT || dir[0] == '\0')
		return text;
	struct path name = path_of("response-%d.json", (int)getpid());
	if (runfile_write(dir, name.s, text, strlen(text), &err) != ERR_OK)
		fail("could not write the response: %s", err.text);
	/* The worker has to mask secrets in an error, and can pass on any other response unread. */
	return json_compact(json_pack("{s:s,s:s,s:s,s:b}", STEP_FIELD_OUTCOME, STEP_OUTCOME_FAILED,
		STEP_FIELD_ERROR, "the response is too long", BACKUP_FIELD_RESPONSE_FILE, name.s,
		BACKUP_FIELD_RESPONSE_OK,
		json_path_or_empty(j->response, STEP_FIELD_ERROR)[0] == '\0'));
}

void step_respond(const char *outcome, const char *error)
{
	struct job *j = &self.job;
	bool again = self.ending;
	self.ending = true;
	/* With archive-async, pgBackRest leaves a process that goes on archiving. */
	if (!self.pushes)
		process_kill_descendants();
	else if (!again)
		push_note_error(j, error);
	if (!again)
		verify_conclude(j);
	stage_close();
	if (again || !self.prints_json) {
		if (error[0] != '\0')
			fprintf(stderr, "pgregent-backup: %s\n",
				json_string_value(text_json(error)));
		_exit(error[0] != '\0');
	}
	respond_with(j, STEP_FIELD_OUTCOME, json_string(outcome));
	respond_with(j, STEP_FIELD_ERROR, text_json(error));
	const char *text = response_text(j);
	if (text == NULL)
		_exit(1);
	write_all(STDOUT_FILENO, text, strlen(text), "the response");
	_exit(0);
}

void respond_with(struct job *j, const char *key, json_t *value)
{
	json_object_set_new(j->response, key, value);
}

static void on_alarm(int signo)
{
	(void)signo;
	process_kill_descendants();
	_exit(write(STDERR_FILENO, self.late, strlen(self.late)) < 0 ? 2 : 1);
}

void time_limit(int64_t seconds, const char *what)
{
	alarm(0);
	snprintf(self.late, sizeof(self.late), "%s has not finished within %lld s\n", what,
		(long long)seconds);
	signal(SIGALRM, on_alarm);
	alarm((unsigned)seconds);
}

/* Child processes inherit the lock, so a step also waits for what a killed one has left running. */
int step_lock(const struct job *j, const char *name)
{
	struct path path = path_of("%s/%s.lock", request_text(j, STEP_REQUEST_RUNTIME_DIR), name);
	int fd = open(path.s, O_RDWR | O_CREAT, 0600);
	time_limit(LOCK_S, "the previous step");
	if (fd < 0 || flock(fd, LOCK_EX) < 0)
		fail_for_now("could not lock %s: %m", path.s);
	time_limit(0, "");
	return fd;
}

/* While it is set aside, a symbolic link to the data directory leads nowhere. */
static struct path real_data_dir(const char *path)
{
	char real[PATH_MAX] = "";
	if (realpath(path, real) != NULL)
		return path_of("%s", real);
	memset(real, 0, sizeof(real));
	if (readlink(path, real, sizeof(real) - 1) < 0)
		return path_of("%s", path);
	return real[0] == '/' ? path_of("%s", real)
			      : path_of("%.*s/%s", (int)(strrchr(path, '/') - path), path, real);
}

static void read_request(struct job *j, const char *runtime_dir)
{
	AUTO(buf) file = BUF_INIT(OUTPUT_MAX);
	if (runtime_dir != NULL &&
		!files_read(path_of("%s/" BACKUP_REQUEST_FILE, runtime_dir).s, &file))
		fail("could not read %s/backup.json, which the agent writes", runtime_dir);
	const char *text = runtime_dir != NULL ? buf_str(&file) : getenv(BACKUP_REQUEST_VARIABLE);
	j->request = json_read_str(text);
	if (request_text(j, STEP_REQUEST_DATA_DIR)[0] != '/')
		fail("the request is malformed");
	pgu_decode(request_value(j, STEP_REQUEST_UPGRADE), &j->u);
	j->data = real_data_dir(request_text(j, STEP_REQUEST_DATA_DIR));
	files_pin(j->data.s);
	/* j->cwd stays empty, because another step may remove the work directory at any time. */
	j->work = path_of("%s.restore", j->data.s);
	j->other = path_of("%s/new", j->work.s);
}

static void report_progress(const struct step *step, pid_t job_pid)
{
	if (step->run == step_backup)
		stage_open(&self.job, STEP_BACKS_UP, job_pid);
	else if (step->run == step_verify || step->run == step_autoverify)
		stage_open(&self.job, STEP_VERIFIES, job_pid);
	else if (step->run == step_copy_restore)
		stage_open(&self.job, STEP_COPIES, job_pid);
	else if (step->run == restore_step_prepare || step->run == restore_step_promote ||
		 step->method)
		stage_open(&self.job, STEP_RESTORES, job_pid);
}

int main(int argc, char **argv)
{
	const struct step *step = NULL;
	pid_t job_pid = getpid();
	if (argc == 2 && strcmp(argv[1], "--version") == 0)
		return printf("pgregent-backup %s\n", PGREGENT_VERSION) < 0;
	if (argc == 5 && strcmp(argv[1], BACKUP_JOB_FETCH) == 0) {
		read_request(&self.job, argv[2]);
		/* This must not delay a promotion. */
		passphrase_choose(&self.job, BACKUP_REQUEST_OWN, 0);
		fetch_wal(&self.job, argv[3], argv[4]);
	}
	if (argc == 4 && strcmp(argv[1], BACKUP_PUSH_STEP) == 0) {
		read_request(&self.job, argv[2]);
		self.pushes = true;
		push_bound_shutdown(&self.job, argv[3]);
		passphrase_choose(&self.job, BACKUP_REQUEST_OWN, ASK_S);
		step_push(&self.job, argv[3]);
		step_respond(STEP_OUTCOME_OK, "");
	}
	for (unsigned i = 0; argc >= 2 && i < ARRAY_LEN(steps); i++)
		step = str_eq(argv[1], steps[i].name) ? &steps[i] : step;
	if (step == NULL || argc != 2 + step->method ||
		(!step->method && getenv(BACKUP_REQUEST_VARIABLE) == NULL)) {
		fprintf(stderr, "pgregent-backup is started by pgregent: use pgregentctl backup\n");
		return 2;
	}
	self.prints_json = !step->method;
	self.job.response = json_object();
	read_request(&self.job, step->method ? argv[2] : NULL);
	/* The output of other programs is parsed, and they must not inherit the passwords. */
	if (unsetenv(BACKUP_REQUEST_VARIABLE) < 0 || setenv("LC_ALL", "C", 1) < 0)
		fail("could not change the environment: %m");
	umask(027);
	if (step->run == step_verify || step->run == step_autoverify)
		scratch_guard(&self.job, step->run == step_autoverify);
	if (step->run == step_list)
		process_leave_stuck_descendants();
	/* That step shuts its server down, where the others kill theirs. */
	if (step->run != step_copy_serve)
		process_own_descendants();
	/* These need the disk space, and pgBackRest's lock for restores. */
	if (step->run == restore_step_check || step->run == restore_step_prepare ||
		step->run == step_clone)
		scratch_reclaim(&self.job);
	if (step->lock != NULL) {
		step_lock(&self.job, step->lock);
		self.job.sockets = path_of(
			"%s/%s", request_text(&self.job, STEP_REQUEST_RUNTIME_DIR), step->lock);
	}
	if (step->run != step_copy_serve && step->run != step_copy_remove)
		passphrase_choose(&self.job, BACKUP_REQUEST_OWN, ASK_S);
	if (step->run == step_bootstrap || step->run == step_inspect)
		passphrase_choose(&self.job, BACKUP_REQUEST_SOURCE, ASK_S);
	if (step->run == step_note_move)
		passphrase_choose(&self.job, BACKUP_REQUEST_FORMER, ASK_S);
	report_progress(step, job_pid);
	step->run(&self.job);
	if (step->run == step_maintain)
		writable_need(&self.job);
	step_respond(STEP_OUTCOME_OK, "");
}
