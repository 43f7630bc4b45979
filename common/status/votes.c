/* See votes.h. */
#include "common/status/votes.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"

static size_t host_len(const char *address)
{
	const char *colon = strrchr(address, ':');
	return colon != NULL ? (size_t)(colon - address) : strlen(address);
}

/* Without a registry only a node's own report has its name. Otherwise the host tells, unless
 * several members share it. */
static json_t *name_at(const json_t *members, const char *address)
{
	json_t *by_host = NULL;
	unsigned on_host = 0;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		const json_t *own = json_array_get(json_object_get(m, "etcd_nodes"), 0);
		const char *postgres = json_path_str(m, "address");
		if (str_eq(json_path_str(own, "address"), address) &&
			json_path_str(own, "name") != NULL)
			return json_object_get(own, "name");
		if (postgres != NULL && host_len(postgres) == host_len(address) &&
			memcmp(postgres, address, host_len(address)) == 0 && on_host++ == 0)
			by_host = own == NULL ? json_object_get(m, "name") : NULL;
	}
	return on_host == 1 ? by_host : NULL;
}

/* A member that is cut off from the DCS misses all nodes, so its word does not count. */
static bool is_missed(const json_t *members, const char *address)
{
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i),
			     *nodes = json_object_get(m, "etcd_nodes");
		for (size_t k = 0;
			json_is_true(json_path(m, "dcs.reachable")) && k < json_array_size(nodes);
			k++) {
			const json_t *n = json_array_get(nodes, k);
			if (str_eq(json_path_str(n, "address"), address) &&
				json_is_false(json_object_get(n, "responds")))
				return true;
		}
	}
	return false;
}

void votes_collect(json_t *status, const json_t *leader)
{
	const json_t *members = json_object_get(status, "members");
	const json_t *seen = json_object_get(leader, "etcd_nodes");
	for (size_t i = 0; !json_is_array(seen) && i < json_array_size(members); i++)
		seen = json_object_get(json_array_get(members, i), "etcd_nodes");
	if (!json_is_array(seen))
		return;
	json_t *nodes = json_deep_copy(seen);
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *n = json_array_get(nodes, i);
		const char *address = json_path_str(n, "address");
		json_t *name = address != NULL ? name_at(members, address) : NULL;
		if (json_path_str(n, "name") == NULL && name != NULL)
			json_object_set(n, "name", name);
		if (is_missed(members, address))
			json_object_set_new(n, "responds", json_false());
	}
	json_object_set_new(json_object_get(status, "dcs"), "nodes", nodes);
}

/* pgregentctl notices a lost machine some seconds before the members do. */
static bool vote_counts(const json_t *status, const json_t *node)
{
	const json_t *member = status_member(status, json_path_str(node, "name"));
	return json_is_true(json_object_get(node, "votes")) &&
	       json_is_true(json_object_get(node, "responds")) &&
	       !json_is_true(json_object_get(member, "unreachable"));
}

int votes_margin(const json_t *status)
{
	const json_t *nodes = json_path(status, "dcs.nodes");
	int voters = 0, responding = 0;
	if (!json_is_array(nodes))
		return -1;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		voters += json_is_true(json_object_get(json_array_get(nodes, i), "votes"));
		responding += vote_counts(status, json_array_get(nodes, i));
	}
	return responding > voters / 2 ? responding - voters / 2 - 1 : 0;
}

bool votes_outlast_leader(const json_t *status)
{
	const json_t *nodes = json_path(status, "dcs.nodes");
	int voters = 0, others = 0;
	bool leader_known = false, unnamed = false;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		const json_t *n = json_array_get(nodes, i);
		const char *name = json_path_str(n, "name");
		bool of_leader = name != NULL && str_eq(name, json_path_str(status, "leader"));
		bool votes = json_is_true(json_object_get(n, "votes"));
		bool counts = vote_counts(status, n);
		leader_known |= of_leader;
		unnamed |= name == NULL && counts;
		voters += votes;
		others += counts && !of_leader;
	}
	return !json_is_array(nodes) || 2 * (others - (!leader_known && unnamed)) > voters;
}
