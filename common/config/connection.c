/* See connection.h. */
#include "common/config/connection.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/config/load/local.h"
#include "common/config/sections/pooler.h"
#include "common/config/sections/vip.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define HOSTS_BYTES 16384
#define CA_FILE	    "postgres-ca.crt"
#define VERIFY	    "&sslmode=verify-full&sslrootcert=" CA_FILE
/* A login at a pooler may wait for a switchover, and one at PostgreSQL never waits. */
#define CONNECT_S	 2
#define CONNECT_POOLER_S 10
/* JDBC's connectTimeout covers neither TLS nor the login. */
#define CONNECT_TCP_S 1

struct target {
	struct buf hosts; /* "HOST:PORT,HOST:PORT" */
	struct buf java_hosts;
	unsigned count;
	struct vip_settings vip;
	int vip_port;
	bool is_vip, through_pooler, verifies;
	int64_t ttl_s, short_lease_ms;
};

static void target_done(struct target *t)
{
	buf_done(&t->hosts);
	buf_done(&t->java_hosts);
}

/* JDBC compares the host with the certificate as text, and Java abbreviates no IPv6 address. */
static void add_java_ipv6(struct buf *hosts, const char *comma, const uint16_t groups[8], int port)
{
	buf_addf(hosts, "%s[", comma);
	for (unsigned i = 0; i < 8; i++)
		buf_addf(hosts, "%s%x", i > 0 ? ":" : "", (unsigned)ntohs(groups[i]));
	buf_addf(hosts, "]:%d", port);
}

static void add_host(struct target *t, const char *host, int port)
{
	const char *comma = t->count++ > 0 ? "," : "";
	bool brackets = strchr(host, ':') != NULL;
	uint16_t groups[8];
	buf_addf(&t->hosts, brackets ? "%s[%s]:%d" : "%s%s:%d", comma, host, port);
	if (inet_pton(AF_INET6, host, groups) == 1)
		add_java_ipv6(&t->java_hosts, comma, groups, port);
	else
		buf_addf(&t->java_hosts, brackets ? "%s[%s]:%d" : "%s%s:%d", comma, host, port);
}

/* port 0: the one in the address. */
static void add_address(struct target *t, const char *address, int port)
{
	char host[LIMIT_URL];
	int own_port;
	if (local_split_address(address, 5432, host, sizeof(host), &own_port) && host[0] != '\0')
		add_host(t, host, port != 0 ? port : own_port);
}

static int port_of(const json_t *tree, const char *setting)
{
	char hosts[LIMIT_URL];
	int port;
	const char *listen = json_path_text(tree, setting);
	return listen != NULL && local_split_address(listen, 5432, hosts, sizeof(hosts), &port)
		       ? port
		       : 0;
}

static void add_members(struct target *t, const struct cluster *c, int pooler_port)
{
	for (unsigned i = 0; c != NULL && i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		const char *scheme_end = strstr(m->conn_url, "://");
		char address[LIMIT_URL];
		if (scheme_end != NULL && !m->tags.nofailover &&
			str_copy_n(address, sizeof(address), scheme_end + 3,
				strcspn(scheme_end + 3, "/")))
			add_address(t, address,
				pooler_port != 0 && m->pooler_port != 0 ? m->pooler_port
									: pooler_port);
	}
}

/* The registry also has the nodes that are down. */
static void find_hosts(struct target *t, const json_t *tree, const struct cluster *c)
{
	struct err err = ERR_INIT;
	int pooler_port = port_of(tree, "pooler.listen");
	const char *address;
	json_t *node;
	t->is_vip = vip_settings_read(tree, &t->vip, &err) == ERR_OK && t->vip.address[0] != '\0';
	t->through_pooler = t->is_vip ? t->vip.follows_pooler : pooler_port != 0;
	if (t->is_vip) {
		t->vip_port = t->through_pooler ? pooler_port : port_of(tree, "postgresql.listen");
		add_host(t, t->vip.address, t->vip_port);
		return;
	}
	json_object_foreach(json_path(tree, "raft.nodes"), address, node)
	{
		int port = (int)json_path_int(node, "postgres");
		if (port != 0)
			add_address(t, address, pooler_port != 0 ? pooler_port : port);
	}
	if (t->count == 0)
		add_members(t, c, pooler_port);
}

static int connect_s(const struct target *t)
{
	return t->through_pooler ? CONNECT_POOLER_S : CONNECT_S;
}

/* The limit for drivers that notice a lost machine only by a late response. The rest of ttl is for
 * the next attempt to connect, which may begin with that machine. */
static long long response_s(const struct target *t)
{
	return ((long long)t->ttl_s * 3 + 3) / 4;
}

/* The kernel gives up on a silent server before the next one is promoted, whatever the client waits
 * for. That also bounds each attempt to connect. */
static json_t *for_libpq(const struct target *t)
{
	int64_t silence_ms = t->ttl_s * 375, idle_s = (t->ttl_s + 7) / 8;
	if (t->short_lease_ms != 0 && t->short_lease_ms < silence_ms) {
		silence_ms = t->short_lease_ms;
		idle_s = (silence_ms + 2999) / 3000;
	}
	return json_sprintf(
		"postgresql://USER@%s/postgres?%sconnect_timeout=%d&tcp_user_timeout=%lld"
		"&keepalives_idle=%lld&keepalives_interval=1%s",
		buf_str(&t->hosts), t->through_pooler ? "" : "target_session_attrs=read-write&",
		connect_s(t), (long long)silence_ms, (long long)idle_s, t->verifies ? VERIFY : "");
}

/* After socketTimeout, Java waits as long again when it closes a TLS 1.3 connection. */
static json_t *for_jdbc(const struct target *t)
{
	return json_sprintf("jdbc:postgresql://%s/postgres?user=USER&%sconnectTimeout=%d"
			    "&socketTimeout=%lld%s",
		buf_str(&t->java_hosts),
		t->through_pooler ? "prepareThreshold=0&"
				  : "targetServerType=primary&hostRecheckSeconds=1&",
		CONNECT_TCP_S, (long long)(t->ttl_s + 1) / 2, t->verifies ? VERIFY : "");
}

static json_t *for_pgx(const struct target *t)
{
	return json_sprintf("postgresql://USER@%s/postgres?%sconnect_timeout=%d%s",
		buf_str(&t->hosts),
		t->through_pooler ? "default_query_exec_mode=exec&"
				  : "target_session_attrs=read-write&",
		CONNECT_S, t->verifies ? VERIFY : "");
}

static json_t *for_npgsql(const struct target *t)
{
	return json_sprintf("Host=%s;Username=USER;Database=postgres;%sTimeout=%d;Keepalive=1;"
			    "Command Timeout=%lld%s",
		buf_str(&t->hosts),
		t->through_pooler ? "No Reset On Close=true;"
		: t->count > 1	  ? "Target Session Attributes=primary;Host Recheck Seconds=1;"
				  : "",
		CONNECT_S, response_s(t),
		t->verifies ? ";SSL Mode=VerifyFull;Root Certificate=" CA_FILE : "");
}

static json_t *for_node(const struct target *t)
{
	if (!t->is_vip)
		return json_null();
	/* Version 8.14 takes the brackets around an IPv6 address for a part of a host name. */
	if (strchr(t->vip.address, ':') != NULL)
		return json_sprintf(
			"postgresql://USER@/postgres?host=%s&port=%d&query_timeout=%lld%s",
			t->vip.address, t->vip_port, response_s(t) * 1000,
			t->verifies ? VERIFY : "");
	return json_sprintf("postgresql://USER@%s/postgres?query_timeout=%lld%s",
		buf_str(&t->hosts), response_s(t) * 1000, t->verifies ? VERIFY : "");
}

static const struct driver {
	const char *name;
	json_t *(*make)(const struct target *t);
	bool tested;
	const char *note;
} drivers[] = {
	{ "libpq", for_libpq, true, "For psql, psycopg and other drivers on libpq 12 or later." },
	{ "jdbc", for_jdbc, true,
		"socketTimeout (in seconds) must exceed the longest statement, and a lost machine "
		"stops a client for that long, or twice as long with TLS." },
	{ "pgx", for_pgx, true,
		"For version 5. Give each query a context with a deadline, such as three quarters "
		"of ttl, or it can wait for a lost machine for minutes. Connect without a "
		"deadline." },
	{ "npgsql", for_npgsql, false,
		"Command Timeout (in seconds) must exceed the longest statement, and a lost "
		"machine stops a client for that long." },
	{ "node-postgres", for_node, true,
		"This driver takes one host, so it needs a virtual IP. Also set the option "
		"connectionTimeoutMillis to 2000. query_timeout (in milliseconds) must exceed the "
		"longest statement; discard a client after that error. Put the password into "
		"PGPASSWORD or into the string." },
};

json_t *connection_describe(
	const json_t *tree, const struct cluster *c, int64_t ttl_ms, int64_t short_lease_ms)
{
	AUTO(target)
	t = { .hosts = BUF_INIT(HOSTS_BYTES),
		.java_hosts = BUF_INIT(HOSTS_BYTES),
		.verifies = json_is_true(json_path(tree, "raft.managed")),
		.ttl_s = ttl_ms / 1000,
		.short_lease_ms = short_lease_ms };
	json_t *strings = json_array();
	find_hosts(&t, tree, c);
	for (unsigned i = 0; t.count > 0 && i < ARRAY_LEN(drivers); i++)
		json_array_append_new(
			strings, json_pack("{s:s,s:o?,s:s,s:b}", "driver", drivers[i].name,
					 "string", drivers[i].make(&t), "note", drivers[i].note,
					 "tested", drivers[i].tested));
	return json_pack("{s:b,s:o?,s:o}", "through_pooler", t.through_pooler, "ca_file",
		t.verifies ? json_sprintf("%s/" CA_FILE, json_path_or_empty(tree, "raft.data_dir"))
			   : NULL,
		"strings", strings);
}
