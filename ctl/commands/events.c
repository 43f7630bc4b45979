/* pgregentctl events: the events of all members in one timeline. Part of pgregentctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/status/status.h"
#include "ctl/access/gather.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/status_text.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"
#include "ctl/terminal/when.h"

#define DAY_US (86400 * 1000000LL)

/* An age, or a point in time. A time of day that is still to come means yesterday; any other future
 * is refused, because an empty list would read as "no events". */
static int64_t since_us_of(const char *text)
{
	char age[160];
	struct when when;
	int64_t now_us = clock_wall_us();
	if (text == NULL)
		return 0;
	if (str_eq_nocase(text, "now"))
		return now_us;
	if (!when_read(text, now_us, &when) &&
		!(str_format(age, sizeof(age), "%s ago", text) && when_read(age, now_us, &when)))
		fail_usage(
			"Invalid value for '--since': '%s' is neither an age (90s, 15m, 2h, 3d) nor a time such as " WHEN_FORMS
			".",
			text);
	json_auto_t *time = json_string(when.iso);
	int64_t at_us = status_time_us(time);
	if (at_us > now_us && when.has_date)
		fail_usage("Invalid value for '--since': '%s' is in the future.", text);
	return at_us > now_us ? at_us - DAY_US : at_us;
}

void cmd_events(struct ctl *c, const struct args *a)
{
	int64_t since_us = since_us_of(args_value(a, "since"));
	json_auto_t *status = gather_status(c, source_scope_of(c, a));
	json_auto_t *missing = json_array(), *shown = json_array();
	json_auto_t *events = gather_events(c, status, missing);
	size_t index;
	json_t *row;
	json_array_foreach(events, index, row)
	{
		if (status_time_us(json_object_get(row, "time")) >= since_us)
			json_array_append(shown, row);
	}
	if (str_eq(args_value(a, "format"), "json")) {
		text_print_json(shown, false);
	} else {
		unsigned name_columns = events_name_columns(shown);
		json_array_foreach(shown, index, row) events_print_one(row, name_columns);
	}
	(void)fflush(stdout);
	json_array_foreach(missing, index, row)
	{
		AUTO(buf) name = BUF_INIT(ENTRY_TEXT_BYTES);
		buf_add_shown(&name, member_str(row, "name"));
		(void)fprintf(stderr, "Warning: the events of %s are missing: %s\n", buf_str(&name),
			member_str(row, "reason"));
	}
}
