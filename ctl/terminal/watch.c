/* -W and -w of list, topology, query: the interval, and the sleep between two rounds. Part of
 * pgregentctl. */
#include <math.h>
#include <stdlib.h>

#include "common/config/quantity.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/watch.h"

#define INTERVAL_MAX_S 86400

int64_t option_seconds(const struct args *a, const char *name, int64_t max_s)
{
	const char *text = args_value(a, name);
	int64_t seconds = 0;
	/* quantity_parse() reads a leading zero as octal, as PostgreSQL does. */
	if (text != NULL &&
		((!str_to_i64(text, &seconds) && !quantity_parse(text, "s", &seconds)) ||
			seconds < 1 || seconds > max_s))
		fail_usage("Invalid value for '--%s': '%s' is not %s, from 1 to %lld seconds.",
			name, text, quantity_forms("s"), (long long)max_s);
	return seconds;
}

double watch_interval(const struct args *a)
{
	const char *text = args_value(a, "watch");
	if (text == NULL)
		return args_has(a, "W") ? 2 : 0;
	char *end = NULL;
	int64_t ms = 0;
	double s = strtod(text, &end);
	if (end == text || *end != '\0')
		s = duration_parse(text, &ms) ? (double)ms / 1000 : NAN;
	if (!isfinite(s) || s < 0 || s > INTERVAL_MAX_S)
		fail_usage(
			"Invalid value for '-w' / '--watch': '%s' is not a valid float. Write %s.",
			text, quantity_forms("s"));
	return s;
}

void watch_sleep(double seconds, int64_t *at_us)
{
	*at_us += (int64_t)(seconds * 1e6);
	int64_t now_us = clock_monotonic_us();
	/* A round that took longer than the interval is followed at once, never by a burst. */
	if (*at_us < now_us)
		*at_us = now_us;
	wait_sleep((*at_us - now_us + 999) / 1000);
}
