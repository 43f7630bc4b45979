/* Computes the next change to pg_dist_node. Pure. */
#include "worker/ha/citus/citus_nodes.h"

#include <string.h>

#include "common/core/str.h"

static const char demoted[] = "-demoted";

bool citus_same_address(const struct citus_address *a, const struct citus_address *b)
{
	return a->port == b->port && str_eq(a->host, b->host);
}

bool citus_is_demoted(const struct citus_address *a)
{
	return str_ends(a->host, demoted);
}

const struct citus_group *citus_group_peek(const struct citus_groups *all, int id)
{
	for (unsigned i = 0; i < all->count; i++) {
		if (all->groups[i].id == id)
			return &all->groups[i];
	}
	return NULL;
}

const struct citus_row *citus_primary_peek(const struct citus_table *t, int group)
{
	for (unsigned i = 0; i < t->count; i++) {
		if (t->rows[i].group == group && t->rows[i].primary)
			return &t->rows[i];
	}
	return NULL;
}

static const struct citus_row *row_at(const struct citus_table *t, const struct citus_address *a)
{
	for (unsigned i = 0; i < t->count; i++) {
		if (citus_same_address(&t->rows[i].address, a))
			return &t->rows[i];
	}
	return NULL;
}

static struct citus_change change_of(int kind, const struct citus_row *row)
{
	return (struct citus_change){ .kind = kind,
		.node = row->id,
		.group = row->group,
		.primary = row->primary,
		.address = row->address };
}

static struct citus_change update(const struct citus_row *row, const struct citus_address *to)
{
	struct citus_change change = change_of(CITUS_UPDATE, row);
	change.address = *to;
	return change;
}

/* Appends "-demoted" to the row's host until the address is unique, which frees the old address. */
static struct citus_change demote(const struct citus_table *t, const struct citus_row *row)
{
	struct citus_address to = row->address;
	do {
		size_t len = strlen(to.host);
		if (len + sizeof(demoted) > sizeof(to.host))
			return change_of(CITUS_CONFLICT, row);
		memcpy(to.host + len, demoted, sizeof(demoted));
	} while (row_at(t, &to) != NULL);
	return update(row, &to);
}

struct citus_change citus_demote_primary(const struct citus_table *t, int group)
{
	const struct citus_row *primary = citus_primary_peek(t, group);
	if (primary == NULL || citus_is_demoted(&primary->address))
		return (struct citus_change){ .kind = CITUS_KEEP };
	return demote(t, primary);
}

static bool is_secondary_of(const struct citus_group *g, const struct citus_address *a)
{
	for (unsigned i = 0; i < g->secondary_count; i++) {
		if (citus_same_address(&g->secondaries[i], a))
			return true;
	}
	return false;
}

/* Whether the host in `row` may be renamed to free its address for another group's primary.
 * Addresses in pg_dist_node must be unique, but Kubernetes, for example, reuses the IPs of pods. */
static bool may_displace(const struct citus_groups *all, const struct citus_row *row)
{
	const struct citus_group *g = citus_group_peek(all, row->group);
	if (g != NULL && (citus_same_address(&g->address, &row->address) ||
				 is_secondary_of(g, &row->address)))
		return false;
	/* A renamed primary's row needs a new address, so its group must have a running primary. */
	return !row->primary || (g != NULL && g->serves);
}

/* Returns the next update in swapping the addresses of two rows. The primary's row needs the
 * promoted secondary's address, and addresses must be unique. Removing the secondary's row instead
 * would fail: after any update Citus refuses to remove a node until it has synced its metadata. */
static struct citus_change exchange(const struct citus_table *t, const struct citus_row *primary,
	const struct citus_row *promoted)
{
	if (!citus_is_demoted(&primary->address))
		return demote(t, primary);
	struct citus_address former = primary->address;
	former.host[strlen(former.host) - strlen(demoted)] = '\0';
	return row_at(t, &former) == NULL ? update(promoted, &former) : demote(t, promoted);
}

struct citus_change citus_place_primary(const struct citus_table *t, const struct citus_groups *all,
	int group, const struct citus_address *address)
{
	const struct citus_row *primary = citus_primary_peek(t, group),
			       *holder = row_at(t, address);
	if (holder == NULL && primary == NULL)
		return (struct citus_change){
			.kind = CITUS_ADD, .group = group, .primary = true, .address = *address
		};
	if (holder == NULL)
		return update(primary, address);
	if (holder == primary)
		return (struct citus_change){ .kind = CITUS_KEEP };
	if (holder->group != group && !may_displace(all, holder))
		return change_of(CITUS_CONFLICT, holder);
	return holder->group == group && primary != NULL ? exchange(t, primary, holder)
							 : demote(t, holder);
}

struct citus_change citus_place_secondaries(
	const struct citus_table *t, const struct citus_group *g)
{
	for (unsigned i = 0; i < t->count; i++) {
		const struct citus_row *row = &t->rows[i];
		if (row->group == g->id && !row->primary && !is_secondary_of(g, &row->address))
			return change_of(CITUS_REMOVE, row);
	}
	/* Skip an address that another group's row still has, until that row has been changed. */
	for (unsigned i = 0; i < g->secondary_count; i++) {
		if (row_at(t, &g->secondaries[i]) == NULL)
			return (struct citus_change){
				.kind = CITUS_ADD, .group = g->id, .address = g->secondaries[i]
			};
	}
	return (struct citus_change){ .kind = CITUS_KEEP };
}

void citus_apply_update(struct citus_table *t, const struct citus_change *change)
{
	for (unsigned i = 0; i < t->count; i++) {
		if (t->rows[i].id == change->node)
			t->rows[i].address = change->address;
	}
}
