/* See target.h. */
#include "ctl/backup/target.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/model/restore.h"
#include "common/model/timestamp.h"
#include "ctl/ctl.h"

#define COUNT_MAX 1000000

/* "10 minutes ago", "2h ago". */
static bool read_age(const char *text, int64_t *out_s)
{
	static const struct {
		const char *word;
		int64_t seconds;
	} units[] = { { "seconds", 1 }, { "secs", 1 }, { "minutes", 60 }, { "mins", 60 },
		{ "hours", 3600 }, { "days", 86400 }, { "weeks", 7 * 86400 } };
	char *unit;
	long count = strtol(text, &unit, 10);
	if (unit == text || count < 0 || count > COUNT_MAX)
		return false;
	unit += strspn(unit, " ");
	size_t len = strcspn(unit, " ");
	for (unsigned i = 0; len > 0 && str_eq_nocase(unit + len, " ago") && i < ARRAY_LEN(units);
		i++) {
		if (strncasecmp(unit, units[i].word, len) == 0) {
			*out_s = count * units[i].seconds;
			return true;
		}
	}
	return false;
}

/* "yesterday 14:30" and "today 14:30" get their date. */
static bool add_date(const char *text, int64_t now_us, char *out, size_t len)
{
	time_t now = (time_t)(now_us / 1000000);
	bool yesterday = strncasecmp(text, "yesterday ", strlen("yesterday ")) == 0;
	struct tm day;
	if (!yesterday && strncasecmp(text, "today ", strlen("today ")) != 0)
		return str_copy(out, len, text);
	(void)localtime_r(&now, &day);
	day.tm_mday -= yesterday;
	day.tm_hour = 12;
	return mktime(&day) != (time_t)-1 &&
	       str_format(out, len, "%d-%02d-%02d%s", day.tm_year + 1900, day.tm_mon + 1,
		       day.tm_mday, strchr(text, ' '));
}

/* PostgreSQL's log has the abbreviation of a zone. Only one that the local zone had at that time is
 * known to mean one offset. It tells the two readings of a repeated hour apart. */
static bool read_with_local_zone(char *text, int64_t now_us, char *out, size_t len)
{
	time_t now = (time_t)(now_us / 1000000);
	char *blank = strrchr(text, ' ');
	struct timestamp t;
	struct tm today;
	if (blank == NULL)
		return false;
	*blank = '\0';
	if (!timestamp_parse(text, TIMESTAMP_TYPED, &t) || t.has_zone)
		return false;
	if (!t.has_date) {
		(void)localtime_r(&now, &today);
		t.fields.tm_year = today.tm_year;
		t.fields.tm_mon = today.tm_mon;
		t.fields.tm_mday = today.tm_mday;
	}
	for (int summer = 0; summer <= 1; summer++) {
		struct tm local = t.fields;
		local.tm_isdst = summer;
		if (mktime(&local) != (time_t)-1 && str_eq_nocase(blank + 1, local.tm_zone) &&
			local.tm_hour == t.fields.tm_hour && local.tm_min == t.fields.tm_min)
			return timestamp_format(&t.fields, t.fraction, local.tm_gmtoff, out, len);
	}
	return false;
}

bool restore_read_target(const char *text, int64_t now_us, char *out, size_t len, bool *out_assumed)
{
	struct restore_target target;
	struct timestamp t;
	char dated[80];
	int64_t age_s;
	*out_assumed = false;
	if (str_eq_nocase(text, "latest"))
		return str_copy(out, len, "latest");
	if (restore_target_parse(text, &target) &&
		(target.kind == TARGET_IS_LSN || target.kind == TARGET_IS_BACKUP))
		return str_copy(out, len, text);
	if (read_age(text, &age_s)) {
		clock_iso8601((now_us / 1000000 - age_s) * 1000000, out, len);
		return true;
	}
	if (!add_date(text, now_us, dated, sizeof(dated)))
		return false;
	if (!timestamp_parse(dated, TIMESTAMP_TYPED, &t))
		return read_with_local_zone(dated, now_us, out, len) &&
		       restore_target_parse(out, &target);
	*out_assumed = !t.has_zone;
	return when_parse(dated, out, len) && restore_target_parse(out, &target);
}
