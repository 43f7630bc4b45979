/* worker/programs/files: the data directory as a whole, removed or set aside, and what a cluster
 * has outside of it. */
#include "tests/unit/lib/files_rig.h"

#define SEGMENT "000000010000000000000001"

/* pg_control as far as its catalog version, and PG_VERSION. */
static void make_version(void)
{
	const struct {
		uint64_t system_id;
		uint32_t control, catalog;
	} head = { 7, 1300, 202209061 };
	make("data/global");
	put("data/PG_VERSION", "15\n");
	FILE *f = fopen(at("data/global/pg_control"), "w");
	assert_non_null(f);
	assert_int_equal(fwrite(&head, sizeof(head), 1, f), 1);
	fclose(f);
}

static void fill_data_dir(void)
{
	make("wal");
	make("ts");
	make("ts/PG_15_202209061");
	make("precious");
	put("precious/keep", "k");
	put("wal/" SEGMENT, "w");
	put("ts/PG_15_202209061/1", "t");
	make_version();
	make("data/base");
	for (int i = 0; i < 500; i++) {
		char name[40];
		snprintf(name, sizeof(name), "data/base/%d", i);
		put(name, "x");
	}
	make("data/pg_tblspc");
	assert_int_equal(symlink(at("wal"), at("data/pg_wal")), 0);
	assert_int_equal(symlink(at("ts"), at("data/pg_tblspc/16385")), 0);
	/* A link that PostgreSQL does not make is removed, never followed; nor is one to a parent
	 * of ours. */
	assert_int_equal(symlink(at("precious"), at("data/link")), 0);
	assert_int_equal(symlink("/", at("data/pg_tblspc/1")), 0);
}

static void test_remove(void **state)
{
	(void)state;
	fill_data_dir();
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_int_equal(out.value, 0);
	assert_false(there("data"));
	assert_false(there("wal"));
	/* The location is not PostgreSQL's. */
	assert_true(there("ts"));
	assert_false(there("ts/PG_15_202209061"));
	assert_content("precious/keep", "k");
	/* Nothing there: nothing to do. */
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
}

static unsigned progress_calls;

static void count_progress(void)
{
	progress_calls++;
}

static void test_hundreds_of_tablespaces(void **state)
{
	enum { COUNT = 300 };
	static const uint32_t steps[] = { FILES_REWIND_END, FILES_REMOVE_DATA_DIR };
	char location[40], name[80];
	(void)state;
	fill_data_dir();
	for (int i = 0; i < COUNT; i++) {
		snprintf(location, sizeof(location), "ts%d", i);
		make(location);
		snprintf(name, sizeof(name), "%s/PG_15_202209061", location);
		make(name);
		snprintf(name, sizeof(name), "data/pg_tblspc/%d", 20000 + i);
		assert_int_equal(symlink(at(location), at(name)), 0);
	}
	fs_observe_progress(count_progress);
	for (unsigned i = 0; i < ARRAY_LEN(steps); i++) {
		progress_calls = 0;
		assert_int_equal(request(REQ(.op = steps[i]), NULL, NULL), ERR_OK);
		assert_true(progress_calls >= COUNT);
	}
	fs_observe_progress(NULL);
	for (int i = 0; i < COUNT; i++) {
		snprintf(name, sizeof(name), "ts%d/PG_15_202209061", i);
		assert_false(there(name));
	}
}

/* What others keep in the same places: an older cluster's tablespace, a mount point's directory,
 * notes. */
static void test_remove_spares_others(void **state)
{
	(void)state;
	fill_data_dir();
	make("ts/PG_14_202107181");
	put("ts/PG_14_202107181/keep", "14");
	put("ts/README", "r");
	put("wal/notes", "n");
	make("wal/archive_status");
	put("wal/00000002.history", "h");
	put("wal/" SEGMENT ".00000028.backup", "b");
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_int_equal(out.value, 0);
	assert_false(there("data"));
	assert_content("ts/PG_14_202107181/keep", "14");
	assert_content("ts/README", "r");
	assert_false(there("ts/PG_15_202209061"));
	assert_content("wal/notes", "n");
	assert_int_equal(unlink(at("wal/notes")), 0);
	assert_int_equal(rmdir(at("wal")), 0); /* nothing else was left */
}

/* Without a version nobody knows which directory in a location is this cluster's. */
static void test_remove_unknown_version(void **state)
{
	(void)state;
	fill_data_dir();
	assert_int_equal(unlink(at("data/PG_VERSION")), 0);
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_false(there("data"));
	assert_content("ts/PG_15_202209061/1", "t");
}

/* The first segment of cluster 7. */
static void put_wal(const char *name)
{
	uint16_t head[16] = { 0xD110, 2 };
	uint64_t system_id = 7;
	memcpy(head + 12, &system_id, sizeof(system_id));
	FILE *f = fopen(at(name), "w");
	assert_non_null(f);
	assert_int_equal(fwrite(head, sizeof(head), 1, f), 1);
	fclose(f);
}

static void assert_places(const char *tail, const char *letters)
{
	assert_int_equal(request(REQ(.op = FILES_COPY_PLACES), tail, NULL), ERR_OK);
	assert_string_equal(buf_str(&out.data), letters);
}

/* Before a copy: what an earlier one left. */
static void test_leftovers(void **state)
{
	(void)state;
	char tail[2000];
	make("wal");
	make("ts");
	make("old");
	make("old/PG_14_202107181");
	make("taken");
	make("taken/PG_15_202209061");
	put("taken/PG_15_202209061/1", "t");
	snprintf(tail, sizeof(tail), "%s/wal|PG_15_202209061|%s/ts|%s/old|%s/taken|%s/new", base,
		base, base, base, base);
	assert_places(tail, "==+!=");
	/* A copy that fails fills them; the one that was taken before is not ours. */
	put_wal("wal/" SEGMENT);
	put("wal/notes", "n");
	make("ts/PG_15_202209061");
	put("ts/PG_15_202209061/1", "t");
	make("old/pgregent.copy");
	make("old/pgregent.copy/PG_15_202209061");
	/* They are remembered by a copy that does not know the tablespaces, too. */
	assert_places("|", "?");
	/* Another cluster's WAL is refused, and nothing is touched then. */
	snprintf(tail, sizeof(tail), "8|%s/wal|PG_15_202209061|%s/ts", base, base);
	assert_int_equal(request(REQ(.op = FILES_CLEAR_LEFTOVERS), tail, NULL), ERR_STATE);
	assert_non_null(strstr(err.text, "another cluster"));
	assert_true(there("ts/PG_15_202209061/1"));
	snprintf(tail, sizeof(tail), "7|%s/wal|PG_15_202209061|%s/ts|%s/old|%s/taken|%s/new", base,
		base, base, base, base);
	assert_int_equal(request(REQ(.op = FILES_CLEAR_LEFTOVERS), tail, NULL), ERR_OK);
	assert_int_equal(out.value, 3);
	assert_false(there("wal/" SEGMENT));
	assert_content("wal/notes", "n");
	assert_true(there("ts"));
	assert_false(there("ts/PG_15_202209061"));
	assert_false(there("old/pgregent.copy"));
	assert_true(there("old/PG_14_202107181"));
	assert_content("taken/PG_15_202209061/1", "t");
	/* A cluster that is there has nothing left over. */
	put("data/PG_VERSION", "15");
	assert_int_equal(request(REQ(.op = FILES_CLEAR_LEFTOVERS), tail, NULL), ERR_STATE);
}

/* After a copy that succeeded they belong to a cluster, whose data directory looks empty while its
 * disk is not mounted. */
static void test_leftovers_of_a_cluster(void **state)
{
	(void)state;
	char places[2000], tail[2000];
	make("wal");
	make("ts");
	snprintf(places, sizeof(places), "%s/wal|PG_15_202209061|%s/ts", base, base);
	snprintf(tail, sizeof(tail), "7|%s", places);
	assert_places(places, "==");
	put_wal("wal/" SEGMENT);
	make("ts/PG_15_202209061");
	put("ts/PG_15_202209061/1", "t");
	assert_int_equal(request(REQ(.op = FILES_SETTLE_COPY), NULL, NULL), ERR_OK);
	for (int i = 0; i < 2; i++) {
		assert_int_equal(request(REQ(.op = FILES_CLEAR_LEFTOVERS), tail, NULL), ERR_OK);
		assert_int_equal(out.value, 0);
		assert_true(there("wal/" SEGMENT));
		assert_content("ts/PG_15_202209061/1", "t");
		assert_places(places, "!!");
	}
}

/* A WAL directory where others have files, such as a mount point: a copy has one below it. */
static void test_wal_beside_others(void **state)
{
	(void)state;
	char places[1000], tail[1000];
	make("wal");
	make("wal/lost+found");
	snprintf(places, sizeof(places), "%s/wal|", base);
	snprintf(tail, sizeof(tail), "7|%s/wal|", base);
	assert_places(places, "+");
	make("wal/pg_wal");
	put_wal("wal/pg_wal/" SEGMENT);
	assert_places(places, "!");
	assert_int_equal(request(REQ(.op = FILES_CLEAR_LEFTOVERS), tail, NULL), ERR_OK);
	assert_int_equal(out.value, 1);
	assert_true(there("wal/lost+found"));
	assert_places(places, "+");
}

/* Where the WAL was, over a removal and copies that fail, until one succeeds. */
static void test_wal_link(void **state)
{
	(void)state;
	make("wal");
	make("data/global");
	assert_int_equal(symlink(at("wal"), at("data/pg_wal")), 0);
	for (int i = 0; i < 2; i++) {
		assert_int_equal(request(REQ(.op = FILES_WAL_LINK), NULL, NULL), ERR_OK);
		assert_string_equal(buf_str(&out.data), at("wal"));
		assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	}
	make("data");
	make("data/pg_wal");
	assert_int_equal(request(REQ(.op = FILES_SETTLE_COPY), NULL, NULL), ERR_OK);
	assert_int_equal(request(REQ(.op = FILES_WAL_LINK), NULL, NULL), ERR_OK);
	assert_int_equal(out.data.len, 0);
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_int_equal(request(REQ(.op = FILES_WAL_LINK), NULL, NULL), ERR_OK);
	assert_int_equal(out.data.len, 0);
}

/* Copied beside the files of others: afterwards it lies where it belongs, also after a second try.
 */
static void test_settle(void **state)
{
	(void)state;
	make("ts");
	put("ts/README", "r");
	make("ts/pgregent.copy");
	make("ts/pgregent.copy/PG_15_202209061");
	put("ts/pgregent.copy/PG_15_202209061/1", "t");
	make("data/pg_tblspc");
	assert_int_equal(symlink(at("ts/pgregent.copy"), at("data/pg_tblspc/1")), 0);
	assert_int_equal(request(REQ(.op = FILES_SETTLE_COPY), NULL, NULL), ERR_OK);
	assert_int_equal(out.value, 1);
	assert_content("data/pg_tblspc/1/PG_15_202209061/1", "t");
	assert_content("ts/PG_15_202209061/1", "t");
	assert_content("data/pg_tblspc/1/README", "r");
	assert_false(there("ts/pgregent.copy"));
	assert_int_equal(request(REQ(.op = FILES_SETTLE_COPY), NULL, NULL), ERR_OK);
	assert_int_equal(out.value, 0);
}

/* An interrupted rewind is ended by whatever the worker does next with the data directory. */
static void test_rewind_hides_kept_copies(void **state)
{
	(void)state;
	static const uint32_t ends[] = { FILES_REWIND_END, FILES_MARK, FILES_WAL_LINK };
	fill_data_dir();
	assert_int_equal(unlink(at("data/pg_tblspc/1")), 0);
	make("data/inside");
	make("data/inside/PG_14_1");
	make("data/inside/PG_15_202209061");
	assert_int_equal(symlink("../inside", at("data/pg_tblspc/2")), 0);
	make("ts/PG_14_1");
	put("wal/pgregent.before-1", "kept");
	for (unsigned i = 0; i < ARRAY_LEN(ends); i++) {
		assert_int_equal(request(REQ(.op = FILES_REWIND_BEGIN), NULL, NULL), ERR_OK);
		/* The agent was killed before it had moved this file. */
		assert_int_equal(rename(at("data/pg_wal/" SEGMENT), at("wal/" SEGMENT)), 0);
		assert_int_equal(request(REQ(.op = FILES_REWIND_BEGIN), NULL, NULL), ERR_OK);
		assert_content("data/pg_wal/" SEGMENT, "w");
		assert_content("data/pg_tblspc/16385/PG_15_202209061/1", "t");
		assert_false(there("data/pg_tblspc/16385/PG_14_1"));
		assert_false(there("data/pg_wal/pgregent.before-1"));
		assert_false(there("data/inside/PG_14_1"));
		assert_true(there("data/inside/PG_15_202209061"));
		if (ends[i] == FILES_REWIND_END)
			put("data/pg_wal/pgregent.before-1", "of the source");
		assert_int_equal(request(REQ(.op = ends[i]), NULL, NULL), ERR_OK);
		assert_content("data/pg_wal/pgregent.before-1", "kept");
		assert_content("wal/" SEGMENT, "w");
		assert_content("ts/PG_15_202209061/1", "t");
		assert_true(there("data/pg_tblspc/16385/PG_14_1"));
		assert_false(there("wal/pgregent.rewind-wal") || there("ts/pgregent.rewind"));
	}
}

static void test_set_aside(void **state)
{
	(void)state;
	fill_data_dir();
	put("ts/README", "r");
	make("data.failed");
	put("data.failed/older", "");
	assert_int_equal(request(REQ(.op = FILES_RENAME_FAILED), NULL, NULL), ERR_OK);
	assert_false(there("data"));
	assert_true(there("data.failed/base/499"));
	assert_false(there("data.failed/older"));
	assert_true(there("wal.failed/" SEGMENT));
	assert_content("ts/README", "r");
	/* The copy set aside is whole: its links lead to what was renamed with it. */
	assert_content("data.failed/pg_wal/" SEGMENT, "w");
	assert_content("data.failed/pg_tblspc/16385/PG_15_202209061/1", "t");
}

/* Files of others that went with a WAL directory outlive the next one that is set aside. */
static void test_set_aside_spares_others(void **state)
{
	(void)state;
	for (int i = 0; i < 3; i++) {
		make("wal");
		put("wal/" SEGMENT, i == 0 ? "0" : i == 1 ? "1" : "2");
		if (i == 0)
			put("wal/notes", "n");
		if (i > 0)
			make("data");
		assert_int_equal(symlink(at("wal"), at("data/pg_wal")), 0);
		assert_int_equal(request(REQ(.op = FILES_RENAME_FAILED), NULL, NULL), ERR_OK);
		assert_false(there("wal"));
		assert_content("wal.failed/notes", "n");
	}
	assert_false(there("wal.failed/" SEGMENT));
	assert_content("wal.failed.1/" SEGMENT, "2");
	assert_content("data.failed/pg_wal/" SEGMENT, "2");
	assert_false(there("wal.failed.2"));
}

/* A symbolic link as data directory: what is in it goes, the link stays for the next clone. */
static void test_remove_linked(void **state)
{
	(void)state;
	assert_int_equal(rmdir(at("data")), 0);
	make("real");
	put("real/PG_VERSION", "15");
	assert_int_equal(symlink(at("real"), at("data")), 0);
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_true(there("data"));
	assert_true(there("real"));
	assert_false(there("real/PG_VERSION"));
}

/* Something with the pid of postmaster.pid has its working directory here: no removal, no renaming.
 */
static void test_in_use(void **state)
{
	(void)state;
	char cwd[512], pid[64];
	assert_non_null(getcwd(cwd, sizeof(cwd)));
	assert_int_equal(chdir(at("data")), 0);
	snprintf(pid, sizeof(pid), "%d\n%s\n1\n5432\n", getpid(), at("data"));
	put("data/postmaster.pid", pid);
	assert_int_equal(datadir_user(at("data")), getpid());
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_STATE);
	assert_int_equal(ops_answer_code(ERR_STATE), ANSWER_REFUSED);
	assert_int_equal(request(REQ(.op = FILES_RENAME_FAILED), NULL, NULL), ERR_STATE);
	assert_int_equal(chdir(cwd), 0);
	assert_true(there("data/postmaster.pid"));
	assert_int_equal(request(REQ(.op = FILES_REMOVE_DATA_DIR), NULL, NULL), ERR_OK);
	assert_false(there("data"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(test_remove),
		CASE(test_hundreds_of_tablespaces),
		CASE(test_remove_spares_others),
		CASE(test_remove_unknown_version),
		CASE(test_leftovers),
		CASE(test_leftovers_of_a_cluster),
		CASE(test_wal_beside_others),
		CASE(test_wal_link),
		CASE(test_settle),
		CASE(test_rewind_hides_kept_copies),
		CASE(test_set_aside),
		CASE(test_set_aside_spares_others),
		CASE(test_remove_linked),
		CASE(test_in_use),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
