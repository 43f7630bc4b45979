/* worker/server/task/progress_meter: the numbers and the text of a progress report. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/postgres/operations/rewind/rewind_output.h"
#include "worker/postgres/process_work.h"
#include "worker/server/task/progress_meter.h"

#define MB   (INT64_C(1) << 20)
#define TB   (INT64_C(1) << 40)
#define NONE METER_UNKNOWN

static void assert_text(const struct meter *m, int64_t now_ms, const char *expected)
{
	AUTO(buf) text = BUF_INIT(1024);
	meter_text(m, now_ms, &text);
	assert_string_equal(buf_str(&text), expected);
}

static void two_samples(void **state)
{
	static const struct {
		int64_t total, first, second, after_ms, bytes_per_s, remaining_s;
		const char *text;
	} rows[] = {
		{ 4096 * MB, 1150 * MB, 1235 * MB, 1000, 85 * MB, 34,
			"copy: 1.2 GB of 4 GB (30%), 85 MB/s, 34 s left" },
		{ NONE, 0, 10 * MB, 2000, 5 * MB, NONE, "copy: 10 MB of an unknown total, 5 MB/s" },
		{ 100 * MB, 5 * MB, 5 * MB, 1000, 0, NONE, "copy: 5 MB of 100 MB (5%)" },
		{ 100 * MB, 5 * MB, 5 * MB, 12500, 0, NONE,
			"copy: 5 MB of 100 MB (5%), no progress for 12 s" },
		{ 100 * MB, 5 * MB, 6 * MB, 0, NONE, NONE, "copy: 6 MB of 100 MB (6%)" },
		/* The estimate was a little too low, then far too low. */
		{ 100 * MB, 99 * MB, 101 * MB, 1000, 2 * MB, NONE,
			"copy: 101 MB of 101 MB (99%), 2 MB/s" },
		{ 100 * MB, 199 * MB, 200 * MB, 1000, MB, NONE,
			"copy: 200 MB of an unknown total, 1 MB/s" },
		{ 100 * MB, 50 * MB, 1 * MB, 1000, NONE, NONE, "copy: 1 MB of 100 MB (1%)" },
		{ 0, 0, 0, 1000, 0, NONE, "copy: 0 bytes of an unknown total" },
		{ 900 * TB, 0, 1024 * MB, 1000, 1024 * MB, 921599,
			"copy: 1 GB of 900 TB (0%), 1 GB/s, 10 days left" },
		{ INT64_MAX, 0, 1, 1000, 1, NONE, "copy: 1 bytes of 8388607 TB (0%), 1 bytes/s" },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct meter m;
		int64_t now_ms = 5000 + rows[i].after_ms;
		meter_init(&m, "copy", 4000);
		m.total_bytes = rows[i].total;
		meter_add_sample(&m, rows[i].first, 5000);
		meter_add_sample(&m, rows[i].second, now_ms);
		assert_text(&m, now_ms, rows[i].text);
		assert_int_equal(meter_read(&m, now_ms).bytes_per_s, rows[i].bytes_per_s);
		assert_int_equal(meter_read(&m, now_ms).remaining_s, rows[i].remaining_s);
	}
}

static void speed_forgets_old_samples(void **state)
{
	struct meter m;
	int64_t done = 0, now_ms = 0;
	(void)state;
	meter_init(&m, "copy", 0);
	for (int i = 0; i < 100 + METER_SAMPLES; i++)
		meter_add_sample(&m, done += i < 100 ? 50 * MB : MB, now_ms += 1000);
	assert_int_equal(meter_read(&m, now_ms).bytes_per_s, MB);
}

static void unknown_numbers_are_null(void **state)
{
	struct meter m;
	(void)state;
	meter_init(&m, "copy", 1000);
	assert_text(&m, 4700, "copy: running, size unknown (3 s so far)");
	m.total_bytes = 7;
	meter_add_sample(&m, 1, 2000);
	assert_true(str_copy(m.phase, sizeof(m.phase), "waiting"));
	json_auto_t *doc = meter_json(&m, 181000);
	json_auto_t *expected = json_pack("{s:s,s:s,s:n,s:i,s:n,s:n}", "operation", "copy", "text",
		"copy: waiting (3 min so far)", "done_bytes", "total_bytes", 7, "bytes_per_s",
		"remaining_s");
	assert_true(json_equal(doc, expected));
}

static void each_stage_has_its_own_speed(void **state)
{
	struct meter m;
	(void)state;
	meter_init(&m, "restore", 0);
	for (int s = 1; s <= 2; s++) {
		meter_set_stage(&m, "copying files");
		m.total_bytes = 100 * MB;
		meter_add_sample(&m, s * 10 * MB, s * 1000);
	}
	assert_text(&m, 2000, "restore: copying files, 20 MB of 100 MB (20%), 10 MB/s, 8 s left");
	meter_set_stage(&m, "replaying WAL");
	assert_text(&m, 3000, "restore: replaying WAL (3 s so far)");
	meter_add_sample(&m, 32 * MB, 4000);
	assert_text(&m, 4000, "restore: replaying WAL, 32 MB of an unknown total");
}

static void time_left_of_a_prediction(void **state)
{
	struct meter m;
	(void)state;
	meter_init(&m, "pg_upgrade", 1000);
	meter_set_stage(&m, "running");
	m.expected_ms = 9500;
	assert_text(&m, 4000, "pg_upgrade: running (3 s so far), 7 s left");
	assert_text(&m, 10500, "pg_upgrade: running (9 s so far), longer than predicted");
	assert_int_equal(meter_read(&m, 10500).remaining_s, NONE);
}

static void output_of_pg_rewind(void **state)
{
	static const struct {
		const char *output, *rest;
		int64_t done, total;
	} rows[] = {
		{ "", "", NONE, NONE },
		{ "error: x\n", "error: x\n", NONE, NONE },
		{ "24/2048 kB (50%) copied\n", "", NONE, NONE },
		{ "x\n   0/2048 kB (0%) copied\n1024/2048 kB (50%) copied\n20", "20", MB, 2 * MB },
		{ "x\n   0/2048 kB (0%) copied\r1024/2048 kB (50%) copied\r", "", MB, 2 * MB },
		{ "x\n  1024/8589934592 kB (0%) copied\nerror: x\n", "error: x\n", MB, 8 * TB },
		{ "x\n1/99999999999999999999 kB (0%) copied\n", "", NONE, NONE },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		int64_t done = NONE, total = NONE;
		assert_int_equal(rewind_output_progress(rows[i].output, &done, &total),
			rows[i].done != NONE);
		assert_int_equal(done, rows[i].done);
		assert_int_equal(total, rows[i].total);
		assert_string_equal(rewind_output_after_progress(rows[i].output), rows[i].rest);
	}
}

static void lsn_of_an_open_file(void **state)
{
	(void)state;
	assert_int_equal(
		process_lsn_of_path("/d/pg_wal/0000000200000001000000FE", 16 * MB), 0x1FE000000);
	assert_int_equal(
		process_lsn_of_path("/wal/000000010000000000000003", 1024 * MB), 0xC0000000);
	assert_int_equal(
		process_lsn_of_path("/d/pg_wal/000000010000000000000003.partial", 16 * MB), 0);
	assert_int_equal(process_lsn_of_path("/d/base/5/16384", 16 * MB), 0);
	assert_int_equal(process_lsn_of_path("socket:[12]", 16 * MB), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(two_samples),
		cmocka_unit_test(each_stage_has_its_own_speed),
		cmocka_unit_test(time_left_of_a_prediction), cmocka_unit_test(output_of_pg_rewind),
		cmocka_unit_test(speed_forgets_old_samples),
		cmocka_unit_test(unknown_numbers_are_null), cmocka_unit_test(lsn_of_an_open_file) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
