#include "worker/ha/base/upstream.h"

#include "common/core/str.h"

bool upstream_is_circle(
	const struct cluster *c, const char *leader, const char *name, const char *from)
{
	const char *node = from;
	if (leader[0] == '\0' || from[0] == '\0' || str_eq(from, name))
		return false;
	/* More hops than members means a cycle further upstream, which `name` is not part of. */
	for (unsigned hops = 0; hops <= c->member_count; hops++) {
		if (str_eq(node, name))
			return true;
		const struct member *m = cluster_member_peek(c, node);
		if (m == NULL || str_eq(node, leader) || m->tags.nostream ||
			m->tags.replicatefrom[0] == '\0')
			return false;
		node = m->tags.replicatefrom;
	}
	return false;
}

const char *upstream_named(
	const struct cluster *c, const char *leader, const char *name, const char *from)
{
	if (from[0] == '\0' || str_eq(from, name) || cluster_member_peek(c, from) == NULL ||
		upstream_is_circle(c, leader, name, from))
		return "";
	return from;
}

bool upstream_is_broken(const struct member *m)
{
	return str_starts(m->replication_state, "diverged") ||
	       str_ends(m->replication_state, "reinit needed");
}

bool upstream_is_down(const struct cluster *c, const char *from)
{
	const struct member *m = cluster_member_peek(c, from);
	return m != NULL &&
	       ((m->state[0] != '\0' && !str_eq(m->state, "running")) || upstream_is_broken(m));
}
