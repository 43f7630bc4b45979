/* What is being done with the data directory (enum pg_mark), kept where it outlives this process,
 * the agent and, if it can, the machine: the file <data directory>.unfinished. Not inside, because
 * initdb and pg_basebackup want the directory empty. Where the parent cannot be written, the file
 * `unfinished` of the run-time directory.
 *
 * A mount point may be mounted elsewhere next time, by another pod for example, and what lies
 * beside it does not come along. There the mark is an extended attribute of the directory, which
 * nobody can remove while it is mounted; a file where the file system has no such attributes. Run
 * by pgregent-files. */
#pragma once
#include "common/model/pgstate.h"
#include "worker/programs/files/fs.h"

/* Durable when it returns. PG_MARK_NONE removes it. */
MUST_USE enum err_code mark_set(const struct fs *fs, uint64_t mark, struct err *err);
/* Another word counts as no mark. */
enum pg_mark mark_get(const struct fs *fs);
/* PG_MARK_REWIND was set since the machine was started: what was written then is there, on the disk
 * or not. */
bool mark_of_this_boot(const struct fs *fs);
