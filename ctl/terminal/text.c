/* See text.h. Part of pgregentctl. */
#include "ctl/terminal/text.h"

#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "common/core/str.h"
#include "ctl/terminal/table.h"

#define TEXT_BYTES (64 * 1024)
#define WIDTH_MIN  40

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

void text_print_json(const json_t *doc, bool one_line)
{
	(void)json_dumpf(
		doc, stdout, JSON_ENSURE_ASCII | (one_line ? JSON_COMPACT : JSON_INDENT(2)));
	printf("\n");
}
