/* pgregent-worker --check-start: whether this node has what its next start needs. The worker runs
 * it as a job (worker/explain/start_check.c), because it reads files and runs programs.
 *
 * The request is a JSON object in the environment. The output is one with "fault" and "action" if
 * the node would not start, or "doubt" if that is unknown. "files" lists the paths that the result
 * depends on, and "state" is the hash of their state before they were read. */
#pragma once
#include "common/core/hash.h"
#include "common/core/ipc/files_msgs.h"

#define CHECK_START_OPTION  "--check-start"
#define CHECK_START_REQUEST "PGREGENT_CHECK_START"

static inline uint64_t check_start_hash(uint64_t hash, const struct files_stat *file)
{
	if (file->mode == 0)
		return hash_add(hash, 0);
	hash = hash_add(hash_add(hash, (uint64_t)file->size), (uint64_t)file->mtime_us);
	return hash_add(hash_add(hash, file->inode), file->mode * 2u + file->own);
}

int oneshot_check_start(void); /* returns the exit status */
