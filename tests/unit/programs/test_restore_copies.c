/* Which files a restore moves, keeps and removes, with WAL and a tablespace on other volumes. */
#include "tests/unit/lib/backup_rig.h"

#define SEGMENT "000000010000000000000003"
/* Files of the user, and of another cluster, on the same volumes. */
#define OTHERS "wal/notes=mine ts/PG_14_9/1=other "
/* A data directory whose WAL and tablespace are in `place` of their volumes. */
#define DATA(dir, place, age)                                                                      \
	dir "/PG_VERSION=15 " dir "/global/pg_control=1 " dir "/base/1=" age " " dir               \
	    "/pg_wal>wal" place " " dir "/pg_tblspc/7>ts" place " wal" place "/" SEGMENT "=" age   \
	    " ts" place "/PG_15_9/1=" age " "
#define OLD  DATA("data", "", "old") "data/pg_hba.conf=today "
#define COPY DATA("work/new", "/pgregent.new/pgsql_tmp_kept", "new") "work/new/pg_hba.conf=past "
#define KEPT                                                                                       \
	DATA("work/before-5", "/pgregent.before-5/pgsql_tmp_kept", "old")                          \
	"work/before-5/pg_hba.conf=today "
#define RESTORED DATA("data", "", "new") "data/" RESTORE_MARK_FILE "=5 data/pg_hba.conf=today "

static void set_aside(struct job *j)
{
	copies_set_aside(j, 5);
}

static void activate(struct job *j)
{
	copies_activate(j, j->other.s, 5);
}

static void test_the_old_data_is_set_aside_on_its_own_volumes(void **state)
{
	(void)state;
	assert_step(set_aside, OTHERS OLD COPY, OTHERS KEPT COPY);
	assert_step(set_aside, OTHERS KEPT COPY "data/patroni.dynamic.json={}", OTHERS KEPT COPY);
}

static void test_the_copy_gets_the_places_and_the_configuration_of_today(void **state)
{
	(void)state;
	assert_step(activate, OTHERS KEPT COPY "data/", OTHERS KEPT RESTORED);
}

static void test_the_remains_of_a_lost_data_directory_are_kept(void **state)
{
	(void)state;
	assert_step(activate, OTHERS COPY "data/ wal/" SEGMENT "=lost ts/PG_15_9/1=lost",
		OTHERS DATA("data", "",
			"new") "data/" RESTORE_MARK_FILE "=5 data/pg_hba.conf=past "
			       "work/before-5/pg_wal>wal/pgregent.before-5/pgsql_tmp_kept "
			       "work/before-5/pg_tblspc/7>ts/pgregent.before-5/pgsql_tmp_kept "
			       "wal/pgregent.before-5/pgsql_tmp_kept/" SEGMENT "=lost "
			       "ts/pgregent.before-5/pgsql_tmp_kept/PG_15_9/1=lost");
}

static void test_nothing_is_overwritten(void **state)
{
	(void)state;
	assert_refused(activate, OLD COPY, "is not empty");
	assert_refused(set_aside, RESTORED KEPT, "exists already");
	assert_refused(set_aside, OLD "work/PG_VERSION=15", "is a data directory");
}

/* The disk with the copy appears after the step has begun. */
static void discard_after_a_mount(struct job *j)
{
	struct path late = path_of("%s.late", j->work.s), below = path_of("%s.below", j->work.s);
	bool moved = rename(j->work.s, late.s) == 0 && mkdir(j->work.s, 0700) == 0;
	files_pin(j->other.s);
	if (moved && rename(j->work.s, below.s) == 0 && rename(late.s, j->work.s) == 0 &&
		rmdir(below.s) == 0)
		restore_step_discard(j);
}

static void test_nothing_is_removed_from_a_disk_that_is_mounted_meanwhile(void **state)
{
	(void)state;
	assert_refused(discard_after_a_mount, OLD COPY, "another directory was mounted");
}

static void test_an_abort_removes_only_the_copy(void **state)
{
	(void)state;
	assert_step(restore_step_discard, OTHERS RESTORED KEPT COPY "work/copy={}",
		OTHERS RESTORED KEPT);
}

static void test_finish_removes_only_the_old_data(void **state)
{
	(void)state;
	assert_step(restore_step_finish, OTHERS RESTORED KEPT, OTHERS RESTORED);
	/* These links lead to the live files, as when somebody has copied the directory by hand. */
	assert_step(restore_step_finish,
		RESTORED "work/before-4/pg_wal>wal work/before-4/pg_tblspc/7>ts", RESTORED);
}

static void test_a_half_removed_copy_has_no_pg_control(void **state)
{
	(void)state;
	tree_set(RESTORED KEPT);
	assert_int_equal(run_killed_at(restore_step_finish, 2), STEP_KILLED);
	assert_false(data_control(copies_before(&job, 5).s).valid);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_old_data_is_set_aside_on_its_own_volumes),
		cmocka_unit_test(test_the_copy_gets_the_places_and_the_configuration_of_today),
		cmocka_unit_test(test_the_remains_of_a_lost_data_directory_are_kept),
		cmocka_unit_test(test_nothing_is_overwritten),
		cmocka_unit_test(test_nothing_is_removed_from_a_disk_that_is_mounted_meanwhile),
		cmocka_unit_test(test_an_abort_removes_only_the_copy),
		cmocka_unit_test(test_finish_removes_only_the_old_data),
		cmocka_unit_test(test_a_half_removed_copy_has_no_pg_control),
	};
	return cmocka_run_group_tests(tests, rig_begin, rig_end);
}
