/* Points in time as users type them. Part of pgregentctl. */
#include <stdio.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/model/timestamp.h"
#include "ctl/ctl.h"

bool when_parse(const char *text, char *out, size_t out_len)
{
	if (text[0] == '\0' || str_eq_nocase(text, "now"))
		return str_copy(out, out_len, "");
	struct timestamp t;
	if (!timestamp_parse(text, TIMESTAMP_TYPED, &t))
		return false;
	if (!t.has_date) {
		time_t now = (time_t)(clock_wall_us() / 1000000);
		struct tm today;
		(void)localtime_r(&now, &today);
		t.fields.tm_year = today.tm_year;
		t.fields.tm_mon = today.tm_mon;
		t.fields.tm_mday = today.tm_mday;
	}
	long offset_s = t.offset_min * 60L;
	if (!t.has_zone) {
		struct tm local = t.fields;
		local.tm_isdst = -1;
		if (mktime(&local) == (time_t)-1)
			return false;
		offset_s = local.tm_gmtoff;
	}
	return timestamp_format(&t.fields, t.fraction, offset_s, out, out_len);
}

void when_example(char *out, size_t out_len)
{
	time_t at = (time_t)(clock_wall_us() / 1000000) + 3600;
	struct tm tm;
	(void)localtime_r(&at, &tm);
	(void)strftime(out, out_len, "%Y-%m-%dT%H:%M", &tm);
}

void when_stamp(char *out, size_t out_len, int fraction_digits)
{
	int64_t us = clock_wall_us();
	time_t at = (time_t)(us / 1000000);
	struct tm tm;
	char day[40], fraction[16];
	(void)localtime_r(&at, &tm);
	(void)strftime(day, sizeof(day), "%Y-%m-%d %H:%M:%S", &tm);
	(void)snprintf(fraction, sizeof(fraction), ".%06d", (int)(us % 1000000));
	put_format(out, out_len, "%s%.*s", day, fraction_digits > 0 ? fraction_digits + 1 : 0,
		fraction);
}
