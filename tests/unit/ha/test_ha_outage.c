/* worker/ha: a leader that accepts no commits (X98, X99), and the decisions within a demotion. */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/switchover/demotion.h"

static struct fx *leader(void)
{
	struct fx *f = fx_new();
	fx_as_leader(f);
	f->set.primary_outage_timeout_ms = 30000;
	fx_peer(f, "b", 1000);
	return f;
}

static void run_after(struct fx *f, int64_t ms)
{
	f->v.now_ms += ms;
	fx_lock(f, LOCK_HELD);
	fx_run(f);
}

static struct fx *restarting(void)
{
	struct fx *f = leader();
	f->v.task = TASK_RESTART;
	f->v.proc = PG_PROC_STOPPING;
	f->sql.valid = false;
	fx_run(f);
	return f;
}

static void test_the_obstacle_goes_first_then_the_key(void **state)
{
	(void)state;
	struct fx *f = restarting();
	run_after(f, 29999);
	fx_expect(f, "H2");
	run_after(f, 1);
	fx_expect(f, "X98");
	assert_int_equal(fx_find(f, HA_STOP_PG)->stop.mode, PG_STOP_IMMEDIATE);
	assert_null(fx_task(f));
	run_after(f, 29999);
	fx_expect(f, "H2");
	run_after(f, 2000);
	fx_expect_task(f, TASK_DEMOTE);
	assert_null(fx_find(f, HA_RELEASE));
	/* The restart does not even end when it is cancelled. */
	fx_pg(f, 'D');
	run_after(f, 2000);
	assert_non_null(fx_find(f, HA_RELEASE));
	free(f);
}

/* A strict leader with the synchronous standby b, whose restart has taken 25 s. */
static struct fx *restarted_without_standbys(void)
{
	struct fx *f = restarting();
	f->set.sync_mode = SYNC_PRIORITY;
	f->set.sync_strict = f->c.sync_key_exists = true;
	FX_SET(f->c.sync_leader, "a");
	FX_SET(f->voters[0], "b");
	f->c.sync_voter_count = 1;
	fx_peer(f, "c", 1000);
	run_after(f, 25000);
	f->v.task = TASK_NONE;
	fx_pg(f, 'P');
	FX_SET(f->sql.synchronous_standby_names, "b");
	f->sql.connected_at_ms = f->v.now_ms;
	run_after(f, 100);
	return f;
}

static void test_a_restart_does_not_begin_a_new_period(void **state)
{
	(void)state;
	struct fx *f = restarted_without_standbys();
	run_after(f, 6000);
	assert_null(fx_task(f)); /* X97 comes first */
	run_after(f, 2000);
	run_after(f, 2000);
	fx_expect(f, "X98");
	fx_expect_task(f, TASK_DEMOTE);
	free(f);
}

static void test_a_standby_that_connects_late_ends_the_outage(void **state)
{
	(void)state;
	struct fx *f = restarted_without_standbys();
	run_after(f, 8000);
	assert_true(f->m.sync.strict_warned);
	fx_streams(f, "b");
	FX_SET(f->senders[0].sync_state, "sync");
	run_after(f, 2000);
	assert_null(fx_task(f));
	assert_int_equal(f->m.outage.cause, OUTAGE_NONE);
	free(f);
}

static void test_time_without_evidence_does_not_count(void **state)
{
	(void)state;
	struct fx *f = restarted_without_standbys();
	f->sql.valid = false;
	run_after(f, 1000);
	f->v.task = TASK_RESTART;
	f->v.proc = PG_PROC_STOPPING;
	run_after(f, 7200000);
	fx_expect(f, "H2");
	free(f);
}

static void test_it_waits(void **state)
{
	(void)state;
	for (int i = 0; i < 7; i++) {
		struct fx *f = restarting();
		switch (i) {
		case 0: f->peers[0].answered = false; break;
		case 1: f->peers[0].nofailover = true; break;
		case 2: f->c.last_lsn = 1000 + 9999999; break;
		case 3: f->set.pause = true; break;
		case 4: f->set.primary_outage_timeout_ms = 0; break;
		case 5: f->m.leader.gave_way_count = 2; break;
		default: f->set.sync_mode = SYNC_PRIORITY; FX_SET(f->c.sync_leader, "a");
		}
		run_after(f, 100000);
		fx_expect(f, "H2");
		assert_true(!fx_find(f, HA_STOP_PG) && !fx_task(f) && !fx_find(f, HA_RELEASE));
		free(f);
	}
}

static void test_a_slow_primary_is_no_outage(void **state)
{
	(void)state;
	struct fx *f = leader();
	f->sql.valid = false;
	f->sql.failed_since_ms = FX_NOW;
	fx_run(f);
	run_after(f, 1000000);
	fx_expect(f, "E4");
	free(f);
}

/* The postmaster runs crash recovery by itself after a backend has died. */
static void test_recovery_has_the_start_timeout(void **state)
{
	(void)state;
	struct fx *f = leader();
	f->sql.valid = false;
	f->sql.rejecting = true;
	f->sql.failed_since_ms = FX_NOW;
	f->files.control.state = PG_DB_IN_CRASH_RECOVERY;
	fx_run(f);
	run_after(f, 329000);
	assert_null(fx_task(f));
	run_after(f, 1000);
	fx_expect(f, "X98");
	fx_expect_task(f, TASK_DEMOTE);
	free(f);
}

static void test_the_archiver_is_not_waited_for(void **state)
{
	(void)state;
	struct fx *f = restarting();
	f->peer_count = 0;
	f->files.control.state = PG_DB_SHUTDOWNED;
	run_after(f, 1000);
	run_after(f, 9999);
	fx_expect(f, "H2");
	run_after(f, 1);
	fx_expect(f, "X99");
	assert_non_null(fx_find(f, HA_STOP_PG));
	free(f);
}

static void test_a_failover_is_obeyed_during_a_start(void **state)
{
	(void)state;
	struct fx *f = leader();
	fx_pg(f, 'S');
	f->v.task = TASK_START_PRIMARY;
	fx_run(f);
	f->c.failover_present = true;
	FX_SET(f->c.failover_candidate, "b");
	run_after(f, 10000);
	fx_expect(f, "E-M");
	assert_int_equal(fx_task(f)->task.demote.mode, DEMOTE_IMMEDIATE);
	free(f);
}

/* Reads work, and the renewals get no response. */
static void test_an_unconfirmed_key_is_left_to_expire(void **state)
{
	(void)state;
	static const struct {
		int64_t after_ms;
		enum ha_verdict verdict;
	} rows[] = { { 0, VERDICT_HOLD }, { 9000, VERDICT_HOLD }, { 1000, VERDICT_DROP },
		{ 49000, VERDICT_DROP }, { 1000, VERDICT_HOLD } };
	struct fx *f = leader();
	fx_pg(f, 'R');
	f->v.lock = LOCK_UNCERTAIN;
	f->v.lease_until_ms = f->v.gentle_at_ms = FX_NOW - 1;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		f->v.now_ms += rows[i].after_ms;
		fx_run(f);
		assert_int_equal(f->plan.verdict, rows[i].verdict);
	}
	/* The time without a lease is no reason to give way now. */
	run_after(f, 1000);
	fx_expect_task(f, TASK_PROMOTE);
	free(f);
}

static void test_the_pause_of_renewals_outlasts_a_patient_lease(void **state)
{
	(void)state;
	struct fx *f = leader();
	f->set.ttl_ms = 8000;
	f->set.loop_wait_ms = 2000;
	f->set.retry_timeout_ms = 3000;
	f->set.patient = true;
	fx_pg(f, 'R');
	f->v.lock = LOCK_UNCERTAIN;
	f->v.lease_until_ms = f->v.gentle_at_ms = FX_NOW - 1;
	for (int64_t ms = 0; ms <= 3000 + PATIENT_TTL_MS; ms += 1000) {
		f->v.now_ms = FX_NOW + ms;
		fx_run(f);
		assert_int_equal(f->plan.verdict, ms < 3000 ? VERDICT_HOLD : VERDICT_DROP);
	}
	free(f);
}

static enum demotion_next hear(struct demotion *d, uint64_t lsn, bool exited, int64_t now_ms)
{
	struct ha_peer p = { .answered = lsn != 0, .in_recovery = true, .position = lsn };
	(void)demotion_next(d, exited, false, now_ms);
	demotion_heard(d, &p, 1, now_ms, now_ms);
	return demotion_next(d, exited, false, now_ms);
}

static void test_when_a_demotion_releases_the_key(void **state)
{
	(void)state;
	/* The checkpoint is at LSN 1000 and was seen at 1 s. An LSN of 0 is no response. */
	static const struct {
		bool failover, exited;
		uint64_t first_lsn, lsn;
		int64_t at_ms;
		enum demotion_next next;
	} rows[] = {
		{ false, false, 900, 1001, 1100, DEMOTION_RELEASE },
		{ false, false, 1000, 1000, 3999, DEMOTION_ASK },
		{ false, false, 1000, 1000, 4000, DEMOTION_KEEP },
		{ false, false, 800, 900, 4000, DEMOTION_ASK },
		{ false, true, 900, 900, 2900, DEMOTION_ASK },
		{ false, true, 900, 900, 3000, DEMOTION_KEEP },
		{ false, true, 0, 0, 3999, DEMOTION_ASK },
		{ false, true, 0, 0, 4000, DEMOTION_KEEP },
		{ true, false, 900, 900, 3999, DEMOTION_ASK },
		{ true, false, 900, 900, 4000, DEMOTION_RELEASE },
		{ true, true, 900, 900, 1100, DEMOTION_RELEASE },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct ha_task_args args = { .demote = { .mode = DEMOTE_GRACEFUL,
						     .release_regardless = rows[i].failover } };
		struct demotion d = demotion_of(&args, 1);
		demotion_shut_down(&d, 1000, 1000, 1000);
		(void)hear(&d, rows[i].first_lsn, rows[i].exited, 1010);
		if (hear(&d, rows[i].lsn, rows[i].exited, rows[i].at_ms) != rows[i].next)
			fail_msg("row %u", i);
	}
}

/* b leads in strict mode, and the postmaster of this former leader waits for its archiver. */
static void test_the_archiver_of_a_former_leader(void **state)
{
	(void)state;
	static const struct {
		const char *voter;
		bool strict, nosync, dcs_down, ends;
	} rows[] = { { "", true, false, false, true }, { "a", true, false, false, true },
		{ "gone", true, false, false, true }, { "c", true, false, false, false },
		{ "", false, false, false, false }, { "", true, true, false, false },
		{ "", true, false, true, false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = fx_new();
		fx_leader(f, "b");
		fx_pg(f, 'R');
		f->set.primary_outage_timeout_ms = 30000;
		f->set.sync_mode = SYNC_PRIORITY;
		f->set.sync_strict = rows[i].strict;
		f->set.tags.nosync = rows[i].nosync;
		f->v.store = rows[i].dcs_down ? STORE_FAILING : STORE_OK;
		f->c.sync_key_exists = true;
		FX_SET(f->c.sync_leader, "b");
		FX_SET(f->voters[0], rows[i].voter);
		f->c.sync_voter_count = rows[i].voter[0] != '\0';
		f->v.task = TASK_DEMOTE;
		f->v.proc = PG_PROC_STOPPING;
		f->sql.valid = false;
		f->files.control.state = PG_DB_SHUTDOWNED;
		fx_run(f);
		f->v.now_ms += 29999;
		fx_run(f);
		assert_null(fx_find(f, HA_STOP_PG));
		f->v.now_ms += 1;
		fx_run(f);
		if ((fx_find(f, HA_STOP_PG) != NULL) != rows[i].ends)
			fail_msg("row %u", i);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_obstacle_goes_first_then_the_key),
		cmocka_unit_test(test_a_restart_does_not_begin_a_new_period),
		cmocka_unit_test(test_a_standby_that_connects_late_ends_the_outage),
		cmocka_unit_test(test_time_without_evidence_does_not_count),
		cmocka_unit_test(test_it_waits),
		cmocka_unit_test(test_a_slow_primary_is_no_outage),
		cmocka_unit_test(test_recovery_has_the_start_timeout),
		cmocka_unit_test(test_the_archiver_is_not_waited_for),
		cmocka_unit_test(test_the_archiver_of_a_former_leader),
		cmocka_unit_test(test_a_failover_is_obeyed_during_a_start),
		cmocka_unit_test(test_an_unconfirmed_key_is_left_to_expire),
		cmocka_unit_test(test_the_pause_of_renewals_outlasts_a_patient_lease),
		cmocka_unit_test(test_when_a_demotion_releases_the_key),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
