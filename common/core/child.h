/* Runs a program as a child process. These functions block, so the supervisor and the worker do not
 * use them: the supervisor starts its own and the worker's programs with spawn.c. */
#pragma once
#include <sys/types.h>

#include "common/core/buf.h"
#include "common/core/wait.h"

struct child {
	const char *const *argv;   /* argv[0] without a slash is searched in PATH */
	int input, output, errors; /* descriptors for stdin, stdout and stderr; 0 = inherit */
	bool errors_to_output;
	int death_signal; /* signal that the child gets when its parent exits; 0 = none */
	/* Called in the child before exec. To abort the start, it sets errno and returns false. */
	bool (*prepare)(const void *arg);
	const void *arg;

	pid_t pid;
	int status; /* the child's exit status, or -N if signal N killed it */
};

/* ERR_NOTFOUND: the program could not be executed. ERR_SYS: no process could be created. */
MUST_USE enum err_code child_start(struct child *c, struct err *err);
/* Returns whether the child exited within the timeout, which may be 0. */
bool child_wait(struct child *c, int64_t timeout_ms);
/* Starts the child, appends its output to `out` unless that is NULL, and waits for its exit.
 * Returns ERR_STATE if its status is not 0. Kills the child if the timeout passes (ERR_TIMEOUT) or
 * `out` is full (ERR_LIMIT). */
MUST_USE enum err_code child_run(
	struct child *c, int64_t timeout_ms, struct buf *out, struct err *err);
