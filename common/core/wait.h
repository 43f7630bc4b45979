/* Blocking waits with a timeout. The supervisor and the worker's event loop must not block, and use
 * timers instead. */
#pragma once
#include "common/core/loop.h"

#define WAIT_FOREVER INT64_C(-1) /* no timeout; use it only if something else limits the wait */

/* for (struct wait w = wait_begin(5000, 50); !ready();)
 *         if (!wait_more(&w))
 *                 return err_set(err, ERR_TIMEOUT, ...); */
struct wait {
	int64_t until_ms, every_ms;
};

struct wait wait_begin(int64_t timeout_ms, int64_t every_ms);
/* Sleeps for one interval. Returns false at once if the timeout has passed. */
MUST_USE bool wait_more(const struct wait *w);
/* A signal with a handler ends this sleep early. */
void wait_sleep(int64_t ms);
/* These two functions poll() fd, and return false if the timeout passes first. */
MUST_USE bool wait_ready(const struct wait *w, int fd, short events);
MUST_USE bool wait_readable(const struct wait *w, int fd);
/* Waits for a connect() that is in progress. Returns 0, its error, or ETIMEDOUT. */
int wait_connected(const struct wait *w, int fd);
/* Runs the loop until a callback sets *done. Returns ERR_TIMEOUT when the timeout has passed. */
MUST_USE enum err_code wait_in_loop(
	struct loop *l, const bool *done, int64_t timeout_ms, struct err *err);
