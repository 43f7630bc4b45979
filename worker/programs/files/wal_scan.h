/* Finds the end of the WAL in pg_wal that a standby can replay, by reading the records as its
 * startup process will. Run by pgregent-files; it only reads. */
#pragma once
#include "common/core/ipc/files_msgs.h"
#include "worker/programs/files/fs.h"

/* One call reads about so much, so that other requests do not wait long. */
#define WAL_SCAN_SLICE_BYTES (8 * 1024 * 1024)

/* Advances *scan over valid records. A missing segment or an invalid record is the end of the WAL
 * and no error; a file that exists and cannot be read is an error. */
MUST_USE enum err_code wal_scan(const struct fs *fs, struct files_wal_scan *scan, struct err *err);

/* Reads the incomplete record after the end of a finished scan. */
MUST_USE enum err_code wal_written_end(const struct fs *fs, const struct files_wal_scan *scan,
	struct files_wal_written *out, struct err *err);

/* Finds the last WAL in pg_wal without pg_control, and also behind a damaged or missing segment. */
MUST_USE enum err_code wal_find_last(
	const struct fs *fs, uint64_t own_timeline, struct files_wal_last *out, struct err *err);
