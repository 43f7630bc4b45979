/* pgregent-setup with faults. PGREGENT_TEST_SKEW adds seconds to its wall clock, and
 * PGREGENT_TEST_KILL=N kills it at its Nth fsync(), of which each file has one before and one after
 * it gets its name. With PGREGENT_TEST_STARVED=1, it has time to probe only one node in each round.
 * With PGREGENT_TEST_UNANSWERED=1, every other request to etcd gets no response. */
#include <signal.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "worker/programs/etcd/managed/managed.h"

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

__typeof__(coordinator_probe) __real_coordinator_probe, __wrap_coordinator_probe;

/* A process that is short of CPU time sends its newest request first. */
void __wrap_coordinator_probe(
	struct node *n, const char *const *places, unsigned count, enum vote_state *out)
{
	unsigned missed = 0;
	while (number("PGREGENT_TEST_STARVED") != 0 && missed + 1 < count)
		out[missed++] = STATE_SILENT;
	__real_coordinator_probe(n, places + missed, count - missed, out + missed);
}

__typeof__(ask_etcd) __real_ask_etcd, __wrap_ask_etcd;

json_t *__wrap_ask_etcd(struct node *n, const char *base, const char *path, json_t *take_body,
	int64_t timeout_ms, char *out_why, size_t why_len)
{
	static unsigned calls;
	json_t *response = __real_ask_etcd(n, base, path, take_body, timeout_ms, out_why, why_len);
	if (number("PGREGENT_TEST_UNANSWERED") == 0 || calls++ % 2 == 1)
		return response;
	json_decref(response);
	return NULL;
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
