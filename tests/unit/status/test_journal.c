/* The worker's journal and its conditions: bounds, delays, secrets, and the next worker. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "common/config/secrets.h"
#include "common/ext/json.h"
#include "worker/explain/conditions.h"

static struct worker_base g;
static struct conditions cs;

static int set_up(void **state)
{
	(void)state;
	memset(&g, 0, sizeof(g));
	cs = (struct conditions){ .g = &g };
	log_set_level(LOG_CRITICAL);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	conditions_done(&cs);
	journal_done(&g.journal);
	return 0;
}

static void test_a_repeated_failure_does_not_push_out_a_failover(void **state)
{
	(void)state;
	event(&g, EVENT_LEADER_CHANGED, .member = "b", .previous = "a");
	for (int i = 0; i < 2000; i++)
		event(&g, EVENT_OPERATION_FAILED, .operation = "base backup", .reason = "no route");
	assert_true(g.journal.bytes <= JOURNAL_BYTES && g.journal.count > 100);
	assert_int_equal(g.journal.rows[0].id, EVENT_LEADER_CHANGED);
}

static void test_a_countdown_is_one_warning(void **state)
{
	(void)state;
	static const struct log_record lines[] = {
		{ .level = LOG_ERROR, .text = "demotion in 12 s" },
		{ .level = LOG_ERROR, .text = "demotion in 9 s" },
		{ .level = LOG_INFO, .text = "fine" }, { .level = LOG_WARNING, .text = "another" }
	};
	for (unsigned i = 0; i < ARRAY_LEN(lines); i++)
		journal_take_log_line(&lines[i], &g);
	assert_int_equal(g.journal.count, 2);
}

static size_t pass(int64_t now_ms, bool holds)
{
	conditions_begin(&cs, now_ms);
	if (holds)
		condition_holds(&cs, CONDITION_NOT_STREAMING, .member = "a", .reason = "timeout");
	conditions_end(&cs, now_ms);
	json_auto_t *shown = conditions_stored(&cs, CONDITIONS_ALL, SIZE_MAX);
	return json_array_size(shown);
}

static void test_a_condition_must_last_for_its_delay(void **state)
{
	(void)state;
	int64_t delay_ms = entry_of(CONDITION_NOT_STREAMING)->delay_s * 1000;
	assert_int_equal(pass(1000, true), 0);
	assert_int_equal(pass(2000, false), 0);
	assert_int_equal(pass(3000, true), 0);
	assert_int_equal(pass(3000 + delay_ms - 1, true), 0);
	assert_int_equal(g.journal.count, 0);
	assert_int_equal(pass(3000 + delay_ms, true), 1);
	assert_int_equal(pass(4000 + delay_ms, true), 1);
	assert_int_equal(pass(5000 + delay_ms, false), 0);
	assert_int_equal(g.journal.count, 2);
}

static void inherit(void)
{
	json_auto_t *saved = json_pack("[{s:s,s:s,s:{}}]", "name", "not_streaming", "since",
		"2020-01-01T00:00:00.000000+00:00", "fields");
	conditions_inherit(&cs, saved, 1000);
}

static void test_an_inherited_condition_is_shown_only_when_found_again(void **state)
{
	(void)state;
	inherit();
	assert_int_equal(pass(2000, false), 0);
	assert_int_equal(pass(3000, true), 1);
	json_auto_t *shown = conditions_stored(&cs, CONDITIONS_ALL, SIZE_MAX);
	assert_true(str_starts(json_path_str(json_array_get(shown, 0), "since"), "2020-01-01"));
	assert_int_equal(g.journal.count, 0);
}

static void test_an_inherited_condition_that_is_gone_ends(void **state)
{
	(void)state;
	inherit();
	assert_int_equal(pass(600000, false), 0);
	assert_int_equal(cs.count, 0);
	assert_non_null(strstr(g.journal.rows[0].json, "\"ended\""));
}

static void test_secrets_are_masked(void **state)
{
	(void)state;
	static const char *const rows[][2] = {
		{ "login with s3cr3t-value failed", "login with *** failed" },
		{ "host=h password='a b\\'c' user=u", "host=h password=*** user=u" },
		{ "AWS_SECRET_ACCESS_KEY=abc wal-g", "AWS_SECRET_ACCESS_KEY=*** wal-g" },
		{ "radius radiussecrets=abc radiusports=1",
			"radius radiussecrets=*** radiusports=1" },
		{ "AccountName=a;AccountKey=abc", "AccountName=a;AccountKey=***" },
		{ "tool --token abc --verbose", "tool --token *** --verbose" },
		{ "postgres://u:p@ss@h:5432/db", "postgres://u:***@h:5432/db" },
		{ "https://h/x?a=1&sig=abc&b=2", "https://h/x?a=1&sig=***&b=2" },
		{ "http://h:8008/patroni rule=X1", "http://h:8008/patroni rule=X1" },
		{ "password authentication failed for user \"postgres\"",
			"password authentication failed for user \"postgres\"" },
	};
	json_auto_t *config = json_pack("{s:{s:{s:s},s:{s:s,s:s}}}", "authentication",
		"replication", "password", "s3cr3t-value", "superuser", "username", "postgres",
		"password", "postgres");
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) out = BUF_INIT(256);
		secrets_mask(config, rows[i][0], &out);
		assert_string_equal(buf_str(&out), rows[i][1]);
	}
	g.tree = config;
	event(&g, EVENT_OPERATION_FAILED, .operation = "x", .reason = rows[0][0]);
	assert_null(strstr(g.journal.rows[0].json, "s3cr3t"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_repeated_failure_does_not_push_out_a_failover),
		TEST(test_a_countdown_is_one_warning),
		TEST(test_a_condition_must_last_for_its_delay),
		TEST(test_an_inherited_condition_is_shown_only_when_found_again),
		TEST(test_an_inherited_condition_that_is_gone_ends),
		TEST(test_secrets_are_masked),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
