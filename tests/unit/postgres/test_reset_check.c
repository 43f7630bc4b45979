/* How the finding that the leader has lost WAL outlasts files that cannot be written or read. */
#include <errno.h>

#include "tests/unit/lib/seq_rig.h"
#include "worker/postgres/operations/wal/reset_check.h"

#define REDO_LSN 0x1000000
#define LOST_LSN 0x3000001
#define KEPT	 "n0 has lost WAL of its own"

// clang-format off
#define NO_FILE       { .op = FILES_READ, .words = RESET_FILE, .sys_errno = ENOENT }
#define NO_RECORD     { .op = FILES_RESET_RECORD }
#define WRITE(error)  { .op = FILES_WRITE_ATOMIC, .words = RESET_FILE, .holds = "0/3000001", .sys_errno = (error) }
#define RECORD(error) { .op = FILES_SET_RESET_RECORD, .words = "0/3000001", .sys_errno = (error) }
#define TEXT(text)    .tail = (text), .tail_len = sizeof(text) - 1
// clang-format on

static struct seq_reset_check check;

static struct co *new_check(uint64_t lost_lsn)
{
	static const struct pg_target leader = { .kind = TARGET_MEMBER, .name = "n0" };
	r.at = 0;
	r.ended = false;
	check = (struct seq_reset_check){
		.p = &r.pg, .leader = &leader, .redo_lsn = REDO_LSN, .lost_lsn = lost_lsn
	};
	return &check.co;
}

static const struct step nothing_stored[] = { NO_FILE, NO_RECORD };
static const struct step file_written[] = { NO_FILE, NO_RECORD, WRITE(0) };

static void test_a_record_replaces_the_file(void **state)
{
	(void)state;
	const struct step first[] = { NO_FILE, NO_RECORD, WRITE(ENOSPC), RECORD(0) };
	const struct step second[] = { NO_FILE, { .op = FILES_RESET_RECORD, TEXT("0/3000001") } };
	PLAY(new_check(LOST_LSN), seq_reset_check_step, first, false, KEPT);
	PLAY(new_check(0), seq_reset_check_step, second, false, KEPT);
	assert_true(check.found);
}

static void test_failed_writes_are_repeated(void **state)
{
	(void)state;
	const struct step failing[] = { NO_FILE, NO_RECORD, WRITE(ENOSPC), RECORD(ENOSPC) };
	PLAY(new_check(LOST_LSN), seq_reset_check_step, failing, false, KEPT);
	PLAY(new_check(0), seq_reset_check_step, failing, false, KEPT);
	PLAY(new_check(0), seq_reset_check_step, file_written, false, KEPT);
	/* The file belongs to the data, and new data has none. */
	PLAY(new_check(0), seq_reset_check_step, nothing_stored, true, "done");
}

static void test_a_failed_read_loses_no_finding(void **state)
{
	(void)state;
	const struct step file[] = { { .op = FILES_READ, .sys_errno = EIO } };
	const struct step record[] = { NO_FILE, { .op = FILES_RESET_RECORD, .sys_errno = EIO } };
	PLAY(new_check(LOST_LSN), seq_reset_check_step, file, false, "could not read");
	PLAY(new_check(0), seq_reset_check_step, record, false, "could not read");
	PLAY(new_check(0), seq_reset_check_step, file_written, false, KEPT);
}

static void test_a_damaged_file_keeps_the_data(void **state)
{
	(void)state;
	const struct step empty[] = { { .op = FILES_READ } };
	PLAY(new_check(0), seq_reset_check_step, empty, false, "is damaged");
}

static void test_a_later_checkpoint_ends_the_finding(void **state)
{
	(void)state;
	const struct step old[] = { { .op = FILES_READ, TEXT("0/1000000") },
		{ .op = FILES_RESET_RECORD, TEXT("0/1000000") } };
	PLAY(new_check(0), seq_reset_check_step, old, true, "done");
}

static void test_an_earlier_release_has_no_record(void **state)
{
	(void)state;
	const struct step unknown[] = { NO_FILE,
		{ .op = FILES_RESET_RECORD, .sys_errno = ENOSYS } };
	PLAY(new_check(0), seq_reset_check_step, unknown, true, "done");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_a_record_replaces_the_file),
		T(test_failed_writes_are_repeated),
		T(test_a_failed_read_loses_no_finding),
		T(test_a_damaged_file_keeps_the_data),
		T(test_a_later_checkpoint_ends_the_finding),
		T(test_an_earlier_release_has_no_record),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
