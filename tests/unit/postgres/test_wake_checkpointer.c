/* Only the checkpointer gets the signal. This process stands for the postmaster. */
#include <setjmp.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "worker/postgres/operations/lifecycle/walsenders.h"
#include "worker/postgres/process_state.h"

#define BOUND_MS 30000

/* Its title can be read once it has finished loading. */
static pid_t child_titled(const char *title)
{
	pid_t pid;
	char *argv[] = { (char *)title, (char *)"-c", (char *)"read line", NULL }, text[256];
	posix_spawn_file_actions_t actions;
	int never[2];
	assert_int_equal(pipe(never), 0);
	assert_int_equal(posix_spawn_file_actions_init(&actions), 0);
	assert_int_equal(posix_spawn_file_actions_adddup2(&actions, never[0], STDIN_FILENO), 0);
	assert_int_equal(posix_spawn_file_actions_addclose(&actions, never[1]), 0);
	assert_int_equal(posix_spawn(&pid, "/bin/sh", &actions, NULL, argv, environ), 0);
	posix_spawn_file_actions_destroy(&actions);
	int64_t until_ms = clock_boot_ms() + BOUND_MS;
	while (!process_read(pid, "stat", text, sizeof(text)) || strstr(text, ") S ") == NULL) {
		assert_true(clock_boot_ms() < until_ms);
		(void)usleep(1000);
	}
	return pid;
}

/* Of two fatal signals, the one with the lower number ends the process. */
static int ending_signal(pid_t pid)
{
	int status;
	assert_int_equal(kill(pid, SIGTERM), 0);
	assert_int_equal(waitpid(pid, &status, 0), pid);
	return WTERMSIG(status);
}

static void test_only_the_checkpointer_is_signalled(void **state)
{
	(void)state;
	struct walsenders w = { 0 };
	pid_t logger = child_titled("postgres: it: logger ");
	pid_t checkpointer = child_titled("postgres: it: checkpointer ");
	pid_t backend = child_titled("postgres: it: checkpointer shop [local] idle");
	walsenders_wake_checkpointer(&w, getpid());
	assert_int_equal(ending_signal(checkpointer), SIGUSR1);
	walsenders_wake_checkpointer(&w, getpid());
	assert_int_equal(ending_signal(logger), SIGTERM);
	assert_int_equal(ending_signal(backend), SIGTERM);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(
		test_only_the_checkpointer_is_signalled) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
