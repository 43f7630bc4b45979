/* See departure.h. */
#include "worker/programs/etcd/managed/departure.h"

#include <string.h>

#include "common/ext/json.h"
#include "worker/programs/etcd/managed/node_lock.h"

static bool removes_leaving_standbys(const struct member *leader)
{
	json_auto_t *key = leader != NULL ? json_read_str(leader->json) : NULL;
	return leader == NULL || strverscmp(json_path_or_empty(key, "pgregent"), "0.4.0") >= 0;
}

enum leaving_need departure_need(const struct cluster *c, const char *name)
{
	enum leaving_need need = leaving_need(c, name);
	return need == NEED_SYNCHRONOUS && !removes_leaving_standbys(cluster_leader_peek(c))
		       ? NEED_NONE
		       : need;
}

json_t *departure_step(struct node *n, const struct entry *registry, const json_t *members)
{
	if (!registry_rotating(registry->doc))
		return json_object();
	struct cluster *c = node_read_cluster(n, registry->base);
	json_t *needed = c != NULL ? json_object() : NULL, *node;
	const char *name;
	json_object_foreach(c != NULL ? json_object_get(registry->doc, "left") : NULL, name, node)
	{
		const char *place = json_path_or_empty(node, "raft");
		if (registry_node(registry->doc, name) != NULL)
			continue;
		bool is_needed = departure_need(c, name) != NEED_NONE;
		if (is_needed)
			json_object_set_new(needed, place, json_true());
		if (cluster_member_peek(c, name) != NULL &&
			(is_needed || member_at(members, place) != NULL))
			node_lock_keep_leave(n, registry->base, c, name);
	}
	cluster_free(c);
	return needed;
}
