/* What pgregentctl stop writes into the dynamic configuration, which every kind of DCS stores:
 *
 *   stopped_cluster: {since: TIME, leader: NAME}
 *   stopped_members: {NAME: TIME}
 *
 * The agents, the snapshot of the DCS and pgregentctl all read it with these functions. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#define STOP_CLUSTER_KEY "stopped_cluster"
#define STOP_MEMBERS_KEY "stopped_members"

/* NULL = the cluster is not stopped. */
static inline const json_t *stop_of_cluster(const json_t *config)
{
	const json_t *stop = json_object_get(config, STOP_CLUSTER_KEY);
	return json_is_object(stop) ? stop : NULL;
}

static inline bool stop_names_member(const json_t *config, const char *name)
{
	return name != NULL &&
	       json_is_string(json_object_get(json_object_get(config, STOP_MEMBERS_KEY), name));
}
