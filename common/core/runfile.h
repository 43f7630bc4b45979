/* What a process leaves in the run-time directory for the next one of its kind: whole or not at
 * all, and only what was written by the same user is read. Blocks for a moment. */
#pragma once
#include "common/core/buf.h"
#include "common/core/err.h"

/* Names the present run of the kernel; "" = it cannot be told. */
void runfile_boot_id(char out[static 64]);
MUST_USE enum err_code runfile_write(
	const char *dir, const char *name, const char *text, size_t len, struct err *err);
/* The same, but on a full volume it overwrites the file in place, which needs no new space if the
 * text has not grown. A reader may then see a mix of both texts during the call. */
MUST_USE enum err_code runfile_write_even_if_full(
	const char *dir, const char *name, const char *text, size_t len, struct err *err);
MUST_USE enum err_code runfile_read(
	const char *dir, const char *name, struct buf *out, struct err *err);
