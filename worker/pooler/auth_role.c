/* The primary creates the role with which PgBouncer looks up passwords, and the one function that
 * this role may call. PgBouncer calls it in the database that the client names, so each database
 * gets it; a new one inherits it from template1. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/pooler/parts.h"
#include "worker/postgres/client/sql_text.h"
#include "worker/postgres/client/state_query.h"

#define STATEMENT_MS 10000
#define RETRY_MS     1000
#define SQL_BYTES    8192
/* No synchronous standby may be there yet, and a database may be read-only by default or set
 * another role. */
#define BEGIN_SQL                                                                                  \
	"BEGIN READ WRITE; SET LOCAL synchronous_commit = local; SET LOCAL lock_timeout = 2000; "  \
	"SET LOCAL ROLE NONE; DO "

struct auth_role {
	struct co co;
	struct pooler *pooler;
	struct pgc catalog, database;
	uint64_t generation; /* of the postmaster that the following is about */
	unsigned serial, pass_serial;
	bool role_made, role_enabled;
	json_t *installed; /* an object with the OIDs of databases as keys */
	PGresult *databases;
	int row;
	int64_t next_ms;
	char failure[400], pass_failure[400];
};

static const char databases_sql[] =
	"SELECT oid, datname, has_database_privilege($1::name, oid, 'CONNECT') FROM pg_database"
	" WHERE datallowconn AND datconnlimit <> -2";

static void run_block(struct auth_role *a, struct pgc *conn, const struct buf *block)
{
	AUTO(buf) sql = BUF_INIT(2 * SQL_BYTES);
	buf_adds(&sql, BEGIN_SQL);
	sql_add_literal(&sql, buf_str(block));
	buf_adds(&sql, "; COMMIT");
	if (block->failed || sql.failed)
		co_wake(&a->co, co_ticket(&a->co), false, "out of memory");
	else
		co_sql(&a->co, conn, buf_str(&sql), NULL, 0, STATEMENT_MS);
}

static void declare_role(const struct auth_role *a, struct buf *block)
{
	buf_adds(block, "DECLARE r name := ");
	sql_add_literal(block, a->pooler->set.user);
	buf_adds(block, "; ");
}

/* The role can log in only when the function exists, because its first login opens the ports. */
static void make_role(struct auth_role *a)
{
	AUTO(buf) block = BUF_INIT(SQL_BYTES);
	declare_role(a, &block);
	buf_adds(&block,
		"BEGIN IF EXISTS (SELECT FROM pg_roles WHERE rolname = r AND (rolsuper OR"
		" rolreplication)) THEN RAISE 'the role % is a superuser or a replication role', r;"
		" ELSIF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = r) THEN"
		" EXECUTE format('CREATE ROLE %I NOLOGIN', r); END IF; END");
	run_block(a, &a->catalog, &block);
}

/* The role's own search_path takes precedence over one that the owner of a database sets. */
static void enable_role(struct auth_role *a)
{
	AUTO(buf) block = BUF_INIT(SQL_BYTES);
	declare_role(a, &block);
	buf_adds(&block, "BEGIN EXECUTE format('ALTER ROLE %I SET search_path = pg_catalog', r);"
			 " EXECUTE format('ALTER ROLE %I LOGIN PASSWORD %L', r, ");
	if (a->pooler->set.by_certificate)
		buf_adds(&block, "NULL::text");
	else
		sql_add_literal(&block, a->pooler->set.password);
	buf_adds(&block, "); END");
	run_block(a, &a->catalog, &block);
}

/* Nothing is written where all is in place, which is the rule after a promotion. The function shows
 * password hashes, so grants that come from ALTER DEFAULT PRIVILEGES are revoked. */
static void install_function(struct auth_role *a)
{
	AUTO(buf) block = BUF_INIT(SQL_BYTES);
	declare_role(a, &block);
	buf_addf(&block,
		"other text;"
		" body text := 'SELECT rolname, CASE WHEN rolvaliduntil < now() THEN NULL ELSE"
		" rolpassword END FROM pg_authid WHERE rolname = $1::name AND rolcanlogin%s';"
		" BEGIN IF NOT has_database_privilege(r, current_database(), 'CONNECT') THEN"
		" EXECUTE format('GRANT CONNECT ON DATABASE %%I TO %%I', current_database(), r); "
		"END IF;"
		" IF EXISTS (SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace"
		" WHERE p.oid = to_regprocedure('" AUTH_FUNCTION "(text)') AND prosrc = body"
		" AND pg_get_userbyid(proowner) = current_user AND nspowner = proowner"
		" AND has_schema_privilege(r, n.oid, 'USAGE')"
		" AND has_function_privilege(r, p.oid, 'EXECUTE')"
		" AND NOT EXISTS (SELECT FROM aclexplode(proacl) WHERE grantee <> proowner"
		" AND pg_get_userbyid(grantee) <> r)"
		" AND NOT has_function_privilege('public', p.oid, 'EXECUTE')) THEN RETURN; END IF;"
		" SET LOCAL client_min_messages = warning;"
		" CREATE SCHEMA IF NOT EXISTS pgregent; ALTER SCHEMA pgregent OWNER TO "
		"CURRENT_USER;"
		" DROP FUNCTION IF EXISTS " AUTH_FUNCTION "(text);"
		" EXECUTE format('CREATE FUNCTION " AUTH_FUNCTION "(text, OUT username name,"
		" OUT password text) RETURNS SETOF record LANGUAGE sql STABLE SECURITY DEFINER"
		" SET search_path = pg_catalog, pg_temp AS %%L', body);"
		" REVOKE ALL ON FUNCTION " AUTH_FUNCTION "(text) FROM PUBLIC;"
		" FOR other IN SELECT grantee::regrole FROM pg_proc p, aclexplode(proacl)"
		" WHERE p.oid = to_regprocedure('" AUTH_FUNCTION "(text)') AND grantee <> proowner"
		" LOOP EXECUTE 'REVOKE ALL ON FUNCTION " AUTH_FUNCTION "(text) FROM ' || other;"
		" END LOOP;"
		" EXECUTE format('GRANT USAGE ON SCHEMA pgregent TO %%I', r);"
		" EXECUTE format('GRANT EXECUTE ON FUNCTION " AUTH_FUNCTION
		"(text) TO %%I', r); END",
		a->pooler->set.allow_superusers ? "" : " AND NOT rolsuper AND NOT rolreplication");
	run_block(a, &a->database, &block);
}

static bool needs_function(struct auth_role *a)
{
	return (json_object_get(a->installed, PQgetvalue(a->databases, a->row, 0)) == NULL ||
		       !str_eq(PQgetvalue(a->databases, a->row, 2), "t")) &&
	       pgctx_params_local_in(
		       a->pooler->pg, &a->database, PQgetvalue(a->databases, a->row, 1));
}

/* One database that cannot take the function must not keep the others from getting it. */
static void take_result(struct auth_role *a)
{
	char text[sizeof(a->pass_failure) + sizeof(a->co.note)];
	pgc_close(&a->database);
	if (a->co.ok) {
		json_object_set_new(a->installed, PQgetvalue(a->databases, a->row, 0), json_true());
		return;
	}
	snprintf(text, sizeof(text), "in the database %s: %s", PQgetvalue(a->databases, a->row, 1),
		a->co.note);
	utf8_copy(a->pass_failure, sizeof(a->pass_failure), text);
}

/* The section may be removed while a statement runs. */
static bool pass_holds(struct auth_role *a)
{
	if (!a->co.ok)
		utf8_copy(a->pass_failure, sizeof(a->pass_failure), a->co.note);
	return a->co.ok && a->pass_serial == a->serial;
}

static void pass_step(struct co *co)
{
	struct auth_role *a = (struct auth_role *)co;
	CO_BEGIN(co);
	pgctx_params_secret(a->pooler->pg, &a->catalog);
	if (!a->role_made) {
		make_role(a);
		CO_WAIT(co);
		if (!pass_holds(a))
			CO_RETURN(co, false, "no role");
		a->role_made = true;
	}
	co_sql(co, &a->catalog, databases_sql, &a->pooler->set.user, 1, STATEMENT_MS);
	CO_WAIT(co);
	if (!pass_holds(a))
		CO_RETURN(co, false, "no list of databases");
	a->databases = co_take_rows(co);
	for (a->row = 0; a->row < PQntuples(a->databases); a->row++) {
		if (!needs_function(a))
			continue;
		install_function(a);
		CO_WAIT(co);
		take_result(a);
		if (a->pass_serial != a->serial)
			CO_RETURN(co, false, "the settings have changed");
	}
	if (!a->role_enabled) {
		enable_role(a);
		CO_WAIT(co);
		if (!pass_holds(a))
			CO_RETURN(co, false, "no login");
		a->role_enabled = true;
	}
	CO_END(co);
}

static void start_over(struct auth_role *a)
{
	a->role_made = a->role_enabled = false;
	json_object_clear(a->installed);
}

static void on_pass_done(struct co *co, void *arg)
{
	struct auth_role *a = arg;
	PQclear(a->databases);
	a->databases = NULL;
	memcpy(a->failure, a->pass_failure, sizeof(a->failure));
	if (a->pass_serial == a->serial)
		a->next_ms = clock_boot_ms() +
			     (co->result_ok ? a->pooler->g->set.loop_wait_ms : RETRY_MS);
	if (co->result_ok)
		return;
	/* The connection may be in a failed transaction, and somebody may have dropped the role. */
	pgc_close(&a->catalog);
	start_over(a);
}

static struct auth_role *auth_role_of(struct pooler *pl)
{
	if (pl->auth_role == NULL && (pl->auth_role = calloc(1, sizeof(*pl->auth_role))) != NULL) {
		pl->auth_role->pooler = pl;
		pl->auth_role->installed = json_object();
		pgc_init(&pl->auth_role->catalog, &pl->g->loop, "pooler");
		pgc_init(&pl->auth_role->database, &pl->g->loop, "pooler");
	}
	return pl->auth_role;
}

void auth_role_follow(struct pooler *pl)
{
	const struct pgctx *pg = pl->pg;
	const struct pg_sql *facts = &pg->probe->facts;
	struct auth_role *a = auth_role_of(pl);
	if (a == NULL || co_busy(&a->co))
		return;
	if (pl->set.section == NULL || pg->role != PG_ROLE_PRIMARY ||
		pg->state != PG_STATE_RUNNING || pg->bootstrapping || !facts->valid ||
		facts->in_recovery) {
		a->failure[0] = '\0';
		if (a->catalog.state != PGC_CLOSED)
			pgc_close(&a->catalog);
		return;
	}
	if (a->generation != pg->h->pg.generation || a->pass_serial != a->serial)
		start_over(a);
	else if (clock_boot_ms() < a->next_ms)
		return;
	a->generation = pg->h->pg.generation;
	a->pass_serial = a->serial;
	a->pass_failure[0] = '\0';
	co_start(&a->co, pg->h, pass_step, on_pass_done, a);
}

void auth_role_forget(struct pooler *pl)
{
	if (pl->auth_role != NULL)
		pl->auth_role->serial++;
}

const char *auth_role_failure(const struct pooler *pl)
{
	return pl->auth_role != NULL ? pl->auth_role->failure : "";
}
