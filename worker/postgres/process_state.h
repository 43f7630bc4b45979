/* What the processes of a PostgreSQL do at this moment, from /proc: the postmaster and its
 * children. Worker process. look_at reads nothing that waits for a stuck process (no command
 * line, no maps). */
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

/* Returns false when the children cannot be listed. */
bool process_each_child(pid_t parent, void (*fn)(pid_t child, void *arg), void *arg);
/* The start of a file in /proc/PID, with a zero after it. */
bool process_read(pid_t pid, const char *file, char *buf, size_t size);
bool process_waits_for_disk(pid_t pid);
/* Whether this child of a postmaster is its startup process. False while the process waits for the
 * disk, because reading its title could then block. */
bool process_is_startup(pid_t pid);
/* The CPU time of a process and of its children that have ended. 0 if it is no child of parent. */
int64_t process_cpu_ms(pid_t parent, pid_t child);
/* Whether /proc shows that this backend is not of that postmaster, which may be 0. */
bool process_is_foreign(pid_t postmaster, pid_t backend);
/* Fails with ESRCH when that process has exited or is no child of the parent. */
bool process_signal_child(pid_t parent, pid_t child, int signo);
