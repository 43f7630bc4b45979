/* The LSNs that a primary publishes, so that the standbys can advance their copies of its slots.
 * Slots that no standby has a copy of are left out. Worker process. */
#pragma once
#include "worker/server/server.h"

/* Returns an object that maps slot names to LSNs, or NULL on a standby or if they are unknown. */
json_t *slots_positions(const struct server *srv);
/* The same for POST /failsafe. A member refuses a long body, and the primary would be demoted. So
 * the permanent slots take turns if they do not all fit. */
json_t *slots_positions_for_failsafe(struct server *srv);
