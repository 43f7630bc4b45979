#include "common/core/wait.h"

#include <errno.h>
#include <sys/socket.h>

#include "common/core/clock.h"

#define TURN_MS 200

struct wait wait_begin(int64_t timeout_ms, int64_t every_ms)
{
	return (struct wait){ timeout_ms == WAIT_FOREVER ? INT64_MAX : clock_boot_ms() + timeout_ms,
		every_ms };
}

bool wait_more(const struct wait *w)
{
	if (clock_boot_ms() >= w->until_ms)
		return false;
	wait_sleep(w->every_ms);
	return true;
}

void wait_sleep(int64_t ms)
{
	poll(NULL, 0, ms <= 0 ? 0 : ms < INT32_MAX ? (int)ms : INT32_MAX);
}

bool wait_ready(const struct wait *w, int fd, short events)
{
	for (;;) {
		struct pollfd p = { .fd = fd, .events = events };
		int64_t left_ms = w->until_ms - clock_boot_ms();
		int ready = poll(&p, 1,
			left_ms <= 0	      ? 0
			: left_ms < INT32_MAX ? (int)left_ms
					      : INT32_MAX);
		if (ready > 0 || (ready < 0 && errno != EINTR) || left_ms <= 0)
			return ready > 0;
	}
}

bool wait_readable(const struct wait *w, int fd)
{
	return clock_boot_ms() < w->until_ms && wait_ready(w, fd, POLLIN);
}

int wait_connected(const struct wait *w, int fd)
{
	int error = 0;
	if (!wait_ready(w, fd, POLLOUT))
		return ETIMEDOUT;
	return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){ sizeof(error) }) < 0
		       ? errno
		       : error;
}

enum err_code wait_in_loop(struct loop *l, const bool *done, int64_t timeout_ms, struct err *err)
{
	enum err_code rc = ERR_OK;
	for (struct wait w = wait_begin(timeout_ms, 0); rc == ERR_OK && !*done;) {
		int64_t left_ms = w.until_ms - clock_boot_ms();
		rc = left_ms > 0 ? loop_turn(l, left_ms < TURN_MS ? (int)left_ms : TURN_MS, err)
				 : err_set(err, ERR_TIMEOUT, 0, "no response");
	}
	return rc;
}
