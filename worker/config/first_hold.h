/* Puts postgresql.hold_workers into the dynamic configuration of a cluster that is being made from
 * a copy. The DCS may have that configuration already, or get it at the end of the bootstrap.
 * Worker process. */
#pragma once
#include "common/ext/json.h"
#include "worker/store/store.h"

struct first_hold {
	bool due; /* the DCS has not shown the setting yet */
	bool writing;
};

/* Returns a copy of `dynamic` with the setting. */
json_t *first_hold_begin(struct first_hold *h, const json_t *dynamic);
/* Call for each snapshot. While it returns true, the configuration in the DCS must not be adopted.
 */
bool first_hold_is_due(struct first_hold *h, struct store *store);
