/* create-app: a role with a password, its database, and its connection strings. Each step can be
 * repeated. A setting of the role tells a later run that the role is ours, and its comment whether
 * its password was ever printed. Part of pgregentctl. */
#include <stdlib.h>
#include <string.h>

#include "common/config/connection.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/applications.h"
#include "ctl/access/groups.h"
#include "ctl/access/login.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/connect/connect.h"
#include "ctl/commands/create_app/app.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

#define NAME_BYTES_MAX 63
#define SQL_BYTES      2048
#define CA_BYTES       (1024 * 1024)
#define MARK	       APP_COMMENT
#define MARK_UNSHOWN   MARK ", which has not finished"
#define CLAIM	       " SET " APP_SETTING " = on"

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
	" WHERE datname = $2::text::name), EXISTS (SELECT FROM pg_database"
	" WHERE datname = $2::text::name AND " APP_DATABASE_IS_CLOSED "),"
	" EXISTS (SELECT FROM pg_authid WHERE rolname = $1::text::name AND rolcanlogin"
	" AND rolpassword LIKE 'md5%' AND NOT (rolsuper OR rolreplication)),"
	" (SELECT rolpassword FROM pg_authid WHERE rolname = $1::text::name)";
/* Release 0.4.0 wrote only the comment. Such a role is ours unless somebody else can have made it:
 * an older role with CREATEROLE, or one that administers it. */
static const char forger_sql[] =
	"SELECT f.rolname FROM pg_roles r, pg_roles f WHERE r.rolname = $1::text::name"
	" AND NOT coalesce('" APP_SETTING "=on' = ANY (r.rolconfig), false) AND NOT f.rolsuper"
	" AND (f.rolcreaterole AND f.oid < r.oid OR f.oid IN (SELECT member FROM pg_auth_members"
	" WHERE roleid = r.oid AND admin_option)) ORDER BY 1 LIMIT 1";

struct run {
	struct app app;
	PGconn *conn;
	char password[APP_PASSWORD_BYTES];
	bool password_given; /* by --password-file; it is never printed */
	bool unconfirmed;    /* the role's comment says that a run has not finished */
	bool creates_role, creates_database, sets_password;
	bool database_exists; /* an interrupted run may have left it closed */
};

static void check_name(const char *what, const char *name)
{
	json_auto_t *as_utf8 = json_string(name);
	AUTO(buf) shown = BUF_INIT(LIMIT_CONFIG_FILE);
	buf_add_shown(&shown, name);
	if (name[0] == '\0' || strlen(name) > NAME_BYTES_MAX || !str_eq(buf_str(&shown), name) ||
		as_utf8 == NULL)
		fail_usage(
			"Invalid %s name \"%.200s\": 1 to %d bytes of UTF-8 without control characters are allowed.",
			what, buf_str(&shown), NAME_BYTES_MAX);
	if (str_eq(name, "pgbouncer") || str_starts(name, "pgregent_"))
		fail_usage(
			"Invalid %s name \"%s\": pgbouncer and names that begin with pgregent_ are reserved.",
			what, name);
}

/* Also without a pooler, because the cluster can get one later. */
static void check_pooler_can_serve(const char *database)
{
	if (str_eq(database, "*") || str_ends(database, CONNECTION_SESSION_SUFFIX))
		fail_usage(
			"Invalid database name \"%s\": the pooler takes * for all databases, and NAME" CONNECTION_SESSION_SUFFIX
			" for a session in the database NAME. Choose another one with --database.",
			database);
}

static void execute(const struct run *r, const char *sql, const char *doing)
{
	PQclear(app_checked(r->conn, sql_run(r->conn, sql, SQL_SHORT_MS), doing));
}

static void add_mark(const struct run *r, struct buf *sql, const char *mark)
{
	app_add_name(sql, "ALTER ROLE ", r->app.role);
	app_add_name(sql, CLAIM "; COMMENT ON ROLE ", r->app.role);
	buf_addf(sql, " IS '%s'", mark);
}

static void refuse_forged_role(const struct run *r)
{
	AUTO(buf) forger = BUF_INIT(SQL_BYTES);
	AUTO(buf) claim = BUF_INIT(SQL_BYTES);
	PGresult *found = app_checked(r->conn,
		sql_run_params(r->conn, forger_sql,
			(struct sql_params){ .values = &r->app.role, .count = 1 }, SQL_SHORT_MS),
		"look up who has created the role");
	if (PQntuples(found) > 0) {
		buf_add_shown(&forger, PQgetvalue(found, 0, 0));
		app_add_name(&claim, "ALTER ROLE ", r->app.role);
		fail("The role %s exists, and the role %s may have created it with the comment of "
		     "create-app. Nothing was changed; choose another name.\nIf you know that "
		     "create-app of release 0.4.0 has created it, confirm that in pgregentctl psql:"
		     "\n  %s" CLAIM ";",
			r->app.role, buf_str(&forger), buf_str(&claim));
	}
	PQclear(found);
}

/* Every refusal comes from here, before the first change. */
static void plan(struct run *r, bool new_password)
{
	const char *const names[] = { r->app.role, r->app.database };
	execute(r, patient_sql, "prepare the session");
	execute(r, lock_sql, "wait for another create-app");
	PGresult *state = app_checked(r->conn,
		sql_run_params(r->conn, state_sql,
			(struct sql_params){ .values = names, .count = 2 }, SQL_SHORT_MS),
		"look up the role and the database");
	const char *mark = PQgetvalue(state, 0, 2), *owner = PQgetvalue(state, 0, 3);
	r->creates_role = PQgetisnull(state, 0, 2);
	r->database_exists = !PQgetisnull(state, 0, 3);
	r->creates_database = !r->database_exists || str_eq(PQgetvalue(state, 0, 4), "t");
	r->unconfirmed = !str_eq(mark, MARK);
	/* A new salt would end the logins of a pooler, which has keys for the stored one. */
	r->sets_password = r->password_given
				   ? !app_password_matches(PQgetvalue(state, 0, 6), r->password)
				   : new_password || r->unconfirmed;
	if (str_eq(PQgetvalue(state, 0, 0), "t"))
		fail("The leader is in recovery, so nothing was changed. In a standby cluster, create the application at the primary site");
	if (!str_eq(PQgetvalue(state, 0, 1), "t"))
		fail("A name is longer than %d bytes in the server's encoding", NAME_BYTES_MAX);
	/* A role from an old server's dump needs a new password before it can log in. Its comment
	 * would be overwritten, so it must have none. */
	bool has_md5 = str_eq(PQgetvalue(state, 0, 5), "t");
	bool adopts = has_md5 && new_password && mark[0] == '\0';
	if (!r->creates_role && !adopts && !str_eq(mark, MARK) && !str_eq(mark, MARK_UNSHOWN))
		fail("The role %s exists, and create-app has not created it. Nothing was changed; choose another name%s",
			r->app.role,
			!has_md5 ? ""
			: mark[0] == '\0'
				? ", or replace its MD5 password with --new-password"
				: ", or replace its MD5 password with \\password in psql");
	if (!adopts)
		refuse_forged_role(r);
	if (r->database_exists && !str_eq(owner, r->app.role))
		fail("The database %s exists, and belongs to the role %s. Nothing was changed; name another one with --database",
			r->app.database, owner);
	PQclear(state);
}

static void create(const struct run *r, struct login *l, const json_t *leader)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	if (r->creates_role) {
		app_add_name(&sql, "CREATE ROLE ", r->app.role);
		buf_adds(&sql, " LOGIN; ");
		add_mark(r, &sql, MARK_UNSHOWN);
		execute(r, buf_str(&sql), "create the role");
	}
	if (!r->database_exists)
		app_database_create(r->conn, &r->app);
	if (r->creates_database)
		app_database_open(r->conn, l, leader, &r->app);
}

static void set_password(struct run *r)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	if (!r->password_given)
		login_make_password(r->password);
	AUTO_FREE char *verifier =
		PQencryptPasswordConn(r->conn, r->password, r->app.role, "scram-sha-256");
	if (verifier == NULL)
		fail("Could not hash the password: %s", sql_error(r->conn));
	execute(r, quiet_sql, "turn off the logging of statements");
	app_add_name(&sql, "ALTER ROLE ", r->app.role);
	buf_addf(&sql, " PASSWORD '%s'; ", verifier);
	add_mark(r, &sql, MARK_UNSHOWN);
	execute(r, buf_str(&sql), "set the password");
	r->app.password = r->password;
}

static void confirm_password(const struct run *r)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	if (!r->password_given && (fflush(stdout) != 0 || ferror(stdout)))
		fail("Could not print the password. Repeat the command, which sets another one");
	add_mark(r, &sql, MARK);
	execute(r, buf_str(&sql),
		r->password_given
			? "record the role as finished"
			: "record the password as printed, so the next run sets another one");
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
static void fill_strings(json_t **connection, const struct view *v, const struct login *l,
	const struct app *app, const char *proxy)
{
	const struct connection_options options = {
		.user = app->role, .password = app->password, .database = app->database
	};
	if (json_object_get(*connection, "endpoints") == NULL) {
		json_decref(*connection);
		*connection = connection_describe(l->tree, v->c);
	}
	if (proxy != NULL)
		connection_use_proxy(*connection, proxy);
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
	if (r->password_given)
		printf("The password %s that of the file, and the strings lack it.\n\n",
			r->sets_password ? "is now" : "is");
	else if (r->sets_password)
		printf("\nPassword: %s\nStore the password now, because it cannot be shown "
		       "again.\n\n",
			app->password);
	else
		printf("The strings lack the password, which cannot be shown again; --new-password sets another one.\n\n");
	connect_print_uses(connection, driver, app->database);
	connect_print_ca_command(connection);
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
	const char *database = args_value(a, "database"), *file = args_value(a, "password-file");
	struct view v;
	struct login login;
	if (a->word_count == 0)
		fail_usage("Missing argument 'NAME'.");
	struct run r = { .app = { a->words[0], database != NULL ? database : a->words[0] } };
	check_name("role", r.app.role);
	check_name("database", r.app.database);
	check_pooler_can_serve(r.app.database);
	if (file != NULL) {
		app_password_read(file, r.password);
		r.app.password = r.password;
		r.password_given = true;
	}
	const char *proxy = connect_proxy_option(a);
	const char *scope = source_scope(c, a->word_count > 1 ? a->words[1] : NULL);
	source_read(c, scope, &v);
	groups_refuse(&v, "create-app");
	operations_ask(&v, c->command, NULL);
	const json_t *leader = login_await_leader(c, scope, &v);
	json_auto_t *connection = connect_describe(c, scope);
	login_read(c, &v, &login);
	r.conn = login_require(&login, leader, login_database(&login), "pgregentctl", APP_OPTIONS);
	json_auto_t *authority = read_authority(&login);
	plan(&r, args_has(a, "new-password"));
	create(&r, &login, leader);
	if (r.sets_password)
		set_password(&r);
	if (r.sets_password || r.creates_database)
		app_probe_await(&v, &login, &r.app);
	if (r.password_given)
		r.app.password = NULL;
	fill_strings(&connection, &v, &login, &r.app, proxy);
	if (str_eq(args_value(a, "format"), "json"))
		print_json(&r, connection, authority);
	else
		print_text(&r, connection, args_value(a, "driver"), authority);
	if (r.sets_password || r.unconfirmed)
		confirm_password(&r);
	PQfinish(r.conn);
	login_done(&login);
	source_done(&v);
}
