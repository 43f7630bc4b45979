/* A user's value for a message: secrets are left out, control characters written out. Worker, api
 * and pgregentctl use it. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"

bool show_is_secret(const char *key); /* by the name of the key */
/* path: where the value stands ("restapi.authentication"); its last key and those inside of the
 * value tell what is secret. */
void show_value(const char *path, const json_t *value, struct buf *out);
