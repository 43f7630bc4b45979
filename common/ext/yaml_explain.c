/* What is wrong with a file in the words of who wrote it: the parser names the rule of its grammar
 * that failed, often a line late. See yaml_parts.h. Nothing of the file's text is repeated: it may
 * be a password. */
#include <stdio.h>
#include <string.h>

#include "common/ext/yaml_parts.h"

struct place {
	size_t line, column; /* both from 1 */
};

const char *yaml_line(const char *text, size_t n, size_t *out_len)
{
	for (; n > 1 && *text != '\0'; n--) {
		text += strcspn(text, "\r\n");
		text += text[0] == '\r' && text[1] == '\n' ? 2 : *text != '\0';
	}
	*out_len = strcspn(text, "\r\n");
	return text;
}

static const char *at(const char *text, struct place p)
{
	size_t len, column = p.column;
	const char *s = yaml_line(text, p.line, &len);
	while (column > 1 && len > 0) {
		do {
			s++;
			len--;
		} while (len > 0 && ((unsigned char)*s & 0xc0) == 0x80);
		column--;
	}
	return s;
}

/* The first "key: value" colon of a line: a blank or the end follows. NULL: none. */
static const char *key_colon(const char *s, size_t len)
{
	for (size_t i = 0; i < len; i++) {
		if (s[i] == ':' && (i + 1 == len || s[i + 1] == ' ' || s[i + 1] == '\t'))
			return s + i;
	}
	return NULL;
}

static bool is_text(const char *s, size_t len)
{
	size_t blank = strspn(s, " \t");
	return blank < len && s[blank] != '#';
}

/* The line above n that is not empty and no comment; 0: none. */
static size_t line_above(const char *text, size_t n)
{
	size_t len;
	while (--n > 0) {
		const char *s = yaml_line(text, n, &len);
		if (is_text(s, len))
			return n;
	}
	return 0;
}

static void say(struct err *err, struct place p, const char *what)
{
	err_set(err, ERR_PARSE, 0, "line %zu, column %zu: %s", p.line, p.column, what);
}

/* A line that should begin with "key: ". */
static void no_key(const char *text, struct place p, struct err *err)
{
	size_t len;
	const char *s = yaml_line(text, p.line, &len), *key = at(text, p);
	size_t n = strcspn(key, ": \t\r\n");
	if (key[n] != ':' || key_colon(s, len) != NULL) {
		say(err, p, "no colon between key and value");
		return;
	}
	p.column += n;
	say(err, p, "no space after the colon");
}

/* A colon where no key can end: the value of its line holds it, or what stands above went on into
 * this line. */
static void second_colon(const char *text, struct place p, struct err *err)
{
	size_t len, above = line_above(text, p.line), top = above;
	const char *s = yaml_line(text, p.line, &len), *colon = key_colon(s, len);
	if (colon != NULL && colon < at(text, p)) {
		say(err, p, "the value holds \": \": put it in quotes");
		return;
	}
	/* Lines without a key belong to one text, which began with the first of them. */
	for (; top != 0; top = line_above(text, top)) {
		s = yaml_line(text, top, &len);
		if (key_colon(s, len) != NULL || s[strspn(s, " ")] == '-')
			break;
		above = top;
	}
	size_t indent = strspn(yaml_line(text, p.line, &len), " ");
	if (above == 0) {
		say(err, p, "a key is not allowed here");
		return;
	}
	s = yaml_line(text, above, &len);
	struct place there = { above, strspn(s, " ") + 1 };
	if (strncmp(s, "<<<<<<<", 7) == 0 || strncmp(s, "=======", 7) == 0) {
		say(err, there, "a merge conflict marker");
	} else if (key_colon(s, len) != NULL || s[there.column - 1] == '-') {
		there = (struct place){ p.line, indent + 1 };
		say(err, there,
			"wrong indentation: this line is indented more than the one above, which "
			"already has a value");
	} else {
		no_key(text, there, err);
	}
}

static void expected_key(
	const char *text, struct place p, const struct yaml_quoted *q, struct err *err)
{
	size_t len;
	const char *s = yaml_line(text, p.line, &len), *here = at(text, p);
	const char *before = here;
	while (before > s && (before[-1] == ' ' || before[-1] == '\t'))
		before--;
	if (q->seen && q->end_line == p.line && q->line < p.line) {
		say(err, (struct place){ q->line, q->column },
			"the quote that opens here is not closed in its line");
		return;
	}
	if (q->seen && q->end_line == p.line && before > s &&
		(before[-1] == '"' || before[-1] == '\''))
		say(err, p,
			"text after the closing quote: put the whole value in quotes (a ' inside "
			"of '...' is written twice)");
	else if (before > s && (before[-1] == ']' || before[-1] == '}'))
		say(err, p, "text after the closing bracket: put the whole value in quotes");
	else if (here[0] == '-' && (here[1] == ' ' || here[1] == '\n'))
		say(err, p, "an item of a list among keys: wrong indentation");
	else if (before == s)
		say(err, p,
			"wrong indentation: this line begins at another column than its "
			"neighbours");
	else
		say(err, p, "a key is expected here");
}

/* A sign that means something to YAML at the start of a value. */
static void needs_quotes(const char *text, struct place p, struct err *err)
{
	char what[80];
	const char *s = at(text, p);
	if (*s == '\t') {
		say(err, p, "a tab: YAML requires spaces for indentation");
		return;
	}
	if (*s == '\0' || *s == '\r' || *s == '\n') {
		say(err, p, "a value is missing: a bracket above may not be closed");
		return;
	}
	size_t len, begin = p.column - 1;
	const char *line = yaml_line(text, p.line, &len);
	if (strncmp(s, "```", 3) == 0) {
		say(err, p, "a line ``` is not YAML: remove this Markdown code fence");
		return;
	}
	if (s[0] == '%' && s > line && s[-1] == '{')
		snprintf(what, sizeof(what), "a template that was not filled in");
	else if (strspn(line, " ") == begin && begin < len)
		snprintf(
			what, sizeof(what), "a key or a line that begins with %c needs quotes", *s);
	else
		snprintf(what, sizeof(what), "a value that begins with %c needs quotes", *s);
	say(err, p, what);
}

static void behind_the_end(const char *text, struct place p, struct err *err)
{
	size_t len, first = 1;
	const char *s = yaml_line(text, first, &len);
	while (first < p.line && !is_text(s, len))
		s = yaml_line(text, ++first, &len);
	if (*s == ' ')
		say(err, p,
			"wrong indentation: this line is indented less than the first line of the "
			"file");
	else
		say(err, p, "text after the end of the document");
}

static bool has(const char *s, const char *part)
{
	return s != NULL && strstr(s, part) != NULL;
}

void yaml_explain(
	const yaml_parser_t *y, const char *text, const struct yaml_quoted *quoted, struct err *err)
{
	const char *problem = y->problem != NULL ? y->problem : "syntax error", *in = y->context;
	struct place p = { y->problem_mark.line + 1, y->problem_mark.column + 1 };
	struct place c = { y->context_mark.line + 1, y->context_mark.column + 1 };
	if (has(problem, "tab character"))
		say(err, p, "a tab: YAML requires spaces for indentation");
	else if (has(problem, "mapping values are not allowed"))
		second_colon(text, p, err);
	else if (has(problem, "expected key"))
		expected_key(text, p, quoted, err);
	else if (has(in, "quoted scalar") && has(problem, "end of stream"))
		say(err, c, "the quote that opens here is not closed");
	else if (has(problem, "escape character") || has(problem, "hexdecimal number"))
		say(err, p,
			"a backslash inside of \"...\" begins an escape sequence: use '...', or "
			"write it twice");
	else if (has(problem, "cannot start any token") || has(problem, "expected node content"))
		needs_quotes(text, p, err);
	else if (has(in, "an alias") || has(in, "an anchor") || has(in, "block scalar") ||
		 has(in, "a directive") || has(in, "%") || has(in, "a tag"))
		needs_quotes(text, c, err);
	else if (has(problem, "expected ':'"))
		no_key(text, c, err);
	else if (has(problem, "',' or ']'") || has(problem, "',' or '}'"))
		say(err, c,
			"the bracket that opens here is not closed; a string that begins with a "
			"bracket needs quotes");
	else if (has(problem, "'-' indicator"))
		say(err, p,
			"a key among the items of a list: wrong indentation, or \"- \" is missing");
	else if (has(problem, "block sequence entries"))
		say(err, p,
			"a list begins on the line below its key; a string that begins with \"- \" "
			"needs quotes");
	else if (has(problem, "<document start>"))
		behind_the_end(text, p, err);
	else
		say(err, p, problem);
}
