/* worker/postgres/trial: what PostgreSQL's program says about its settings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/postgres/config/settings_check.h"

static json_t *js(const char *text)
{
	json_t *v = json_loads(text, 0, NULL);
	if (v == NULL)
		fail_msg("%s", text);
	return v;
}

static void test_text(void **state)
{
	(void)state;
	AUTO(buf) out = BUF_INIT(4096);
	json_auto_t *params = js("{\"log_destination\": \"syslog\", \"lc_messages\": \"de_DE\", "
				 "\"work_mem\": \"1kB\", \"x\": null, \"Max_Conections\": 5,"
				 " \"restore_command\": \"x\", \"gone\": 1, \"wal_level\": \"x\", "
				 "\"data_directory\": \"/x\", \"a b\": 1}");
	json_auto_t *refused = js("{\"gone\": {}}");
	trial_text(params, refused, 150000, &out);
	/* What changes its messages comes last; a value that the table doubts is asked about. */
	assert_string_equal(buf_str(&out), "Max_Conections = '5'\nwal_level = 'x'\nwork_mem = "
					   "'64'\nlc_messages = 'de_DE'\nlog_destination = "
					   "'syslog'\n");
}

static void expect(const json_t *refused, const char *name, const char *words)
{
	const json_t *row = json_object_get(refused, name);
	const char *note = json_string_value(json_object_get(row, "note"));
	if (note == NULL || strstr(note, words) == NULL)
		fail_msg("%s: %s", name, note != NULL ? note : "not refused");
}

static void test_read(void **state)
{
	(void)state;
	json_auto_t *params =
		js("{\"max_conections\": 5, \"shared_buffers\": \"2G\", \"TimeZone\": "
		   "\"x/y\", \"ssl\": \"on\", \"log_destination\": \"foo\", "
		   "\"work_mem\": \"1MB\", \"summarize_wal\": \"on\"}");
	json_auto_t *refused = json_object();
	static const char text[] = "a = '1'\nmax_conections = '5'\nsummarize_wal = 'on'\n";
	assert_int_equal(trial_read("2026-01-01 [7] LOG:  skipping missing configuration file "
				    "\"/r/postgresql.auto.conf\"\n"
				    "2026-01-01 [7] LOG:  unrecognized configuration parameter "
				    "\"max_conections\" in file \"/r/settings.try\" line 2\n"
				    "2026-01-01 [7] LOG:  unrecognized configuration parameter "
				    "\"summarize_wal\" in file \"/r/settings.try\" line 3\n"
				    "2026-01-01 [7] FATAL:  configuration file "
				    "\"/r/settings.try\" contains errors\n",
				 text, params, 150000, refused),
		2);
	expect(refused, "max_conections",
		"unexpected parameter=max_conections value=5 from the config: this PostgreSQL has "
		"no such setting");
	expect(refused, "summarize_wal", "; PostgreSQL 17 has it");
	assert_int_equal(
		trial_read("LOG:  invalid value for parameter \"shared_buffers\": \"2G\"\n"
			   "HINT:  Valid units for this parameter are \"B\" and \"kB\".\n"
			   "LOG:  invalid value for parameter \"TimeZone\": \"x/y\"\n"
			   "x LOG:  invalid value for parameter \"log_destination\": \"foo\"\n"
			   "x DETAIL:  Unrecognized key word: \"foo\".\n"
			   "x LOG:  SSL is not supported by this build\n"
			   "x FATAL:  configuration file \"/r/settings.try\" contains errors\n",
			text, params, 150000, refused),
		4);
	expect(refused, "shared_buffers", "invalid value=2G; allowed: an integer");
	expect(refused, "TimeZone", "invalid value=x/y: PostgreSQL rejects it");
	expect(refused, "log_destination", "value=foo: Unrecognized key word: \"foo\".");
	expect(refused, "ssl", "invalid value=on: SSL is not supported by this build");
	/* Nothing new: it is not tried for ever. */
	assert_int_equal(trial_read("LOG:  invalid value for parameter \"TimeZone\": \"x/y\"\n"
				    "FATAL:  out of memory\n",
				 text, params, 150000, refused),
		0);
	assert_null(json_object_get(refused, "work_mem"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_text),
		cmocka_unit_test(test_read),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
