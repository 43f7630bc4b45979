/* Writes the endpoints of a cluster in the syntax of each driver. See connection_syntax.h. */
#include "common/config/connection_syntax.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/config/connection.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define VERIFY "&sslmode=verify-full&sslrootcert=" CONNECTION_CA_FILE
/* A login at a pooler may wait for a switchover, and one at PostgreSQL never waits. libpq gives
 * each host of a list the whole time, also a lost one. */
#define CONNECT_S	      2
#define CONNECT_POOLER_S      10
#define CONNECT_EACH_POOLER_S 3
/* JDBC's connectTimeout covers neither TLS nor the login. */
#define CONNECT_TCP_S 1
/* Linux's default, which some drivers cannot change. */
#define KEEPALIVE_PROBES 9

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

static void add_hosts(struct buf *out, const struct connection_target *t, bool for_java)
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

static void add_login(struct buf *out, const char *scheme, const struct connection_target *t)
{
	add_encoded(out, scheme, t->user);
	add_encoded(out, ":", t->password);
	buf_adds(out, "@");
}

/* "host=a,b&port=1,2", for drivers whose URL takes only one host. */
static void add_host_and_port_lists(
	struct buf *out, const struct connection_target *t, const char *before, const char *between)
{
	for (size_t i = 0; i < json_array_size(t->hosts); i++)
		buf_addf(out, "%s%s", i > 0 ? "," : before,
			json_path_or_empty(json_array_get(t->hosts, i), "host"));
	for (size_t i = 0; i < json_array_size(t->hosts); i++)
		buf_addf(out, "%s%d", i > 0 ? "," : between,
			(int)json_path_int(json_array_get(t->hosts, i), "port"));
}

static bool has_list(const struct connection_target *t)
{
	return json_array_size(t->hosts) > 1;
}

/* A busy server answers keepalives, so they end only the wait for a lost machine. The probes begin
 * after keepalive_idle_s(), and the last one ends at about silence_s. */
static int keepalive_interval_s(const struct connection_target *t)
{
	int interval_s = t->silence_s / (KEEPALIVE_PROBES + 4);
	return interval_s > 0 ? interval_s : 1;
}

static int keepalive_idle_s(const struct connection_target *t)
{
	int idle_s = t->silence_s - KEEPALIVE_PROBES * keepalive_interval_s(t);
	return idle_s > 0 ? idle_s : 1;
}

/* NULL: the pooler chooses the server. */
static const char *session_attrs(const struct connection_target *t)
{
	return t->through_pooler ? NULL : t->reads ? "prefer-standby" : "read-write";
}

static void add_uri(struct buf *out, const struct connection_target *t)
{
	add_login(out, "postgresql://", t);
	add_hosts(out, t, false);
	add_encoded(out, "/", t->database);
	buf_adds(out, "?");
}

static void add_session_attrs(struct buf *out, const struct connection_target *t)
{
	if (session_attrs(t) != NULL)
		buf_addf(out, "target_session_attrs=%s&", session_attrs(t));
}

/* The keepalives make a machine that has taken over the address, or has rebooted, reset the
 * connection at once. Linux applies tcp_user_timeout also to a full receive window. */
static void add_libpq_options(struct buf *out, const struct connection_target *t)
{
	add_session_attrs(out, t);
	buf_addf(out, "connect_timeout=%d",
		!t->through_pooler ? CONNECT_S
		: has_list(t)	   ? CONNECT_EACH_POOLER_S
				   : CONNECT_POOLER_S);
	buf_addf(out, "&tcp_user_timeout=%d&keepalives_idle=1&keepalives_interval=1%s",
		t->silence_s * 1000, t->verifies ? VERIFY : "");
}

void connection_for_libpq(struct buf *out, const struct connection_target *t)
{
	add_uri(out, t);
	add_libpq_options(out, t);
}

void connection_for_jdbc(struct buf *out, const struct connection_target *t)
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

void connection_for_pgx(struct buf *out, const struct connection_target *t)
{
	add_uri(out, t);
	add_session_attrs(out, t);
	buf_addf(out, "%sconnect_timeout=%d%s",
		t->through_pooler ? "default_query_exec_mode=exec&" : "", CONNECT_S,
		t->verifies ? VERIFY : "");
}

static bool is_ascii(const char *text)
{
	while (*text != '\0' && (unsigned char)*text < 0x80)
		text++;
	return *text == '\0';
}

static void add_npgsql_value(struct buf *out, const char *key, const char *text)
{
	if (text == NULL)
		return;
	buf_addf(out, ";%s=", key);
	/* .NET trims all of Unicode's blanks from a value without quotes. */
	if (strpbrk(text, ";=\"' ") != NULL || !is_ascii(text))
		buf_add_quoted(out, '"', text);
	else
		buf_adds(out, text);
}

static void add_npgsql(struct buf *out, const struct connection_target *t, bool chooses_server)
{
	buf_adds(out, "Host=");
	add_hosts(out, t, false);
	add_npgsql_value(out, "Username", t->user);
	add_npgsql_value(out, "Password", t->password);
	add_npgsql_value(out, "Database", t->database);
	if (t->through_pooler)
		buf_adds(out, ";No Reset On Close=true");
	else if (has_list(t))
		buf_addf(out, "%s;Host Recheck Seconds=1",
			!chooses_server ? ""
			: t->reads	? ";Target Session Attributes=prefer-standby"
					: ";Target Session Attributes=primary");
	buf_addf(out, ";Tcp Keepalive Time=%d;Tcp Keepalive Interval=%d", keepalive_idle_s(t),
		keepalive_interval_s(t));
	buf_addf(out, ";Timeout=%d;Keepalive=1;Command Timeout=%d%s", CONNECT_S, t->statement_s,
		t->verifies ? ";SSL Mode=VerifyFull;Root Certificate=" CONNECTION_CA_FILE : "");
}

void connection_for_npgsql(struct buf *out, const struct connection_target *t)
{
	add_npgsql(out, t, true);
}

/* Before version 10, the builder refuses Target Session Attributes in the string. */
void connection_for_npgsql_datasource(struct buf *out, const struct connection_target *t)
{
	AUTO(buf) string = BUF_INIT(CONNECTION_STRING_BYTES);
	add_npgsql(&string, t, false);
	out->failed |= string.failed;
	buf_adds(out, "new NpgsqlDataSourceBuilder(@");
	buf_add_quoted(out, '"', buf_str(&string));
	if (t->through_pooler || !has_list(t))
		buf_adds(out, ").Build()");
	else
		buf_addf(out, ").BuildMultiHost().WithTargetSession(TargetSessionAttributes.%s)",
			t->reads ? "PreferStandby" : "Primary");
}

/* The driver decodes the path with decodeURI(), which leaves reserved characters encoded. So no
 * path can hold ? or #, nor a segment of dots. Without a path, the database has the role's name. */
static bool add_node_database(struct buf *out, const struct connection_target *t)
{
	bool fits = strpbrk(t->database, "?#") == NULL && !str_in_list(".", t->database, '/') &&
		    !str_in_list("..", t->database, '/');
	buf_adds(out, "/");
	if (fits)
		buf_add_percent_encoded(out, t->database, ";/:@&=+$,");
	return fits || str_eq(t->database, t->user);
}

/* Version 8.14 takes the brackets around an IPv6 address for a part of a host name. */
void connection_for_node(struct buf *out, const struct connection_target *t)
{
	const json_t *first = json_array_get(t->hosts, 0);
	const char *host = json_path_or_empty(first, "host");
	bool is_ipv6 = strchr(host, ':') != NULL;
	AUTO(buf) query = BUF_INIT(CONNECTION_STRING_BYTES);
	if (!t->one_host)
		return;
	add_login(out, "postgresql://", t);
	if (is_ipv6)
		buf_addf(&query, "&host=%s&port=%d", host, (int)json_path_int(first, "port"));
	else
		add_host(out, first, false);
	if (!add_node_database(out, t)) {
		buf_reset(out);
		return;
	}
	if (t->statement_s != 0)
		buf_addf(&query, "&query_timeout=%d", t->statement_s * 1000);
	buf_adds(&query, t->verifies ? VERIFY : "");
	if (query.len > 0)
		buf_addf(out, "?%s", query.data + 1);
}

/* A percent-encoded URL needs no escapes between the quotes. */
void connection_for_psycopg(struct buf *out, const struct connection_target *t)
{
	buf_adds(out, "psycopg.connect(\"");
	connection_for_libpq(out, t);
	buf_addf(out, "\"%s)", t->shares_session ? ", prepare_threshold=None" : "");
}

/* The driver has no option for keepalives, and without them it waits for ever: also after
 * command_timeout, when a pool takes the connection back. init must return an awaitable. On macOS,
 * Python has no name for the idle time, which is option 16 there. */
static void add_asyncpg_keepalives(struct buf *out, const struct connection_target *t)
{
	buf_addf(out,
		", init=lambda c: asyncio.to_thread(lambda: "
		"[c._transport.get_extra_info(\"socket\").setsockopt(*o) for o in ("
		"(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1), "
		"(socket.IPPROTO_TCP, getattr(socket, \"TCP_KEEPIDLE\", 16), %d), "
		"(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, %d))])",
		keepalive_idle_s(t), keepalive_interval_s(t));
}

/* The driver sends each parameter that it does not know to the server, which refuses it. Before
 * version 0.28 that includes target_session_attrs. Python's own parser refuses a list of IPv6
 * addresses in the usual place. A comma in the role's name breaks the driver's SCRAM message. */
void connection_for_asyncpg(struct buf *out, const struct connection_target *t)
{
	AUTO(buf) query = BUF_INIT(CONNECTION_STRING_BYTES);
	if (strchr(t->user, ',') != NULL)
		return;
	buf_adds(out, "asyncpg.create_pool(\"");
	add_login(out, "postgresql://", t);
	buf_adds(&query, has_list(t) ? "&host=" : "");
	add_hosts(has_list(t) ? &query : out, t, false);
	add_encoded(out, "/", t->database);
	if (has_list(t))
		add_encoded(&query, "&target_session_attrs=", session_attrs(t));
	buf_adds(&query, t->verifies ? VERIFY : "");
	out->failed |= query.failed;
	if (query.len > 0)
		buf_addf(out, "?%s", query.data + 1);
	buf_addf(out, "\", min_size=1%s", t->shares_session ? ", statement_cache_size=0" : "");
	if (t->statement_s != 0)
		buf_addf(out, ", command_timeout=%d", t->statement_s);
	add_asyncpg_keepalives(out, t);
	buf_adds(out, ")");
}

/* Only version 2.1 decodes the path, so a name that needs encoding is given as a parameter. */
void connection_for_sqlalchemy(struct buf *out, const struct connection_target *t)
{
	AUTO(buf) encoded = BUF_INIT(CONNECTION_STRING_BYTES);
	buf_add_percent_encoded(&encoded, t->database, "");
	add_login(out, "postgresql+psycopg2://", t);
	if (!has_list(t))
		add_hosts(out, t, false);
	buf_addf(out, str_eq(buf_str(&encoded), t->database) ? "/%s?" : "/?dbname=%s&",
		buf_str(&encoded));
	if (has_list(t)) {
		add_host_and_port_lists(out, t, "host=", "&port=");
		buf_adds(out, "&");
	}
	add_libpq_options(out, t);
}

static void add_python_entry(struct buf *out, const char *key, const char *text)
{
	if (text == NULL)
		return;
	buf_addf(out, ", \"%s\": \"", key);
	for (const char *c = text; *c != '\0'; c++)
		buf_addf(out, "%s%c", *c == '"' || *c == '\\' ? "\\" : "", *c);
	buf_adds(out, "\"");
}

/* Django 4.2 and later turn psycopg's prepared statements off by themselves. */
void connection_for_django(struct buf *out, const struct connection_target *t)
{
	AUTO(buf) options = BUF_INIT(CONNECTION_STRING_BYTES);
	buf_adds(out, "{\"ENGINE\": \"django.db.backends.postgresql\"");
	add_python_entry(out, "NAME", t->database);
	add_python_entry(out, "USER", t->user);
	add_python_entry(out, "PASSWORD", t->password);
	add_host_and_port_lists(out, t, ", \"HOST\": \"", "\", \"PORT\": \"");
	buf_addf(out, "\"%s, \"OPTIONS\": {\"",
		t->shares_session ? ", \"DISABLE_SERVER_SIDE_CURSORS\": True" : "");
	add_libpq_options(&options, t);
	for (const char *c = buf_str(&options); *c != '\0'; c++) {
		if (*c == '=' || *c == '&')
			buf_adds(out, *c == '=' ? "\": \"" : "\", \"");
		else
			buf_add(out, c, 1);
	}
	buf_adds(out, "\"}}");
}

/* Ruby's parser refuses a list of hosts, and Rails 6.1 reads them from the parameters only in a URL
 * without slashes. */
void connection_for_rails(struct buf *out, const struct connection_target *t)
{
	if (has_list(t)) {
		add_encoded(out, "postgresql:", t->database);
		add_encoded(out, "?username=", t->user);
		add_encoded(out, "&password=", t->password);
		add_host_and_port_lists(out, t, "&host=", "&port=");
		buf_adds(out, "&");
	} else {
		add_uri(out, t);
	}
	buf_adds(out, t->shares_session ? "prepared_statements=false&advisory_locks=false&" : "");
	add_libpq_options(out, t);
}
