/* Numbers of timelines that are taken (X80 in docs/reference/rules.md). A promotion gives
 * the new timeline the first number after its own for which PostgreSQL finds no history file. Those
 * that others took and this directory does not know of get a file of comments: no recovery follows
 * it, and standbys, which fetch the file of every number, find it after the promotion. Run by
 * pgregent-files. */
#pragma once
#include <stdint.h>

#include "common/core/err.h"
#include "worker/programs/files/fs.h"

#define TIMELINES_MAX 10000 /* files that one promotion may need */

/* Makes the files that are missing after `own`, up to `last` or the highest that is there. */
MUST_USE enum err_code timelines_hold(
	const struct fs *fs, uint32_t own, uint32_t last, int64_t *out_made, struct err *err);
/* Before a start: a promotion that never came left files of ours behind all others. PostgreSQL
 * would look for a way to the last of them, and refuse to start.
 *
 * restored_too: also the files that a standby has fetched from a remote primary after its restore,
 * and has not followed. With them PostgreSQL refuses to start, or skips the local WAL after the
 * restore's target (X270). It fetches them again when it connects. */
MUST_USE enum err_code timelines_drop(const struct fs *fs, uint32_t own, bool restored_too,
	int64_t *out_removed, struct err *err);
