/* Looks for faults of the storage below the data directory, against which a new base backup does
 * not help. Run by pgregent-files; it only reads. */
#pragma once
#include "worker/programs/files/fs.h"

/* Fails if a volume is full or read-only, or if the link to the WAL or to a tablespace leads
 * nowhere, as it does when a volume is not mounted. */
MUST_USE enum err_code storage_check(const struct fs *fs, struct err *err);
/* Fails if the disk for the WAL or a tablespace is not mounted. PostgreSQL would start without a
 * tablespace, and a standby would replay into the empty mount point. */
MUST_USE enum err_code storage_check_mounted(const struct fs *fs, struct err *err);
