/* What a member remembers of timelines between decisions: part of struct ha_memory. Rules X80 to
 * X82 in worker/ha/repair/divergence.c. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

struct ha_timeline {
	/* X81: it could lead, and lacks what the last leader wrote. */
	int64_t behind_since_ms;    /* 0 = it is not so */
	char waits_for[LIMIT_NAME]; /* "" = nobody */
	bool followed;		    /* ... this leader, until it went or still */
	char followed_leader[LIMIT_NAME];
	/* X82: its last records are not the cluster's, and nothing may mend that. */
	bool diverged;
	bool told;
	uint64_t diverged_lsn; /* where the histories part; 0 = not known */
	char diverged_from[LIMIT_NAME];
	/* Why it leads, for /history; "" = not known. */
	char reason[168];
	uint64_t reason_generation; /* the postmaster that was promoted for it; 0 = none yet */
};
