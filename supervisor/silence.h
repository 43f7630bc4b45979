/* Whether a helper lives: the supervisor's side of common/core/ipc/alive.h. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

struct silence {
	int64_t seen_ms; /* the last sign of life */
	int timer_fd;	 /* shared with the helper; -1 = none */
	bool timed;	 /* the timer runs, and nothing is expected of the helper before its end */
	bool ran_out;	 /* its end was noticed, and is not waited for again */
	bool stopped;	 /* by a signal */
};

/* From then on it counts as silent, unless silence_holds says otherwise; INT64_MAX = not before the
 * timer runs out. */
int64_t silence_due_ms(const struct silence *q, int64_t ttl_ms);
/* It has shown no life for a sixth of the ttl. */
bool silence_holds(struct silence *q, int64_t ttl_ms, int64_t now_ms);
void silence_heard(struct silence *q, int64_t at_ms);
void silence_timer_ran_out(struct silence *q, int64_t ttl_ms, int64_t now_ms);
void silence_set_stopped(struct silence *q, bool stopped, int64_t ttl_ms, int64_t now_ms);
void silence_close_timer(struct silence *q, int64_t now_ms);
