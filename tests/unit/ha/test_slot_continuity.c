/* worker/ha/slots/slot_continuity: which logical slots may go on. The primary is of system "old",
 * and on timeline 4, which left timeline 1 at LSN 100 and timeline 3 at LSN 200. */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/slots/slot_continuity.h"

static void test_fate(void **state)
{
	static const struct history_row history[] = { { .timeline = 1, .lsn = 100 },
		{ .timeline = 3, .lsn = 200 } };
	static const struct {
		const char *what;
		struct slot_place consumed, missing;
		bool unread, inherited, was_absent;
		uint64_t restart_lsn;
		enum slot_fate fate;
	} rows[] = {
		{ "same timeline", { "old", 4, 900 }, .fate = SLOT_CONTINUES },
		{ "up to the fork, and 1 more", { "old", 3, 201 }, .fate = SLOT_CONTINUES },
		{ "past the fork", { "old", 3, 208 }, .fate = SLOT_DIVERGED },
		{ "past an earlier fork", { "old", 1, 150 }, .fate = SLOT_DIVERGED },
		{ "abandoned timeline", { "old", 2, 50 }, .fate = SLOT_DIVERGED },
		{ "history not read", { "old", 2, 50 }, .unread = true, .fate = SLOT_UNDECIDED },
		{ "position from Patroni", { "old", 0, 900 }, .fate = SLOT_CONTINUES },
		{ "created by a user", { "old", 2, 50 }, { "old", 4, 0 }, .fate = SLOT_CONTINUES },
		{ "missing on another primary", { "old", 2, 50 }, { "old", 3, 0 },
			.fate = SLOT_DIVERGED },
		{ "back from an upgrade", { "new", 1, 50 }, .fate = SLOT_DIVERGED },
		{ "missing on the new version", { "new", 1, 50 }, { "new", 4, 0 },
			.fate = SLOT_DIVERGED },
		{ "from before a demotion", { "old", 3, 200 }, .inherited = true,
			.fate = SLOT_DIVERGED },
		{ "synchronized from the remote primary", .inherited = true,
			.fate = SLOT_DIVERGED },
		{ "created after the promotion", .missing = { "old", 4, 0 }, .inherited = true,
			.fate = SLOT_CONTINUES },
		{ "created again by its consumer", { "old", 3, 150 }, .was_absent = true,
			.restart_lsn = 200, .fate = SLOT_DIVERGED },
		{ "synchronized just before the promotion", { "old", 3, 150 }, .was_absent = true,
			.restart_lsn = 120, .fate = SLOT_CONTINUES },
		{ "a copy that has advanced", { "old", 3, 150 }, .restart_lsn = 250,
			.fate = SLOT_CONTINUES },
		{ "created after the placeholder was dropped", { "old", 3, 150 }, { "old", 4, 0 },
			.was_absent = true, .restart_lsn = 250, .fate = SLOT_CONTINUES },
		{ "carried by pg_upgrade", { "older", 7, 900 }, .fate = SLOT_CONTINUES },
	};
	static const struct cluster c = { .init = "old",
		.pg_upgrade = { .old_system_id = "old", .new_system_id = "new" } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct slot_record r = { .consumed = rows[i].consumed,
			.missing = rows[i].missing,
			.inherited = rows[i].inherited };
		struct slot_primary p = { .c = &c,
			.timeline = 4,
			.history_known = !rows[i].unread,
			.history = history,
			.history_count = ARRAY_LEN(history) };
		enum slot_fate fate = slot_fate(&r, &p, rows[i].restart_lsn, rows[i].was_absent);
		if (fate != rows[i].fate)
			fail_msg("%s: %d", rows[i].what, fate);
	}
	/* An upgrade that was aborted before its initdb has no new system identifier. */
	static const struct cluster aborted = { .init = "old",
		.pg_upgrade = { .old_system_id = "old" } };
	struct slot_record new_slot = { .name = "new" };
	struct slot_primary primary = { .c = &aborted, .timeline = 1, .history_known = true };
	assert_int_equal(slot_fate(&new_slot, &primary, 10, false), SLOT_CONTINUES);
}

static void test_slot_in_new_data(void **state)
{
	(void)state;
	struct cluster c = { .init = "new",
		.pg_upgrade = { .from = 16, .old_system_id = "old", .new_system_id = "new" } };
	struct slot_record r = { .consumed = { "old", 3, 150 } };
	struct slot_primary p = { .c = &c, .timeline = 1, .history_known = true };
	assert_int_equal(slot_fate(&r, &p, 900, false), SLOT_DIVERGED);
	c.pg_upgrade.from = 17;
	assert_int_equal(slot_fate(&r, &p, 900, false), SLOT_CONTINUES);
}

static void test_unwritten_lsn(void **state)
{
	enum { SEGMENT = 1 << 20, FLUSHED = 3 * SEGMENT + 800 };
	static const struct {
		uint64_t confirmed;
		bool unwritten;
	} rows[] = { { 0, false }, { FLUSHED, false }, { FLUSHED + 1, false },
		{ FLUSHED + 8, true }, { 4 * SEGMENT, false }, { 4 * SEGMENT + 1, false },
		{ 4 * SEGMENT + 96, true }, { 5 * SEGMENT, true } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		if (slot_lsn_is_unwritten(rows[i].confirmed, FLUSHED, SEGMENT) != rows[i].unwritten)
			fail_msg("row %u", i);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_fate),
		cmocka_unit_test(test_slot_in_new_data), cmocka_unit_test(test_unwritten_lsn) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
