/* Resolves the tag replicatefrom to the member to stream from. */
#pragma once
#include "common/model/cluster.h"

/* Returns `from`, the replicatefrom tag of member `name`. Returns "" (follow the leader) if the tag
 * is empty, names that member itself or a missing one, or leads back to it in a cycle. */
const char *upstream_named(
	const struct cluster *c, const char *leader, const char *name, const char *from);
/* Whether the replicatefrom tags lead from `name` back to `name`, so that no member of the cycle
 * gets WAL. False without a leader: there is no better upstream to break the cycle for. */
bool upstream_is_circle(
	const struct cluster *c, const char *leader, const char *name, const char *from);
/* Whether the member reports diverged data or a needed reinit, even if its PostgreSQL runs. */
bool upstream_is_broken(const struct member *m);
/* Whether member `from` exists, and reports that its PostgreSQL is not running or is broken. */
bool upstream_is_down(const struct cluster *c, const char *from);
