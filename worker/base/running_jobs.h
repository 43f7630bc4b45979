/* Questions about external commands that have not ended yet, for reports of their progress.
 * supervisor_client.c implements them. Worker process. */
#pragma once
#include "worker/base/supervisor_client.h"

bool host_job_has_pid(const struct host *h, int64_t pid); /* any job of this worker */
/* The reply's data is the end of what the job has printed so far. */
uint64_t host_job_output(struct host *h, uint64_t job, host_fn fn, void *arg);
