/* The leader's steps: initdb like the old cluster, pg_upgrade --check, and pg_upgrade. Part of
 * pgregent-pgupgrade. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/owner_code.h"

#define JOBS_MAX	 8
#define AUTOVACUUM_SLOTS 16 /* PostgreSQL's default from 18 on */
#define DETAIL_MAX	 500
#define CONFIG_MAX	 65536

#define PLUGINS_SETTING "output_plugin_libraries"

/* The settings are those without which the schema, its slots or its subscriptions do not fit. */
static const char describe_query[] =
	"SELECT json_build_object('user', (SELECT rolname FROM pg_roles WHERE oid = 10),"
	" 'encoding', pg_encoding_to_char(encoding), 'collate', datcollate, 'ctype', datctype,"
	" 'port', current_setting('port'), 'plugins', current_setting('" PLUGINS_SETTING "', true),"
	" 'invalid', (SELECT string_agg(quote_ident(datname), ', ') FROM pg_database"
	" WHERE datconnlimit = -2),"
	" 'sessions', (SELECT sum(setting::int) FROM pg_settings WHERE name IN ('max_connections',"
	" 'max_prepared_transactions', 'max_worker_processes', 'max_wal_senders')),"
	" 'settings', (SELECT json_object_agg(name, setting) FROM pg_settings WHERE name IN"
	" ('shared_preload_libraries', 'dynamic_library_path', 'max_connections',"
	" 'max_locks_per_transaction', 'max_prepared_transactions', 'max_worker_processes',"
	" 'max_wal_senders', 'max_replication_slots', 'wal_level', 'wal_log_hints',"
	" 'track_commit_timestamp'))) FROM pg_database WHERE datname = 'template0'";

/* pg_dump holds a lock on each table of a database, and in pg_upgrade on each sequence too. Up to
 * JOBS_MAX databases are dumped at a time. */
static void count_relations(const struct job *j, json_t *old)
{
	json_auto_t *databases = sql_databases(j);
	int64_t most_tables = 0, most = 0, all = 0;
	json_t *name;
	size_t i;
	json_array_foreach(databases, i, name)
	{
		PGconn *conn =
			sql_connect(request_value(j, STEP_REQUEST_LOCAL), json_string_value(name));
		PGresult *rows = sql_rows(conn,
			"SELECT count(*) FILTER (WHERE relkind IN ('r', 'p')), count(*) FROM "
			"pg_class "
			"WHERE oid >= 16384 AND relkind IN ('r', 'p', 'S', 'v', 'm', 'f')");
		int64_t tables = strtoll(PQgetvalue(rows, 0, 0), NULL, 10);
		int64_t relations = strtoll(PQgetvalue(rows, 0, 1), NULL, 10);
		most_tables = tables > most_tables ? tables : most_tables;
		most = relations > most ? relations : most;
		all += relations;
		PQclear(rows);
		PQfinish(conn);
	}
	json_object_set_new(old, "most_tables", json_integer(most_tables));
	json_object_set_new(
		old, "locks", json_integer(all < JOBS_MAX * most ? all : JOBS_MAX * most));
}

json_t *cluster_describe(const struct job *j)
{
	PGconn *conn = sql_connect(request_value(j, STEP_REQUEST_LOCAL), NULL);
	PGresult *rows = sql_rows(conn, describe_query);
	const char *text = PQntuples(rows) == 1 ? PQgetvalue(rows, 0, 0) : "";
	json_t *old = json_read_str(text);
	if (json_path_str(old, "user") == NULL)
		fail("could not read the locale of template0 and the name of the bootstrap superuser");
	if (json_path_str(old, "invalid") != NULL)
		fail("pg_upgrade refuses a database that an interrupted DROP DATABASE has left invalid: drop %s again",
			json_path_str(old, "invalid"));
	PQclear(rows);
	PQfinish(conn);
	if (request_flag(j, PGU_REQUEST_LEADS))
		count_relations(j, old);
	return old;
}

void cluster_add_setting(struct buf *conf, const char *name, const char *value)
{
	buf_addf(conf, "%s '", name);
	for (const char *c = value; *c != '\0'; c++)
		buf_addf(conf,
			*c == '\n'		   ? "\\n"
			: *c == '\'' || *c == '\\' ? "%c%c"
						   : "%c",
			*c, *c);
	buf_adds(conf, "'\n");
}

/* The lock table has max_locks_per_transaction entries for each process. Of all those settings only
 * the number of autovacuum workers is not written to WAL, where a higher value would stop the
 * standbys after an abort. pg_upgrade turns autovacuum off. */
static struct path lock_option(const json_t *old, int major)
{
	int64_t each = strtoll(json_path_str(old, "settings.max_locks_per_transaction"), NULL, 10);
	int64_t locks = json_path_int(old, "locks");
	return path_of("-c %s=%" PRId64,
		major >= 18 ? "autovacuum_worker_slots" : "autovacuum_max_workers",
		AUTOVACUUM_SLOTS + (locks + locks / 2) / (each > 0 ? each : 1));
}

/* The file of initdb lists the settings of its minor version. */
static bool knows_setting(const char *dir, const char *name)
{
	AUTO(buf) sample = BUF_INIT(LIMIT_CONFIG_FILE);
	return files_read(path_of("%s/postgresql.conf", dir).s, &sample) &&
	       strstr(buf_str(&sample), name) != NULL;
}

static void write_new_config(const struct job *j, const json_t *old, const char *dir)
{
	AUTO(buf) conf = BUF_INIT(CONFIG_MAX);
	const char *name;
	json_t *value;
	json_object_foreach(json_object_get(old, "settings"), name, value)
	{
		cluster_add_setting(&conf, name, json_string_value(value));
	}
	if (j->u.to >= 18)
		cluster_add_setting(&conf, "max_active_replication_origins",
			json_path_str(old, "settings.max_replication_slots"));
	if (json_path_str(old, "plugins") != NULL && knows_setting(dir, PLUGINS_SETTING))
		cluster_add_setting(&conf, PLUGINS_SETTING, json_path_str(old, "plugins"));
	cluster_add_setting(&conf, "listen_addresses", "");
	cluster_add_setting(&conf, "unix_socket_directories", j->sockets.s);
	cluster_add_setting(&conf, "port", PRIVATE_PORT);
	files_write(path_of("%s/postgresql.auto.conf", dir).s, buf_str(&conf));
}

void cluster_create(const struct job *j, const json_t *old, const char *dir, const char *wal_dir)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct pg_control control = data_control(j->data.s);
	struct stat st;
	if (strpbrk(dir, "'\"$`\\") != NULL)
		fail("pg_upgrade cannot work with a quote, a backslash or $ in the path %s", dir);
	if (!control.valid || stat(j->data.s, &st) < 0)
		fail("could not read pg_control of %s", j->data.s);
	struct path segment = path_of("%" PRIu32, control.wal_segment_size >> 20);
	const char *argv[24] = { "initdb", "--pgdata", dir, "--no-sync", "--auth=trust",
		"--username", json_path_str(old, "user"), "--encoding",
		json_path_str(old, "encoding"), "--lc-collate", json_path_str(old, "collate"),
		"--lc-ctype", json_path_str(old, "ctype"), "--wal-segsize", segment.s };
	unsigned n = 15;
	if (control.checksum_version != 0 || j->u.to >= 18)
		argv[n++] =
			control.checksum_version != 0 ? "--data-checksums" : "--no-data-checksums";
	if ((st.st_mode & S_IRGRP) != 0)
		argv[n++] = "--allow-group-access";
	if (wal_dir != NULL) {
		argv[n++] = "--waldir";
		argv[n] = wal_dir;
	}
	files_make_dir(j->sockets.s, 0700);
	if (!process_run(j, j->new_bin.s, argv, &output))
		fail("initdb of PostgreSQL %d failed: %s", (int)j->u.to, output_end(&output));
	write_new_config(j, old, dir);
}

/* While pg_upgrade runs the old server, it admits the bootstrap superuser on a socket that only
 * this user can reach. 17.0 to 17.5 refuse any other max_slot_wal_keep_size. */
static struct path old_options(const struct job *j, const char *dir)
{
	AUTO(buf) conf = BUF_INIT(CONFIG_MAX);
	struct path file = path_of("%s.old.conf", dir), hba = path_of("%s.old.hba", dir);
	cluster_add_setting(&conf, "include",
		path_of("%s/%s.conf", request_text(j, PGU_REQUEST_CONFIG_DIR),
			request_text(j, PGU_REQUEST_CONF_NAME))
			.s);
	if (j->u.from >= 13)
		cluster_add_setting(&conf, "max_slot_wal_keep_size", "-1");
	files_write(file.s, buf_str(&conf));
	files_write(hba.s, "local all all trust\n");
	return path_of("-c config_file='%s' -c hba_file='%s' -c ssl=off", file.s, hba.s);
}

static void add_report(const char *path, const char *name, const struct stat *st, void *arg)
{
	AUTO(buf) text = BUF_INIT(DETAIL_MAX);
	if (S_ISREG(st->st_mode) && str_ends(name, ".txt") &&
		(files_read(path, &text) || text.len > 0))
		buf_addf(arg, "%s ", buf_str(&text));
}

/* Both servers write to one log, and a check begins with a start of the running old server, which
 * is meant to fail. So only what follows the last start counts. */
static void keep_last_start(struct buf *log)
{
	static const char start[] = "\" start >> ";
	const char *last = NULL;
	for (const char *at = buf_str(log); (at = strstr(at, start)) != NULL; at++)
		last = at;
	if (last != NULL)
		buf_consume(log, (size_t)(last - buf_str(log)) + strcspn(last, "\n"));
}

/* pg_upgrade names the cause in files, which are removed with the new directory. */
static void explain_failure(const struct buf *output, const char *dir, struct buf *why)
{
	static const char consult[] = "last few lines of \"";
	const char *text = buf_str(output), *at = strstr(text, consult);
	AUTO(buf) log = BUF_INIT(OUTPUT_MAX);
	if (at != NULL) {
		at += strlen(consult);
		files_read_end(path_of("%.*s", (int)strcspn(at, "\""), at).s, &log);
		keep_last_start(&log);
		buf_addf(why, "%.*s ", DETAIL_MAX, output_cause(&log));
	}
	if (files_exist(path_of("%s/pg_upgrade_output.d", dir).s))
		files_walk(dir, "pg_upgrade_output.d", add_report, why);
	for (const char *ok; (ok = strstr(text, " ok\n")) != NULL;)
		text = ok + 4;
	buf_addf(why, "%.*s", 2 * DETAIL_MAX, text);
}

static bool pg_upgrade(
	const struct job *j, const json_t *old, const char *dir, bool check, struct buf *why)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	long cpus = sysconf(_SC_NPROCESSORS_ONLN);
	struct path options = old_options(j, dir);
	struct path old_locks = lock_option(old, j->u.from), new_locks = lock_option(old, j->u.to);
	struct path old_private = private_server_options(j->u.from);
	struct path new_private = private_server_options(j->u.to);
	struct path jobs = path_of("%ld", cpus < 1 ? 1 : cpus > JOBS_MAX ? JOBS_MAX : cpus);
	const char *port = check ? json_path_str(old, "port") : PRIVATE_PORT;
	const char *const argv[] = { "pg_upgrade", "--link", "--old-bindir", j->old_bin.s,
		"--new-bindir", j->new_bin.s, "--old-datadir", j->data.s, "--new-datadir", dir,
		"--old-options", options.s, "--old-options", old_locks.s, "--new-options",
		new_locks.s, "--old-options", old_private.s, "--new-options", new_private.s,
		"--username", json_path_str(old, "user"), "--socketdir", j->sockets.s, "--old-port",
		port, "--new-port", str_eq(port, "50433") ? "50434" : "50433", "--jobs", jobs.s,
		check ? "--check" : "--no-sync",
		json_is_true(json_object_get(old, "no_statistics")) ? "--no-statistics" : NULL,
		NULL };
	bool ok = process_run(j, j->new_bin.s, argv, &output);
	if (!ok)
		explain_failure(&output, dir, why);
	return ok;
}

/* Beside a running server pg_upgrade uses that server's socket and pg_hba.conf. */
enum verdict cluster_check(const struct job *j, const json_t *old, const char *dir, struct buf *why)
{
	const char *password = json_path_str(j->request, FIELD_IN(STEP_REQUEST_LOCAL, "password"));
	if (password != NULL && setenv("PGPASSWORD", password, 1) < 0)
		fail("could not set PGPASSWORD: %m");
	if (pg_upgrade(j, old, dir, true, why))
		return VERDICT_GOOD;
	return strstr(buf_str(why), "connection to server") != NULL &&
			       strstr(buf_str(why), "could not connect to target") == NULL
		       ? VERDICT_NO_LOGIN
		       : VERDICT_BAD;
}

static void refuse_copying(const json_t *subscriptions)
{
	struct path obstacle = subscriptions_obstacle(subscriptions);
	if (obstacle.s[0] != '\0')
		fail("%s", obstacle.s);
}

void step_prepare(struct job *j)
{
	AUTO(buf) why = BUF_INIT(CONFIG_MAX);
	struct path wal;
	programs_need(j);
	data_refuse_mounts(j);
	step_discard(j);
	json_auto_t *taken = data_tablespaces(j->data.s, j->u.to), *old = cluster_describe(j);
	if (json_array_size(taken) > 0)
		fail("%s/%s exists already", j->data.s,
			json_string_value(json_array_get(taken, 0)));
	struct owner_code code = owner_code_of_server(request_value(j, STEP_REQUEST_LOCAL));
	owner_code_refuse(&code);
	json_decref(code.found);
	json_auto_t *subscriptions = subscriptions_read(request_value(j, STEP_REQUEST_LOCAL));
	refuse_copying(subscriptions);
	files_make_dir(j->work.s, 0700);
	bool outside = data_wal_dir(j, &wal);
	cluster_create(j, old, j->other.s, outside ? wal.s : NULL);
	if (cluster_check(j, old, j->other.s, &why) == VERDICT_BAD)
		fail("pg_upgrade --check: %s", buf_str(&why));
	/* What is written now is not written while clients wait. */
	PGconn *conn = sql_connect(request_value(j, STEP_REQUEST_LOCAL), NULL);
	PQclear(sql_run(conn, "CHECKPOINT", WAIT_FOREVER));
	PQfinish(conn);
	files_sync(j->other.s);
	json_object_set_new(old, PGU_FIELD_ID, json_integer(j->u.id));
	AUTO_FREE char *text = json_compact(old);
	files_write(path_of("%s/prepared", j->work.s).s, text != NULL ? text : "");
}

/* NULL: there is none of this attempt. */
static json_t *read_note(const struct job *j, const char *name)
{
	AUTO(buf) text = BUF_INIT(CONFIG_MAX);
	json_auto_t *note = files_read(path_of("%s/%s", j->work.s, name).s, &text)
				    ? json_read(buf_str(&text), text.len, NULL)
				    : NULL;
	return json_path_int(note, PGU_FIELD_ID) == j->u.id ? json_incref(note) : NULL;
}

void step_result(struct job *j)
{
	json_auto_t *result = read_note(j, "result");
	if (result == NULL)
		fail("pg_upgrade was killed before it had finished");
	if (!str_eq(json_path_str(result, STEP_FIELD_OUTCOME), STEP_OUTCOME_OK))
		fail("%s", json_path_str(result, STEP_FIELD_ERROR));
	json_object_update(j->response, result);
}

/* The old or the new cluster, as pg_upgrade starts it: no client can reach it. */
struct side {
	int major;
	const char *bin, *data;
	struct path log; /* it exists for as long as the server may run */
};

static struct side old_side(const struct job *j)
{
	return (struct side){ j->u.from, j->old_bin.s, j->data.s,
		path_of("%s/search.log", j->work.s) };
}

static struct side new_side(const struct job *j)
{
	return (struct side){ j->u.to, j->new_bin.s, j->other.s, path_of("%s/new.log", j->work.s) };
}

/* Returns the connection parameters. */
static json_t *start_side(
	const struct job *j, const json_t *old, struct side side, const char *more)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path options = path_of(
		"-b -p " PRIVATE_PORT " -c unix_socket_directories='%s' %s", j->sockets.s, more);
	struct path private = private_server_options(side.major);
	const char *const argv[] = { "pg_ctl", "start", "--wait", "--timeout=86400", "--pgdata",
		side.data, "--log", side.log.s, "--options", options.s, "--options", private.s,
		NULL };
	if (!process_run(j, side.bin, argv, &output)) {
		if (files_exist(side.log.s))
			files_read_end(side.log.s, &output);
		fail("could not start PostgreSQL %d: %s", side.major, output_end(&output));
	}
	return json_pack("{s:s,s:s,s:s,s:s}", "host", j->sockets.s, "port", PRIVATE_PORT, "user",
		json_path_str(old, "user"), "dbname", "template1");
}

static void stop_side(const struct job *j, struct side side)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	const char *const argv[] = { "pg_ctl", "stop", "--wait", "--timeout=86400", "--pgdata",
		side.data, NULL };
	if (side.bin[0] == '\0' || !files_exist(side.log.s))
		return;
	(void)process_run(j, side.bin, argv, &output);
	files_remove(side.log.s);
}

void cluster_stop_servers(const struct job *j)
{
	stop_side(j, old_side(j));
	stop_side(j, new_side(j));
}

/* An owner can change the schema until the shutdown, and a subscription goes on until then. So what
 * decides is read from the stopped cluster. Returns the subscriptions. */
static json_t *search_stopped_cluster(const struct job *j, json_t *old)
{
	json_auto_t *words = start_side(j, old, old_side(j), old_options(j, j->other.s).s);
	struct owner_code code = owner_code_of_server(words);
	json_t *subscriptions = subscriptions_read(words);
	cluster_stop_servers(j);
	owner_code_refuse(&code);
	refuse_copying(subscriptions);
	json_decref(code.found);
	json_object_set_new(
		old, "no_statistics", json_boolean(code.in_statistics && j->u.to >= 18));
	return subscriptions;
}

/* This changes only catalogs, none of which is linked to the old cluster. data_complete() syncs
 * them, and pack_write() fails unless the server has stopped cleanly. */
static void carry_subscriptions(const struct job *j, const json_t *old, const json_t *subscriptions)
{
	if (j->u.from >= 17 || json_array_size(subscriptions) == 0)
		return;
	json_auto_t *words = start_side(j, old, new_side(j), "-c fsync=off");
	subscriptions_write(words, subscriptions);
	cluster_stop_servers(j);
}

void step_run(struct job *j)
{
	AUTO(buf) why = BUF_INIT(CONFIG_MAX);
	json_auto_t *old = read_note(j, "prepared");
	if (old == NULL) {
		step_result(j);
		return;
	}
	/* pg_upgrade cannot run twice on one new directory. */
	files_write(path_of("%s/prepared", j->work.s).s, "");
	/* pg_ctl detaches its servers. As descendants they are the first to be fenced. */
	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0)
		fail("could not adopt child processes: %m");
	struct pg_control control = data_control(j->data.s);
	if (!control.valid || control.state != PG_DB_SHUTDOWNED ||
		control.checkpoint_lsn != j->u.checkpoint)
		fail("PostgreSQL has run again since its shutdown checkpoint was recorded");
	programs_need(j);
	files_make_dir(j->sockets.s, 0700);
	/* A role or a database could turn login triggers on again. */
	if (j->u.from >= 17 && setenv("PGOPTIONS", "-c event_triggers=off", 1) < 0)
		fail("could not set PGOPTIONS: %m");
	struct old_files *files = pack_list_old(j);
	int64_t began_ms = clock_boot_ms();
	json_auto_t *subscriptions = search_stopped_cluster(j, old);
	if (!pg_upgrade(j, old, j->other.s, false, &why))
		fail("pg_upgrade failed: %s", buf_str(&why));
	carry_subscriptions(j, old, subscriptions);
	json_object_set_new(j->response, PGU_FIELD_NO_SUBSCRIPTIONS,
		json_boolean(json_array_size(subscriptions) == 0));
	json_object_set_new(
		j->response, PGU_FIELD_UPGRADE_MS, json_integer(clock_boot_ms() - began_ms));
	pack_write(j, files);
	data_complete(j);
	json_object_set_new(j->response, PGU_FIELD_SYSTEM_ID,
		json_sprintf("%" PRIu64, data_control(j->other.s).system_id));
	json_object_set_new(j->response, STEP_FIELD_DONE, json_string("pg_upgrade has finished"));
}
