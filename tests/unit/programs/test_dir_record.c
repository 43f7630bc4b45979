/* worker/programs/files: in each layout the marker of the data directory outlasts a reboot, which
 * empties the runtime directory. */
#include <pwd.h>
#include <sys/syscall.h>
#include <sys/xattr.h>

#include "tests/unit/lib/files_rig.h"

#define NOBODY 65534

static bool no_attributes, was_root;
static int read_error;
static char home[128];

/* These three replace the C library's functions. */
int fsetxattr(int fd, const char *name, const void *value, size_t size, int flags)
{
	errno = ENOTSUP;
	return no_attributes ? -1 : (int)syscall(SYS_fsetxattr, fd, name, value, size, flags);
}

ssize_t getxattr(const char *path, const char *name, void *value, size_t size)
{
	errno = read_error != 0 ? read_error : ENOTSUP;
	return no_attributes || read_error != 0 ? -1
						: syscall(SYS_getxattr, path, name, value, size);
}

struct passwd *getpwuid(uid_t uid)
{
	static struct passwd user = { .pw_dir = home };
	user.pw_uid = uid;
	return &user;
}

static void use(const char *data_dir, const char *runtime_dir)
{
	assert_true(str_copy(ops.fs.data_dir, LIMIT_PATH, at(data_dir)));
	assert_true(str_copy(ops.fs.runtime_dir, LIMIT_PATH, at(runtime_dir)));
	assert_true(mkdir(at(runtime_dir), 0700) == 0 || errno == EEXIST);
}

/* The agent's user may write srv/pg, and not srv. */
static int locked_parent(void **state)
{
	if ((was_root = geteuid() == 0))
		assert_int_equal(seteuid(NOBODY), 0);
	setup(state);
	make("home");
	make("srv");
	make("srv/pg");
	assert_int_equal(chmod(at("srv"), 0555), 0);
	assert_true(str_copy(home, sizeof(home), at("home")));
	use("srv/pg", "main.n1");
	no_attributes = false;
	read_error = 0;
	return 0;
}

static int unlock(void **state)
{
	assert_int_equal(chmod(at("srv"), 0700), 0);
	teardown(state);
	return was_root ? seteuid(0) : 0;
}

static void reboot_machine(void)
{
	assert_int_equal(request(REQ(.op = FILES_CLEAR_DIR), ops.fs.runtime_dir, NULL), ERR_OK);
}

static void mark(enum pg_mark m)
{
	assert_int_equal(request(REQ(.op = FILES_MARK, .arg = m), NULL, NULL), ERR_OK);
}

static struct pg_files probed(void)
{
	struct pg_files f;
	assert_int_equal(request(REQ(.op = FILES_PROBE), NULL, NULL), ERR_OK);
	memcpy(&f, out.data.data, sizeof(f));
	return f;
}

static void assert_marks_outlast_a_reboot(void)
{
	for (int m = PG_MARK_COUNT - 1; m >= PG_MARK_NONE; m--) {
		mark((enum pg_mark)m);
		reboot_machine();
		assert_int_equal(probed().mark, m);
		assert_true(probed().dir_empty);
		assert_false(probed().mark_is_volatile);
	}
}

static void test_parent_of_another_user(void **state)
{
	(void)state;
	assert_marks_outlast_a_reboot();
	mark(PG_MARK_REPLACING);
	put("srv/pg/PG_VERSION", "15\n");
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_int_equal(probed().mark, PG_MARK_REPLACING);
}

static void test_missing_parent(void **state)
{
	(void)state;
	use("data/15/main", "main.n1");
	assert_marks_outlast_a_reboot();
}

static void test_no_extended_attributes(void **state)
{
	(void)state;
	no_attributes = true;
	assert_marks_outlast_a_reboot();
	/* Neither another member with this home directory nor another data directory is marked. */
	mark(PG_MARK_COPYING);
	use("srv/pg", "main.n2");
	assert_int_equal(probed().mark, PG_MARK_NONE);
	use("data", "main.n1");
	assert_int_equal(probed().mark, PG_MARK_NONE);
}

static void test_no_durable_place(void **state)
{
	(void)state;
	no_attributes = true;
	assert_true(str_copy(home, sizeof(home), at("srv")));
	assert_true(probed().mark_is_volatile);
	mark(PG_MARK_COPYING);
	assert_int_equal(probed().mark, PG_MARK_COPYING);
	ops.fs.runtime_dir[0] = '\0';
	assert_int_equal(request(REQ(.op = FILES_MARK, .arg = PG_MARK_ROLES), NULL, NULL), ERR_SYS);
	assert_non_null(strstr(err.text, "srv/pg.unfinished-dir: Permission denied"));
}

static void test_unreadable_marker_is_not_absent(void **state)
{
	(void)state;
	mark(PG_MARK_COPYING);
	read_error = EIO;
	assert_int_equal(request(REQ(.op = FILES_PROBE), NULL, NULL), ERR_SYS);
}

static void test_markers_of_release_0_3(void **state)
{
	(void)state;
	put("main.n1/unfinished", "copying\n");
	assert_int_equal(probed().mark, PG_MARK_COPYING);
	mark(PG_MARK_NONE);
	assert_int_equal(probed().mark, PG_MARK_NONE);
	/* The parent was writable when this one was written. */
	assert_int_equal(chmod(at("srv"), 0700), 0);
	put("srv/pg.unfinished", "rewind\n");
	assert_int_equal(chmod(at("srv"), 0555), 0);
	assert_int_equal(probed().mark, PG_MARK_REWIND);
	assert_marks_outlast_a_reboot();
}

static void test_wal_directory_is_remembered(void **state)
{
	(void)state;
	make("wal");
	assert_int_equal(symlink(at("wal"), at("srv/pg/pg_wal")), 0);
	assert_int_equal(request(REQ(.op = FILES_WAL_LINK), NULL, NULL), ERR_OK);
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	reboot_machine();
	assert_int_equal(request(REQ(.op = FILES_WAL_LINK), NULL, NULL), ERR_OK);
	assert_string_equal(buf_str(&out.data), at("wal"));
}

static void test_directory_that_cannot_be_renamed(void **state)
{
	(void)state;
	static const struct {
		enum pg_mark mark;
		bool started, recovers, emptied;
	} rows[] = {
		{ PG_MARK_BOOTSTRAP, false, false, true },
		{ PG_MARK_ROLES, true, true, true },
		{ PG_MARK_BOOTSTRAP, true, false, false },
		{ PG_MARK_REPLACING, false, false, false },
		{ PG_MARK_NONE, false, false, false },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		assert_int_equal(request(REQ(.op = FILES_CLEAR_DIR), "", NULL), ERR_OK);
		mark(rows[i].mark);
		put("srv/pg/PG_VERSION", "15\n");
		if (rows[i].started)
			put("srv/pg/postmaster.opts", "");
		if (rows[i].recovers)
			put("srv/pg/recovery.signal", "");
		assert_int_equal(request(REQ(.op = FILES_RENAME_FAILED), NULL, NULL),
			rows[i].emptied ? ERR_OK : ERR_SYS);
		assert_int_equal(there("srv/pg/PG_VERSION"), !rows[i].emptied);
	}
}

#define LOCKED(f) cmocka_unit_test_setup_teardown(f, locked_parent, unlock)

int main(void)
{
	const struct CMUnitTest tests[] = {
		LOCKED(test_parent_of_another_user),
		LOCKED(test_missing_parent),
		LOCKED(test_no_extended_attributes),
		LOCKED(test_no_durable_place),
		LOCKED(test_unreadable_marker_is_not_absent),
		LOCKED(test_markers_of_release_0_3),
		LOCKED(test_wal_directory_is_remembered),
		LOCKED(test_directory_that_cannot_be_renamed),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
