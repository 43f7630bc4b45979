/* The first start of the agent after pgregent init --adopt has left the server running. The
 * embedded etcd may need longer to start than the fence allows a primary without a lease. No other
 * member can exist before that etcd has run, so the agent is in maintenance mode until then. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#include "common/core/limits.h"

struct adoption {
	bool pending;
	char file[LIMIT_PATH]; /* MANAGED_ADOPTING_FILE */
};

void adoption_begin(struct adoption *a, const json_t *local);
/* The DCS has responded. Returns true if that ends a pending adoption. */
bool adoption_end(struct adoption *a);
