/* common/model/timestamp: what each syntax accepts, and with which value. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/model/timestamp.h"

enum {
	STRICT = 1 << TIMESTAMP_STRICT,
	STORED = 1 << TIMESTAMP_STORED,
	TYPED = 1 << TIMESTAMP_TYPED
};

static const struct {
	const char *text;
	unsigned accepted_by;
	const char *iso;
} rows[] = {
	{ "2030-01-02T03:04Z", STRICT | STORED | TYPED, "2030-01-02T03:04:00+00:00" },
	{ "2030-01-02 03:04:05,5 -0530", STRICT | STORED | TYPED,
		"2030-01-02T03:04:05.500000-05:30" },
	{ "1969-12-31T23:59:59.25+02", STRICT | STORED | TYPED,
		"1969-12-31T23:59:59.250000+02:00" },
	{ "2030-01-02t03:04 utc", STORED | TYPED, "2030-01-02T03:04:00+00:00" },
	{ "2030-01-02T03:04:05.1234567891+02:", STORED | TYPED,
		"2030-01-02T03:04:05.123456+02:00" },
	{ "2030-01-02T03:04:60Z", STORED | TYPED, "2030-01-02T03:05:00+00:00" },
	{ "2030-06-31T00:00Z", STORED, "2030-07-01T00:00:00+00:00" },
	{ "2030/1/2  3:4+2", TYPED, "2030-01-02T03:04:00+02:00" },
	{ "2030-01-02", TYPED, "2030-01-02T00:00:00+00:00" },
	{ "3:04", TYPED, "1970-01-01T03:04:00+00:00" },
	{ "2030-01/02T03:04Z", 0, NULL },
	{ "2030-01-32T03:04Z", 0, NULL },
	{ "2030-01-02T24:00Z", 0, NULL },
	{ "2030-01-02T03:-4Z", 0, NULL },
	{ "2030-01-02T03:04+023", 0, NULL },
	{ "2030-01-02T03:04+24:00", 0, NULL },
	{ "", 0, NULL },
};

static void test_syntaxes(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		for (unsigned syntax = TIMESTAMP_STRICT; syntax <= TIMESTAMP_TYPED; syntax++) {
			struct timestamp t;
			char iso[40];
			bool ok = timestamp_parse(rows[i].text, syntax, &t);
			if (ok != (rows[i].accepted_by >> syntax & 1))
				fail_msg("\"%s\" in syntax %u: ok %d", rows[i].text, syntax, ok);
			if (!ok)
				continue;
			timestamp_iso(&t, iso);
			assert_string_equal(iso, rows[i].iso);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_syntaxes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
