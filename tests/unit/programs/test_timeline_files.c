/* worker/programs/files/timelines: which number PostgreSQL takes after a promotion, and that a
 * start finds nothing that would stop it. */
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/core/str.h"
#include "tests/unit/lib/scratch.h"
#include "worker/programs/files/pgdir.h"
#include "worker/programs/files/timelines.h"

static struct fs fs;
static struct err err;
static int64_t count;

static void put(const char *name, const char *text)
{
	FILE *f = fopen(at(name), "w");
	assert_non_null(f);
	fputs(text, f);
	fclose(f);
}

/* As PostgreSQL looks for it. */
static unsigned next_number(unsigned own)
{
	char name[64];
	do
		snprintf(name, sizeof(name), "data/pg_wal/%08X.history", ++own);
	while (access(at(name), F_OK) == 0);
	return own;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)st;
	(void)type;
	(void)ftw;
	return remove(path);
}

static int setup(void **state)
{
	(void)state;
	snprintf(base, sizeof(base), "/tmp/pgregent-timelines-XXXXXX");
	return mkdtemp(base) == NULL;
}

static int teardown(void **state)
{
	(void)state;
	return nftw(base, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static void begin(void)
{
	fs = (struct fs){ .umask = 077 };
	assert_true(str_copy(fs.data_dir, sizeof(fs.data_dir), at("data")));
	assert_int_equal(mkdir(at("data"), 0700), 0);
	assert_int_equal(mkdir(at("data/pg_wal"), 0700), 0);
}

static void test_hold_and_drop(void **state)
{
	(void)state;
	begin();
	put("data/pg_wal/00000004.history", "1\t0/3000148\tno recovery target specified\n");
	/* 2 and 3 were taken by others, 4 is in a file of PostgreSQL's, 5 is taken by others again.
	 */
	assert_int_equal(timelines_hold(&fs, 1, 5, &count, &err), ERR_OK);
	assert_int_equal(count, 3);
	assert_int_equal(next_number(1), 6);
	/* No recovery finds a way through them. */
	AUTO(buf) rows = BUF_INIT(1 << 20);
	assert_int_equal(pgdir_history(&fs, 2, &rows, &count, &err), ERR_OK);
	assert_int_equal(rows.len, 0);
	/* The promotion never came: the last one goes, past which nothing leads. */
	assert_int_equal(timelines_drop(&fs, 1, false, &count, &err), ERR_OK);
	assert_int_equal(count, 1);
	assert_int_equal(next_number(1), 5);
	assert_int_equal(timelines_drop(&fs, 4, false, &count, &err), ERR_OK);
	assert_int_equal(count, 0);
	assert_int_equal(next_number(1), 5);
}

static void test_own_files(void **state)
{
	(void)state;
	begin();
	/* What is in the directory counts without anybody's word, unless no promotion led there. */
	put("data/pg_wal/00000003.history", "1\t0/3000148\tx\n");
	put("data/pg_wal/FFFFFFF0.history", "");
	put("data/pg_wal/0000000A.history.bak", "");
	assert_int_equal(timelines_hold(&fs, 1, 0, &count, &err), ERR_OK);
	assert_int_equal(count, 1);
	assert_int_equal(next_number(1), 4);
	assert_int_equal(timelines_hold(&fs, 3, 3, &count, &err), ERR_OK);
	assert_int_equal(count, 0);
	assert_int_equal(timelines_hold(&fs, 1, 20000, &count, &err), ERR_LIMIT);
	assert_int_equal(timelines_hold(&fs, 0, 3, &count, &err), ERR_INVAL);
	assert_int_equal(timelines_drop(&fs, 0, false, &count, &err), ERR_OK);
}

static void test_restore_of_the_remote_primary(void **state)
{
	(void)state;
	begin();
	put("data/pg_wal/00000002.history", "1\t0/3000148\tx\n");
	put("data/pg_wal/00000003.history", "1\t0/2000148\tx\n# pgregent restore time_us=1\n");
	put("data/pg_wal/000000030000000000000002", "");
	assert_int_equal(timelines_drop(&fs, 1, true, &count, &err), ERR_OK);
	assert_int_equal(count, 0);
	assert_int_equal(unlink(at("data/pg_wal/000000030000000000000002")), 0);
	assert_int_equal(timelines_drop(&fs, 1, false, &count, &err), ERR_OK);
	assert_int_equal(count, 0);
	assert_int_equal(timelines_drop(&fs, 1, true, &count, &err), ERR_OK);
	assert_int_equal(next_number(1), 3);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_hold_and_drop, setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_restore_of_the_remote_primary, setup, teardown),
		cmocka_unit_test_setup_teardown(test_own_files, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
