/* Tells whether a published forecast is still about the present cluster. Pure. */
#include "common/model/forecast.h"

#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/model/cluster.h"

/* The version of the key would not do: with some kinds of DCS each reader counts its own. */
uint32_t forecast_sync_hash(const struct cluster *c)
{
	uint64_t hash =
		hash_add(hash_add_str(HASH_START, c->sync_leader), (uint64_t)c->sync_quorum);
	for (unsigned i = 0; i < c->sync_voter_count; i++)
		hash = hash_add(hash_add_str(hash, c->sync_voters[i]), ',');
	return (uint32_t)(hash >> 33);
}

enum forecast_answer forecast_answer_now(const struct forecast *f, const struct cluster *c)
{
	bool current = (cluster_unlocked(c) || str_eq(f->leader, c->leader)) &&
		       f->sync_hash == forecast_sync_hash(c);
	return current || f->answer == FORECAST_NONE ? f->answer : FORECAST_UNKNOWN;
}
