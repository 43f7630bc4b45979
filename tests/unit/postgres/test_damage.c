/* Which errors of PostgreSQL count as damaged data, and which error of a log ended the server. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "worker/postgres/operations/damage.h"

#define REDO "\nCONTEXT:  WAL redo at 0/3000060 for Heap/INSERT: off 2"

static void test_errors(void **state)
{
	(void)state;
	static const struct {
		const char *sqlstate, *text;
		bool damage;
	} rows[] = {
		{ "XX001", "invalid page in block 0 of relation base/5/1259", true },
		{ "XX000", "could not locate a valid checkpoint record", true },
		{ "XX000", "invalid max offset number" REDO, true },
		{ "58P01", "could not open file \"global/1262\": No such file or directory", true },
		{ "53100", "could not extend file \"base/5/16384\": No space left on device" REDO,
			false },
		{ "XX000", "could not extend file \"base/5/16384\": Disk quota exceeded" REDO,
			false },
		{ "58030", "could not read block 0 in file \"base/5/1\": Input/output error",
			false },
		{ "42501", "could not open relation mapping file: Permission denied", false },
		{ "53200", "out of memory" REDO, false },
		{ "58P01", "could not access file \"pg_stat_kcache\": No such file or directory",
			false },
		{ "58P01", "could not open directory \"pg_tblspc/16385/PG_15\"", false },
		{ "58P01", "directory \"/mnt/space\" does not exist" REDO, false },
		{ "22023", "recovery aborted because of insufficient parameter settings" REDO,
			false },
		{ "XX000", "resource manager with ID 128 not registered" REDO, false },
		{ "XX000", "could not restore file \"00000002.history\" from archive", false },
		{ "XX000", "database files are incompatible with server", false },
		{ "XX000", "requested timeline 2 is not a child of this server's history", false },
		{ "3D000", "database \"postgres\" does not exist", false },
		{ "28P01", "password authentication failed for user \"invalid pages\"", false },
	};
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
		if (damage_in_error(rows[i].sqlstate, rows[i].text) != rows[i].damage)
			fail_msg("%s %s", rows[i].sqlstate, rows[i].text);
}

static void test_logs(void **state)
{
	(void)state;
	static const struct {
		const char *log, *error;
		bool damage;
	} rows[] = {
		{ "", "", false },
		{ "FATAL:  ", "", false },
		{ "FATAL:  08006: could not connect to the primary server\n"
		  "LOCATION:  WalReceiverMain, walreceiver.c:287\n"
		  "PANIC:  XX000: invalid lp" REDO "\nLOCATION:  heap_xlog_update, heapam.c:9\n",
			"invalid lp", true },
		/* What follows the first error is a consequence of it. */
		{ "FATAL:  53100: could not write\nDETAIL:  Full.\nLOCATION:  f, md.c:1\n"
		  "PANIC:  XX001: invalid page\nLOCATION:  g, bufmgr.c:2\n",
			"could not write: Full.", false },
		{ "2030-01-01 00:00:00 UTC [7] FATAL:  configuration file contains errors\n",
			"configuration file contains errors", false },
	};
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		char error[100];
		assert_int_equal(damage_in_log(rows[i].log, error, sizeof(error)), rows[i].damage);
		assert_string_equal(error, rows[i].error);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_errors),
		cmocka_unit_test(test_logs) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
