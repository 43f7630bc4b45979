/* ISO 8601 timestamps, in the syntax of the REST API, of the DCS and of the command line. */
#include <stdlib.h>

#include "common/model/timestamp.h"
#include "tests/fuzz/lib/fuzz.h"

#define DAY_MINUTES (24 * 60)

/* The form in which a time is written to the DCS reads back as the same time. */
static void check_round_trip(const struct timestamp *t)
{
	char written[40];
	struct timestamp again;
	timestamp_iso(t, written);
	/* A leap second at the end of the year 9999 is written with a year of five digits. */
	if (t->fields.tm_year + 1900 == 9999 && t->fields.tm_sec == 60)
		return;
	INVARIANT(timestamp_parse(written, TIMESTAMP_STORED, &again));
	INVARIANT(
		again.has_zone && again.wall_us == t->wall_us && again.offset_min == t->offset_min);
}

static bool parse(const char *text, enum timestamp_syntax syntax, struct timestamp *out)
{
	if (!timestamp_parse(text, syntax, out))
		return false;
	INVARIANT(FUZZ_TERMINATED(out->fraction) && abs(out->offset_min) < DAY_MINUTES);
	INVARIANT(out->has_date || syntax == TIMESTAMP_TYPED);
	check_round_trip(out);
	return true;
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	struct timestamp strict, stored, typed;
	bool is_stored = parse(text, TIMESTAMP_STORED, &stored);
	bool is_typed = parse(text, TIMESTAMP_TYPED, &typed);
	(void)bytes, (void)size;
	/* The other two syntaxes include the strict one. */
	if (parse(text, TIMESTAMP_STRICT, &strict)) {
		INVARIANT(is_stored && stored.wall_us == strict.wall_us);
		INVARIANT(is_typed && typed.wall_us == strict.wall_us);
	}
}
