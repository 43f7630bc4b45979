/* What a cluster has outside of its data directory: a WAL directory and tablespace locations. Both
 * may hold what others put there. PostgreSQL owns the names that it makes itself: segments and
 * their like in the one, PG_<major>_<catalog> in the other, so that clusters of successive versions
 * can share a location. Nothing else is touched. Run by pgregent-files. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/core/buf.h"
#include "common/core/err.h"
#include "worker/programs/files/datadir.h"
#include "worker/programs/files/fs.h"

/* Below a location where somebody else has files a copy is made in a directory of its own, since
 * pg_basebackup wants an empty one; afterwards it moves up. */
#define OUTSIDE_DETOUR "pgregent.copy"
/* The same for a WAL directory, such as a mount point with lost+found; the WAL stays there. */
#define OUTSIDE_WAL_DETOUR "/pg_wal"

/* The name, in a WAL directory, of something that PostgreSQL makes. */
bool outside_is_wal(const char *name);
/* A server of this machine that has the directory as its WAL directory or tablespace location; 0 =
 * none. Members may have been configured alike, or one was copied from the other with its links. */
pid_t outside_user(const char *path);
/* FILES_WAL_LINK */
void outside_wal_link(const struct fs *fs, struct buf *out);
/* Strings of FILES_CLEAR_LEFTOVERS (files_msgs.h) to the targets of s. */
MUST_USE enum err_code outside_leftovers(
	struct slow *s, const char *strings, size_t len, struct err *err);
/* FILES_COPY_PLACES, FILES_SETTLE_COPY. */
MUST_USE enum err_code outside_places(
	const struct fs *fs, const char *strings, size_t len, struct buf *out, struct err *err);
MUST_USE enum err_code outside_settle(const struct fs *fs, int64_t *out_count, struct err *err);
