/* See rules_trial.h. It must not change the data directory, apart from one temporary file. */
#include "common/config/access/rules_trial.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/validate/program.h"
#include "common/core/fd.h"
#include "common/core/file.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/core/utf8.h"

#define TEXT_MAX     (2 * 1024 * 1024)
#define OUTPUT_MAX   (8 * 1024 * 1024) /* a few lines for each of thousands of rules */
#define RULE_SHOWN   120
#define REASON_SHOWN 240

static enum err_code read_whole(const char *path, struct buf *out, struct err *err)
{
	char chunk[8192];
	ssize_t n = -1;
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	while (fd >= 0 && !out->failed && (n = read(fd, chunk, sizeof(chunk))) > 0)
		buf_add(out, chunk, (size_t)n);
	return n == 0 ? ERR_OK
		      : err_set(err, ERR_SYS, out->failed ? EFBIG : errno, "could not read %s",
				path);
}

/* ---- the empty directory ---- */

static enum err_code copy_file(const char *from, const char *to, const char *name, struct err *err)
{
	char path[2 * LIMIT_PATH];
	AUTO(buf) bytes = BUF_INIT(TEXT_MAX);
	snprintf(path, sizeof(path), "%s/%s", from, name);
	if (read_whole(path, &bytes, err) != ERR_OK)
		return err->code;
	snprintf(path, sizeof(path), "%s/%s", to, name);
	return file_write(
		path, bytes.data, bytes.len, (struct file_options){ .no_sync = true }, err);
}

/* It has what a postmaster needs before it reads the rules. Without pg_wal it gets no further. */
static enum err_code fill_directory(const struct rules_trial *t, const char *dir, struct err *err)
{
	static const char *const names[] = { "base", "global", "pg_dynshmem", "pg_notify",
		"pg_tblspc" };
	char path[2 * LIMIT_PATH];
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		snprintf(path, sizeof(path), "%s/%s", dir, names[i]);
		if (mkdir(path, 0700) < 0)
			return err_set(err, ERR_SYS, errno, "could not create %s", path);
	}
	return copy_file(t->data_dir, dir, "PG_VERSION", err) != ERR_OK
		       ? err->code
		       : copy_file(t->data_dir, dir, "global/pg_control", err);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *at)
{
	(void)st, (void)type, (void)at;
	return remove(path);
}

/* From PostgreSQL 18 on, an oauth rule is valid only if this setting lists its validator. The
 * setting may arrive together with the rule, so the validators of the text count as listed. The
 * running server reports a missing one, which the condition hba_invalid shows. */
static void add_validators(const char *text, struct buf *out)
{
	static const char option[] = "validator=";
	AUTO(buf) names = BUF_INIT(LIMIT_PATH);
	for (const char *at = text; (at = strstr(at, option)) != NULL;) {
		char name[LIMIT_PATH];
		at += strlen(option);
		at += *at == '"';
		if (str_format(name, sizeof(name), ",\"%.*s\"", (int)strcspn(at, "\" \t\n"), at) &&
			strstr(buf_str(&names), name) == NULL)
			buf_adds(&names, name);
	}
	buf_addf(
		out, "--oauth_validator_libraries=%s", names.len > 0 ? buf_str(&names) + 1 : "any");
}

static void run_postmaster(const struct rules_trial *t, const char *dir, const char *file,
	const char *last_option, struct buf *out, struct err *err)
{
	char hba[2 * LIMIT_PATH], ident[2 * LIMIT_PATH], other[2 * LIMIT_PATH];
	static const char one_rule[] = "local all all reject\n";
	bool is_hba = str_eq(t->key, "pg_hba");
	snprintf(other, sizeof(other), "%s/pg_hba.conf", dir);
	snprintf(hba, sizeof(hba), "--hba_file=%s", is_hba ? file : other);
	snprintf(ident, sizeof(ident), "--ident_file=%s", is_hba ? "/dev/null" : file);
	const char *argv[] = { t->program, "-D", dir, "--config-file=/dev/null", hba, ident,
		"--listen_addresses=", "--unix_socket_directories=.", "--unix_socket_permissions=0",
		"--shared_buffers=1MB", "--max_connections=20", "--huge_pages=off",
		"--dynamic_shared_memory_type=mmap", "--fsync=off", "--lc_messages=C",
		"--log_line_prefix=%e ", last_option, NULL };
	if (file_write(other, one_rule, strlen(one_rule), (struct file_options){ .no_sync = true },
		    err) == ERR_OK &&
		program_run(argv, "", PROGRAM_OPTIONAL_MS, out, err) == ERR_OK)
		err_set(err, ERR_STATE, 0, "%s did not fail without data", t->program);
}

/* ---- its log ---- */

static const char *next_line(const char *line)
{
	line += strcspn(line, "\n");
	return line + (*line == '\n');
}

/* Each line begins with its SQLSTATE. A rule that cannot match is logged like a wrong one, but does
 * no harm; here that is each rule with TLS. Returns the text of the first complaint, or NULL. */
static const char *find_complaint(const char *log)
{
	static const char level[] = " LOG:  ";
	const size_t code_len = strlen("00000");
	for (const char *line = log; *line != '\0'; line = next_line(line)) {
		size_t len = strcspn(line, "\n");
		if (memmem(line, len, " FATAL:  ", strlen(" FATAL:  ")) != NULL)
			break;
		if (len > code_len && str_starts(line + code_len, level) &&
			!str_starts(line, "00000") &&
			memmem(line, len, "cannot match", strlen("cannot match")) == NULL)
			return line + code_len + strlen(level);
	}
	return NULL;
}

/* The number of the line in file that the complaint is about; 0 if the message has none. */
static long line_number(const char *complaint, const char *file)
{
	static const char at_end[] = "at end of line ";
	const char *end = strstr(complaint, " LOG:  ");
	size_t len = end != NULL ? (size_t)(end - complaint) : strlen(complaint);
	const char *name = memmem(complaint, len, file, strlen(file));
	if (name == NULL)
		return 0;
	const char *start = memrchr(complaint, '\n', (size_t)(name - complaint));
	const char *word = start != NULL ? strstr(start, "line ") : strstr(name, at_end);
	return word == NULL ? 0 : strtol(word + strcspn(word, "0123456789"), NULL, 10);
}

static enum err_code refuse(
	const char *complaint, const char *file, const char *text, struct err *err)
{
	long number = line_number(complaint, file);
	size_t len = strcspn(complaint, "\n");
	/* The name of the temporary file would only confuse. */
	const char *named = memmem(complaint, len, " in file \"", strlen(" in file \""));
	if (named != NULL && str_starts(named + strlen(" in file \""), file))
		len = (size_t)(named - complaint);
	int shown = (int)utf8_fit(complaint, len, REASON_SHOWN);
	for (long i = 1; i < number; i++)
		text = next_line(text);
	if (number == 0)
		return err_set(err, ERR_INVAL, 0, "%.*s", shown, complaint);
	/* The rule is shown without its options, which may hold a password. */
	return err_set(err, ERR_INVAL, 0, "\"%.*s\": %.*s",
		(int)utf8_fit(text, strcspn(text, "=#\n"), RULE_SHOWN), text, shown, complaint);
}

/* A postmaster exits at a wrong pg_hba.conf. After a wrong pg_ident.conf it goes on, without maps.
 */
static enum err_code judge(const struct rules_trial *t, const char *log, const char *file,
	const char *text, struct err *err)
{
	static const char fatal[] = " FATAL:  ";
	const char *end = strstr(log, fatal), *complaint = find_complaint(log);
	bool is_hba = str_eq(t->key, "pg_hba");
	if (end == NULL)
		return err->code;
	end += strlen(fatal);
	bool has_read = str_starts(end, "required WAL directory");
	if (is_hba && str_starts(end, "could not load ") &&
		strstr(log, "contains no entries") != NULL &&
		(complaint == NULL || str_starts(complaint, "configuration file")))
		return err_set(err, ERR_INVAL, 0, "the list has no rule");
	if (complaint != NULL && (is_hba ? str_starts(end, "could not load ") : has_read))
		return refuse(complaint, file, text, err);
	return has_read ? ERR_OK
			: err_set(err, ERR_STATE, 0, "%s failed: %.*s", t->program,
				  (int)strcspn(end, "\n"), end);
}

enum err_code rules_trial_run(const struct rules_trial *t, const char *text, struct err *err)
{
	char dir[LIMIT_PATH], file[LIMIT_PATH];
	AUTO(buf) log = BUF_INIT(OUTPUT_MAX);
	AUTO_FREE char *config_dir = realpath(t->config_dir, NULL);
	/* Base backups and pg_rewind skip a file with this prefix. */
	if (config_dir == NULL ||
		!str_format(file, sizeof(file), "%s/pgsql_tmp.%s.%d", config_dir, t->key,
			(int)getpid()) ||
		!str_format(dir, sizeof(dir), "%s/rules.XXXXXX", t->scratch) ||
		mkdtemp(dir) == NULL)
		return err_set(
			err, ERR_SYS, errno, "could not use %s and %s", t->config_dir, t->scratch);
	enum err_code rc = fill_directory(t, dir, err);
	if (rc == ERR_OK)
		rc = file_write(
			file, text, strlen(text), (struct file_options){ .no_sync = true }, err);
	if (rc == ERR_OK) {
		run_postmaster(t, dir, file, NULL, &log, err);
		if (strstr(buf_str(&log), "oauth_validator_libraries") != NULL) {
			AUTO(buf) validators = BUF_INIT(2 * LIMIT_PATH);
			add_validators(text, &validators);
			buf_reset(&log);
			run_postmaster(t, dir, file, buf_str(&validators), &log, err);
		}
		rc = judge(t, buf_str(&log), file, text, err);
		(void)unlink(file);
	}
	(void)nftw(dir, remove_one, 4, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
	utf8_repair(err->text, '?');
	return rc;
}

int rules_trial_main(char **args)
{
	struct rules_trial t = { args[0], args[1], args[2], args[3], args[4] };
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(TEXT_MAX);
	enum err_code rc = read_whole(args[5], &text, &err);
	(void)unlink(args[5]);
	if (rc == ERR_OK)
		rc = rules_trial_run(&t, buf_str(&text), &err);
	if (rc != ERR_OK)
		(void)fputs(err.text, stdout);
	return rc == ERR_OK ? 0 : rc == ERR_INVAL ? RULES_REFUSED : 1;
}
