/* The time between a node's removal from the registry and the end of its access. The leader may
 * fail in that time, so the node keeps its vote and its certificates until the cluster no longer
 * needs it (common/model/leaving.h). pgregent-store and pgregent-setup. */
#pragma once
#include "common/model/leaving.h"
#include "worker/programs/etcd/managed/registry.h"

/* As leaving_need(), without the wait for a leader that does not know of X230. */
enum leaving_need departure_need(const struct cluster *c, const char *name);
/* For the etcd leader. Keeps the removed nodes that still run marked as leaving. Returns the raft
 * addresses of those that the cluster needs, as the keys of a new object. NULL: that is not known.
 */
json_t *departure_step(struct node *n, const struct entry *registry, const json_t *members);
