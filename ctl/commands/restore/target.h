/* The target of a restore as people type it. Part of pgregentctl. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ctl/terminal/when.h"

/* --to, as members take it. out_when->zone_assumed: it had no zone. False: it is not understood. */
MUST_USE bool restore_read_target(
	const char *text, int64_t now_us, char *out, size_t len, struct when *out_when);
