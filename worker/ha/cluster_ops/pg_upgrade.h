/* What other modules ask of the rules of a major upgrade. Pure. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"

extern const struct op_kind pgu_kind;

/* Which database system a member's data directory holds. */
enum pgu_data {
	PGU_DATA_NONE = 0, /* empty, unfinished or foreign: the ordinary rules apply */
	PGU_DATA_OLD,
	PGU_DATA_LINKED, /* the old one, whose pg_control pg_upgrade has renamed */
	PGU_DATA_NEW,
	PGU_DATA_EARLIER, /* of an earlier upgrade: the member was down since, and is cloned */
};
enum pgu_data pgu_data_of(const struct ha_view *v, const struct pg_upgrade *u);
enum pgu_part pgu_part_of(const struct ha_view *v);
/* The upgrade is why this member's PostgreSQL does not serve. */
bool pgu_holds_back(const struct ha_view *v);
/* Why no upgrade can start, or "" if one can. keep is NULL if that choice is not checked. */
void pgu_obstacle(const struct cluster *c, const struct settings *set, const char *keep,
	char out[static PGU_TEXT_BYTES]);
/* The replica to keep if the user names none; NULL = the user has to choose. */
const char *pgu_default_keep(const struct cluster *c);
/* The value of /pg_upgrade that the action asks for. True: only the leader may write it. */
bool pgu_next_value(const struct pg_upgrade *now, const struct pgu_facts *f,
	const struct ha_action *a, struct pg_upgrade *out);
/* The value that records the end of ANALYZE. */
struct pg_upgrade pgu_analyzed_value(const struct pg_upgrade *now, const struct pgu_facts *f);
/* For the shutdown of PostgreSQL, after which it is killed. */
int64_t pgu_stop_timeout_ms(const struct pg_upgrade *u, const struct settings *set);
