/* worker/server/task/opening: when a server that starts is asked, and when the sequences are woken.
 * The files, the fact query and the sequences are the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "worker/server/server.h"

static struct {
	struct server srv;
	struct worker_base ground;
	unsigned looks, questions, wakes;
} rig;

#define host_files(...)	 (rig.looks++, (void)on_files)
#define probe_ask(p)	 rig.questions++
#define co_pg_changed(h) rig.wakes++

#include "worker/server/task/opening.c"

static void started(uint64_t generation)
{
	rig.srv.host.pg.state = PG_PROC_RUNNING;
	rig.srv.host.pg.generation = generation;
	rig.srv.host.pg.pid = 100 + (int32_t)generation;
	opening_watch(&rig.srv);
}

static int set_up(void **state)
{
	(void)state;
	memset(&rig, 0, sizeof(rig));
	rig.srv.g = &rig.ground;
	loop_init(&rig.ground.loop);
	started(1);
	rig.srv.opening.until_ms += 3600000; /* however slow this machine is */
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	loop_timer_stop(&rig.ground.loop, &rig.srv.opening.timer);
	loop_done(&rig.ground.loop);
	return 0;
}

static void time_passes(void)
{
	assert_int_not_equal(rig.srv.opening.timer.at_ms, 0);
	loop_timer_stop(&rig.ground.loop, &rig.srv.opening.timer);
	on_look(&rig.ground.loop, &rig.srv);
}

static void files_say(enum answer_code code, int32_t open_pid)
{
	struct pg_files f = { .open_pid = open_pid };
	struct host_reply reply = { .code = code, .data = (const char *)&f, .data_len = sizeof(f) };
	on_files(&rig.srv.host, &reply, &rig.srv);
}

static void asked_when_its_own_file_says_so(void **state)
{
	(void)state;
	time_passes();
	files_say(ANSWER_OK, 0);
	time_passes();
	files_say(ANSWER_OK, 7); /* of the postmaster before */
	time_passes();
	files_say(ANSWER_FAILED, 101);
	assert_int_equal(rig.questions, 0);
	time_passes();
	files_say(ANSWER_OK, 101);
	assert_int_equal(rig.questions, 1);
	assert_int_equal(rig.looks, 4);
	opening_watch(&rig.srv);
	assert_int_equal(rig.srv.opening.timer.at_ms, 0);
}

static void a_slow_disk_and_a_long_recovery(void **state)
{
	(void)state;
	time_passes();
	started(2);
	time_passes();
	assert_int_equal(rig.looks, 1);
	rig.srv.opening.until_ms = clock_boot_ms();
	files_say(ANSWER_OK, 0);
	assert_int_equal(rig.srv.opening.timer.at_ms, 0);
}

static void only_news_wakes(void **state)
{
	(void)state;
	struct pg_sql *f = &rig.srv.probe.facts;
	f->rejecting = true;
	opening_probed(&rig.srv);
	assert_int_equal(rig.wakes, 0);
	*f = (struct pg_sql){ .valid = true, .in_recovery = true };
	opening_probed(&rig.srv);
	opening_probed(&rig.srv);
	assert_int_equal(rig.wakes, 1);
	f->in_recovery = false;
	opening_probed(&rig.srv);
	opening_probed(&rig.srv);
	assert_int_equal(rig.wakes, 2);
	started(2);
	opening_probed(&rig.srv);
	assert_int_equal(rig.wakes, 3);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(asked_when_its_own_file_says_so, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_slow_disk_and_a_long_recovery, set_up, tear_down),
		cmocka_unit_test_setup_teardown(only_news_wakes, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
