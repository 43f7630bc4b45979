/* The dead-man itself, with its allocations counted: nomalloc.c says how. */
#include <poll.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tests/integration/tools/allocation_hook.h"

static int polls;

void __sanitizer_malloc_hook(const volatile void *ptr, size_t size)
{
	(void)ptr;
	(void)size;
	static const char note[] = "ALLOCATION IN THE LOOP\n";
	if (polls == 0)
		return;
	if (write(2, note, sizeof(note) - 1) < 0)
		_exit(98);
	_exit(99);
}

static int counted_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
	polls++;
	struct timespec ts = { timeout_ms / 1000, (long)(timeout_ms % 1000) * 1000000 };
	return (int)syscall(SYS_ppoll, fds, n, timeout_ms < 0 ? NULL : &ts, NULL, 0);
}

#define poll counted_poll
#include "supervisor/fence/deadman.c"
#undef poll
