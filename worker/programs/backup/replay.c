/* A private PostgreSQL that recovers a restored directory. It has no TCP port, archives nothing,
 * and runs no background worker or subscription, so nothing outside notices it. Part of
 * pgregent-backup. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/config/validate/program.h"
#include "common/model/private_server.h"
#include "worker/programs/backup/stage.h"

#define ARGS_MAX      96
#define ORIGINS_MAX   65535 /* the ID of a replication origin has 16 bits */
#define LOOK_MS	      20
#define MIN_WAL_MB    80 /* These two are PostgreSQL's defaults. */
#define MAX_WAL_MB    1024
#define TARGET_MISSED "recovery ended before configured"

struct arguments {
	const char *list[ARGS_MAX];
	unsigned count;
};

/* What prepared transactions need of the server that recovers them. */
struct capacity {
	long prepared, connections, locks;
};

struct path postgres_program(const struct job *j)
{
	struct path program = { "" };
	if (!program_find(
		    NULL, request_text(j, BACKUP_REQUEST_POSTGRES), program.s, sizeof(program.s)))
		fail("could not find %s: check postgresql.bin_dir",
			request_text(j, BACKUP_REQUEST_POSTGRES));
	return program;
}

struct path postgres_dir(const struct job *j)
{
	struct path dir = postgres_program(j);
	char *slash = strrchr(dir.s, '/');
	if (slash != NULL)
		*slash = '\0';
	return dir;
}

int postgres_major(const struct job *j)
{
	char version[32];
	struct err err = ERR_INIT;
	if (program_version(NULL, postgres_program(j).s, PROGRAM_REQUIRED_MS, version,
		    sizeof(version), &err) != ERR_OK)
		fail("could not get the version of PostgreSQL: %s", err.text);
	return program_version_number(version) / 10000;
}

static void PRINTF(2, 3) add(struct arguments *a, const char *fmt, ...)
{
	char *text;
	va_list ap;
	va_start(ap, fmt);
	int n = vasprintf(&text, fmt, ap);
	va_end(ap);
	if (n < 0 || a->count == ARGS_MAX - 1)
		fail("could not build the command line of PostgreSQL");
	a->list[a->count++] = text;
}

/* Only the status 1 means that the archive lacks the file. PostgreSQL would take any other error
 * below 126 for the end of WAL too. */
static void add_restore_command(const struct replay *p, struct arguments *a)
{
	AUTO(buf) command = BUF_INIT(8 * LIMIT_PATH);
	struct path program = repo_program(p->repo->j);
	const char *const words[] = { program.s, "--config", p->repo->config, "--stanza",
		p->repo->stanza, "--pg1-path", p->dir, "--no-archive-async", "archive-get" };
	for (unsigned i = 0; i < ARRAY_LEN(words); i++)
		backup_add_word(&command, words[i], true);
	buf_adds(&command, " %f \"%p\"; s=$?; [ $s -le 1 ] || exit 255; [ $s = 0 ]");
	if (p->more_wal != NULL) {
		buf_adds(&command, " || cp");
		backup_add_word(&command, p->more_wal, true);
		buf_adds(&command, "/%f \"%p\" 2>/dev/null");
	}
	add(a, "--restore_command=%s", buf_str(&command));
}

static bool has_stop(const struct replay *p)
{
	return p->stop != NULL && p->stop->lsn != 0;
}

static void add_target(const struct replay *p, struct arguments *a)
{
	char lsn[20];
	bool inclusive = p->setting == NULL || !str_starts(p->setting, "recovery_target_lsn");
	add(a, "--recovery_target_timeline=%lld", (long long)p->timeline);
	add(a, "--recovery_target_action=%s", p->promote ? "promote" : "shutdown");
	if (has_stop(p)) {
		str_from_lsn(p->stop->lsn, lsn);
		add(a, "--recovery_target_lsn=%s", lsn);
		inclusive = p->stop->inclusive;
	} else if (p->setting != NULL) {
		add(a, "--%s", p->setting);
	}
	add(a, "--recovery_target_inclusive=%s", inclusive ? "on" : "off");
}

static bool raise_to(long *value, long needed)
{
	bool raised = needed > *value;
	*value = raised ? needed : *value;
	return raised;
}

/* pg_control has the primary's settings as of the WAL that was replayed last. They may be above
 * today's, and a new cluster does not know them at all. True: one was raised. */
static bool capacity_raise(struct capacity *c, const char *dir)
{
	struct pg_control k = data_control(dir);
	if (!k.valid || k.max_prepared_xacts == 0)
		return false;
	bool raised = raise_to(&c->prepared, k.max_prepared_xacts);
	raised |= raise_to(&c->connections, k.max_connections);
	return raise_to(&c->locks, k.max_locks_per_xact) || raised;
}

static long configured(const struct job *j, const char *name)
{
	return strtol(request_text(j, path_of(FIELD_IN(BACKUP_REQUEST_SETTINGS, "%s"), name).s),
		NULL, 10);
}

static struct capacity capacity_of(const struct job *j, const char *dir)
{
	struct capacity c = { .prepared = configured(j, "max_prepared_transactions"),
		.connections = configured(j, "max_connections"),
		.locks = configured(j, "max_locks_per_transaction") };
	capacity_raise(&c, dir);
	return c;
}

/* Nothing records how many replication origins the WAL uses, and room for all costs only a few MB.
 */
static void add_capacity(int major, const struct capacity *c, struct arguments *a)
{
	add(a, "--%s=%d", major >= 18 ? "max_active_replication_origins" : "max_replication_slots",
		ORIGINS_MAX);
	if (c->prepared > 0)
		add(a, "--max_prepared_transactions=%ld", c->prepared);
	if (c->connections > 0)
		add(a, "--max_connections=%ld", c->connections);
	if (c->locks > 0)
		add(a, "--max_locks_per_transaction=%ld", c->locks);
}

/* PostgreSQL does not start unless both sizes hold two segments. With large segments it is initdb
 * that raises them, in a file that this server does not read. */
static void add_wal_sizes(const char *dir, struct arguments *a)
{
	struct pg_control k = data_control(dir);
	uint32_t segment_mb = k.valid ? k.wal_segment_size >> 20 : 0;
	if (2 * segment_mb <= MIN_WAL_MB)
		return;
	add(a, "--min_wal_size=%uMB", 2 * segment_mb);
	add(a, "--max_wal_size=%uMB", MAX(4 * segment_mb, MAX_WAL_MB));
}

/* The command line takes precedence over postgresql.auto.conf, which is read in any case. */
static void add_settings(const struct job *j, int major, struct arguments *a)
{
	static const char *const fixed[] = { ("port=" PRIVATE_PORT), "ssl=off",
		"cluster_name=pgregent-backup", "logging_collector=off", "log_destination=stderr",
		"log_line_prefix=", "log_min_messages=warning", "log_timezone=UTC", "lc_messages=C",
		"hot_standby=off", "shared_buffers=128MB", "huge_pages=off",
		"recovery_min_apply_delay=0" };
	const char *name;
	json_t *value;
	add(a, "--config_file=%s/empty.conf", j->sockets.s);
	add(a, "--ident_file=%s/empty.conf", j->sockets.s);
	add(a, "--hba_file=%s/hba.conf", j->sockets.s);
	add(a, "--unix_socket_directories=\"%s\"", j->sockets.s);
	for (unsigned i = 0; i < ARRAY_LEN(fixed); i++)
		add(a, "--%s", fixed[i]);
	/* postgresql.auto.conf may name the files of the member's own server. */
	add(a, "--external_pid_file=%s/external.pid", j->sockets.s);
	if (major < 15)
		add(a, "--stats_temp_directory=pg_stat_tmp");
	json_object_foreach(request_value(j, BACKUP_REQUEST_SETTINGS), name, value)
	{
		add(a, "--%s=%s", name, json_string_value(value));
	}
}

static void add_recovery(const struct replay *p, struct arguments *a)
{
	add(a, "--restart_after_crash=off");
	/* The shutdown must complete the segment. */
	add(a, "--archive_mode=on");
	/* The archive may still lack the last segments, and standbys ask for them. */
	if (p->promote)
		add(a, "--wal_keep_size=128MB");
	add_restore_command(p, a);
	add_target(p, a);
}

/* p NULL: the recovery of dir has ended before. */
static struct child start(const struct job *j, const char *dir, const struct replay *p,
	const struct capacity *c, const char *log_file)
{
	struct arguments a = { .count = 0 };
	int major = data_major(dir);
	AUTO_FD log = open(log_file, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0600);
	if (log < 0)
		fail("could not create %s: %m", log_file);
	add(&a, "%s", postgres_program(j).s);
	add(&a, "-D");
	add(&a, "%s", dir);
	add_settings(j, major, &a);
	add_capacity(major, c, &a);
	add_wal_sizes(dir, &a);
	if (p != NULL)
		add_recovery(p, &a);
	else
		add(&a, "--archive_mode=off");
	struct private_settings private = private_server_settings(
		(struct private_server){ .major = major, .completes_segment = p != NULL });
	for (unsigned i = 0; i < private.count; i++)
		add(&a, "--%s", private.list[i]);
	struct err err = ERR_INIT;
	struct child server = { .argv = (const char *const *)a.list,
		.output = log,
		.errors_to_output = true,
		.death_signal = SIGQUIT };
	if (child_start(&server, &err) == ERR_SYS)
		fail_for_now("%s", err.text);
	if (err.code != ERR_OK)
		fail("could not %s: %s", p != NULL ? "replay the WAL" : "start PostgreSQL",
			err.text);
	server.argv = NULL;
	return server;
}

/* The first line of the log with these words, from them on. */
static bool log_has(const char *file, const char *words, char *out, size_t len)
{
	char line[1024];
	const char *found = NULL;
	FILE *log = fopen(file, "re");
	while (log != NULL && found == NULL && fgets(line, sizeof(line), log) != NULL)
		found = strstr(line, words);
	if (log != NULL)
		fclose(log);
	if (found != NULL)
		snprintf(out, len, "%.*s", (int)strcspn(found, "\n"), found);
	return found != NULL;
}

static _Noreturn void explain(const char *log)
{
	char cause[500] = "PostgreSQL was killed", detail[300] = "";
	if (log_has(log, TARGET_MISSED, cause, sizeof(cause))) {
		log_has(log, "last completed transaction", detail, sizeof(detail));
		fail("the archived WAL ends before the target%s%s. pgregentctl backup list names a segment that is missing in between; the target latest restores all WAL before it",
			detail[0] != '\0' ? ": the " : "", detail);
	}
	if (!log_has(log, "PANIC: ", cause, sizeof(cause)))
		log_has(log, "FATAL: ", cause, sizeof(cause));
	log_has(log, "ERROR: [", detail, sizeof(detail));
	fail("could not replay the WAL: %s %s (see %s)", cause, detail, log);
}

bool replay_is_open(const char *dir)
{
	AUTO(buf) text = BUF_INIT(8192);
	return files_read(path_of("%s/postmaster.pid", dir).s, &text) &&
	       strstr(buf_str(&text), "\nready") != NULL;
}

static void prepare_files(const struct job *j, const char *dir)
{
	files_make_dir(j->sockets.s, 0700);
	files_write(path_of("%s/empty.conf", j->sockets.s).s, "");
	files_write(path_of("%s/hba.conf", j->sockets.s).s, "local all all trust\n");
	/* The lock of this step proves that no server of an earlier one runs. */
	files_remove(path_of("%s/.s.PGSQL." PRIVATE_PORT ".lock", j->sockets.s).s);
	files_remove(path_of("%s/postmaster.pid", dir).s);
	files_remove(path_of("%s/standby.signal", dir).s);
	files_remove(path_of("%s/promote", dir).s);
}

/* 0 = not known. */
static uint64_t target_lsn(const struct replay *p)
{
	static const char name[] = "recovery_target_lsn=";
	uint64_t lsn = 0;
	if (has_stop(p))
		return p->stop->lsn;
	bool named = p->setting != NULL && str_starts(p->setting, name);
	return named && str_to_lsn(p->setting + strlen(name), &lsn) ? lsn : 0;
}

static bool recover(
	const struct job *j, struct replay *p, const struct capacity *c, const char *file)
{
	char line[80];
	bool opened;
	prepare_files(j, p->dir);
	files_write(path_of("%s/recovery.signal", p->dir).s, "");
	time_limit(request_number(j, BACKUP_REQUEST_TIMEOUT_S), "WAL replay");
	struct child server = start(j, p->dir, p, c, file);
	stage_begin_replay(file, p->repo->segment_size, target_lsn(p));
	while ((opened = !child_wait(&server, 0)) && !replay_is_open(p->dir)) {
		if (j->while_waiting != NULL)
			j->while_waiting();
		stage_measure();
		wait_sleep(LOOK_MS);
	}
	stage_begin("checking the copy");
	if (opened && p->faults != NULL)
		inspect_copy(p, p->faults);
	if (opened && p->while_open != NULL)
		p->while_open(j);
	if (opened && (kill(server.pid, SIGINT) < 0 || !child_wait(&server, WAIT_FOREVER)))
		explain(file);
	time_limit(0, "");
	bool stopped = log_has(file, "recovery stopping ", line, sizeof(line));
	return server.status == 0 && opened == p->promote &&
	       stopped == (has_stop(p) || p->setting != NULL) &&
	       data_control(p->dir).state ==
		       (p->promote ? PG_DB_SHUTDOWNED : PG_DB_SHUTDOWNED_IN_RECOVERY);
}

/* A recovery that has failed after the WAL raised a setting goes on with the higher value. Without
 * recovery.signal it had already ended, and would not stop at the target again. */
void replay_run(const struct job *j, struct replay *p)
{
	struct path file = path_of("%s/postgres.log", j->sockets.s);
	struct capacity c = capacity_of(j, p->dir);
	while (!recover(j, p, &c, file.s)) {
		if (!files_exist(path_of("%s/recovery.signal", p->dir).s) ||
			!capacity_raise(&c, p->dir))
			explain(file.s);
	}
}

struct child replay_start_recovered(const struct job *j, const char *dir, const char *log_file)
{
	struct capacity c = capacity_of(j, dir);
	prepare_files(j, dir);
	return start(j, dir, NULL, &c, log_file);
}
