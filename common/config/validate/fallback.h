/* Mistakes in the settings that a guarantee depends on. The agent goes on with a default, as
 * Patroni does, so the cluster is less safe than its configuration suggests, and the user must be
 * told. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#include "common/core/buf.h"
#include "common/model/settings.h"

/* True: such a setting is invalid or misspelled. `out` then names the first, and what follows from
 * it. local is the configuration as it was written, before validate_fit. Either may be NULL. */
bool fallback_find(const json_t *local, const json_t *dynamic, struct buf *out);
/* The same for a timing that is valid, and was adjusted to its limits. */
bool fallback_find_adjusted(const json_t *dynamic, const struct settings *set, struct buf *out);
