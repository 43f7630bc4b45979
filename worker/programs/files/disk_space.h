/* Measures the file systems of pg_wal and of the data directory. Files process. */
#pragma once
#include "common/model/disk_space.h"
#include "worker/programs/files/fs.h"

MUST_USE enum err_code disk_space_measure(
	const struct fs *fs, struct pg_space *out, struct err *err);
/* The bytes in the temporary files of the default tablespace; what cannot be read counts as 0. */
int64_t disk_space_temporary(const struct fs *fs);
