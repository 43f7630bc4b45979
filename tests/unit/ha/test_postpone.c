/* What each member postpones in the course of a switchover from a to b, and for how long. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "worker/ha/switchover/postpone.h"

enum postponed { NOTHING, KEY, KEY_AND_CYCLE };

struct scene {
	struct member members[2];
	struct cluster c;
	struct postpone_facts f;
	struct postpone p;
};

static struct scene scene;

static void set_leader(const char *name)
{
	scene.c.leader_present = name[0] != '\0';
	snprintf(scene.c.leader, sizeof(scene.c.leader), "%s", name);
}

static void remove_request(void)
{
	scene.c.failover_present = false;
	scene.c.failover_leader[0] = scene.c.failover_candidate[0] = '\0';
	scene.c.failover_version++;
}

static void report_promotion(void)
{
	snprintf(scene.members[1].role, sizeof(scene.members[1].role), "primary");
}

static void begin_as(const char *name)
{
	scene = (struct scene){ .members = { { .name = "a", .role = "primary" },
					{ .name = "b", .role = "replica" } },
		.c = { .members = scene.members,
			.member_count = 2,
			.failover_present = true,
			.failover_leader = "a",
			.failover_candidate = "b",
			.failover_version = 7 },
		.f = { .c = &scene.c,
			.name = name,
			.now_ms = 1000,
			.wall_us = 5000000,
			.serves = name[0] == 'a',
			.idle_standby = name[0] != 'a' } };
	set_leader("a");
}

static enum postponed after_ms(int64_t ms)
{
	scene.f.now_ms += ms;
	postpone_update(&scene.p, &scene.f);
	assert_true(scene.p.member_key || !scene.p.cycle);
	return scene.p.cycle ? KEY_AND_CYCLE : scene.p.member_key ? KEY : NOTHING;
}

static void begin_stopping(void)
{
	begin_as("a");
	scene.f.demoting = scene.f.stopping = true;
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
}

static void test_the_former_leader(void **state)
{
	(void)state;
	begin_as("a");
	assert_int_equal(after_ms(1), NOTHING);
	scene.f.demoting = true;
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
	assert_int_equal(after_ms(POSTPONE_MS), NOTHING);
	scene.f.stopping = true;
	assert_int_equal(after_ms(5000), KEY_AND_CYCLE);
	scene.f.demoting = scene.f.stopping = scene.f.serves = false;
	scene.f.idle_standby = true;
	set_leader("");
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
	set_leader("b");
	remove_request();
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
	report_promotion();
	assert_int_equal(after_ms(1), NOTHING);
}

static void test_the_candidate_postpones_cycles_only_while_it_promotes(void **state)
{
	(void)state;
	begin_as("b");
	assert_int_equal(after_ms(1), NOTHING);
	set_leader("");
	assert_int_equal(after_ms(1), KEY);
	set_leader("b");
	remove_request();
	assert_int_equal(after_ms(1), KEY);
	scene.f.promoting = true;
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
	scene.f.serves = true;
	assert_int_equal(after_ms(1), NOTHING);
}

static bool skips_state_query(const char *name, uint64_t lsn, int64_t age_ms)
{
	begin_as(name);
	set_leader("");
	scene.c.last_lsn = 500;
	scene.f.standby_lsn = lsn;
	scene.f.state_asked_ms = scene.f.now_ms;
	(void)after_ms(age_ms);
	return scene.p.state_query;
}

static void test_the_candidate_uses_a_recent_state_that_has_the_shutdown_checkpoint(void **state)
{
	(void)state;
	assert_false(skips_state_query("b", 500, 1));
	assert_false(skips_state_query("b", 0, 1));
	assert_false(skips_state_query("b", 620, STATE_LASTS_MS));
	assert_false(skips_state_query("c", 620, 1));
	assert_true(skips_state_query("b", 620, 1));
	set_leader("b");
	scene.f.awaits_leader_key = true;
	(void)after_ms(1);
	assert_true(scene.p.state_query);
	scene.f.awaits_leader_key = false;
	(void)after_ms(1);
	assert_false(scene.p.state_query);
}

static void test_a_promoting_member_that_loses_the_key_decides_at_once(void **state)
{
	(void)state;
	begin_as("b");
	scene.f.idle_standby = false;
	scene.f.promoting = true;
	set_leader("c");
	assert_int_equal(after_ms(1), KEY);
}

static void test_a_third_member_follows_at_once_only_if_commits_wait_for_it(void **state)
{
	(void)state;
	for (int synchronous = 0; synchronous <= 1; synchronous++) {
		begin_as("c");
		scene.f.synchronous = synchronous;
		set_leader("");
		assert_int_equal(after_ms(1), KEY_AND_CYCLE);
		set_leader("b");
		assert_int_equal(after_ms(1), synchronous ? KEY : KEY_AND_CYCLE);
		report_promotion();
		assert_int_equal(after_ms(1), NOTHING);
	}
}

static void test_without_a_named_candidate_everybody_races(void **state)
{
	(void)state;
	begin_as("c");
	scene.c.failover_candidate[0] = '\0';
	set_leader("");
	assert_int_equal(after_ms(1), KEY);
}

static void test_the_limit_applies_once_for_each_request(void **state)
{
	(void)state;
	begin_as("c");
	set_leader("");
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
	assert_int_equal(after_ms(POSTPONE_MS - 1), KEY_AND_CYCLE);
	assert_int_equal(after_ms(1), NOTHING);
	set_leader("b");
	assert_int_equal(after_ms(1), NOTHING);
	scene.c.failover_version++;
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);
}

static void test_what_ends_it_early(void **state)
{
	(void)state;
	begin_stopping();
	scene.f.urgent = true;
	assert_int_equal(after_ms(1), NOTHING);

	begin_stopping();
	remove_request();
	assert_int_equal(after_ms(1), NOTHING);

	/* No standby has confirmed the shutdown checkpoint, so the leader starts again. */
	begin_stopping();
	scene.f.demoting = scene.f.stopping = false;
	scene.f.idle_standby = true;
	assert_int_equal(after_ms(1), KEY);
}

static void test_a_failover_postpones_nothing(void **state)
{
	(void)state;
	begin_as("c");
	set_leader("");
	scene.c.failover_scheduled = true;
	scene.c.failover_at_wall_us = scene.f.wall_us + 1;
	assert_int_equal(after_ms(1), NOTHING);
	scene.f.wall_us++;
	assert_int_equal(after_ms(1), KEY_AND_CYCLE);

	begin_as("c");
	set_leader("");
	scene.c.failover_leader[0] = '\0';
	assert_int_equal(after_ms(1), NOTHING);
	remove_request();
	assert_int_equal(after_ms(1), NOTHING);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_former_leader),
		cmocka_unit_test(test_the_candidate_postpones_cycles_only_while_it_promotes),
		cmocka_unit_test(
			test_the_candidate_uses_a_recent_state_that_has_the_shutdown_checkpoint),
		cmocka_unit_test(test_a_promoting_member_that_loses_the_key_decides_at_once),
		cmocka_unit_test(test_a_third_member_follows_at_once_only_if_commits_wait_for_it),
		cmocka_unit_test(test_without_a_named_candidate_everybody_races),
		cmocka_unit_test(test_the_limit_applies_once_for_each_request),
		cmocka_unit_test(test_what_ends_it_early),
		cmocka_unit_test(test_a_failover_postpones_nothing),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
