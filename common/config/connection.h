/* The connection strings for applications, with the timeouts that the loss of a machine needs. */
#pragma once
#include <jansson.h>

#include "common/model/cluster.h"

/* {"through_pooler", "ca_file", "strings": [{"driver", "string", "note", "tested"}]}, as a new
 * reference. A string is null if that driver cannot follow a failover of this cluster. The hosts
 * are the virtual IP, or else the nodes of raft.nodes, or else the members of c, which may be NULL.
 * short_lease_ms is that of fast_failover, or 0. */
json_t *connection_describe(
	const json_t *tree, const struct cluster *c, int64_t ttl_ms, int64_t short_lease_ms);
