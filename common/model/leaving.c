/* See leaving.h. */
#include "common/model/leaving.h"

#include "common/core/str.h"

bool cluster_is_leaving(const struct cluster *c, const char *name)
{
	for (unsigned i = 0; i < c->operation.count; i++) {
		const struct lock_holder *h = &c->operation.holders[i];
		if (h->kind == HOLDER_LEAVE && str_eq(h->name, name))
			return true;
	}
	return false;
}

enum leaving_need leaving_need(const struct cluster *c, const char *name)
{
	bool runs = cluster_member_peek(c, name) != NULL;
	bool listed = c->sync_leader[0] != '\0' && cluster_sync_matches(c, name);
	if (cluster_unlocked(c))
		return listed ? NEED_HAS_COMMITS : runs ? NEED_MAY_TAKE_OVER : NEED_NONE;
	if (str_eq(c->leader, name))
		return NEED_LEADS;
	if (listed && !str_eq_nocase(c->sync_leader, c->leader))
		return NEED_HAS_COMMITS;
	/* In strict mode a lost standby stays in /sync until another one replaces it, which cannot
	 * join before this leave has ended. */
	return listed && runs ? NEED_SYNCHRONOUS : NEED_NONE;
}
