/* The standbys that could be synchronous. Private to this folder. */
#pragma once
#include "worker/ha/sync/sync_state.h"

struct candidate {
	const struct member *member;
	const struct pg_walsender *sender;
	uint64_t lsn;
	bool voter; /* /sync names this member */
};

/* Removes stalled standbys from the list, and returns how many remain. */
unsigned stalled_standbys_drop(struct step *s, struct candidate *list, unsigned count);
