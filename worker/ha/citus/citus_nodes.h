/* Which call of Citus brings pg_dist_node one step closer to the groups in the DCS. Pure.
 *
 * The steps respect what Citus demands: an address occurs in one row only, the primary's row of a
 * group is never replaced, and a row keeps its role. So a switchover exchanges the addresses of two
 * rows, by way of the name HOST-demoted, which Patroni uses too. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"

#define CITUS_COORDINATOR 0   /* its group */
#define CITUS_HOST_BYTES  256 /* the limit of Citus */
#define CITUS_ROWS_MAX	  2048
#define CITUS_GROUPS_MAX  512

struct citus_address {
	char host[CITUS_HOST_BYTES]; /* "" = none */
	int port;
};

struct citus_row {
	int id, group;
	bool primary;
	bool unsynced; /* this primary has not received the last change of pg_dist_node */
	struct citus_address address;
};

struct citus_table {
	struct citus_row rows[CITUS_ROWS_MAX];
	unsigned count;
};

/* A group as the DCS has it. */
struct citus_group {
	int id;
	char leader[LIMIT_NAME];      /* "" = none */
	struct citus_address address; /* of the leader */
	bool serves;		      /* the leader runs as a primary */
	const struct citus_address *secondaries;
	unsigned secondary_count;
};

struct citus_groups {
	const struct citus_group *groups; /* by ascending id */
	unsigned count;
};

struct citus_change {
	enum {
		CITUS_KEEP = 0, /* nothing is left to do */
		CITUS_UPDATE,	/* row `node` gets the address */
		CITUS_ADD,
		CITUS_REMOVE,
		CITUS_CONFLICT, /* the address stays with `group`, which is another one */
	} kind;
	int node, group;
	bool primary;
	struct citus_address address;
};

bool citus_same_address(const struct citus_address *a, const struct citus_address *b);
bool citus_is_demoted(const struct citus_address *a);
const struct citus_group *citus_group_peek(const struct citus_groups *all, int id);
const struct citus_row *citus_primary_peek(const struct citus_table *t, int group);

/* Towards a primary of the group at this address (X180). */
struct citus_change citus_place_primary(const struct citus_table *t, const struct citus_groups *all,
	int group, const struct citus_address *address);
/* The update whose locks make the queries to this group wait (X181). */
struct citus_change citus_demote_primary(const struct citus_table *t, int group);
/* Towards the secondaries of a group whose primary is in place (X183). */
struct citus_change citus_place_secondaries(
	const struct citus_table *t, const struct citus_group *g);
void citus_apply_update(struct citus_table *t, const struct citus_change *change);
