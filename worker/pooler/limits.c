/* Shares max_connections among the poolers of all members and the databases. PgBouncer has no limit
 * for all of its server connections together, only one for each database. Worker process. */
#include "common/core/str.h"
#include "worker/pooler/parts.h"

/* For superusers, the agents, backups, and clients that bypass the poolers. */
#define RESERVED 20
/* The limit then stays the same while a node of three is down, and so needs no reload. */
#define POOLERS_MIN 3

static int pools_of_all_members(const struct pool *pool)
{
	unsigned members = pool->pooler->store->c->member_count;
	size_t databases = json_array_size(pool->route.databases);
	return (int)((members > POOLERS_MIN ? members : POOLERS_MIN) * databases);
}

static bool reads_share_leader(const struct pooler *pl)
{
	const struct pool *reads = &pl->pools[POOL_READ];
	return pool_wanted(reads) &&
	       str_eq(reads->route.server.member, pl->pools[POOL_WRITE].route.server.member);
}

/* Read ports that have no replica get a quarter of the leader's connections, and at least one for
 * each database. */
int limits_per_database(const struct pool *pool)
{
	const struct pool *writes = &pool->pooler->pools[POOL_WRITE];
	int room = pool->route.max_connections - RESERVED, pools = pools_of_all_members(pool);
	if (pools == 0)
		return 0;
	int for_reads = room / 4 > pools ? room / 4 : pools;
	if (pool == writes && pool_wanted(&pool->pooler->pools[POOL_READ]))
		room -= for_reads;
	else if (pool != writes && reads_share_leader(pool->pooler))
		room = for_reads;
	return room / pools > 1 ? room / pools : 1;
}

int pooler_connections_needed(const struct pooler *pl)
{
	const struct pool *writes = &pl->pools[POOL_WRITE];
	if (!pl->set.limit_connections || writes->route.databases == NULL)
		return 0;
	return pools_of_all_members(writes) * (reads_share_leader(pl) ? 2 : 1) + RESERVED;
}
