/* A task that needs the leader can be cancelled from its start, also before the leader's name is
 * resolved. The loop never runs, so nothing is sent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "worker/server/task/task.h"

static void task_taken(enum ha_task task, void *arg)
{
	(void)task, (void)arg;
}

static void test_cancel_before_the_name_is_resolved(void **state)
{
	(void)state;
	static const struct server_events up = { .task_taken = task_taken };
	static struct member leader = { .name = "b",
		.conn_url = "postgres://localhost:1/postgres" };
	static struct cluster cluster = { .leader = "b", .members = &leader, .member_count = 1 };
	static struct store store = { .c = &cluster };
	static struct ha_memory memory;
	static struct worker_base base = { .mem = &memory };
	static struct server srv = { .g = &base, .store = &store, .up = &up };
	static const struct task_order order = { .args = { .kind = TASK_REWIND_CHECK } };
	loop_init(&base.loop);
	host_init(&srv.host, &base.loop);
	pgctx_init(&srv.pg, &srv.host, &base.loop);
	srv.tasks = tasks_new(&srv);
	task_start(&srv, &order);
	assert_false(task_is_cancelled(&srv));
	task_cancel(&srv);
	assert_true(task_is_cancelled(&srv));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_cancel_before_the_name_is_resolved),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
