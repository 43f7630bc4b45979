/* Checks of a change of the dynamic configuration before it is written. Pure; pgregentctl and the
 * worker, which serves PATCH and PUT /config, use the same ones. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"
#include "common/core/err.h"
#include "common/model/cluster.h"

/* The bytes that count against LIMIT_DYNAMIC: compact JSON without the key "pause", so that every
 * cluster can be paused. SIZE_MAX: out of memory. */
size_t change_size(const json_t *config);
/* ERR_LIMIT if after is larger than LIMIT_DYNAMIC. A configuration that another program has stored
 * may be larger already, and may change as long as it does not grow. before may be NULL. */
MUST_USE enum err_code change_check_size(
	const json_t *before, const json_t *after, struct err *err);
/* ERR_INVAL if the change gives fast_failover a value that would be treated as off. */
MUST_USE enum err_code change_check_values(
	const json_t *before, const json_t *after, struct err *err);
/* ERR_STATE if the change turns protect_commits on, and a member is not known to have the module.
 * Its PostgreSQL would not start again. */
MUST_USE enum err_code change_check_members(
	const json_t *before, const json_t *after, const struct cluster *c, struct err *err);
/* Adds a line for each changed parameter that every supported PostgreSQL rejects, or that is a
 * timeout of a few milliseconds without a unit, until out is full. before may be NULL. */
void change_check_parameters(const json_t *before, const json_t *after, struct buf *out);

/* For a configuration that another program has stored. The argument is LIMIT_DCS_VALUE. */
#define CHANGE_UNREADABLE                                                                          \
	"the dynamic configuration in the DCS is larger than %d bytes and cannot be read; members keep the previous one until PUT /config replaces it"
/* The arguments are change_size and LIMIT_DYNAMIC. */
#define CHANGE_OVER_LIMIT                                                                          \
	"the dynamic configuration in the DCS has %zu bytes, more than the limit of %d; it is in effect, but changes that enlarge it are refused"
