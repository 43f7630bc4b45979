/* Proves that each volume of PostgreSQL takes a new file and syncs it. A child process does that,
 * because a sync can take seconds on a busy disk, and a promotion must not wait behind it. Files
 * process. */
#pragma once
#include <sys/types.h>

#include "common/core/err.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/programs/files/fs.h"

struct write_test {
	pid_t pid;			 /* of the child; 0 = none runs */
	struct files_write_test *shared; /* its result; NULL before the first test */
};

/* Begins a test, unless one is still running. */
MUST_USE enum err_code write_test_begin(struct write_test *t, const struct fs *fs, struct err *err);
/* Does not wait. */
MUST_USE enum err_code write_test_result(
	struct write_test *t, struct files_write_test *out, struct err *err);
