/* worker/ha: a promotion that does not finish. When the member gives way, and when it must not
 * (G4, X95). */
#include "tests/unit/lib/ha_fixture.h"

/* "a" was told to promote half a ttl ago, and "b" has all its WAL. */
static struct fx *stalled(void)
{
	struct fx *f = fx_new();
	fx_pg(f, 'R');
	fx_leader(f, "a");
	fx_lock(f, LOCK_HELD);
	f->v.role = PG_ROLE_PROMOTED;
	f->v.promote_sent = f->v.task_promote_committed = true;
	f->set.sync_mode = SYNC_PRIORITY;
	f->c.sync_key_exists = true;
	FX_SET(f->c.sync_leader, "a");
	fx_peer(f, "b", 1000);
	fx_run(f);
	assert_string_equal(f->plan.rule, "G4");
	assert_true(f->plan.waits);
	f->v.now_ms += f->set.ttl_ms / 2;
	f->v.startup_cpu_ms += 10; /* a process that waits uses a little */
	fx_lock(f, LOCK_HELD);
	return f;
}

static void stop(struct fx *f)
{
	fx_run(f);
	assert_true(fx_find(f, HA_STOP_PG));
	assert_false(
		fx_find(f, HA_WRITE_SYNC) || fx_find(f, HA_RELEASE) || fx_find(f, HA_TASK_START));
	fx_pg(f, 'd');
}

static void test_gives_way_after_the_stop(void **state)
{
	(void)state;
	struct fx *f = stalled();
	stop(f);
	fx_run(f);
	assert_string_equal(f->plan.rule, "X95");
	assert_true(f->c.sync_voter_count == 1 && str_eq(f->voters[0], "b"));
	assert_int_equal(f->m.demote.mode, DEMOTE_IMMEDIATE);
	free(f);
}

static void test_keeps_the_key_if_promoted_meanwhile(void **state)
{
	(void)state;
	struct fx *f = stalled();
	stop(f);
	f->files.standby_signal = false;
	fx_run(f);
	assert_int_equal(f->c.sync_voter_count, 0);
	assert_int_equal(f->m.demote.mode, 0);
	assert_int_equal(f->plan.verdict, VERDICT_HOLD);
	free(f);
}

static void test_a_failed_query_does_not_end_the_promotion(void **state)
{
	(void)state;
	struct fx *f = stalled();
	f->v.now_ms -= f->set.ttl_ms / 2;
	f->sql.valid = false;
	f->sql.failed_since_ms = f->v.now_ms;
	f->files.control.state = PG_DB_IN_ARCHIVE_RECOVERY;
	f->files.read_at_ms = f->v.now_ms;
	fx_run(f);
	assert_null(fx_find(f, HA_SET_ROLE));
	f->files.control.state = PG_DB_IN_PRODUCTION;
	fx_run(f);
	assert_non_null(fx_find(f, HA_SET_ROLE));
	free(f);
}

static void test_goes_on(void **state)
{
	(void)state;
	for (int i = 0; i < 7; i++) {
		struct fx *f = stalled();
		switch (i) {
		case 0: f->sql.replay_lsn--; break; /* any change of it is progress */
		case 1: f->peers[0].position--; break;
		case 2: f->peers[0].timeline++; break;
		case 3: f->peers[0].nofailover = true; break;
		case 4: f->peers[0].answered = false; break;
		case 5: f->v.startup_cpu_ms += 50; break;
		default: f->sql.wal_end_unknown = true;
		}
		fx_run(f);
		assert_string_equal(f->plan.rule, "G4");
		assert_false(fx_find(f, HA_STOP_PG));
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_gives_way_after_the_stop),
		cmocka_unit_test(test_keeps_the_key_if_promoted_meanwhile),
		cmocka_unit_test(test_goes_on),
		cmocka_unit_test(test_a_failed_query_does_not_end_the_promotion),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
