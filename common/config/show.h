/* A user's value for a message: secrets are left out, control characters written out. Worker, api
 * and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#include "common/core/buf.h"

/* Is the value of a key with this last part hidden as a whole? */
bool show_is_secret(const char *key);
json_t *show_without_secrets(const json_t *tree); /* a copy, as a new reference */
/* path: where the value stands ("restapi.authentication"); its last key and those inside of the
 * value tell what is secret. */
void show_value(const char *path, const json_t *value, struct buf *out);
