/* The groups of a Citus cluster, each of which has its keys below SCOPE/GROUP/. Worker and
 * pgregentctl use it. */
#pragma once
#include "common/dcs/decode.h"

/* The group that these bytes name: digits without a leading zero. -1 = none. */
int group_of_name(const char *name, size_t len);
/* Fills c->groups from the keys "GROUP/...". False: no memory. */
MUST_USE bool decode_groups(struct cluster *c, const struct dcs_kv *kvs, unsigned count);
