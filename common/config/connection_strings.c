/* Chooses the endpoint for each driver and use, and says what else the driver needs. See
 * connection.h. */
#include "common/config/connection.h"
#include "common/config/connection_syntax.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define BASIC_DRIVERS 5 /* the first rows of the table */
#define SESSION_NOTE                                                                               \
	"A database that ends in " CONNECTION_SESSION_SUFFIX                                       \
	" is a session through the pooler, and cannot serve logical replication."
#define ONE_HOST_NOTE "This driver takes one host, so it needs a virtual IP or a balancer's name."
/* No URL can set the times of tcpKeepAlive, and socketTimeout would end a long migration. */
#define JDBC_DIRECT_NOTE                                                                           \
	"Without --timeout, the string direct has no socketTimeout, and waits two hours for a lost machine."
#define JDBC_SYSCTL_NOTE                                                                           \
	"To make that 65 s, run this on the client's machine: sysctl -w net.ipv4.tcp_keepalive_time=20 net.ipv4.tcp_keepalive_intvl=5"

static const struct driver {
	const char *name;
	void (*add_string)(struct buf *out, const struct connection_target *t);
	bool tested;
	const char *note;
	enum { FINDS_LEADER, TAKES_ONE_HOST, TAKES_ANY_OF_LIST } in_list;
	const char *of_machines; /* ends the note, unless the strings name Services */
} drivers[] = {
	{ "libpq", connection_for_libpq, true,
		"For psql, psycopg and other drivers on libpq 12 or later; prefer-standby needs 14. "
		"Statements may take any time. tcp_user_timeout (in milliseconds) ends the wait for a lost machine, and also a COPY of which the server reads nothing for so long.",
		FINDS_LEADER, NULL },
	{ "jdbc", connection_for_jdbc, true,
		"socketTimeout (in seconds) ends the wait for a lost machine, and also a statement that returns nothing for so long. "
		"With TLS the error can take twice as long. " JDBC_DIRECT_NOTE,
		FINDS_LEADER, JDBC_SYSCTL_NOTE },
	{ "pgx", connection_for_pgx, true,
		"For version 5. The string has no limit: give each query a context with a deadline, or it can wait for a lost machine for minutes. "
		"Connect without a deadline.",
		FINDS_LEADER, NULL },
	{ "npgsql", connection_for_npgsql, false,
		"Command Timeout (in seconds) ends the wait for a lost machine, and also a statement that takes so long. "
		"Before Npgsql 10, NpgsqlDataSourceBuilder refuses a string with Target Session Attributes: use --driver npgsql-datasource.",
		FINDS_LEADER, NULL },
	{ "node-postgres", connection_for_node, true,
		"query_timeout (in milliseconds) ends the wait for a lost machine, and also for a statement that takes so long; discard a client after that error. "
		"Also set the options connectionTimeoutMillis: 2000, keepAlive: true and keepAliveInitialDelayMillis: 55000; without the last two, direct can wait for ever. "
		"Put the password into PGPASSWORD or into the string.",
		TAKES_ONE_HOST, ONE_HOST_NOTE " " SESSION_NOTE },
	{ "psycopg", connection_for_psycopg, true,
		"For psycopg 3. Give a ConnectionPool the same options as kwargs.", FINDS_LEADER,
		NULL },
	{ "asyncpg", connection_for_asyncpg, true,
		"Import asyncio, socket and asyncpg. init turns keepalives on. asyncpg.connect() takes the same arguments, without min_size; await init on its result. command_timeout (in seconds) ends the wait for a lost machine, and also a statement that takes so long. "
		"A string with target_session_attrs needs asyncpg 0.28.",
		TAKES_ANY_OF_LIST, SESSION_NOTE },
	{ "sqlalchemy", connection_for_sqlalchemy, true,
		"For create_engine(URL, pool_pre_ping=True). Give Alembic the string direct; in alembic.ini, write each % twice. "
		"With postgresql+psycopg, also pass connect_args={\"prepare_threshold\": None}.",
		FINDS_LEADER, NULL },
	{ "django", connection_for_django, true,
		"An entry of DATABASES in settings.py. Run manage.py migrate with the entry direct.",
		FINDS_LEADER, NULL },
	{ "rails", connection_for_rails, true,
		"For DATABASE_URL. Run db:migrate with the string direct. "
		"With PgBouncer before 1.20, run this once as the application's role, or Rails reads intervals as nil: ALTER ROLE CURRENT_USER SET intervalstyle = iso_8601",
		FINDS_LEADER, NULL },
	{ "hikaricp", connection_for_jdbc, true,
		"For jdbcUrl, or spring.datasource.url. "
		"Give Flyway or Liquibase the string direct. socketTimeout (in seconds) ends the wait for a lost machine, and also a statement that returns nothing for so long. " JDBC_DIRECT_NOTE,
		FINDS_LEADER, JDBC_SYSCTL_NOTE },
	{ "npgsql-datasource", connection_for_npgsql_datasource, false,
		"An NpgsqlDataSource, for Npgsql 7 and later. "
		"Command Timeout (in seconds) ends the wait for a lost machine, and also a statement that takes so long.",
		FINDS_LEADER, NULL },
};

static int timeout_of(const struct connection_options *options)
{
	return options->timeout_s != 0 ? options->timeout_s : CONNECTION_TIMEOUT_S;
}

/* A driver that cannot use the list of the servers gets a session through the pooler. */
static bool needs_session(const json_t *connection, const struct driver *driver, const char *use)
{
	const json_t *direct = json_path(connection, "endpoints.direct");
	if (!str_eq(use, "direct") || json_path(connection, "endpoints.session") == NULL)
		return false;
	if (driver->in_list == TAKES_ONE_HOST)
		return !json_is_true(json_object_get(direct, "one_host"));
	return driver->in_list == TAKES_ANY_OF_LIST &&
	       json_array_size(json_object_get(direct, "hosts")) > 1;
}

/* A migration may take hours, so a direct string limits statements only on request. */
static json_t *string_for(const json_t *connection, const struct connection_options *options,
	const struct driver *driver, const char *use)
{
	bool in_session = needs_session(connection, driver, use);
	const json_t *endpoint = json_object_get(
		json_object_get(connection, "endpoints"), in_session ? "session" : use);
	bool pooled = json_is_true(json_object_get(endpoint, "through_pooler"));
	const char *database = options->database != NULL ? options->database : "postgres";
	char session[CONNECTION_DATABASE_BYTES];
	connection_session_database(database, session);
	const struct connection_target t = { .hosts = json_object_get(endpoint, "hosts"),
		.user = options->user != NULL ? options->user : "USER",
		.password = options->password,
		.database = in_session ? session : database,
		.through_pooler = pooled,
		.shares_session = pooled && !in_session,
		.one_host = json_is_true(json_object_get(endpoint, "one_host")),
		.reads = str_eq(use, "read"),
		.verifies = json_path_str(connection, "ca_file") != NULL ||
			    json_path_str(connection, "ca_command") != NULL,
		.silence_s = timeout_of(options),
		.statement_s = str_eq(use, "direct") && options->timeout_s == 0
				       ? 0
				       : timeout_of(options) };
	AUTO(buf) text = BUF_INIT(CONNECTION_STRING_BYTES);
	if (json_array_size(t.hosts) > 0)
		driver->add_string(&text, &t);
	return text.len > 0 && !text.failed ? json_string(text.data) : NULL;
}

static json_t *note_for(const json_t *connection, const struct driver *d)
{
	return d->of_machines == NULL || json_is_true(json_object_get(connection, "services"))
		       ? json_string(d->note)
		       : json_sprintf("%s %s", d->note, d->of_machines);
}

bool connection_set_strings(json_t *connection, const struct connection_options *options)
{
	if (json_object_get(connection, "endpoints") == NULL)
		return false;
	bool has_hosts = json_array_size(json_path(connection, "endpoints.application.hosts")) > 0;
	json_t *strings = json_array();
	size_t count = options->only_basic_drivers ? BASIC_DRIVERS : ARRAY_LEN(drivers);
	for (size_t i = 0; has_hosts && i < count; i++) {
		const struct driver *d = &drivers[i];
		json_auto_t *application = string_for(connection, options, d, "application");
		json_array_append_new(
			strings, json_pack("{s:s,s:O?,s:O?,s:o?,s:o?,s:o,s:b}", "driver", d->name,
					 "string", application, "application", application, "read",
					 string_for(connection, options, d, "read"), "direct",
					 string_for(connection, options, d, "direct"), "note",
					 note_for(connection, d), "tested", d->tested));
	}
	json_object_set_new(connection, "timeout_s", json_integer(timeout_of(options)));
	json_object_set_new(connection, "strings", strings);
	return true;
}
