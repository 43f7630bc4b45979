/* Queries about a major upgrade (pgregentctl pg-upgrade), for other modules. Pure. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"

extern const struct op_kind pgu_kind;

enum pgu_data {
	PGU_DATA_NONE = 0, /* empty, unfinished or another cluster's; left to other rules */
	PGU_DATA_OLD,
	PGU_DATA_LINKED, /* old data after pg_upgrade --link has renamed its pg_control */
	PGU_DATA_NEW,
	PGU_DATA_EARLIER, /* data from before an earlier upgrade; a clone replaces it */
};
enum pgu_data pgu_data_of(const struct ha_view *v, const struct pg_upgrade *u);
enum pgu_part pgu_part_of(const struct ha_view *v);
/* Whether reinit --from-remote replaces the result of this finished upgrade. The other site may
 * still have the old version, whose copy must not be taken for a member that missed the upgrade. */
bool pgu_is_overruled(const struct ha_view *v, const struct pg_upgrade *u);
/* Whether a major upgrade prevents this member's PostgreSQL from serving clients. */
bool pgu_holds_back(const struct ha_view *v);
/* Writes to `out` why no upgrade can start, or "" if one can. `keep` is the value of --keep, or
 * NULL to leave that option unchecked. */
void pgu_obstacle(const struct cluster *c, const struct settings *set, const char *keep,
	char out[static PGU_TEXT_BYTES]);
/* Returns the default for --keep, the replica that stays on the old version. Returns NULL if the
 * user must choose. */
const char *pgu_default_keep(const struct cluster *c);
/* Builds the next value of /pg_upgrade, with the phase that action `a` sets. Returns true if only
 * the leader may write that value. */
bool pgu_next_value(const struct pg_upgrade *now, const struct pgu_facts *f,
	const struct ha_action *a, struct pg_upgrade *out);
struct pg_upgrade pgu_analyzed_value(const struct pg_upgrade *now, const struct pgu_facts *f);
/* How long PostgreSQL may take to shut down before it is killed. */
int64_t pgu_stop_timeout_ms(const struct pg_upgrade *u, const struct settings *set);
