/* With two data nodes the standby is the only voter of the short lease. If it also led etcd, its
 * loss would end the grants and the DCS at once, and the primary would be fenced before an election
 * lets it disarm. So the witness leads etcd while fast_failover is on. pgregent-store process. */
#include <stdio.h>

#include "common/config/sections/fast_failover.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"

static bool fast_failover_is_on(struct node *n, const char *base)
{
	char key[4 * LIMIT_NAME];
	struct fast_failover_setting setting;
	AUTO(entry) config = { .doc = NULL };
	snprintf(key, sizeof(key), "%sconfig", n->prefix);
	return entry_get(n, base, key, &config) &&
	       fast_failover_read(json_object_get(config.doc, FAST_FAILOVER_SETTING), &setting) &&
	       (setting.lease_ms != 0 || setting.is_auto);
}

bool witness_should_lead(struct node *n, const char *base, struct raft_place *out)
{
	const char *name;
	json_t *node;
	if (n->managed == NULL || registry_data_nodes(n->managed->registry) != 2)
		return false;
	json_object_foreach(json_object_get(n->managed->registry, "nodes"), name, node)
	{
		if (json_object_get(node, "postgres") == NULL && registry_place(node, out))
			return fast_failover_is_on(n, base);
	}
	return false;
}
