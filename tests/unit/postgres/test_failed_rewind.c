/* What seq_rewind_step() does after pg_rewind has failed: when it removes the data directory, and
 * when it must not. The linker replaces pg_rewind, the check for divergence, SQL and the requests
 * to pgregent-files (tests/tests.mk). Each row names the steps that must follow pg_rewind. */
#include "common/model/evidence.h"
#include "tests/unit/lib/seq_rig.h"

#define DIR_TOKEN 4711 /* of the directory that the latest check has examined */
#define REMOVAL	  " check wal_link mark_replacing remove"

enum second_check { STILL_DIVERGED, NOT_DIVERGED, SOURCE_UNREACHABLE, SOURCE_NOT_VERIFIED };

struct row {
	const char *name;
	/* By default the settings allow the removal, and pg_rewind fails for the second time. */
	bool removal_is_off, first_attempt;
	/* how pg_rewind ends */
	bool killed, untouched, out_of_space, source_lost, source_refused, lacks_privilege;
	bool finds_nothing, same_timeline;
	/* what happens around it */
	bool was_marked, control_rewritten, postgres_starts;
	enum second_check check;
	const char *failing_step, *cancel_at;
	/* expected */
	const char *steps, *result;
	bool succeeds, gave_up, check_again, counts_as_failure;
};

static const struct row *row;
static struct seq_rewind task;
static char steps[256];
static bool has_run;

/* Returns whether the step succeeds. */
static bool record(const char *step)
{
	size_t len = strlen(steps);
	if (!has_run)
		return true;
	assert_true(str_format(steps + len, sizeof(steps) - len, " %s", step));
	if (str_eq(row->cancel_at, step))
		co_cancel(&task.co);
	return !str_eq(row->failing_step, step);
}

__typeof__(co_files) __wrap_co_files;
void __wrap_co_files(struct co *co, uint32_t op, uint32_t mode, int64_t max_bytes, uint64_t arg,
	const void *tail, size_t tail_len, int64_t timeout_ms)
{
	(void)mode, (void)tail, (void)tail_len, (void)timeout_ms;
	bool ok = true;
	if (op == FILES_MARK && arg == PG_MARK_REPLACING) {
		assert_int_equal(max_bytes, DIR_TOKEN);
		ok = record("mark_replacing");
	} else if (op == FILES_REMOVE_DATA_DIR) {
		assert_int_equal(max_bytes, FILES_DIR_DISPOSABLE);
		ok = record("remove");
	} else if (op == FILES_MARK) {
		ok = record(arg == PG_MARK_NONE ? "unmark" : "mark");
	} else if (op != FILES_REWIND_END) {
		ok = record(op == FILES_WAL_LINK ? "wal_link" : "another request");
	}
	co_wake(co, co_ticket(co), ok, ok ? "" : "Input/output error");
}

/* The source is a primary. */
__typeof__(co_sql) __wrap_co_sql;
void __wrap_co_sql(struct co *co, struct pgc *conn, const char *sql, const char *const *args,
	unsigned arg_count, int64_t timeout_ms)
{
	(void)conn, (void)sql, (void)args, (void)arg_count, (void)timeout_ms;
	char name[] = "pg_is_in_recovery", no[] = "f";
	uint32_t ticket = co_ticket(co);
	co->res = PQmakeEmptyPGresult(NULL, PGRES_TUPLES_OK);
	assert_true(PQsetResultAttrs(co->res, 1, &(PGresAttDesc){ .name = name }));
	assert_true(PQsetvalue(co->res, 0, 0, no, 1));
	co_wake(co, ticket, true, "");
}

__typeof__(seq_rewind_space_step) __wrap_seq_rewind_space_step;
void __wrap_seq_rewind_space_step(struct co *co)
{
	co_finish(co, true, "enough space");
}

__typeof__(seq_divergence_check_step) __wrap_seq_divergence_check_step;
void __wrap_seq_divergence_check_step(struct co *co)
{
	struct seq_divergence_check *s = (struct seq_divergence_check *)co;
	enum second_check check = has_run ? row->check : STILL_DIVERGED;
	struct pg_files *f = &s->local.control.files;
	(void)record("check");
	*f = (struct pg_files){ .valid = true, .control.valid = true };
	f->mark = row->was_marked || has_run ? PG_MARK_REWIND : PG_MARK_NONE;
	f->backup_label = has_run && row->control_rewritten;
	f->control.state = f->backup_label ? PG_DB_IN_ARCHIVE_RECOVERY : PG_DB_SHUTDOWNED;
	s->local.control.dir_token = has_run ? DIR_TOKEN : 1;
	s->local.timeline = 1;
	if (check == SOURCE_UNREACHABLE) {
		s->verdict = DIVERGENCE_UNKNOWN;
		CO_RETURN(co, false, "connection refused");
	}
	s->verdict = check == NOT_DIVERGED ? DIVERGENCE_NONE : DIVERGENCE_REWINDABLE;
	if (check != SOURCE_NOT_VERIFIED)
		evidence_add(s->evidence, EVIDENCE_SOURCE, clock_boot_ms(), "a primary");
	if (check != NOT_DIVERGED)
		evidence_add(s->evidence, EVIDENCE_DIVERGED, clock_boot_ms(), "timeline 1");
	co_finish(co, true, "checked");
}

__typeof__(seq_rewind_run_step) __wrap_seq_rewind_run_step;
void __wrap_seq_rewind_run_step(struct co *co)
{
	struct seq_rewind_run *s = (struct seq_rewind_run *)co;
	s->ran = !row->killed;
	s->touched = !row->untouched;
	s->unneeded = row->finds_nothing;
	s->same_timeline = row->same_timeline;
	s->out_of_space = row->out_of_space;
	s->source_lost = row->source_lost;
	s->source_refused = row->source_refused;
	s->lacks_privilege = row->lacks_privilege;
	has_run = true;
	if (row->postgres_starts)
		r.host.pg.state = PG_PROC_RUNNING;
	if (str_eq(row->cancel_at, "pg_rewind"))
		co_cancel(&task.co);
	co_finish(co, row->finds_nothing, "exit status %d", !row->finds_nothing);
}

static void run_row(void **state)
{
	static const struct settings settings = { .remove_on_rewind_failure = true };
	row = *state;
	steps[0] = '\0';
	has_run = false;
	r.pg.set = &settings;
	task = (struct seq_rewind){ .p = &r.pg,
		.leader = { .kind = TARGET_MEMBER, .name = "n1", .host = "n1", .port = "5432" },
		.leader_checkpointed = true,
		.remove_failed = !row->removal_is_off,
		.failed_before = !row->first_attempt };
	play(&task.co, seq_rewind_step, NULL, 0, row->succeeds, row->result);
	assert_true(has_run);
	assert_string_equal(steps, row->steps);
	assert_int_equal(task.gave_up, row->gave_up);
	assert_int_equal(task.check_again, row->check_again);
	assert_int_equal(task.failed_by_itself, row->counts_as_failure);
}

// clang-format off
static const struct row rows[] = {
	{ .name = "removed_after_the_second_failure",
	  .steps = REMOVAL " unmark", .result = "pg_rewind failed: exit status 1", .gave_up = true, .counts_as_failure = true },
	{ .name = "removed_at_once_if_it_cannot_be_repeated", .first_attempt = true, .control_rewritten = true,
	  .steps = REMOVAL " unmark", .result = "pg_rewind failed: ", .gave_up = true, .counts_as_failure = true },
	{ .name = "removed_for_a_missing_privilege", .source_refused = true, .lacks_privilege = true,
	  .steps = REMOVAL " unmark", .result = "pg_rewind failed: ", .gave_up = true, .counts_as_failure = true },
	{ .name = "a_failed_removal_stays_marked", .failing_step = "remove",
	  .steps = REMOVAL, .result = "pg_rewind failed: ", .gave_up = true, .counts_as_failure = true },

	{ .name = "kept_after_the_first_failure", .first_attempt = true,
	  .steps = " check", .result = "will be repeated once", .counts_as_failure = true },
	{ .name = "kept_without_the_setting", .removal_is_off = true,
	  .steps = " check", .result = "pg_rewind failed: ", .gave_up = true, .counts_as_failure = true },
	{ .name = "kept_for_a_missing_privilege_without_the_setting", .removal_is_off = true, .source_refused = true, .lacks_privilege = true,
	  .steps = "", .result = "the source returned an error" },
	{ .name = "kept_after_a_full_disk", .out_of_space = true, .steps = "", .result = "ran out of disk space" },
	{ .name = "kept_after_a_lost_connection", .source_lost = true, .steps = "", .result = "lost the connection" },
	{ .name = "kept_after_an_error_of_the_source", .source_refused = true, .steps = "", .result = "the source returned an error" },
	{ .name = "kept_after_a_signal", .killed = true, .steps = "", .result = "did not run to its end" },
	{ .name = "kept_if_the_source_is_gone", .check = SOURCE_UNREACHABLE, .steps = " check", .result = "after pg_rewind failed: connection refused" },
	{ .name = "kept_if_it_no_longer_diverges", .check = NOT_DIVERGED, .steps = " check", .result = "needs no pg_rewind from n1", .check_again = true },
	{ .name = "kept_without_new_evidence_of_the_source", .check = SOURCE_NOT_VERIFIED,
	  .steps = " check wal_link", .result = "the data directory is kept", .counts_as_failure = true },
	{ .name = "kept_if_postgres_has_been_started", .postgres_starts = true,
	  .steps = " check wal_link", .result = "the data directory is kept", .counts_as_failure = true },
	{ .name = "kept_if_the_place_of_pg_wal_is_not_recorded", .failing_step = "wal_link",
	  .steps = " check wal_link", .result = "is kept: Input/output error", .counts_as_failure = true },
	{ .name = "kept_if_the_removal_cannot_be_marked", .failing_step = "mark_replacing",
	  .steps = " check wal_link mark_replacing", .result = "could not mark the removal", .counts_as_failure = true },
	{ .name = "kept_if_cancelled_during_pg_rewind", .cancel_at = "pg_rewind", .steps = "", .result = "cancelled" },
	{ .name = "kept_if_cancelled_before_the_removal", .cancel_at = "wal_link",
	  .steps = " check wal_link", .result = "the data directory is kept", .counts_as_failure = true },

	{ .name = "an_untouched_directory_is_unmarked", .untouched = true, .killed = true, .steps = " unmark", .result = "did not run to its end" },
	{ .name = "the_marker_of_an_earlier_run_stays", .untouched = true, .killed = true, .was_marked = true, .steps = "", .result = "did not run to its end" },

	{ .name = "nothing_to_rewind_is_a_success", .finds_nothing = true, .untouched = true, .steps = " unmark", .result = "succeeded", .succeeds = true },
	{ .name = "nothing_to_rewind_after_an_interrupted_run_is_a_failure", .finds_nothing = true, .untouched = true, .was_marked = true, .first_attempt = true,
	  .steps = " check", .result = "an interrupted run left the directory inconsistent", .counts_as_failure = true },
	{ .name = "the_same_timeline_needs_a_new_check", .finds_nothing = true, .untouched = true, .same_timeline = true,
	  .steps = " unmark", .result = "reports the same timeline as n1", .check_again = true },
};
// clang-format on

int main(void)
{
	struct CMUnitTest tests[ARRAY_LEN(rows)];
	for (size_t i = 0; i < ARRAY_LEN(rows); i++)
		tests[i] = (struct CMUnitTest){ rows[i].name, run_row, set_up, tear_down,
			(void *)&rows[i] };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
