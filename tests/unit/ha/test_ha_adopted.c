/* worker/ha: when a stopped server starts as the primary without a leader race (X195). */
#include "tests/unit/lib/ha_fixture.h"

static struct fx *adopted(void)
{
	struct fx *f = fx_new();
	fx_pg(f, 'D');
	f->v.state = PG_STATE_STOPPED;
	f->v.callbacks_called = false;
	f->v.never_managed = true;
	f->files.control.state = PG_DB_SHUTDOWNED;
	f->files.control.checkpoint_lsn = 9000;
	f->c.last_lsn = 0;
	fx_leader(f, "");
	fx_lock(f, LOCK_NONE);
	for (unsigned i = 1; i < f->c.member_count; i++) {
		FX_SET(f->members[i].role, "uninitialized");
		f->members[i].timeline = 0;
	}
	return f;
}

static void test_the_leader_key_comes_first(void **state)
{
	(void)state;
	struct fx *f = adopted();
	f->acquire = HA_OUT_UNKNOWN;
	fx_run(f);
	assert_true(fx_find(f, HA_ACQUIRE) && !fx_task(f));
	f->acquire = HA_OUT_OK;
	fx_run(f);
	fx_expect(f, "X195");
	assert_int_equal(fx_task(f)->task.kind, TASK_START_PRIMARY);
	free(f);
}

static void test_other_servers_start_as_standbys(void **state)
{
	(void)state;
	for (int i = 0; i < 7; i++) {
		struct fx *f = adopted();
		switch (i) {
		case 0: f->v.never_managed = false; break;
		case 1: f->files.control.state = PG_DB_IN_PRODUCTION; break;
		case 2: f->files.standby_signal = true; break;
		case 3: FX_SET(f->members[1].role, "replica"); break;
		case 4: f->c.last_lsn = 9001; break;
		case 5: FX_SET(f->c.sync_leader, "another"); break;
		default:
			f->c.history_count = 1;
			f->history[0] = (struct history_row){ .timeline = 1, .lsn = 2000 };
		}
		fx_run(f);
		assert_string_not_equal(f->plan.rule, "X195");
		assert_null(fx_find(f, HA_ACQUIRE));
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_leader_key_comes_first),
		cmocka_unit_test(test_other_servers_start_as_standbys),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
