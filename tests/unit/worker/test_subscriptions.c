/* worker/oneshot/subscription_log and worker/explain/worker_watch: whether a subscription is stuck,
 * and why. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/explain/worker_watch.h"
#include "worker/oneshot/subscription_log.h"

#define LINE(pid, text) "2031-01-01 03:12:09.123 UTC [" #pid "] " text "\n"
#define STARTED(pid, name)                                                                         \
	LINE(pid, "LOG:  logical replication apply worker for subscription \"" name                \
		  "\" has started")

static void the_error_is_that_of_the_subscriptions_own_worker(void **state)
{
	static const struct {
		enum subscription_worker kind;
		const char *log, *error;
	} rows[] = {
		{ WORKER_APPLIES, "", "" },
		{ WORKER_APPLIES,
			STARTED(7, "move") LINE(7, "ERROR:  mine") LINE(7, "DETAIL:  a row")
				LINE(8, "ERROR:  a client's"),
			"mine" },
		{ WORKER_APPLIES, STARTED(7, "move2") LINE(7, "ERROR:  another's"), "" },
		{ WORKER_APPLIES, STARTED(7, "move") LINE(7, "ERROR:  23505: verbose"), "verbose" },
		{ WORKER_APPLIES, STARTED(7, "move") LINE(7, "ERROR:  last") STARTED(9, "move"),
			"last" },
		{ WORKER_APPLIES,
			STARTED(7, "move") LINE(7, "ERROR:  cured") STARTED(8, "move")
				STARTED(9, "move"),
			"" },
		{ WORKER_APPLIES, STARTED(7, "move") "\t" LINE(7, "ERROR:  a part of a statement"),
			"" },
		{ WORKER_APPLIES,
			LINE(7, "ERROR:  once") LINE(7, "LOG:  subscription \"move\" has been "
							"disabled because of an error"),
			"once" },
		{ WORKER_COPIES, STARTED(7, "move") LINE(7, "ERROR:  of the apply worker"), "" },
		{ WORKER_COPIES,
			LINE(7, "LOG:  logical replication table synchronization worker for "
				"subscription \"move\", table \"t\" has started")
				LINE(7, "ERROR:  copy"),
			"copy" },
		{ WORKER_APPLIES,
			"2031-01-01,,,7,,s,1,,t,,0,LOG,00000,\"logical replication apply worker "
			"for subscription \"\"move\"\" has started\",,\n"
			"2031-01-01,,,7,,s,2,,t,,0,ERROR,23505,\"a, \"\"b\"\"\",\"a row\",\n",
			"a, \"b\"" },
		{ WORKER_APPLIES,
			"{\"pid\":7,\"error_severity\":\"LOG\",\"message\":\"logical replication "
			"apply worker for subscription \\\"move\\\" has started\"}\n"
			"{\"pid\":7,\"error_severity\":\"ERROR\",\"message\":\"json\"}",
			"json" },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		char error[100];
		assert_int_equal(subscription_log_error(
					 rows[i].log, "move", rows[i].kind, error, sizeof(error)),
			rows[i].error[0] != '\0');
		assert_string_equal(error, rows[i].error);
	}
}

/* Each worker lives for life_s, and the next one starts after pause_s. */
static bool is_stuck_after(int64_t seconds, int64_t life_s, int64_t pause_s, bool progresses)
{
	struct worker_watch w = { 0 };
	for (int64_t s = 0; s < seconds; s++) {
		int64_t age_s = s % (life_s + pause_s);
		worker_watch_take(
			&w, &(struct worker_sample){ .at_ms = 1000 * (s + 1),
				    .pid = age_s < life_s ? 100 + s / (life_s + pause_s) : 0,
				    .age_ms = 1000 * age_s,
				    .progress = progresses ? (uint64_t)s : 0 });
	}
	return worker_watch_is_stuck(&w);
}

static void workers_are_stuck_if_they_restart_without_progress(void **state)
{
	(void)state;
	assert_false(is_stuck_after(10, 0, 5, false));
	assert_true(is_stuck_after(14, 0, 5, false));
	assert_true(is_stuck_after(40, 3, 2, false));
	assert_false(is_stuck_after(40, 3, 2, true));
	/* A large transaction is no failure, unless its workers keep ending. */
	assert_false(is_stuck_after(1000, 2000, 5, false));
	assert_false(is_stuck_after(150, 100, 5, false));
	assert_true(is_stuck_after(1000, 100, 5, false));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_error_is_that_of_the_subscriptions_own_worker),
		cmocka_unit_test(workers_are_stuck_if_they_restart_without_progress),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
