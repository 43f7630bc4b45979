/* See copy_login.h. */
#include "ctl/shared/copy_login.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/temporary_copy.h"
#include "ctl/access/login.h"
#include "ctl/access/root.h"
#include "ctl/shared/backup.h"
#include "ctl/terminal/fail.h"

#define SQL_BYTES 1024

const char *copy_login_own_member(const struct ctl *c)
{
	return c->socket_member[0] != '\0' ? c->socket_member : json_path_or_empty(c->tree, "name");
}

PGresult *copy_login_query(PGconn *conn, const char *sql, const char *parameter, const char *doing)
{
	struct sql_params params = { .values = &parameter, .count = parameter != NULL };
	PGresult *result = sql_run_params(conn, sql, params, SQL_SHORT_MS);
	if (PQresultStatus(result) == PGRES_COMMAND_OK || PQresultStatus(result) == PGRES_TUPLES_OK)
		return result;
	AUTO(buf) shown = BUF_INIT(LIMIT_CONFIG_FILE);
	const char *why = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
	buf_add_shown(&shown, why != NULL ? why : sql_error(conn));
	fail("Could not %s: %s", doing, buf_str(&shown));
}

static json_t *read_running(struct ctl *c, const struct view *v, const char *name)
{
	AUTO(buf) why = BUF_INIT(LIMIT_CONFIG_FILE);
	json_auto_t *body = json_pack("{s:s}", "action", "show");
	if (name[0] == '\0')
		fail("Run this command on the node of the temporary copy, and name it with --member");
	if (member_find(v, name) == NULL)
		fail("Cluster %s has no member %s", v->scope, name);
	json_auto_t *state =
		backup_post(c, member_find(v, name), "/pgregent/restore", body, SQL_SHORT_MS, &why);
	if (state == NULL)
		fail("%s does not respond: %s", name, buf_str(&why));
	json_t *copy = json_object_get(state, COPY_DOCUMENT);
	if (!str_eq(json_path_str(copy, COPY_STATE), COPY_RUNNING))
		fail("No temporary copy runs on %s; %s restore shows where one is", name, c->prog);
	return json_incref(copy);
}

static const char *only_database(const json_t *copy)
{
	const json_t *names = json_object_get(copy, COPY_DATABASES);
	const char *first = json_string_value(json_array_get(names, 0));
	const char *second = json_string_value(json_array_get(names, 1));
	if (first == NULL || (second != NULL && !str_eq(second, "postgres")))
		fail_usage("The temporary copy has several databases: name one.");
	return first;
}

PGconn *copy_login_connect(const struct copy_login *l, const char *options)
{
	const struct sql_word words[] = { { "host", member_str(l->document, COPY_HOST) },
		{ "port", member_str(l->document, COPY_PORT) },
		{ "user", member_str(l->document, COPY_USER) }, { "dbname", l->database },
		{ "options", options }, { 0 } };
	return sql_open(NULL, words);
}

struct copy_login copy_login_open(
	struct ctl *c, const struct view *v, const char *member, const char *database)
{
	member = member != NULL ? member : copy_login_own_member(c);
	struct copy_login l = { .document = read_running(c, v, member) };
	l.database = database != NULL ? database : only_database(l.document);
	root_leave();
	/* These variables would lead to another server than the copy. */
	login_set_variable("PGSERVICE", NULL);
	login_set_variable("PGHOSTADDR", NULL);
	l.admin = copy_login_connect(&l, COPY_ADMIN_OPTIONS);
	const char *why = sql_error(l.admin);
	if (PQstatus(l.admin) != CONNECTION_OK)
		fail("Could not log in to the temporary copy, which is reachable only on %s: %.*s",
			member, (int)strcspn(why, "\n"), why);
	PGresult *r = copy_login_query(l.admin,
		"SELECT rolname, rolsuper FROM pg_database JOIN pg_roles r ON r.oid = datdba"
		" WHERE datname = current_database()",
		NULL, "find the owner of the database");
	put_copy(l.owner, sizeof(l.owner), PQgetvalue(r, 0, 0));
	l.owner_is_superuser = str_eq(PQgetvalue(r, 0, 1), "t");
	PQclear(r);
	return l;
}

void copy_login_done(struct copy_login *l)
{
	PQfinish(l->admin);
	json_decref(l->document);
}

/* The copy trusts every login on its private socket, so the role needs no password. */
void copy_login_admit(const struct copy_login *l, const char *role)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	PGresult *ready = copy_login_query(l->admin,
		"SELECT FROM pg_roles WHERE rolname = $1 AND rolcanlogin"
		" AND (rolsuper OR rolbypassrls AND rolconnlimit = -1)",
		role, "look up the owner in the copy");
	buf_adds(&sql, "ALTER ROLE ");
	buf_add_quoted(&sql, '"', role);
	buf_adds(&sql, " LOGIN BYPASSRLS CONNECTION LIMIT -1");
	if (PQntuples(ready) == 0)
		PQclear(copy_login_query(
			l->admin, buf_str(&sql), NULL, "admit the owner to the copy"));
	PQclear(ready);
}

void copy_login_export(const struct copy_login *l, const char *role)
{
	login_export((const struct sql_word[]){ { "host", member_str(l->document, COPY_HOST) },
		{ "port", member_str(l->document, COPY_PORT) }, { "user", role }, { 0 } });
	login_set_variable("PGDATABASE", l->database);
}
