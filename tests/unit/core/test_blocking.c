/* Running a program, writing a file atomically and waiting, as the programs that may block do. */
#include <errno.h>
#include <glob.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/child.h"
#include "common/core/file.h"
#include "common/core/runfile.h"
#include "tests/unit/lib/scratch.h"

static void test_each_end_of_a_program_is_told(void **state)
{
	static const struct {
		const char *script, *output, *error;
		int64_t timeout_ms;
		enum err_code code;
		int status;
	} rows[] = {
		{ "echo out; echo error >&2", "out\nerror\n", "", 60000, ERR_OK, 0 },
		{ "echo no; exit 3", "no\n", "sh exited with status 3", 60000, ERR_STATE, 3 },
		{ "kill -TERM $$", "", "sh was killed by signal 15", 60000, ERR_STATE, -SIGTERM },
		{ "exec sleep 600", "", "sh did not finish within 0 s", 100, ERR_TIMEOUT,
			-SIGKILL },
		{ "exec sleep 600 >&- 2>&-", "", "sh did not finish within 0 s", 100, ERR_TIMEOUT,
			-SIGKILL },
		/* One timeout covers the output and the exit together. */
		{ "sleep 1.7; exec sleep 1.8 >&- 2>&-", "", "sh did not finish within 2 s", 2000,
			ERR_TIMEOUT, -SIGKILL },
		{ "exec yes", "", "the output of sh is too long, or cannot be read", 60000,
			ERR_LIMIT, -SIGKILL },
	};
	(void)state;
	signal(SIGCHLD, SIG_IGN); /* as a shell with trap '' CHLD passes it on */
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) out = BUF_INIT(100);
		struct err err = ERR_INIT;
		struct child c = { .argv = (const char *[]){ "sh", "-c", rows[i].script, NULL },
			.errors_to_output = true };
		assert_int_equal(child_run(&c, rows[i].timeout_ms, &out, &err), rows[i].code);
		assert_int_equal(c.status, rows[i].status);
		assert_string_equal(buf_str(&out), rows[i].output);
		assert_string_equal(err.text, rows[i].error);
		assert_true(kill(c.pid, 0) < 0 && errno == ESRCH);
	}
}

static void test_a_missing_program_is_an_error_of_the_start(void **state)
{
	struct err err = ERR_INIT;
	struct child c = { .argv = (const char *[]){ "/nonexistent/program", NULL } };
	(void)state;
	assert_int_equal(child_start(&c, &err), ERR_NOTFOUND);
	assert_string_equal(
		err.text, "could not execute /nonexistent/program: No such file or directory");
}

static void assert_only_file(const char *text, mode_t mode)
{
	AUTO(buf) found = BUF_INIT(100);
	struct stat st;
	glob_t names;
	assert_int_equal(runfile_read(base, "file", &found, NULL), ERR_OK);
	assert_string_equal(buf_str(&found), text);
	assert_true(stat(at("file"), &st) == 0 && (st.st_mode & 0777) == mode);
	assert_true(glob(at("*"), 0, NULL, &names) == 0 && names.gl_pathc == 1);
	globfree(&names);
}

static void test_a_failed_write_leaves_the_old_file(void **state)
{
	struct err err = ERR_INIT;
	struct file_options plain = { 0 }, keep = { .no_replace = true, .many_writers = true };
	struct rlimit before, two_bytes;
	(void)state;
	snprintf(base, sizeof(base), "/tmp/test_blocking.XXXXXX");
	assert_non_null(mkdtemp(base));
	assert_int_equal(file_write(at("file"), "first", 5, keep, &err), ERR_OK);
	assert_int_equal(file_write(at("file"), "second", 6, keep, &err), ERR_SYS);
	assert_int_equal(err.sys_errno, EEXIST);
	assert_only_file("first", 0600);

	assert_true(getrlimit(RLIMIT_FSIZE, &before) == 0 && signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
	two_bytes = (struct rlimit){ 2, before.rlim_max };
	assert_int_equal(setrlimit(RLIMIT_FSIZE, &two_bytes), 0);
	enum err_code rc = file_write(at("file"), "second", 6, plain, &err);
	assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
	assert_true(rc == ERR_SYS && err.sys_errno == EFBIG);
	assert_only_file("first", 0600);

	/* What a killed writer has left is neither followed nor kept. */
	assert_int_equal(symlink("elsewhere", at("file.pgregent-new")), 0);
	assert_int_equal(
		file_write(at("file"), "third", 5, (struct file_options){ .mode = 0640 }, &err),
		ERR_OK);
	assert_only_file("third", 0640);
	assert_true(unlink(at("file")) == 0 && rmdir(base) == 0);
}

static void set_flag(struct loop *l, void *flag)
{
	(void)l;
	*(bool *)flag = true;
}

static void test_a_wait_ends_by_its_condition_or_its_bound(void **state)
{
	struct loop loop;
	struct loop_timer timer = { 0 };
	struct wait over = wait_begin(0, 600000), endless = wait_begin(WAIT_FOREVER, 1);
	bool done = false;
	(void)state;
	assert_false(wait_more(&over));
	assert_true(wait_more(&endless));
	loop_init(&loop);
	assert_int_equal(wait_in_loop(&loop, &done, 20, NULL), ERR_TIMEOUT);
	loop_timer_set(&loop, &timer, 1, set_flag, &done);
	assert_int_equal(wait_in_loop(&loop, &done, 60000, NULL), ERR_OK);
	loop_done(&loop);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_end_of_a_program_is_told),
		cmocka_unit_test(test_a_missing_program_is_an_error_of_the_start),
		cmocka_unit_test(test_a_failed_write_leaves_the_old_file),
		cmocka_unit_test(test_a_wait_ends_by_its_condition_or_its_bound),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
