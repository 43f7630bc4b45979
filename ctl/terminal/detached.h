/* Runs a program that root's shell must not trust. With root's terminal it could type commands into
 * that shell, or go on reading the keyboard. So it gets a session and a terminal of its own, and
 * this process copies between the two. Part of pgregentctl. */
#pragma once
#include <stdbool.h>

/* Returns the program's exit status as a shell reports it. The caller has given up root's IDs.
 * Without needs_keyboard, the keyboard is left to a pager that the output is piped to. */
int detached_run(const char *const *argv, bool needs_keyboard);
/* For a child process before its exec. It keeps only its standard descriptors. False with errno. */
bool detached_leave_session(void);
