/* The section citus of the local configuration. Worker, pgregent-store and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#include "common/core/err.h"

/* The group of this member; -1 = there is no section, or it has no valid group. */
int citus_group_of(const json_t *tree);
bool citus_differs(const json_t *tree, const json_t *other);
/* A new Citus group uses quorum commit unless bootstrap.dcs says otherwise, as with Patroni. */
void citus_fill_defaults(json_t *tree);
/* ERR_INVAL: the section is incomplete, or another section cannot be combined with it. */
MUST_USE enum err_code citus_check(const json_t *tree, struct err *err);
