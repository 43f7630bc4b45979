/* Where a key belongs that has no effect where it stands: misspelled, or at the wrong place. Pure.
 */
#pragma once
#include <stdbool.h>
#include <stddef.h>

#include "common/core/err.h"

#define NEAR_PATH 256

/* section: where the key stands ("restapi", "" = top), key: its name. The nearest path of the
 * table; false: nothing comes near. *out_sure: the same section has a similar key, or the name is
 * so much of its own that it can mean nothing else; a section where users keep keys of their own
 * wants that. */
MUST_USE bool near_find(
	const char *section, const char *key, char out[static NEAR_PATH], bool *out_sure);
/* Inserted, left out, changed and swapped letters; case, "-" and "_" do not count. More than most:
 * most + 1. */
unsigned near_distance(const char *a, const char *b, unsigned most);
