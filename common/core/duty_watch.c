/* See duty_watch.h. */
#include "common/core/duty_watch.h"

#include <fcntl.h>

#include "common/core/fd.h"

#define WATCHER_AT 1 /* and who the supervisor is */
#define PID_BITS   22
#define TIME_MASK  0xffffffffff

/* length 0: to the end. */
static bool held(int fd, off_t at, off_t length)
{
	struct flock fl = {
		.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = at, .l_len = length
	};
	return fd >= 0 && fcntl(fd, F_OFD_GETLK, &fl) == 0 && fl.l_type != F_UNLCK;
}

bool duty_enforced(const char *lock_path)
{
	AUTO_FD fd = open(lock_path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	return held(fd, DUTY_ENFORCER_AT, 1);
}

int64_t duty_supervisor(pid_t pid, int64_t started_ms)
{
	return ((started_ms & TIME_MASK) << PID_BITS) + pid;
}

int duty_watch(const char *lock_path, int64_t supervisor)
{
	return duty_take(lock_path, WATCHER_AT + (off_t)supervisor);
}

bool duty_watched(const char *lock_path, int64_t but_of_supervisor)
{
	AUTO_FD fd = open(lock_path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	off_t own = WATCHER_AT + (off_t)but_of_supervisor;
	return (own > WATCHER_AT && held(fd, WATCHER_AT, own - WATCHER_AT)) ||
	       held(fd, own + (but_of_supervisor > 0), 0);
}
