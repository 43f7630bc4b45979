/* Who waits for the last leader around a planned stop, and what /history says (X290 to X292). */
#include "tests/unit/lib/ha_fixture.h"

#define LONG_MS 600000

/* The agent of "a" has started after PostgreSQL had ended in this state. Its standby now runs. The
 * last leader, "b", does not respond, and has last reported the LSN that "a" has. */
static struct fx *returned(enum pg_db_state ended)
{
	struct fx *f = fx_new();
	f->set.last_leader_timeout_ms = 30000;
	f->set.stopped_leader_timeout_ms = LONG_MS;
	f->set.primary_start_timeout_ms = 300000;
	f->v.first_lease = true;
	fx_pg(f, 'D');
	fx_leader(f, "");
	f->files.control.state = ended;
	fx_run(f);
	fx_pg(f, 'R');
	f->v.proc_started_at_ms = f->v.now_ms;
	f->sql.receiver_streaming = false;
	f->c.status_present = true;
	f->c.last_lsn = pg_sql_position(&f->sql);
	FX_SET(f->c.last_leader, "b");
	return f;
}

static void stopped_here(struct fx *f)
{
	f->c.last_leader_stopped = true;
}

static void stopped_later(struct fx *f)
{
	f->c.last_leader_stopped = true;
	f->c.last_lsn += 8;
}

static void unnamed(struct fx *f)
{
	f->c.last_leader[0] = '\0';
}

static void led_itself(struct fx *f)
{
	FX_SET(f->c.last_leader, "a");
}

static void has_less(struct fx *f)
{
	fx_peer(f, "b", f->c.last_lsn - 8);
}

static void starts(struct fx *f)
{
	f->members[1].returning = RETURNING_FROM_CRASH;
}

static void cannot_start(struct fx *f)
{
	starts(f);
	f->members[1].start_fails = true;
}

static void starts_as_sync_leader(struct fx *f)
{
	starts(f);
	f->set.sync_mode = SYNC_PRIORITY;
	FX_SET(f->c.sync_leader, "b");
	FX_SET(f->c.sync_voters[0], "a");
	f->c.sync_voter_count = 1;
}

/* "a" has won once already, and has failed in its promotion. */
static void starts_outside_of_sync(struct fx *f)
{
	starts(f);
	f->set.sync_mode = SYNC_PRIORITY;
	FX_SET(f->c.sync_leader, "a");
}

static void is_level(struct fx *f)
{
	f->members[1].returning = RETURNING_FROM_STOP;
	fx_peer(f, "b", f->c.last_lsn);
}

static void key_of_a_witness(struct fx *f)
{
	FX_SET(f->members[2].streamed_from, "b");
}

static void witness(struct fx *f)
{
	key_of_a_witness(f);
	fx_peer(f, "c", f->c.last_lsn);
}

static void turned_off(struct fx *f)
{
	starts(f);
	f->set.last_leader_timeout_ms = f->set.stopped_leader_timeout_ms = 0;
}

static void test_waits(void **state)
{
	(void)state;
	const enum pg_db_state clean = PG_DB_SHUTDOWNED_IN_RECOVERY,
			       crash = PG_DB_IN_ARCHIVE_RECOVERY;
	const struct {
		enum pg_db_state ended;
		void (*change)(struct fx *f);
		const char *rule; /* that waits */
		int64_t wait_ms;
		const char *reason; /* in /history begins so */
	} rows[] = {
		{ clean, NULL, "X290", LONG_MS, "there was no leader" },
		{ clean, key_of_a_witness, "X290", LONG_MS, "there was no leader" },
		{ crash, stopped_later, "X290", LONG_MS,
			"failover: b was stopped, and its last WAL" },
		{ crash, starts, "X291", 300000, "there was no leader" },
		{ crash, starts_as_sync_leader, "X291", 300000, "there was no leader" },
		{ crash, starts_outside_of_sync, NULL, 0, "there was no leader" },
		{ clean, is_level, "X291", 3000, "switchover from b" },
		{ clean, stopped_here, NULL, 0, "switchover from b" },
		{ clean, led_itself, NULL, 0, "a leads again" },
		{ crash, NULL, NULL, 0, "there was no leader" },
		{ crash, cannot_start, NULL, 0, "there was no leader" },
		{ clean, unnamed, NULL, 0, "there was no leader" },
		{ clean, has_less, NULL, 0, "there was no leader" },
		{ clean, witness, NULL, 0, "there was no leader" },
		{ clean, turned_off, NULL, 0, "there was no leader" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = returned(rows[i].ended);
		if (rows[i].change != NULL)
			rows[i].change(f);
		for (int look = 0; look < 2 && rows[i].rule != NULL; look++) {
			fx_run(f);
			if (!str_eq(f->plan.rule, rows[i].rule))
				fail_msg("row %u: %s", i, f->plan.reason);
			f->v.now_ms += look == 0 ? rows[i].wait_ms - 1 : 1;
		}
		fx_run(f);
		if (fx_find(f, HA_ACQUIRE) == NULL ||
			!str_starts(f->m.timeline.reason, rows[i].reason))
			fail_msg("row %u: %s; %s", i, f->plan.reason, f->m.timeline.reason);
		free(f);
	}
}

/* A DCS that was stopped brings the leader key back, and a cascading standby may stream under it.
 */
static void test_only_a_live_leader_ends_the_return(void **state)
{
	(void)state;
	struct fx *f = returned(PG_DB_SHUTDOWNED_IN_RECOVERY);
	fx_leader(f, "b");
	FX_SET(f->v.following, "c");
	f->v.follow_known = f->sql.receiver_streaming = true;
	fx_run(f);
	assert_int_equal(f->m.timeline.returning, RETURNING_FROM_STOP);
	key_of_a_witness(f);
	fx_run(f);
	assert_int_equal(f->m.timeline.returning, RETURNING_NO);
	free(f);

	f = returned(PG_DB_SHUTDOWNED_IN_RECOVERY);
	fx_leader(f, "b");
	fx_run(f);
	f->v.now_ms += 2 * f->set.ttl_ms;
	fx_run(f);
	assert_int_equal(f->m.timeline.returning, RETURNING_FROM_STOP);
	f->v.now_ms += f->set.ttl_ms;
	fx_run(f);
	assert_int_equal(f->m.timeline.returning, RETURNING_NO);
	free(f);

	f = returned(PG_DB_SHUTDOWNED_IN_RECOVERY);
	f->set.ttl_ms = 8000;
	f->set.loop_wait_ms = 2000;
	f->set.patient = true;
	fx_leader(f, "b");
	fx_run(f);
	f->v.now_ms += PATIENT_TTL_MS;
	fx_run(f);
	assert_int_equal(f->m.timeline.returning, RETURNING_FROM_STOP);
	free(f);
}

/* The aborted upgrade stays in the DCS, but the user has given up the commits of only one leader.
 */
static void test_back_without_the_leader_skips_one_wait(void **state)
{
	(void)state;
	for (int led_since = 0; led_since < 2; led_since++) {
		struct fx *f = returned(PG_DB_SHUTDOWNED_IN_RECOVERY);
		struct pg_upgrade *upgrade = &f->c.pg_upgrade;
		*upgrade = (struct pg_upgrade){ .phase = PGU_UPGRADING, .leader = "gone" };
		FX_SET(upgrade->old_system_id, f->c.init);
		FX_SET(f->c.last_leader, "gone");
		fx_run(f);
		upgrade->phase = PGU_ABORTED;
		FX_SET(upgrade->reason, PGU_LEADER_GIVEN_UP);
		if (led_since) {
			fx_leader(f, "b");
			fx_run(f);
			fx_leader(f, "");
			FX_SET(f->c.last_leader, "b");
		}
		fx_run(f);
		assert_int_equal(str_eq(f->plan.rule, "X290"), led_since);
		assert_int_equal(fx_find(f, HA_ACQUIRE) == NULL, led_since);
		free(f);
	}
}

static void test_an_ended_key_is_released_before_any_start(void **state)
{
	(void)state;
	struct fx *f = fx_new();
	fx_as_leader(f);
	fx_pg(f, 'D');
	f->v.key_ended = true;
	fx_run(f);
	fx_expect(f, "X292");
	assert_non_null(fx_find(f, HA_RELEASE));
	assert_null(fx_find(f, HA_TASK_START));
	free(f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_waits),
		cmocka_unit_test(test_only_a_live_leader_ends_the_return),
		cmocka_unit_test(test_back_without_the_leader_skips_one_wait),
		cmocka_unit_test(test_an_ended_key_is_released_before_any_start),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
