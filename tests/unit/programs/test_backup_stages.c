/* worker/programs/backup: the size of a backup, and the measurement of a step's stages. */
#include "tests/unit/lib/backup_rig.h"

#include <utime.h>

#include "worker/programs/backup/backup_size.h"
#include "worker/programs/backup/stage.h"

#define MB (INT64_C(1) << 20)
#define GB (INT64_C(1) << 30)

static void size_counts_changed_relation_files(void **state)
{
	struct path data = path_of("%s/d[1]", base);
	(void)state;
	tree_set("d[1]/PG_VERSION=15 d[1]/global/1262=a d[1]/base/5/100=bb "
		 "d[1]/base/5/t3_1=temporary d[1]/base/pgsql_tmp/1=sort d[1]/pg_wal/0001=wal "
		 "d[1]/pg_tblspc/9>far far/PG_15_1/5/101.1=cccc far/PG_14_1/5/101=old");
	assert_int_equal(backup_size_estimate(data.s, 0), 7);
	assert_int_equal(utime(path_of("%s/base/5/100", data.s).s, &(struct utimbuf){ 9, 9 }), 0);
	assert_int_equal(backup_size_estimate(data.s, 10), 5);
	assert_int_equal(backup_size_estimate(job.work.s, 0), 0);
}

static void large_backup_waits_longer_for_the_archive(void **state)
{
	(void)state;
	assert_int_equal(backup_size_archive_timeout_s(GB - 1, ""), 0);
	assert_int_equal(backup_size_archive_timeout_s(10 * GB, ""), 160);
	assert_int_equal(backup_size_archive_timeout_s(INT64_MAX, ""), 1500);
	assert_int_equal(
		backup_size_archive_timeout_s(10 * GB, "[global]\narchive-timeout=5\n"), 0);
}

static void replay_is_read_from_the_log(void **state)
{
	(void)state;
	assert_int_equal(stage_restored_lsn("LOG:  starting\n", 16 * MB), 0);
	assert_int_equal(
		stage_restored_lsn(
			"LOG:  restored log file \"0000000200000001000000FD\" from archive\n"
			"LOG:  restored log file \"0000000200000001000000FE\" from archive\n"
			"LOG:  restored log file \"00000003.history\" from archive\n"
			"LOG:  restored log file \"00000002000",
			16 * MB),
		0x1FE000000);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(size_counts_changed_relation_files),
		cmocka_unit_test(large_backup_waits_longer_for_the_archive),
		cmocka_unit_test(replay_is_read_from_the_log) };
	return cmocka_run_group_tests(tests, rig_begin, rig_end);
}
