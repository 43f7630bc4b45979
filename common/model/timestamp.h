/* ISO 8601 timestamps, parsed and formatted. Pure; worker, api and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

#include "common/core/err.h"

enum timestamp_syntax {
	/* For the REST API. YYYY-MM-DD, 'T' or a blank, HH:MM[:SS[.fraction]], and then Z, +HH,
	   +HHMM, +HH:MM or no zone. */
	TIMESTAMP_STRICT = 0,
	/* For values in the DCS, which may have been edited manually. Also 't', the zone UTC, a
	   leap second, and days up to 31 in any month, which count on into the next month. */
	TIMESTAMP_STORED,
	/* For the command line. Also 't', the zone UTC, a leap second, numbers without leading
	   zeros, YYYY/MM/DD, a date alone and a time alone. */
	TIMESTAMP_TYPED,
};

struct timestamp {
	int64_t wall_us; /* since 1970, UTC; without a zone: as if it were UTC */
	bool has_date, has_zone;
	int offset_min;
	struct tm fields;  /* date and time as written; without a date: 1970-01-01 */
	char fraction[11]; /* as written, up to nine digits: ".25", or "" */
};

MUST_USE bool timestamp_parse(
	const char *text, enum timestamp_syntax syntax, struct timestamp *out);
/* YYYY-MM-DDTHH:MM:SS[.ffffff]+HH:MM, as the DCS keeps it. */
void timestamp_iso(const struct timestamp *t, char out[static 40]);
/* The same form, from its parts. False: it does not fit. */
bool timestamp_format(
	const struct tm *fields, const char *fraction, long offset_s, char *out, size_t out_len);
