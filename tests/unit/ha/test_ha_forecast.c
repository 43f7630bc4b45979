/* The forecast of standby "a" for the loss of its leader "b", and what a leader makes of those of
 * its standbys (X301). */
#include "common/model/ha_forecast.h"
#include "common/model/may_lead.h"
#include "tests/unit/lib/ha_fixture.h"

static struct forecast_work work;
static struct forecast_poll poll;

static void name_in_sync(struct fx *f, const char *leader, const char *first, const char *second)
{
	f->set.sync_mode = SYNC_QUORUM;
	f->c.sync_key_exists = true;
	f->c.sync_quorum = 1;
	f->c.sync_voter_count = 2;
	FX_SET(f->c.sync_leader, leader);
	FX_SET(f->voters[0], first);
	FX_SET(f->voters[1], second);
}

static struct fx *quorum_standby(void)
{
	struct fx *f = fx_new();
	fx_as_replica(f);
	f->sql.receiver_streaming = true;
	name_in_sync(f, "b", "a", "c");
	fx_peer(f, "c", 1000);
	return f;
}

static struct forecast forecast_of(struct fx *f)
{
	static struct ha_memory before;
	struct forecast result = { .answer = FORECAST_UNKNOWN };
	poll.count = f->peer_count;
	memcpy(poll.peers, f->peers, sizeof(f->peers));
	memcpy(&before, &f->m, sizeof(before));
	ha_forecast(&f->v, &f->m, &poll, &work, &result);
	assert_memory_equal(&before, &f->m, sizeof(before));
	return result;
}

static void nothing(struct fx *f)
{
	(void)f;
}

static void voter_is_better(struct fx *f)
{
	f->peers[0].position = 2000;
	f->peers[0].failover_priority = 5;
}

static void voter_is_silent(struct fx *f)
{
	f->peers[0].answered = false;
}

static void voter_is_tagged(struct fx *f)
{
	f->peers[0].nofailover = true;
}

static void voter_has_no_key(struct fx *f)
{
	f->c.member_count = 2;
}

static void voter_is_not_polled(struct fx *f)
{
	f->peer_count = 0;
}

static void lags(struct fx *f)
{
	f->c.last_lsn = 1000 + (uint64_t)f->set.maximum_lag_on_failover + 1;
}

static void lags_in_a_cluster_of_init(struct fx *f)
{
	lags(f);
	f->set.managed = true;
}

static void has_to_wait(struct fx *f)
{
	f->v.service.fault = SERVICE_FAULT_SESSIONS;
	f->set.primary_race_backoff_ms = 15000;
	f->m.wal.prev_lsn = f->m.wal.lsn = 500;
}

static void is_paused(struct fx *f)
{
	f->set.pause = true;
	f->m.seen.leader_fence = LEADER_UNFENCED;
}

static void has_no_dcs(struct fx *f)
{
	f->v.store = STORE_FAILING;
}

static void is_restarting(struct fx *f)
{
	f->v.task = TASK_RESTART;
}

static void test_forecasts(void **state)
{
	(void)state;
	static const struct {
		void (*arrange)(struct fx *f);
		enum forecast_answer answer;
		unsigned obstacles;
		bool holds_back;
		const char *reason;
	} rows[] = {
		{ nothing, FORECAST_YES, 0, false, "" },
		{ voter_is_better, FORECAST_YES, 0, false, "" },
		{ voter_is_silent, FORECAST_NO, 0, true, "no LSN from the REST API of c" },
		{ voter_is_tagged, FORECAST_NO, 0, true, "not get enough quorum votes" },
		{ voter_has_no_key, FORECAST_NO, 0, true, "not get enough quorum votes" },
		{ voter_is_not_polled, FORECAST_UNKNOWN, 0, false, "" },
		{ lags, FORECAST_NO, LEAD_LAG, false, "maximum replication lag" },
		{ lags_in_a_cluster_of_init, FORECAST_YES, 0, false, "" },
		{ has_to_wait, FORECAST_YES, 0, false, "" },
		{ is_paused, FORECAST_YES, 0, false, "" },
		{ has_no_dcs, FORECAST_NO, 0, true, "DCS" },
		{ is_restarting, FORECAST_NO, 0, false, "restart" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = quorum_standby();
		rows[i].arrange(f);
		struct forecast got = forecast_of(f);
		if (got.answer != rows[i].answer || got.obstacles != rows[i].obstacles ||
			got.holds_back != rows[i].holds_back ||
			strstr(got.reason, rows[i].reason) == NULL)
			fail_msg("row %u: answer %d, obstacles %x, holds back %d: %s", i,
				got.answer, got.obstacles, got.holds_back, got.reason);
		assert_true(got.answer != FORECAST_YES || got.spare_votes == 0);
		free(f);
	}
}

static void test_an_idle_standby_polls_seldom(void **state)
{
	(void)state;
	struct fx *f = quorum_standby();
	(void)forecast_of(f);
	assert_int_equal(work.name_count, 1);
	poll.members_hash = ha_forecast_members_hash(&f->c, "a");
	poll.asked_ms = FX_NOW - 29000;
	f->members[2].xlog_location++;
	assert_false(ha_forecast_poll_is_due(&f->v, &poll, &work, false));
	assert_true(ha_forecast_poll_is_due(&f->v, &poll, &work, true));
	poll.asked_ms = FX_NOW - 31000;
	assert_true(ha_forecast_poll_is_due(&f->v, &poll, &work, false));
	poll.asked_ms = FX_NOW;
	FX_SET(f->members[2].state, "stopping");
	assert_true(ha_forecast_poll_is_due(&f->v, &poll, &work, false));
	free(f);
}

/* '-' publishes none, 's' said yes of another leader, 'l' only lags. */
static struct fx *leader_with(const char *answers)
{
	struct fx *f = fx_new();
	fx_as_leader(f);
	for (unsigned i = 0; i < 2; i++) {
		char c = answers[i];
		f->members[i + 1].forecast =
			(struct forecast){ .answer = c == '-'		    ? FORECAST_NONE
						     : c == 'y' || c == 's' ? FORECAST_YES
									    : FORECAST_NO,
				.leader = { c == 's' ? 'c' : 'a' },
				.sync_hash = forecast_sync_hash(&f->c),
				.obstacles = c == 'l' ? LEAD_LAG : 0 };
		fx_peer(f, f->members[i + 1].name, 2000);
	}
	return f;
}

static void test_a_switchover_needs_a_yes(void **state)
{
	(void)state;
	for (const char *const *row = (const char *const[]){ "yn", "-n", "ny", "sy", NULL };
		*row != NULL; row++) {
		for (int manual_failover = 0; manual_failover <= 1; manual_failover++) {
			struct fx *f = leader_with(*row);
			f->c.failover_present = f->c.failover_key_exists = true;
			FX_SET(f->c.failover_leader, manual_failover ? "" : "a");
			FX_SET(f->c.failover_candidate, "b");
			fx_run(f);
			assert_int_equal(fx_task(f) != NULL, manual_failover || (*row)[1] == 'n');
			free(f);
		}
	}
}

static void test_a_stopping_leader_waits_for_one_that_would_take_over(void **state)
{
	(void)state;
	static const char *const rows[][2] = { { "ny", "c" }, { "yy", "b,c" }, { "nn", "b,c" },
		{ "ly", "b,c" }, { "-y", "b,c" }, { "ns", "b,c" } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = leader_with(rows[i][0]);
		f->v.request.shutdown = true;
		fx_run(f);
		fx_expect_task(f, TASK_DEMOTE);
		assert_string_equal(f->names[fx_task(f) - f->actions], rows[i][1]);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_forecasts),
		cmocka_unit_test(test_an_idle_standby_polls_seldom),
		cmocka_unit_test(test_a_switchover_needs_a_yes),
		cmocka_unit_test(test_a_stopping_leader_waits_for_one_that_would_take_over),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
