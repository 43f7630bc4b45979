/* The database of create-app, which no other application may enter. It is created closed, and opens
 * in the transaction that takes CONNECT from PUBLIC. So no session gets in between the two, and a
 * later run can tell an interrupted one. See app.h. Part of pgregentctl. */
#include <string.h>

#include "common/config/sections/pooler.h"
#include "common/core/str.h"
#include "ctl/access/login.h"
#include "ctl/commands/create_app/app.h"
#include "ctl/terminal/fail.h"

#define SQL_BYTES 2048

/* Each role may connect to template1, and before PostgreSQL 15 also create functions there. */
static const char intruder_sql[] =
	"SELECT format('%I', rolname) FROM pg_shdepend JOIN pg_database d ON d.oid = dbid"
	" JOIN pg_roles r ON r.oid = refobjid WHERE datname = $1::text::name AND deptype = 'o'"
	" AND refclassid = 'pg_authid'::regclass AND classid <> 'pg_default_acl'::regclass"
	" AND rolcanlogin AND NOT rolsuper AND r.oid <> datdba ORDER BY 1 LIMIT 1";
/* That is the default before PostgreSQL 15, and pg_upgrade carries it over. */
static const char open_schema_sql[] = "SELECT FROM pg_namespace WHERE nspname = 'public'"
				      " AND has_schema_privilege('public', oid, 'CREATE')";

PGresult *app_checked(PGconn *conn, PGresult *result, const char *doing)
{
	ExecStatusType status = PQresultStatus(result);
	if (status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK)
		return result;
	const char *why = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	why = why != NULL ? why : sql_error(conn);
	fail("Could not %s: %.*s\nYou can safely repeat the command.", doing,
		(int)strcspn(why, "\n"), why);
}

static PGresult *query(PGconn *conn, const char *sql, const char *parameter, const char *doing)
{
	struct sql_params params = { .values = &parameter, .count = parameter != NULL };
	return app_checked(conn, sql_run_params(conn, sql, params, SQL_SHORT_MS), doing);
}

static bool has_rows(PGconn *conn, const char *sql, const char *parameter, const char *doing)
{
	PGresult *result = query(conn, sql, parameter, doing);
	bool found = PQntuples(result) > 0;
	PQclear(result);
	return found;
}

static void execute(PGconn *conn, const struct buf *sql, const char *doing)
{
	PQclear(app_checked(conn, sql_run(conn, buf_str(sql), SQL_SHORT_MS), doing));
}

void app_add_name(struct buf *sql, const char *before, const char *name)
{
	buf_adds(sql, before);
	buf_add_quoted(sql, '"', name);
}

/* Finds an ordinary role, other than the database's owner, that owns an object in it. */
static bool find_intruder(PGconn *conn, const char *database, struct buf *out_role)
{
	PGresult *result = query(conn, intruder_sql, database, "look for objects of other roles");
	bool found = PQntuples(result) > 0;
	if (found)
		buf_add_shown(out_role, PQgetvalue(result, 0, 0));
	PQclear(result);
	return found;
}

/* IS_TEMPLATE keeps status from reporting a database that refuses sessions. */
void app_database_create(PGconn *conn, const struct app *app)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	AUTO(buf) intruder = BUF_INIT(SQL_BYTES);
	app_add_name(&sql, "CREATE DATABASE ", app->database);
	app_add_name(&sql, " OWNER ", app->role);
	buf_adds(&sql, " CONNECTION LIMIT 0 IS_TEMPLATE true");
	if (find_intruder(conn, "template1", &intruder)) {
		(void)fprintf(stderr,
			"Note: the database is a copy of template0, because the role %s owns objects in template1.\n",
			buf_str(&intruder));
		buf_adds(&sql, " TEMPLATE template0");
	}
	execute(conn, &sql, "create the database");
}

/* The rules of a cluster that was set up by hand may admit the superuser to one database only. */
static void close_public_schema(struct login *l, const json_t *leader, const struct app *app)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	PGconn *conn = login_open(l, leader, app->database, "pgregentctl", APP_OPTIONS);
	const char *why = sql_error(conn);
	app_add_name(&sql,
		"REVOKE CREATE ON SCHEMA public FROM PUBLIC; ALTER SCHEMA public OWNER TO ",
		app->role);
	if (PQstatus(conn) != CONNECTION_OK)
		(void)fprintf(stderr,
			"Warning: could not log in to the new database: %.*s\nBefore PostgreSQL 15, run this there before you let another role connect: %s\n",
			(int)strcspn(why, "\n"), why, buf_str(&sql));
	else if (has_rows(conn, open_schema_sql, NULL, "look up the schema public"))
		execute(conn, &sql, "give the schema public to the role");
	PQfinish(conn);
}

/* The agent would grant this too, but only in its next cycle. */
static void admit_pooler(
	PGconn *conn, const struct login *l, const struct app *app, struct buf *sql)
{
	AUTO(pooler_settings) pooler = { .section = NULL };
	struct err err = ERR_INIT;
	if (pooler_settings_read(l->tree, &pooler, &err) != ERR_OK || pooler.section == NULL ||
		!has_rows(conn, "SELECT FROM pg_roles WHERE rolname = $1::text::name", pooler.user,
			"look up the pooler's role"))
		return;
	app_add_name(sql, "; GRANT CONNECT ON DATABASE ", app->database);
	app_add_name(sql, " TO ", pooler.user);
}

void app_database_open(PGconn *conn, struct login *l, const json_t *leader, const struct app *app)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	AUTO(buf) intruder = BUF_INIT(SQL_BYTES);
	if (find_intruder(conn, app->database, &intruder))
		fail("The new database stays closed, because it has copied objects of the role %s from template1. "
		     "Run DROP OWNED BY %s in it with pgregentctl psql -d, and repeat the command",
			buf_str(&intruder), buf_str(&intruder));
	close_public_schema(l, leader, app);
	app_add_name(&sql, "REVOKE CONNECT ON DATABASE ", app->database);
	app_add_name(&sql, " FROM PUBLIC; ALTER DATABASE ", app->database);
	buf_adds(&sql, " CONNECTION LIMIT -1 IS_TEMPLATE false");
	admit_pooler(conn, l, app, &sql);
	execute(conn, &sql, "open the database");
}
