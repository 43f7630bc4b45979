/* When the leader a is under the short lease, and when another member deletes its key. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "worker/ha/lease/revocation.h"

#define T0 100000

static struct scene {
	struct member members[4];
	char voters[1][LIMIT_NAME];
	struct cluster c;
	struct settings set;
	struct keeper keeper;
	struct heartbeat_report heartbeat;
	struct short_lease_facts f;
	struct arming a;
} scene;

static uint64_t id_of(unsigned member)
{
	return heartbeat_id(scene.members[member].heartbeat_key);
}

static void answer_at(int64_t at_ms)
{
	for (unsigned i = 1; i < 4; i++)
		scene.heartbeat.peers[i - 1] = (struct heartbeat_peer){ id_of(i), at_ms, 1 };
}

static int set_up(void **state)
{
	(void)state;
	scene = (struct scene){ .voters = { "d" },
		.c = { .leader_present = true,
			.leader = "a",
			.leader_version = 7,
			.whole_to = 7,
			.sync_leader = "a",
			.sync_voters = scene.voters,
			.sync_voter_count = 1,
			.members = scene.members,
			.member_count = 4 },
		.set = { .fast_failover_ms = 1500, .sync_mode = SYNC_PRIORITY },
		.keeper = { .phase = KEEPER_HOLDING,
			.key_version = 7,
			.lease_until_ms = 2 * T0,
			.acked_until_ms = 2 * T0 },
		.f = { "a", &scene.set, &scene.c, &scene.keeper, &scene.heartbeat, true, false,
			true },
		.a = { .phase = ARMING_OFF } };
	for (unsigned i = 0; i < 4; i++)
		scene.members[i] = (struct member){ .name = { (char)('a' + i) },
			.has_heartbeat = true,
			.heartbeat_key = { (uint8_t)(i + 1) } };
	scene.heartbeat.id = id_of(0);
	answer_at(T0);
	return 0;
}

static struct arming_plan step(int64_t after_ms)
{
	return arming_step(&scene.a, &scene.f, T0 + after_ms);
}

static void arm(void)
{
	assert_true(step(0).tells_supervisor);
	assert_false(step(1).tells_heartbeat);
	arming_take_answer(&scene.a, true);
	assert_true(step(2).tells_heartbeat);
	scene.heartbeat.epoch = 7;
}

static void test_the_synchronous_standby_is_the_first_voter(void **state)
{
	(void)state;
	arm();
	assert_int_equal(scene.a.lease.epoch, 7);
	assert_true(scene.a.lease.voters[0] == id_of(3) && scene.a.lease.voters[1] == id_of(1));
	assert_int_equal(arming_fence_ms(&scene.a), T0 + 1100);
}

static void test_each_obstacle_disarms_and_prevents_arming(void **state)
{
	bool *const flags[] = { &scene.set.pause, &scene.set.failsafe_mode,
		&scene.set.standby_cluster, &scene.set.stopped_cluster, &scene.f.agent_upgrades,
		&scene.f.dcs_can_revoke, &scene.members[2].has_heartbeat };
	for (unsigned i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
		set_up(state);
		arm();
		*flags[i] = !*flags[i];
		assert_true(step(10).rewrites_key);
		scene.keeper.key_version = scene.c.leader_version = 8;
		assert_true(step(20).tells_supervisor);
		assert_false(step(30).tells_supervisor);
		assert_int_equal(scene.a.phase, ARMING_OFF);
	}
}

static void assert_obstacle(void **state, const char *text)
{
	const char *member, *obstacle = arming_obstacle(&scene.f, &member);
	assert_true(obstacle != NULL && strstr(obstacle, text) != NULL);
	assert_false(step(0).tells_supervisor);
	set_up(state);
}

static void test_operations_and_members_that_suspend_the_lease(void **state)
{
	scene.c.restore.phase = RESTORE_PREPARING;
	assert_obstacle(state, "a restore");
	scene.c.pg_upgrade.phase = PGU_PREPARING;
	assert_obstacle(state, "a major upgrade");
	scene.set.watchdog_mode = WATCHDOG_REQUIRED;
	assert_obstacle(state, "watchdog.mode");
	scene.members[2] = (struct member){ .name = "c", .is_patroni = true };
	assert_obstacle(state, "runs Patroni");
}

static void test_one_silent_voter_is_replaced_and_two_cause_a_rest(void **state)
{
	(void)state;
	arm();
	scene.heartbeat.granted_ms[1] = T0 + 500;
	assert_false(step(549).rewrites_key);
	struct arming_plan plan = step(550);
	assert_true(plan.rewrites_key && !plan.voters_are_silent);
	assert_int_equal(arming_fence_ms(&scene.a), T0 + 1600);
	set_up(state);
	arm();
	assert_true(step(550).voters_are_silent);
	scene.keeper.key_version = scene.c.leader_version = 8;
	step(560);
	answer_at(T0 + 30500);
	assert_false(step(30549).tells_supervisor);
	assert_true(step(30550).tells_supervisor);
}

static void test_a_voter_that_has_left_is_not_waited_for(void **state)
{
	(void)state;
	arm();
	scene.c.member_count = 3;
	assert_true(step(10).rewrites_key);
	assert_false(scene.a.expired);
	step(1100);
	assert_true(scene.a.expired);
}

/* The key is gone or has an older version, but the supervisor could still start a primary. */
static void test_only_proof_disarms(void **state)
{
	(void)state;
	arm();
	scene.keeper.key_version = 6;
	assert_false(step(600).tells_supervisor);
	scene.c.leader_present = false;
	scene.c.whole_to = 9;
	scene.keeper.phase = KEEPER_REGAINING;
	assert_false(step(2000).tells_supervisor);
	scene.keeper.phase = KEEPER_IDLE;
	assert_false(step(2001).tells_supervisor);
	scene.keeper.supervisor_has_none = true;
	assert_true(step(2002).tells_supervisor);
}

static void test_a_new_worker_disarms_after_the_adoption(void **state)
{
	(void)state;
	scene.a = (struct arming){ 0 };
	scene.keeper.phase = KEEPER_ADOPTING;
	struct arming_plan plan = step(0);
	assert_false(plan.tells_supervisor || plan.tells_heartbeat);
	scene.keeper.phase = KEEPER_HOLDING;
	assert_true(step(1).tells_supervisor);
	assert_int_equal(scene.a.lease.epoch, 0);
}

static void test_which_votes_delete_the_key(void **state)
{
	struct revocation r = { .version = 0 };
	int64_t wake_ms;
	(void)state;
	scene.f.name = "b";
	scene.heartbeat.ended_epoch = 6;
	scene.heartbeat.ended_leader = id_of(0);
	assert_false(revocation_step(&r, &scene.f, T0, &wake_ms));
	scene.heartbeat.ended_epoch = 7;
	scene.heartbeat.ended_leader = id_of(2);
	assert_false(revocation_step(&r, &scene.f, T0, &wake_ms));
	scene.heartbeat.ended_leader = id_of(0);
	scene.set.pause = true;
	assert_false(revocation_step(&r, &scene.f, T0, &wake_ms));
	scene.set.pause = false;
	assert_true(revocation_step(&r, &scene.f, T0, &wake_ms));
	assert_false(revocation_step(&r, &scene.f, wake_ms - 1, &wake_ms));
	assert_true(revocation_step(&r, &scene.f, wake_ms, &wake_ms));
	scene.c.leader_present = false;
	assert_false(revocation_step(&r, &scene.f, T0 + 1000, &wake_ms));
	assert_string_equal(revocation_fenced_leader(&r, T0 + 2999), "a");
	assert_string_equal(revocation_fenced_leader(&r, T0 + 3000), "");
}

static void test_the_votes_count_for_a_leader_that_has_booted_again(void **state)
{
	struct revocation r = { .version = 0 };
	int64_t wake_ms;
	(void)state;
	scene.f.name = "b";
	assert_false(revocation_step(&r, &scene.f, T0, &wake_ms));
	scene.heartbeat.ended_leader = id_of(0);
	scene.members[0].heartbeat_key[0] = 99;
	assert_false(revocation_step(&r, &scene.f, T0 + 1000, &wake_ms));
	scene.heartbeat.ended_epoch = 7;
	assert_true(revocation_step(&r, &scene.f, T0 + 1500, &wake_ms));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(
			test_the_votes_count_for_a_leader_that_has_booted_again, set_up),
		cmocka_unit_test_setup(test_the_synchronous_standby_is_the_first_voter, set_up),
		cmocka_unit_test_setup(test_each_obstacle_disarms_and_prevents_arming, set_up),
		cmocka_unit_test_setup(
			test_one_silent_voter_is_replaced_and_two_cause_a_rest, set_up),
		cmocka_unit_test_setup(test_a_voter_that_has_left_is_not_waited_for, set_up),
		cmocka_unit_test_setup(test_operations_and_members_that_suspend_the_lease, set_up),
		cmocka_unit_test_setup(test_only_proof_disarms, set_up),
		cmocka_unit_test_setup(test_a_new_worker_disarms_after_the_adoption, set_up),
		cmocka_unit_test_setup(test_which_votes_delete_the_key, set_up),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
