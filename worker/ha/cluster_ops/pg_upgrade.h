/* What other modules ask of the rules of a major upgrade. Pure. */
#pragma once
#include "common/model/ha_view.h"

/* Which database system a member's data directory holds. */
enum pgu_data {
	PGU_DATA_NONE = 0, /* empty, unfinished or foreign: the ordinary rules apply */
	PGU_DATA_OLD,
	PGU_DATA_LINKED, /* the old one, whose pg_control pg_upgrade has renamed */
	PGU_DATA_NEW,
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
