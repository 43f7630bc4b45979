/* common/model/archive_gate: which files the archive takes, and which a standby gets from it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/model/archive_gate.h"

#define SEGMENT_BYTES (16u << 20)
/* Timeline 1 ends in segment 5, and 2 in segment 9. The promotion to 4 has skipped the ID 3. */
#define FILE_OF_4 "1\t0/5000100\tno recovery target specified\n\n2\t0/9000100\tno target\n"
#define KEY_OF_4  "1\t0/5000100\n2\t0/9000100\n3\t0/9000100\n"
/* A restore to segment 3 has begun timeline 3. */
#define FILE_OF_RESTORE "1\t0/5000100\tx\n2\t0/3000100\tbefore\n# pgregent restore\n"

static struct leader_history history_of(int64_t timeline, enum archive_role role, const char *rows)
{
	return (struct leader_history){ .timeline = timeline,
		.role = role,
		.rows = rows,
		.exact = str_eq(rows, FILE_OF_4) || str_eq(rows, FILE_OF_RESTORE),
		.false_from = "" };
}

static void test_push(void **state)
{
	(void)state;
	static const struct {
		const char *what;
		int64_t timeline;
		enum archive_role role;
		const char *rows;
		int64_t wrote;
		const char *name;
		enum push_verdict verdict;
	} rows[] = {
		{ "the leader's WAL", 4, ARCHIVE_LEADS, FILE_OF_4, 4, "00000004000000000000000A",
			PUSH_QUEUE },
		{ "an ancestor's WAL", 4, ARCHIVE_LEADS, FILE_OF_4, 4, "000000020000000000000008",
			PUSH_QUEUE },
		{ "a placeholder", 4, ARCHIVE_LEADS, FILE_OF_4, 4, "00000003.history", PUSH_QUEUE },
		{ "the leader's rest of an ancestor", 4, ARCHIVE_LEADS, FILE_OF_4, 4,
			"000000020000000000000009", PUSH_DROP },
		{ "a leader without its history file", 4, ARCHIVE_LEADS, "", 4,
			"000000020000000000000008", PUSH_QUEUE },
		{ "promoted just now", 4, ARCHIVE_HOLDS_KEY, KEY_OF_4, 0, "00000005.history",
			PUSH_UNDECIDED },
		{ "promoted by hand", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 0, "00000005.history",
			PUSH_REFUSE },
		{ "the last leader, promoted by hand", 4, ARCHIVE_NO_PRIMARY, KEY_OF_4, 4,
			"00000005.history", PUSH_REFUSE },
		{ "single-user mode on the leader's timeline", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4,
			2, "00000004000000000000000A", PUSH_REFUSE },
		{ "single-user mode on an ancestor", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 1,
			"000000020000000000000007", PUSH_REFUSE },
		{ "a former primary's backlog", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 2,
			"000000020000000000000008", PUSH_ALONE },
		{ "its segment with the switch point", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 2,
			"000000020000000000000009", PUSH_REFUSE },
		{ "a timeline that was given up", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 3,
			"000000030000000000000008", PUSH_REFUSE },
		{ "/history is late", 5, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 4,
			"00000004000000000000000A", PUSH_UNDECIDED },
		{ "two primaries on one timeline", 4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4, 4,
			"00000004000000000000000A", PUSH_UNDECIDED },
		{ "the lease has run out", 4, ARCHIVE_NO_PRIMARY, KEY_OF_4, 4,
			"00000004000000000000000A", PUSH_QUEUE },
		{ "no DCS since the agent's start", 0, ARCHIVE_NO_PRIMARY, "", 4,
			"00000004000000000000000A", PUSH_QUEUE },
		{ "the same on a replica", 0, ARCHIVE_NO_PRIMARY, "", 0, "00000004000000000000000A",
			PUSH_REFUSE },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct leader_history h = history_of(rows[i].timeline, rows[i].role, rows[i].rows);
		struct wal_file f = wal_file_parse(rows[i].name, SEGMENT_BYTES);
		enum push_verdict verdict = archive_judge_push(&h, &f, rows[i].wrote, true);
		if (verdict != rows[i].verdict)
			fail_msg("%s: verdict %d", rows[i].what, verdict);
	}
	struct leader_history h = history_of(4, ARCHIVE_ANOTHER_LEADS, KEY_OF_4);
	struct wal_file twin = wal_file_parse("000000020000000000000008", SEGMENT_BYTES);
	assert_int_equal(archive_judge_push(&h, &twin, 2, false), PUSH_REFUSE);
}

static void test_fetch(void **state)
{
	(void)state;
	static const struct {
		int64_t timeline;
		const char *rows, *false_from, *name;
		bool may;
	} rows[] = {
		{ 4, KEY_OF_4, "", "000000010000000000000004", true },
		{ 4, KEY_OF_4, "", "000000010000000000000005", false },
		{ 4, KEY_OF_4, "", "000000020000000000000008", true },
		{ 4, KEY_OF_4, "", "000000030000000000000008", false },
		{ 4, FILE_OF_4, "", "000000030000000000000008", false },
		{ 4, FILE_OF_4, "", "000000040000000100000000", true },
		{ 4, FILE_OF_4, "", "000000050000000000000009", false },
		/* max_timelines_history has cut /history. */
		{ 4, "3\t0/9000100\n", "", "000000010000000000000004", true },
		{ 2, "1\t0/5000000\n", "", "000000010000000000000004", true },
		{ 3, FILE_OF_RESTORE, "", "000000010000000000000002", true },
		{ 3, FILE_OF_RESTORE, "", "000000010000000000000003", false },
		{ 4, FILE_OF_4, "00000004000000000000000B", "00000004000000000000000A", true },
		{ 4, FILE_OF_4, "00000004000000000000000B", "00000004000000000000000B", false },
		{ 4, FILE_OF_4, "000000020000000000000007", "00000004000000000000000B", true },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct leader_history h =
			history_of(rows[i].timeline, ARCHIVE_ANOTHER_LEADS, rows[i].rows);
		struct wal_file f = wal_file_parse(rows[i].name, SEGMENT_BYTES);
		h.false_from = rows[i].false_from;
		if (archive_may_fetch_segment(&h, &f) != rows[i].may)
			fail_msg("row %zu: %s", i, rows[i].name);
	}
}

static void test_agrees(void **state)
{
	(void)state;
	static const struct {
		const char *rows;
		int64_t timeline;
		const char *text;
		bool agrees;
	} rows[] = {
		{ KEY_OF_4, 4, FILE_OF_4, true },
		{ KEY_OF_4, 2, "1\t0/5000100\tx\n", true },
		{ "3\t0/9000000\n", 4, FILE_OF_4, true },
		{ "", 4, FILE_OF_4, true },
		{ "1\t0/5000100\n2\t0/3000100\n", 3, FILE_OF_RESTORE, true },
		/* The same ID, from another promotion. */
		{ KEY_OF_4, 2, "1\t0/5000028\tx\n", false },
		{ KEY_OF_4, 4, "1\t0/5000100\tx\n", false },
		{ KEY_OF_4, 4, "# a placeholder\n", false },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct leader_history h = history_of(4, ARCHIVE_ANOTHER_LEADS, rows[i].rows);
		if (leader_history_agrees(&h, rows[i].timeline, rows[i].text) != rows[i].agrees)
			fail_msg("row %zu", i);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_push),
		cmocka_unit_test(test_fetch), cmocka_unit_test(test_agrees) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
