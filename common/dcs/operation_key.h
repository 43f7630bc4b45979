/* The value of /operation. Worker, pgregentctl, pgregent-setup and pgregent-store. */
#pragma once
#include <jansson.h>

#include "common/model/operation_lock.h"

/* Holders that cannot be read are left out, so a damaged value blocks nothing. */
void operation_lock_decode(const json_t *value, struct operation_lock *out);
json_t *operation_lock_encode(const struct operation_lock *l);
