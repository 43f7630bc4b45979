/* create-app: a role with a password, its database, and its connection strings. Each step can be
 * repeated. The role's comment tells a later run that the role is ours, and whether its password
 * was ever printed. Part of pgregentctl. */
#include <stdlib.h>
#include <string.h>

#include "common/config/connection.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/explain/connect.h"
#include "ctl/explain/text.h"
#include "ctl/groups.h"
#include "ctl/operations.h"
#include "ctl/sql/app.h"

#define NAME_BYTES_MAX 63
#define SQL_BYTES      2048
#define CA_BYTES       (1024 * 1024)
#define MARK	       "created by pgregentctl create-app"
#define MARK_UNSHOWN   MARK ", which has not finished"
#define OPTIONS                                                                                    \
	"-c search_path=pg_catalog -c role=none -c statement_timeout=0 -c lock_timeout=0"          \
	" -c client_encoding=UTF8 -c client_min_messages=error"

/* Two runs take turns. That includes a killed run, whose last statement the server still executes.
 */
static const char lock_sql[] = "SELECT pg_advisory_lock(hashtext('" MARK "'))";
/* The session is idle while the replicas and the poolers are awaited. */
static const char patient_sql[] = "SELECT set_config(name, '0', false) FROM pg_settings"
				  " WHERE name IN ('idle_session_timeout', 'transaction_timeout')";
/* Only the SCRAM verifier is sent. These settings keep that out of logs and statistics too. */
static const char quiet_sql[] =
	"SELECT set_config(name, quiet, false) FROM (VALUES ('log_statement', 'none'),"
	" ('log_min_error_statement', 'panic'), ('log_min_duration_statement', '-1'),"
	" ('log_min_duration_sample', '-1'), ('log_transaction_sample_rate', '0'),"
	" ('pg_stat_statements.track', 'none'), ('pgaudit.log', 'none'),"
	" ('track_activities', 'off')) AS v (name, quiet) JOIN pg_settings USING (name)";
static const char state_sql[] =
	"SELECT pg_is_in_recovery(), $1::text::name::text = $1 AND $2::text::name::text = $2,"
	" (SELECT coalesce(shobj_description(oid, 'pg_authid'), '') FROM pg_roles"
	" WHERE rolname = $1::text::name), (SELECT pg_get_userbyid(datdba) FROM pg_database"
	" WHERE datname = $2::text::name)";

struct run {
	struct app app;
	PGconn *conn;
	char password[PASSWORD_CHARS + 1];
	bool creates_role, creates_database, sets_password;
};

static void check_name(const char *what, const char *name)
{
	json_auto_t *as_utf8 = json_string(name);
	AUTO(buf) shown = BUF_INIT(LIMIT_CONFIG_FILE);
	buf_add_shown(&shown, name);
	if (name[0] == '\0' || strlen(name) > NAME_BYTES_MAX || !str_is_one_line(name) ||
		as_utf8 == NULL)
		fail_usage("Invalid %s name \"%.200s\": 1 to %d bytes of UTF-8 without control "
			   "characters are allowed.",
			what, buf_str(&shown), NAME_BYTES_MAX);
	if (str_eq(name, "pgbouncer") || str_starts(name, "pgregent_"))
		fail_usage("Invalid %s name \"%s\": pgbouncer and names that begin with pgregent_ "
			   "are reserved.",
			what, name);
}

static PGresult *checked(const struct run *r, PGresult *result, const char *doing)
{
	ExecStatusType status = PQresultStatus(result);
	if (status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK)
		return result;
	const char *why = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	why = why != NULL ? why : sql_error(r->conn);
	fail("Could not %s: %.*s\nYou can safely repeat the command.", doing,
		(int)strcspn(why, "\n"), why);
}

static void execute(const struct run *r, const char *sql, const char *doing)
{
	PQclear(checked(r, sql_run(r->conn, sql, SQL_SHORT_MS), doing));
}

static void add_name(struct buf *sql, const char *before, const char *name)
{
	buf_adds(sql, before);
	buf_add_quoted(sql, '"', name);
}

static void add_mark(const struct run *r, struct buf *sql, const char *mark)
{
	add_name(sql, "COMMENT ON ROLE ", r->app.role);
	buf_addf(sql, " IS '%s'", mark);
}

/* Every refusal comes from here, before the first change. */
static void plan(struct run *r, bool new_password)
{
	const char *const names[] = { r->app.role, r->app.database };
	execute(r, patient_sql, "prepare the session");
	execute(r, lock_sql, "wait for another create-app");
	PGresult *state = checked(r,
		sql_run_params(r->conn, state_sql,
			(struct sql_params){ .values = names, .count = 2 }, SQL_SHORT_MS),
		"look up the role and the database");
	const char *mark = PQgetvalue(state, 0, 2), *owner = PQgetvalue(state, 0, 3);
	r->creates_role = PQgetisnull(state, 0, 2);
	r->creates_database = PQgetisnull(state, 0, 3);
	r->sets_password = new_password || !str_eq(mark, MARK);
	if (str_eq(PQgetvalue(state, 0, 0), "t"))
		fail("The leader is in recovery, so nothing was changed. In a standby cluster, "
		     "create the application at the primary site");
	if (!str_eq(PQgetvalue(state, 0, 1), "t"))
		fail("A name is longer than %d bytes in the server's encoding", NAME_BYTES_MAX);
	if (!r->creates_role && !str_eq(mark, MARK) && !str_eq(mark, MARK_UNSHOWN))
		fail("The role %s exists, and create-app has not created it. Nothing was changed; "
		     "choose another name",
			r->app.role);
	if (!r->creates_database && !str_eq(owner, r->app.role))
		fail("The database %s exists, and belongs to the role %s. Nothing was changed; "
		     "name another one with --database",
			r->app.database, owner);
	PQclear(state);
}

static void create(const struct run *r)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	if (r->creates_role) {
		add_name(&sql, "CREATE ROLE ", r->app.role);
		buf_adds(&sql, " LOGIN; ");
		add_mark(r, &sql, MARK_UNSHOWN);
		execute(r, buf_str(&sql), "create the role");
	}
	if (r->creates_database) {
		buf_reset(&sql);
		add_name(&sql, "CREATE DATABASE ", r->app.database);
		add_name(&sql, " OWNER ", r->app.role);
		execute(r, buf_str(&sql), "create the database");
	}
}

static void set_password(struct run *r)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	login_make_password(r->password);
	AUTO_FREE char *verifier =
		PQencryptPasswordConn(r->conn, r->password, r->app.role, "scram-sha-256");
	if (verifier == NULL)
		fail("Could not hash the password: %s", sql_error(r->conn));
	execute(r, quiet_sql, "turn off the logging of statements");
	add_name(&sql, "ALTER ROLE ", r->app.role);
	buf_addf(&sql, " PASSWORD '%s'; ", verifier);
	add_mark(r, &sql, MARK_UNSHOWN);
	execute(r, buf_str(&sql), "set the password");
	r->app.password = r->password;
}

static void confirm_password(const struct run *r)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	if (fflush(stdout) != 0 || ferror(stdout))
		fail("Could not print the password. Repeat the command, which sets another one");
	add_mark(r, &sql, MARK);
	execute(r, buf_str(&sql),
		"record the password as printed, so the next run sets another one");
}

static json_t *read_authority(const struct login *l)
{
	AUTO(buf) pem = BUF_INIT(CA_BYTES);
	struct err err = ERR_INIT;
	if (!login_is_of_init(l))
		return NULL;
	if (runfile_read(json_path_or_empty(l->tree, "raft.data_dir"), CONNECTION_CA_FILE, &pem,
		    &err) != ERR_OK)
		fail("Could not read the certificate authority: %s", err.text);
	return json_string(buf_str(&pem));
}

/* Members of release 0.3.0 report no addresses, so this node's configuration supplies them. */
static void fill_strings(
	json_t **connection, const struct view *v, const struct login *l, const struct app *app)
{
	const struct connection_options options = {
		.user = app->role, .password = app->password, .database = app->database
	};
	if (connection_set_strings(*connection, &options))
		return;
	json_decref(*connection);
	*connection = connection_describe(l->tree, v->c);
	connection_set_strings(*connection, &options);
}

static void print_text(
	const struct run *r, const json_t *connection, const char *driver, const json_t *authority)
{
	const struct app *app = &r->app;
	if (r->creates_role && r->creates_database)
		printf("Created the role %s and its database %s.\n", app->role, app->database);
	else if (r->creates_database)
		printf("Created the database %s for the role %s.\n", app->database, app->role);
	else
		printf("The role %s and its database %s exist already.%s\n", app->role,
			app->database, r->sets_password ? "" : " Nothing was changed.");
	if (r->sets_password)
		printf("\nPassword: %s\nStore the password now, because it cannot be shown "
		       "again.\n\n",
			app->password);
	else
		printf("The strings lack the password, which cannot be shown again; --new-password "
		       "sets another one.\n\n");
	connect_print_uses(connection, driver != NULL ? driver : "libpq");
	if (authority != NULL)
		printf("Save this as " CONNECTION_CA_FILE
		       " in the application's working directory:\n\n%s",
			json_string_value(authority));
}

static void print_json(const struct run *r, json_t *connection, json_t *authority)
{
	json_auto_t *doc = json_pack("{s:b,s:s,s:s,s:s?,s:O?}", "changed",
		r->creates_database || r->sets_password, "role", r->app.role, "database",
		r->app.database, "password", r->app.password, "ca", authority);
	if (json_object_update_missing(doc, connection) < 0)
		fail("out of memory");
	text_print_json(doc, false);
}

void cmd_create_app(struct ctl *c, const struct args *a)
{
	const char *database = args_value(a, "database");
	struct view v;
	struct login login;
	if (a->word_count == 0)
		fail_usage("Missing argument 'NAME'.");
	struct run r = { .app = { a->words[0], database != NULL ? database : a->words[0] } };
	check_name("role", r.app.role);
	check_name("database", r.app.database);
	const char *scope = source_scope(c, a->word_count > 1 ? a->words[1] : NULL);
	source_read(c, scope, &v);
	groups_refuse(&v, "create-app");
	operations_ask(&v, c->command, NULL);
	const json_t *leader = login_await_leader(c, scope, &v);
	json_auto_t *connection = connect_describe(c, scope);
	login_read(c, &login);
	r.conn = login_require(&login, leader, login_database(&login), "pgregentctl", OPTIONS);
	json_auto_t *authority = read_authority(&login);
	plan(&r, args_has(a, "new-password"));
	create(&r);
	if (r.sets_password)
		set_password(&r);
	if (r.sets_password || r.creates_database)
		app_probe_await(&v, &login, &r.app);
	fill_strings(&connection, &v, &login, &r.app);
	if (str_eq(args_value(a, "format"), "json"))
		print_json(&r, connection, authority);
	else
		print_text(&r, connection, args_value(a, "driver"), authority);
	if (r.sets_password)
		confirm_password(&r);
	PQfinish(r.conn);
	login_done(&login);
	source_done(&v);
}
