/* See cron.h. */
#include "common/model/cron.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "common/core/str.h"

#define DAY_S	   86400
#define DAYS_BACK  (8 * 366) /* the longest time between two 29ths of February */
#define SOME_DAY_S 2000000000

static const struct field {
	int min, max;
	const char *names; /* three letters for each value from min on */
} fields[] = { { 0, 59, "" }, { 0, 23, "" }, { 1, 31, "" },
	{ 1, 12, "janfebmaraprmayjunjulaugsepoctnovdec" }, { 0, 7, "sunmontuewedthufrisat" } };

static const char *const shorthands[][2] = { { "@hourly", "0 * * * *" }, { "@daily", "0 0 * * *" },
	{ "@midnight", "0 0 * * *" }, { "@weekly", "0 0 * * 0" }, { "@monthly", "0 0 1 * *" },
	{ "@yearly", "0 0 1 1 *" }, { "@annually", "0 0 1 1 *" } };

/* -1: there is no number. */
static int read_number(const char **at)
{
	size_t digits = strspn(*at, "0123456789");
	int value = digits > 0 && digits <= 4 ? (int)strtol(*at, NULL, 10) : -1;
	*at += digits;
	return value;
}

static int read_value(const char **at, const struct field *f)
{
	for (int i = 0; f->names[3 * i] != '\0'; i++) {
		if (strncasecmp(*at, f->names + 3 * i, 3) == 0) {
			*at += 3;
			return f->min + i;
		}
	}
	return read_number(at);
}

static bool read_range(const char **at, const struct field *f, uint64_t *bits)
{
	int from = f->min, to = f->max, step = 1;
	bool range = true;
	if (**at == '*') {
		++*at;
	} else {
		from = to = read_value(at, f);
		range = **at == '-';
		if (range) {
			++*at;
			to = read_value(at, f);
		}
	}
	if (range && **at == '/') {
		++*at;
		step = read_number(at);
	}
	if (from < f->min || to > f->max || from > to || step < 1)
		return false;
	for (int value = from; value <= to; value += step)
		*bits |= UINT64_C(1) << value;
	return true;
}

bool cron_parse(const char *text, struct cron *out)
{
	uint64_t bits[ARRAY_LEN(fields)] = { 0 };
	bool star[ARRAY_LEN(fields)];
	for (unsigned i = 0; i < ARRAY_LEN(shorthands); i++)
		text = str_eq(text, shorthands[i][0]) ? shorthands[i][1] : text;
	for (unsigned i = 0; i < ARRAY_LEN(fields); i++) {
		size_t blanks = strspn(text, " \t");
		text += blanks;
		star[i] = *text == '*';
		if ((i > 0 && blanks == 0) || !read_range(&text, &fields[i], &bits[i]))
			return false;
		while (*text == ',') {
			text++;
			if (!read_range(&text, &fields[i], &bits[i]))
				return false;
		}
	}
	/* Both 0 and 7 are Sunday. */
	struct cron c = { .minutes = bits[0],
		.hours = bits[1],
		.days = bits[2],
		.months = bits[3],
		.weekdays = bits[4] | bits[4] >> 7,
		.either_day = !star[2] && !star[4] };
	if (text[strspn(text, " \t\n")] != '\0' || cron_previous(&c, SOME_DAY_S) == 0)
		return false;
	*out = c;
	return true;
}

static bool has(uint64_t bits, int value)
{
	return (bits >> value & 1) != 0;
}

static bool runs_on(const struct cron *c, time_t day_s)
{
	struct tm tm;
	if (gmtime_r(&day_s, &tm) == NULL || !has(c->months, tm.tm_mon + 1))
		return false;
	bool day = has(c->days, tm.tm_mday), weekday = has(c->weekdays, tm.tm_wday);
	return c->either_day ? day || weekday : day && weekday;
}

int64_t cron_previous(const struct cron *c, int64_t now_s)
{
	int64_t day_s = now_s - now_s % DAY_S;
	for (int back = 0; back <= DAYS_BACK && day_s >= 0; back++, day_s -= DAY_S) {
		if (!runs_on(c, (time_t)day_s))
			continue;
		for (int minute = back == 0 ? (int)(now_s % DAY_S / 60) : 24 * 60 - 1; minute >= 0;
			minute--) {
			if (has(c->hours, minute / 60) && has(c->minutes, minute % 60))
				return day_s + minute * 60;
		}
	}
	return 0;
}
