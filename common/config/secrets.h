/* Masks secrets in text that leaves the node: events, conditions and bug reports. No I/O. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"

#define SECRET_MASK "***"

/* Appends the text without the secrets that the configuration holds, the passwords of URLs, and the
 * values of options and variables with names like password, secret, token or key. */
void secrets_mask(const json_t *config, const char *text, struct buf *out);
