/* The value of the DCS key /fast_failover. */
#pragma once
#include <jansson.h>

#include "common/model/lease_tuning.h"

/* What is not understood is left out. The version is the caller's. */
void lease_tuning_decode(const json_t *value, struct lease_tuning *out);
json_t *lease_tuning_encode(const struct lease_tuning *t); /* NULL without memory */
