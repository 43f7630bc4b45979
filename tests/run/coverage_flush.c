/* Linked into every program of `make coverage`. The supervisor kills the worker at the end, and
 * tests kill many other helpers, so an event loop writes its counters twice a second. */
#include <sys/epoll.h>

#include "common/core/clock.h"

#define FLUSH_EVERY_MS 500

void __gcov_dump(void);
void __gcov_reset(void);
__typeof__(epoll_wait) __real_epoll_wait, __wrap_epoll_wait;

int __wrap_epoll_wait(int fd, struct epoll_event *events, int max_events, int timeout_ms)
{
	static int64_t flush_at_ms;
	if (clock_boot_ms() >= flush_at_ms) {
		__gcov_dump();
		__gcov_reset();
		flush_at_ms = clock_boot_ms() + FLUSH_EVERY_MS;
	}
	return __real_epoll_wait(fd, events, max_events, timeout_ms);
}
