/* pgregentctl pg-upgrade --check on one member. It reads the running server, and tries the new
 * version on a scratch cluster that has no data and no TCP port. Part of pgregent-pgupgrade. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/config/container.h"
#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/upgrade.h"

#define FINDINGS_BYTES 11000 /* the supervisor keeps 16 kB of the response */
#define MB	       (INT64_C(1) << 20)
#define SPARE_BYTES    (128 * MB)
#define STARTS_MS      1000 /* pg_upgrade starts and stops two more servers than its check */
/* Preserving OIDs and file names takes several more statements for each table and index. */
#define BINARY_RESTORE_FACTOR 2

struct check {
	struct job *j;
	const json_t *local;
	json_t *findings, *old, *scratch_words;
	size_t bytes;
	unsigned errors;
	struct path dir, scratch;
	int64_t catalog_bytes;
};

static void PRINTF(3, 4) report(struct check *k, const char *level, const char *fmt, ...)
{
	char text[2048];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	bool error = str_eq(level, "error");
	json_t *finding = json_pack("{s:s,s:o}", "level", level, "text", text_json(text));
	AUTO_FREE char *printed = json_compact(finding);
	k->bytes += printed != NULL ? strlen(printed) : 0;
	if (k->bytes < FINDINGS_BYTES || (error && k->errors == 0))
		json_array_append(k->findings, finding);
	json_decref(finding);
	k->errors += error;
}

/* ---- files ---- */

static void check_exchange(struct check *k)
{
	const struct job *j = k->j;
	struct path a = path_of("%s/a", k->dir.s), b = path_of("%s/b", k->dir.s);
	if (mkdir(j->work.s, 0700) < 0 && errno != EEXIST)
		fail("could not create %s: %m; the directory above the data directory must be "
		     "writable",
			j->work.s);
	files_remove(k->dir.s);
	files_make_dir(k->dir.s, 0700);
	if (link(path_of("%s/PG_VERSION", j->data.s).s, a.s) < 0)
		fail("could not make a hard link from %s to %s: %m; the data directory must not be "
		     "a "
		     "mount point",
			j->data.s, j->work.s);
	files_write(b.s, "");
	if (renameat2(AT_FDCWD, a.s, AT_FDCWD, b.s, RENAME_EXCHANGE) < 0)
		report(k, "error", "the file system of %s cannot exchange two names atomically: %m",
			j->data.s);
	json_auto_t *taken = data_tablespaces(j->data.s, j->u.to);
	if (json_array_size(taken) > 0 && !files_exist(j->other.s))
		report(k, "error", "%s/%s exists already: remove it if no cluster uses it",
			j->data.s, json_string_value(json_array_get(taken, 0)));
}

static void check_free(struct check *k, const char *dir, int64_t need_bytes)
{
	struct statvfs fs;
	if (statvfs(dir, &fs) < 0)
		fail("could not read the free space of %s: %m", dir);
	int64_t free_bytes = (int64_t)(fs.f_bavail * fs.f_frsize);
	if (free_bytes < need_bytes)
		report(k, "error",
			"%s has %" PRId64 " MB free, and the upgrade needs %" PRId64 " MB", dir,
			free_bytes / MB, need_bytes / MB);
}

/* The new catalogs, their WAL, the dump of the schema and the pack; the data is linked. */
static void check_space(struct check *k)
{
	int64_t wal_bytes =
		k->catalog_bytes + 4 * (int64_t)data_control(k->j->data.s).wal_segment_size;
	check_free(k, k->j->data.s, 3 * k->catalog_bytes + wal_bytes + SPARE_BYTES);
	check_free(k, path_of("%s/pg_wal/", k->j->data.s).s, wal_bytes);
}

/* The agent leaves out what the new version does not know only in the file that it writes. */
static void check_config_files(struct check *k)
{
	const struct job *j = k->j;
	AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
	struct path file = path_of("%s/user.conf", k->dir.s);
	struct path option = path_of("--config-file=%s", file.s);
	const char *const argv[] = { "postgres", "-C", "port", "-D", k->scratch.s, option.s, NULL };
	buf_addf(&text, "include_if_exists '%s/%s.base.conf'\n", request_text(j, "config_dir"),
		request_text(j, "conf_name"));
	buf_addf(&text, "include_if_exists '%s/postgresql.auto.conf'\n", j->data.s);
	files_write(file.s, buf_str(&text));
	if (!process_run(j, j->new_bin.s, argv, &text))
		report(k, "error", "PostgreSQL %d refuses a configuration file: %s", (int)j->u.to,
			output_end(&text));
}

/* Purging Debian's package of a version runs pg_dropcluster for each of its clusters. */
static void check_debian_cluster(struct check *k)
{
	const char *root = getenv("PG_CLUSTER_CONF_ROOT");
	struct path version =
		path_of("%s/%d", root != NULL ? root : "/etc/postgresql", (int)k->j->u.from);
	json_auto_t *clusters = access(version.s, R_OK) == 0 ? files_list(version.s) : NULL;
	json_t *name;
	size_t i;
	json_array_foreach(clusters, i, name)
	{
		AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
		struct path dir = path_of("%s/%s", version.s, json_string_value(name));
		if (files_read(path_of("%s/postgresql.conf", dir.s).s, &text) &&
			(strstr(buf_str(&text), path_of("'%s'", k->j->data.s).s) != NULL ||
				strstr(buf_str(&text),
					path_of("'%s'", request_text(k->j, "data_dir")).s) != NULL))
			report(k, "warning",
				"%s names this data directory, so purging the package "
				"postgresql-%d would DELETE THE UPGRADED DATA: move that directory "
				"out of %s before you remove the package",
				dir.s, (int)k->j->u.from, version.s);
	}
}

/* ---- the running server ---- */

static bool is_member(const struct check *k, const char *name)
{
	json_t *member;
	size_t i;
	json_array_foreach(json_object_get(k->j->request, "members"), i, member)
	{
		char slot[64];
		str_slot_name(json_string_value(member), slot);
		if (str_eq(slot, name) || str_eq_nocase(json_string_value(member), name))
			return true;
	}
	return false;
}

static void check_slots(struct check *k, PGconn *conn)
{
	PGresult *rows = sql_rows(conn, "SELECT slot_name, slot_type, active FROM "
					"pg_replication_slots WHERE NOT temporary");
	for (int i = 0; i < PQntuples(rows); i++) {
		const char *name = PQgetvalue(rows, i, 0);
		bool logical = str_eq(PQgetvalue(rows, i, 1), "logical");
		if (logical && k->j->u.from >= 17 && str_eq(PQgetvalue(rows, i, 2), "f"))
			report(k, "error",
				"logical slot %s has no consumer, and pg_upgrade refuses a slot "
				"with "
				"unread changes: start the consumer, or drop the slot",
				name);
		else if (logical && k->j->u.from < 17)
			report(k, "warning",
				"logical slot %s will be lost: its consumer needs a new slot, and "
				"misses "
				"the changes until that exists",
				name);
		else if (!logical && !is_member(k, name))
			report(k, "warning",
				"physical slot %s will be lost: its consumer needs a new base "
				"backup",
				name);
	}
	PQclear(rows);
}

static void check_outside_standbys(struct check *k, PGconn *conn)
{
	PGresult *rows =
		sql_rows(conn, "SELECT application_name, coalesce(host(client_addr), 'this host') "
			       "FROM pg_stat_replication WHERE state <> 'backup' AND pid NOT IN "
			       "(SELECT active_pid "
			       "FROM pg_replication_slots WHERE slot_type = 'logical' AND active)");
	for (int i = 0; i < PQntuples(rows); i++) {
		if (!is_member(k, PQgetvalue(rows, i, 0)))
			report(k, "warning",
				"%s at %s streams WAL and is not a member: a standby cluster does "
				"not "
				"follow the upgrade, and must be created again",
				PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1));
	}
	PQclear(rows);
}

/* The container's script puts the version into the path if it is given only a bucket. */
static const char *walg_prefix_variable(void)
{
	static const char *const names[] = { "WALG_S3_PREFIX", "WALE_S3_PREFIX", "WALG_GS_PREFIX",
		"WALE_GS_PREFIX", "WALG_AZ_PREFIX", "WALG_SSH_PREFIX", "WALG_FILE_PREFIX" };
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		if (getenv(names[i]) != NULL && getenv(names[i])[0] != '\0')
			return names[i];
	}
	return NULL;
}

/* The new version begins at timeline 1. Its files would meet those of the old one in the archive,
 * and a standby would find the old timeline history there. */
static void check_archive(struct check *k, PGconn *conn)
{
	PGresult *rows = sql_rows(conn,
		"SELECT name, setting FROM pg_settings WHERE setting NOT IN ('', '(disabled)', "
		"'true', "
		"'/bin/true', ':') AND (name = 'restore_command' OR name IN ('archive_command', "
		"'archive_library') AND current_setting('archive_mode') <> 'off')");
	for (int i = 0; i < PQntuples(rows); i++) {
		const char *name = PQgetvalue(rows, i, 0), *command = PQgetvalue(rows, i, 1);
		/* With the section backup the new primary upgrades the stanza. */
		if (strstr(command, "PG_VERSION") != NULL ||
			strstr(command, request_text(k->j, "runtime_dir")) != NULL ||
			json_is_true(json_path(k->j->request, "options.archive_ready")))
			continue;
		bool by_script = str_starts(command, CONTAINER_BACKUP_SCRIPT " ");
		const char *stanza = getenv("PGBACKREST_STANZA");
		bool by_walg = by_script && (stanza == NULL || stanza[0] == '\0');
		if (by_walg && walg_prefix_variable() == NULL)
			continue;
		if (by_walg)
			report(k, "error",
				"%s would use one WAL archive for both versions, that of %s: name "
				"only a bucket instead, as with WAL_S3_BUCKET",
				name, walg_prefix_variable());
		else if (by_script || strstr(command, "pgbackrest") != NULL)
			report(k, "warning",
				"%s fails after the upgrade until you run pgbackrest "
				"stanza-upgrade",
				name);
		else
			report(k, "error",
				"%s would use one WAL archive for both versions: put $(cat "
				"PG_VERSION) "
				"into its path, or give --archive-ready if the archive keeps them "
				"apart",
				name);
	}
	PQclear(rows);
}

static void check_archiver(struct check *k, PGconn *conn)
{
	PGresult *rows =
		sql_rows(conn, "SELECT last_failed_wal FROM pg_stat_archiver WHERE "
			       "last_failed_time > coalesce(last_archived_time, '-infinity') AND "
			       "current_setting('archive_mode') <> 'off'");
	if (PQntuples(rows) > 0)
		report(k, "warning",
			"archiving fails at %s, and the WAL of the old version is not archived "
			"after the upgrade: no backup will reach its last commits",
			PQgetvalue(rows, 0, 0));
	PQclear(rows);
}

/* pg_upgrade keeps the state of a subscription only if the old version is 17 or later. */
static void check_subscriptions(struct check *k, PGconn *conn)
{
	PGresult *rows = sql_rows(conn, "SELECT subname FROM pg_subscription ORDER BY 1");
	for (int i = 0; k->j->u.from < 17 && i < PQntuples(rows); i++)
		report(k, "warning",
			"subscription %s will be disabled, and lose its position: stop the writes "
			"on its publisher first. Afterwards run ALTER SUBSCRIPTION ... ENABLE, and "
			"REFRESH PUBLICATION WITH (copy_data = false)",
			PQgetvalue(rows, i, 0));
	PQclear(rows);
}

static void check_access_to_leader(struct check *k)
{
	AUTO(buf) why = BUF_INIT(4096);
	PGconn *conn = sql_leader(k->j, &why);
	if (conn == NULL)
		report(k, "warning",
			"this replica will need a full base backup, because it cannot read files "
			"on the "
			"leader as the rewind user or the superuser: %s",
			buf_str(&why));
	PQfinish(conn);
}

/* ---- the scratch cluster ---- */

static void pg_ctl(struct check *k, const char *action)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path log = path_of("%s/server.log", k->dir.s);
	const char *const argv[] = { "pg_ctl", action, "--wait", "--timeout=600", "--pgdata",
		k->scratch.s, "--log", log.s, "--options",
		"-c fsync=off -c synchronous_commit=off -c full_page_writes=off -c autovacuum=off",
		NULL };
	if (process_run(k->j, k->j->new_bin.s, argv, &output))
		return;
	(void)files_read(log.s, &output);
	fail("could not %s PostgreSQL %d with this member's shared_preload_libraries: %s", action,
		(int)k->j->u.to, output_end(&output));
}

static void check_libraries(struct check *k, PGconn *old, PGconn *scratch)
{
	PGresult *rows = sql_rows(old,
		"SELECT DISTINCT format('LOAD %L', probin) FROM pg_proc "
		"WHERE prolang = 13 AND probin IS NOT NULL AND oid >= 16384 ORDER BY 1");
	for (int i = 0; i < PQntuples(rows); i++) {
		PGresult *res = PQexec(scratch, PQgetvalue(rows, i, 0));
		if (PQresultStatus(res) != PGRES_COMMAND_OK)
			report(k, "error",
				"database %s needs a library that PostgreSQL %d lacks: %s",
				PQdb(old), (int)k->j->u.to, PQerrorMessage(scratch));
		PQclear(res);
	}
	PQclear(rows);
}

static void check_extensions(struct check *k, PGconn *old, const PGresult *available)
{
	PGresult *rows = sql_rows(old, "SELECT extname, extversion FROM pg_extension ORDER BY 1");
	for (int i = 0; i < PQntuples(rows); i++) {
		const char *name = PQgetvalue(rows, i, 0), *version = NULL;
		for (int a = 0; a < PQntuples(available); a++) {
			if (str_eq(name, PQgetvalue(available, a, 0)))
				version = PQgetvalue(available, a, 1);
		}
		if (version == NULL)
			report(k, "error",
				"extension %s of database %s is not installed for PostgreSQL %d",
				name, PQdb(old), (int)k->j->u.to);
		else if (!str_eq(version, PQgetvalue(rows, i, 1)) &&
			 json_is_true(json_object_get(k->j->request, "leads")))
			report(k, "note", "extension %s of database %s has an update from %s to %s",
				name, PQdb(old), PQgetvalue(rows, i, 1), version);
	}
	PQclear(rows);
}

static void check_databases(struct check *k)
{
	json_auto_t *databases = sql_databases(k->j);
	json_t *name;
	size_t i;
	PGconn *scratch = sql_connect(k->scratch_words, NULL);
	PGresult *available =
		sql_rows(scratch, "SELECT name, default_version FROM pg_available_extensions");
	json_array_foreach(databases, i, name)
	{
		PGconn *old = sql_connect(k->local, json_string_value(name));
		PGresult *size = sql_rows(old, "SELECT sum(pg_total_relation_size(oid))::int8 FROM "
					       "pg_class WHERE oid < 16384 "
					       "AND relkind = 'r' AND relname <> 'pg_largeobject'");
		k->catalog_bytes += strtoll(PQgetvalue(size, 0, 0), NULL, 10);
		PQclear(size);
		check_libraries(k, old, scratch);
		check_extensions(k, old, available);
		PQfinish(old);
	}
	PQclear(available);
	PQfinish(scratch);
}

static void report_restore_errors(struct check *k, const struct buf *output)
{
	struct path expected =
		path_of("ERROR:  role \"%s\" already exists", json_path_str(k->old, "user"));
	for (const char *at = buf_str(output); (at = strstr(at, "ERROR:  ")) != NULL; at++) {
		if (str_starts(at, expected.s))
			continue;
		report(k, "error",
			"the trial restore of the schema failed (--skip-trial leaves it out): "
			"%.600s",
			at);
		return;
	}
}

/* Most of pg_upgrade's time goes into a dump and a restore. Returns an estimate of that time. */
static int64_t try_restore(struct check *k)
{
	const struct job *j = k->j;
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path file = path_of("%s/schema.sql", k->dir.s);
	const char *const dump[] = { "pg_dumpall", "--schema-only", "--no-tablespaces",
		"--no-role-passwords", "--no-subscriptions", "--no-sync", "--no-password",
		"--lock-wait-timeout=60000", "--file", file.s, NULL };
	const char *const restore[] = { "psql", "--no-psqlrc", "--quiet", "--output=/dev/null",
		"--file", file.s, "--host", j->sockets.s, "--port", PRIVATE_PORT, "--dbname",
		"sslmode=disable gssencmode=disable channel_binding=disable", NULL };
	int64_t began_ms = clock_boot_ms();
	sql_export(k->local);
	if (!process_run(j, j->new_bin.s, dump, &output)) {
		report(k, "error", "could not dump the schema (--skip-trial leaves that out): %s",
			output_end(&output));
		return 0;
	}
	sql_export(k->scratch_words);
	if (!process_run(j, j->new_bin.s, restore, &output))
		report(k, "error", "could not run the trial restore: %s", output_end(&output));
	report_restore_errors(k, &output);
	return BINARY_RESTORE_FACTOR * (clock_boot_ms() - began_ms);
}

static int64_t check_with_pg_upgrade(struct check *k)
{
	AUTO(buf) why = BUF_INIT(OUTPUT_MAX);
	int64_t began_ms = clock_boot_ms();
	enum verdict verdict = cluster_check(k->j, k->old, k->scratch.s, &why);
	if (verdict == VERDICT_BAD)
		report(k, "error", "pg_upgrade --check: %s", buf_str(&why));
	else if (verdict == VERDICT_NO_LOGIN)
		report(k, "warning",
			"pg_upgrade --check cannot log in over the Unix socket, so its checks run "
			"only "
			"while writes are paused: %s",
			buf_str(&why));
	return clock_boot_ms() - began_ms;
}

void step_check(struct job *j)
{
	struct check k = { .j = j, .local = json_object_get(j->request, "local") };
	bool leads = json_is_true(json_object_get(j->request, "leads"));
	json_object_set_new(j->response, "findings", k.findings = json_array());
	k.dir = path_of("%s/check", j->work.s);
	k.scratch = path_of("%s/data", k.dir.s);
	programs_need(j);
	json_object_set_new(j->response, "from", json_integer(j->u.from));
	json_object_set_new(j->response, "bin_dir", json_string(j->new_bin.s));
	data_refuse_mounts(j);
	check_exchange(&k);
	check_debian_cluster(&k);
	PGconn *conn = sql_connect(k.local, NULL);
	check_archive(&k, conn);
	check_outside_standbys(&k, conn);
	if (leads) {
		check_slots(&k, conn);
		check_subscriptions(&k, conn);
		check_archiver(&k, conn);
	} else {
		check_access_to_leader(&k);
	}
	PQfinish(conn);
	k.old = cluster_describe(j);
	k.scratch_words = json_pack("{s:s,s:s,s:s,s:s}", "host", j->sockets.s, "port", PRIVATE_PORT,
		"user", json_path_str(k.old, "user"), "dbname", "postgres");
	cluster_create(j, k.old, k.scratch.s, NULL);
	check_config_files(&k);
	int64_t pause_ms = leads ? check_with_pg_upgrade(&k) + STARTS_MS : 0;
	pg_ctl(&k, "start");
	check_databases(&k);
	check_space(&k);
	if (leads && k.errors == 0 && !json_is_true(json_path(j->request, "options.skip_trial")))
		json_object_set_new(
			j->response, "pause_ms", json_integer(pause_ms + try_restore(&k)));
	pg_ctl(&k, "stop");
	json_decref(k.old);
	json_decref(k.scratch_words);
}
