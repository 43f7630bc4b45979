/* worker/ha: a standby cluster whose remote primary was restored or upgraded (X270 to X272). The
 * order names timeline 3 and LSN 500; the old data is on timeline 1 at LSN 1000. */
#include "tests/unit/lib/ha_fixture.h"

#define NEW_SYSID "7999999999999999999"

static struct fx *standby_cluster(const char *leader)
{
	struct fx *f = fx_new();
	fx_pg(f, 'R');
	fx_leader(f, leader);
	f->set.standby_cluster = f->v.can_rewind = true;
	FX_SET(f->set.standby_host, "remote");
	f->c.last_lsn = f->files.control.checkpoint_lsn = 1000;
	f->c.last_lsn_timeline = 1;
	if (str_eq(leader, "a")) {
		fx_lock(f, LOCK_HELD);
		f->v.role = PG_ROLE_STANDBY_LEADER;
		FX_SET(f->v.following, HA_TARGET_REMOTE);
	}
	return f;
}

static struct fx *ordered(const char *leader, const char *first, const char *system_id)
{
	struct fx *f = standby_cluster(leader);
	f->set.rebuild =
		(struct rebuild_order){ .timeline = 3, .lsn = 500, .replaces = { FX_SYSID } };
	FX_SET(f->set.rebuild.system_id, system_id);
	FX_SET(f->set.rebuild.first, first);
	return f;
}

static void has_new_data(struct fx *f)
{
	FX_SET(f->v.system_id, f->set.rebuild.system_id);
	f->sql.timeline = f->files.control.checkpoint_tli = 3;
	f->sql.receive_lsn = f->sql.replay_lsn = f->files.control.checkpoint_lsn = 600;
	f->sql.receiver_streaming = true;
}

static void status_is_new(struct fx *f, const char *writer)
{
	f->c.last_lsn = 600;
	f->c.last_lsn_timeline = 3;
	FX_SET(f->c.last_lsn_standby, writer);
}

static void expect_nothing_deleted(struct fx *f)
{
	fx_run(f);
	assert_null(fx_task(f));
	assert_null(fx_find(f, HA_ACQUIRE));
	assert_null(fx_find(f, HA_EXIT));
}

static void test_a_restore_is_not_rewound(void **state)
{
	struct fx *f = standby_cluster("a");
	(void)state;
	f->m.rewind.state = f->v.rewind_check_result = REWIND_CHECK;
	f->v.rewind_restored = true;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
	expect_nothing_deleted(f);
	assert_null(fx_find(f, HA_RELEASE));
	assert_non_null(strstr(f->notes, "rule=X270"));
	assert_true(f->m.rewind.remote_restored);
	f->v.rewind_restored = false;
	f->v.rewind_check_result = REWIND_NOT_NEED;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
	fx_run(f);
	assert_false(f->m.rewind.remote_restored);
	free(f);
}

static void test_the_first_member(void **state)
{
	static const char *const systems[] = { FX_SYSID, NEW_SYSID };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(systems); i++) {
		struct fx *f = ordered("a", "a", systems[i]);
		f->v.rebuild_obstacle = "no programs";
		expect_nothing_deleted(f);
		assert_null(fx_find(f, HA_RELEASE));
		f->v.rebuild_obstacle = NULL;
		expect_nothing_deleted(f);
		assert_non_null(fx_find(f, HA_RELEASE));
		fx_lock(f, LOCK_NONE);
		fx_leader(f, "");
		fx_run(f);
		fx_expect_task(f, TASK_REINIT);
		assert_string_equal(fx_target(fx_task(f)), HA_TARGET_REMOTE);
		has_new_data(f);
		fx_peer(f, "b", 1000);
		fx_task_ends(f, TASK_REINIT, TASK_RESULT_TRUE);
		fx_run(f);
		fx_expect(f, "X272");
		assert_non_null(fx_find(f, HA_ACQUIRE));
		assert_non_null(fx_find(f, HA_WRITE_STATUS));
		assert_null(fx_find(f, HA_WRITE_INIT));
		status_is_new(f, "a");
		fx_run(f);
		assert_int_equal(fx_find(f, HA_WRITE_INIT) != NULL, i == 1);
		free(f);
	}
}

static void test_the_others_wait_for_the_new_leader(void **state)
{
	struct fx *f = ordered("b", "b", NEW_SYSID);
	(void)state;
	expect_nothing_deleted(f);
	fx_leader(f, "");
	expect_nothing_deleted(f);
	fx_leader(f, "b");
	status_is_new(f, "b");
	expect_nothing_deleted(f);
	FX_SET(f->c.init, NEW_SYSID);
	f->set.pause = true;
	expect_nothing_deleted(f);
	f->set.pause = false;
	fx_run(f);
	fx_expect_task(f, TASK_REINIT);
	assert_string_equal(fx_target(fx_task(f)), "b");
	free(f);
}

static void test_a_new_copy_starts_before_the_keys_are_rewritten(void **state)
{
	struct fx *f = ordered("", "a", NEW_SYSID);
	(void)state;
	has_new_data(f);
	fx_pg(f, 'd');
	fx_run(f);
	assert_null(fx_find(f, HA_EXIT));
	assert_non_null(fx_task(f));
	assert_int_not_equal(fx_task(f)->task.kind, TASK_REINIT);
	free(f);
}

static void test_diverged_data_at_a_later_lsn(void **state)
{
	(void)state;
	for (int64_t days = 0; days <= 2; days += 2) {
		struct fx *f = ordered("", "a", FX_SYSID);
		has_new_data(f);
		status_is_new(f, "a");
		f->sql.receiver_streaming = false;
		f->m.rewind.twin = f->m.timeline.diverged = f->m.timeline.told = true;
		f->set.rebuild.at_s = f->v.wall_us / 1000000 - days * 86400;
		fx_run(f);
		assert_int_equal(
			fx_task(f) != NULL && fx_task(f)->task.kind == TASK_REINIT, days == 0);
		free(f);
	}
}

static void test_a_start_of_the_old_data_is_not_awaited(void **state)
{
	(void)state;
	for (int row = 0; row < 4; row++) {
		struct fx *f = ordered(row % 2 == 0 ? "a" : "", "a", FX_SYSID);
		bool old = row < 2;
		f->set.rebuild.replaces[0][0] = '\0';
		if (!old)
			has_new_data(f);
		fx_pg(f, 'd');
		f->v.proc = PG_PROC_RUNNING;
		f->v.state = PG_STATE_STARTING;
		f->files.control.checkpoint_tli = old ? 1 : 3;
		f->files.control.checkpoint_lsn = 600;
		FX_SET(f->v.following, HA_TARGET_REMOTE);
		f->v.task = TASK_RESTART_AFTER_FAILURE;
		fx_run(f);
		assert_int_equal(fx_find(f, HA_TASK_CANCEL) != NULL, old);
		free(f);
	}
}

/* The order stays in the configuration, and must not delete anything a second time. */
static void test_other_data_is_kept(void **state)
{
	struct fx *f = ordered("b", "a", NEW_SYSID);
	(void)state;
	FX_SET(f->c.init, NEW_SYSID);
	status_is_new(f, "b");
	has_new_data(f);
	f->sql.receiver_streaming = false;
	expect_nothing_deleted(f);
	FX_SET(f->v.system_id, "7555555555555555555");
	fx_run(f);
	fx_expect(f, "A14");
	assert_null(fx_task(f));
	free(f);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_a_restore_is_not_rewound),
		cmocka_unit_test(test_the_first_member),
		cmocka_unit_test(test_the_others_wait_for_the_new_leader),
		cmocka_unit_test(test_a_new_copy_starts_before_the_keys_are_rewritten),
		cmocka_unit_test(test_diverged_data_at_a_later_lsn),
		cmocka_unit_test(test_a_start_of_the_old_data_is_not_awaited),
		cmocka_unit_test(test_other_data_is_kept) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
