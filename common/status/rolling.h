/* What pgregentctl and the members agree on for POST /pgregent/rolling-restart
 * (docs/reference/rest-api.md).
 */
#pragma once
#include "common/model/operation_lock.h"

#define ROLLING_PATH	       "/pgregent/rolling-restart"
#define ROLLING_OWNER_BYTES    128
#define ROLLING_STEP_BYTES     320
#define ROLLING_RESERVATION_MS OPERATION_LEASE_MS /* after the last request of the command */
