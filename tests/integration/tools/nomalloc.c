/* The supervisor itself, with its allocations counted: once its loop has polled for the first time
 * none is allowed. The first one prints a line and ends the process with status 99. */
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tests/integration/tools/allocation_hook.h"

static int polls;
static pid_t owner;
static void *volatile kept;

void __sanitizer_malloc_hook(const volatile void *ptr, size_t size)
{
	(void)ptr;
	(void)size;
	static const char note[] = "ALLOCATION IN THE LOOP\n";
	/* A child between fork and exec is another process. */
	if (polls == 0 || owner != getpid())
		return;
	if (write(2, note, sizeof(note) - 1) < 0)
		_exit(98);
	_exit(99);
}

static int counted_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
	static const char path[] = "PGREGENT_TEST_ALLOCATE";
	/* -1 is the loop's; before it there are waits with a bound, for the launch and the look-up.
	 */
	if (timeout_ms == -1 && polls++ == 0)
		owner = getpid();
	/* So that the test can see that the count works, also inside the C library. */
	if (polls == 3 && getenv(path) != NULL)
		kept = realpath("/", NULL);
	struct timespec ts = { timeout_ms / 1000, (long)(timeout_ms % 1000) * 1000000 };
	return (int)syscall(SYS_ppoll, fds, n, timeout_ms < 0 ? NULL : &ts, NULL, 0);
}

#define poll counted_poll
#include "supervisor/poll.c"
#undef poll
#include "supervisor/main.c"
