/* Broken replicas: when a check is ordered, what its result means, and when the data directory may
 * be deleted (X105 to X109). */
#include "tests/unit/lib/ha_fixture.h"

static struct repair_facts facts;

static struct fx *replica(bool may_clone)
{
	struct fx *f = fx_new();
	fx_as_replica(f);
	memset(&facts, 0, sizeof(facts));
	f->v.repair = &facts;
	f->set.remove_on_diverged = may_clone;
	f->m.rewind.state = REWIND_NOT_NEED;
	f->m.rewind.checked_generation = f->v.generation;
	fx_run(f);
	return f;
}

static void next_cycle(struct fx *f)
{
	f->v.now_ms += f->set.loop_wait_ms;
	fx_run(f);
}

/* One cycle that may order a check, and one with its response. Returns false without an order. */
static bool check(struct fx *f, enum wal_supply supply)
{
	next_cycle(f);
	if (!f->m.repair.pending)
		return false;
	facts.serial = f->m.repair.order.serial;
	facts.supply = supply;
	facts.needed_lsn = f->sql.replay_lsn;
	facts.clone_safe = f->m.repair.order.source[0] != '\0' && facts.obstacle[0] == '\0';
	FX_SET(facts.detail, "b has removed it");
	fx_run(f);
	return true;
}

static bool clones(const struct fx *f)
{
	return fx_task(f) != NULL && fx_task(f)->task.kind == TASK_REINIT;
}

static void expect_problem(const struct fx *f, const char *part)
{
	char text[480] = "";
	ha_repair_problem(&f->set, &f->m, text, sizeof(text));
	if (part[0] == '\0' ? text[0] != '\0' : strstr(text, part) == NULL)
		fail_msg("problem \"%s\", want \"%s\"", text, part);
}

static void test_no_check_of_a_replica_that_is_not_waiting(void **state)
{
	(void)state;
	for (int row = 0; row < 6; row++) {
		struct fx *f = replica(true);
		f->sql.receiver_streaming = row == 1;
		f->sql.replay_paused = row == 2;
		f->set.tags.nostream = row == 3;
		f->sql.replay_lsn += row == 4;
		f->m.timeline.diverged = row == 5;
		assert_int_equal(check(f, SUPPLY_NONE), row == 0);
		free(f);
	}
}

/* X241: PostgreSQL aims at the timeline of its own failed promotion until it is restarted. */
static void test_restart_for_the_timeline_of_the_upstream(void **state)
{
	(void)state;
	for (int64_t timeline = 1; timeline <= 3; timeline++) {
		struct fx *f = replica(false);
		int restarts = 0;
		f->members[1].timeline = timeline;
		for (int i = 0; i < 6; i++) {
			assert_true(check(f, SUPPLY_UPSTREAM));
			restarts +=
				fx_task(f) != NULL && fx_task(f)->task.kind == TASK_CHANGE_CONNINFO;
			f->v.task = TASK_NONE;
			f->m.rewind.state = REWIND_NOT_NEED;
		}
		assert_int_equal(restarts, timeline == 3);
		free(f);
	}
}

static void test_only_removed_wal_breaks_a_replica(void **state)
{
	(void)state;
	for (enum wal_supply supply = SUPPLY_UNKNOWN; supply <= SUPPLY_LOGIN_REFUSED; supply++) {
		struct fx *f = replica(true);
		assert_true(check(f, supply));
		assert_int_equal(ha_repair_needed(&f->m), supply == SUPPLY_NONE);
		assert_false(clones(f));
		assert_true(check(f, supply));
		assert_int_equal(clones(f), supply == SUPPLY_NONE);
		free(f);
	}
}

static bool compares(const struct fx *f)
{
	return fx_task(f) != NULL && fx_task(f)->task.kind == TASK_REWIND_CHECK;
}

static void test_a_stall_with_wal_at_hand_causes_one_divergence_check(void **state)
{
	(void)state;
	for (enum wal_supply supply = SUPPLY_UNKNOWN; supply <= SUPPLY_LOGIN_REFUSED; supply++) {
		struct fx *f = replica(true);
		check(f, supply);
		assert_int_equal(compares(f), supply >= SUPPLY_LOCAL && supply <= SUPPLY_ARCHIVE);
		f->m.rewind.state = REWIND_NOT_NEED;
		check(f, supply);
		assert_false(compares(f));
		free(f);
	}
	struct fx *f = replica(true);
	facts.upstream_lacks_wal = true;
	check(f, SUPPLY_UNKNOWN);
	assert_true(compares(f));
	free(f);
}

static void test_without_permission_it_warns_once_and_recovers(void **state)
{
	(void)state;
	struct fx *f = replica(false);
	f->set.remove_on_rewind_failure = true;
	check(f, SUPPLY_NONE);
	assert_non_null(strstr(f->notes, "rule=X105"));
	check(f, SUPPLY_NONE);
	assert_null(strstr(f->notes, "rule=X105"));
	assert_false(clones(f));
	/* Neither a WAL receiver's next attempt nor an upstream that is down is a recovery. */
	f->sql.receiver_streaming = true;
	check(f, SUPPLY_UNKNOWN);
	expect_problem(f, "run pgregentctl reinit");
	f->sql.replay_lsn++;
	next_cycle(f);
	expect_problem(f, "");
	free(f);
}

static void test_obstacles(void **state)
{
	(void)state;
	static const char *const shown[] = { "maintenance mode", "no running primary",
		"no running primary", "lacks", "run pgregentctl reinit" };
	for (unsigned row = 0; row < sizeof(shown) / sizeof(shown[0]); row++) {
		struct fx *f = replica(true);
		check(f, SUPPLY_NONE);
		f->set.pause = row == 0;
		FX_SET(f->members[1].role, row == 1 ? "replica" : "primary");
		FX_SET(f->members[1].state, row == 2 ? "stopping" : "running");
		FX_SET(facts.obstacle, row == 3 ? "it may have WAL that b lacks" : "");
		f->set.standby_cluster = row == 4;
		check(f, SUPPLY_NONE);
		assert_false(clones(f));
		expect_problem(f, shown[row]);
		free(f);
	}
}

static void test_a_check_against_the_last_leader_does_not_count(void **state)
{
	(void)state;
	struct fx *f = replica(true);
	check(f, SUPPLY_NONE);
	next_cycle(f);
	fx_leader(f, "c");
	facts.serial = f->m.repair.order.serial;
	facts.clone_safe = true;
	fx_run(f);
	assert_false(clones(f));
	free(f);
}

static void test_an_archive_gets_a_ttl_and_a_second_clone_waits(void **state)
{
	(void)state;
	struct fx *f = replica(true);
	facts.has_archive = true;
	for (int i = 0; i < 4; i++) {
		check(f, SUPPLY_NONE);
		assert_int_equal(clones(f), i == 3);
	}
	facts.has_archive = false;
	for (int cycles = 3; cycles <= 12; cycles *= 2) {
		for (int i = 1; i <= cycles; i++) {
			check(f, SUPPLY_NONE);
			assert_int_equal(clones(f), i == cycles);
		}
	}
	free(f);
}

static void postmaster_fails(struct fx *f)
{
	fx_pg(f, 'd');
	facts.exit_failed = true;
	f->m.rewind.checked_generation = ++f->v.generation;
	f->m.postgres.recovering = false;
	f->v.proc_started_at_ms = f->v.now_ms + f->set.loop_wait_ms - 100;
	next_cycle(f);
}

static void test_the_trial_start_decides_about_a_clone(void **state)
{
	(void)state;
	for (int damage = 0; damage < 2; damage++) {
		struct fx *f = replica(true);
		postmaster_fails(f);
		fx_expect_task(f, TASK_RESTART_AFTER_FAILURE);
		postmaster_fails(f);
		fx_expect_task(f, TASK_TRIAL_START);
		facts.trial_damage = damage;
		FX_SET(facts.trial_error, "its error");
		fx_task_ends(f, TASK_TRIAL_START, TASK_RESULT_TRUE);
		fx_run(f);
		expect_problem(f, damage ? "damaged: its error" : "does not start: its error");
		assert_int_equal(check(f, SUPPLY_UNKNOWN), damage);
		assert_int_equal(clones(f), damage);
		free(f);
	}
}

static void test_a_failed_start_names_pg_resetwal(void **state)
{
	(void)state;
	struct fx *f = replica(true);
	postmaster_fails(f);
	postmaster_fails(f);
	fx_expect_task(f, TASK_TRIAL_START);
	facts.trial_damage = false;
	FX_SET(facts.trial_error,
		"WAL was generated with wal_level=minimal, cannot continue recovering");
	fx_task_ends(f, TASK_TRIAL_START, TASK_RESULT_TRUE);
	fx_run(f);
	expect_problem(f, "as after pg_resetwal");
	assert_int_equal(clones(f), 0);
	free(f);
}

/* Without the signal file the trial would be a primary that nothing fences. */
static void test_no_trial_start_of_a_primary(void **state)
{
	(void)state;
	struct fx *f = replica(true);
	postmaster_fails(f);
	f->files.standby_signal = false;
	f->m.rewind.checked_generation = ++f->v.generation;
	f->m.postgres.recovering = false;
	next_cycle(f);
	fx_expect_task(f, TASK_RESTART_AFTER_FAILURE);
	free(f);
}

static void test_pg_control(void **state)
{
	(void)state;
	static const struct {
		enum pg_control_fault fault;
		bool backup_label, damage;
	} rows[] = { { PG_CONTROL_ABSENT, false, true }, { PG_CONTROL_ABSENT, true, false },
		{ PG_CONTROL_SHORT, false, true }, { PG_CONTROL_CRC, false, true },
		{ PG_CONTROL_UNREADABLE, false, false },
		{ PG_CONTROL_VERSION_UNKNOWN, false, false } };
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		struct fx *f = replica(true);
		fx_pg(f, 'd');
		f->files.control = (struct pg_control){ .fault = rows[i].fault };
		f->files.backup_label = rows[i].backup_label;
		check(f, SUPPLY_UNKNOWN);
		assert_int_equal(clones(f), rows[i].damage);
		assert_int_not_equal(f->m.repair.fault, FAULT_NONE);
		free(f);
	}
}

static void test_a_hanging_restore_command_gives_way_to_the_upstream_only(void **state)
{
	(void)state;
	for (int upstream = 0; upstream < 2; upstream++) {
		struct fx *f = replica(true);
		facts.restore_since_ms = f->v.now_ms;
		for (int i = 1; i <= 3; i++) {
			check(f, upstream ? SUPPLY_UPSTREAM : SUPPLY_ARCHIVE);
			assert_int_equal(f->m.repair.restore_suspended, upstream && i == 3);
		}
		fx_expect(f, upstream ? "X108" : "E6");
		expect_problem(f, upstream ? "" : "restore_command has not returned");
		free(f);
	}
}

/* A command that began when the leader died has lasted ttl when the successor is promoted. The
 * agent's own command then ends, and a restart would close the standby's sessions for nothing. */
static void test_a_hanging_restore_command_may_end_after_a_promotion(void **state)
{
	(void)state;
	enum { COMMAND_ENDS, COMMAND_HANGS, PROMOTION_HANGS };
	for (int row = COMMAND_ENDS; row <= PROMOTION_HANGS; row++) {
		struct fx *f = replica(true);
		FX_SET(f->members[1].role, "replica");
		facts.restore_since_ms = f->v.now_ms;
		while (f->v.now_ms - facts.restore_since_ms < f->set.ttl_ms)
			check(f, SUPPLY_UPSTREAM);
		expect_problem(f, "restore_command has not returned");
		if (row != PROMOTION_HANGS)
			FX_SET(f->members[1].role, "primary");
		f->v.now_ms += 1000;
		fx_run(f);
		assert_false(f->m.repair.restore_suspended);

		if (row == COMMAND_ENDS)
			facts.restore_since_ms = 0;
		f->v.now_ms += 1000;
		fx_run(f);
		assert_int_equal(f->m.repair.restore_suspended, row == COMMAND_HANGS);
		for (int i = 0; i < 3 && !f->m.repair.restore_suspended; i++)
			check(f, SUPPLY_UPSTREAM);
		assert_int_equal(f->m.repair.restore_suspended, row != COMMAND_ENDS);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_restart_for_the_timeline_of_the_upstream),
		cmocka_unit_test(test_no_check_of_a_replica_that_is_not_waiting),
		cmocka_unit_test(test_only_removed_wal_breaks_a_replica),
		cmocka_unit_test(test_a_stall_with_wal_at_hand_causes_one_divergence_check),
		cmocka_unit_test(test_without_permission_it_warns_once_and_recovers),
		cmocka_unit_test(test_obstacles),
		cmocka_unit_test(test_a_check_against_the_last_leader_does_not_count),
		cmocka_unit_test(test_an_archive_gets_a_ttl_and_a_second_clone_waits),
		cmocka_unit_test(test_the_trial_start_decides_about_a_clone),
		cmocka_unit_test(test_a_failed_start_names_pg_resetwal),
		cmocka_unit_test(test_no_trial_start_of_a_primary),
		cmocka_unit_test(test_pg_control),
		cmocka_unit_test(test_a_hanging_restore_command_gives_way_to_the_upstream_only),
		cmocka_unit_test(test_a_hanging_restore_command_may_end_after_a_promotion),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
