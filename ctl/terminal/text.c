/* See text.h. Part of pgregentctl. */
#include "ctl/terminal/text.h"

#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "common/core/str.h"
#include "common/status/status.h"
#include "ctl/shared/causes.h"

#define TEXT_BYTES (64 * 1024)
#define WIDTH_MIN  40
#define INDENT	   12

bool text_has_colour(FILE *stream)
{
	const char *off = getenv("NO_COLOR");
	return isatty(fileno(stream)) && (off == NULL || off[0] == '\0') &&
	       !str_eq(getenv("TERM"), "dumb");
}

void text_print(enum colour colour, const char *text)
{
	static const char *const codes[] = { [COLOUR_BOLD] = "1",
		[COLOUR_GREEN] = "1;32",
		[COLOUR_YELLOW] = "1;33",
		[COLOUR_RED] = "1;31" };
	AUTO(buf) shown = BUF_INIT(TEXT_BYTES);
	buf_add_shown(&shown, text);
	if (colour != COLOUR_NONE && text_has_colour(stdout))
		printf("\033[%sm%s\033[0m", codes[colour], buf_str(&shown));
	else
		(void)fputs(buf_str(&shown), stdout);
}

enum colour text_colour_of_level(const char *level)
{
	return str_eq(level, "ok")	   ? COLOUR_GREEN
	       : str_eq(level, "warning")  ? COLOUR_YELLOW
	       : str_eq(level, "critical") ? COLOUR_RED
					   : COLOUR_NONE;
}

static unsigned line_width(void)
{
	struct winsize size;
	return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col >= WIDTH_MIN
		       ? size.ws_col
		       : UINT32_MAX;
}

void text_paragraph(enum colour colour, const char *label, unsigned indent, const char *text)
{
	AUTO(buf) shown = BUF_INIT(TEXT_BYTES);
	unsigned width = line_width(), at = table_width(label, strlen(label));
	buf_add_shown(&shown, text);
	text_print(colour, label);
	printf("%*s", at < indent ? (int)(indent - at) : 0, "");
	at = at < indent ? indent : at;
	for (const char *p = buf_str(&shown); *p != '\0';) {
		size_t blanks = strspn(p, " "), len = strcspn(p + blanks, " ");
		unsigned columns = table_width(p + blanks, len);
		if (at > indent && at + blanks + columns >= width) {
			printf("\n%*s", (int)indent, "");
			at = indent;
			p += blanks;
			blanks = 0;
		}
		printf("%.*s", (int)(blanks + len), p);
		at += (unsigned)blanks + columns;
		p += blanks + len;
	}
	printf("\n");
}

void text_add_time(struct buf *out, int64_t wall_us, bool milliseconds)
{
	time_t seconds = (time_t)(wall_us / 1000000);
	struct tm tm;
	char text[40] = "?";
	if (localtime_r(&seconds, &tm) != NULL)
		(void)strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", &tm);
	buf_adds(out, text);
	if (milliseconds)
		buf_addf(out, ".%03d", (int)(wall_us / 1000 % 1000));
}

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

void text_print_json(const json_t *doc, bool one_line)
{
	(void)json_dumpf(
		doc, stdout, JSON_ENSURE_ASCII | (one_line ? JSON_COMPACT : JSON_INDENT(2)));
	printf("\n");
}
