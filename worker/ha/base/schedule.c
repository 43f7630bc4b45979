/* Decides when a scheduled restart or switchover is due. */
#include <inttypes.h>

#include "worker/ha/base/base.h"

/* Formats a time as ISO 8601 in UTC, without C library functions that read time zone files. */
void iso_time(int64_t wall_us, char out[static 40])
{
	int64_t sec = wall_us / 1000000, days = sec / 86400, rest = sec % 86400;
	int64_t z = days + 719468, era = z / 146097, doe = z - era * 146097;
	int64_t yoe = (doe - doe / 1460 + doe / 36524 - doe / 146096) / 365;
	int64_t doy = doe - (365 * yoe + yoe / 4 - yoe / 100), mp = (5 * doy + 2) / 153;
	int64_t month = mp < 10 ? mp + 3 : mp - 9, year = yoe + era * 400 + (month <= 2);
	bool fits = str_format(out, 40, "%04d-%02d-%02dT%02d:%02d:%02d+00:00", (int)year,
		(int)month, (int)(doy - (153 * mp + 2) / 5 + 1), (int)(rest / 3600),
		(int)(rest / 60 % 60), (int)(rest % 60));
	INVARIANT(fits);
}

/* Checks the time of a scheduled restart or switchover. Returns DUE_STALE if the time is invalid
 * (`bad`) or more than 1.5 * loop_wait in the past. If it is at most one loop_wait ahead, an HA
 * cycle is scheduled for it. */
enum due schedule_due(struct step *s, const char *what, int64_t at_wall_us, bool bad)
{
	if (s->paused)
		return DUE_NO;
	if (bad || at_wall_us <= 0) {
		plan_note(s, HA_LOG_WARNING, "Incorrect value of scheduled_at for %s", what);
		return DUE_STALE;
	}
	char at[40];
	iso_time(at_wall_us, at);
	int64_t delta_ms = (at_wall_us - s->v->wall_us) / 1000;
	if (delta_ms > s->set->loop_wait_ms) {
		plan_note(s, HA_LOG_INFO, "Awaiting %s at %s (in %" PRId64 " seconds)", what, at,
			delta_ms / 1000);
		return DUE_NO;
	}
	if (delta_ms < -(s->set->loop_wait_ms + s->set->loop_wait_ms / 2) / 1000 * 1000) {
		plan_note(s, HA_LOG_WARNING, "Found a stale %s value, cleaning up: %s", what, at);
		return DUE_STALE;
	}
	if (delta_ms > 0) {
		plan_wake(s, s->v->now_ms + delta_ms);
		return DUE_NO;
	}
	plan_note(s, HA_LOG_INFO, "Manual scheduled %s at %s", what, at);
	return DUE_NOW;
}
