/* The length that fast_failover: auto chooses, and what the leader a writes to its DCS key. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/dcs/tuning_key.h"
#include "worker/ha/lease/tuner.h"

#define T0	100000
#define HOUR_MS 3600000

static struct scene {
	struct member members[2];
	char voters[1][LIMIT_NAME];
	struct cluster c;
	struct settings set;
	struct keeper keeper;
	struct heartbeat_report heartbeat;
	struct short_lease_facts f;
	struct arming a;
	struct tuner t;
	int64_t now_ms;
	unsigned writes;
	bool dcs_down, peer_silent;
} scene;

static int set_up(void **state)
{
	(void)state;
	scene = (struct scene){
		.members = { { .name = "a", .has_heartbeat = true, .heartbeat_key = { 1 } },
			{ .name = "b", .has_heartbeat = true, .heartbeat_key = { 2 } } },
		.voters = { "b" },
		.c = { .leader_present = true,
			.leader = "a",
			.sync_leader = "a",
			.sync_voters = scene.voters,
			.sync_voter_count = 1,
			.members = scene.members,
			.member_count = 2 },
		.set = { .ttl_ms = 8000,
			.loop_wait_ms = 1000,
			.fast_failover_auto = true,
			.sync_mode = SYNC_QUORUM },
		.keeper = { .phase = KEEPER_HOLDING,
			.lease_until_ms = INT64_MAX,
			.acked_until_ms = INT64_MAX },
		.heartbeat = { .id = 1, .epoch = 7, .granted_ms = { T0 } },
		.f = { "a", &scene.set, &scene.c, &scene.keeper, &scene.heartbeat, true, false,
			true },
		.a = { .phase = ARMING_ARMED, .lease = { .epoch = 7, .voters = { 2 } } },
		.now_ms = T0
	};
	scene.heartbeat.peers[0] =
		(struct heartbeat_peer){ heartbeat_id(scene.members[1].heartbeat_key), T0, 1 };
	settings_take_tuning(&scene.set, &scene.c.tuning);
	return 0;
}

/* Each write goes through the stored form. */
static void step(int64_t after_ms)
{
	struct tuner_plan plan;
	scene.now_ms += after_ms;
	if (!scene.peer_silent)
		scene.heartbeat.peers[0].answered_ms = scene.now_ms;
	tuner_step(&scene.t, &scene.f, &scene.a, scene.now_ms, 1700000000, &plan);
	scene.writes += plan.writes;
	if (!plan.writes || scene.dcs_down)
		return;
	json_t *value = lease_tuning_encode(&plan.key);
	lease_tuning_decode(value, &scene.c.tuning);
	json_decref(value);
	scene.c.tuning.version = plan.key.version + 1;
	settings_take_tuning(&scene.set, &scene.c.tuning);
}

static void run_for(int64_t ms)
{
	for (int64_t until_ms = scene.now_ms + ms; scene.now_ms < until_ms;)
		step(ms < HOUR_MS ? 100 : 10000);
}

/* The counters are those that pgregent-heartbeat keeps. */
static void stall(int64_t ms)
{
	for (unsigned i = 0; i < OBSERVED_LEASES; i++)
		scene.heartbeat.expiries[i] += ms > short_lease_survives_ms(observed_leases_ms[i]);
	int64_t pace_ms = arming_pace_ms(&scene.f, scene.now_ms);
	step(ms + short_lease_interval_ms(pace_ms));
}

static void it_begins_at_3_s_and_falls_after_the_quiet_time(void **state)
{
	(void)state;
	assert_int_equal(settings_dcs_lease_ms(&scene.set), 8000);
	step(0);
	assert_int_equal(settings_dcs_lease_ms(&scene.set), 20000);
	assert_int_equal(scene.set.loop_wait_ms, 2000);
	run_for(24 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 3000);
	run_for(2 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 1500);
	scene.writes = 0;
	run_for(5 * HOUR_MS);
	assert_int_equal(scene.writes, 0);
}

static void a_stall_raises_it_at_once_and_for_eight_days(void **state)
{
	static const struct {
		int64_t stall_ms, lease_ms;
	} rows[] = { { 400, 1500 }, { 600, 1500 }, { 700, 2000 }, { 1000, 3000 }, { 2000, 5000 },
		{ 3000, 8000 }, { 11000, 8000 }, { 13000, 1500 } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		set_up(state);
		scene.c.tuning.observed_s = QUIET_TIME_S;
		step(0);
		stall(rows[i].stall_ms);
		assert_int_equal(scene.set.fast_failover_ms, rows[i].lease_ms);
		if (rows[i].lease_ms == 1500)
			continue;
		assert_int_equal(lease_tuning_cause(&scene.c.tuning)->ms, rows[i].stall_ms);
		assert_string_equal(lease_tuning_cause(&scene.c.tuning)->member, "a");
		run_for(191 * HOUR_MS);
		assert_int_equal(scene.set.fast_failover_ms, rows[i].lease_ms);
		run_for(2 * HOUR_MS);
		assert_int_equal(scene.set.fast_failover_ms, 1500);
	}
}

static void a_slow_worker_is_no_stall(void **state)
{
	(void)state;
	step(0);
	step(5000);
	assert_int_equal(scene.set.fast_failover_ms, 3000);
}

static void a_shorter_stall_outlasts_a_longer_one(void **state)
{
	(void)state;
	step(0);
	stall(3000);
	run_for(100 * HOUR_MS);
	stall(2000);
	run_for(100 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 5000);
}

static void a_former_leader_reports_its_fence_when_the_dcs_responds(void **state)
{
	(void)state;
	step(0);
	scene.keeper = (struct keeper){ .phase = KEEPER_IDLE };
	scene.dcs_down = true;
	scene.writes = 0;
	tuner_take_expiry(&scene.t, 3000, 3200);
	run_for(5000);
	assert_int_equal(scene.writes, 5);
	scene.dcs_down = false;
	run_for(2000);
	assert_int_equal(scene.set.fast_failover_ms, 8000);
	assert_true(lease_tuning_cause(&scene.c.tuning)->fenced && scene.c.tuning.patient);
}

static void it_turns_itself_off_and_on(void **state)
{
	(void)state;
	step(0);
	tuner_take_expiry(&scene.t, 8000, 9000);
	scene.a.phase = ARMING_OFF;
	run_for(100 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 0);
	assert_int_equal(settings_dcs_lease_ms(&scene.set), 20000);
	stall(9000);
	run_for(191 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 0);
	run_for(2 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 1500);
}

static void without_the_short_lease_the_timings_are_the_configured_ones(void **state)
{
	(void)state;
	step(0);
	scene.a.phase = ARMING_OFF;
	scene.peer_silent = true;
	run_for(PATIENCE_GRACE_MS);
	assert_true(scene.set.patient);
	run_for(200);
	assert_int_equal(settings_dcs_lease_ms(&scene.set), 8000);
	assert_int_equal(scene.set.loop_wait_ms, 1000);
	assert_int_equal(settings_silence_ms(&scene.set), 0);
	run_for(30 * HOUR_MS);
	assert_int_equal(scene.set.fast_failover_ms, 3000);

	const char *member;
	scene.set.dcs_needs_each_voter = true;
	assert_non_null(strstr(arming_obstacle(&scene.f, &member), "fewer than three"));
	scene.set.dcs_needs_each_voter = false;

	/* Failsafe mode counts on ttl, whatever the key says. */
	scene.c.tuning.patient = scene.set.failsafe_mode = true;
	settings_take_tuning(&scene.set, &scene.c.tuning);
	assert_int_equal(settings_dcs_lease_ms(&scene.set), 8000);
}

static void any_stored_value_gives_a_length(void **state)
{
	static const struct {
		const char *text;
		int64_t lease_ms;
	} rows[] = { { "[]", 3000 }, { "{\"observed_s\":-5,\"stalls\":[7,{}]}", 3000 },
		{ "{\"stalls\":[{\"ms\":900}]}", 3000 },
		{ "{\"stalls\":[{\"ms\":900,\"lease_ms\":4000}]}", 5000 },
		{ "{\"stalls\":[{\"ms\":900,\"lease_ms\":60000,\"observed_s\":99999999}]}", 8000 },
		{ "{\"stalls\":[{\"ms\":9000,\"lease_ms\":0}]}", 0 } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct lease_tuning t;
		json_t *value = json_loads(rows[i].text, 0, NULL);
		lease_tuning_decode(value, &t);
		json_decref(value);
		assert_int_equal(lease_level_ms(lease_tuning_level(&t)), rows[i].lease_ms);
		assert_in_range(lease_tuning_left_s(&t), 1, STALL_MEMORY_S);
	}
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup(f, set_up)
	const struct CMUnitTest tests[] = { TEST(it_begins_at_3_s_and_falls_after_the_quiet_time),
		TEST(a_stall_raises_it_at_once_and_for_eight_days), TEST(a_slow_worker_is_no_stall),
		TEST(a_shorter_stall_outlasts_a_longer_one),
		TEST(a_former_leader_reports_its_fence_when_the_dcs_responds),
		TEST(it_turns_itself_off_and_on),
		TEST(without_the_short_lease_the_timings_are_the_configured_ones),
		TEST(any_stored_value_gives_a_length) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
