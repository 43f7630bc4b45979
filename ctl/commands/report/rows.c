/* See rows.h. Part of pgregentctl. */
#include "ctl/commands/report/rows.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "common/config/secrets.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define LABEL_END	   ":  "
#define JOURNAL_LINE_BYTES 48000 /* journald splits a line that is a little longer */

/* The beginnings of errors and of contexts that name only objects, files and servers. */
static const char *const harmless[] = { "WAL redo at ", "archiving write-ahead log file ",
	"canceling ", "cannot execute ", "could not access ", "could not connect ",
	"could not extend ", "could not fsync ", "could not open ", "could not read ",
	"could not receive ", "could not send ", "could not serialize ", "could not start ",
	"could not write ", "deadlock detected", "duplicate key value violates ",
	"conflict detected on relation ", "insert or update on table ", "invalid page in block ",
	"logical replication target relation ", "new row for relation ", "null value in column ",
	"out of memory", "out of shared memory", "page verification failed", "permission denied ",
	"processing remote data for ", "publication \"", "recovery is ", "replication slot \"",
	"requested WAL segment ", "requested starting point ", "requested timeline ",
	"terminating connection ", NULL };

/* In a message of the server itself, SQL or a parameter follows these words. */
static const char *const before_sql[] = { "statement: ", "execute ",
	"duration: ", "was running: ", "parameters: ", "Parameters: ", "AUDIT: ", "cron job ",
	NULL };

/* In any text, a value follows these words. */
static const char *const before_value[] = { " is stuck: ", " is disabled after an error: ", "Key (",
	"Failing row contains ", "invalid input ", NULL };

static bool is_harmless(const char *text)
{
	for (const char *const *start = harmless; *start != NULL; start++) {
		if (str_starts(text, *start))
			return true;
	}
	return false;
}

/* The end of the first of these phrases in the text; NULL = it has none. */
static const char *after_first(const char *text, const char *const *phrases)
{
	const char *first = NULL;
	for (; *phrases != NULL; phrases++) {
		const char *at = strstr(text, *phrases);
		if (at != NULL && (first == NULL || at + strlen(*phrases) < first))
			first = at + strlen(*phrases);
	}
	return first;
}

/* Adds the text up to `cut`, and the mask for the rest. */
static void add_cut(struct buf *out, const char *text, const char *cut)
{
	buf_add(out, text, (size_t)(cut - text));
	if (*cut != '\0')
		buf_adds(out, SECRET_MASK);
}

void rows_mask_message(const char *text, struct buf *out)
{
	const char *value = after_first(text, before_value);
	add_cut(out, text, value != NULL ? value : strchr(text, '\0'));
}

static bool mask_reason(json_t *object)
{
	return json_path_text(object, "reason") == NULL ||
	       json_object_set_new(object, "reason", json_string(SECRET_MASK)) == 0;
}

bool rows_mask_object(json_t *object)
{
	json_t *subscriptions = json_object_get(object, "subscriptions");
	bool ok = json_object_get(object, "subscription") == NULL || mask_reason(object);
	for (size_t i = 0; i < json_array_size(subscriptions); i++)
		ok &= mask_reason(json_array_get(subscriptions, i));
	return ok;
}

/* ---- logs ---- */

/* The first words of a statement tell its kind. No constant or comment begins with these bytes. */
static const char *end_of_first_words(const char *sql)
{
	while (isalpha((unsigned char)*sql) || (*sql != '\0' && strchr(" _.,*", *sql) != NULL))
		sql++;
	return sql;
}

/* A translation has other words before a statement, so a string constant ends the text too. */
static const char *end_of_server_text(const char *text)
{
	const char *sql = after_first(text, before_sql);
	const char *end = sql != NULL ? end_of_first_words(sql) : strchr(text, '\0');
	for (const char *p = text; p < end; p++) {
		if (*p == '\'' && (p == text || !isalpha((unsigned char)p[-1])))
			return p;
	}
	return end;
}

/* Finds a label of PostgreSQL, such as "ERROR:  " or its translation, and returns the text after
 * it. NULL: the line has none. */
static const char *find_label(const char *line, const char **out_label)
{
	for (const char *end = line; (end = strstr(end, LABEL_END)) != NULL; end++) {
		const char *label = end;
		/* French has a space before the colon. */
		if (label > line && label[-1] == ' ')
			label--;
		const char *last = label;
		while (label > line &&
			(isupper((unsigned char)label[-1]) || (unsigned char)label[-1] >= 0x80))
			label--;
		if (label < last) {
			*out_label = label;
			return end + strlen(LABEL_END);
		}
	}
	return NULL;
}

/* With log_error_verbosity = verbose, the SQLSTATE precedes the message. */
static const char *after_sqlstate(const char *text)
{
	size_t len = strspn(text, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ");
	bool has_digit = strcspn(text, "0123456789") < len;
	return len == 5 && has_digit && str_starts(text + len, ": ") ? text + len + 2 : text;
}

/* Where the part of a line ends that may stay. *of_server tells whether the entry so far is a whole
 * message of the server itself, whose details may stay too. */
static const char *end_of_kept(const char *line, bool *of_server)
{
	const char *label = NULL, *text = find_label(line, &label), *end = strchr(line, '\0');
	bool detailed = *of_server;
	*of_server = false;
	if (text == NULL)
		return end;
	if (str_starts(label, "LOG:") || str_starts(label, "FATAL:") ||
		str_starts(label, "PANIC:")) {
		text = after_sqlstate(text);
		end = end_of_server_text(text);
		*of_server = *end == '\0' && !str_starts(text, "conflict detected") &&
			     after_first(text, before_value) == NULL;
		return end;
	}
	if (str_starts(label, "DETAIL:") || str_starts(label, "HINT:")) {
		*of_server = detailed;
		return detailed ? end_of_server_text(text) : text;
	}
	if (str_starts(label, "STATEMENT:") || str_starts(label, "QUERY:"))
		return end_of_first_words(text);
	text = after_sqlstate(text);
	return str_starts(label, "LOCATION:") || is_harmless(text) ? end : text;
}

/* PostgreSQL begins each further line of a message with a tab, which journalctl expands. For syslog
 * it numbers the parts of an entry, as in "[7-2]". */
static bool continues_message(const char *line, bool journal)
{
	const char *prefix_end = journal ? strstr(line, "]: ") : NULL;
	const char *text = prefix_end != NULL ? prefix_end + strlen("]: ") : line;
	unsigned part = 0;
	if (journal && sscanf(text, "[%*u-%u]", &part) == 1 && part > 1)
		return true;
	return *text == '\t' || (journal && *text == ' ');
}

void rows_mask_log(const char *log, bool journal, struct buf *out)
{
	AUTO(buf) line = BUF_INIT(out->max);
	AUTO(buf) kept = BUF_INIT(out->max);
	bool of_server = false, split = false;
	for (const char *end; *log != '\0'; log = end + (*end == '\n')) {
		end = strchrnul(log, '\n');
		buf_reset(&line);
		buf_reset(&kept);
		buf_add(&line, log, (size_t)(end - log));
		bool dropped = split || continues_message(buf_str(&line), journal);
		split = journal && end - log >= JOURNAL_LINE_BYTES;
		if (dropped)
			continue;
		add_cut(&kept, buf_str(&line), end_of_kept(buf_str(&line), &of_server));
		rows_mask_message(buf_str(&kept), out);
		buf_add(out, end, *end == '\n');
		out->failed |= line.failed || kept.failed;
	}
}
