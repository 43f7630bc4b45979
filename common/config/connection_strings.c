/* Writes the endpoints of a cluster in the syntax of each driver. See connection.h. */
#include <arpa/inet.h>
#include <string.h>

#include "common/config/connection.h"
#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define STRING_BYTES 32768
#define VERIFY	     "&sslmode=verify-full&sslrootcert=" CONNECTION_CA_FILE
/* A login at a pooler may wait for a switchover, and one at PostgreSQL never waits. libpq gives
 * each host of a list the whole time, also a lost one. */
#define CONNECT_S	      2
#define CONNECT_POOLER_S      10
#define CONNECT_EACH_POOLER_S 3
/* JDBC's connectTimeout covers neither TLS nor the login. */
#define CONNECT_TCP_S 1

struct target {
	const json_t *hosts;
	const char *user, *password, *database;
	bool through_pooler, one_host, reads, verifies;
	int silence_s;	 /* for a server that accepts no data */
	int statement_s; /* for a response; 0 = no limit */
};

/* JDBC compares the host with the certificate as text, and Java abbreviates no IPv6 address. */
static void add_host(struct buf *out, const json_t *entry, bool for_java)
{
	const char *host = json_path_or_empty(entry, "host");
	uint16_t groups[8];
	if (for_java && inet_pton(AF_INET6, host, groups) == 1) {
		for (unsigned i = 0; i < 8; i++)
			buf_addf(out, "%c%x", i > 0 ? ':' : '[', (unsigned)ntohs(groups[i]));
		buf_adds(out, "]");
	} else {
		buf_addf(out, strchr(host, ':') != NULL ? "[%s]" : "%s", host);
	}
	buf_addf(out, ":%d", (int)json_path_int(entry, "port"));
}

static void add_hosts(struct buf *out, const struct target *t, bool for_java)
{
	for (size_t i = 0; i < json_array_size(t->hosts); i++) {
		buf_adds(out, i > 0 ? "," : "");
		add_host(out, json_array_get(t->hosts, i), for_java);
	}
}

static void add_encoded(struct buf *out, const char *before, const char *text)
{
	if (text == NULL)
		return;
	buf_adds(out, before);
	buf_add_percent_encoded(out, text, "");
}

static void add_login(struct buf *out, const struct target *t)
{
	add_encoded(out, "postgresql://", t->user);
	add_encoded(out, ":", t->password);
	buf_adds(out, "@");
}

static void add_uri(struct buf *out, const struct target *t)
{
	add_login(out, t);
	add_hosts(out, t, false);
	add_encoded(out, "/", t->database);
	buf_adds(out, t->through_pooler ? "?"
		      : t->reads	? "?target_session_attrs=prefer-standby&"
					: "?target_session_attrs=read-write&");
}

/* The keepalives make a machine that has taken over the address, or has rebooted, reset the
 * connection at once. Linux applies tcp_user_timeout also to a full receive window. */
static void for_libpq(struct buf *out, const struct target *t)
{
	add_uri(out, t);
	buf_addf(out, "connect_timeout=%d",
		!t->through_pooler		? CONNECT_S
		: json_array_size(t->hosts) > 1 ? CONNECT_EACH_POOLER_S
						: CONNECT_POOLER_S);
	buf_addf(out, "&tcp_user_timeout=%d&keepalives_idle=1&keepalives_interval=1%s",
		t->silence_s * 1000, t->verifies ? VERIFY : "");
}

static void for_jdbc(struct buf *out, const struct target *t)
{
	buf_adds(out, "jdbc:postgresql://");
	add_hosts(out, t, true);
	add_encoded(out, "/", t->database);
	add_encoded(out, "?user=", t->user);
	add_encoded(out, "&password=", t->password);
	buf_adds(out, t->through_pooler ? "&prepareThreshold=0"
		      : t->reads	? "&targetServerType=preferSecondary&hostRecheckSeconds=1"
					: "&targetServerType=primary&hostRecheckSeconds=1");
	buf_addf(out, "&connectTimeout=%d", CONNECT_TCP_S);
	if (t->statement_s != 0)
		buf_addf(out, "&socketTimeout=%d", t->statement_s);
	buf_addf(out, "&tcpKeepAlive=true%s", t->verifies ? VERIFY : "");
}

static void for_pgx(struct buf *out, const struct target *t)
{
	add_uri(out, t);
	buf_addf(out, "%sconnect_timeout=%d%s",
		t->through_pooler ? "default_query_exec_mode=exec&" : "", CONNECT_S,
		t->verifies ? VERIFY : "");
}

static void add_npgsql_value(struct buf *out, const char *key, const char *text)
{
	if (text == NULL)
		return;
	buf_addf(out, ";%s=", key);
	if (strpbrk(text, ";=\"' ") != NULL)
		buf_add_quoted(out, '"', text);
	else
		buf_adds(out, text);
}

static void for_npgsql(struct buf *out, const struct target *t)
{
	buf_adds(out, "Host=");
	add_hosts(out, t, false);
	add_npgsql_value(out, "Username", t->user);
	add_npgsql_value(out, "Password", t->password);
	add_npgsql_value(out, "Database", t->database);
	if (t->through_pooler)
		buf_adds(out, ";No Reset On Close=true");
	else if (json_array_size(t->hosts) > 1)
		buf_addf(out, ";Target Session Attributes=%s;Host Recheck Seconds=1",
			t->reads ? "prefer-standby" : "primary");
	buf_addf(out, ";Timeout=%d;Keepalive=1;Command Timeout=%d%s", CONNECT_S, t->statement_s,
		t->verifies ? ";SSL Mode=VerifyFull;Root Certificate=" CONNECTION_CA_FILE : "");
}

/* Version 8.14 takes the brackets around an IPv6 address for a part of a host name. */
static void for_node(struct buf *out, const struct target *t)
{
	const json_t *first = json_array_get(t->hosts, 0);
	const char *host = json_path_or_empty(first, "host");
	bool is_ipv6 = strchr(host, ':') != NULL;
	AUTO(buf) query = BUF_INIT(STRING_BYTES);
	if (!t->one_host)
		return;
	add_login(out, t);
	if (is_ipv6)
		buf_addf(&query, "&host=%s&port=%d", host, (int)json_path_int(first, "port"));
	else
		add_host(out, first, false);
	add_encoded(out, "/", t->database);
	if (t->statement_s != 0)
		buf_addf(&query, "&query_timeout=%d", t->statement_s * 1000);
	buf_adds(&query, t->verifies ? VERIFY : "");
	if (query.len > 0)
		buf_addf(out, "?%s", query.data + 1);
}

static const struct driver {
	const char *name;
	void (*add_string)(struct buf *out, const struct target *t); /* nothing: it has none */
	bool tested;
	const char *note;
} drivers[] = {
	{ "libpq", for_libpq, true,
		"For psql, psycopg and other drivers on libpq 12 or later; prefer-standby needs "
		"14. "
		"Statements may take any time. tcp_user_timeout (in milliseconds) ends the wait "
		"for "
		"a lost machine, and also a COPY of which the server reads nothing for so long." },
	{ "jdbc", for_jdbc, true,
		"socketTimeout (in seconds) ends the wait for a lost machine, and also a statement "
		"that returns nothing for so long. With TLS the error can take twice as long." },
	{ "pgx", for_pgx, true,
		"For version 5. The string has no limit: give each query a context with a "
		"deadline, "
		"or it can wait for a lost machine for minutes. Connect without a deadline." },
	{ "npgsql", for_npgsql, false,
		"Command Timeout (in seconds) ends the wait for a lost machine, and also a "
		"statement "
		"that takes so long." },
	{ "node-postgres", for_node, true,
		"This driver takes one host, so it needs a virtual IP or a balancer's name. "
		"query_timeout (in milliseconds) ends the wait for a lost machine, and also for a "
		"statement that takes so long; discard a client after that error. Also set the "
		"option connectionTimeoutMillis to 2000. Put the password into PGPASSWORD or into "
		"the string." },
};

static int timeout_of(const struct connection_options *options)
{
	return options->timeout_s != 0 ? options->timeout_s : CONNECTION_TIMEOUT_S;
}

/* A migration may take hours, so a direct string limits statements only on request. */
static json_t *string_for(const json_t *connection, const struct connection_options *options,
	const struct driver *driver, const char *use)
{
	const json_t *endpoint = json_object_get(json_object_get(connection, "endpoints"), use);
	const struct target t = { .hosts = json_object_get(endpoint, "hosts"),
		.user = options->user != NULL ? options->user : "USER",
		.password = options->password,
		.database = options->database != NULL ? options->database : "postgres",
		.through_pooler = json_is_true(json_object_get(endpoint, "through_pooler")),
		.one_host = json_is_true(json_object_get(endpoint, "one_host")),
		.reads = str_eq(use, "read"),
		.verifies = json_path_str(connection, "ca_file") != NULL,
		.silence_s = timeout_of(options),
		.statement_s = str_eq(use, "direct") && options->timeout_s == 0
				       ? 0
				       : timeout_of(options) };
	AUTO(buf) text = BUF_INIT(STRING_BYTES);
	if (json_array_size(t.hosts) > 0)
		driver->add_string(&text, &t);
	return text.len > 0 && !text.failed ? json_string(text.data) : NULL;
}

bool connection_set_strings(json_t *connection, const struct connection_options *options)
{
	if (json_object_get(connection, "endpoints") == NULL)
		return false;
	bool has_hosts = json_array_size(json_path(connection, "endpoints.application.hosts")) > 0;
	json_t *strings = json_array();
	for (unsigned i = 0; has_hosts && i < ARRAY_LEN(drivers); i++) {
		const struct driver *d = &drivers[i];
		json_auto_t *application = string_for(connection, options, d, "application");
		json_array_append_new(
			strings, json_pack("{s:s,s:O?,s:O?,s:o?,s:o?,s:s,s:b}", "driver", d->name,
					 "string", application, "application", application, "read",
					 string_for(connection, options, d, "read"), "direct",
					 string_for(connection, options, d, "direct"), "note",
					 d->note, "tested", d->tested));
	}
	json_object_set_new(connection, "timeout_s", json_integer(timeout_of(options)));
	json_object_set_new(connection, "strings", strings);
	return true;
}
