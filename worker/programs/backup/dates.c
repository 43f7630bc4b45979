/* See dates.h. */
#include "worker/programs/backup/dates.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "common/config/sections/backup.h"
#include "common/core/clock.h"
#include "common/ext/json.h"

#define STAMP	       "20000101-000000"
#define UNUSUAL_FACTOR 3
#define ZONE_STEP_S    900
#define ZONE_MAX_S     (14 * 3600)

static const json_t *entry(const struct repo *r, size_t index)
{
	return json_array_get(json_object_get(r->info, "backup"), index);
}

static int64_t stop_s(const struct repo *r, size_t index)
{
	return json_path_int(entry(r, index), "timestamp.stop");
}

static int64_t gap_before_s(const struct repo *r, size_t index)
{
	return stop_s(r, index) - stop_s(r, index - 1);
}

/* Without a schedule, only the other gaps tell what is usual. */
static int64_t usual_gap_s(const struct repo *r)
{
	int64_t interval_s = request_number(r->j, BACKUP_REQUEST_INTERVAL_S), longest_s = 0,
		second_s = 0;
	for (size_t i = 1; i < repo_backup_count(r); i++) {
		int64_t gap_s = gap_before_s(r, i);
		second_s = MAX(second_s, MIN(longest_s, gap_s));
		longest_s = MAX(longest_s, gap_s);
	}
	return MAX(BACKUP_FUTURE_S, interval_s != 0 ? 2 * interval_s : UNUSUAL_FACTOR * second_s);
}

int64_t dates_span_start(const struct repo *r, int64_t span_s)
{
	size_t count = repo_backup_count(r);
	int64_t usual_s = usual_gap_s(r), now_s = clock_wall_us() / 1000000;
	int64_t start_s = (count > 0 ? MIN(now_s, stop_s(r, count - 1)) : now_s) - span_s;
	for (size_t i = count; i-- > 1 && stop_s(r, i) > start_s;)
		start_s -= gap_before_s(r, i) > usual_s ? gap_before_s(r, i) : 0;
	return start_s;
}

bool dates_show_wrong_future(const struct repo *r)
{
	for (size_t i = 0; i < repo_backup_count(r); i++) {
		if (backup_is_in_future(stop_s(r, i)))
			return i > 0 && gap_before_s(r, i) > usual_gap_s(r);
	}
	return false;
}

/* A label ends with the local time at which its backup began, and a letter. */
static const char *stamp_of(const char *label)
{
	return strchr(label, '_') != NULL ? strchr(label, '_') + 1 : label;
}

/* The offset from UTC in which the label was made, if this machine's time has not passed the label.
 * A backup of a wrong clock is left to dates_list_future(). */
static bool zone_ahead(const json_t *backup, int64_t *out_offset_s)
{
	time_t now = (time_t)(clock_wall_us() / 1000000);
	int64_t start_s = json_path_int(backup, "timestamp.start");
	struct tm named = { 0 }, local;
	if (strptime(stamp_of(json_path_or_empty(backup, "label")), "%Y%m%d-%H%M%S", &named) ==
			NULL ||
		localtime_r(&now, &local) == NULL || backup_is_in_future(start_s))
		return false;
	int64_t named_s = timegm(&named);
	int64_t shifted_s = named_s - start_s + ZONE_MAX_S + ZONE_STEP_S / 2;
	*out_offset_s = shifted_s / ZONE_STEP_S * ZONE_STEP_S - ZONE_MAX_S;
	return named_s >= now + local.tm_gmtoff && *out_offset_s > local.tm_gmtoff &&
	       *out_offset_s <= ZONE_MAX_S;
}

void dates_follow_zone(const struct repo *r)
{
	for (size_t i = 0; i < repo_backup_count(r); i++) {
		int64_t offset_s;
		if (!zone_ahead(entry(r, i), &offset_s))
			continue;
		int minutes = abs((int)offset_s) / 60;
		/* TZ counts westwards. */
		struct path zone = path_of(
			"LABEL%c%d:%02d", offset_s > 0 ? '-' : '+', minutes / 60, minutes % 60);
		if (setenv("TZ", zone.s, 1) < 0)
			fail("could not set TZ: %m");
		tzset();
	}
}

bool dates_label_is_in_future(const char *label)
{
	const char *own = stamp_of(label);
	time_t limit = (time_t)(clock_wall_us() / 1000000 + BACKUP_FUTURE_S);
	char stamp[sizeof(STAMP) + 8] = "";
	struct tm tm;
	(void)strftime(stamp, sizeof(stamp), "%Y%m%d-%H%M%S", localtime_r(&limit, &tm));
	return strspn(own, "0123456789-") == strlen(STAMP) &&
	       strncmp(own, stamp, strlen(STAMP)) > 0;
}

static void add_future(const struct repo *r, const char *dir, bool history, json_t *paths)
{
	json_auto_t *found = repo_json(r, (const char *[]){ "repo-ls", "--output=json", dir,
						  history ? "--recurse" : NULL, NULL });
	const char *name;
	json_t *unused;
	json_object_foreach(found, name, unused)
	{
		const char *slash = strrchr(name, '/');
		if (dates_label_is_in_future(slash != NULL ? slash + 1 : name))
			json_array_append_new(paths, json_sprintf("%s/%s", dir, name));
	}
}

void dates_list_future(const struct repo *r, json_t *paths)
{
	add_future(r, path_of("backup/%s", r->stanza).s, false, paths);
	add_future(r, path_of("backup/%s/backup.history", r->stanza).s, true, paths);
}
