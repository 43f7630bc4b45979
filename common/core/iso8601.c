/* See iso8601.h. */
#include "common/core/iso8601.h"

#include <stdio.h>
#include <time.h>

void clock_iso8601(int64_t wall_us, char *out, size_t out_len)
{
	time_t sec = (time_t)(wall_us / 1000000);
	struct tm tm;
	gmtime_r(&sec, &tm);
	snprintf(out, out_len, "%04d-%02d-%02dT%02d:%02d:%02d.%06d+00:00", tm.tm_year + 1900,
		tm.tm_mon + 1, tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec,
		(int)(wall_us % 1000000));
}
