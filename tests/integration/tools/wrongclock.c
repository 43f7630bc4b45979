/* Preloaded into every program of a node, it adds the seconds in /etc/wrong-clock to the
 * wall clock. etcd does not use the C library. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static long shift_s(void)
{
	static long last_s;
	char text[24] = "";
	int saved = errno;
	long fd = syscall(SYS_openat, AT_FDCWD, "/etc/wrong-clock", O_RDONLY | O_CLOEXEC);
	if (fd >= 0 && syscall(SYS_read, fd, text, sizeof(text) - 1) > 0)
		last_s = strtol(text, NULL, 10);
	if (fd >= 0)
		syscall(SYS_close, fd);
	errno = saved;
	return last_s;
}

int clock_gettime(clockid_t id, struct timespec *ts)
{
	int rc = (int)syscall(SYS_clock_gettime, id, ts);
	if (rc == 0 && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
		ts->tv_sec += shift_s();
	return rc;
}

int gettimeofday(struct timeval *restrict tv, void *restrict zone)
{
	struct timespec ts;
	(void)zone;
	clock_gettime(CLOCK_REALTIME, &ts);
	*tv = (struct timeval){ ts.tv_sec, ts.tv_nsec / 1000 };
	return 0;
}

time_t time(time_t *out)
{
	struct timespec ts;
	clock_gettime(CLOCK_REALTIME, &ts);
	if (out != NULL)
		*out = ts.tv_sec;
	return ts.tv_sec;
}
