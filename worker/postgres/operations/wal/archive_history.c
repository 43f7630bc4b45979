/* Gaps in the timeline history files of the WAL archive. Worker process. See archive_history.h. */
#include "worker/postgres/operations/wal/archive_history.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"
#include "common/model/timeline_placeholder.h"
#include "worker/postgres/operations/wal/archive.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/operations/rewind/branch.h"

#define FILES_MS    30000
#define SQL_MS	    5000
#define COMMAND_MS  60000
#define ARCHIVER_MS 90000 /* an idle archiver looks for work once a minute */
#define POLL_MS	    500
#define IDS_MAX	    4096 /* timeline IDs below the current one that are considered */
/* Each primary checks its latest ancestors, so older ones were checked by earlier primaries. */
#define ANCESTORS_MAX 8
#define PATH_BYTES    64

#define STATUS_DIR "pg_wal/archive_status"
#define READY	   ".ready"
/* Status files of our own, which PostgreSQL ignores. Its ".done" proves nothing, because a standby
 * creates that for every history file that it receives. */
#define WITHDRAWN ".withdrawn" /* was ".ready", and the archiver failed on it */
#define ARCHIVED  ".archived"  /* archive_command succeeded when it was run here */

#define JOB_LOOKUP  "history lookup"
#define JOB_ARCHIVE "history archive"

/* ---- files and commands ---- */

/* The suffix of a status file, or NULL for the history file itself. */
static void add_path(struct buf *out, uint32_t timeline, const char *suffix)
{
	buf_addf(out, "%s/%08X.history%s", suffix != NULL ? STATUS_DIR : "pg_wal", timeline,
		suffix != NULL ? suffix : "");
	buf_add(out, "", 1);
}

static void on_file(struct co *co, enum files_op op, uint32_t timeline, const char *suffix)
{
	AUTO(buf) tail = BUF_INIT(PATH_BYTES);
	add_path(&tail, timeline, suffix);
	co_files(co, op, 0, 0, 0, tail.data, tail.len, FILES_MS);
}

static void rename_status(struct co *co, uint32_t timeline, const char *from, const char *to)
{
	AUTO(buf) tail = BUF_INIT(2 * PATH_BYTES);
	add_path(&tail, timeline, from);
	add_path(&tail, timeline, to);
	co_files(co, FILES_RENAME, 0, 0, 0, tail.data, tail.len, FILES_MS);
}

/* Reads one entry of the response to FILES_STAT. */
static bool exists(const struct co *co, size_t index)
{
	struct files_stat st;
	if (co->data.len < (index + 1) * sizeof(st))
		return false;
	memcpy(&st, co->data.data + index * sizeof(st), sizeof(st));
	return st.mode != 0;
}

static void run_command(struct co *co, const struct pgctx *p, const char *job, const char *command,
	const char *dir, uint32_t timeline)
{
	char name[20];
	snprintf(name, sizeof(name), "%08X.history", timeline);
	archive_run(co, p, job, command, dir, name, JOB_DIES_WITH_US, COMMAND_MS);
}

/* ---- PostgreSQL's archiver ---- */

static void query_refused(struct seq_archiver_wait *s)
{
	char age[32];
	/* The archiver may have failed before this wait began, unless the file was just queued. */
	snprintf(age, sizeof(age), "%lld ms",
		(long long)(clock_boot_ms() - s->since_ms +
			    (s->timeline == s->parent->timeline ? ARCHIVER_MS : 0)));
	const char *args[] = { age };
	co_sql(&s->co, s->parent->conn,
		"SELECT last_failed_wal FROM pg_catalog.pg_stat_archiver"
		" WHERE last_failed_wal ~ '^[0-9A-F]{8}[.]history$'"
		" AND last_failed_time > pg_catalog.now() - $1::interval"
		" AND last_failed_time > coalesce(last_archived_time, '-infinity')",
		args, 1, SQL_MS);
}

/* The archiver retries one file for ever, and archives no WAL meanwhile. That happens when the
 * archive has a placeholder and this member has the real file, or the other way round. So an
 * earlier timeline's file that it fails on is taken out of its queue, and seq_archive_one deals
 * with it. */
static void archiver_wait_step(struct co *co)
{
	struct seq_archiver_wait *s = (struct seq_archiver_wait *)co;
	CO_BEGIN(co);
	s->since_ms = clock_boot_ms();
	while (!co->cancelled && clock_boot_ms() < s->since_ms + ARCHIVER_MS) {
		on_file(co, FILES_STAT, s->timeline, READY);
		CO_WAIT(co);
		if (!co->ok || !exists(co, 0))
			CO_RETURN(co, co->ok, "%s", co->note);
		query_refused(s);
		CO_WAIT(co);
		s->refused = co->ok && PQntuples(co->res) == 1
				     ? (uint32_t)strtoul(PQgetvalue(co->res, 0, 0), NULL, 16)
				     : 0;
		if (s->refused != 0 && s->refused < s->parent->timeline) {
			rename_status(co, s->refused, READY, WITHDRAWN);
			CO_WAIT(co);
			if (co->ok)
				log_info(
					"removed %08X.history from the archiver's queue so that WAL is not held up: archiving it failed",
					s->refused);
			if (s->refused == s->timeline)
				CO_RETURN(co, false, "PostgreSQL's archiver failed on it");
		}
		co_sleep(co, POLL_MS);
		CO_WAIT(co);
	}
	CO_RETURN(co, false, "PostgreSQL has not archived it within %d s", ARCHIVER_MS / 1000);
	CO_END(co);
}

static void wait_for_archiver(struct co *co, struct seq_archive_history *h, uint32_t timeline)
{
	h->wait = (struct seq_archiver_wait){ .parent = h, .timeline = timeline };
	co_call(co, &h->wait.co, archiver_wait_step);
}

/* ---- restore_command ---- */

/* The file is restored into the status directory, where its name means nothing to PostgreSQL. */
static void lookup_step(struct co *co)
{
	struct seq_archive_lookup *s = (struct seq_archive_lookup *)co;
	CO_BEGIN(co);
	on_file(co, FILES_REMOVE, s->timeline, "");
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	run_command(
		co, s->parent->p, JOB_LOOKUP, s->parent->restore_command, STATUS_DIR, s->timeline);
	CO_WAIT(co);
	s->found = co->ok;
	s->missing = !co->ok && archive_job_exited(co);
	on_file(co, FILES_REMOVE, s->timeline, "");
	CO_WAIT(co);
	s->missing |= s->found && co->ok && co->value == 0;
	CO_RETURN(co, s->found && co->ok && co->value == 1, "restore_command failed");
	CO_END(co);
}

static void look_up(struct co *co, struct seq_archive_history *h, uint32_t timeline)
{
	h->lookup = (struct seq_archive_lookup){ .parent = h, .timeline = timeline };
	co_call(co, &h->lookup.co, lookup_step);
}

/* ---- one timeline ---- */

static void stat_files(struct seq_archive_one *s)
{
	static const char *const suffixes[] = { NULL, READY, WITHDRAWN, ARCHIVED };
	AUTO(buf) tail = BUF_INIT(ARRAY_LEN(suffixes) * PATH_BYTES);
	for (size_t i = 0; i < ARRAY_LEN(suffixes); i++)
		add_path(&tail, s->timeline, suffixes[i]);
	co_files(&s->co, FILES_STAT, 0, 0, 0, tail.data, tail.len, FILES_MS);
}

/* False: this timeline needs no attention. */
static bool take_files(struct seq_archive_one *s)
{
	s->local = exists(&s->co, 0);
	s->queued = exists(&s->co, 1);
	s->withdrawn = exists(&s->co, 2);
	s->archived = exists(&s->co, 3);
	return s->skipped || s->withdrawn || s->queued ||
	       (s->local && s->parent->ancestors <= ANCESTORS_MAX);
}

/* A base backup has no history files of earlier timelines. */
static void write_placeholder(struct seq_archive_one *s)
{
	AUTO(buf) tail = BUF_INIT(PATH_BYTES + sizeof(TIMELINE_PLACEHOLDER));
	add_path(&tail, s->timeline, NULL);
	buf_adds(&tail, TIMELINE_PLACEHOLDER);
	co_files(&s->co, FILES_WRITE_ATOMIC, 0, 0, 0, tail.data, tail.len, FILES_MS);
}

/* The archive cannot be checked. */
static void archive_blind_step(struct co *co)
{
	struct seq_archive_one *s = (struct seq_archive_one *)co;
	struct seq_archive_history *h = s->parent;
	CO_BEGIN(co);
	stat_files(s);
	CO_WAIT(co);
	if (!co->ok || co->cancelled)
		CO_RETURN(co, false, "%s", co->note);
	if (!take_files(s) || s->archived || s->queued ||
		!(s->skipped || s->withdrawn || h->ancestors == 1))
		CO_RETURN(co, true, "nothing to do");
	/* After a point-in-time recovery the skipped IDs are real timelines of the archive, whose
	 * files a new placeholder might overwrite. */
	if (!s->local)
		CO_RETURN(co, false, "pg_wal does not have it");
	if (h->archive_command[0] == '\0')
		CO_RETURN(co, !s->skipped && !s->withdrawn, "archive_command is not in use");
	run_command(co, h->p, JOB_ARCHIVE, h->archive_command, "pg_wal", s->timeline);
	CO_WAIT(co);
	/* The parent timeline's file is nearly always archived, so a refusal is expected. */
	if (!co->ok)
		CO_RETURN(co, !s->skipped && !s->withdrawn, "archive_command %s exit_code=%d %s",
			co->timed_out ? "timed out" : "failed", co->exit_code, co->note);
	log_info("archived timeline history file %08X.history", s->timeline);
	on_file(co, FILES_CREATE_EMPTY, s->timeline, ARCHIVED);
	CO_WAIT(co);
	CO_END(co);
}

static void archive_checked_step(struct co *co)
{
	struct seq_archive_one *s = (struct seq_archive_one *)co;
	struct seq_archive_history *h = s->parent;
	CO_BEGIN(co);
	stat_files(s);
	CO_WAIT(co);
	if (!co->ok || !take_files(s))
		CO_RETURN(co, co->ok, "%s", co->note);
	if (!s->queued) {
		look_up(co, h, s->timeline);
		CO_WAIT(co);
		/* A missing file and a passing fault have the same exit code, and a placeholder
		 * must not overwrite the real file: so the archive has to respond in between. */
		if (!co->ok) {
			look_up(co, h, h->timeline);
			CO_WAIT(co);
			if (!co->ok)
				CO_RETURN(co, false, "%s", co->note);
			look_up(co, h, s->timeline);
			CO_WAIT(co);
			if (!co->ok && !h->lookup.missing)
				CO_RETURN(co, false, "restore_command did not finish");
		}
		if (co->ok || co->cancelled)
			goto archived;
		if (!s->local && s->skipped) {
			write_placeholder(s);
			CO_WAIT(co);
			if (!co->ok)
				CO_RETURN(co, false, "%s", co->note);
		}
		log_info(
			"the archive lacks timeline history file %08X.history: queuing it for PostgreSQL's archiver",
			s->timeline);
		on_file(co, FILES_CREATE_EMPTY, s->timeline, READY);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	wait_for_archiver(co, h, s->timeline);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	log_info("archived timeline history file %08X.history", s->timeline);
archived:
	if (s->withdrawn && !co->cancelled) {
		on_file(co, FILES_REMOVE, s->timeline, WITHDRAWN);
		CO_WAIT(co);
	}
	CO_END(co);
}

/* ---- all timelines ---- */

static void query_settings(struct seq_archive_history *s)
{
	pgctx_params_local(s->p, s->conn, "2000");
	co_sql(&s->co, s->conn,
		"SELECT pg_catalog.current_setting('archive_mode') <> 'off',"
		" CASE WHEN coalesce(pg_catalog.current_setting('archive_library', true), '') = ''"
		" THEN pg_catalog.current_setting('archive_command') END,"
		" pg_catalog.current_setting('restore_command', true)",
		NULL, 0, SQL_MS);
}

static bool take_commands(struct seq_archive_history *s)
{
	/* Before version 12 restore_command is no setting of a primary. */
	const char *restore = PQgetisnull(s->co.res, 0, 2)
				      ? json_path_str(s->p->pg, "recovery_conf.restore_command")
				      : PQgetvalue(s->co.res, 0, 2);
	return str_copy(s->archive_command, sizeof(s->archive_command),
		       PQgetvalue(s->co.res, 0, 1)) &&
	       str_copy(s->restore_command, sizeof(s->restore_command),
		       restore != NULL ? restore : "");
}

static void archive_one(struct seq_archive_history *s)
{
	uint64_t lsn;
	bool ancestor = branch_switch_point(buf_str(&s->history), s->at, &lsn);
	s->ancestors += ancestor;
	s->one = (struct seq_archive_one){ .parent = s, .timeline = s->at, .skipped = !ancestor };
	co_call(&s->co, &s->one.co, s->blind ? archive_blind_step : archive_checked_step);
}

static void warn_gap(const struct seq_archive_history *s)
{
	log_warning(
		"could not archive timeline history file %08X.history: %s. %s a restore to the latest timeline stops early without an error. "
		"Copy the file from pg_wal of a member into the archive, or restore with recovery_target_timeline = %u%s",
		s->at, s->co.note, s->blind ? "If the archive lacks it," : "Without it",
		s->timeline,
		s->blind
			? ". With a working restore_command the agent checks and repairs the archive"
			: "");
}

void seq_archive_history_step(struct co *co)
{
	struct seq_archive_history *s = (struct seq_archive_history *)co;
	CO_BEGIN(co);
	if (co_job_adopt(co, JOB_LOOKUP) || co_job_adopt(co, JOB_ARCHIVE))
		CO_WAIT(co);
	query_settings(s);
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1)
		CO_RETURN(co, false, "could not read the archive settings: %s", co->note);
	if (PQgetvalue(co->res, 0, 0)[0] != 't')
		CO_RETURN(co, true, "archive_mode is off");
	if (!take_commands(s))
		CO_RETURN(co, false, "archive_command or restore_command is too long");
	on_file(co, FILES_READ, s->timeline, NULL);
	CO_WAIT(co);
	buf_add(&s->history, co->data.data, co->data.len);
	if (!co->ok || s->history.failed)
		CO_RETURN(co, false, "could not read %08X.history: %s", s->timeline, co->note);
	/* Recovery fails if the last file that it finds is a placeholder. So the current timeline's
	 * file goes first, and the others follow in descending order. */
	wait_for_archiver(co, s, s->timeline);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%08X.history: %s", s->timeline, co->note);
	s->blind = s->restore_command[0] == '\0';
	if (!s->blind) {
		look_up(co, s, s->timeline);
		CO_WAIT(co);
		if (!co->ok && !s->blind_allowed)
			CO_RETURN(co, false, "restore_command does not find %08X.history",
				s->timeline);
		s->blind = !co->ok;
	}
	for (s->at = s->timeline - 1; s->at > 1 && s->timeline - s->at <= IDS_MAX; s->at--) {
		archive_one(s);
		CO_WAIT(co);
		if (co->cancelled)
			CO_RETURN(co, false, "cancelled");
		if (!co->ok)
			warn_gap(s);
		s->failures += !co->ok;
	}
	CO_RETURN(co, s->failures == 0, "files that may be missing: %u", s->failures);
	CO_END(co);
}
