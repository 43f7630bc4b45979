/* Which data directory a major upgrade from 15 to 17 puts in place, and what it removes. */
#include "tests/unit/lib/step_rig.h"
#include "worker/programs/pg_upgrade/new_cluster.c"

#define SEGMENT "000000010000000000000003"
#define OTHERS	"wal/notes=mine ts/PG_14_9/1=other "
/* The system identifier is the version. */
#define DATA(dir, major, wal)                                                                      \
	dir "/PG_VERSION=" major " " dir "/global/pg_control=" major " " dir "/pg_wal>" wal        \
	    " " dir "/pg_tblspc/7>ts " wal "/" SEGMENT "=" major " "
#define OLD(dir)   DATA(dir, "15", "wal") "ts/PG_15_9/1=rows "
#define NEW(dir)   DATA(dir, "17", "wal/pg_wal_17") "ts/PG_17_9/1=rows "
#define PREPARED   OTHERS OLD("data") NEW("work/new")
#define EXCHANGED  OTHERS NEW("data") OLD("work/new")
#define UNLINKED   OTHERS NEW("data") DATA("work/new", "15", "wal/pg_wal_15")
#define AFTER_LINK "data/PG_VERSION=15 data/global/pg_control.old=15 "

static void test_the_directories_are_exchanged_once(void **state)
{
	(void)state;
	assert_step(step_activate, PREPARED, EXCHANGED);
	assert_step(step_activate, EXCHANGED, EXCHANGED);
	assert_refused(step_activate,
		OLD("data") "work/new/PG_VERSION=17 work/new/global/pg_control=99",
		"is not the upgraded data directory");
	assert_refused(step_activate, OLD("data"), "is not the upgraded data directory");
}

static void test_the_old_version_returns_only_if_the_new_one_has_not_run(void **state)
{
	(void)state;
	assert_step(step_undo, AFTER_LINK NEW("work/new"),
		"data/PG_VERSION=15 data/global/pg_control=15 " NEW("work/new"));
	assert_refused(step_undo, EXCHANGED, "is not a data directory of PostgreSQL 15");
	assert_refused(step_undo, AFTER_LINK, "probably run by hand");
}

static void test_the_old_hard_links_go_only_after_the_exchange(void **state)
{
	(void)state;
	assert_step(step_unlink, PREPARED, PREPARED);
	assert_step(step_unlink, EXCHANGED, UNLINKED);
}

static void test_only_the_unused_version_is_removed(void **state)
{
	(void)state;
	assert_step(step_discard, PREPARED, OTHERS OLD("data"));
	assert_step(step_discard, EXCHANGED, OTHERS NEW("data"));
	assert_step(step_discard, UNLINKED, OTHERS NEW("data"));
	/* A copy by hand has the same version, and its links lead to the live files. */
	assert_step(step_discard,
		OLD("data") "work/new/PG_VERSION=15 work/new/pg_wal>wal work/new/pg_tblspc/7>ts",
		OLD("data"));
}

static void test_nothing_is_removed_without_a_usable_data_directory(void **state)
{
	(void)state;
	assert_refused(step_discard, AFTER_LINK NEW("work/new"), "has no valid pg_control");
	assert_refused(step_discard, OLD("work/new"), "has no valid pg_control");
	assert_refused(step_discard, NEW("data") "work/PG_VERSION=15", "which is a data directory");
}

static void test_a_failed_check_quotes_the_new_server(void **state)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX), why = BUF_INIT(OUTPUT_MAX);
	struct path log = path_of("%s/server.log", base);
	(void)state;
	files_write(log.s,
		"command: \"pg_ctl\" -o \"-b\" start >> \"log\" 2>&1\nFATAL:  lock file exists\n"
		"command: \"pg_ctl\" -o \"-b\" start >> \"log\" 2>&1\nFATAL:  out of memory\n");
	buf_addf(&output, "Consult the last few lines of \"%s\"", log.s);
	explain_failure(&output, job.other.s, &why);
	assert_true(str_starts(buf_str(&why), "FATAL:  out of memory"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_directories_are_exchanged_once),
		cmocka_unit_test(test_the_old_version_returns_only_if_the_new_one_has_not_run),
		cmocka_unit_test(test_the_old_hard_links_go_only_after_the_exchange),
		cmocka_unit_test(test_only_the_unused_version_is_removed),
		cmocka_unit_test(test_nothing_is_removed_without_a_usable_data_directory),
		cmocka_unit_test(test_a_failed_check_quotes_the_new_server),
	};
	job.u = (struct pg_upgrade){ .from = 15, .to = 17, .new_system_id = "17" };
	return cmocka_run_group_tests(tests, rig_begin, rig_end);
}
