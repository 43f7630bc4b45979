/* A directory of the test's own; names in it. */
#pragma once
#include <stdio.h>

static char base[64];

/* One of the last four that were asked for. */
static inline const char *at(const char *name)
{
	static char path[4][256];
	static unsigned turn;
	char *out = path[turn++ % 4];
	snprintf(out, sizeof(path[0]), "%s/%s", base, name);
	return out;
}

/* tests/run/unit.sh reports this line as the reason of the skip. */
#define skip_because(reason) (print_message("skip: %s\n", reason), skip())
