/* What the processes of a PostgreSQL do at this moment, from /proc: the postmaster and its
 * children. Worker process. Reads nothing that waits for a stuck process (no command line, no
 * maps), signals nobody. */
#pragma once
#include <sys/types.h>

#include "common/model/pulse_state.h"

/* Fills what /proc tells; out->told is false when any of it cannot be seen. */
void look_at(pid_t postmaster, struct pulse_look *out);
/* One file of /proc that stays open. Zeroed at first; asking for pid 0 closes it. */
struct look_file {
	pid_t pid;
	int fd;
};
/* Stopped by a signal or a debugger. Cheap enough for a server that answers. */
bool look_stopped(struct look_file *f, pid_t pid);
