/* See login.h. */
#include "ctl/access/login.h"

#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"
#include "ctl/access/document.h"
#include "ctl/access/rest.h"
#include "ctl/access/root.h"
#include "ctl/access/source.h"
#include "ctl/terminal/fail.h"

#define LEADER_WAIT_MS 30000
#define LEADER_POLL_MS 250

void login_read(const struct ctl *c, const struct view *v, struct login *out)
{
	*out = (struct login){ .tree = c->store ? json_incref(c->tree) : agent_configuration(c) };
	memcpy(out->system_id, v->system_id, sizeof(out->system_id));
}

void login_done(struct login *l)
{
	json_decref(l->tree);
	l->tree = NULL;
}

bool login_is_of_init(const struct login *l)
{
	return json_is_true(json_path(l->tree, "raft.managed"));
}

const char *login_superuser(const struct login *l)
{
	return json_path_text(l->tree, "postgresql.authentication.superuser.username");
}

const char *login_database(const struct login *l)
{
	const char *name = json_path_text(l->tree, "postgresql.database");
	return name != NULL ? name : "postgres";
}

/* host NULL is libpq's own directory of sockets. */
static PGconn *open_as(struct login *l, const char *host, const char *role, const char *database,
	const char *application, const char *options)
{
	static const char *const copied[] = { "password", "sslmode", "sslrootcert", "sslcert",
		"sslkey", "sslpassword", "sslcrl", "sslcrldir", "gssencmode", "channel_binding" };
	const json_t *section = json_path(l->tree, "postgresql.authentication.superuser");
	struct sql_word all[LOGIN_WORDS + 4] = { { "dbname", database },
		{ "fallback_application_name", application }, { "options", options } };
	unsigned count = 0;
	l->words[count++] = (struct sql_word){ "host", host };
	l->words[count++] = (struct sql_word){ "port", l->port };
	l->words[count++] = (struct sql_word){ "user", role };
	/* An older libpq refuses a parameter that it does not know, even without a value. */
	for (unsigned i = 0; i < ARRAY_LEN(copied); i++) {
		const char *value = l->role != NULL && str_eq(copied[i], "password")
					    ? l->password
					    : json_path_text(section, copied[i]);
		if (value != NULL)
			l->words[count++] = (struct sql_word){ copied[i], value };
	}
	l->words[count] = (struct sql_word){ 0 };
	memcpy(all + 3, l->words, (count + 1) * sizeof(all[0]));
	return sql_open(NULL, all);
}

/* A member's file may have been copied to another machine, so its data directory must be here. */
static bool is_this_node(const struct login *l, const json_t *member)
{
	return str_eq(member_str(member, "name"), json_path_str(l->tree, "name")) &&
	       access(json_path_or_empty(l->tree, "postgresql.data_dir"), F_OK) == 0;
}

static const char *socket_dir(struct login *l)
{
	const char *dirs = json_path_text(l->tree, "postgresql.parameters.unix_socket_directories");
	return dirs != NULL && dirs[0] == '/' &&
			       str_copy_n(l->socket_dir, sizeof(l->socket_dir), dirs,
				       strcspn(dirs, ","))
		       ? l->socket_dir
		       : NULL;
}

/* Otherwise another user's program could listen there, and ask for the password. */
static bool listens_on_loopback(const struct login *l)
{
	static const char *const hosts[] = { "*", "0.0.0.0", "127.0.0.1", "localhost" };
	const char *listen = json_path_or_empty(l->tree, "postgresql.listen");
	char list[LIMIT_URL];
	bool found = false;
	if (!str_copy_n(list, sizeof(list), listen, strcspn(listen, ":")))
		return false;
	for (unsigned i = 0; i < ARRAY_LEN(hosts); i++)
		found |= str_in_list(hosts[i], list, ',');
	return found;
}

/* Returns false if the role may not ask that. */
static bool ask(PGconn *conn, const char *query, char out[static LIMIT_PATH])
{
	PGresult *r = sql_run(conn, query, SQL_SHORT_MS);
	bool ok = PQresultStatus(r) == PGRES_TUPLES_OK && PQntuples(r) == 1 &&
		  str_copy(out, LIMIT_PATH, PQgetvalue(r, 0, 0));
	PQclear(r);
	return ok;
}

/* The data directory also tells a copy of this cluster from the member, but only on its own node.
 */
void login_check_server(const struct login *l, const json_t *member, PGconn *conn)
{
	char value[LIMIT_PATH];
	struct stat ours, its;
	uint64_t expected;
	int64_t found; /* PostgreSQL prints the identifier with a sign */
	const char *what = NULL;
	if (is_this_node(l, member) &&
		stat(json_path_or_empty(l->tree, "postgresql.data_dir"), &ours) == 0 &&
		ask(conn, "SHOW data_directory", value)) {
		if (stat(value, &its) < 0 || its.st_dev != ours.st_dev || its.st_ino != ours.st_ino)
			what = "data directory";
	} else if (str_to_u64(l->system_id, &expected) &&
		   ask(conn, "SELECT system_identifier FROM pg_catalog.pg_control_system()",
			   value) &&
		   str_to_i64(value, &found) && (uint64_t)found != expected) {
		what = "system identifier";
	}
	if (what != NULL)
		fail("Another server responds on port %lld of %s: its %s is %s. Stop that server, or give it another port",
			(long long)json_path_int(member, "port"), member_str(member, "name"), what,
			value);
}

/* The rules of a cluster that was set up by hand may admit the superuser only from its own node,
 * and those of an adopted server may ask it for a password. The error is that of the first way. */
PGconn *login_open(struct login *l, const json_t *member, const char *database,
	const char *application, const char *options)
{
	const char *host = member_str(member, "host"),
		   *role = l->role != NULL ? l->role : login_superuser(l);
	bool here = is_this_node(l, member);
	bool by_socket = document_is_on(json_object_get(l->tree, "postgresql"), "use_unix_socket");
	const struct {
		bool applies;
		const char *host, *role;
	} ways[] = {
		{ here && by_socket, socket_dir(l), role },
		{ true, host, role },
		{ here && !by_socket && listens_on_loopback(l), "localhost", role },
		{ l->role == NULL && json_is_true(json_path(l->tree, "raft.adopted")), host,
			ADMIN_ROLE },
	};
	PGconn *first = NULL;
	root_leave();
	/* These variables would lead to another server than the member. */
	(void)unsetenv("PGSERVICE");
	(void)unsetenv("PGHOSTADDR");
	(void)unsetenv("PGHOST");
	put_format(l->port, sizeof(l->port), "%lld", (long long)json_path_int(member, "port"));
	for (unsigned i = 0; i < ARRAY_LEN(ways); i++) {
		if (!ways[i].applies)
			continue;
		PGconn *conn =
			open_as(l, ways[i].host, ways[i].role, database, application, options);
		if (PQstatus(conn) == CONNECTION_OK) {
			login_check_server(l, member, conn);
			PQfinish(first);
			return conn;
		}
		/* For another role, the socket's peer authentication is bound to fail. */
		bool explains = first == NULL || (l->role != NULL && ways[i].host == host);
		PQfinish(explains ? first : conn);
		first = explains ? conn : first;
	}
	return first;
}

PGconn *login_require(struct login *l, const json_t *member, const char *database,
	const char *application, const char *options)
{
	if (login_superuser(l) == NULL)
		fail("The configuration has no postgresql.authentication.superuser: run this command on a node of the cluster, or give a member's file with -c");
	if (member_str(member, "host")[0] == '\0')
		fail("The member %s has published no address", member_str(member, "name"));
	PGconn *conn = login_open(l, member, database, application, options);
	const char *why = sql_error(conn);
	if (PQstatus(conn) != CONNECTION_OK)
		fail("Could not log in to %s as %s: %.*s", member_str(member, "name"),
			login_superuser(l), (int)strcspn(why, "\n"), why);
	return conn;
}

/* Letters and digits need no quotes in a shell, a URL or a file of settings. */
void login_make_password(char out[static PASSWORD_CHARS + 1])
{
	static const char alphabet[] = "abcdefghijkmnpqrstuvwxyz23456789";
	unsigned char random[PASSWORD_CHARS];
	if (getrandom(random, sizeof(random), 0) != (ssize_t)sizeof(random))
		fail("Could not get random bytes for the password: %m");
	for (unsigned i = 0; i < PASSWORD_CHARS; i++)
		out[i] = alphabet[random[i] % (sizeof(alphabet) - 1)];
	out[PASSWORD_CHARS] = '\0';
}

void login_set_variable(const char *name, const char *value)
{
	if ((value != NULL ? setenv(name, value, 1) : unsetenv(name)) < 0)
		fail("Could not set %s: %m", name);
}

void login_export(const struct sql_word *words)
{
	static const char *const variables[][2] = { { "host", "PGHOST" }, { "port", "PGPORT" },
		{ "user", "PGUSER" }, { "password", "PGPASSWORD" }, { "sslmode", "PGSSLMODE" },
		{ "sslrootcert", "PGSSLROOTCERT" }, { "sslcert", "PGSSLCERT" },
		{ "sslkey", "PGSSLKEY" }, { "sslcrl", "PGSSLCRL" }, { "sslcrldir", "PGSSLCRLDIR" },
		{ "gssencmode", "PGGSSENCMODE" }, { "channel_binding", "PGCHANNELBINDING" } };
	for (const struct sql_word *w = words; w->key != NULL; w++) {
		for (unsigned i = 0; i < ARRAY_LEN(variables); i++) {
			if (str_eq(w->key, variables[i][0]))
				login_set_variable(variables[i][1], w->value);
		}
	}
}

static const json_t *running_leader(const struct view *v)
{
	static const char *const serving[] = { "running", "streaming", "in archive recovery",
		NULL };
	const json_t *leader = member_find(v, v->leader);
	return leader != NULL && str_among(member_str(leader, "state"), serving) ? leader : NULL;
}

const json_t *login_await_leader(struct ctl *c, const char *scope, struct view *v)
{
	if (running_leader(v) == NULL)
		(void)fprintf(
			stderr, "Waiting up to %d s for a running leader\n", LEADER_WAIT_MS / 1000);
	for (struct wait w = wait_begin(LEADER_WAIT_MS, LEADER_POLL_MS);
		running_leader(v) == NULL;) {
		if (!wait_more(&w))
			fail("The cluster %s has no running leader; %s why shows the cause",
				v->scope, c->prog);
		source_done(v);
		source_read(c, scope, v);
	}
	return running_leader(v);
}
