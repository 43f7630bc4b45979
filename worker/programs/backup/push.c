/* archive_command of a member: pgbackrest archive-push, for the files of the leader's history only.
 * Its error is kept for the condition archiving_fails. Part of pgregent-backup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/core/clock.h"
#include "common/core/duty.h"
#include "common/core/runfile.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "worker/programs/backup/gate.h"
#include "worker/programs/backup/leader_note.h"

#define VERDICT_MS     3000
#define LOOK_MS	       20
#define DIFFERENT_FILE "ERROR: [045]" /* the archive has this name with other content */
/* A shutdown waits this long for one file, and a second more for each megabyte of it. */
#define SHUTDOWN_S	   60
#define SHUTDOWN_NOTICE_MS 5000

/* A mount point can hide an older copy of the repository, which pgBackRest would accept when the
 * share is gone. That is checked for each file, because the worker reads the repository rarely. */
static void check_directory(const struct job *j)
{
	const char *top = request_text(j, BACKUP_REQUEST_DIRECTORY),
		   *label = request_text(j, BACKUP_REQUEST_KNOWN_BACKUP);
	struct path dir = path_of("%s/backup/%s", top, request_text(j, BACKUP_REQUEST_OWN_STANZA));
	if (top[0] == '\0' || label[0] == '\0' || files_exist(path_of("%s/%s", dir.s, label).s))
		return;
	json_auto_t *names = files_list(dir.s);
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		if (strspn(name, "0123456789") == 8 && strcmp(name, label) > 0)
			return;
	}
	fail("%s lacks the last backup, %s", request_text(j, BACKUP_REQUEST_PLACE), label);
}

/* The archive keeps the version of a segment that it gets first. If the segment's timeline has
 * ended, no retry can change that, and the leader's own WAL must not wait for it. */
static bool give_up(const struct job *j, const struct wal_file *f)
{
	struct pg_control control = data_control(j->data.s);
	if (!control.valid || f->timeline == 0 || f->timeline >= pg_control_timeline(&control))
		return false;
	fprintf(stderr,
		"pgregent-backup: not archiving %s: its timeline has ended, and the archive has another version of the file\n",
		f->name);
	return true;
}

static bool get_text(const struct repo *r, const char *name, struct buf *out)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path file = path_of(
		"%s/fetched-%d", request_text(r->j, STEP_REQUEST_RUNTIME_DIR), (int)getpid());
	const char *const args[] = { "archive-get", "--no-archive-async", name, file.s, NULL };
	bool found = repo_try(r, ASK_S, args, &output) && files_read(file.s, out);
	unlink(file.s);
	return found;
}

/* PostgreSQL outlives its agent in maintenance mode, and an agent without the DCS hears of no
 * successor. That successor's note in the archive then shows where this timeline has ended. */
static void learn_successor(const struct repo *r, int64_t wrote, struct gate *g)
{
	AUTO(buf) text = BUF_INIT(HISTORY_FILE_MAX);
	bool informed =
		g->history.role != ARCHIVE_NO_PRIMARY &&
		duty_supervised(path_of("%s/lock", request_text(r->j, STEP_REQUEST_RUNTIME_DIR)).s);
	if (informed || wrote == 0 || !get_text(r, LEADER_NOTE_FILE, &text))
		return;
	json_auto_t *note = json_read(buf_str(&text), text.len, NULL);
	int64_t timeline = json_path_int(note, "timeline");
	if (timeline > MAX(wrote, g->history.timeline)) {
		buf_reset(&g->file);
		get_text(r, path_of("%08X.history", (uint32_t)timeline).s, &g->file);
		g->history = (struct leader_history){ .timeline = timeline,
			.role = ARCHIVE_ANOTHER_LEADS,
			.rows = buf_str(&g->file),
			.exact = g->file.len > 0,
			.false_from = "" };
	}
}

static enum push_verdict judge(const struct repo *r, const struct wal_file *f)
{
	const struct job *j = r->j;
	AUTO(buf) text = BUF_INIT(HISTORY_FILE_MAX);
	AUTO(gate) g = gate_read(j, "");
	if (!g.published)
		return PUSH_QUEUE;
	int64_t wrote = gate_written_timeline(j, &g);
	learn_successor(r, wrote, &g);
	/* A missing history file proves nothing: a base backup has none of earlier timelines. */
	bool agrees = !files_read(gate_history_path(j, f->timeline).s, &text) ||
		      leader_history_agrees(&g.history, f->timeline, buf_str(&text));
	return archive_judge_push(&g.history, f, wrote, agrees);
}

/* After a promotion the archiver is faster than the worker. */
static enum push_verdict await_verdict(const struct repo *r, const struct wal_file *f)
{
	struct wait w = wait_begin(VERDICT_MS, LOOK_MS);
	enum push_verdict verdict = judge(r, f);
	while (verdict == PUSH_UNDECIDED && wait_more(&w))
		verdict = judge(r, f);
	return verdict;
}

void push_note_error(const struct job *j, const char *error)
{
	struct err err = ERR_INIT;
	const char *dir = request_text(j, STEP_REQUEST_RUNTIME_DIR);
	json_auto_t *line = text_json(error);
	if (error[0] == '\0')
		unlink(path_of("%s/" BACKUP_PUSH_ERROR_FILE, dir).s);
	else if (runfile_write(dir, BACKUP_PUSH_ERROR_FILE, json_string_value(line),
			 json_string_length(line), &err) != ERR_OK)
		fprintf(stderr, "pgregent-backup: could not save the error: %s\n", err.text);
}

struct shutdown_wait {
	const struct job *j;
	const char *file;
	int64_t limit_s, since_ms;
	bool noticed;
};

/* The worker also archives for a stopped server, which has no postmaster.pid. */
static bool holds_up_shutdown(const struct job *j)
{
	struct pg_control c = data_control(j->data.s);
	return c.valid && c.state == PG_DB_SHUTDOWNED &&
	       files_exist(path_of("%s/postmaster.pid", j->data.s).s);
}

static bool shutdown_is_overdue(void *arg)
{
	struct shutdown_wait *w = arg;
	const char *place = request_text(w->j, BACKUP_REQUEST_PLACE);
	int64_t now_ms = clock_boot_ms();
	if (!holds_up_shutdown(w->j) || w->since_ms == 0)
		w->since_ms = now_ms;
	if (!w->noticed && now_ms - w->since_ms >= SHUTDOWN_NOTICE_MS) {
		w->noticed = true;
		fprintf(stderr,
			"pgregent-backup: the shutdown waits for the backup repository (%s) to take %s, for up to %lld s\n",
			place, w->file, (long long)w->limit_s);
	}
	if (now_ms - w->since_ms < w->limit_s * 1000)
		return false;
	fprintf(stderr,
		"pgregent-backup: giving up on the backup repository (%s) after %lld s: %s and later WAL are not archived. The next primary archives them, or takes a backup\n",
		place, (long long)w->limit_s, w->file);
	return true;
}

/* The shutdown checkpoint is written by then, so the shutdown stays clean. The archiver exits
 * without a retry when its command dies of a signal, and the file stays queued as after any
 * failure. */
void push_bound_shutdown(const struct job *j, const char *file)
{
	struct stat st;
	int64_t megabytes = stat(file, &st) == 0 ? st.st_size >> 20 : 0;
	process_watch(shutdown_is_overdue,
		&(struct shutdown_wait){ .j = j, .file = file, .limit_s = SHUTDOWN_S + megabytes });
}

void step_push(struct job *j, const char *file)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct repo r = { .j = j,
		.config = request_text(j, BACKUP_REQUEST_OWN_CONFIG),
		.stanza = request_text(j, BACKUP_REQUEST_OWN_STANZA) };
	const char *slash = strrchr(file, '/');
	struct stat st;
	if (stat(file, &st) < 0)
		fail("could not read %s: %m", file);
	struct wal_file f = wal_file_parse(slash != NULL ? slash + 1 : file, (uint32_t)st.st_size);
	enum push_verdict verdict = await_verdict(&r, &f);
	if (verdict == PUSH_REFUSE || verdict == PUSH_UNDECIDED)
		fail("not archiving %s: it is not known to be part of the leader's history. Only WAL that was written with the leader key is archived",
			f.name);
	if (verdict == PUSH_DROP) {
		fprintf(stderr,
			"pgregent-backup: not archiving %s: it is past the end of its timeline\n",
			f.name);
		return;
	}
	/* pgBackRest takes a relative path only in the data directory. */
	if (getcwd(j->cwd.s, sizeof(j->cwd.s)) == NULL)
		fail("could not read the current directory: %m");
	check_directory(j);
	/* An asynchronous push needs the same lock as stanza-create and stanza-upgrade. If it loses
	 * that lock, it waits for all of archive-timeout, and the first backup fails. */
	bool alone = verdict == PUSH_ALONE || request_flag(j, BACKUP_REQUEST_STANZA_PENDING);
	const char *const args[] = { "archive-push", file, alone ? "--no-archive-async" : NULL,
		NULL };
	if (repo_try_warned(&r, 0, args, &output))
		fputs(buf_str(&output), stderr);
	else if (strstr(buf_str(&output), DIFFERENT_FILE) == NULL || !give_up(j, &f))
		repo_failed("archive-push", &output);
}
