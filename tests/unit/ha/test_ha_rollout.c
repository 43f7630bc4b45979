/* What a rollout of pods needs: when a new standby "a" is ready, which pod takes over from a leader
 * that stops (X330), and how soon a stop of all of them ends. */
#include "common/model/ha_forecast.h"
#include "common/model/ha_settling.h"
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/switchover/demotion.h"

#define NEVER (-1)

/* The agent of "a" has just started. It streams from "b", in quorum mode and in failsafe mode. */
static struct fx *new_standby(void)
{
	static const char *const names[] = { "a", "b", "c" };
	struct fx *f = fx_new();
	fx_as_replica(f);
	f->m.started_ms = f->v.now_ms;
	f->sql.receiver_streaming = true;
	f->set.in_kubernetes = f->set.failsafe_mode = f->c.failsafe_present = true;
	for (unsigned i = 0; i < ARRAY_LEN(names); i++)
		FX_SET(f->failsafe[f->c.failsafe_count++].name, names[i]);
	f->set.sync_mode = SYNC_QUORUM;
	f->c.sync_key_exists = true;
	f->c.sync_quorum = 1;
	f->c.sync_voter_count = 2;
	FX_SET(f->c.sync_leader, "b");
	FX_SET(f->voters[0], "c");
	FX_SET(f->voters[1], "a");
	FX_SET(f->c.last_leader, "b");
	fx_peer(f, "c", 1000);
	return f;
}

static void settle(struct fx *f, struct settling *settling)
{
	static struct forecast_work work;
	static struct forecast_poll poll;
	struct forecast forecast = { .answer = FORECAST_UNKNOWN };
	f->sql.asked_at_ms = f->v.now_ms;
	fx_run(f);
	poll.count = f->peer_count;
	memcpy(poll.peers, f->peers, sizeof(f->peers));
	ha_forecast(&f->v, &f->m, &poll, &work, &forecast);
	ha_settle(&f->v, &f->m, &forecast, settling);
}

static void nothing(struct fx *f)
{
	(void)f;
}

static void outside_sync(struct fx *f)
{
	f->c.sync_voter_count = 1;
	f->c.sync_quorum = 0;
}

static void outside_failsafe(struct fx *f)
{
	FX_SET(f->failsafe[0].name, "d");
}

static void voter_is_silent(struct fx *f)
{
	f->peers[0].answered = false;
}

static void older_leader(struct fx *f)
{
	f->c.last_leader[0] = '\0';
}

static void standby_cluster(struct fx *f)
{
	older_leader(f);
	f->set.standby_cluster = true;
	FX_SET(f->set.standby_host, "remote");
}

static void does_not_stream(struct fx *f)
{
	f->sql.receiver_streaming = false;
}

static void nofailover(struct fx *f)
{
	f->set.tags.nofailover = true;
}

static void nosync(struct fx *f)
{
	outside_sync(f);
	f->set.tags.nosync = true;
}

static void another_is_synchronous(struct fx *f)
{
	outside_sync(f);
	f->set.sync_mode = SYNC_PRIORITY;
}

static void none_is_synchronous(struct fx *f)
{
	another_is_synchronous(f);
	f->c.sync_voter_count = 0;
}

static void paused(struct fx *f)
{
	outside_sync(f);
	f->set.pause = true;
}

static void test_when_a_new_standby_has_settled(void **state)
{
	(void)state;
	static const struct {
		void (*change)(struct fx *f);
		int after_s;
	} rows[] = { { nothing, 0 }, { nofailover, 0 }, { nosync, 0 },
		{ another_is_synchronous, 0 }, { paused, 0 }, { older_leader, 30 },
		{ standby_cluster, 30 }, { outside_sync, 50 }, { none_is_synchronous, 50 },
		{ outside_failsafe, 50 }, { voter_is_silent, 50 }, { does_not_stream, NEVER } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = new_standby();
		struct settling settling = { 0 };
		int after_s = NEVER;
		rows[i].change(f);
		for (int s = 0; s < 200 && after_s == NEVER; s++, f->v.now_ms += 1000) {
			settle(f, &settling);
			after_s = settling.settled ? s : NEVER;
			if (s == 0 && !settling.settled)
				assert_in_range(settling.look_ms - f->v.now_ms, 1, 500);
		}
		if (after_s != rows[i].after_s || settling.look_ms != 0)
			fail_msg("row %u: after %d s", i, after_s);
		free(f);
	}
}

static void test_only_a_restart_unsettles(void **state)
{
	(void)state;
	struct fx *f = new_standby();
	struct settling settling = { 0 };
	settle(f, &settling);
	outside_sync(f);
	f->v.store = STORE_FAILING;
	settle(f, &settling);
	assert_true(settling.settled);
	f->v.store = STORE_OK;
	f->v.generation++;
	settle(f, &settling);
	assert_false(settling.settled);
	free(f);
}

static struct fx *leader_has_stopped(void)
{
	struct fx *f = new_standby();
	fx_run(f);
	fx_leader(f, "");
	f->c.last_leader_stopped = true;
	return f;
}

static void elsewhere(struct fx *f)
{
	f->set.in_kubernetes = false;
}

static void switchover(struct fx *f)
{
	f->c.last_leader_stopped = false;
	f->c.last_leader_demoted = true;
}

static void has_less_wal(struct fx *f)
{
	f->peers[0].position--;
}

static void has_lower_priority(struct fx *f)
{
	f->set.tags.failover_priority = 2;
}

static void is_stopping(struct fx *f)
{
	f->members[2].tags.nosync = true;
}

static void has_just_started(struct fx *f)
{
	f->members[2].returning = RETURNING_FROM_STOP;
}

static void would_not_win(struct fx *f)
{
	f->members[2].forecast =
		(struct forecast){ .answer = FORECAST_NO, .sync_hash = forecast_sync_hash(&f->c) };
}

/* As text, "aa" comes before "c". */
static void this_name_is_longer(struct fx *f)
{
	FX_SET(f->v.name, "aa");
	FX_SET(f->members[0].name, "aa");
	FX_SET(f->voters[1], "aa");
	FX_SET(f->failsafe[0].name, "aa");
}

static void test_who_waits_for_a_higher_pod(void **state)
{
	(void)state;
	static void (*const no_wait[])(struct fx * f) = { elsewhere, switchover, has_less_wal,
		has_lower_priority, is_stopping, has_just_started, would_not_win,
		this_name_is_longer };
	struct fx *f = leader_has_stopped();
	fx_run(f);
	fx_expect(f, "X330");
	assert_int_equal(f->plan.next_run_ms, f->v.now_ms + 2000);
	f->v.now_ms += 2000;
	fx_run(f);
	assert_non_null(fx_find(f, HA_ACQUIRE));
	free(f);
	for (unsigned i = 0; i < ARRAY_LEN(no_wait); i++) {
		f = leader_has_stopped();
		no_wait[i](f);
		f->acquire = HA_OUT_CONFLICT;
		fx_run(f);
		if (fx_find(f, HA_ACQUIRE) == NULL)
			fail_msg("row %u: %s", i, f->plan.reason);
		free(f);
	}
}

static void test_a_stopping_leader_gives_all_standbys_a_moment(void **state)
{
	(void)state;
	static const struct {
		bool in_kubernetes, exited;
		int64_t after_ms;
		enum demotion_next next;
	} rows[] = { { true, false, 199, DEMOTION_ASK }, { true, false, 200, DEMOTION_RELEASE },
		{ true, true, 0, DEMOTION_RELEASE }, { false, false, 0, DEMOTION_RELEASE } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = fx_new();
		fx_as_leader(f);
		f->set.in_kubernetes = rows[i].in_kubernetes;
		f->v.request.shutdown = true;
		fx_run(f);
		struct demotion d = demotion_of(&fx_task(f)->task, fx_task(f)->name_count);
		fx_peer(f, "b", 1001);
		demotion_shut_down(&d, 1000, FX_NOW, FX_NOW);
		demotion_heard(&d, f->peers, 1, FX_NOW, FX_NOW);
		if (demotion_next(&d, rows[i].exited, false, FX_NOW + rows[i].after_ms) !=
			rows[i].next)
			fail_msg("row %u", i);
		free(f);
	}
}

/* While "c" stays, it needs the vote of "a" to take over. */
static void test_a_standby_stops_at_once_if_all_do(void **state)
{
	(void)state;
	struct fx *f = leader_has_stopped();
	f->v.request.shutdown = true;
	fx_run(f);
	fx_expect(f, "N1");
	is_stopping(f);
	fx_run(f);
	fx_expect_task(f, TASK_DEMOTE);
	free(f);
}

/* The DCS has no keys but those of the members. The chart has three pods. */
static struct fx *in_new_namespace(char mine, char of_c)
{
	struct fx *f = fx_new();
	fx_pg(f, mine);
	f->set.chart_replicas = 3;
	f->set.stopped_leader_timeout_ms = 600000;
	f->c.config_present = f->c.config_valid = false;
	f->c.init_present = mine != 'E';
	if (mine == 'E')
		f->c.init[0] = '\0';
	fx_member(f, 1, "b", "uninitialized");
	fx_member(f, 2, "c", of_c == 'R' || of_c == 'S' ? "replica" : "uninitialized");
	if (of_c != 'R')
		FX_SET(f->members[2].state, of_c == 'S' ? "starting" : "stopped");
	f->members[2].returning = of_c == 'D' ? RETURNING_FROM_CRASH : RETURNING_NO;
	f->c.member_count -= of_c == '-';
	return f;
}

static bool goes_ahead(struct fx *f)
{
	fx_run(f);
	return fx_find(f, HA_ACQUIRE) != NULL || fx_find(f, HA_RACE_INIT) != NULL;
}

/* X370. The letters are those of fx_pg(), and '-' is a pod that has not started. */
static void test_the_first_leader_waits_for_all_pods(void **state)
{
	(void)state;
	static const struct {
		char mine, of_c;
		int64_t wait_ms;
	} rows[] = { { 'E', 'E', 2000 }, { 'E', '-', 600000 }, { 'E', 'R', 600000 },
		{ 'E', 'D', 600000 }, { 'R', 'E', 2000 }, { 'R', 'R', 2000 }, { 'R', '-', 600000 },
		{ 'R', 'S', 600000 }, { 'R', 'D', 600000 } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = in_new_namespace(rows[i].mine, rows[i].of_c);
		bool early = goes_ahead(f);
		f->v.now_ms += rows[i].wait_ms - 1;
		early |= goes_ahead(f);
		f->v.now_ms++;
		if (early || !goes_ahead(f))
			fail_msg("row %u: %s", i, f->plan.reason);
		free(f);
	}
}

static void test_who_does_not_wait_for_all_pods(void **state)
{
	(void)state;
	enum { ONE_POD, HAS_CONFIG, SAW_LEADER, FAILOVER, TURNED_OFF, CASES };
	for (int i = 0; i < CASES; i++) {
		struct fx *f = in_new_namespace('R', '-');
		f->set.chart_replicas = i == ONE_POD ? 1 : 3;
		f->c.config_present = i == HAS_CONFIG;
		FX_SET(f->m.seen.leader, i == SAW_LEADER ? "c" : "");
		f->c.failover_present = i == FAILOVER;
		FX_SET(f->c.failover_candidate, i == FAILOVER ? "a" : "");
		f->set.stopped_leader_timeout_ms *= i != TURNED_OFF;
		if (!goes_ahead(f))
			fail_msg("case %d: %s", i, f->plan.reason);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_when_a_new_standby_has_settled),
		cmocka_unit_test(test_only_a_restart_unsettles),
		cmocka_unit_test(test_who_waits_for_a_higher_pod),
		cmocka_unit_test(test_a_stopping_leader_gives_all_standbys_a_moment),
		cmocka_unit_test(test_a_standby_stops_at_once_if_all_do),
		cmocka_unit_test(test_the_first_leader_waits_for_all_pods),
		cmocka_unit_test(test_who_does_not_wait_for_all_pods),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
