/* Resolves the tag replicatefrom to the member to stream from. */
#pragma once
#include "common/model/cluster.h"

/* Checks `from`, the replicatefrom tag of member `name`, and returns it if it is usable. Returns ""
 * (follow the leader) if the tag is empty, names an unknown member, or leads back to `name`. */
const char *upstream_named(
	const struct cluster *c, const char *leader, const char *name, const char *from);
/* Whether the replicatefrom tags form a loop through `name`, such as a -> b -> a. No member in a
 * loop gets WAL. Returns false if there is no leader to follow instead. */
bool upstream_is_circle(
	const struct cluster *c, const char *leader, const char *name, const char *from);
/* Whether the member reports diverged data or a needed reinit, even if its PostgreSQL runs. */
bool upstream_is_broken(const struct member *m);
bool upstream_is_down(const struct cluster *c, const char *from);
