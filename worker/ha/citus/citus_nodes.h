/* Computes the next Citus call that brings pg_dist_node in line with the groups in the DCS. Pure.
 *
 * Citus has three rules: no two rows have the same address, a group's primary row is never
 * replaced, and a row keeps its role. So a switchover swaps the addresses of two rows. During the
 * swap the old primary has the temporary name HOST-demoted, as in Patroni. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"

#define CITUS_COORDINATOR 0   /* the group ID of the coordinator */
#define CITUS_HOST_BYTES  256 /* Citus's size limit for a host name */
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

/* A Citus group as recorded in the DCS. */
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
		CITUS_CONFLICT, /* a row of group `group` already has the wanted address */
	} kind;
	int node, group;
	bool primary;
	struct citus_address address;
};

bool citus_same_address(const struct citus_address *a, const struct citus_address *b);
bool citus_is_demoted(const struct citus_address *a);
const struct citus_group *citus_group_peek(const struct citus_groups *all, int id);
const struct citus_row *citus_primary_peek(const struct citus_table *t, int group);

/* Returns the next change to pg_dist_node that makes `address` the group's primary (X180). */
struct citus_change citus_place_primary(const struct citus_table *t, const struct citus_groups *all,
	int group, const struct citus_address *address);
/* Returns the update that changes the host in the row of the group's primary to HOST-demoted. The
 * update's locks block queries to the group until its transaction ends (X181). */
struct citus_change citus_demote_primary(const struct citus_table *t, int group);
/* The next secondary to add or remove, once the group's primary is registered (X183). */
struct citus_change citus_place_secondaries(
	const struct citus_table *t, const struct citus_group *g);
void citus_apply_update(struct citus_table *t, const struct citus_change *change);
