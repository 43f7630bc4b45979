/* Text for people on standard output: colour, wrapped paragraphs, times, JSON. Text from
 * other members is printed with its control characters escaped. Part of pgregentctl. */
#pragma once
#include "common/status/catalogue.h"
#include "ctl/ctl.h"

enum colour { COLOUR_NONE, COLOUR_BOLD, COLOUR_GREEN, COLOUR_YELLOW, COLOUR_RED };

/* Colour is used only on a terminal, and never with NO_COLOR or TERM=dumb. */
bool text_has_colour(FILE *stream);
void text_print(enum colour colour, const char *text);
enum colour text_colour_of_level(const char *level); /* "ok", "info", "warning", "critical" */
/* The label, padded to indent columns, then the text. Only a terminal gets wrapped lines, so that
 * grep finds a whole sentence. */
void text_paragraph(enum colour colour, const char *label, unsigned indent, const char *text);
/* "2031-01-01 03:00:00" in local time, with milliseconds if asked for. */
void text_add_time(struct buf *out, int64_t wall_us, bool milliseconds);
void text_print_json(const json_t *doc, bool one_line);
