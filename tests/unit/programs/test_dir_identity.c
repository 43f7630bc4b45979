/* worker/programs/files: nothing is removed from a directory that has taken the path of the one
 * that was examined or filled. */
#include "tests/unit/lib/files_rig.h"

#include "common/core/wait.h"
#include "worker/programs/files/dir_identity.h"
#include "worker/programs/files/mounts.h"

#define MARK(mark, token) REQ(.op = FILES_MARK, .arg = (mark), .max_bytes = (token))
#define GUARDED(what)	  REQ(.op = (what), .max_bytes = FILES_DIR_DISPOSABLE)

static int64_t change_time_ns(const char *name)
{
	struct stat st;
	assert_int_equal(stat(at(name), &st), 0);
	return st.st_ctim.tv_sec * 1000000000LL + st.st_ctim.tv_nsec;
}

/* The file system's clock has ticks of some milliseconds, so this waits for the next one. */
static void make_older_dir(const char *name, const char *file)
{
	make(name);
	put(file, "intact");
	struct wait w = wait_begin(10000, 1);
	do {
		assert_true(wait_more(&w));
		assert_int_equal(chmod(at("."), 0700), 0);
	} while (change_time_ns(".") / 1000 <= change_time_ns(name) / 1000);
}

static void move(const char *from, const char *to)
{
	AUTO_FREE char *path = strdup(at(from));
	assert_int_equal(rename(path, at(to)), 0);
}

static enum pg_mark probe(void)
{
	struct pg_files files;
	assert_int_equal(request(REQ(.op = FILES_PROBE), NULL, NULL), ERR_OK);
	memcpy(&files, out.data.data, sizeof(files));
	return files.mark;
}

static void test_a_mark_does_not_pass_to_other_data(void **state)
{
	(void)state;
	static const enum pg_mark marks[] = { PG_MARK_REPLACING, PG_MARK_COPYING, PG_MARK_BOOTSTRAP,
		PG_MARK_ROLES };
	make_older_dir("intact", "intact/table");
	for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
		assert_int_equal(request(MARK(marks[i], FILES_DIR_DISPOSABLE), NULL, NULL), ERR_OK);
		move("intact", "data");
		assert_int_equal(request(GUARDED(FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_STATE);
		assert_int_equal(request(GUARDED(FILES_RENAME_FAILED), NULL, NULL), ERR_STATE);
		assert_int_equal(
			request(MARK(marks[i], FILES_DIR_DISPOSABLE), NULL, NULL), ERR_STATE);
		assert_int_equal(probe(), PG_MARK_NONE);
		assert_content("data/table", "intact");
		move("data", "intact");
	}
}

static void test_what_a_script_creates_after_the_mark_is_removed(void **state)
{
	(void)state;
	assert_int_equal(request(MARK(PG_MARK_COPYING, FILES_DIR_DISPOSABLE), NULL, NULL), ERR_OK);
	assert_int_equal(rmdir(at("data")), 0);
	make("data");
	put("data/half", "h");
	assert_int_equal(probe(), PG_MARK_COPYING);
	assert_int_equal(request(GUARDED(FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_false(there("data"));
}

static void test_evidence_is_about_one_directory(void **state)
{
	(void)state;
	make_older_dir("intact", "intact/table");
	put("data/table", "broken");
	probe();
	int64_t examined = out.value;
	move("data", "broken");
	move("intact", "data");
	assert_int_equal(request(MARK(PG_MARK_REPLACING, examined), NULL, NULL), ERR_STATE);
	assert_int_equal(request(MARK(PG_MARK_REWIND, examined), NULL, NULL), ERR_STATE);
	move("data", "intact");
	move("broken", "data");
	assert_int_equal(request(MARK(PG_MARK_REPLACING, examined), NULL, NULL), ERR_OK);
	assert_int_equal(request(GUARDED(FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_false(there("data"));
}

static void test_a_tablespace_that_returns_is_no_leftover(void **state)
{
	(void)state;
	char tail[1000];
	make("intact");
	make_older_dir("intact/PG_15_1", "intact/PG_15_1/table");
	make("space");
	snprintf(tail, sizeof(tail), "|PG_15_1|%s/space|%s/new/space", base, base);
	for (int attempt = 0; attempt < 2; attempt++)
		assert_int_equal(request(REQ(.op = FILES_COPY_PLACES), tail, NULL), ERR_OK);
	move("intact", "space");
	make("new");
	make("new/space");
	make("new/space/PG_15_1");
	snprintf(tail, sizeof(tail), "7||PG_15_1|%s/space|%s/new/space", base, base);
	assert_int_equal(request(REQ(.op = FILES_CLEAR_LEFTOVERS), tail, NULL), ERR_OK);
	assert_content("space/PG_15_1/table", "intact");
	assert_false(there("new/space/PG_15_1"));
}

static void test_fstab(void **state)
{
	(void)state;
	static const struct {
		const char *listed, *path;
		enum err_code result;
	} rows[] = {
		{ "mnt", "mnt/pg/data", ERR_STATE },
		{ "mnt/", "mnt", ERR_STATE },
		{ "mnt", "link/data", ERR_STATE },
		{ "mn", "mnt/pg/data", ERR_OK },
		{ "mnt/pg/data/below", "mnt/pg/data", ERR_OK },
	};
	char text[1000], fstab[1000];
	make("mnt");
	assert_int_equal(symlink("mnt/missing", at("link")), 0);
	snprintf(fstab, sizeof(fstab), "%s", at("fstab"));
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		snprintf(text, sizeof(text),
			"/dev/a / ext4 defaults 0 1\nproc /proc proc defaults 0 0\n"
			"#/dev/b %s/mnt xfs defaults 0 2\n/dev/c %s/%s xfs nofail 0 2\n",
			base, base, rows[i].listed);
		put("fstab", text);
		assert_int_equal(mounts_check(fstab, at(rows[i].path), &err), rows[i].result);
	}
	assert_int_equal(mounts_check(fstab, "/proc/sys", &err), ERR_OK);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_a_mark_does_not_pass_to_other_data),
		CASE(test_what_a_script_creates_after_the_mark_is_removed),
		CASE(test_evidence_is_about_one_directory),
		CASE(test_a_tablespace_that_returns_is_no_leftover),
		CASE(test_fstab),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
