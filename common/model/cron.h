/* A schedule in the five fields of crontab(5), in UTC. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* Bit N of a field is set if the value N matches. */
struct cron {
	uint64_t minutes, hours, days, months, weekdays;
	bool either_day; /* days and weekdays are both restricted, so one of them must match */
};

/* False: the text is malformed, or it names a day that does not exist. */
bool cron_parse(const char *text, struct cron *out);
/* The latest scheduled time that is not after now_s, in seconds since 1970; 0 = none. */
int64_t cron_previous(const struct cron *c, int64_t now_s);
