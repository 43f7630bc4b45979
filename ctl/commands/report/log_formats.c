/* See log_formats.h. Part of pgregentctl. */
#include "ctl/commands/report/log_formats.h"

#include <stdio.h>
#include <string.h>

#include "common/ext/json.h"

/* The columns of csvlog that are used, under their names in jsonlog. */
static const char *const columns[] = { [0] = "timestamp",
	[3] = "process",
	[11] = "error_severity",
	[13] = "message",
	[14] = "detail",
	[15] = "hint",
	[18] = "context",
	[19] = "statement" };

static void add_line(const json_t *record, const char *label, const char *key, struct buf *out)
{
	const char *text = json_path_text(record, key);
	if (text == NULL)
		return;
	buf_addf(out, "%s [%s] %s:  %.*s\n", json_path_or_empty(record, "timestamp"),
		json_path_or_empty(record, "process"), label, (int)strcspn(text, "\n"), text);
}

static void add_record(const json_t *record, struct buf *out)
{
	const char *severity = json_path_text(record, "error_severity");
	if (severity == NULL)
		return;
	add_line(record, severity, "message", out);
	add_line(record, "DETAIL", "detail", out);
	add_line(record, "HINT", "hint", out);
	add_line(record, "CONTEXT", "context", out);
	add_line(record, "STATEMENT", "statement", out);
}

/* Returns the comma or the line break after the field, or the end of the log. */
static const char *read_field(const char *at, struct buf *out)
{
	for (bool quoted = false; *at != '\0' && (quoted || (*at != ',' && *at != '\n')); at++) {
		if (*at != '"')
			buf_add(out, at, 1);
		else if (quoted && at[1] == '"')
			buf_add(out, at++, 1);
		else
			quoted = !quoted;
	}
	return at;
}

static bool begins_record(const char *line)
{
	char start[48], comma = '\0';
	snprintf(start, sizeof(start), "%.47s", line);
	return sscanf(start, "%*4u-%*2u-%*2u %*2u:%*2u:%*2u.%*3u %*[^,\n]%c", &comma) == 1 &&
	       comma == ',';
}

/* A record that is not as PostgreSQL writes it began within a value of several lines. */
static const char *read_record(const char *at, struct buf *out)
{
	AUTO(buf) field = BUF_INIT(out->max);
	json_auto_t *record = json_object();
	size_t column = 0;
	for (;; at++, column++) {
		buf_reset(&field);
		at = read_field(at, &field);
		if (column < ARRAY_LEN(columns) && columns[column] != NULL)
			json_object_set_new(
				record, columns[column], json_string_nocheck(buf_str(&field)));
		if (*at != ',')
			break;
	}
	const char *severity = json_path_or_empty(record, "error_severity");
	if (*at == '\n' && column >= ARRAY_LEN(columns) && strpbrk(severity, " :\n") == NULL)
		add_record(record, out);
	return at;
}

void log_formats_from_csv(const char *log, struct buf *out)
{
	while (*log != '\0') {
		log = begins_record(log) ? read_record(log, out) : strchrnul(log, '\n');
		log += *log == '\n';
	}
}

void log_formats_from_json(const char *log, struct buf *out)
{
	AUTO(buf) line = BUF_INIT(out->max);
	for (const char *end; *log != '\0'; log = end + (*end == '\n')) {
		end = strchrnul(log, '\n');
		buf_reset(&line);
		buf_add(&line, log, (size_t)(end - log));
		json_auto_t *record = json_read_repaired(buf_str(&line));
		json_object_set_new(record, "process",
			json_sprintf("%lld", (long long)json_path_int(record, "pid")));
		add_record(record, out);
	}
}
