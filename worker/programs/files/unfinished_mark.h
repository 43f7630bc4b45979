/* What is being done with the data directory (enum pg_mark). It is the record "unfinished" of
 * dir_record.h, so it outlasts this process, the agent and a power cut. Run by pgregent-files. */
#pragma once
#include "common/model/pgstate.h"
#include "worker/programs/files/fs.h"

/* Durable when it returns. PG_MARK_NONE removes it. */
MUST_USE enum err_code mark_set(const struct fs *fs, uint64_t mark, struct err *err);
/* Another word counts as no mark. */
MUST_USE enum err_code mark_get(const struct fs *fs, enum pg_mark *out_mark, struct err *err);
/* PG_MARK_REWIND was set since the machine was started: what was written then is there, on the disk
 * or not. */
bool mark_of_this_boot(const struct fs *fs);
