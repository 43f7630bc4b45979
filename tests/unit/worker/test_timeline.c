/* Timelines that others began: numbers that are taken (X80), the wait for the last leader (X81),
 * records that are not the cluster's (X82), and the histories behind them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/config/load/dynamic.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/history.h"
#include "tests/unit/lib/ha_fixture.h"
#include "worker/postgres/operations/rewind/branch.h"
#include "worker/postgres/operations/rewind/wal_compare.h"
#include "worker/server/task/task_timeline.h"

#define ROW(t, l)                                                                                  \
	{                                                                                          \
		.timeline = t, .lsn = l                                                            \
	}

/* ---- histories ---- */

/* Timelines 2 and 3 were passed over by the promotion to 4. */
static void test_fill(void **state)
{
	(void)state;
	const struct history_row file[] = { ROW(1, 500) };
	struct history_row known[] = { ROW(1, 400), ROW(2, 900) };
	struct history_row out[4];
	FX_SET(known[1].new_leader, "c");
	assert_int_equal(history_fill(file, 1, 4, known, 2, out, 4), 3);
	assert_int_equal(out[0].lsn, 500);
	/* Whoever was on 2 left this history where 2 began, whatever was written on it. */
	assert_true(out[1].timeline == 2 && out[1].lsn == 400);
	assert_string_equal(out[1].new_leader, "c");
	assert_true(out[2].timeline == 3 && out[2].lsn == 400);
	/* The same rows again, from /history as it is then. */
	struct history_row again[4];
	assert_int_equal(history_fill(file, 1, 4, out, 3, again, 4), 3);
	assert_memory_equal(out, again, 3 * sizeof(out[0]));
	/* Nothing was passed over; nothing is known; few rows fit. */
	assert_int_equal(history_fill(file, 1, 2, NULL, 0, out, 4), 1);
	assert_int_equal(history_fill(file, 1, 4, NULL, 0, out, 4), 3);
	assert_int_equal(out[2].lsn, 500);
	assert_int_equal(history_fill(file, 1, 1000000, NULL, 0, out, 4), 4);
	assert_int_equal(out[3].timeline, 999999);
	assert_int_equal(history_fill(NULL, 0, 4, known, 2, out, 4), 0);
}

static void test_left_at(void **state)
{
	(void)state;
	const struct history_row rows[] = { ROW(2, 500), ROW(4, 900) };
	static const struct {
		int64_t tli;
		uint64_t lsn;
	} want[] = { { 1, 500 }, { 2, 500 }, { 3, 500 }, { 4, 900 }, { 5, 0 } };
	for (unsigned i = 0; i < ARRAY_LEN(want); i++)
		assert_int_equal(history_left_at(rows, 2, want[i].tli), want[i].lsn);
}

static void test_fork(void **state)
{
	(void)state;
	const struct history_row a[] = { ROW(1, 500), ROW(2, 900) };
	const struct history_row passed[] = { ROW(1, 500), ROW(2, 900), ROW(3, 400), ROW(4, 900) };
	const struct history_row other[] = { ROW(1, 500), ROW(2, 800) };
	const struct history_row third[] = { ROW(1, 500), ROW(3, 900) };
	assert_int_equal(history_fork(a, 2, a, 2), 0);
	assert_int_equal(history_fork(a, 2, passed, 4), 0); /* rows of no length */
	assert_int_equal(history_fork(a, 2, other, 2), 800);
	assert_int_equal(history_fork(a, 2, third, 2), 500);
	assert_int_equal(history_fork(a, 1, a, 2), 500);
	assert_int_equal(history_fork(a, 2, a + 1, 1), 0); /* cut */
	assert_int_equal(history_fork(a, 2, NULL, 0), 0);
	const struct {
		const struct history_row *rows;
		unsigned count;
		int64_t tli;
		uint64_t want;
	} parts[] = { { a, 2, 3, UINT64_MAX }, { passed, 4, 5, 900 }, { other, 2, 3, 800 },
		{ third, 2, 4, 500 }, { a, 1, 2, 900 }, { NULL, 0, 1, 500 } };
	for (unsigned i = 0; i < ARRAY_LEN(parts); i++) {
		assert_int_equal(
			history_parting(a, 2, 3, parts[i].rows, parts[i].count, parts[i].tli),
			parts[i].want);
		assert_int_equal(
			history_parting(parts[i].rows, parts[i].count, parts[i].tli, a, 2, 3),
			parts[i].want);
	}
	assert_int_equal(history_parting(NULL, 0, 1, NULL, 0, 1), UINT64_MAX);
	assert_int_equal(branch_begin("1\t0/100\tx\n2\t0/200\tx\n", 3), 0x200);
	assert_int_equal(branch_begin("1\t0/100\tx\n2\t0/200\tx\n", 2), 0x100);
	assert_int_equal(branch_begin("", 1), 0);
}

static void test_known(void **state)
{
	(void)state;
	struct member m[2] = { { .timeline = 5 }, { .timeline = 4000000000 } };
	struct cluster c = { .members = m, .member_count = 2 };
	assert_int_equal(
		cluster_known_timeline(&c), 5); /* the other is no number of this cluster */
	c.status_timeline = 7;
	assert_int_equal(cluster_known_timeline(&c), 7);
	struct history_row row = ROW(8, 1);
	c.history = &row;
	c.history_count = 1;
	c.history_present = c.history_valid = true;
	assert_int_equal(cluster_known_timeline(&c), 9);
	/* Nobody could be promoted past a number like this one. */
	c.status_timeline = 1009;
	assert_int_equal(cluster_known_timeline(&c), 1009);
	c.status_timeline = 1010;
	assert_int_equal(cluster_known_timeline(&c), 9);
	m[0].timeline = 10; /* a member is there */
	assert_int_equal(cluster_known_timeline(&c), 1010);
}

/* What a promotion gave up counts for nothing, though /status may still tell of it. */
static void test_last_position(void **state)
{
	(void)state;
	struct history_row rows[] = { ROW(1, 500), ROW(2, 900) };
	struct cluster c = { .history = rows,
		.history_count = 2,
		.history_present = true,
		.history_valid = true,
		.last_lsn = 1000 };
	const struct {
		int64_t tli;
		uint64_t want;
	} want[] = { { 0, 1000 }, { 1, 500 }, { 2, 900 }, { 3, 1000 }, { 4, 1000 } };
	for (unsigned i = 0; i < ARRAY_LEN(want); i++) {
		c.last_lsn_timeline = want[i].tli;
		assert_int_equal(cluster_last_position(&c), want[i].want);
	}
	c.last_lsn = 800;
	c.last_lsn_timeline = 2;
	assert_int_equal(cluster_last_position(&c), 800);
}

/* Promotions that end before the promote file, one after the other. */
static void test_claim_again(void **state)
{
	(void)state;
	struct member m = { .timeline = 5 };
	struct cluster c = { .members = &m, .member_count = 1, .status_timeline = 6 };
	struct store *st = calloc(1, sizeof(*st));
	struct server *srv = calloc(1, sizeof(*srv));
	static struct worker_base base;
	assert_true(st != NULL && srv != NULL);
	srv->g = &base;
	srv->store = st;
	st->c = &c;
	st->keeper.epoch = srv->claim_epoch = 3;
	srv->claimed_tli = 6;
	srv->claim_unused = true;
	assert_int_equal(timeline_taken(srv), 5); /* 6 is ours, once more */
	m.timeline = 6;				  /* promoted by hand */
	assert_int_equal(timeline_taken(srv), 6);
	m.timeline = 5;
	c.status_timeline = 7; /* another leader's claim */
	assert_int_equal(timeline_taken(srv), 7);
	c.status_timeline = 6;
	st->keeper.epoch = 4; /* the key was somebody else's, maybe */
	assert_int_equal(timeline_taken(srv), 6);
	st->keeper.epoch = 3;
	timeline_used(srv); /* a promote file was made */
	assert_int_equal(timeline_taken(srv), 6);
	base.set.minimum_timeline = 3;
	assert_int_equal(timeline_taken(srv), 6);
	base.set.minimum_timeline = 12;
	assert_int_equal(timeline_taken(srv), 11);
	base.set.minimum_timeline = INT64_MAX;
	assert_int_equal(timeline_taken(srv), 6 + 64);
	free(srv);
	free(st);
}

/* It does not count, and the log says so. */
static void test_status_far_beyond(void **state)
{
	(void)state;
	struct fx *f = fx_new();
	fx_pg(f, 'R');
	fx_leader(f, "");
	f->c.status_timeline = 4000000;
	fx_run(f);
	fx_expect_task(f, TASK_PROMOTE);
	assert_int_equal(cluster_known_timeline(&f->c), 1);
	assert_non_null(strstr(f->notes, "ignoring timeline 4000000"));
	free(f);
}

static void test_window(void **state)
{
	(void)state;
	struct wal_window w;
	const uint32_t seg = 16 << 20;
	/* The beginning of a timeline, and the end of what is there. */
	assert_true(samewal_window(2, seg, 0x3000060, 0x3000100, false, &w));
	assert_string_equal(w.path, "pg_wal/000000020000000000000003");
	assert_true(w.offset == 0x60 && w.length == 0xa0);
	assert_true(samewal_window(2, seg, 0x3000060, 0x105000010, true, &w));
	assert_string_equal(w.path, "pg_wal/000000020000000100000005");
	assert_true(w.offset == 0 && w.length == 0x10);
	/* Exactly at the end of a segment the last byte is in the one before. */
	assert_true(samewal_window(1, seg, 0, 0x4000000, true, &w));
	assert_string_equal(w.path, "pg_wal/000000010000000000000003");
	assert_true(w.offset == seg - SAMEWAL_BYTES && w.length == SAMEWAL_BYTES);
	assert_false(samewal_window(1, seg, 10, 10, true, &w));
	assert_false(samewal_window(1, 0, 0, 10, true, &w));
}

/* ---- the wait for the last leader ---- */

/* "a" is a standby on timeline 1, alone; "b" led timeline 2. */
static struct fx *behind(void)
{
	struct fx *f = fx_new();
	fx_pg(f, 'R');
	fx_leader(f, "");
	f->v.proc_started_at_ms = f->v.now_ms;
	f->m.started_ms = f->v.now_ms - 1000;
	f->set.last_leader_timeout_ms = 30000;
	f->c.history_count = 1;
	f->history[0] = (struct history_row)ROW(1, 1000);
	FX_SET(f->history[0].new_leader, "b");
	return f;
}

static void test_wait(void **state)
{
	(void)state;
	char note[HA_NOTE_LEN];
	struct fx *f = behind();
	fx_run(f);
	fx_expect(f, "X81");
	assert_null(fx_find(f, HA_ACQUIRE));
	assert_non_null(strstr(f->plan.reason, "waiting for b"));
	assert_non_null(strstr(f->plan.reason, "timeline 2 from 0/3E8 on"));
	assert_true(f->plan.next_run_ms > f->v.now_ms && f->plan.next_run_ms < f->v.now_ms + 1001);
	ha_replication_note(&f->m, note);
	assert_string_equal(note, "waiting for b");
	f->v.now_ms += 29999;
	fx_run(f);
	fx_expect(f, "X81");
	f->v.now_ms += 1;
	fx_run(f);
	fx_expect_task(f, TASK_PROMOTE);
	assert_int_equal(cluster_known_timeline(&f->c), 2); /* the number that is passed over */
	assert_non_null(
		strstr(f->notes, "promoting without timeline 2 from 0/3E8 on, which b wrote"));
	assert_non_null(strstr(f->m.timeline.reason, "given up: timeline 2 from 0/3E8 on, of b"));
	ha_replication_note(&f->m, note);
	assert_string_equal(note, "");
	free(f);
}

/* Its upstream, the leader of before, may come back first, with records that the cluster left
 * behind: what waits would receive them, and nobody could lead (X56). */
static void test_wait_without_upstream(void **state)
{
	(void)state;
	struct fx *f = behind();
	f->v.follow_known = true;
	FX_SET(f->v.following, "c");
	fx_run(f);
	fx_expect(f, "X81");
	const struct ha_action *a = fx_find(f, HA_FOLLOW_RELOAD);
	assert_non_null(a);
	assert_string_equal(a->follow.target, "");
	f->members[2].timeline = 2; /* c was with b, and may not lead: the rest comes from there */
	fx_run(f);
	fx_expect(f, "X81");
	assert_null(fx_find(f, HA_FOLLOW_RELOAD));
	f->members[2].timeline = 1;
	f->v.following[0] = '\0';
	fx_run(f);
	fx_expect(f, "X81");
	assert_null(fx_find(f, HA_FOLLOW_RELOAD));
	free(f);
}

static void by_hand(struct fx *f)
{
	f->c.failover_present = f->c.failover_key_exists = true;
	FX_SET(f->c.failover_candidate, "a");
}
static void switched_off(struct fx *f)
{
	f->set.last_leader_timeout_ms = 0;
}
static void named_by_sync(struct fx *f)
{
	f->set.sync_mode = SYNC_PRIORITY;
	f->c.sync_key_exists = true;
	FX_SET(f->c.sync_leader, "a");
}
static void has_it(struct fx *f)
{
	f->sql.timeline = 2;
}
/* It has the timeline, and lacks the end of what the last leader wrote. */
static void lacks_records(struct fx *f)
{
	f->sql.timeline = 2;
	f->c.status_present = true;
	f->c.last_lsn = 2000;
}
static void streamed_to_the_end(struct fx *f)
{
	lacks_records(f);
	fx_leader(f, "b");
	f->sql.receiver_streaming = true;
	fx_run(f);
	f->sql.receiver_streaming = false;
	fx_leader(f, "");
}
static void worker_restarted(struct fx *f)
{
	lacks_records(f);
	f->v.proc_started_at_ms = f->m.started_ms - 1;
}

static void test_no_wait(void **state)
{
	(void)state;
	static const struct {
		const char *what;
		void (*edit)(struct fx *f);
		bool waits;
	} rows[] = { { "failover by hand", by_hand, false }, { "setting 0", switched_off, false },
		{ "named by /sync", named_by_sync, false }, { "on the timeline", has_it, false },
		{ "lacks records", lacks_records, true },
		{ "ordinary failover", streamed_to_the_end, false },
		{ "adopted by another worker", worker_restarted, false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = behind();
		rows[i].edit(f);
		fx_run(f);
		if ((strcmp(f->plan.rule, "X81") == 0) != rows[i].waits ||
			(fx_find(f, HA_ACQUIRE) == NULL) != rows[i].waits)
			fail_msg("%s: %s\n%s", rows[i].what, f->plan.reason, f->notes);
		free(f);
	}
}

/* ---- diverged for good ---- */

static void test_diverged(void **state)
{
	(void)state;
	char note[HA_NOTE_LEN];
	struct fx *f = fx_new();
	fx_as_replica(f);
	f->m.rewind.state = REWIND_CHECK;
	fx_run(f);
	fx_expect_task(f, TASK_REWIND_CHECK);
	for (unsigned i = 0; i < 2; i++) {
		f->v.rewind_check_result = REWIND_NEED;
		f->v.rewind_fork = 0x3000060;
		f->m.rewind.state = REWIND_CHECK;
		fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
		fx_run(f);
		assert_null(fx_task(f));
		/* Once, however often it is checked. */
		assert_int_equal(strstr(f->notes, "rewind is off, reinit needed") != NULL, i == 0);
		ha_replication_note(&f->m, note);
		assert_string_equal(note, "diverged at 0/3000060, reinit needed");
	}
	f->m.rewind.state = REWIND_CHECK;
	f->v.rewind_check_result = REWIND_NOT_NEED;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
	fx_run(f);
	assert_false(f->m.timeline.diverged);
	free(f);
}

/* Same number and beginning, other records: it follows nobody, and does not lead either. */
static void test_twin(void **state)
{
	(void)state;
	struct fx *f = fx_new();
	fx_as_replica(f);
	f->v.can_rewind = true;
	f->m.rewind.state = REWIND_CHECK;
	f->v.rewind_check_result = REWIND_CHECK;
	f->v.rewind_twin = true;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
	fx_run(f);
	fx_expect(f, "X43");
	const struct ha_action *a = fx_find(f, HA_FOLLOW_RELOAD);
	assert_true(a != NULL && a->follow.target[0] == '\0');
	assert_non_null(strstr(f->notes, "two timelines with the same ID"));
	assert_non_null(ha_nofailover_reason(&f->v, &f->m));
	fx_leader(f, "");
	fx_run(f);
	assert_null(fx_find(f, HA_ACQUIRE));
	free(f);
}

static struct fx *twin(void)
{
	struct fx *f = fx_new();
	fx_as_replica(f);
	f->m.rewind.state = REWIND_CHECK;
	f->v.rewind_check_result = REWIND_CHECK;
	f->v.rewind_twin = true;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
	fx_run(f);
	fx_expect(f, "X43");
	FX_SET(f->v.following, "");
	return f;
}

static void no_answer(struct fx *f)
{
	f->v.rewind_twin = false;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_FALSE);
}
static void no_answer_down(struct fx *f)
{
	fx_pg(f, 'd');
	no_answer(f);
}
static void pause_ended(struct fx *f)
{
	f->m.cycle.was_paused = true;
}
static void pause_ended_down(struct fx *f)
{
	fx_pg(f, 'd');
	f->files.control.state = PG_DB_SHUTDOWNED_IN_RECOVERY;
	f->m.cycle.was_paused = true;
}
static void fed_by_another(struct fx *f)
{
	FX_SET(f->set.tags.replicatefrom, "c");
	fx_leader(f, "");
}

/* Only an answer says that it is none any more: until then it takes no records from anybody, and
 * does not lead. */
static void test_twin_stays(void **state)
{
	(void)state;
	static const struct {
		const char *what;
		void (*edit)(struct fx *f);
	} rows[] = { { "no answer", no_answer }, { "no answer, down", no_answer_down },
		{ "end of a pause", pause_ended }, { "end of a pause, down", pause_ended_down },
		{ "no leader, replicatefrom", fed_by_another } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = twin();
		rows[i].edit(f);
		for (unsigned k = 0; k < 2; k++) {
			fx_run(f);
			const struct ha_action *task = fx_task(f),
					       *a = fx_find(f, HA_FOLLOW_RELOAD);
			if (!f->m.rewind.twin || (a != NULL && a->follow.target[0] != '\0') ||
				(task != NULL && task->task.kind != TASK_REWIND_CHECK) ||
				fx_find(f, HA_ACQUIRE) != NULL)
				fail_msg("%s: %s\n%s", rows[i].what, f->plan.reason, f->notes);
			if (task != NULL)
				no_answer(f);
		}
		free(f);
	}
	struct fx *f = twin();
	f->v.rewind_twin = false;
	f->v.rewind_check_result = REWIND_NOT_NEED;
	fx_task_ends(f, TASK_REWIND_CHECK, TASK_RESULT_TRUE);
	fx_run(f);
	assert_false(f->m.rewind.twin);
	assert_string_equal(fx_find(f, HA_FOLLOW_RELOAD)->follow.target, "b");
	free(f);
}

/* A new worker finds a standby that follows nobody: it may be one that was kept apart. */
static void test_compared_before_it_follows(void **state)
{
	(void)state;
	for (unsigned streams = 0; streams < 2; streams++) {
		struct fx *f = fx_new();
		fx_as_replica(f);
		f->v.follow_known = false;
		f->sql.timeline = f->members[1].timeline = 2;
		f->sql.receiver_streaming = streams == 1;
		fx_run(f);
		assert_int_equal(fx_find(f, HA_FOLLOW_RELOAD) != NULL, streams == 1);
		if (streams == 0)
			fx_expect_task(f, TASK_REWIND_CHECK);
		free(f);
	}
}

/* The view shows the new key when the race ends: who led before is not forgotten. */
static void expect_reason(const char *stepped_down, int ahead_bytes, const char *reason)
{
	struct fx *f = fx_new();
	fx_as_replica(f);
	f->set.last_leader_timeout_ms = 30000;
	f->c.status_present = true;
	f->c.last_lsn = pg_sql_position(&f->sql) + (uint64_t)ahead_bytes;
	f->sql.receiver_streaming = true;
	fx_run(f);
	f->sql.receiver_streaming = false;
	FX_SET(f->members[1].state, "stopped");
	FX_SET(f->members[1].stepped_down, stepped_down);
	fx_leader(f, "");
	fx_run(f);
	fx_expect_task(f, TASK_PROMOTE);
	assert_string_equal(f->m.timeline.reason, reason);
	assert_null(strstr(f->notes, "promoting without"));
	free(f);
}

static void test_reason(void **state)
{
	(void)state;
	expect_reason("demoted self rule=J2", 1000,
		"failover: PostgreSQL of b was stopped: demoted self rule=J2");
	expect_reason("shutting down, stopping PostgreSQL rule=1.15", -120,
		"switchover from b, whose agent was stopped");
	expect_reason("shutting down, stopping PostgreSQL rule=1.15", 1000,
		"failover: b was stopped, and its last WAL is unconfirmed");
}

static void test_setting(void **state)
{
	(void)state;
	static const struct {
		const char *doc;
		int64_t ms;
	} rows[] = { { "{\"ttl\": 20}", 20000 }, { "{\"last_leader_timeout\": 0}", 0 },
		{ "{\"last_leader_timeout\": \"90\"}", 90000 },
		{ "{\"last_leader_timeout\": -1}", 30000 },
		{ "{\"last_leader_timeout\": 99999999999999}", 30000 },
		{ "{\"last_leader_timeout\": \"5min\"}", 300000 },
		{ "{\"last_leader_timeout\": \"5 moons\"}", 30000 },
		{ "{\"last_leader_timeout\": null}", 30000 } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		struct settings s = { 0 };
		json_auto_t *doc = json_read(rows[i].doc, strlen(rows[i].doc), &err);
		assert_int_equal(dynamic_settings(doc, NULL, false, false, &s, &err), ERR_OK);
		if (s.last_leader_timeout_ms != rows[i].ms)
			fail_msg("%s: %lld", rows[i].doc, (long long)s.last_leader_timeout_ms);
		bool by_default = rows[i].ms == s.ttl_ms;
		assert_int_equal(s.stopped_leader_timeout_ms, by_default ? 600000 : rows[i].ms);
		settings_done(&s);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_fill),
		cmocka_unit_test(test_left_at),
		cmocka_unit_test(test_fork),
		cmocka_unit_test(test_known),
		cmocka_unit_test(test_last_position),
		cmocka_unit_test(test_claim_again),
		cmocka_unit_test(test_status_far_beyond),
		cmocka_unit_test(test_window),
		cmocka_unit_test(test_wait),
		cmocka_unit_test(test_wait_without_upstream),
		cmocka_unit_test(test_no_wait),
		cmocka_unit_test(test_diverged),
		cmocka_unit_test(test_twin),
		cmocka_unit_test(test_twin_stays),
		cmocka_unit_test(test_compared_before_it_follows),
		cmocka_unit_test(test_reason),
		cmocka_unit_test(test_setting),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
