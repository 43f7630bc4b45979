/* What is being done with the data directory (enum pg_mark). It is the record "unfinished" of
 * dir_record.h, so it outlasts this process, the agent and a power cut.
 *
 * A mark lets the agent delete the directory, so it must not pass to one that is mounted or moved
 * there later. The record "unfinished-dir" says which directory is meant. Run by pgregent-files. */
#pragma once
#include "common/model/pgstate.h"
#include "worker/programs/files/fs.h"

/* Durable when it returns. PG_MARK_NONE removes it. */
MUST_USE enum err_code mark_set(const struct fs *fs, uint64_t mark, struct err *err);
/* The same, and creates the empty directory for pg_basebackup. */
MUST_USE enum err_code mark_set_for_basebackup(const struct fs *fs, uint64_t mark, struct err *err);
/* Succeeds if the data directory is empty, or is marked as unfinished, or has this token of
 * dir_identity.h. Otherwise it has data that the caller knows nothing of. */
MUST_USE enum err_code mark_check_disposable(const struct fs *fs, int64_t token, struct err *err);
/* Whether this mark may be set on what is at the path now. token: as in FILES_MARK. */
MUST_USE enum err_code mark_check_allowed(
	const struct fs *fs, uint64_t mark, int64_t token, struct err *err);
/* Another word counts as no mark. A mark for another directory is removed. */
MUST_USE enum err_code mark_get(const struct fs *fs, enum pg_mark *out_mark, struct err *err);
/* PG_MARK_REWIND was set since the machine was started: what was written then is there, on the disk
 * or not. */
bool mark_of_this_boot(const struct fs *fs);
