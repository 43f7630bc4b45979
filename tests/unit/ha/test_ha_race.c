/* Tests which member may take a free leader key, given /sync, the timelines and the tags. */
#include "tests/unit/lib/ha_fixture.h"

static struct fx *racer(enum sync_mode mode, const char *leader_name, int quorum,
	const char *voter1, const char *voter2)
{
	struct fx *f = fx_promoting(mode, leader_name, quorum, voter1, voter2);
	fx_leader(f, "");
	fx_lock(f, LOCK_NONE);
	return f;
}

static bool wins(struct fx *f)
{
	fx_run(f);
	bool won = fx_find(f, HA_ACQUIRE) != NULL;
	free(f);
	return won;
}

static void test_race(void **state)
{
	(void)state;
	assert_false(wins(racer(SYNC_PRIORITY, "b", 0, "c", "")));
	assert_true(wins(racer(SYNC_PRIORITY, "b", 0, "a", "")));
	/* quorum 1 of {a, c}: a voter needs one vote, and c gives it when it is not ahead. */
	assert_false(wins(racer(SYNC_QUORUM, "b", 1, "a", "c")));
	struct fx *f = racer(SYNC_QUORUM, "b", 1, "a", "c");
	fx_peer(f, "c", 1000);
	assert_true(wins(f));
	f = racer(SYNC_QUORUM, "b", 1, "a", "c");
	fx_peer(f, "c", 1001);
	assert_false(wins(f));
	/* The former leader is ahead but does not stand in the way; nor does it vote. */
	f = racer(SYNC_QUORUM, "b", 1, "a", "c");
	fx_peer(f, "b", 5000);
	assert_false(wins(f));
	f = racer(SYNC_QUORUM, "b", 1, "a", "c");
	fx_peer(f, "b", 5000);
	fx_peer(f, "c", 1000);
	assert_true(wins(f));
	/* A node outside of the voters needs one vote more. */
	f = racer(SYNC_QUORUM, "b", 0, "c", "");
	fx_run(f);
	assert_non_null(strstr(f->notes, "not enough quorum votes: 0, needed: 1"));
	assert_false(wins(f));
	f = racer(SYNC_QUORUM, "b", 0, "c", "");
	fx_peer(f, "c", 1000);
	assert_true(wins(f));
	/* The former leader itself, alone, nobody ahead. */
	assert_true(wins(racer(SYNC_QUORUM, "a", 1, "b", "c")));
	f = racer(SYNC_QUORUM, "a", 1, "b", "c");
	fx_peer(f, "b", 1001);
	assert_false(wins(f));
}

/* D10: this member, a, has seen /sync under the leader b. Then the DCS has lost its data. */
static void test_lost_sync_key(void **state)
{
	(void)state;
	static const struct {
		enum sync_mode mode, mode_now;
		int quorum;
		const char *voters[2], *responds;
		bool wins;
	} rows[] = {
		{ SYNC_PRIORITY, SYNC_PRIORITY, 0, { "a", "" }, "", true },
		{ SYNC_PRIORITY, SYNC_PRIORITY, 0, { "c", "" }, "", false },
		{ SYNC_PRIORITY, SYNC_PRIORITY, 0, { "c", "" }, "c", true },
		{ SYNC_PRIORITY, SYNC_OFF, 0, { "c", "" }, "", true },
		{ SYNC_PRIORITY, SYNC_PRIORITY, 0, { "", "" }, "c", false },
		{ SYNC_PRIORITY, SYNC_PRIORITY, 0, { "", "" }, "b", true },
		{ SYNC_QUORUM, SYNC_QUORUM, 1, { "a", "c" }, "", false },
		{ SYNC_QUORUM, SYNC_QUORUM, 1, { "a", "c" }, "c", true },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(
			rows[i].mode, "b", rows[i].quorum, rows[i].voters[0], rows[i].voters[1]);
		fx_leader(f, "b");
		fx_run(f);
		fx_leader(f, "");
		f->set.sync_mode = rows[i].mode_now;
		f->c.sync_key_exists = false;
		f->c.sync_leader[0] = '\0';
		f->c.sync_quorum = f->c.sync_voter_count = 0;
		if (rows[i].responds[0] != '\0')
			fx_peer(f, rows[i].responds, 1000);
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

/* D10: on Kubernetes the version of a restored /sync rises, and only its revision falls. */
static void test_restored_sync_key_with_revisions(void **state)
{
	(void)state;
	for (int64_t revision = 20; revision <= 80; revision += 60) {
		struct fx *f = racer(SYNC_QUORUM, "b", 0, "c", "");
		f->c.sync_version = 1;
		f->c.sync_revision = 50;
		fx_leader(f, "b");
		fx_run(f);
		f->c.sync_version = 2;
		f->c.sync_revision = revision;
		FX_SET(f->voters[0], "a");
		fx_leader(f, "");
		assert_int_equal(wins(f), revision > 50);
	}
}

/* X350: the last leader is at LSN 1000, but has recorded a higher one in /status. */
static void test_last_leader_with_older_data(void **state)
{
	(void)state;
	static const struct {
		enum sync_mode mode;
		const char *last;
		uint64_t recorded;
		int quorum;
		const char *voters[2];
		uint64_t lsn_of_b, lsn_of_c; /* 0 = no response */
		bool wins;
	} rows[] = {
		{ SYNC_QUORUM, "a", 1000, 1, { "b", "c" }, 0, 0, true },
		{ SYNC_QUORUM, "a", 2000, 1, { "b", "c" }, 0, 0, false },
		{ SYNC_QUORUM, "a", 2000, 1, { "b", "c" }, 900, 0, false },
		{ SYNC_QUORUM, "a", 2000, 1, { "b", "c" }, 900, 1000, true },
		{ SYNC_QUORUM, "a", 2000, 0, { "", "" }, 0, 0, true },
		{ SYNC_PRIORITY, "a", 2000, 0, { "b", "" }, 0, 0, false },
		{ SYNC_PRIORITY, "a", 2000, 0, { "b", "" }, 1000, 0, true },
		{ SYNC_QUORUM, "b", 1000, 1, { "a", "c" }, 1000, 0, true },
		{ SYNC_QUORUM, "b", 2000, 1, { "a", "c" }, 1000, 0, false },
		{ SYNC_QUORUM, "b", 2000, 1, { "a", "c" }, 1000, 1000, true },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(rows[i].mode, rows[i].last, rows[i].quorum, rows[i].voters[0],
			rows[i].voters[1]);
		FX_SET(f->c.last_leader, rows[i].last);
		f->c.last_lsn = rows[i].recorded;
		if (rows[i].lsn_of_b != 0)
			fx_peer(f, "b", rows[i].lsn_of_b);
		if (rows[i].lsn_of_c != 0)
			fx_peer(f, "c", rows[i].lsn_of_c);
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

/* X350: the last leader had no synchronous standby, and is at LSN 1000. */
static void test_older_volume_of_a_lone_leader(void **state)
{
	(void)state;
	static const struct {
		uint64_t recorded;
		bool stopped, wins;
	} rows[] = { { 900, true, true }, { 2000, true, false }, { 2000, false, true } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(SYNC_QUORUM, "a", 0, "", "");
		FX_SET(f->c.last_leader, "a");
		f->c.last_lsn = rows[i].recorded;
		f->c.last_leader_stopped = rows[i].stopped;
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

static void test_lost_wal_is_not_noted_in_a_directory_without_data(void **state)
{
	(void)state;
	for (int has_data = 0; has_data < 2; has_data++) {
		struct fx *f = racer(SYNC_QUORUM, "a", 0, "b", "");
		f->m.stray.older_data = true;
		f->files.control.valid = has_data;
		fx_run(f);
		assert_int_equal(fx_find(f, HA_NOTE_OWN_WAL) != NULL, has_data);
		free(f);
	}
}

/* X350: the WAL of the last leader ends at 500, and its crash recovery takes the LSN to 1000. */
static void test_crash_recovery_does_not_hide_older_data(void **state)
{
	(void)state;
	static const struct {
		enum sync_mode mode;
		const char *voter;
		uint64_t recorded, lsn_of_b;
		bool wins;
	} rows[] = {
		{ SYNC_QUORUM, "b", 800, 500, false }, { SYNC_PRIORITY, "b", 800, 500, false },
		{ SYNC_QUORUM, "", 800, 500, true }, { SYNC_QUORUM, "b", 500, 500, true },
		{ SYNC_QUORUM, "b", 400, 508, false }, { SYNC_OFF, "", 400, 508, false },
		{ SYNC_OFF, "", 800, 500, true },
		{ SYNC_QUORUM, "b", 400, 1000, true }, /* b has streamed the recovery's WAL */
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(rows[i].mode, "a", 0, rows[i].voter, "");
		FX_SET(f->c.last_leader, "a");
		f->c.last_lsn = rows[i].recorded;
		fx_pg(f, 'D');
		fx_run(f);
		fx_expect_task(f, TASK_CRASH_RECOVERY);
		f->files.control.state = PG_DB_SHUTDOWNED;
		f->files.control.checkpoint_lsn = 900;
		f->v.crash_end = (struct wal_position){ .timeline = 1, .lsn = 500 };
		fx_task_ends(f, TASK_CRASH_RECOVERY, TASK_RESULT_TRUE);
		fx_run(f);
		fx_expect_task(f, TASK_RESTART_AFTER_FAILURE);
		fx_task_ends(f, TASK_RESTART_AFTER_FAILURE, TASK_RESULT_TRUE);
		fx_pg(f, 'R');
		fx_peer(f, "b", rows[i].lsn_of_b);
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

/* This member, a, has seen /sync name the leader c and one standby. Then the DCS is restored from a
 * backup in which b leads, and a is its synchronous standby. */
static struct fx *after_restore(const char *voter)
{
	struct fx *f = racer(SYNC_PRIORITY, "c", 0, voter, "");
	f->c.sync_version = 50;
	fx_leader(f, "c");
	fx_run(f);
	f->c.sync_version = 20;
	FX_SET(f->c.sync_leader, "b");
	FX_SET(f->voters[0], "a");
	f->c.sync_voter_count = 1;
	fx_leader(f, "b");
	fx_run(f);
	return f;
}

/* D10: the later content of /sync counts until a live leader has written or kept the earlier. */
static void test_restored_sync_key(void **state)
{
	(void)state;
	static const struct {
		const char *voter;
		uint64_t lsn_of_b; /* 0 = no response */
		int64_t version, led_ms;
		bool wins;
	} rows[] = {
		{ "b", 1001, 20, 0, false },
		{ "b", 0, 20, 0, false },
		{ "b", 1000, 20, 0, true },
		{ "", 1000, 20, 0, false },
		{ "a", 0, 20, 0, true },
		{ "b", 0, 21, 0, true },
		{ "b", 0, 20, 60000, false },
		{ "b", 0, 20, 80000, true },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = after_restore(rows[i].voter);
		f->c.sync_version = rows[i].version;
		f->v.now_ms += rows[i].led_ms;
		fx_run(f);
		fx_leader(f, "");
		if (rows[i].lsn_of_b != 0)
			fx_peer(f, "b", rows[i].lsn_of_b);
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

/* X340: the leader key of b is gone, and c still streams. */
static void test_stream_of_an_unseen_leader(void **state)
{
	(void)state;
	static const struct {
		bool saw_leader, in_kubernetes;
		const char *role_of_b;
		bool wins;
	} rows[] = {
		{ false, false, "primary", false },
		{ true, false, "primary", true },
		{ false, false, "replica", true },
		{ false, true, "primary", true },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(SYNC_PRIORITY, "b", 0, "a", "");
		f->set.in_kubernetes = rows[i].in_kubernetes;
		FX_SET(f->c.last_leader, "b");
		FX_SET(f->members[2].replication_state, "streaming");
		if (rows[i].saw_leader) {
			fx_leader(f, "b");
			fx_run(f);
			fx_leader(f, "");
		}
		FX_SET(f->members[1].role, rows[i].role_of_b);
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

/* X255: this member, a, left timeline 1 at LSN 900, and has written up to 1000 since. */
static void test_own_unrecorded_timeline(void **state)
{
	(void)state;
	static struct history_row own[] = { { .timeline = 1, .lsn = 900 } };
	static const struct {
		uint64_t peer_lsn;
		int64_t reserved;
		bool wins;
	} rows[] = { { 900, 0, true }, { 950, 0, false }, { 950, 2, true } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(SYNC_QUORUM, "b", 1, "a", "c");
		f->sql.timeline = f->v.local_history_tli = 2;
		f->v.local_history = own;
		f->v.local_history_count = 1;
		f->c.status_timeline = rows[i].reserved;
		fx_peer(f, "c", rows[i].peer_lsn);
		assert_int_equal(wins(f), rows[i].wins);
	}
}

/* X255: c is on timeline 2 at LSN 2000, and this member on timeline 1 at LSN 1000. */
static void test_peer_promoted_by_hand(void **state)
{
	(void)state;
	static const struct {
		struct stray_timeline reported;
		int64_t reserved;
		bool wins;
	} rows[] = { { { 2, 1, 900 }, 0, true }, { { 2, 1, 1000 }, 0, false }, { { 0 }, 0, false },
		{ { 2, 1, 900 }, 2, false }, { { 3, 1, 900 }, 0, false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(SYNC_QUORUM, "b", 1, "a", "c");
		fx_member(f, 2, "c", "replica");
		f->members[2].stray = rows[i].reported;
		f->c.status_timeline = rows[i].reserved;
		fx_peer(f, "c", 2000);
		f->peers[0].timeline = 2;
		assert_int_equal(wins(f), rows[i].wins);
	}
}

/* X255: the key is free when the worker finds that its standby has become a primary. */
static void test_own_promotion_by_hand(void **state)
{
	(void)state;
	struct fx *f = racer(SYNC_QUORUM, "b", 1, "a", "c");
	fx_run(f);
	fx_pg(f, 'P');
	f->sql.timeline = 2;
	assert_false(wins(f));
}

/* X255: the agent finds a stopped voter whose pg_control is that of a primary. */
static void test_single_user_mode_by_hand(void **state)
{
	(void)state;
	for (int cloned = 0; cloned < 2; cloned++) {
		struct fx *f = racer(SYNC_QUORUM, "b", 1, "a", "c"), *before = fx_new();
		before->c = f->c;
		before->set = f->set;
		before->files.valid = before->files.control.valid = true;
		before->files.control.state = PG_DB_SHUTDOWNED;
		before->files.control.checkpoint_tli = 1;
		before->files.standby_signal = false;
		before->files.backup_label = cloned;
		before->sql.valid = false;
		before->v.proc = PG_PROC_NONE;
		fx_run(before);
		f->files.valid = true;
		f->files.own_wal = before->m.stray.own_wal; /* only the file outlasts the worker */
		free(before);
		fx_peer(f, "c", 1000);
		assert_int_equal(wins(f), cloned);
	}
}

/* X255: the member is found running as a primary, on the timeline of another leader. */
static void test_start_by_hand(void **state)
{
	(void)state;
	struct fx *f = racer(SYNC_QUORUM, "b", 1, "a", "c");
	fx_pg(f, 'P');
	f->sql.timeline = 1;
	assert_false(wins(f));
}

static void test_effective_tags(void **state)
{
	(void)state;
	struct fx *f = fx_new();
	fx_as_replica(f);
	assert_false(ha_effective_nofailover(&f->v, &f->m));
	f->m.leader.released_ms = f->v.now_ms - 1;
	assert_true(ha_effective_nofailover(&f->v, &f->m));
	f->m.leader.released_ms = 0;
	f->c.history_count = 1;
	f->history[0] = (struct history_row){ .timeline = 1, .lsn = 999 };
	assert_true(ha_effective_nofailover(&f->v, &f->m));
	f->history[0].lsn = 1000;
	assert_false(ha_effective_nofailover(&f->v, &f->m));
	f->set.check_timeline = true;
	assert_true(ha_effective_nofailover(&f->v, &f->m));
	f->set.sync_mode = SYNC_QUORUM;
	FX_SET(f->c.sync_leader, "b");
	assert_false(ha_effective_nofailover(&f->v, &f->m)); /* its vote is needed */
	assert_false(ha_effective_nosync(&f->v, &f->m));
	f->m.request.nosync_until_ms = 5;
	assert_true(ha_effective_nosync(&f->v, &f->m));
	free(f);
}

/* X73: a took over for a request by hand, behind by more than the lag rule allows, and was lost
 * before it was promoted. By /sync nobody else may lead. */
static void test_took_over_and_was_lost(void **state)
{
	(void)state;
	static const struct {
		const char *led, *sync_leader;
		unsigned voters;
		int64_t timeline;
		bool wins;
		int64_t reserved; /* the LSN of /status is on the member's timeline, if not 0 */
	} rows[] = {
		{ "c", "a", 0, 2, true, 0 },
		{ "a", "a", 0, 2, false, 0 }, /* /status is its own: it lost something since */
		{ "", "a", 0, 2, false, 0 },
		{ "c", "b", 0, 2, false, 0 },
		{ "c", "a", 1, 2, false, 0 }, /* b has everything */
		{ "c", "a", 0, 3, false, 0 }, /* it was promoted */
		{ "c", "a", 0, 3, false, 3 }, /* the same, and it has written /status */
		{ "a", "a", 0, 3, true, 4 },  /* it reserved timeline 4, and never began it */
		{ "", "a", 0, 2, true, 1 },   /* timeline 2 is that of a remote primary */
		{ "a", "b", 0, 3, false, 4 },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = fx_new();
		fx_pg(f, 'R');
		f->set.sync_mode = SYNC_PRIORITY;
		f->c.sync_key_exists = true;
		FX_SET(f->c.sync_leader, rows[i].sync_leader);
		FX_SET(f->voters[0], "b");
		f->c.sync_voter_count = rows[i].voters;
		f->c.history_count = 1;
		f->history[0] = (struct history_row){ .timeline = 1, .lsn = 500 };
		FX_SET(f->history[0].new_leader, rows[i].led);
		f->sql.timeline = rows[i].timeline;
		f->c.status_present = true;
		f->c.status_timeline = rows[i].reserved;
		f->c.last_lsn_timeline = rows[i].reserved != 0 ? rows[i].timeline : 0;
		f->c.last_lsn = 1000 + (uint64_t)f->set.maximum_lag_on_failover + 1;
		fx_peer(f, "b", 1000);
		fx_peer(f, "c", 1000);
		fx_run(f);
		assert_int_equal(fx_find(f, HA_ACQUIRE) != NULL, rows[i].wins);
		free(f);
	}
}

/* X73 without synchronous mode: a wrote /failsafe while it waited for its promotion. */
static void test_took_over_in_failsafe_mode(void **state)
{
	(void)state;
	static const struct {
		const char *led;
		unsigned mapped;
		bool wins;
	} rows[] = { { "c", 1, true }, { "a", 1, false }, { "c", 2, false }, { "c", 0, false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = fx_new();
		fx_pg(f, 'R');
		f->m.started_ms = 1;
		f->set.failsafe_mode = f->c.failsafe_present = true;
		FX_SET(f->failsafe[0].name, "a");
		FX_SET(f->failsafe[1].name, "b");
		f->c.failsafe_count = rows[i].mapped;
		f->c.history_count = 1;
		f->history[0] = (struct history_row){ .timeline = 1, .lsn = 500 };
		FX_SET(f->history[0].new_leader, rows[i].led);
		f->sql.timeline = 2;
		f->c.status_present = true;
		f->c.last_lsn = 1000 + (uint64_t)f->set.maximum_lag_on_failover + 1;
		fx_peer(f, "b", 1000);
		fx_peer(f, "c", 1000);
		fx_run(f);
		assert_int_equal(fx_find(f, HA_ACQUIRE) != NULL, rows[i].wins);
		free(f);
	}
}

/* X300: the leader's LSN in /status is far ahead of all standbys. */
static void test_lag_of_a_standby_with_every_commit(void **state)
{
	(void)state;
	static const struct {
		const char *what, *sync_leader, *voters, *commit;
		enum sync_mode mode;
		int quorum;
		bool managed, c_responds, wins;
	} rows[] = {
		{ "the quorum votes", "b", "ac", "on", SYNC_QUORUM, 1, true, true, true },
		{ "a vote is missing", "b", "ac", "on", SYNC_QUORUM, 1, true, false, false },
		{ "not listed, with the votes", "b", "c", "on", SYNC_QUORUM, 0, true, true, true },
		{ "the synchronous standby", "b", "a", "on", SYNC_PRIORITY, 0, true, false, true },
		{ "another is synchronous", "b", "c", "on", SYNC_PRIORITY, 0, true, true, false },
		{ "not of pgregent init", "b", "ac", "on", SYNC_QUORUM, 1, false, true, false },
		{ "asynchronous", "b", "ac", "on", SYNC_OFF, 1, true, true, false },
		{ "/sync is empty", "", "", "on", SYNC_QUORUM, 0, true, true, false },
		{ "commits do not wait", "b", "ac", "local", SYNC_QUORUM, 1, true, true, false },
		{ "the leader has lost data", "a", "bc", "on", SYNC_QUORUM, 1, true, true, false },
	};
	for (unsigned run = 0; run < 2 * ARRAY_LEN(rows); run++) {
		unsigned i = run / 2;
		struct fx *f = fx_new();
		fx_pg(f, 'R');
		*(run % 2 == 0 ? &f->set.managed : &f->set.of_chart) = rows[i].managed;
		f->set.sync_mode = rows[i].mode;
		FX_SET(f->sql.synchronous_commit, rows[i].commit);
		f->c.sync_key_exists = f->c.status_present = true;
		FX_SET(f->c.sync_leader, rows[i].sync_leader);
		f->c.sync_quorum = rows[i].quorum;
		for (const char *v = rows[i].voters; *v != '\0'; v++)
			f->voters[f->c.sync_voter_count++][0] = *v;
		f->c.last_lsn = 1000 + (uint64_t)f->set.maximum_lag_on_failover + 1;
		if (rows[i].c_responds)
			fx_peer(f, "c", 1000);
		fx_run(f);
		if ((fx_find(f, HA_ACQUIRE) != NULL) != rows[i].wins)
			fail_msg("%s: %s\n%s", rows[i].what, f->plan.reason, f->notes);
		free(f);
	}
}

/* max_timelines_history has removed the row of this member's timeline 1. Its LSN is 1000. */
static void test_diverged_before_the_oldest_row_of_history(void **state)
{
	(void)state;
	for (uint64_t end = 999; end <= 1000; end++) {
		struct fx *f = fx_new();
		fx_pg(f, 'R');
		f->c.history_count = 1;
		f->history[0] = (struct history_row){ .timeline = 2, .lsn = end };
		fx_run(f);
		assert_int_equal(fx_find(f, HA_ACQUIRE) != NULL, end == 1000);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_race),
		cmocka_unit_test(test_lost_sync_key),
		cmocka_unit_test(test_stream_of_an_unseen_leader),
		cmocka_unit_test(test_restored_sync_key),
		cmocka_unit_test(test_own_unrecorded_timeline),
		cmocka_unit_test(test_peer_promoted_by_hand),
		cmocka_unit_test(test_own_promotion_by_hand),
		cmocka_unit_test(test_single_user_mode_by_hand),
		cmocka_unit_test(test_start_by_hand),
		cmocka_unit_test(test_restored_sync_key_with_revisions),
		cmocka_unit_test(test_last_leader_with_older_data),
		cmocka_unit_test(test_older_volume_of_a_lone_leader),
		cmocka_unit_test(test_lost_wal_is_not_noted_in_a_directory_without_data),
		cmocka_unit_test(test_crash_recovery_does_not_hide_older_data),
		cmocka_unit_test(test_effective_tags),
		cmocka_unit_test(test_took_over_and_was_lost),
		cmocka_unit_test(test_took_over_in_failsafe_mode),
		cmocka_unit_test(test_lag_of_a_standby_with_every_commit),
		cmocka_unit_test(test_diverged_before_the_oldest_row_of_history),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
