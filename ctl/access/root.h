/* What pgregentctl adds to common/core/root.h: it gives up root for good before libpq or a program
 * of PostgreSQL runs. Part of pgregentctl. */
#pragma once
#include "common/core/root.h"
#include "ctl/ctl.h"

/* Takes the IDs and the home of the agent's user for good, if root has started the command. */
void root_leave(void);
/* Called wherever libpq connects, so that no command can forget it. Leaves root, except for the
 * caller's own login. Ends the run if a parameter names a library. */
void root_guard_libpq(const char *const *keys, const char *const *values);
/* Removes root's variables and working directory, for a program that runs after root_leave. */
void root_forget_environment(void);
/* After that: whether the program would miss a file that root means by this path. */
bool root_keeps_file(const char *path, int access_mode);
