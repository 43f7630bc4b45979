/* See citus_bootstrap.h. */
#include "worker/postgres/operations/clone/citus_bootstrap.h"

#include "common/core/str.h"
#include "worker/postgres/client/sql_text.h"

#define STATEMENT_MS	   300000
#define DUPLICATE_DATABASE "42P04"

/* No standby exists yet that could acknowledge a commit. */
static const char options[] = " -c synchronous_commit=local";

static void run(struct co *co, struct pgctx *p, const char *database, const struct buf *sql)
{
	pgctx_params_database(p, &p->sql, database, options);
	if (sql->failed)
		co_wake(co, co_ticket(co), false, "the statement is too long");
	else
		co_sql(co, &p->sql, buf_str(sql), NULL, 0, STATEMENT_MS);
}

static void create_database(struct co *co, struct pgctx *p)
{
	AUTO(buf) sql = BUF_INIT(LIMIT_CONNINFO);
	buf_adds(&sql, "CREATE DATABASE ");
	sql_add_ident(&sql, p->set->citus_database);
	run(co, p, p->database, &sql);
}

/* As words of a connection string. */
static void add_login(const struct pgctx *p, struct buf *out)
{
	static const char *const keys[] = { "password", "sslcert", "sslkey" };
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		const char *value = pgctx_auth(p, "superuser", keys[i]);
		if (value == NULL)
			continue;
		buf_addf(out, "%s%s='", out->len > 0 ? " " : "", keys[i]);
		for (const char *c = value; *c != '\0'; c++)
			buf_addf(out, *c == '\'' || *c == '\\' ? "\\%c" : "%c", *c);
		buf_adds(out, "'");
	}
}

/* The data of a custom bootstrap may have the login of another cluster. */
static void store_login(struct co *co, struct pgctx *p)
{
	AUTO(buf) login = BUF_INIT(LIMIT_CONNINFO * 2);
	AUTO(buf) sql = BUF_INIT(LIMIT_CONNINFO * 5);
	add_login(p, &login);
	if (login.len == 0 && !login.failed) {
		co_wake(co, co_ticket(co), true, "");
		return;
	}
	buf_adds(&sql, "DELETE FROM pg_catalog.pg_dist_authinfo"
		       " WHERE nodeid = 0 AND rolename = current_user;"
		       " INSERT INTO pg_catalog.pg_dist_authinfo VALUES (0, current_user, ");
	sql_add_literal(&sql, buf_str(&login));
	buf_adds(&sql, ")");
	sql.failed |= login.failed;
	run(co, p, p->set->citus_database, &sql);
}

void seq_citus_bootstrap_step(struct co *co)
{
	struct pgctx *p = ((struct seq_citus_bootstrap *)co)->p;
	CO_BEGIN(co);
	if (!str_eq(p->set->citus_database, p->database)) {
		create_database(co, p);
		CO_WAIT(co);
		if (!co->ok && !str_eq(co->sqlstate, DUPLICATE_DATABASE))
			CO_RETURN(co, false, "could not create the database %s: %s",
				p->set->citus_database, co->note);
	}
	pgctx_params_database(p, &p->sql, p->set->citus_database, options);
	co_sql(co, &p->sql, "CREATE EXTENSION IF NOT EXISTS citus", NULL, 0, STATEMENT_MS);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not create the extension citus: %s", co->note);
	store_login(co, p);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not write pg_dist_authinfo: %s", co->note);
	/* The first base backup would wait for minutes until a spread checkpoint has written all
	 * this. */
	co_sql(co, &p->sql, "CHECKPOINT", NULL, 0, STATEMENT_MS);
	CO_WAIT(co);
	pgc_close(&p->sql);
	CO_END(co);
}
