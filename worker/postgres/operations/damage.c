/* See damage.h. Worker process. */
#include "worker/postgres/operations/damage.h"

#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/utf8.h"

#define REPORT_BYTES 2048

static bool has_any(const char *text, const char *const *parts)
{
	for (; *parts != NULL; parts++)
		if (strstr(text, *parts) != NULL)
			return true;
	return false;
}

/* Many reports of damage have no SQLSTATE of their own. */
static const char *const damage_messages[] = { "could not locate a valid checkpoint record",
	"could not locate required checkpoint record", "could not find redo location",
	"invalid data in file", "relation mapping file", "invalid pages",
	"replication checkpoint has wrong", "replication slot file", "two-phase state",
	"required WAL directory", "syntax error in history file", "invalid data in history file",
	"backup_label contains data inconsistent", "PG_VERSION\" is missing",
	"PG_VERSION\" does not contain valid data", "The database subdirectory \"base/",
	"could not open critical system index", "too few bytes", NULL };

/* Files that only PostgreSQL writes. A tablespace is left out: it may just not be mounted. */
static const char *const data_paths[] = { "\"base/", "\"base\"", "\"global/", "\"pg_xact",
	"\"pg_multixact", "\"pg_subtrans", "\"pg_commit_ts", "\"pg_twophase", "\"pg_logical",
	"\"pg_replslot", "\"pg_notify", "\"pg_serial", "\"pg_snapshots", "\"pg_dynshmem",
	"\"pg_stat", "\"pg_tblspc\"", NULL };

/* The operating system's errors, some of which PostgreSQL reports as internal ones. */
static const char *const system_errors[] = { "No space left", "quota exceeded", "Permission denied",
	"Read-only file system", "Input/output error", "Stale file handle", "Too many open files",
	"Cannot allocate memory", "File too large", "pg_tblspc/", NULL };

bool damage_in_error(const char *sqlstate, const char *text)
{
	/* Insufficient resources, authentication, privileges, I/O errors, configuration files. */
	static const char *const other_causes[] = { "53", "28", "42501", "58030", "F0" };
	for (size_t i = 0; i < ARRAY_LEN(other_causes); i++)
		if (str_starts(sqlstate, other_causes[i]))
			return false;
	if (has_any(text, system_errors))
		return false;
	if (str_eq(sqlstate, "XX001") || str_eq(sqlstate, "XX002") ||
		has_any(text, damage_messages))
		return true;
	/* The last message is that of a missing library, whose name may begin with pg_ too. */
	if (str_eq(sqlstate, "58P01"))
		return has_any(text, data_paths) && strstr(text, "could not access file") == NULL;
	/* Replay also fails for want of an extension's resource manager, and for settings. */
	return str_eq(sqlstate, "XX000") && strstr(text, "WAL redo at") != NULL &&
	       strstr(text, "could not ") == NULL && strstr(text, "resource manager") == NULL &&
	       strstr(text, "hot standby is not possible") == NULL;
}

/* The length of the report that begins here. The verbose format ends each with LOCATION. */
static size_t report_length(const char *report)
{
	const char *last = strstr(report, "\nLOCATION:  ");
	return last != NULL ? (size_t)(last + 1 - report) + strcspn(last + 1, "\n")
			    : strlen(report);
}

/* A WAL receiver that fails is started again, and a stop terminates processes with class 57. */
static bool ends_server(const char *sqlstate, const char *report)
{
	return !str_starts(sqlstate, "57") && strstr(report, "walreceiver.c:") == NULL;
}

static void describe(const char *message, char *out, size_t size)
{
	char text[REPORT_BYTES];
	const char *detail = strstr(message, "\nDETAIL:  ");
	detail = detail != NULL ? detail + strlen("\nDETAIL:  ") : "";
	snprintf(text, sizeof(text), "%.*s%s%.*s", (int)strcspn(message, "\n"), message,
		detail[0] != '\0' ? ": " : "", (int)strcspn(detail, "\n"), detail);
	utf8_copy(out, size, text);
}

bool damage_in_log(const char *log, char *out_error, size_t size)
{
	static const size_t head = sizeof("FATAL:  XX000: ") - 1;
	char report[REPORT_BYTES], sqlstate[6];
	out_error[0] = '\0';
	for (const char *line = log; *line != '\0';) {
		size_t length = strcspn(line, "\n");
		/* Errors before the settings are read have a prefix, and no SQLSTATE. */
		const char *at = memmem(line, length, "FATAL:  ", 8);
		at = at != NULL ? at : memmem(line, length, "PANIC:  ", 8);
		line += length + (line[length] != '\0');
		if (at == NULL)
			continue;
		snprintf(report, sizeof(report), "%.*s", (int)report_length(at), at);
		bool verbose = strlen(report) > head && strncmp(report + head - 2, ": ", 2) == 0;
		snprintf(sqlstate, sizeof(sqlstate), "%.5s", verbose ? report + 8 : "");
		if (!ends_server(sqlstate, report))
			continue;
		describe(report + (verbose ? head : 8), out_error, size);
		return damage_in_error(sqlstate, report);
	}
	return false;
}
