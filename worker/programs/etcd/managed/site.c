/* See site.h. */
#include "worker/programs/etcd/managed/site.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/authorities.h"
#include "worker/programs/etcd/managed/private_files.h"

#define SITE_PEM_BYTES	    32768
#define EPOCHS_PER_RECOVERY 1000

/* The DCS may have been recovered on a node that had missed some epochs, and the other site ignores
 * a description with a lower number. "recovered" is a time in seconds. */
static json_int_t description_epoch(const json_t *registry)
{
	return json_path_int(registry, "recovered") * EPOCHS_PER_RECOVERY +
	       json_path_int(registry, "epoch");
}

json_t *site_describe(const json_t *registry, const json_t *authorities, const json_t *config)
{
	AUTO(buf) clients = BUF_INIT(SITE_PEM_BYTES);
	json_t *nodes = json_object(), *node;
	const char *name;
	authorities_add_trusted(authorities, registry, "clients", &clients);
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		json_object_set_new(nodes, name,
			json_pack("{s:O*,s:O*,s:O*,s:O*}", "raft", json_object_get(node, "raft"),
				"host", json_object_get(node, "host"), "postgres",
				json_object_get(node, "postgres"), "key",
				json_object_get(node, "key")));
	}
	return json_pack("{s:O*,s:O*,s:I,s:o*,s:o,s:s,s:s}", "scope",
		json_object_get(registry, "scope"), "rotate", json_object_get(registry, "rotate"),
		"epoch", description_epoch(registry), "primary",
		json_object_size(config) > 0 ? json_boolean(!dynamic_is_standby_cluster(config))
					     : NULL,
		"nodes", nodes, "clients", buf_str(&clients), "servers",
		json_path_or_empty(registry, "settings.server_authorities"));
}

void site_slot_name(const char *scope, char out[static 64])
{
	char name[LIMIT_NAME];
	snprintf(name, sizeof(name), SITE_SLOT_PREFIX "%s", scope);
	str_slot_name(name, out);
}

/* In a standby cluster nobody streams from it, and it would keep all WAL. */
json_t *site_slot(void)
{
	return json_pack("{s:s,s:s}", "type", "physical", "cluster_type", "primary");
}

json_t *site_standby_section(const json_t *registry)
{
	AUTO(buf) hosts = BUF_INIT(4096);
	AUTO(buf) ports = BUF_INIT(4096);
	char slot[64];
	const char *name;
	json_t *node;
	json_object_foreach(json_path(registry, "site.nodes"), name, node)
	{
		if (json_path_int(node, "postgres") == 0)
			continue;
		buf_addf(
			&hosts, "%s%s", hosts.len > 0 ? "," : "", json_path_or_empty(node, "host"));
		buf_addf(&ports, "%s%lld", ports.len > 0 ? "," : "",
			(long long)json_path_int(node, "postgres"));
	}
	site_slot_name(json_path_or_empty(registry, "scope"), slot);
	return hosts.len == 0 ? NULL
			      : json_pack("{s:s,s:s,s:s}", "host", buf_str(&hosts), "port",
					buf_str(&ports), "primary_slot_name", slot);
}

enum err_code site_may_link(const json_t *registry, const char *scope, const char *name,
	const char *key, struct err *err)
{
	const json_t *site = json_object_get(registry, "site");
	const char *own = json_path_or_empty(registry, "scope");
	char slot[64], own_slot[64];
	if (scope == NULL || !registry_name_ok(scope))
		return err_set(err, ERR_PROTO, 0, "the request of the second site is malformed");
	site_slot_name(scope, slot);
	site_slot_name(own, own_slot);
	if (str_eq(slot, own_slot))
		return err_set(err, ERR_CONFLICT, 0,
			"the first site has the name %s: give the second another with --cluster",
			own);
	if (registry_node(registry, name) != NULL)
		return err_set(err, ERR_CONFLICT, 0,
			"the name %s is in use at the first site: choose another with --name",
			name);
	/* An init that was interrupted is repeated with the same key. */
	if (site != NULL && !(str_eq(json_path_str(site, "scope"), scope) &&
				    registry_find(site, "nodes", "key", key) != NULL))
		return err_set(err, ERR_CONFLICT, 0,
			"the cluster %s has the second site %s already, and one is the limit: remove it first with pgregent leave --site %s",
			own, json_path_or_empty(site, "scope"), json_path_or_empty(site, "scope"));
	return ERR_OK;
}

static bool is_node(const char *name, const json_t *node)
{
	struct raft_place at;
	struct in6_addr ip;
	return registry_name_ok(name) && registry_place(node, &at) &&
	       str_eq(at.host, json_path_str(node, "host")) &&
	       inet_pton(strchr(at.host, ':') != NULL ? AF_INET6 : AF_INET, at.host, &ip) == 1 &&
	       strlen(json_path_or_empty(node, "key")) == PKI_HASH_TEXT - 1 &&
	       json_path_int(node, "postgres") >= 0 && json_path_int(node, "postgres") < 65536;
}

/* PostgreSQL would not start with a file of authorities that it cannot read. */
static bool is_pem(const char *text, bool may_be_empty)
{
	return text != NULL && strlen(text) <= SITE_PEM_BYTES &&
	       (text[0] == '\0' ? may_be_empty : pki_are_certificates(text));
}

enum err_code site_store(json_t *registry, const json_t *description, struct err *err)
{
	json_t *nodes = json_object_get(description, "nodes"), *node;
	const char *name, *known = json_path_str(registry, "site.scope");
	const char *scope = json_path_or_empty(description, "scope");
	bool good = registry_name_ok(scope) && (known == NULL || str_eq(known, scope)) &&
		    json_object_size(nodes) > 0 && json_object_size(nodes) <= REGISTRY_NODES_MAX &&
		    is_pem(json_path_str(description, "clients"), false) &&
		    is_pem(json_path_str(description, "servers"), true);
	json_object_foreach(nodes, name, node)
	{
		good = good && is_node(name, node);
	}
	if (!good)
		return err_set(err, ERR_PROTO, 0, "the description of the site is malformed");
	/* A late message must not bring back an authority that a leave has replaced. */
	if (json_path_int(description, "epoch") < json_path_int(registry, "site.epoch"))
		return ERR_OK;
	if (known == NULL) { /* What a former site did and knew does not count. */
		json_object_del(registry, "site_order");
		json_object_del(registry, "site_knows");
	}
	return json_object_set(registry, "site", (json_t *)description) == 0
		       ? ERR_OK
		       : err_set(err, ERR_NOMEM, 0, "out of memory");
}
