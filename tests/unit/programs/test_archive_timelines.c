/* What pgregent-backup does and says where one timeline of the archive follows another. The test
 * plays pgBackRest. */
#include "tests/unit/lib/backup_rig.h"

#define repo_try	   fake_repo_try
#define repo_run	   fake_repo_run
#define repo_last_segment  fake_last_segment
#define repo_first_missing fake_first_missing
static bool repo_try(
	const struct repo *r, int64_t seconds, const char *const *args, struct buf *out);
static void repo_run(const struct repo *r, int64_t seconds, const char *const *args);
static struct segment repo_last_segment(const struct repo *r, int64_t timeline);
static uint64_t repo_first_missing(
	const struct repo *r, int64_t timeline, uint64_t from, uint64_t to);
#include "worker/programs/backup/stop.c"
#include "worker/programs/backup/timelines.c"

#include "common/core/wait.h"

#define SEGMENT	   UINT64_C(0x1000000)
#define ARCHIVE_MS 500

static struct repo repo = { .j = &job, .db_count = 1, .segment_size = SEGMENT };
static const char *archived[4]; /* for each timeline, a digit for each segment */

/* The archive has the history file when the archiver has reported it as done. */
static bool repo_try(
	const struct repo *r, int64_t seconds, const char *const *args, struct buf *out)
{
	(void)seconds;
	if (files_exist(path_of("%s/pg_wal/archive_status/00000002.history.done", r->j->data.s).s))
		buf_adds(out,
			str_eq(args[0], "repo-ls") ? "00000002.history\n" : "1\t0/3000000\tx\n");
	return true;
}

static void repo_run(const struct repo *r, int64_t seconds, const char *const *args)
{
	(void)r, (void)seconds;
	SAY("%s", args[0]);
}

static struct segment repo_last_segment(const struct repo *r, int64_t timeline)
{
	size_t count = strlen(archived[timeline]);
	(void)r;
	return (struct segment){
		.lsn = count > 0 ? (uint64_t)(archived[timeline][count - 1] - '0') * SEGMENT : 0
	};
}

static uint64_t repo_first_missing(
	const struct repo *r, int64_t timeline, uint64_t from, uint64_t to)
{
	(void)r;
	while (from < to && strchr(archived[timeline], (int)('0' + from / SEGMENT)) != NULL)
		from += SEGMENT;
	return from < to ? from : to;
}

static void archive_own(struct job *j)
{
	(void)j;
	timelines_archive_own(&repo);
}

static void test_a_history_file_is_left_to_the_archiver_that_has_it(void **state)
{
	json_auto_t *request = json_pack("{s:i}", "timeline", 2);
	struct path status = path_of("%s/pg_wal/archive_status/00000002.history", job.data.s);
	(void)state;
	job.request = request;
	tree_set("data/pg_wal/00000002.history=x");
	run(archive_own);
	assert_string_equal(said, "archive-push");

	tree_add("data/pg_wal/archive_status/00000002.history.ready=");
	pid_t archiver = fork();
	if (archiver == 0) {
		wait_sleep(ARCHIVE_MS);
		_exit(rename(path_of("%s.ready", status.s).s, path_of("%s.done", status.s).s));
	}
	run(archive_own);
	assert_int_equal(waitpid(archiver, NULL, 0), archiver);
	assert_string_equal(said, "");
}

/* Timeline 1 ends in segment 6, and timeline 2 in segment 8. Reading has ended before segment 6. */
static void end_before_target(struct job *j)
{
	static struct lineage l;
	struct stop stop;
	(void)j;
	lineage_parse("1\t0/6000100\tx\n2\t0/8000100\tx\n", 3, &l);
	struct search s = { .wal = { .repo = &repo, .lineage = &l, .next = 6 * SEGMENT },
		.target = { .kind = TARGET_IS_TIME } };
	accept_end(&s, &(struct restore){ .timeline = 3 }, repo_last_segment(&repo, 3), &stop);
}

static void test_a_gap_is_named_by_its_own_timeline(void **state)
{
	static const struct {
		const char *first, *second, *wanted;
		bool offers_first;
	} rows[] = {
		{ "12345", "", "lacks the segment 000000020000000000000006", false },
		{ "1234567", "", "lacks the segment 000000020000000000000006", true },
		{ "1234567", "67", "incomplete after 000000010000000000000005", false },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		archived[1] = rows[i].first;
		archived[2] = rows[i].second;
		archived[3] = "89";
		assert_int_equal(run_killed_at(end_before_target, 0), 1);
		if (strstr(said, rows[i].wanted) == NULL)
			assert_string_equal(said, rows[i].wanted);
		assert_int_equal(strstr(said, "--timeline 1") != NULL, rows[i].offers_first);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_history_file_is_left_to_the_archiver_that_has_it),
		cmocka_unit_test(test_a_gap_is_named_by_its_own_timeline),
	};
	return cmocka_run_group_tests(tests, rig_begin, rig_end);
}
