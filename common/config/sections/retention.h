/* How long backups are kept: backup.retention, and the options of pgBackRest that bear on it. */
#pragma once
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/core/buf.h"

#define RETENTION_DEFAULT_DAYS 14
#define RETENTION_FOREVER      "9999999" /* the largest count that pgBackRest takes */
#define RETENTION_ALLOWED                                                                          \
	"a time in h, d or w such as 60d, or a number of full backups from 1 to 9999, is allowed"

/* A backup stays if either limit keeps it. Both 0: no backup expires. */
struct retention {
	int64_t count;	/* of full backups */
	int64_t span_s; /* every moment of it stays recoverable */
};

bool retention_parse(const json_t *value, struct retention *out);
/* Of the section backup. False: a value is invalid, *out keeps every backup, and why names the
 * setting. */
bool retention_read(const json_t *section, struct retention *out, struct buf *why);
/* Whether backup.options passes this option to pgBackRest. The agent applies the others itself,
 * or they are invalid and would make every backup fail. */
bool retention_passes_option(const char *name, const json_t *value);
