/* When the supervisor takes a helper for silent. The timer is real: it runs for an hour, or is
 * over. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "supervisor/silence.h"

#define TTL   30000
#define LATER 100000

static struct silence q;

static void timer_runs(bool runs)
{
	assert_int_equal(clock_timerfd_arm(q.timer_fd, runs ? clock_boot_ms() + 3600000 : 1), 0);
}

static void is_silent_from(int64_t at_ms)
{
	assert_int_equal(silence_due_ms(&q, TTL), at_ms);
	assert_false(silence_holds(&q, TTL, at_ms - 1));
	assert_true(silence_holds(&q, TTL, at_ms));
}

static void rests_from(int64_t at_ms)
{
	timer_runs(true);
	assert_false(silence_holds(&q, TTL, at_ms));
	assert_int_equal(silence_due_ms(&q, TTL), INT64_MAX);
	assert_false(q.ran_out);
}

static int set_up(void **state)
{
	(void)state;
	q = (struct silence){ .timer_fd = clock_timerfd_new() };
	return q.timer_fd < 0;
}

static int tear_down(void **state)
{
	(void)state;
	silence_close_timer(&q, 0);
	return 0;
}

static void test_one_that_never_sets_the_timer(void **state)
{
	(void)state;
	silence_heard(&q, 3000);
	silence_set_stopped(&q, true, TTL, 7000);
	is_silent_from(8000);
}

/* It woke one beat before the timer ran out. */
static void test_one_that_hangs(void **state)
{
	(void)state;
	rests_from(5000);
	timer_runs(false);
	silence_timer_ran_out(&q, TTL, LATER + 3000);
	is_silent_from(LATER + 5000);
}

static void test_one_that_was_slow(void **state)
{
	(void)state;
	rests_from(5000);
	silence_timer_ran_out(&q, TTL, LATER);
	rests_from(LATER + 2000);
}

static void test_one_that_is_stopped_in_its_sleep(void **state)
{
	(void)state;
	rests_from(5000);
	silence_set_stopped(&q, true, TTL, 10000);
	silence_set_stopped(&q, false, TTL, 11000);
	rests_from(15000);
	silence_set_stopped(&q, true, TTL, LATER);
	/* Neither the news of another child nor the timer's end gives it more time. */
	silence_set_stopped(&q, true, TTL, LATER + 2000);
	silence_timer_ran_out(&q, TTL, LATER + 3000);
	is_silent_from(LATER + 3500);
}

static void test_one_that_goes_on_with_its_supervisor(void **state)
{
	(void)state;
	silence_set_stopped(&q, true, TTL, 1000);
	silence_set_stopped(&q, false, TTL, LATER);
	is_silent_from(LATER + 2000);
}

static void test_one_that_has_closed_its_socket(void **state)
{
	(void)state;
	rests_from(5000);
	silence_close_timer(&q, LATER);
	is_silent_from(LATER + 5000);
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = { T(test_one_that_never_sets_the_timer),
		T(test_one_that_hangs), T(test_one_that_was_slow),
		T(test_one_that_is_stopped_in_its_sleep),
		T(test_one_that_goes_on_with_its_supervisor),
		T(test_one_that_has_closed_its_socket) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
