/* Linked into every program of `make coverage`. The supervisor kills the worker at the end, and
 * tests kill many other helpers, so an event loop writes its counters twice a second. The steps of
 * a backup or a major upgrade, and the children of unit tests, end with _exit(), which writes none.
 */
#include <sys/epoll.h>
#include <unistd.h>

#include "common/core/clock.h"

#define FLUSH_EVERY_MS 500

void __gcov_dump(void);
void __gcov_reset(void);
__typeof__(epoll_wait) __real_epoll_wait, __wrap_epoll_wait;
_Noreturn void __real__exit(int status);
_Noreturn void __wrap__exit(int status);

void __wrap__exit(int status)
{
	__gcov_dump();
	__real__exit(status);
}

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
