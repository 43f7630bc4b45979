/* Whether the new version can take over the databases: their libraries, extensions and schema. Part
 * of pgregent-pgupgrade. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/check.h"
#include "worker/programs/pg_upgrade/owner_code.h"

/* Preserving OIDs and file names takes several more statements for each table and index. */
#define BINARY_RESTORE_FACTOR 2
#define LARGE_OBJECT_SAMPLE   2000
/* pg_dump reads each large object's owner and privileges, and its row in pg_largeobject_metadata.
 */
#define LARGE_OBJECT_FACTOR 2

/* Hundreds of databases often have the same extensions. `uses` has one entry for each distinct
 * first column, with the other columns and the databases that have it. */
static void collect(json_t *uses, PGconn *old, const char *query)
{
	PGresult *rows = sql_rows(old, query);
	for (int i = 0; i < PQntuples(rows); i++) {
		json_t *use = json_object_get(uses, PQgetvalue(rows, i, 0));
		if (use == NULL) {
			use = json_pack("{s:o,s:o,s:[]}", "name",
				json_string_nocheck(PQgetvalue(rows, i, 1)), "version",
				json_string_nocheck(PQgetvalue(rows, i, 2)), "databases");
			json_object_set_new_nocheck(uses, PQgetvalue(rows, i, 0), use);
		}
		json_array_append_new(
			json_object_get(use, "databases"), json_string_nocheck(PQdb(old)));
	}
	PQclear(rows);
}

static struct path users_of(const json_t *use)
{
	const json_t *names = json_object_get(use, "databases");
	const char *first = json_string_value(json_array_get(names, 0));
	return json_array_size(names) == 1
		       ? path_of("database %s", first)
		       : path_of("database %s (and %zu more)", first, json_array_size(names) - 1);
}

static void check_library(struct check *k, PGconn *scratch, const char *load, const json_t *use)
{
	PGresult *res = sql_run(scratch, load, WAIT_FOREVER);
	if (PQresultStatus(res) != PGRES_COMMAND_OK)
		report(k, LEVEL_ERROR, "%s needs a library that PostgreSQL %d lacks: %s",
			users_of(use).s, (int)k->j->u.to, PQerrorMessage(scratch));
	PQclear(res);
}

static void check_extension(struct check *k, PGconn *scratch, const json_t *use)
{
	const char *const args[] = { json_path_str(use, "name"), json_path_str(use, "version") };
	PGresult *rows = sql_run_params(scratch,
		"SELECT default_version, EXISTS (SELECT FROM pg_extension_update_paths(name) WHERE "
		"source = $2 AND target = default_version AND path IS NOT NULL) "
		"FROM pg_available_extensions WHERE name = $1",
		(struct sql_params){ .values = args, .count = 2 }, WAIT_FOREVER);
	if (PQresultStatus(rows) != PGRES_TUPLES_OK)
		fail("could not read the extensions of PostgreSQL %d: %s", (int)k->j->u.to,
			PQerrorMessage(scratch));
	const char *version = PQntuples(rows) > 0 ? PQgetvalue(rows, 0, 0) : NULL;
	bool differs = version != NULL && k->leads && !str_eq(version, args[1]);
	if (version == NULL)
		report(k, LEVEL_ERROR, "extension %s of %s is not installed for PostgreSQL %d",
			args[0], users_of(use).s, (int)k->j->u.to);
	else if (differs && str_eq(PQgetvalue(rows, 0, 1), "t"))
		report(k, LEVEL_NOTE, "extension %s of %s has an update from %s to %s", args[0],
			users_of(use).s, args[1], version);
	else if (differs)
		report(k, LEVEL_WARNING,
			"extension %s of %s has no update path from %s to %s: after the upgrade, drop it and create it again, as its manual describes",
			args[0], users_of(use).s, args[1], version);
	PQclear(rows);
}

void check_databases(struct check *k)
{
	json_auto_t *databases = sql_databases(k->j);
	json_auto_t *libraries = json_object(), *extensions = json_object();
	json_t *entry;
	const char *key;
	size_t i;
	json_array_foreach(databases, i, entry)
	{
		PGconn *old = sql_connect(k->local, json_string_value(entry));
		k->catalog_bytes += sql_number(old,
			"SELECT sum(pg_total_relation_size(oid))::int8 FROM pg_class WHERE oid < "
			"16384 AND relkind = 'r' AND relname <> 'pg_largeobject'");
		if (k->leads)
			k->large_objects +=
				sql_number(old, "SELECT count(*) FROM pg_largeobject_metadata");
		collect(libraries, old,
			"SELECT DISTINCT format('LOAD %L', probin), '', '' FROM pg_proc "
			"WHERE prolang = 13 AND probin IS NOT NULL AND oid >= 16384 ORDER BY 1");
		collect(extensions, old,
			"SELECT format('%I %L', extname, extversion), extname, extversion "
			"FROM pg_extension ORDER BY 1");
		PQfinish(old);
	}
	PGconn *scratch = sql_connect(k->scratch_words, NULL);
	json_object_foreach(libraries, key, entry)
	{
		check_library(k, scratch, key, entry);
	}
	json_object_foreach(extensions, key, entry)
	{
		check_extension(k, scratch, entry);
	}
	PQfinish(scratch);
}

static bool report_owner_code(struct check *k, const struct owner_code *code)
{
	const char *sentence;
	json_t *unused;
	if (json_object_size(code->found) > 0)
		report(k, LEVEL_ERROR,
			"the upgrade would give code of ordinary roles the rights of a superuser. " OWNER_CODE_ADVICE);
	json_object_foreach(code->found, sentence, unused)
	{
		report(k, LEVEL_ERROR, "%s", sentence);
	}
	return json_object_size(code->found) > 0;
}

void check_owner_code(struct check *k)
{
	struct owner_code code = owner_code_of_server(k->local);
	if (!report_owner_code(k, &code) && code.in_statistics && k->j->u.to >= 18)
		report(k, LEVEL_WARNING,
			"the planner statistics will be collected again instead of copied: the copy would run an ordinary role's domain constraint as a superuser");
	json_decref(code.found);
}

/* ---- the trial restore ---- */

static void report_restore_errors(struct check *k, const struct buf *output)
{
	struct path expected =
		path_of("ERROR:  role \"%s\" already exists", json_path_str(k->old, "user"));
	for (const char *at = buf_str(output); (at = strstr(at, "ERROR:  ")) != NULL; at++) {
		if (str_starts(at, expected.s))
			continue;
		report(k, LEVEL_ERROR,
			"the trial restore of the schema failed (--skip-trial leaves it out): %.600s",
			at);
		return;
	}
}

/* pg_dump locks every table of a database. If that filled the lock table of the running server,
 * the statements of its clients would fail too. */
static bool dump_has_locks(struct check *k)
{
	int64_t tables = json_path_int(k->old, "most_tables");
	int64_t sessions = json_path_int(k->old, "sessions");
	int64_t each =
		strtoll(json_path_str(k->old, "settings.max_locks_per_transaction"), NULL, 10);
	int64_t wanted = tables + tables / 3;
	if (wanted <= sessions * each)
		return true;
	report(k, LEVEL_WARNING,
		"the schema is not restored on trial, and the pause is not predicted: a dump of %lld tables would use up the locks of the running server. "
		"The upgrade itself has enough locks. For a trial, raise max_locks_per_transaction to %lld and restart",
		(long long)tables, (long long)(wanted / sessions + 1));
	return false;
}

/* A dump of the schema leaves out large objects, but pg_upgrade creates each of them again. */
static int64_t time_large_objects(struct check *k)
{
	int64_t sample =
		k->large_objects < LARGE_OBJECT_SAMPLE ? k->large_objects : LARGE_OBJECT_SAMPLE;
	if (sample == 0)
		return 0;
	PGconn *scratch = sql_connect(k->scratch_words, NULL);
	int64_t began_ms = clock_boot_ms();
	for (int64_t i = 0; i < sample; i++) {
		int64_t oid = sql_number(scratch, "SELECT lo_create(0)");
		struct path alter =
			path_of("ALTER LARGE OBJECT %lld OWNER TO CURRENT_USER", (long long)oid);
		PQclear(sql_run(scratch, alter.s, WAIT_FOREVER));
	}
	PQfinish(scratch);
	return LARGE_OBJECT_FACTOR * (clock_boot_ms() - began_ms) * k->large_objects / sample;
}

/* pg_upgrade keeps an extension's objects as they are, but the trial has to create the new version.
 * That may insist on another schema, as pg_cron 1.6 does, or require a further extension.
 * With CASCADE, PostgreSQL goes along with both. */
static void add_cascade(const char *from, const char *to)
{
	FILE *in = fopen(from, "re"), *out = fopen(to, "we");
	AUTO_FREE char *line = NULL;
	size_t size = 0;
	if (in == NULL || out == NULL)
		fail("could not copy %s: %m", from);
	for (ssize_t n; (n = getline(&line, &size, in)) > 0;) {
		bool creates = str_starts(line, "CREATE EXTENSION IF NOT EXISTS ") &&
			       strstr(line, " WITH SCHEMA ") != NULL && str_eq(line + n - 2, ";\n");
		fwrite(line, 1, (size_t)(creates ? n - 2 : n), out);
		fputs(creates ? " CASCADE;\n" : "", out);
	}
	if (!feof(in) || ferror(out) || fclose(out) != 0)
		fail("could not copy %s: %m", from);
	fclose(in);
}

/* Dumps with the given command, and restores into that database of the scratch cluster. */
static bool copy_schema(
	struct check *k, const char *const *dump, const char *from, const char *into)
{
	const struct job *j = k->j;
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path dumped = path_of("%s/dump.sql", k->dir.s);
	struct path file = path_of("%s/schema.sql", k->dir.s);
	const char *const common[] = { "--no-tablespaces", "--no-subscriptions", "--no-sync",
		"--no-password", "--lock-wait-timeout=60000", "--file", dumped.s, NULL };
	const char *const restore[] = { "psql", "--no-psqlrc", "--quiet", "--output=/dev/null",
		"--file", file.s, "--host", j->sockets.s, "--port", PRIVATE_PORT, "--dbname",
		"sslmode=disable gssencmode=disable channel_binding=disable", NULL };
	size_t count = 0;
	while (dump[count] != NULL)
		count++;
	AUTO_FREE const char **argv = process_arguments(dump, count, common);
	sql_export(k->local);
	if (setenv("PGDATABASE", from, 1) < 0)
		fail("could not set PGDATABASE: %m");
	if (!process_run(j, j->new_bin.s, argv, &output)) {
		report(k, LEVEL_ERROR,
			"could not dump the schema, as pg_upgrade will have to: %.700s",
			output_cause(&output));
		return false;
	}
	add_cascade(dumped.s, file.s);
	sql_export(k->scratch_words);
	if (setenv("PGDATABASE", into, 1) < 0)
		fail("could not set PGDATABASE: %m");
	if (!process_run(j, j->new_bin.s, restore, &output))
		report(k, LEVEL_ERROR, "could not run the trial restore: %s", output_end(&output));
	report_restore_errors(k, &output);
	return k->findings.errors == 0;
}

/* The dump has the snapshot of a search, so it lacks what an owner creates after that. */
static bool copy_database(struct check *k, const char *name)
{
	bool exists = str_eq(name, "postgres") || str_eq(name, "template1");
	json_auto_t *found = json_object();
	struct owner_code code = { .found = found };
	PGconn *conn = sql_connect(k->local, name);
	PGresult *rows = sql_rows(
		conn, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT pg_export_snapshot()");
	const char *const dump[] = { "pg_dump", "--schema-only", "--snapshot",
		PQgetvalue(rows, 0, 0), exists ? NULL : "--create", NULL };
	owner_code_find(conn, &code);
	bool copied = !report_owner_code(k, &code) &&
		      copy_schema(k, dump, name, exists ? name : "postgres");
	PQclear(rows);
	PQfinish(conn);
	return copied;
}

int64_t check_restore(struct check *k)
{
	const char *const roles[] = { "pg_dumpall", "--globals-only", "--no-role-passwords", NULL };
	json_auto_t *databases = sql_databases(k->j);
	json_t *name;
	size_t i;
	if (!dump_has_locks(k))
		return 0;
	int64_t large_objects_ms = time_large_objects(k), began_ms = clock_boot_ms();
	if (!copy_schema(k, roles, "postgres", "postgres"))
		return 0;
	json_array_foreach(databases, i, name)
	{
		if (!copy_database(k, json_string_value(name)))
			return 0;
	}
	return BINARY_RESTORE_FACTOR * (clock_boot_ms() - began_ms) + large_objects_ms;
}
