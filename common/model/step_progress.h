/* How a long step of pgregent-backup reports its progress to the worker: it rewrites one file in
 * the runtime directory twice a second. The file is only shown, and nothing is decided by it. */
#pragma once
#include <stdint.h>

/* These can run at the same time. The worker shows the first one that runs. */
enum step_work { STEP_RESTORES, STEP_COPIES, STEP_VERIFIES, STEP_BACKS_UP, STEP_WORK_COUNT };

struct step_progress {
	int64_t job_pid;		 /* A killed step leaves its file behind. */
	int64_t done_bytes, total_bytes; /* of the stage; -1 = unknown */
	char stage[64];
};

static inline const char *step_progress_file(enum step_work work)
{
	static const char *const names[STEP_WORK_COUNT] = { "restore.progress", "copy.progress",
		"verify.progress", "backup.progress" };
	return names[work];
}
