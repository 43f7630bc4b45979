/* common/config/value: booleans, numbers with units. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/config/quantity.h"
#include "common/config/value.h"

static void test_bool(void **state)
{
	(void)state;
	bool b = false;
	assert_true(value_parse_bool("oN", &b) && b);
	assert_true(value_parse_bool("TRUE", &b) && b);
	assert_true(value_parse_bool("0", &b) && !b);
	assert_true(value_parse_bool("No", &b) && !b);
	assert_false(value_parse_bool("", &b));
	assert_false(value_parse_bool("2", &b));
	assert_false(value_parse_bool("y", &b));
	static const char *const on[] = { "t", "tr", "TRUE", "y", "ye", "on", "1" },
				 *const off[] = { "f", "Fals", "n", "no", "of", "off", "0" },
				 *const none[] = { "", "o", "truee", "2", "10", "o n" };
	for (size_t i = 0; i < sizeof(on) / sizeof(on[0]); i++)
		assert_true(value_parse_setting_bool(on[i], &b) && b);
	for (size_t i = 0; i < sizeof(off) / sizeof(off[0]); i++)
		assert_true(value_parse_setting_bool(off[i], &b) && !b);
	for (size_t i = 0; i < sizeof(none) / sizeof(none[0]); i++)
		assert_false(value_parse_setting_bool(none[i], &b));
}

static void test_int(void **state)
{
	(void)state;
	static const struct {
		const char *text, *base;
		int64_t value; /* -999: not a number */
	} rows[] = { { "16MB", NULL, -999 }, { "1h", "s", 3600 }, { "1GB", "8kB", 131072 },
		{ "5S", "s", -999 }, { "1KB", "kB", -999 }, { "600us", "ms", 1 },
		{ "010", NULL, 8 }, { "08", NULL, -999 }, { "0644", NULL, 420 },
		{ "1e3", NULL, 1000 }, { "2.5", NULL, 2 }, { "1.5", NULL, 2 },
		{ "true", NULL, -999 }, { "", NULL, -999 }, { "5.", NULL, 5 },
		{ "1.e2", NULL, 100 }, { "0X40", NULL, 64 }, { "0x1e2", NULL, 482 },
		{ "1.", "s", 1 }, { ".", NULL, -999 }, { "inf", NULL, -999 }, { "1e", NULL, -999 },
		{ "1", NULL, 1 }, { " 0x400 MB ", "16384kB", 64 }, { "1MB", "kB", 1024 },
		{ "1000 ms", "s", 1 }, { "1TB", "GB", -999 }, { "nonsense", "kB", -999 },
		{ "6GB", "16MB", 384 }, { "4097.4kB", "kB", 4097 }, { "4097.5kB", "kB", 4098 },
		{ "1.5MB", "kB", 1536 }, { "-1", "kB", -1 }, { "+7", NULL, 7 }, { ".5", NULL, 0 },
		{ "99999999999999999999", NULL, -999 }, { "1MB", "ms", -999 },
		{ "1d", "min", 1440 }, { "0x", NULL, -999 }, { "1 2", NULL, -999 },
		{ "1MB", "0kB", -999 }, { "1e400", NULL, -999 }, { "7 ", NULL, 7 } };
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		int64_t v = -999;
		bool ok = value_parse_int(rows[i].text, rows[i].base, &v);
		if (ok != (rows[i].value != -999) || v != rows[i].value)
			fail_msg("%s (%s): %lld", rows[i].text, rows[i].base ? rows[i].base : "-",
				(long long)v);
	}
}

static void test_real(void **state)
{
	(void)state;
	double v = -1;
	assert_true(value_parse_real(" +0.0005 ", NULL, &v) && v == 0.0005);
	assert_true(value_parse_real("0.0005ms", "ms", &v) && v == 0.0);
	assert_true(value_parse_real("0.00051ms", "ms", &v) && v == 0.001);
	assert_true(value_parse_real("1e-06", NULL, &v) && v == 0.000001);
	assert_true(value_parse_real("2s", "ms", &v) && v == 2000);
	assert_true(value_parse_real("0x10", NULL, &v) && v == 16);
	assert_true(value_parse_real("1.", NULL, &v) && v == 1);
	assert_false(value_parse_real("nan", NULL, &v));
	assert_false(value_parse_real("infinity", NULL, &v));
	assert_false(value_parse_real("2s", NULL, &v));
	assert_false(value_parse_real("on", NULL, &v));
}

static void test_quantities(void **state)
{
	static const struct {
		const char *text, *unit;
		int64_t value; /* -1 = refused */
	} rows[] = { { "90", "s", 90 }, { "010", "s", 8 }, { "1h", "s", 3600 },
		{ "30m", "s", 1800 }, { "6H", "s", 21600 }, { "1 day", "s", 86400 },
		{ "1w", "s", 604800 }, { "1.5 Hours", "s", 5400 }, { "1h 30min", "s", 5400 },
		{ "1M", "s", -1 }, { "2 months", "s", -1 }, { "1h30", "s", -1 },
		{ "1..5h", "s", -1 }, { "h", "s", -1 }, { "16MB", "s", -1 },
		{ "999999999999999w", "s", -1 }, { "16", "MB", 16 }, { "16mb", "MB", 16 },
		{ "16M", "MB", 16 }, { "1.5 GiB", "MB", 1536 }, { "100kB", "MB", 1 },
		{ "0kB", "MB", 0 }, { "500ms", "s", 1 }, { "0.2 s", "s", 1 }, { "0ms", "s", 0 },
		{ "1h", "MB", -1 }, { "1h", NULL, -1 } };
	(void)state;
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		int64_t value;
		if ((quantity_parse(rows[i].text, rows[i].unit, &value) ? value : -1) !=
			rows[i].value)
			fail_msg("%s", rows[i].text);
	}
}

static void test_seconds_of_any_size(void **state)
{
	(void)state;
	assert_int_equal(duration_ms_of(1.5), 1500);
	assert_int_equal(duration_ms_of(-1e300), 0);
	assert_in_range(duration_ms_of((double)INT64_MAX), INT32_MAX, INT64_MAX / 1000);
	assert_in_range(duration_ms_of(1e308), INT32_MAX, INT64_MAX / 1000);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_bool),
		cmocka_unit_test(test_int),
		cmocka_unit_test(test_real),
		cmocka_unit_test(test_quantities),
		cmocka_unit_test(test_seconds_of_any_size),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
