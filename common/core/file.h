/* Writing a whole file atomically: a reader, and the next start after a crash, find the old content
 * or the new one. These functions block. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "common/core/err.h"

struct file_options {
	mode_t mode;	   /* 0 = 0600 */
	bool no_sync;	   /* for a file that does not have to outlast a power cut */
	bool no_replace;   /* fail with EEXIST if the file exists */
	bool many_writers; /* other processes may write this file at the same time */
	uid_t uid; /* the file's owner, applied with gid only when run as root; 0 = no chown */
	gid_t gid;
};

/* A symbolic link at path is replaced, not followed. */
MUST_USE enum err_code file_write(
	const char *path, const void *bytes, size_t len, struct file_options o, struct err *err);
/* Syncs the directory that holds path. */
MUST_USE enum err_code file_sync_dir_of(const char *path, struct err *err);
/* Creates one directory unless it exists, and syncs its parent. */
MUST_USE enum err_code file_make_dir(const char *path, mode_t mode, struct err *err);
/* Removes a file if it exists, and syncs its directory. */
MUST_USE enum err_code file_remove(const char *path, struct err *err);
/* Returns false and sets errno unless all bytes were written. */
MUST_USE bool file_write_all(int fd, const void *bytes, size_t len);
