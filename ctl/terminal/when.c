/* See when.h. The words of the text may come in any order: each is recognized by itself, and what
 * they say is put together as an ISO 8601 timestamp. */
#include "ctl/terminal/when.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "common/config/quantity.h"
#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "common/model/timestamp.h"
#include "ctl/terminal/fail.h"

#define TEXT_MAX    120
#define SPAN_MAX_MS (50 * 366 * INT64_C(86400000))
#define ZONE_FOLDER "/usr/share/zoneinfo/"

struct words {
	const char *stamp; /* a time, or a date and a time in one word */
	const char *date;  /* with - or / */
	const char *zone, *half_day;
	int month, day, year; /* 0 = not given */
	int weekday;	      /* 1 = Sunday; 0 = not given */
	bool relative_day;
	int days_ahead;
};

/* "10 minutes ago", "in 2h". */
static bool read_relative(const char *text, int64_t now_us, struct when *out)
{
	char span[TEXT_MAX];
	size_t len = strlen(text);
	int64_t ms = 0;
	bool ago = len > 4 && str_eq_nocase(text + len - 4, " ago");
	if ((!ago && strncasecmp(text, "in ", 3) != 0) ||
		!str_copy_n(span, sizeof(span), ago ? text : text + 3, len - (ago ? 4 : 3)))
		return false;
	/* In an age, a capital M has always meant minutes. */
	for (char *c = span; *c != '\0'; c++)
		*c = (char)tolower((unsigned char)*c);
	if (!duration_parse(span, &ms) || ms > SPAN_MAX_MS)
		return false;
	clock_iso8601(
		(now_us / 1000000 + (ago ? -ms : ms) / 1000) * 1000000, out->iso, sizeof(out->iso));
	out->has_date = true;
	return true;
}

/* From 1 on, for the whole name or its first three letters; otherwise 0. */
static int index_in(const char *word, const char *const *names, int count)
{
	for (int i = 0; i < count; i++) {
		if (str_eq_nocase(word, names[i]) ||
			(strlen(word) == 3 && strncasecmp(word, names[i], 3) == 0))
			return i + 1;
	}
	return 0;
}

static bool set_once(int *field, int value)
{
	bool first = *field == 0;
	*field = value;
	return first && value != 0;
}

static bool set_text_once(const char **field, const char *value)
{
	bool first = *field == NULL;
	*field = value;
	return first;
}

static bool take_word(struct words *w, char *word)
{
	static const char *const months[] = { "january", "february", "march", "april", "may",
		"june", "july", "august", "september", "october", "november", "december" };
	static const char *const weekdays[] = { "sunday", "monday", "tuesday", "wednesday",
		"thursday", "friday", "saturday" };
	static const char *const days[] = { "yesterday", "today", "tomorrow" };
	size_t digits = strspn(word, "0123456789"), len = strlen(word);
	if (index_in(word, months, ARRAY_LEN(months)) != 0)
		return set_once(&w->month, index_in(word, months, ARRAY_LEN(months)));
	if (index_in(word, weekdays, ARRAY_LEN(weekdays)) != 0)
		return set_once(&w->weekday, index_in(word, weekdays, ARRAY_LEN(weekdays)));
	if (len > 3 && index_in(word, days, ARRAY_LEN(days)) != 0 && !w->relative_day) {
		w->days_ahead = index_in(word, days, ARRAY_LEN(days)) - 2;
		return w->relative_day = true;
	}
	if (len >= 2 && (digits > 0 || len == 2) &&
		(str_eq_nocase(word + len - 2, "am") || str_eq_nocase(word + len - 2, "pm"))) {
		if (!set_text_once(&w->half_day,
			    tolower((unsigned char)word[len - 2]) == 'a' ? "am" : "pm"))
			return false;
		word[len - 2] = '\0';
		return len == 2 || set_text_once(&w->stamp, word);
	}
	if (digits == len)
		return len <= 4 &&
		       set_once(len <= 2 ? &w->day : &w->year, (int)strtol(word, NULL, 10));
	if (digits > 0)
		return set_text_once(strchr(word, ':') != NULL ? &w->stamp : &w->date, word);
	return set_text_once(&w->zone, word);
}

/* Without a year, the nearest one is meant: journalctl prints none. */
static bool format_date(const struct words *w, const struct tm *today, char out[static TEXT_MAX])
{
	struct tm day = *today;
	if ((w->date != NULL) + w->relative_day + (w->month != 0) > 1 ||
		(w->month != 0) != (w->day != 0) || (w->year != 0 && w->month == 0))
		return false;
	if (w->month != 0) {
		int ahead = w->month - 1 - today->tm_mon;
		int year =
			w->year != 0 ? w->year : today->tm_year + 1900 - (ahead > 6) + (ahead < -6);
		return str_format(out, TEXT_MAX, "%04d-%d-%d", year, w->month, w->day);
	}
	day.tm_mday += w->days_ahead;
	day.tm_hour = 12;
	if (!w->relative_day)
		return str_copy(out, TEXT_MAX, w->date != NULL ? w->date : "");
	return timegm(&day) != (time_t)-1 &&
	       str_format(
		       out, TEXT_MAX, "%d-%d-%d", day.tm_year + 1900, day.tm_mon + 1, day.tm_mday);
}

static bool is_offset(const char *zone)
{
	return zone != NULL && (zone[0] == '+' || zone[0] == '-' || str_eq_nocase(zone, "UTC") ||
				       str_eq_nocase(zone, "GMT") || str_eq_nocase(zone, "Z"));
}

static bool compose(const struct words *w, const struct tm *today, struct timestamp *out)
{
	char date[TEXT_MAX], text[3 * TEXT_MAX];
	const char *stamp = w->stamp != NULL ? w->stamp : "";
	const char *offset = !is_offset(w->zone)		  ? ""
			     : isalpha((unsigned char)w->zone[0]) ? "Z"
								  : w->zone;
	bool hour_alone = w->half_day != NULL && strchr(stamp, ':') == NULL;
	if (!format_date(w, today, date) ||
		!str_format(text, sizeof(text), "%s%s%s%s%s", date,
			date[0] != '\0' && stamp[0] != '\0' ? " " : "", stamp,
			hour_alone ? ":00" : "", offset) ||
		!timestamp_parse(text, TIMESTAMP_TYPED, out))
		return false;
	/* A day of the week serves only as a check of the date. */
	time_t as_written = (time_t)(out->wall_us / 1000000 + out->offset_min * 60);
	struct tm written;
	if (w->weekday != 0 &&
		(!out->has_date || gmtime_r(&as_written, &written)->tm_wday != w->weekday - 1))
		return false;
	if (w->half_day != NULL && (out->fields.tm_hour < 1 || out->fields.tm_hour > 12))
		return false;
	if (w->half_day != NULL)
		out->fields.tm_hour = out->fields.tm_hour % 12 + (w->half_day[0] == 'p' ? 12 : 0);
	return true;
}

/* An abbreviation is known to mean one offset only if the local zone had it at that time. It tells
 * the two readings of a repeated hour apart. */
static bool find_offset(
	const struct tm *fields, const char *abbreviation, long *out_s, bool *out_twice)
{
	struct tm local = *fields;
	long offsets[2];
	unsigned readings = 0;
	for (int summer = 0; summer <= 1; summer++) {
		local = *fields;
		local.tm_isdst = summer;
		if (mktime(&local) != (time_t)-1 && local.tm_hour == fields->tm_hour &&
			local.tm_min == fields->tm_min &&
			(abbreviation == NULL || str_eq_nocase(abbreviation, local.tm_zone)))
			offsets[readings++] = local.tm_gmtoff;
	}
	*out_twice = readings == 2 && offsets[0] != offsets[1];
	if (readings > 0) {
		*out_s = offsets[0];
		return true;
	}
	local = *fields;
	local.tm_isdst = -1;
	if (abbreviation != NULL || mktime(&local) == (time_t)-1)
		return false;
	*out_s = local.tm_gmtoff;
	return true;
}

/* The zone of the process is the one in which the words count. */
static bool read_in_zone(
	const struct words *w, const char *abbreviation, int64_t now_us, struct when *out)
{
	time_t now = (time_t)(now_us / 1000000);
	struct timestamp t;
	struct tm today;
	(void)localtime_r(&now, &today);
	if (!compose(w, &today, &t) || (t.has_zone && w->zone != NULL && !is_offset(w->zone)))
		return false;
	out->has_date = t.has_date;
	out->zone_assumed = !t.has_zone && w->zone == NULL;
	if (!t.has_date) {
		t.fields.tm_year = today.tm_year;
		t.fields.tm_mon = today.tm_mon;
		t.fields.tm_mday = today.tm_mday;
	}
	long offset_s = t.offset_min * 60L;
	return (t.has_zone ||
		       find_offset(&t.fields, abbreviation, &offset_s, &out->occurs_twice)) &&
	       timestamp_format(&t.fields, t.fraction, offset_s, out->iso, sizeof(out->iso));
}

/* The C library takes an unknown name for UTC, so the zone's file is looked for first. */
static bool read_in_named_zone(const struct words *w, int64_t now_us, struct when *out)
{
	char path[2 * TEXT_MAX];
	if (strchr(w->zone, '.') != NULL ||
		!str_format(path, sizeof(path), ZONE_FOLDER "%s", w->zone) || str_ends(path, "/") ||
		access(path, R_OK) < 0)
		return false;
	AUTO_FREE char *own = getenv("TZ") != NULL ? strdup(getenv("TZ")) : NULL;
	bool ok = setenv("TZ", path, 1) == 0;
	tzset();
	ok = ok && read_in_zone(w, NULL, now_us, out);
	ok = (own != NULL ? setenv("TZ", own, 1) : unsetenv("TZ")) == 0 && ok;
	tzset();
	return ok;
}

bool when_read(const char *text, int64_t now_us, struct when *out)
{
	char copy[TEXT_MAX], *rest = NULL;
	struct words w = { 0 };
	*out = (struct when){ .has_date = false };
	if (read_relative(text, now_us, out))
		return true;
	if (!str_copy(copy, sizeof(copy), text))
		return false;
	for (char *word = strtok_r(copy, " ", &rest); word != NULL;
		word = strtok_r(NULL, " ", &rest)) {
		if (str_ends(word, ","))
			word[strlen(word) - 1] = '\0';
		if (!take_word(&w, word))
			return false;
	}
	/* In "3 pm" the number is the hour. */
	char hour[16];
	if (w.half_day != NULL && w.stamp == NULL && w.month == 0 &&
		str_format(hour, sizeof(hour), "%d", w.day)) {
		w.stamp = hour;
		w.day = 0;
	}
	if (w.stamp == NULL && w.date == NULL)
		return false;
	if (w.zone != NULL && strchr(w.zone, '/') != NULL)
		return read_in_named_zone(&w, now_us, out);
	return read_in_zone(&w, is_offset(w.zone) ? NULL : w.zone, now_us, out);
}

bool when_parse(const char *text, char *out, size_t out_len)
{
	struct when when;
	if (text[0] == '\0' || str_eq_nocase(text, "now"))
		return str_copy(out, out_len, "");
	return when_read(text, clock_wall_us(), &when) && str_copy(out, out_len, when.iso);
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
