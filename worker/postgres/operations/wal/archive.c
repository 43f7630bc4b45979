/* WAL segments of a stopped server. See archive.h. */
#include "worker/postgres/operations/wal/archive.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/operations/lifecycle/control.h"

#define FILES_MS	30000
#define SETTING_MS	20000
#define SETTING_RETRIES 2
#define RETRY_MS	500
#define COMMAND_MS                                                                                 \
	(10 * 60000) /* one segment; a command that hangs for ever must not hold the node */
#define LOST_MAX_MS                                                                                \
	60000 /* failures may take so long altogether: an archive out of reach is no reason to     \
		 stay away for hours, one segment that it refuses at once is no reason to stop */

/* ---- settings of a stopped server ---- */

static void ask_setting(struct seq_setting *s)
{
	struct pgctx *p = s->p;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH];
	bool ok = pgctx_program(p, "postgres", program, sizeof(program));
	host_cmd_arg(&cmd, program);
	host_cmd_arg(&cmd, "-D");
	host_cmd_arg(&cmd, p->data_dir);
	host_cmd_arg(&cmd, "-C");
	host_cmd_arg(&cmd, s->name);
	host_cmd_argf(&cmd, "--config-file=%s/%s.conf", p->config_dir, p->conf_name);
	host_cmd_env(&cmd, "LC_ALL", "C");
	if (ok)
		co_job(&s->co, "postgres -C", &cmd, JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
			s->timeout_ms != 0 ? s->timeout_ms : SETTING_MS, 1000);
	else
		co_wake(&s->co, co_ticket(&s->co), false, "path of postgres is too long");
}

bool archive_job_exited(const struct co *co)
{
	/* The statuses from 126 on stand for a program that could not be run, or for a signal. */
	return !co->cancelled && !co->timed_out && co->exit_code > 0 && co->exit_code < 126;
}

void seq_setting_step(struct co *co)
{
	struct seq_setting *s = (struct seq_setting *)co;
	CO_BEGIN(co);
	s->value[0] = '\0';
	ask_setting(s);
	CO_WAIT(co);
	for (; !co->ok && !co->cancelled && s->retries > 0; s->retries--) {
		co_sleep(co, RETRY_MS);
		CO_WAIT(co);
		ask_setting(s);
		CO_WAIT(co);
	}
	s->refused = !co->ok && archive_job_exited(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s: postgres -C: %s", s->name, co->note);
	size_t n = co->data.len;
	const char *text = buf_str(&co->data);
	while (n > 0 && isspace((unsigned char)text[n - 1]))
		n--;
	if (!str_copy_n(s->value, sizeof(s->value), text, n))
		CO_RETURN(co, false, "%s: value over %zu bytes", s->name, sizeof(s->value) - 1);
	CO_END(co);
}

/* ---- commands on a segment ---- */

const char *archive_wal_dir(const struct pgctx *p)
{
	return p->major >= 10 ? "pg_wal" : "pg_xlog";
}

void archive_run(struct co *co, const struct pgctx *p, const char *job, const char *command,
	const char *dir, const char *file, uint32_t flags, int64_t timeout_ms)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	AUTO(buf) line = BUF_INIT(LIMIT_CONNINFO * 2);
	argv_archive_command(command, dir, file, &line);
	host_cmd_arg(&cmd, "/bin/sh");
	host_cmd_arg(&cmd, "-c");
	host_cmd_arg(&cmd, buf_str(&line));
	if (line.failed)
		co_wake(co, co_ticket(co), false, "command is too long");
	else
		co_job_in(co, job, &cmd, p->data_dir, flags, timeout_ms, 1000);
}

void archive_fetch(
	struct co *co, const struct pgctx *p, const char *restore_command, const char *segment)
{
	log_info("fetching the missing segment %s by restore_command", segment);
	archive_run(co, p, "restore_command", restore_command, archive_wal_dir(p), segment,
		JOB_LOG_OUTPUT | JOB_DATA_DIR, COMMAND_MS);
}

static bool is_segment(const char *s, size_t n)
{
	size_t hex = 0;
	while (hex < n && (isdigit((unsigned char)s[hex]) || (s[hex] >= 'A' && s[hex] <= 'F')))
		hex++;
	return n == 24 && hex == n;
}

bool archive_unrestored_segment(const char *output, char out[static 25])
{
	static const char mark[] = "could not restore file \"";
	const char *name = strstr(output, mark);
	if (name == NULL)
		return false;
	name += sizeof(mark) - 1;
	return is_segment(name, strcspn(name, "\"")) && str_copy_n(out, 25, name, 24);
}

bool archive_says_missing(const struct co *co)
{
	return archive_job_exited(co) && (co->exit_code == 1 || co->exit_code == 74);
}

bool archive_missing_segment(const char *output, char out[static 25])
{
	static const char mark[] = "could not open file \"";
	static const char *const dirs[] = { "/pg_wal/", "/pg_xlog/" };
	for (const char *p = output; (p = strstr(p, mark)) != NULL;) {
		p += sizeof(mark) - 1;
		const char *end = p + strcspn(p, "\"\n");
		if (end[0] != '"' || end[1] != ':' || end - p < 24 || !is_segment(end - 24, 24))
			continue;
		for (size_t i = 0; i < ARRAY_LEN(dirs); i++) {
			size_t n = strlen(dirs[i]);
			if ((size_t)(end - 24 - p) >= n && memcmp(end - 24 - n, dirs[i], n) == 0)
				return str_copy_n(out, 25, end - 24, 24);
		}
	}
	return false;
}

/* ---- archiving what waits ---- */

static void look_at_segment(struct seq_archive *s)
{
	char path[LIMIT_NAME];
	int n = snprintf(path, sizeof(path), "%s/%s", archive_wal_dir(s->p), s->segment);
	co_files(&s->co, FILES_STAT, 0, 0, 0, path, (size_t)n + 1, FILES_MS);
}

/* Returns 0 if the segment is there, ENOENT if it is not, and another number if that is unknown. */
static int segment_errno(const struct seq_archive *s)
{
	struct files_stat st;
	if (!s->co.ok || s->co.data.len != sizeof(st))
		return EIO;
	memcpy(&st, s->co.data.data, sizeof(st));
	return st.mode != 0 ? 0 : st.sys_errno;
}

static bool take_names(struct seq_archive *s)
{
	s->at = 0;
	s->total = s->co.value;
	s->before = s->archived;
	s->skipped = s->failed = s->withheld = 0;
	buf_reset(&s->names);
	s->names.max = FILES_ARCHIVE_MAX * sizeof(s->segment);
	buf_add(&s->names, s->co.data.data, s->co.data.len);
	return !s->names.failed;
}

/* A partial segment is written by the promotion that ends its timeline, so it belongs to the next.
 */
static bool belongs_in_archive(const struct seq_archive *s)
{
	char timeline[9];
	snprintf(timeline, sizeof(timeline), "%.8s", s->segment);
	return strtoull(timeline, NULL, 16) + str_ends(s->segment, ".partial") <= s->last_timeline;
}

/* The next name that may be archived into s->segment; false: all were tried. */
static bool next_segment(struct seq_archive *s)
{
	while (s->at < s->names.len) {
		const char *name = s->names.data + s->at;
		size_t n = strnlen(name, s->names.len - s->at);
		s->at += n + 1;
		if (!str_copy_n(s->segment, sizeof(s->segment), name, n))
			return false;
		if (belongs_in_archive(s))
			return true;
		if (s->withheld++ == 0)
			log_warning(
				"not archiving segment %s and later ones: their timeline is not "
				"known to be part of the cluster's history",
				s->segment);
	}
	return false;
}

static bool permitted(struct seq_archive *s)
{
	struct evidence e = { 0 };
	struct err err = ERR_INIT;
	if (s->permitted)
		return true;
	control_add_stopped(s->p, &e);
	evidence_add(&e, EVIDENCE_TIMELINE_LED, clock_boot_ms(), "timeline %u %s", s->last_timeline,
		s->why);
	s->permitted = evidence_permits(&e, IRREVERSIBLE_ARCHIVE, clock_boot_ms(), &err);
	co_say(&s->co, "%s", err.text);
	return s->permitted;
}

static void told(struct seq_archive *s)
{
	if (s->co.ok) {
		s->archived++;
		return;
	}
	if (s->first_failed[0] == '\0') {
		memcpy(s->first_failed, s->segment, sizeof(s->first_failed));
		utf8_copy(s->failure, sizeof(s->failure), s->co.note);
	}
	s->unanswered |= !archive_job_exited(&s->co);
	s->failed++;
	s->lost_ms += clock_boot_ms() - s->began_ms;
	log_error("could not archive WAL segment %s exit_code=%d: %s", s->segment, s->co.exit_code,
		s->co.note);
}

static bool has_patience(const struct seq_archive *s)
{
	return s->lost_ms < (s->patience_ms != 0 ? s->patience_ms : LOST_MAX_MS);
}

static bool is_on(const char *archive_mode)
{
	return str_eq(archive_mode, "on") || str_eq(archive_mode, "always");
}

void seq_archive_step(struct co *co)
{
	struct seq_archive *s = (struct seq_archive *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->archived = 0;
	s->lost_ms = 0;
	s->asked = s->permitted = s->all_done = s->unanswered = false;
	s->first_failed[0] = s->command[0] = '\0';
	/* Never two at a time: an earlier worker's command may still copy. */
	if (co_job_adopt(co, "archive_command"))
		CO_WAIT(co);
	do {
		co_files(co, FILES_ARCHIVE_LIST, 0, 0, 0, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!co->ok && co->sys_errno == ENOENT)
			CO_RETURN(co, true, "no WAL directory");
		if (!co->ok || !take_names(s)) {
			buf_done(&s->names);
			CO_RETURN(co, false, "segments to archive: %s", co->note);
		}
		/* Mostly none waits. PostgreSQL's program, which knows the settings, takes its time
		 * on a busy machine. */
		if (s->total > 0 && !s->asked) {
			s->asked = true;
			s->setting = (struct seq_setting){
				.p = p, .name = "archive_mode", .retries = SETTING_RETRIES
			};
			co_call(co, &s->setting.co, seq_setting_step);
			CO_WAIT(co);
			if (co->ok && is_on(s->setting.value)) {
				s->always = str_eq(s->setting.value, "always");
				s->setting.name = "archive_command";
				s->setting.retries = SETTING_RETRIES;
				co_call(co, &s->setting.co, seq_setting_step);
				CO_WAIT(co);
				if (co->ok)
					memcpy(s->command, s->setting.value, sizeof(s->command));
			} else if (co->ok) {
				buf_done(&s->names);
				CO_RETURN(co, true, "archive_mode is %s", s->setting.value);
			}
			if (!co->ok) {
				buf_done(&s->names);
				/* No later attempt could read a configuration that is invalid. */
				if (s->setting.refused)
					log_error("could not archive the waiting WAL segments: %s",
						co->note);
				CO_RETURN(co, s->setting.refused, "%s", co->note);
			}
		}
		if (s->total > 0 && s->command[0] == '\0') {
			buf_done(&s->names);
			log_warning("%lld segments wait to be archived, but archive_command is "
				    "empty (an archive library works in a running server only)",
				(long long)s->total);
			CO_RETURN(co, true, "no archive_command");
		}
		while (!co->cancelled && has_patience(s) && next_segment(s)) {
			look_at_segment(s);
			CO_WAIT(co);
			if (segment_errno(s) == ENOENT) {
				s->skipped++;
				log_warning(
					"could not find WAL segment %s to archive it", s->segment);
				continue;
			}
			if (segment_errno(s) != 0 || !permitted(s)) {
				buf_done(&s->names);
				CO_RETURN(co, false, "WAL segment %s: %s", s->segment,
					co->note[0] != '\0' ? co->note : "it cannot be read");
			}
			log_info("archiving segment %s before it can be lost", s->segment);
			s->began_ms = clock_boot_ms();
			archive_run(co, p, "archive_command", s->command, archive_wal_dir(p),
				s->segment, JOB_LOG_OUTPUT | JOB_DIES_WITH_US,
				s->patience_ms != 0 ? s->patience_ms : COMMAND_MS);
			CO_WAIT(co);
			if (co->ok) {
				co_files(co, FILES_ARCHIVE_DONE, 0, 0, 0, s->segment,
					strlen(s->segment) + 1, FILES_MS);
				CO_WAIT(co);
			}
			told(s);
		}
		/* More than one answer holds: the rest comes when these are out of the list. */
	} while (!co->cancelled && s->total > FILES_ARCHIVE_MAX && s->archived > s->before &&
		 has_patience(s));
	buf_done(&s->names);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	s->total -= (int64_t)(s->archived - s->before) + s->skipped;
	s->all_done = s->total == 0;
	s->total -= s->withheld;
	if (s->total > 0)
		log_error("%lld WAL segments are still not archived, and may be lost unless "
			  "another member has archived them",
			(long long)s->total);
	CO_RETURN(co, true, "%u segments archived", s->archived);
	CO_END(co);
}

/* ---- the last checkpoint ---- */

void archive_segment_name(char out[static 25], uint32_t tli, uint64_t lsn, uint32_t segment_size)
{
	uint64_t per_id = UINT64_C(0x100000000) / segment_size, n = lsn / segment_size;
	snprintf(out, 25, "%08X%08X%08X", tli, (uint32_t)(n / per_id), (uint32_t)(n % per_id));
}

static bool last_segment(struct seq_archive_last *s)
{
	struct pg_files f;
	if (!s->co.ok || s->co.data.len != sizeof(f))
		return false;
	memcpy(&f, s->co.data.data, sizeof(f));
	if (!f.control.valid || f.control.state != PG_DB_SHUTDOWNED ||
		f.control.wal_segment_size == 0)
		return false;
	archive_segment_name(s->segment, f.control.checkpoint_tli, f.control.checkpoint_redo,
		f.control.wal_segment_size);
	return true;
}

void seq_archive_last_step(struct co *co)
{
	struct seq_archive_last *s = (struct seq_archive_last *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->configured = false;
	s->setting.p = p;
	s->setting.name = "archive_mode";
	co_call(co, &s->setting.co, seq_setting_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	if (!is_on(s->setting.value))
		CO_RETURN(co, true, "archive_mode is %s", s->setting.value);
	s->setting.name = "archive_command";
	co_call(co, &s->setting.co, seq_setting_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	if (s->setting.value[0] == '\0')
		CO_RETURN(co, true, "no archive_command");
	s->configured = true;
	co_files(co, FILES_PROBE, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	if (!last_segment(s))
		CO_RETURN(co, false, "pg_control does not name the last checkpoint's segment");
	log_info("archiving segment %s with the shutdown checkpoint", s->segment);
	archive_run(co, p, "archive_command", s->setting.value, archive_wal_dir(p), s->segment,
		JOB_LOG_OUTPUT | JOB_DATA_DIR, COMMAND_MS);
	CO_WAIT(co);
	if (!co->ok)
		log_error(
			"Failed to archive WAL file %s with the shutdown checkpoint: exit_code=%d "
			"%s",
			s->segment, co->exit_code, co->note);
	CO_END(co);
}
