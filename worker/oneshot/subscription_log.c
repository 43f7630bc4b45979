/* See subscription_log.h. An error does not name its subscription, but other messages of the same
 * process do. */
#include "worker/oneshot/subscription_log.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"

#define MESSAGE_BYTES 1024
/* The newest workers may still be running. Older errors than theirs may have been cured. */
#define APPLY_WORKERS 2
#define COPY_WORKERS  16

enum { CSV_PID = 3, CSV_SEVERITY = 11, CSV_MESSAGE = 13 };

struct record {
	long pid; /* 0 = the line begins no record */
	char severity[16];
	char message[MESSAGE_BYTES];
};

/* Returns where the next field begins. */
static const char *read_csv_field(const char *p, char *out, size_t size)
{
	bool quoted = false;
	size_t len = 0;
	for (; *p != '\0' && *p != '\n' && (quoted || *p != ','); p++) {
		bool doubled = quoted && p[0] == '"' && p[1] == '"';
		if (*p == '"' && !doubled)
			quoted = !quoted;
		else if (len + 1 < size)
			out[len++] = *p;
		p += doubled;
	}
	out[len] = '\0';
	return p + (*p == ',');
}

static void read_csv(const char *line, struct record *r)
{
	for (unsigned field = 0; field <= CSV_MESSAGE; field++) {
		line = read_csv_field(line, r->message, sizeof(r->message));
		if (field == CSV_PID)
			r->pid = strtol(r->message, NULL, 10);
		if (field == CSV_SEVERITY)
			utf8_copy(r->severity, sizeof(r->severity), r->message);
	}
}

static void read_json(const char *line, size_t len, struct record *r)
{
	json_auto_t *o = json_read(line, len, NULL);
	r->pid = (long)json_path_int(o, "pid");
	utf8_copy(r->severity, sizeof(r->severity), json_path_or_empty(o, "error_severity"));
	utf8_copy(r->message, sizeof(r->message), json_path_or_empty(o, "message"));
}

/* The severity ends at the first colon with two blanks. A verbose log has the SQLSTATE after it. */
static void read_plain(const char *line, size_t len, struct record *r)
{
	const char *colon = memmem(line, len, ":  ", 3), *severity = colon;
	if (colon == NULL)
		return;
	while (severity > line && isupper((unsigned char)severity[-1]))
		severity--;
	for (const char *p = line; r->pid == 0 && p < severity; p++)
		r->pid = p[0] == '[' && isdigit((unsigned char)p[1]) ? strtol(p + 1, NULL, 10) : 0;
	const char *message = colon + 3;
	if (strspn(message, "0123456789ABCDEFPVXZ") == 5 && str_starts(message + 5, ": "))
		message += 7;
	snprintf(r->severity, sizeof(r->severity), "%.*s", (int)(colon - severity), severity);
	snprintf(r->message, sizeof(r->message), "%.*s", (int)(line + len - message), message);
}

/* Returns the next line. */
static const char *read_record(const char *line, struct record *r)
{
	size_t len = strcspn(line, "\n");
	r->pid = 0;
	r->severity[0] = r->message[0] = '\0';
	if (line[0] == '{')
		read_json(line, len, r);
	else if (isdigit((unsigned char)line[0]))
		read_csv(line, r);
	if (line[0] != '\t' && (!str_eq(r->severity, "LOG") && !str_eq(r->severity, "ERROR"))) {
		r->pid = 0;
		read_plain(line, len, r);
	}
	return line + len + (line[len] != '\0');
}

/* A worker that has run for days has its first message far back, but disable_on_error adds one. */
static bool names_worker(
	const struct record *r, const char *subscription, enum subscription_worker kind)
{
	char quoted[LIMIT_NAME + 32];
	snprintf(quoted, sizeof(quoted), "subscription \"%s\"", subscription);
	const char *at = strstr(r->message, quoted);
	if (r->pid == 0 || at == NULL || !str_eq(r->severity, "LOG") ||
		(at != r->message && !str_starts(r->message, "logical replication ")))
		return false;
	const char *rest = at + strlen(quoted);
	if (kind == WORKER_COPIES)
		return str_starts(rest, ", table ") && str_ends(rest, " has started");
	return str_eq(rest, " has started") || str_starts(rest, " has been disabled ");
}

bool subscription_log_error(const char *log, const char *subscription,
	enum subscription_worker kind, char *out_error, size_t size)
{
	struct record r;
	long pids[COPY_WORKERS] = { 0 };
	unsigned kept = kind == WORKER_COPIES ? COPY_WORKERS : APPLY_WORKERS, seen = 0;
	for (const char *line = log; *line != '\0';) {
		line = read_record(line, &r);
		if (names_worker(&r, subscription, kind))
			pids[seen++ % kept] = r.pid;
	}
	out_error[0] = '\0';
	for (const char *line = log; seen > 0 && *line != '\0';) {
		line = read_record(line, &r);
		for (unsigned i = 0; r.pid != 0 && str_eq(r.severity, "ERROR") && i < kept; i++) {
			if (pids[i] == r.pid)
				utf8_copy(out_error, size, r.message);
		}
	}
	return out_error[0] != '\0';
}
