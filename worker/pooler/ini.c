/* PgBouncer's configuration and password files, in the runtime directory. The worker writes them
 * itself: pgregent-files may be waiting for a stalled data disk just when a pool has to move.
 *
 * The last line sets syslog_ident to a mark of all that came before. PgBouncer shows it only if it
 * has accepted the whole file, and a new worker learns from it what is loaded. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/connection.h"
#include "common/config/params.h"
#include "common/config/value.h"
#include "common/core/buf.h"
#include "common/core/hash.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "worker/pooler/lookup.h"
#include "worker/pooler/parts.h"
#include "worker/postgres/config/file_text.h"

#define USERS_FILE	  "pgbouncer-users.txt"
#define HBA_FILE	  "pgbouncer-hba.conf"
#define LISTED_MAX	  1000
#define INI_BYTES	  (2048 * 1024)
#define SESSIONS_MAX	  10 /* for each database; limit_connections does not count them */
#define MARK_PREFIX	  "pgregent-"
#define MARK_DATA	  "_"
#define MARK_RESTART_PART (sizeof(MARK_PREFIX) - 1 + 8)

/* pooler.parameters may change each of these. */
static const char *const defaults[][2] = {
	{ "pool_mode", "transaction" },
	/* This value means SCRAM for each role that has a SCRAM password. */
	{ "auth_type", "md5" },
	{ "unix_socket_mode", "0700" },
	{ "default_pool_size", DEFAULT_AS_TEXT(POOLER_DEFAULT_POOL_SIZE) },
	{ "max_client_conn", "1000" },
	{ "listen_backlog", "1024" },
	/* The worker takes over the port when it drains the clients. */
	{ "so_reuseport", "1" },
	{ "query_wait_timeout", "120" },
	{ "client_login_timeout", "120" },
	{ "server_login_retry", "0.1" },
	{ "ignore_startup_parameters", "extra_float_digits" },
	{ "log_connections", "0" },
	{ "log_disconnections", "0" },
	{ "log_stats", "0" },
	{ "tcp_keepalive", "1" },
	{ "tcp_keepidle", DEFAULT_AS_TEXT(KEEPALIVE_IDLE_S) },
	{ "tcp_keepintvl", "1" },
};

static json_t *parameters_of(const struct pool *pool)
{
	json_t *parameters = json_object_get(pool->pooler->set.section, "parameters");
	bool refused =
		pool->good_parameters != NULL && json_equal(parameters, pool->bad_parameters);
	return refused ? pool->good_parameters : parameters;
}

const char *ini_parameter(const struct pool *pool, const char *name, const char *otherwise,
	char out[static LIMIT_PATH])
{
	const json_t *value = json_object_get(parameters_of(pool), name);
	return value != NULL && pooler_parameter_text(value, out) ? out : otherwise;
}

static void add_setting(struct buf *out, const char *name, const char *value)
{
	if (value != NULL)
		buf_addf(out, "%s = %s\n", name, value);
}

static void add_server_file(const struct pgctx *pg, struct buf *out, const char *name,
	const char *parameter, const char *otherwise)
{
	const char *path =
		json_string_value(params_get(json_object_get(pg->pg, "parameters"), parameter));
	if (path == NULL || path[0] == '\0' || strpbrk(path, "\r\n") != NULL)
		path = otherwise;
	buf_addf(out, "%s = %s%s%s\n", name, path[0] == '/' ? "" : pg->data_dir,
		path[0] == '/' ? "" : "/", path);
}

/* Clients are offered the certificate of the local PostgreSQL, unless the pooler has its own. */
static void add_tls(const struct pool *pool, struct buf *out)
{
	const struct pooler_settings *set = &pool->pooler->set;
	const struct pgctx *pg = pool->pooler->pg;
	AUTO(buf) ssl = BUF_INIT(64);
	const json_t *ssl_value = params_get(json_object_get(pg->pg, "parameters"), "ssl");
	bool own = json_object_get(parameters_of(pool), "client_tls_cert_file") != NULL, on = false;
	if (ssl_value != NULL)
		params_text(ssl_value, &ssl);
	on = value_parse_setting_bool(buf_str(&ssl), &on) && on;
	add_setting(out, "client_tls_sslmode", own || on ? "prefer" : "disable");
	if (on && !own) {
		add_server_file(pg, out, "client_tls_cert_file", "ssl_cert_file", "server.crt");
		add_server_file(pg, out, "client_tls_key_file", "ssl_key_file", "server.key");
	}
	add_setting(out, "server_tls_sslmode", set->sslmode != NULL ? set->sslmode : "prefer");
	add_setting(out, "server_tls_ca_file", set->sslrootcert);
	add_setting(out, "server_tls_cert_file", set->sslcert);
	add_setting(out, "server_tls_key_file", set->sslkey);
}

/* These end the sessions of a lost pooler where no agent does. They are plain SET commands, because
 * a query could run an operator of the database's owner as the pooler's role. */
static void add_server_timeouts(const struct pool *pool, struct buf *out)
{
	int32_t major = pool->pooler->pg->major;
	buf_addf(out,
		"SET tcp_keepalives_idle = %d; SET tcp_keepalives_interval = 1; "
		"SET tcp_keepalives_count = %d",
		KEEPALIVE_IDLE_S, KEEPALIVE_COUNT);
	if (major == 0 || major >= 12)
		buf_addf(out, "; SET tcp_user_timeout = %d", CONNECTION_TIMEOUT_S * 1000);
}

/* Linux applies tcp_user_timeout also to a healthy peer that does not read, so it must be long.
 * The reset query of session pooling is DISCARD ALL spelled out, because no SET can follow that. */
static void add_timeouts(const struct pool *pool, struct buf *out)
{
	buf_addf(out, "tcp_user_timeout = %d\n", CONNECTION_TIMEOUT_S * 1000);
	buf_adds(out,
		"server_reset_query = CLOSE ALL; SET SESSION AUTHORIZATION DEFAULT; RESET ALL; "
		"DEALLOCATE ALL; UNLISTEN *; SELECT pg_catalog.pg_advisory_unlock_all(); "
		"DISCARD PLANS; DISCARD TEMP; DISCARD SEQUENCES; ");
	add_server_timeouts(pool, out);
	buf_adds(out, "\n");
}

static bool is_plain_name(const char *name)
{
	return name != NULL && hba_is_plain_name(name) && !str_eq(name, "pgbouncer");
}

/* A database that really has such a name keeps it. */
json_t *ini_session_names(const json_t *databases)
{
	json_auto_t *taken = json_object();
	json_t *sessions = json_object();
	char session[CONNECTION_DATABASE_BYTES];
	for (size_t i = 0; i < json_array_size(databases); i++)
		json_object_set_new(
			taken, json_string_value(json_array_get(databases, i)), json_true());
	for (size_t i = 0; i < json_array_size(databases) && i < LISTED_MAX; i++) {
		const char *name = json_string_value(json_array_get(databases, i));
		if (name == NULL || !str_is_one_line(name))
			continue;
		connection_session_database(name, session);
		if (json_object_get(taken, session) != NULL)
			continue;
		json_object_set_new(taken, session, json_true());
		json_object_set_new(sessions, name, json_string(session));
	}
	return sessions;
}

static json_t *sessions_of(const struct pool *pool)
{
	return pool->pooler->set.list_databases ? pool->route.sessions : NULL;
}

bool ini_is_session_database(const struct pool *pool, const char *name)
{
	const char *database;
	json_t *session;
	if (!str_ends(name, CONNECTION_SESSION_SUFFIX))
		return false;
	json_object_foreach(sessions_of(pool), database, session)
	{
		if (str_eq(json_string_value(session), name))
			return true;
	}
	return false;
}

/* auth_user stands in the line of each database, because a reload changes it only there. */
static void add_database(const struct pool *pool, const char *name, struct buf *out)
{
	const struct pool_server *server = &pool->route.server;
	buf_addf(out, "\n%s = host=%s port=%s auth_user=", name, server->host, server->port);
	buf_add_quoted(out, '\'', pool->pooler->set.user);
	buf_adds(out, " connect_query='");
	add_server_timeouts(pool, out);
	buf_adds(out, "'");
}

/* One more connection looks up the password of the next client. */
static void add_session_databases(const struct pool *pool, struct buf *out)
{
	const char *database;
	json_t *session;
	json_object_foreach(sessions_of(pool), database, session)
	{
		add_database(pool, json_string_value(session), out);
		buf_addf(out, " pool_mode=session pool_size=%d max_db_connections=%d dbname=",
			SESSIONS_MAX, SESSIONS_MAX + 1);
		buf_add_quoted(out, '\'', database);
	}
}

/* template1 has no auth_user: even a failed login would leave a connection to it, which blocks
 * CREATE DATABASE. With the wildcard, a client of PgBouncer before 1.22 waits without an error if
 * its database does not exist. No reload removes the wildcard, so it is added only when the version
 * is known. */
static void add_databases(const struct pool *pool, struct buf *out)
{
	const struct pool_server *server = &pool->route.server;
	size_t count =
		pool->pooler->set.list_databases ? json_array_size(pool->route.databases) : 0;
	bool wildcard = count == 0 || count > LISTED_MAX || pool->version >= 12200;
	buf_addf(out, "[databases]\ntemplate1 = host=%s port=%s", server->host, server->port);
	for (size_t i = 0; i < count && i < LISTED_MAX; i++) {
		const char *name = json_string_value(json_array_get(pool->route.databases, i));
		if (is_plain_name(name))
			add_database(pool, name, out);
		else
			wildcard = true;
	}
	add_session_databases(pool, out);
	if (wildcard)
		add_database(pool, "*", out);
}

static void add_limits_and_rules(const struct pool *pool, struct buf *out)
{
	if (pool->pooler->set.limit_connections)
		buf_addf(out, "max_db_connections = %d\n", limits_per_database(pool));
	/* It is the default from 1.24 on, and unknown before 1.21. */
	if (pool->version >= 12100 && pool->version < 12400)
		buf_adds(out, "max_prepared_statements = 200\n");
	if (pool->pooler->set.use_pg_hba)
		buf_addf(out, "auth_type = hba\nauth_hba_file = %s/" HBA_FILE "\n",
			pool->pooler->g->welcome.runtime_dir);
}

static void render_hba(const struct pool *pool, struct buf *out)
{
	const struct pooler *pl = pool->pooler;
	const char *role =
		!str_eq(pool->route.server.member, pl->pools[POOL_WRITE].route.server.member)
			? "replica"
		: pl->g->set.standby_cluster ? "standby_leader"
					     : "primary";
	if (pl->set.use_pg_hba)
		hba_translate(conf_role_list(pl->pg->pg, "pg_hba", role), pl->set.user,
			sessions_of(pool), out);
}

static void render_ini(const struct pool *pool, struct buf *out)
{
	const struct pooler *pl = pool->pooler;
	const char *name, *dir = pl->g->welcome.runtime_dir;
	char text[LIMIT_PATH];
	json_t *value;
	buf_adds(out,
		"; The agent writes this file. Change the section pooler of its configuration.\n");
	add_databases(pool, out);
	buf_addf(out,
		"\n\n[pgbouncer]\nlisten_addr = %s\nlisten_port = %d\nunix_socket_dir = %s\n"
		"auth_file = %s/" USERS_FILE "\n",
		pl->set.listen[pool->kind].hosts, pl->set.listen[pool->kind].port, dir, dir);
	add_setting(out, "auth_query", lookup_query(pool->route.has_only_old_function));
	for (unsigned i = 0; i < ARRAY_LEN(defaults); i++)
		add_setting(out, defaults[i][0], defaults[i][1]);
	add_timeouts(pool, out);
	add_tls(pool, out);
	add_limits_and_rules(pool, out);
	json_object_foreach(parameters_of(pool), name, value)
	{
		if (pooler_parameter_text(value, text))
			add_setting(out, name, text);
	}
}

static void render_users(const struct pool *pool, struct buf *out)
{
	buf_add_quoted(out, '"', pool->pooler->set.user);
	buf_adds(out, " ");
	buf_add_quoted(out, '"', pool->pooler->set.password);
	buf_adds(out, "\n");
}

static uint64_t hash_of(const struct buf *text)
{
	return hash_add_bytes(HASH_START, text->data, text->len);
}

void ini_mark(const struct pool *pool, char out[static 48])
{
	const struct pooler_settings *set = &pool->pooler->set;
	const char *program = json_path_text(set->section, "program");
	AUTO(buf) fixed = BUF_INIT(INI_BYTES);
	AUTO(buf) all = BUF_INIT(INI_BYTES);
	buf_addf(&fixed, "%s %d %s", set->listen[pool->kind].hosts, set->listen[pool->kind].port,
		program != NULL ? program : "");
	render_ini(pool, &all);
	render_users(pool, &all);
	render_hba(pool, &all);
	snprintf(out, 48, MARK_PREFIX "%08x-%016llx" MARK_DATA "%llx", (unsigned)hash_of(&fixed),
		(unsigned long long)hash_of(&all), (unsigned long long)pool->data_id);
}

bool ini_names_files(const struct pool *pool)
{
	AUTO(buf) text = BUF_INIT(INI_BYTES);
	render_ini(pool, &text);
	const char *after_users = strstr(buf_str(&text), USERS_FILE "\n");
	return after_users == NULL || strstr(after_users, "_file = ") != NULL;
}

/* A restore or an undo ends all connections, so that no client goes on with what it remembers of
 * the other data. The mark of an earlier release names no restore. */
bool ini_needs_restart(const char *loaded, const char *wanted)
{
	const char *had = strstr(loaded, MARK_DATA), *has = strstr(wanted, MARK_DATA);
	bool restored = had != NULL && has != NULL &&
			strtoull(has + 1, NULL, 16) > strtoull(had + 1, NULL, 16);
	return str_starts(loaded, MARK_PREFIX) &&
	       (restored || strncmp(loaded, wanted, MARK_RESTART_PART) != 0);
}

bool ini_path(const struct pool *pool, char out[static LIMIT_PATH])
{
	return str_format(out, LIMIT_PATH, "%s/pgbouncer-%s.ini",
		pool->pooler->g->welcome.runtime_dir, pool_name(pool->kind));
}

enum err_code ini_write(const struct pool *pool, struct err *err)
{
	const char *dir = pool->pooler->g->welcome.runtime_dir;
	AUTO(buf) ini = BUF_INIT(INI_BYTES);
	AUTO(buf) users = BUF_INIT(INI_BYTES);
	AUTO(buf) hba = BUF_INIT(INI_BYTES);
	char mark[48], path[LIMIT_PATH];
	ini_mark(pool, mark);
	render_ini(pool, &ini);
	add_setting(&ini, "syslog_ident", mark);
	render_users(pool, &users);
	render_hba(pool, &hba);
	if (ini.failed || users.failed || hba.failed || !ini_path(pool, path))
		return err_set(err, ERR_LIMIT, 0,
			"PgBouncer's configuration is larger than %d bytes, or its path is too long",
			INI_BYTES);
	/* A full /run must not keep the pooler from following a new leader. */
	enum err_code rc = runfile_write_even_if_full(dir, USERS_FILE, users.data, users.len, err);
	if (rc == ERR_OK && hba.len > 0)
		rc = runfile_write_even_if_full(dir, HBA_FILE, hba.data, hba.len, err);
	if (rc == ERR_OK)
		rc = runfile_write_even_if_full(
			dir, strrchr(path, '/') + 1, ini.data, ini.len, err);
	return rc;
}
