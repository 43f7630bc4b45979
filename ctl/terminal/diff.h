/* Unified diff of two texts, line by line. Pure. */
#pragma once
#include "common/core/buf.h"

/* Three lines of context, headers "--- " and "+++ " without names. False: out is full, or there is
 * no memory. */
MUST_USE bool diff_write(const char *before, const char *after, struct buf *out);
