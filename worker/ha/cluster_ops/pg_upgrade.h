/* Queries about a major upgrade (pgregentctl pg-upgrade), for other modules. Pure. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"

extern const struct op_kind pgu_kind;

enum pgu_data {
	PGU_DATA_NONE = 0, /* empty, unfinished or foreign: the ordinary rules apply */
	PGU_DATA_OLD,
	PGU_DATA_LINKED, /* old data, whose pg_control pg_upgrade --link has renamed */
	PGU_DATA_NEW,
	PGU_DATA_EARLIER, /* data that missed an earlier upgrade; a clone replaces it */
};
enum pgu_data pgu_data_of(const struct ha_view *v, const struct pg_upgrade *u);
enum pgu_part pgu_part_of(const struct ha_view *v);
/* Whether the upgrade keeps this member's PostgreSQL from serving. */
bool pgu_holds_back(const struct ha_view *v);
/* Writes why no upgrade can start, or "". `keep` is the value of --keep; NULL skips its check. */
void pgu_obstacle(const struct cluster *c, const struct settings *set, const char *keep,
	char out[static PGU_TEXT_BYTES]);
/* The default replica to stay on the old version (--keep); NULL = the user must choose. */
const char *pgu_default_keep(const struct cluster *c);
/* Builds /pg_upgrade for the action's phase. Returns true if only the leader may write it. */
bool pgu_next_value(const struct pg_upgrade *now, const struct pgu_facts *f,
	const struct ha_action *a, struct pg_upgrade *out);
struct pg_upgrade pgu_analyzed_value(const struct pg_upgrade *now, const struct pgu_facts *f);
/* How long PostgreSQL may take to shut down before it is killed. */
int64_t pgu_stop_timeout_ms(const struct pg_upgrade *u, const struct settings *set);
