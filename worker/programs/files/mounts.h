/* Finds out whether the disk for a directory is mounted. Run by pgregent-files. */
#pragma once
#include <stdbool.h>

#include "common/core/err.h"

#define MOUNTS_FSTAB "/etc/fstab"

bool mounts_is_mount_point(const char *path);
/* Also true for a directory that cannot be read. */
bool mounts_has_files(const char *path);
/* Fails if fstab lists a file system for the path, which need not exist, and that one is not
 * mounted. Files that are written there would fill another disk, and be hidden by the mount. */
MUST_USE enum err_code mounts_check(const char *fstab, const char *path, struct err *err);
/* For a directory that could not be created or written: adds to err that its disk may be missing,
 * if the path ends in an empty directory or in a broken symbolic link. */
void mounts_explain(const char *path, struct err *err);
/* Fails for an empty directory of another user that we may not write to, which is how a mount point
 * is kept unused. The owner of its parent could still replace it. */
MUST_USE enum err_code mounts_check_guarded(const char *path, struct err *err);
