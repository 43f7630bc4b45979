/* worker/ha: which data directory counts as upgraded when /initialize is missing (X94). */
#include "tests/unit/lib/ha_fixture.h"

static struct fx *upgraded(void)
{
	struct fx *f = fx_new();
	fx_pg(f, 'D');
	f->v.state = PG_STATE_STOPPED;
	f->v.callbacks_called = false;
	f->files.control.state = PG_DB_SHUTDOWNED;
	f->files.control.checkpoint_lsn = 9000;
	f->c.init_present = false;
	f->c.init[0] = '\0';
	f->c.last_lsn = 5000;
	f->c.history_count = 1;
	f->history[0] = (struct history_row){ .timeline = 1, .lsn = 2000 };
	return f;
}

static void test_history_goes_before_initialize(void **state)
{
	(void)state;
	for (int running = 0; running < 2; running++) {
		struct fx *f = upgraded();
		if (running)
			fx_pg(f, 'P');
		fx_run(f);
		assert_true(fx_find(f, HA_WRITE_HISTORY) && !fx_find(f, HA_WRITE_INIT));
		f->c.history_count = 0;
		fx_run(f);
		assert_true(fx_find(f, HA_WRITE_INIT));
		free(f);
	}
}

static void test_other_directories_keep_the_history(void **state)
{
	(void)state;
	for (int i = 0; i < 6; i++) {
		struct fx *f = upgraded();
		switch (i) {
		case 0: f->files.control.checkpoint_lsn = 3000; break; /* a diverged old primary */
		case 1: f->files.control.checkpoint_tli = 2; break;
		case 2: f->files.control.state = PG_DB_IN_PRODUCTION; break;
		case 3: f->files.standby_signal = true; break;
		case 4: f->members[1].timeline = 2; break; /* it runs on that history */
		default: f->c.init_present = true; FX_SET(f->c.init, FX_SYSID);
		}
		fx_run(f);
		assert_false(fx_find(f, HA_ACQUIRE) || fx_find(f, HA_WRITE_HISTORY));
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_history_goes_before_initialize),
		cmocka_unit_test(test_other_directories_keep_the_history),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
