/* Timestamps. See timestamp.h. */
#include "common/model/timestamp.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"

#define DIGITS		    "0123456789"
#define FRACTION_DIGITS_MAX 9

struct scanner {
	const char *p;
	bool strict, typed;
};

static bool take_one_of(struct scanner *s, const char *set)
{
	if (*s->p == '\0' || strchr(set, *s->p) == NULL)
		return false;
	s->p++;
	return true;
}

/* width is 2 or 4. Only a typed number may be shorter. */
static bool take_number(struct scanner *s, size_t width, int *out)
{
	int len = 0;
	if (!s->typed && strspn(s->p, DIGITS) < width)
		return false;
	if (sscanf(s->p, width == 4 ? "%4d%n" : "%2d%n", out, &len) != 1)
		return false;
	s->p += len;
	return true;
}

/* On failure neither the scanner nor *tm changes. */
static bool take_date(struct scanner *s, const char *separator, struct tm *tm)
{
	struct scanner next = *s;
	int year, month, day;
	if (!take_number(&next, 4, &year) || !take_one_of(&next, separator) ||
		!take_number(&next, 2, &month) || !take_one_of(&next, separator) ||
		!take_number(&next, 2, &day))
		return false;
	tm->tm_year = year - 1900;
	tm->tm_mon = month - 1;
	tm->tm_mday = day;
	*s = next;
	return true;
}

static bool take_time(struct scanner *s, struct timestamp *t)
{
	struct tm *tm = &t->fields;
	if (!take_number(s, 2, &tm->tm_hour) || !take_one_of(s, ":") ||
		!take_number(s, 2, &tm->tm_min))
		return false;
	bool has_seconds = take_one_of(s, ":");
	if (has_seconds && !take_number(s, 2, &tm->tm_sec))
		return false;
	if (!(has_seconds || s->typed) || !take_one_of(s, ".,"))
		return true;
	size_t n = strspn(s->p, DIGITS);
	if (s->strict && (n == 0 || n > FRACTION_DIGITS_MAX))
		return false;
	if (n > 0)
		snprintf(t->fraction, sizeof(t->fraction), ".%.*s",
			n < FRACTION_DIGITS_MAX ? (int)n : FRACTION_DIGITS_MAX, s->p);
	s->p += n;
	return true;
}

/* The zone is optional, and nothing may follow it. */
static bool take_zone(struct scanner *s, struct timestamp *t)
{
	s->p += strspn(s->p, " ");
	t->has_zone = *s->p != '\0';
	if (!t->has_zone || str_eq_nocase(s->p, "Z") || (!s->strict && str_eq_nocase(s->p, "UTC")))
		return true;
	int sign = *s->p == '-' ? -1 : 1, hours, minutes = 0;
	if (!take_one_of(s, "+-"))
		return false;
	bool has_minutes = strspn(s->p, DIGITS) == 4;
	if (!take_number(s, 2, &hours))
		return false;
	if (take_one_of(s, ":"))
		has_minutes = s->strict || *s->p != '\0';
	if (has_minutes && !take_number(s, 2, &minutes))
		return false;
	t->offset_min = sign * (hours * 60 + minutes);
	return *s->p == '\0' && hours <= 23 && minutes <= 59;
}

static bool take_date_and_time(struct scanner *s, struct timestamp *t)
{
	t->has_date = take_date(s, "-", &t->fields) || (s->typed && take_date(s, "/", &t->fields));
	if (!s->typed)
		return t->has_date && take_one_of(s, s->strict ? "T " : "Tt ") && take_time(s, t);
	if (t->has_date)
		s->p += strspn(s->p, "Tt ");
	return (t->has_date && *s->p == '\0') || take_time(s, t);
}

static bool in_range(const struct tm *tm, bool strict)
{
	return tm->tm_year + 1900 >= (strict ? 1 : 0) && tm->tm_mon >= 0 && tm->tm_mon <= 11 &&
	       tm->tm_mday >= 1 && tm->tm_mday <= 31 && tm->tm_hour >= 0 && tm->tm_hour <= 23 &&
	       tm->tm_min >= 0 && tm->tm_min <= 59 && tm->tm_sec >= 0 &&
	       tm->tm_sec <= (strict ? 59 : 60);
}

static int64_t fraction_us(const char *fraction)
{
	int64_t us = 0, unit = 100000;
	for (const char *p = fraction + (*fraction == '.'); *p != '\0'; p++, unit /= 10)
		us += (*p - '0') * unit;
	return us;
}

bool timestamp_parse(const char *text, enum timestamp_syntax syntax, struct timestamp *out)
{
	struct scanner s = { text, syntax == TIMESTAMP_STRICT, syntax == TIMESTAMP_TYPED };
	struct timestamp t = { .fields = { .tm_year = 70, .tm_mday = 1 } };
	if (!take_date_and_time(&s, &t) || !take_zone(&s, &t) || !in_range(&t.fields, s.strict))
		return false;
	/* timegm() turns a day that does not exist, such as June 31, into another one. */
	struct tm normalized = t.fields;
	int64_t seconds = timegm(&normalized);
	if (syntax != TIMESTAMP_STORED && normalized.tm_mday != t.fields.tm_mday)
		return false;
	t.wall_us = (seconds - t.offset_min * 60) * 1000000 + fraction_us(t.fraction);
	*out = t;
	return true;
}

bool timestamp_format(
	const struct tm *fields, const char *fraction, long offset_s, char *out, size_t out_len)
{
	return str_format(out, out_len, "%04d-%02d-%02dT%02d:%02d:%02d%s%c%02ld:%02ld",
		fields->tm_year + 1900, fields->tm_mon + 1, fields->tm_mday, fields->tm_hour,
		fields->tm_min, fields->tm_sec, fraction, offset_s < 0 ? '-' : '+',
		labs(offset_s) / 3600, labs(offset_s) / 60 % 60);
}

void timestamp_iso(const struct timestamp *t, char out[static 40])
{
	int us = (int)((t->wall_us % 1000000 + 1000000) % 1000000);
	time_t local = (time_t)((t->wall_us - us) / 1000000 + t->offset_min * 60);
	struct tm fields = { 0 };
	char fraction[16] = "";
	(void)gmtime_r(&local, &fields);
	if (us != 0)
		snprintf(fraction, sizeof(fraction), ".%06d", us);
	(void)timestamp_format(&fields, fraction, t->offset_min * 60L, out, 40);
}
