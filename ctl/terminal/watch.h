/* Options that are durations, and the sleep between two rounds of a command. Part of pgregentctl.
 */
#pragma once
#include <stdint.h>

#include "ctl/terminal/args.h"

/* An option that is a duration of 1 s to max_s; 0 = not given. */
int64_t option_seconds(const struct args *a, const char *name, int64_t max_s);

/* -w, -W in seconds; 0 = once. */
double watch_interval(const struct args *a);
/* Until the next round, start to start; *at_us is kept by the caller from clock_monotonic_us(). */
void watch_sleep(double seconds, int64_t *at_us);
