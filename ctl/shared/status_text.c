/* The parts of a status document that status, why and events print alike. Part of pgregentctl. */
#include <string.h>

#include "common/core/str.h"
#include "common/status/status.h"
#include "ctl/access/view.h"
#include "ctl/shared/causes.h"
#include "ctl/shared/status_text.h"
#include "ctl/terminal/text.h"

#define TEXT_BYTES   (64 * 1024)
#define INDENT	     12
#define NAME_COLUMNS 24 /* a longer name shifts its own line only */

static void print_cause(const json_t *status, const json_t *cause)
{
	const json_t *condition = json_object_get(cause, "earliest"),
		     *lines = json_object_get(cause, "lines");
	AUTO(buf) line = BUF_INIT(TEXT_BYTES);
	const char *level = member_str(condition, "level"),
		   *member = member_str(condition, "member");
	int64_t since_us = status_time_us(json_object_get(condition, "since"));
	/* The member's own clock is used if it responded, because clocks may differ. */
	const json_t *now = json_object_get(status_member(status, member), "time");
	int64_t now_us = status_time_us(now != NULL ? now : json_object_get(status, "time"));
	const char *label = str_eq(level, "critical")  ? "CRITICAL"
			    : str_eq(level, "warning") ? "WARNING"
						       : "INFO";
	for (size_t i = 0; i < json_array_size(lines); i++)
		text_paragraph(text_colour_of_level(level), i == 0 ? label : "", INDENT,
			json_string_value(json_array_get(lines, i)));
	if (since_us != 0) {
		buf_adds(&line, "Since ");
		text_add_time(&line, since_us, false);
		buf_adds(&line, " (");
		if (now_us - since_us < 1000000)
			buf_adds(&line, "just now");
		else
			text_of_duration((now_us - since_us) / 1000000 * 1000, &line);
		buf_adds(&line, "), ");
	}
	buf_addf(&line, "condition=%s", member_str(condition, "name"));
	text_paragraph(COLOUR_NONE, "", INDENT, buf_str(&line));
	text_paragraph(COLOUR_BOLD, "  To do:", INDENT, member_str(cause, "hint"));
}

void text_print_condition(const json_t *status, const json_t *condition)
{
	json_auto_t *one = json_pack("[O]", condition);
	json_auto_t *causes = causes_of(one);
	print_cause(status, json_array_get(causes, 0));
}

void text_print_causes(const json_t *status)
{
	json_auto_t *causes = causes_of(json_object_get(status, "conditions"));
	for (size_t i = 0; i < json_array_size(causes); i++) {
		printf("\n");
		print_cause(status, json_array_get(causes, i));
	}
}

static void print_other_site(const json_t *site)
{
	AUTO(buf) text = BUF_INIT(2 * ENTRY_TEXT_BYTES);
	int64_t received_us = status_time_us(json_object_get(site, "last_received"));
	if (site == NULL)
		return;
	buf_adds(&text, member_str(site, "text"));
	if (received_us != 0 && !json_is_true(json_object_get(site, "ok"))) {
		buf_adds(&text, "; WAL last arrived at ");
		text_add_time(&text, received_us, false);
	}
	text_paragraph(COLOUR_NONE, "Other site:", INDENT, buf_str(&text));
}

void text_print_health(const json_t *status)
{
	const json_t *health = json_object_get(status, "health");
	const char *level = member_str(health, "level");
	text_print(COLOUR_BOLD, "Cluster ");
	text_print(COLOUR_BOLD, member_str(status, "scope"));
	if (json_is_integer(json_object_get(status, "citus_group")))
		printf(", Citus group %lld",
			(long long)json_integer_value(json_object_get(status, "citus_group")));
	printf(": ");
	text_print(text_colour_of_level(level), str_eq(level, "ok")	   ? "OK"
						: str_eq(level, "warning") ? "WARNING"
									   : "CRITICAL");
	printf("\n");
	text_paragraph(COLOUR_NONE, "Writes:", INDENT,
		member_str(json_object_get(health, "writes"), "text"));
	text_paragraph(COLOUR_NONE, "Failover:", INDENT,
		member_str(json_object_get(health, "failover"), "text"));
	text_paragraph(COLOUR_NONE, "Could lose:", INDENT,
		member_str(json_object_get(health, "data_loss"), "text"));
	text_paragraph(COLOUR_NONE, "May fail:", INDENT,
		member_str(json_object_get(health, "may_fail"), "text"));
	text_paragraph(COLOUR_NONE, "Reboot:", INDENT,
		member_str(json_object_get(health, "reboot"), "text"));
	print_other_site(json_object_get(health, "other_site"));
}

void events_print_one(const json_t *event, unsigned name_columns)
{
	AUTO(buf) label = BUF_INIT(ENTRY_TEXT_BYTES);
	AUTO(buf) text = BUF_INIT(2 * ENTRY_TEXT_BYTES);
	const char *member = member_str(event, "member"), *kind = member_str(event, "kind");
	bool ended = str_eq(kind, "ended");
	const char *level = ended ? "resolved" : member_str(event, "level");
	text_add_time(&label, status_time_us(json_object_get(event, "time")), true);
	buf_addf(&label, "  %-*s  %-8s ", (int)name_columns, member[0] != '\0' ? member : "-",
		level);
	buf_addf(&text, "%s %s=%s", member_str(event, "message"),
		str_eq(kind, "event") ? "event" : "condition", member_str(event, "name"));
	text_paragraph(ended ? COLOUR_GREEN : text_colour_of_level(level), buf_str(&label), 4,
		buf_str(&text));
}

unsigned events_name_columns(const json_t *events)
{
	size_t columns = 1;
	for (size_t i = 0; i < json_array_size(events); i++) {
		size_t len = strlen(member_str(json_array_get(events, i), "member"));
		columns = len > columns && len <= NAME_COLUMNS ? len : columns;
	}
	return (unsigned)columns;
}
