/* glibc has this header from 2.36 on. With an older one, such as Enterprise Linux 9's, the Makefile
 * adds common/compat to the include path. */
#pragma once
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

static inline int pidfd_open(pid_t pid, unsigned flags)
{
	return (int)syscall(SYS_pidfd_open, pid, flags);
}

static inline int pidfd_getfd(int pidfd, int target_fd, unsigned flags)
{
	return (int)syscall(SYS_pidfd_getfd, pidfd, target_fd, flags);
}

static inline int pidfd_send_signal(int pidfd, int signo, siginfo_t *info, unsigned flags)
{
	return (int)syscall(SYS_pidfd_send_signal, pidfd, signo, info, flags);
}
