/* worker/ha: a manual failover while the leader is busy with something else (E-M). */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/switchover/demotion.h"

enum site { PLAIN, PAUSED, STANDBY };
enum reaction { NONE, CLEAN, IMMEDIATE, RELEASE };

static void run_after(struct fx *f, int64_t ms)
{
	f->v.now_ms += ms;
	fx_lock(f, LOCK_HELD);
	fx_run(f);
}

/* pg is as in fx_pg, or 'X' for a shutdown in progress. A demotion is that of a switchover. */
static struct fx *busy_leader(enum site site, enum ha_task task, char pg)
{
	struct fx *f = fx_new();
	fx_as_leader(f);
	fx_peer(f, "b", 1000);
	f->set.pause = site == PAUSED;
	f->set.standby_cluster = site == STANDBY;
	fx_pg(f, pg != 'X' ? pg : site == STANDBY ? 'R' : 'P');
	if (pg == 'X') {
		f->v.proc = PG_PROC_STOPPING;
		f->sql.valid = false;
	}
	if (site == STANDBY)
		f->v.role = PG_ROLE_STANDBY_LEADER;
	f->v.task = task;
	f->m.demote.mode = task == TASK_DEMOTE ? DEMOTE_GRACEFUL : 0;
	f->c.failover_present = true;
	FX_SET(f->c.failover_candidate, "b");
	return f;
}

static enum reaction reaction_of(const struct fx *f)
{
	const struct ha_action *a = fx_task(f);
	if (strcmp(f->plan.rule, "E-M") != 0)
		return NONE;
	if (a == NULL)
		return fx_find(f, HA_RELEASE) != NULL ? RELEASE : NONE;
	assert_true(a->task.kind == TASK_DEMOTE && a->task.force);
	assert_null(fx_find(f, HA_RELEASE));
	if (a->task.demote.mode == DEMOTE_IMMEDIATE)
		return IMMEDIATE;
	assert_true(a->task.demote.release_regardless && a->name_count == 1);
	return CLEAN;
}

static void test_it_is_obeyed(void **state)
{
	(void)state;
	static const struct {
		enum site site;
		enum ha_task task;
		char pg;
		int64_t after_ms;
		enum reaction reaction;
	} rows[] = {
		{ PLAIN, TASK_RESTART, 'P', 0, CLEAN },
		{ PLAIN, TASK_DEMOTE, 'P', 0, CLEAN },
		{ PLAIN, TASK_START_PRIMARY, 'P', 10000, CLEAN },
		{ PAUSED, TASK_RESTART, 'P', 0, CLEAN },
		{ PAUSED, TASK_RESTART, 'X', 10000, IMMEDIATE },
		{ PAUSED, TASK_RESTART, 'S', 10000, IMMEDIATE },
		{ PAUSED, TASK_DEMOTE, 'X', 10000, IMMEDIATE },
		{ STANDBY, TASK_RESTART, 'R', 0, CLEAN },
		{ STANDBY, TASK_CHANGE_CONNINFO, 'R', 0, CLEAN },
		{ STANDBY, TASK_RESTART, 'X', 10000, IMMEDIATE },
		{ STANDBY, TASK_CRASH_RECOVERY, 'd', 10000, IMMEDIATE },
		{ STANDBY, TASK_REWIND, 'd', 10000, RELEASE },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = busy_leader(rows[i].site, rows[i].task, rows[i].pg);
		f->m.postgres.crash_recovery_started_ms = FX_NOW;
		fx_run(f);
		if (rows[i].after_ms > 0) {
			run_after(f, rows[i].after_ms - 1);
			if (reaction_of(f) != NONE || f->plan.next_run_ms != f->v.now_ms + 1)
				fail_msg("row %u, just before: %s", i, f->plan.reason);
			run_after(f, 1);
		}
		if (reaction_of(f) != rows[i].reaction)
			fail_msg("row %u: %s", i, f->plan.reason);
		/* A task that stops PostgreSQL ends only with the postmaster. */
		assert_true((fx_find(f, HA_STOP_PG) != NULL) == (rows[i].pg == 'X'));
		free(f);
	}
}

static void test_the_restart_goes_on(void **state)
{
	(void)state;
	for (int i = 0; i < 6; i++) {
		struct fx *f = busy_leader(PLAIN, TASK_RESTART, 'P');
		switch (i) {
		case 0: f->peers[0].answered = false; break;
		case 1: f->members[1].tags.nofailover = true; break;
		case 2: FX_SET(f->c.failover_leader, "a"); break;
		case 3: FX_SET(f->c.failover_candidate, "a"); break;
		case 4: f->c.failover_present = false; break;
		default: fx_lock(f, LOCK_UNCERTAIN);
		}
		fx_run(f);
		fx_expect(f, "H2");
		assert_true(!fx_task(f) && !fx_find(f, HA_TASK_CANCEL));
		assert_true((fx_find(f, HA_CLEAR_FAILOVER) != NULL) == (i < 2));
		free(f);
	}
}

/* The time of its CHECKPOINT and before_stop is not held against the shutdown either. */
static void test_the_demotion_of_the_failover_is_left_alone(void **state)
{
	(void)state;
	struct fx *f = busy_leader(PAUSED, TASK_RESTART, 'P');
	fx_run(f);
	assert_int_equal(reaction_of(f), CLEAN);
	f->v.task = TASK_DEMOTE;
	run_after(f, 1000);
	run_after(f, 20000);
	fx_expect(f, "H2");
	f->v.proc = PG_PROC_STOPPING;
	run_after(f, 1000);
	fx_expect(f, "H2");
	free(f);
}

static void test_before_stop_is_cut_short_only_after_a_cancelled_task(void **state)
{
	(void)state;
	for (int busy = 0; busy < 2; busy++) {
		struct fx *f = busy_leader(PLAIN, busy ? TASK_RESTART : TASK_NONE, 'P');
		fx_run(f);
		fx_expect_task(f, TASK_DEMOTE);
		struct demotion d = demotion_of(&fx_task(f)->task, 1);
		assert_int_equal(demotion_stop_of(&d, &f->set).script_ms, busy ? 10000 : 0);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_it_is_obeyed),
		cmocka_unit_test(test_the_restart_goes_on),
		cmocka_unit_test(test_the_demotion_of_the_failover_is_left_alone),
		cmocka_unit_test(test_before_stop_is_cut_short_only_after_a_cancelled_task),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
