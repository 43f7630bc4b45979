/* See standstill.h. Between the two calls nothing may wait for another process. */
#include "supervisor/standstill.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/log.h"

#define LATE_MS 20 /* a fence that comes in time needs none of this */

bool standstill_begin(int64_t fence_at_ms, int64_t now_ms)
{
	/* Of anybody but PID 1 it would hit all that its user has on the machine. */
	if (fence_at_ms <= 0 || now_ms - fence_at_ms <= LATE_MS || getpid() != 1)
		return false;
	/* One that refuses the signal says nothing of the others: they have to go on again. */
	return kill(-1, SIGSTOP) == 0 || errno != ESRCH;
}

void standstill_end(int64_t begun_ms)
{
	if (kill(-1, SIGCONT) < 0 && errno != ESRCH)
		log_error("could not resume the processes of this container: %s", strerror(errno));
	log_warning(
		"container resumed after the leader lease expired; its processes were held for the fencing check ms=%lld",
		(long long)(clock_boot_ms() - begun_ms));
}
