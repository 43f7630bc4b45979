/* pgregentctl report: what stays of a log, whose lines can hold the values of rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "ctl/commands/report/log_formats.h"
#include "ctl/commands/report/rows.h"

#define BYTES	(256 * 1024)
#define JOURNAL "2027-01-10T12:00:00+0000 node1 pgregent[7]: "

static void check(const char *log, bool journal, const char *wanted)
{
	AUTO(buf) out = BUF_INIT(BYTES);
	rows_mask_log(log, journal, &out);
	assert_false(out.failed);
	assert_string_equal(buf_str(&out), wanted != NULL ? wanted : log);
}

static void test_lines_of_a_file(void **state)
{
	/* NULL: the log stays as it is. */
	static const char *const rows[][2] = {
		{ "12:00:00,123 INFO: no action. I am (n0) rule=A1\n\nno line break", NULL },
		{ "[7] FATAL:  requested timeline 3 is not a child of this server's history\n"
		  "[7] DETAIL:  Latest checkpoint is at 0/3000028.\n[7] HINT:  Look.\n",
			NULL },
		{ "[7] ERROR:  requested WAL segment 0001 has already been removed\n", NULL },
		{ "[7] ERROR:  23505: duplicate key value violates unique constraint \"k\"\n"
		  "[7] DETAIL:  Key (email)=(alice) already exists.\n",
			"[7] ERROR:  23505: duplicate key value violates unique constraint \"k\"\n"
			"[7] DETAIL:  ***\n" },
		{ "[7] ERROR:  bad alice\n\tLOG:  bob\n[7] CONTEXT:  COPY t, line 1: \"alice\"\n",
			"[7] ERROR:  ***\n[7] CONTEXT:  ***\n" },
		{ "\talice\n[7] DETAIL:  alice\n", "[7] DETAIL:  ***\n" },
		{ "[7]:  WARNING:  alice LOG:  bob\n", "[7]:  WARNING:  ***\n" },
		{ "[7] STATEMENT:  UPDATE t SET pin = 4711\n",
			"[7] STATEMENT:  UPDATE t SET pin ***\n" },
		{ "[7] LOG:  statement: SELECT $$alice$$\n", "[7] LOG:  statement: SELECT ***\n" },
		{ "[7] LOG:  execute <unnamed>: SELECT $1\n[7] DETAIL:  parameters: $1 = 'alice'\n",
			"[7] LOG:  execute ***\n[7] DETAIL:  ***\n" },
		{ "[7] LOG:  process 8 was terminated\n[7] DETAIL:  Failed process was running: CALL f(1)\n",
			"[7] LOG:  process 8 was terminated\n[7] DETAIL:  Failed process was running: CALL f***\n" },
		{ "[7] LOG:  conflict detected on relation \"t\"\n[7] DETAIL:  Remote row (alice)\n",
			"[7] LOG:  conflict detected on relation \"t\"\n[7] DETAIL:  ***\n" },
		{ "[7] FEHLER:  alice\n[7] ОШИБКА:  alice\n[7] LOG:  Anweisung: SELECT 'alice'\n",
			"[7] FEHLER:  ***\n[7] ОШИБКА:  ***\n[7] LOG:  Anweisung: SELECT ***\n" },
		{ "WARNING: subscription s in database d is stuck: bad alice (such subscriptions: 1)\n",
			"WARNING: subscription s in database d is stuck: ***\n" },
		{ "ERROR: pg_restore failed: Failing row contains (alice)\n",
			"ERROR: pg_restore failed: Failing row contains ***\n" },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++)
		check(rows[i][0], false, rows[i][1]);
}

static void test_lines_of_the_journal(void **state)
{
	AUTO(buf) log = BUF_INIT(BYTES);
	(void)state;
	check(JOURNAL "[8] ERROR:  alice\n" JOURNAL "        bob\n" JOURNAL "[3-2] bob\n" JOURNAL
		      "INFO: ok\n",
		true, JOURNAL "[8] ERROR:  ***\n" JOURNAL "INFO: ok\n");
	buf_addf(&log, JOURNAL "[8] ERROR:  %49000s\n" JOURNAL "bob\n" JOURNAL "INFO: ok\n",
		"alice");
	check(buf_str(&log), true, JOURNAL "[8] ERROR:  ***\n" JOURNAL "INFO: ok\n");
}

static void test_csvlog_and_jsonlog(void **state)
{
	static const char wanted[] = "2027-01-10 12:00:00.123 UTC [7] ERROR:  a \"b\", c\n"
				     "2027-01-10 12:00:00.123 UTC [7] STATEMENT:  SELECT 1\n";
	AUTO(buf) csv = BUF_INIT(BYTES);
	AUTO(buf) json = BUF_INIT(BYTES);
	(void)state;
	log_formats_from_csv(
		"the end of a value\",,,\n"
		"2027-01-10 12:00:00.123 UTC,\"u\",\"d\",7,,s,1,,t,,0,ERROR,P0001,\"a \"\"b\"\", c\nd\",,,,,,\"SELECT 1\",,,\"\"\n"
		"2027-01-10 12:00:00.124 UTC,\"u\",\"d\",7,,s,1,,t,,0,LOG,P0001,\"not compl",
		&csv);
	assert_string_equal(buf_str(&csv), wanted);
	log_formats_from_json(
		"the end of a value\"}\n"
		"{\"timestamp\":\"2027-01-10 12:00:00.123 UTC\",\"pid\":7,\"error_severity\":\"ERROR\","
		"\"message\":\"a \\\"b\\\", c\\nd\",\"statement\":\"SELECT 1\"}\n{\"timest",
		&json);
	assert_string_equal(buf_str(&json), wanted);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_lines_of_a_file),
		cmocka_unit_test(test_lines_of_the_journal),
		cmocka_unit_test(test_csvlog_and_jsonlog) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
