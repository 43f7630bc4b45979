/* The addresses that follow a failover, for each use. See connection.h. */
#include "common/config/connection.h"

#include <stdio.h>
#include <string.h>

#include "common/config/load/local.h"
#include "common/config/load/setting.h"
#include "common/config/sections/chart.h"
#include "common/config/sections/vip.h"
#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define CA_COMMAND "kubectl get secret %s -n %s -o jsonpath='{.data.ca\\.crt}' | base64 -d >%s"

enum port_kind { PORT_POSTGRES, PORT_WRITE, PORT_READ, PORT_COUNT };

struct layout {
	const json_t *tree;
	const struct cluster *cluster;
	struct vip_settings vip;
	const char *name;      /* the cluster's host name; NULL = none */
	int ports[PORT_COUNT]; /* of this node; 0 = none */
};

static void add_host(json_t *hosts, const char *host, int port)
{
	json_array_append_new(hosts, json_pack("{s:s,s:i}", "host", host, "port", port));
}

/* port 0: the one in the address. */
static void add_address(json_t *hosts, const char *address, int port)
{
	char host[LIMIT_URL];
	int own_port;
	if (local_split_address(address, 5432, host, sizeof(host), &own_port) && host[0] != '\0')
		add_host(hosts, host, port != 0 ? port : own_port);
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

/* A member publishes only its write port. If that differs from this node's, its read port is not
 * known either. */
static void add_members(json_t *hosts, const struct layout *l, enum port_kind kind, bool reads)
{
	for (unsigned i = 0; l->cluster != NULL && i < l->cluster->member_count; i++) {
		const struct member *m = &l->cluster->members[i];
		const char *scheme_end = strstr(m->conn_url, "://");
		bool has_own_port = m->pooler_port != 0 && m->pooler_port != l->ports[PORT_WRITE];
		bool left_out =
			reads && kind == PORT_POSTGRES ? m->tags.noloadbalance : m->tags.nofailover;
		char address[LIMIT_URL];
		if (scheme_end == NULL || left_out || (kind == PORT_READ && has_own_port) ||
			!str_copy_n(address, sizeof(address), scheme_end + 3,
				strcspn(scheme_end + 3, "/")))
			continue;
		add_address(hosts, address,
			kind == PORT_POSTGRES ? 0
			: has_own_port	      ? m->pooler_port
					      : l->ports[kind]);
	}
}

/* The registry also has the nodes that are down. */
static void add_nodes(json_t *hosts, const struct layout *l, enum port_kind kind, bool reads)
{
	size_t before = json_array_size(hosts);
	const char *address;
	json_t *node;
	json_object_foreach(json_path(l->tree, "raft.nodes"), address, node)
	{
		int port = (int)json_path_int(node, "postgres");
		if (port != 0)
			add_address(hosts, address, kind == PORT_POSTGRES ? port : l->ports[kind]);
	}
	if (json_array_size(hosts) == before)
		add_members(hosts, l, kind, reads);
}

/* The host name stands for the virtual IP. Without one, nothing says where the name leads, so the
 * nodes follow it in the list. An address that is at the leader cannot serve reads, and one that
 * follows the pooler may be at a replica. */
static json_t *endpoint(const struct layout *l, enum port_kind kind, bool reads)
{
	bool has_vip = l->vip.address[0] != '\0';
	bool is_shared = kind != PORT_POSTGRES || (!reads && !(has_vip && l->vip.follows_pooler));
	const char *one_host = !is_shared	 ? NULL
			       : l->name != NULL ? l->name
			       : has_vip	 ? l->vip.address
						 : NULL;
	json_t *hosts = json_array();
	if (one_host != NULL)
		add_host(hosts, one_host, l->ports[kind]);
	if (one_host == NULL || !has_vip)
		add_nodes(hosts, l, kind, reads);
	return json_pack("{s:o,s:b,s:b}", "hosts", hosts, "through_pooler", kind != PORT_POSTGRES,
		"one_host", one_host != NULL);
}

void connection_session_database(const char *database, char out[static CONNECTION_DATABASE_BYTES])
{
	size_t plain = strspn(
		database, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.");
	if (database[plain] == '\0' && str_format(out, CONNECTION_DATABASE_BYTES,
					       "%s" CONNECTION_SESSION_SUFFIX, database))
		return;
	snprintf(out, CONNECTION_DATABASE_BYTES, "%.*s_%016llx" CONNECTION_SESSION_SUFFIX,
		plain < 32 ? (int)plain : 32, database,
		(unsigned long long)hash_add_str(HASH_START, database));
}

static void add_service(json_t *hosts, const json_t *tree, const char *suffix, int port)
{
	char host[LIMIT_URL];
	if (str_format(host, sizeof(host), "%s%s.%s.svc", json_path_or_empty(tree, "scope"), suffix,
		    chart_namespace(tree)))
		add_host(hosts, host, port);
}

/* The Service of the replicas leads nowhere while none is ready, so the leader's follows it. */
static json_t *service_endpoint(const json_t *tree, enum port_kind kind, bool reads)
{
	static const int ports[] = {
		[PORT_POSTGRES] = 5432, [PORT_WRITE] = 6432, [PORT_READ] = 6433
	};
	json_t *hosts = json_array();
	if (kind == PORT_POSTGRES && reads && json_path_int(tree, "kubernetes.chart.replicas") > 1)
		add_service(hosts, tree, "-repl", ports[kind]);
	add_service(hosts, tree, kind == PORT_POSTGRES ? "" : "-pooler", ports[kind]);
	return json_pack("{s:o,s:b,s:b}", "hosts", hosts, "through_pooler", kind != PORT_POSTGRES,
		"one_host", true);
}

/* The address of a pod ends with the pod, so the strings name the Services of the Helm chart. */
static json_t *describe_services(const json_t *tree)
{
	bool pooled = port_of(tree, "pooler.listen") != 0;
	bool reads_pooled = pooled && port_of(tree, "pooler.read_listen") != 0;
	const char *secret = json_path_text(tree, "kubernetes.chart.tls_secret");
	json_t *ca_command = secret == NULL ? NULL
					    : json_sprintf(CA_COMMAND, secret,
						      chart_namespace(tree), CONNECTION_CA_FILE);
	json_t *connection = json_pack("{s:b,s:n,s:n,s:n,s:b,s:o*,s:{s:o,s:o,s:o}}",
		"through_pooler", pooled, "ca_file", "host_name", "vip", "services", true,
		"ca_command", ca_command, "endpoints", "application",
		service_endpoint(tree, pooled ? PORT_WRITE : PORT_POSTGRES, false), "read",
		service_endpoint(tree, reads_pooled ? PORT_READ : PORT_POSTGRES, true), "direct",
		service_endpoint(tree, PORT_POSTGRES, false));
	connection_set_strings(
		connection, &(struct connection_options){ .only_basic_drivers = true });
	return connection;
}

json_t *connection_describe(const json_t *tree, const struct cluster *c)
{
	if (chart_is_used(tree))
		return describe_services(tree);
	struct err err = ERR_INIT;
	struct layout l = { .tree = tree,
		.cluster = c,
		.name = json_path_text(tree, "raft.host_name"),
		.ports = { port_of(tree, "postgresql.listen"), port_of(tree, "pooler.listen"),
			port_of(tree, "pooler.read_listen") } };
	bool has_vip = vip_settings_read(tree, &l.vip, &err) == ERR_OK && l.vip.address[0] != '\0';
	bool pooled = has_vip ? l.vip.follows_pooler : l.ports[PORT_WRITE] != 0;
	bool reads_pooled =
		pooled && l.ports[PORT_READ] != 0 &&
		(!has_vip || vip_reaches(&l.vip, json_path_or_empty(tree, "pooler.read_listen")));
	json_t *ca_file = json_is_true(json_path(tree, "raft.managed"))
				  ? json_sprintf("%s/" CONNECTION_CA_FILE,
					    json_path_or_empty(tree, "raft.data_dir"))
				  : NULL;
	json_t *connection = json_pack("{s:b,s:o?,s:s?,s:s?,s:{s:o,s:o,s:o}}", "through_pooler",
		pooled, "ca_file", ca_file, "host_name", l.name, "vip",
		has_vip ? l.vip.address : NULL, "endpoints", "application",
		endpoint(&l, pooled ? PORT_WRITE : PORT_POSTGRES, false), "read",
		endpoint(&l, reads_pooled ? PORT_READ : PORT_POSTGRES, true), "direct",
		endpoint(&l, PORT_POSTGRES, false));
	if (pooled && setting_bool(json_path(tree, "pooler.list_databases"), false))
		json_object_set_new(json_object_get(connection, "endpoints"), "session",
			endpoint(&l, PORT_WRITE, false));
	connection_set_strings(
		connection, &(struct connection_options){ .only_basic_drivers = true });
	return connection;
}
