/* Whether the standby site follows, and what its promotion would lose. Pure. */
#pragma once
#include <jansson.h>

/* The entry other_site of a status document's health, from the leader's site_replication. NULL:
 * the leader reports no other site. */
json_t *site_health_assess(const json_t *leader);
