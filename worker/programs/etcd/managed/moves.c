/* See moves.h. */
#include "worker/programs/etcd/managed/moves.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"

enum err_code moves_enter(json_t *registry, const json_t *addresses, struct err *err)
{
	json_auto_t *before = json_deep_copy(registry);
	const char *name;
	json_t *address;
	json_object_foreach((json_t *)addresses, name, address)
	{
		const char *host = json_string_value(address);
		json_t *own = registry_node(registry, name);
		json_t *node =
			own != NULL ? own : registry_node(json_object_get(registry, "site"), name);
		struct raft_place at;
		if (!registry_place(node, &at))
			return err_set(err, ERR_NOTFOUND, 0,
				"the cluster has no node %s: pgregent nodes lists them", name);
		if (str_eq(at.host, host))
			continue;
		json_auto_t *place = json_sprintf(
			strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, at.port);
		const char *text = json_string_value(place);
		const char *holder = registry_find(before, "nodes", "raft", text);
		if (holder == NULL)
			holder = registry_find(registry, "nodes", "raft", text);
		if (holder != NULL)
			return err_set(err, ERR_CONFLICT, 0,
				"%s cannot get %s, which is the address of %s: move that node first, in a command of its own",
				name, host, holder);
		if ((own != NULL &&
			    json_object_set_new(node, "former", json_string(at.text)) < 0) ||
			json_object_set(node, "raft", place) < 0 ||
			json_object_set(node, "host", address) < 0)
			return err_set(err, ERR_NOMEM, 0, "out of memory");
	}
	return ERR_OK;
}

bool moves_step(struct node *n, struct entry *registry, const json_t *members)
{
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(registry->doc, "nodes"), name, node)
	{
		const char *former = json_path_str(node, "former");
		if (former == NULL)
			continue;
		const json_t *member = member_at(members, former);
		const char *id = json_path_str(member, "ID");
		/* After an update etcd would list a learner as a voting member, which it is not. */
		if (id != NULL && json_is_true(json_object_get(member, "isLearner"))) {
			json_decref(ask_etcd(n, registry->base, "/cluster/member/remove",
				json_pack("{s:s}", "ID", id), REGISTRY_CALL_MS, NULL, 0));
			return true;
		}
		if (id != NULL) {
			json_decref(ask_etcd(n, registry->base, "/cluster/member/update",
				json_pack("{s:s,s:[o]}", "ID", id, "peerURLs",
					json_sprintf(
						"https://%s", json_path_or_empty(node, "raft"))),
				REGISTRY_CALL_MS, NULL, 0));
			return true;
		}
		json_object_del(node, "former");
		if (registry_put(n, registry, NULL) == ERR_OK)
			log_info("a node has a new address name=%s address=%s", name,
				json_path_or_empty(node, "host"));
		return true;
	}
	return false;
}
