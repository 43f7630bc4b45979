/* Running another program, for programs that may block. The supervisor has its own way (spawn.c),
 * and runs all programs of the worker. */
#pragma once
#include <sys/types.h>

#include "common/core/buf.h"
#include "common/core/wait.h"

struct child {
	const char *const *argv;   /* argv[0] without a slash is searched in PATH */
	int input, output, errors; /* descriptors; 0 = those of this process */
	bool errors_to_output;
	int death_signal; /* it gets this signal when this process ends; 0 = none */
	/* Runs in the child before the program. False, with errno: it is not executed. */
	bool (*prepare)(const void *arg);
	const void *arg;

	pid_t pid;
	int status; /* after its end: the exit status, or the negative number of a signal */
};

/* ERR_NOTFOUND: the program could not be executed. ERR_SYS: no process could be created. */
MUST_USE enum err_code child_start(struct child *c, struct err *err);
/* Returns whether it has ended within the timeout, which may be 0. */
bool child_wait(struct child *c, int64_t timeout_ms);
/* Starts it, appends its output to out (NULL: discards it), and waits for its end. ERR_STATE: its
 * status is not 0. ERR_TIMEOUT, and ERR_LIMIT if out is full: it was killed. */
MUST_USE enum err_code child_run(
	struct child *c, int64_t timeout_ms, struct buf *out, struct err *err);
