/* The ends of this node's logs, for pgregentctl report. Part of pgregentctl. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>

#include "common/core/child.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/file_tail.h"
#include "ctl/commands/doctor/doctor.h"
#include "ctl/commands/report/archive.h"
#include "ctl/commands/report/log_formats.h"
#include "ctl/terminal/fail.h"

#define TAIL_BYTES    (1024 * 1024)
#define JOURNAL_LINES "5000"
#define JOURNAL_BYTES (64 * TAIL_BYTES)
#define JOURNAL_MS    15000

enum format { FORMAT_TEXT, FORMAT_JOURNAL, FORMAT_CSV, FORMAT_JSON };

/* A line that was cut is dropped, because a part of a secret would not be recognized. */
static void add_log(struct archive *a, const char *name, const char *source, struct buf *log,
	bool cut, enum format format)
{
	AUTO(buf) rewritten = BUF_INIT(ARCHIVE_TEXT_BYTES);
	AUTO(buf) what = BUF_INIT(4 * LIMIT_PATH);
	/* A crash can leave zero bytes in a log, and the text would end at the first. */
	for (size_t i = 0; i < log->len; i++) {
		if (log->data[i] == '\0')
			log->data[i] = '?';
	}
	const char *text = cut ? strchrnul(buf_str(log), '\n') : buf_str(log);
	buf_addf(&what, "%s%s", cut ? "the last 1 MiB of " : "", source);
	text += cut && *text == '\n';
	if (format == FORMAT_CSV || format == FORMAT_JSON) {
		(format == FORMAT_CSV ? log_formats_from_csv : log_formats_from_json)(
			text, &rewritten);
		text = buf_str(&rewritten);
	}
	archive_add_log(a, name, buf_str(&what), text, format == FORMAT_JOURNAL);
}

static bool add_file(struct archive *a, const char *name, const char *path, enum format format)
{
	AUTO(buf) log = BUF_INIT(TAIL_BYTES + 1);
	bool cut = false;
	int error = file_tail_read(path, TAIL_BYTES, &log, &cut);
	if (error != 0)
		archive_omit(a, name, "could not read %s: %s", path, strerror(error));
	else
		add_log(a, name, path, &log, cut, format);
	return error == 0;
}

static bool add_agent_log(struct archive *a, const struct doctor *d)
{
	char dir[LIMIT_PATH], path[LIMIT_PATH + 16];
	if (!doctor_path(d, json_path_text(d->tree, "log.dir"), dir)) {
		archive_omit(
			a, "agent.log", "log.dir is not set: the agent logs to standard error");
		return false;
	}
	put_format(path, sizeof(path), "%s/patroni.log", dir);
	return add_file(a, "agent.log", path, FORMAT_TEXT);
}

/* The file current_logfiles has lines such as "stderr log/postgresql-Mon.log", and outlasts the
 * server. */
static bool add_postgres_log(struct archive *a, const struct doctor *d)
{
	AUTO(buf) list = BUF_INIT(4 * LIMIT_PATH + 1);
	char path[5 * LIMIT_PATH + 2];
	put_format(path, sizeof(path), "%s/current_logfiles", d->data_dir);
	int error = file_tail_read(path, 4 * LIMIT_PATH, &list, NULL);
	const char *name = strchr(buf_str(&list), ' ');
	if (error != 0 && error != ENOENT) {
		archive_omit(a, "postgresql.log", "could not read %s: %s", path, strerror(error));
		return false;
	}
	if (name++ == NULL) {
		archive_omit(a, "postgresql.log",
			"logging_collector writes no file: PostgreSQL logs to the agent's standard error, or to syslog");
		return false;
	}
	put_format(path, sizeof(path), "%s%s%.*s", name[0] == '/' ? "" : d->data_dir,
		name[0] == '/' ? "" : "/", (int)strcspn(name, "\n"), name);
	return add_file(a, "postgresql.log", path,
		str_starts(buf_str(&list), "csvlog ")	 ? FORMAT_CSV
		: str_starts(buf_str(&list), "jsonlog ") ? FORMAT_JSON
							 : FORMAT_TEXT);
}

static void add_journal(struct archive *a)
{
	static const char name[] = "journal.log";
	static const char *const argv[] = { "journalctl", "--quiet", "--no-pager",
		"--output=short-iso", "--lines=" JOURNAL_LINES, "--unit=pgregent.service",
		"--unit=pgregent@*.service", "--unit=patroni.service", NULL };
	struct err err = ERR_INIT;
	AUTO(buf) log = BUF_INIT(JOURNAL_BYTES);
	AUTO_FD nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
	struct child c = { .argv = argv, .errors = nowhere > 0 ? nowhere : 0 };
	AUTO_ROOT root = root_for(ROOT_READS_JOURNAL);
	enum err_code rc = child_run(&c, JOURNAL_MS, &log, &err);
	bool cut = log.len > TAIL_BYTES;
	if (cut)
		buf_consume(&log, log.len - TAIL_BYTES);
	if (rc != ERR_OK && rc != ERR_STATE)
		archive_omit(a, name, "%s", err.text);
	else if (log.len == 0)
		archive_omit(a, name,
			"journalctl shows this user no entries of pgregent.service or patroni.service");
	else
		add_log(a, name, "the last " JOURNAL_LINES " lines of the service's journal", &log,
			cut, FORMAT_JOURNAL);
}

void archive_add_logs(struct archive *a, const struct doctor *d)
{
	if (d->node == NULL) {
		archive_omit(a, "logs", "no member was found on this machine");
		return;
	}
	bool agent = add_agent_log(a, d), postgres = add_postgres_log(a, d);
	if (!agent || !postgres)
		add_journal(a);
	archive_omit(
		a, "other nodes", "run pgregentctl report there for their logs and configuration");
}
