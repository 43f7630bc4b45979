/* worker/ha: an agent that exits during a bootstrap leaves no /initialize that nobody owns. */
#include "tests/unit/lib/ha_fixture.h"

static struct fx *without_a_cluster(void)
{
	struct fx *f = fx_new();
	fx_pg(f, 'E');
	fx_leader(f, "");
	f->c.init_present = f->c.config_present = f->c.history_present = false;
	f->c.init[0] = '\0';
	return f;
}

static struct fx *cancelled_bootstrap(void)
{
	struct fx *f = without_a_cluster();
	fx_run(f);
	fx_expect_task(f, TASK_BOOTSTRAP);
	f->c.init_present = true;
	f->v.request.shutdown = true;
	fx_task_ends(f, TASK_BOOTSTRAP, TASK_RESULT_FALSE);
	return f;
}

static void expect_exit(struct fx *f, bool deletes_key)
{
	fx_run(f);
	fx_expect(f, "1.15");
	assert_non_null(fx_find(f, HA_SHUTDOWN_DONE));
	assert_null(fx_task(f));
	assert_int_equal(fx_find(f, HA_CANCEL_INIT) != NULL, deletes_key);
	free(f);
}

static void request_shutdown(struct fx *f)
{
	f->v.request.shutdown = true;
}

static void report_an_outage(struct fx *f)
{
	f->v.store = STORE_FAILING;
}

static void test_only_the_winner_of_the_race_deletes_the_key(void **state)
{
	(void)state;
	const enum ha_outcome outcomes[] = { HA_OUT_OK, HA_OUT_CONFLICT, HA_OUT_UNKNOWN };
	for (unsigned i = 0; i < ARRAY_LEN(outcomes); i++) {
		struct fx *f = without_a_cluster();
		f->init_race = outcomes[i];
		f->on_plan = request_shutdown;
		expect_exit(f, outcomes[i] == HA_OUT_OK);
	}
}

static void test_the_winner_bootstraps_although_another_request_has_failed(void **state)
{
	(void)state;
	struct fx *f = without_a_cluster();
	f->on_plan = report_an_outage;
	fx_run(f);
	fx_expect_task(f, TASK_BOOTSTRAP);
	free(f);
}

static void test_the_key_stays_with_a_marker_file(void **state)
{
	(void)state;
	for (enum pg_mark mark = PG_MARK_NONE; mark < PG_MARK_COUNT; mark++) {
		struct fx *f = cancelled_bootstrap();
		f->files.mark = mark;
		expect_exit(f, mark != PG_MARK_BOOTSTRAP && mark != PG_MARK_ROLES);
	}
}

static void test_the_key_stays_in_doubt(void **state)
{
	(void)state;
	struct fx *f = cancelled_bootstrap();
	f->files.valid = false;
	expect_exit(f, false);
	f = cancelled_bootstrap();
	fx_leader(f, "b");
	expect_exit(f, false);
	f = cancelled_bootstrap();
	FX_SET(f->c.init, FX_SYSID);
	expect_exit(f, false);
	f = cancelled_bootstrap();
	f->m.bootstrap.publish_tried = true;
	expect_exit(f, false);
	f = cancelled_bootstrap();
	report_an_outage(f);
	expect_exit(f, false);
}

static void test_a_lost_response_does_not_hold_up_the_exit(void **state)
{
	(void)state;
	struct fx *f = cancelled_bootstrap();
	f->cancel_init = HA_OUT_UNKNOWN;
	expect_exit(f, true);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_the_winner_of_the_race_deletes_the_key),
		cmocka_unit_test(test_the_winner_bootstraps_although_another_request_has_failed),
		cmocka_unit_test(test_the_key_stays_with_a_marker_file),
		cmocka_unit_test(test_the_key_stays_in_doubt),
		cmocka_unit_test(test_a_lost_response_does_not_hold_up_the_exit),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
