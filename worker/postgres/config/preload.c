/* See preload.h. */
#include "worker/postgres/config/preload.h"

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/model/commit_module.h"
#include "common/status/server_version.h"
#include "worker/postgres/operations/lifecycle/control.h"

#define BUSY_MS 10
#define SQL_MS	3000

/* A restart brings what the files say, and the library $1. Where libraries are looked for
 * elsewhere, too, nothing is said. */
static const char missing_sql[] =
	"WITH f AS (SELECT setting FROM pg_catalog.pg_file_settings"
	" WHERE name = 'shared_preload_libraries' ORDER BY seqno DESC LIMIT 1),"
	" l AS (SELECT pg_catalog.btrim(x, ' \"') AS name FROM f,"
	" pg_catalog.unnest(pg_catalog.string_to_array(f.setting, ',')) x UNION SELECT $1::text),"
	" p AS (SELECT l.name, CASE WHEN l.name LIKE '%/%'"
	" THEN pg_catalog.replace(l.name, '$libdir', c.setting)"
	" ELSE c.setting || '/' || l.name END AS path"
	" FROM l, pg_catalog.pg_config c WHERE c.name = 'PKGLIBDIR' AND l.name <> '')"
	" SELECT pg_catalog.string_agg(name, ', ') FROM p"
	" WHERE pg_catalog.current_setting('dynamic_library_path') = '$libdir'"
	" AND pg_catalog.pg_stat_file(path, true) IS NULL"
	" AND pg_catalog.pg_stat_file(path || '.so', true) IS NULL";

/* A rule that can never match has an error too, but also a type. pg_file_settings reports a valid
 * value that needs a restart as an error. */
static const char invalid_sql[] =
	"SELECT 'pg_hba.conf line ' || line_number FROM pg_catalog.pg_hba_file_rules WHERE type IS "
	"NULL"
	" UNION ALL SELECT sourcefile || ' line ' || sourceline FROM pg_catalog.pg_file_settings f"
	" WHERE error IS NOT NULL AND sourcefile IS NOT NULL AND NOT EXISTS (SELECT"
	" FROM pg_catalog.pg_settings s WHERE s.context = 'postmaster'"
	" AND pg_catalog.lower(s.name) = pg_catalog.lower(f.name)) LIMIT 1";

/* From the output of postgres --version; 0 = not known. */
static int installed_major(const struct co *co)
{
	return co->ok ? server_version_of_output(buf_str(&co->data)) / 10000 : 0;
}

static void ask_missing(struct co *co, struct pgctx *p)
{
	const char *const added[] = { render_loads_commit_module(p) ? COMMIT_MODULE : "" };
	co_sql(co, &p->sql, missing_sql, added, 1, SQL_MS);
}

void seq_preload_step(struct co *co)
{
	struct seq_preload *s = (struct seq_preload *)co;
	CO_BEGIN(co);
	control_ask_version(co, s->p, "postgres");
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (s->p->major != 0 && installed_major(co) != 0 && installed_major(co) != s->p->major)
		CO_RETURN(co, false,
			"the program postgres is version %d and the data is of version %d, PostgreSQL would not start",
			installed_major(co), s->p->major);
	/* The worker's own statements use this connection too, and would make the checks fail. */
	s->until_ms = clock_boot_ms() + SQL_MS;
	while (pgc_busy(&s->p->sql) && clock_boot_ms() < s->until_ms && !co->cancelled) {
		co_sleep(co, BUSY_MS);
		CO_WAIT(co);
	}
	pgctx_params_local(s->p, &s->p->sql, "3000");
	ask_missing(co, s->p);
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (!co->ok)
		log_info("could not check shared_preload_libraries: %s", co->note);
	else if (PQntuples(co->res) == 1 && !PQgetisnull(co->res, 0, 0))
		CO_RETURN(co, false,
			"shared_preload_libraries: no library \"%s\" on this node, PostgreSQL would not start",
			PQgetvalue(co->res, 0, 0));
	if (!co->ok)
		CO_RETURN(co, true, "not checked");
	co_sql(co, &s->p->sql, invalid_sql, NULL, 0, SQL_MS);
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (co->ok && PQntuples(co->res) == 1)
		CO_RETURN(co, false,
			"%s has an error, PostgreSQL would not start: correct it, and run pgregentctl reload",
			PQgetvalue(co->res, 0, 0));
	s->tls = (struct seq_tls_files){ .conn = &s->p->sql };
	co_call(co, &s->tls.co, seq_tls_files_step);
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (!co->ok)
		CO_RETURN(co, false, "%s, PostgreSQL would not start", co->note);
	CO_END(co);
}
