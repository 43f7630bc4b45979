/* pgregent-setup with two faults. PGREGENT_TEST_SKEW adds seconds to its wall clock, and
 * PGREGENT_TEST_KILL=N kills it at its Nth fsync(), of which each file has one before and one after
 * it gets its name. */
#include <signal.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long number(const char *name)
{
	const char *text = getenv(name);
	return text != NULL ? strtol(text, NULL, 10) : 0;
}

int fsync(int fd)
{
	static long calls;
	if (++calls == number("PGREGENT_TEST_KILL"))
		raise(SIGKILL);
	return (int)syscall(SYS_fsync, fd);
}

static int skewed_gettime(clockid_t id, struct timespec *ts)
{
	int rc = clock_gettime(id, ts);
	if (id == CLOCK_REALTIME)
		ts->tv_sec += number("PGREGENT_TEST_SKEW");
	return rc;
}

#define clock_gettime skewed_gettime
#include "common/core/clock.c"
#undef clock_gettime
#include "worker/programs/setup/main.c"
