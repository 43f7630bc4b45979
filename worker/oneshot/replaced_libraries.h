/* Finds a library or a program that a package has replaced while a process of this agent uses it.
 * Part of the job of check_start.h. */
#pragma once
#include <jansson.h>

/* ldconfig rewrites this file after each update of a library. */
#define LIBRARY_CACHE "/etc/ld.so.cache"

/* Looks at the supervisor and its children. Returns the path of one such file, or NULL. */
json_t *replaced_library_find(void);
