/* What pg_upgrade leaves to do on the running new version: planner statistics, and the updates of
 * extensions. Part of pgregent-pgupgrade. */
#include <stdlib.h>
#include <string.h>

#include "worker/programs/pg_upgrade/upgrade.h"

static void update_extensions(const struct job *j, const char *database, struct buf *failed)
{
	PGconn *conn = sql_connect(json_object_get(j->request, "local"), database);
	/* A statement that waits for a lock would make the application's statements wait too. */
	PGresult *rows = sql_rows(conn,
		"SET lock_timeout = '2s'; SELECT format('ALTER EXTENSION %I UPDATE', name) "
		"FROM pg_available_extensions WHERE installed_version <> default_version");
	for (int i = 0; i < PQntuples(rows); i++) {
		PGresult *res = PQexec(conn, PQgetvalue(rows, i, 0));
		if (PQresultStatus(res) != PGRES_COMMAND_OK)
			buf_addf(failed, "%s in database %s: %s", PQgetvalue(rows, i, 0), database,
				PQerrorMessage(conn));
		PQclear(res);
	}
	PQclear(rows);
	PQfinish(conn);
}

/* From 18 on pg_upgrade keeps most statistics, which the first stage would replace with worse. */
void step_analyze(struct job *j)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	AUTO(buf) failed = BUF_INIT(OUTPUT_MAX);
	const char *const argv[] = { "vacuumdb", "--all", "--analyze-in-stages", "--no-password",
		j->u.to >= 18 ? "--missing-stats-only" : NULL, NULL };
	json_t *name;
	size_t i;
	if (!programs_find(j, j->u.to, &j->new_bin))
		fail("could not find the programs of PostgreSQL %d", (int)j->u.to);
	sql_export(json_object_get(j->request, "local"));
	/* ANALYZE may take as long as its tables need, but does not wait for a lock for ever. */
	if (setenv("PGOPTIONS", "-c statement_timeout=0 -c lock_timeout=30s", 1) < 0)
		fail("could not set PGOPTIONS: %m");
	/* A restart or crash of the server ends this connection too, unlike an error of ANALYZE. */
	PGconn *idle = sql_try_connect(json_object_get(j->request, "local"), NULL);
	if (!process_run(j, j->new_bin.s, argv, &output))
		buf_addf(&failed, "vacuumdb --all --analyze-in-stages: %s", output_end(&output));
	PQclear(PQexec(idle, "SELECT 1"));
	if (failed.len > 0 && PQstatus(idle) != CONNECTION_OK)
		fail_for_now("%s", buf_str(&failed));
	PQfinish(idle);
	json_auto_t *databases = j->u.keep_extensions ? NULL : sql_databases(j);
	json_array_foreach(databases, i, name)
	{
		update_extensions(j, json_string_value(name), &failed);
	}
	if (failed.len > 0)
		fail("%s", buf_str(&failed));
}
