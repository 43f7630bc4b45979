/* The holders of the lock /operation, and when each of them counts. Pure. */
#include "common/model/operation_lock.h"

#include "common/core/str.h"
#include "common/model/cluster.h"

const char *holder_kind_word(enum holder_kind kind)
{
	static const char *const words[HOLDER_KIND_COUNT] = { "restore", "pg_upgrade",
		"rolling_restart", "join", "leave" };
	return words[kind];
}

bool holder_is_pending(const struct lock_holder *h, const struct cluster *c)
{
	switch (h->kind) {
	case HOLDER_RESTORE: return c->restore.id < h->id;
	case HOLDER_PG_UPGRADE: return c->pg_upgrade.id != h->id;
	case HOLDER_JOIN: return cluster_member_peek(c, h->name) == NULL;
	case HOLDER_LEAVE: return cluster_member_peek(c, h->name) != NULL;
	default: return true;
	}
}

static bool is_about_node(const struct lock_holder *h)
{
	return h->kind == HOLDER_JOIN || h->kind == HOLDER_LEAVE;
}

/* A node's leave replaces its join, and the reverse. A restore or an upgrade replaces the previous
 * one, which the table has found to be over. */
static bool replaces(const struct lock_holder *a, const struct lock_holder *b)
{
	if (is_about_node(a) && is_about_node(b))
		return str_eq(a->name, b->name);
	return a->kind == b->kind && (a->kind != HOLDER_ROLLING || str_eq(a->name, b->name));
}

const struct lock_holder *operation_lock_find(
	const struct operation_lock *l, const struct lock_holder *h)
{
	for (unsigned i = 0; i < l->count; i++) {
		if (replaces(h, &l->holders[i]))
			return &l->holders[i];
	}
	return NULL;
}

bool operation_lock_put(struct operation_lock *l, const struct lock_holder *h, int64_t wall_ms)
{
	const struct lock_holder *old = operation_lock_find(l, h);
	if (old == NULL && l->count == OPERATION_HOLDERS_MAX)
		return false;
	wall_ms += old != NULL && old->renewed_wall_ms == wall_ms;
	struct lock_holder *entry = &l->holders[old != NULL ? old - l->holders : l->count++];
	*entry = *h;
	entry->renewed_wall_ms = wall_ms;
	return true;
}

bool operation_lock_drop(struct operation_lock *l, const struct lock_holder *h)
{
	const struct lock_holder *old = operation_lock_find(l, h);
	if (old == NULL || old->kind != h->kind || old->id != h->id)
		return false;
	l->count--;
	l->holders[old - l->holders] = l->holders[l->count];
	return true;
}
