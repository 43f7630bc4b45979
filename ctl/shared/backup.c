/* Requests to the members for backup, restore and psql --copy, and the text of their times and
 * sizes. Part of pgregentctl. */
#include <stdio.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "ctl/access/rest.h"
#include "ctl/shared/backup.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/watch.h"

#define TURN_MS	    60000
#define POLL_MIN_MS 100
#define POLL_MAX_MS 10000

json_t *backup_post(struct ctl *c, const json_t *member, const char *route, const json_t *body,
	int64_t wait_ms, struct buf *why)
{
	struct answer a;
	int64_t began_ms = clock_boot_ms();
	rest_call(c, member, "POST", route, body, wait_ms, &a);
	/* A member reads the repository for two clients at a time. It has begun nothing for a
	 * third, so a caller that has no time limit waits for its turn. */
	while (a.code == REPLY_BUSY && wait_ms == 0 && clock_boot_ms() - began_ms < TURN_MS) {
		answer_done(&a);
		backup_poll_sleep(began_ms);
		rest_call(c, member, "POST", route, body, wait_ms, &a);
	}
	json_t *doc = answer_json_ok(&a);
	const char *error = json_path_text(doc, "error");
	buf_reset(why);
	if (a.status == 501 || a.status == 404)
		buf_adds(why, BACKUP_UNSUPPORTED);
	else if (doc == NULL || error != NULL)
		buf_add_shown(why, error != NULL ? error : a.body);
	answer_done(&a);
	if (error == NULL)
		return doc;
	json_decref(doc);
	return NULL;
}

/* The member logs each request, so a long wait makes fewer of them. */
int64_t backup_poll_pause_ms(int64_t began_ms)
{
	int64_t ms = POLL_MIN_MS + (clock_boot_ms() - began_ms) / 20;
	return ms < POLL_MAX_MS ? ms : POLL_MAX_MS;
}

void backup_poll_sleep(int64_t began_ms)
{
	int64_t at_us = clock_monotonic_us();
	watch_sleep((double)backup_poll_pause_ms(began_ms) / 1000, &at_us);
}

struct shown backup_time(int64_t wall_us)
{
	struct shown out = { "" };
	time_t at = (time_t)(wall_us / 1000000);
	char day[24], fraction[12] = "";
	struct tm tm;
	(void)localtime_r(&at, &tm);
	(void)strftime(day, sizeof(day), "%Y-%m-%d %H:%M:%S", &tm);
	if (wall_us % 1000000 != 0)
		snprintf(fraction, sizeof(fraction), ".%06d", (int)(wall_us % 1000000));
	int minutes = (int)(tm.tm_gmtoff < 0 ? -tm.tm_gmtoff : tm.tm_gmtoff) / 60;
	snprintf(out.s, sizeof(out.s), "%s%s%c%02d:%02d", day, fraction,
		tm.tm_gmtoff < 0 ? '-' : '+', minutes / 60, minutes % 60);
	return out;
}

struct shown backup_bytes(int64_t bytes)
{
	struct shown out = { "" };
	AUTO(buf) text = BUF_INIT(sizeof(out.s) - 1);
	text_of_bytes(bytes, &text);
	put_copy(out.s, sizeof(out.s), buf_str(&text));
	return out;
}
