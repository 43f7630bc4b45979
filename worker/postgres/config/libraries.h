/* The value of shared_preload_libraries, to which the agent adds Citus and the module of
 * protect_commits. Pure; run by the worker. */
#pragma once
#include <stdbool.h>

#include "common/core/buf.h"

#define LIBRARIES_SETTING "shared_preload_libraries"

/* Both append the new list to `out`. */
void libraries_put_first(const char *list, const char *library, struct buf *out);
/* A list that names the module stays as it is. */
void libraries_add_commit_module(const char *list, struct buf *out);
