/* What the member a does about the virtual IP. The other member is b. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/ha/lease/vip_lease.h"

#define START_MS 100000
#define MY_ID	 1
#define LEASE_MS 20450 /* with the timings below */
#define NEVER	 (-1)

static struct scene {
	struct member members[2];
	struct cluster c;
	struct settings set;
	struct keeper keeper;
	struct arming arming;
	struct heartbeat_report heartbeat;
	struct vip_facts f;
	struct vip_lease l;
	int64_t now_ms;
	bool present, link_down, in_use, dcs_down;
	bool b_answers, b_asks; /* its heartbeat */
	unsigned writes, lifetime_max_s;
	/* The first time of each since START_MS, and the number of announcements. */
	int64_t took_ms, released_ms, added_ms, removed_ms;
	unsigned announcements;
} scene;

static void begin(const char *leader, bool follows_pooler)
{
	scene = (struct scene){ .members = { { .name = "a" }, { .name = "b",
								      .vip_offer = VIP_OFFER_READY,
								      .has_heartbeat = true,
								      .heartbeat_key = { 2 } } },
		.c = { .leader_present = true,
			.leader_version = 7,
			.members = scene.members,
			.member_count = 2,
			.vip = { .version = 10, .released = true, .lease_ms = LEASE_MS } },
		.set = { .ttl_ms = 30000, .loop_wait_ms = 10000 },
		.f = { .name = "a",
			.address = "10.0.0.10",
			.set = &scene.set,
			.c = &scene.c,
			.keeper = &scene.keeper,
			.arming = &scene.arming,
			.heartbeat = &scene.heartbeat,
			.has_read_dcs = true,
			.follows_pooler = follows_pooler,
			.pooler_runs = true,
			.pooler_reaches_primary = true,
			.takes_order = true },
		.l.holder_id = MY_ID,
		.now_ms = START_MS };
	str_copy_or_empty(scene.c.leader, sizeof(scene.c.leader), leader);
	if (str_eq(leader, "a"))
		scene.keeper = (struct keeper){ .phase = KEEPER_HOLDING,
			.lease_until_ms = 100 * START_MS };
}

static void note(int64_t *first_ms, bool happens, int64_t from_ms)
{
	if (happens && *first_ms == NEVER)
		*first_ms = scene.now_ms - from_ms;
}

static void carry_out(const struct vip_plan *plan, int64_t from_ms)
{
	bool before = scene.present, refused = !before && scene.in_use && plan->order == VIP_SET;
	if (plan->order == VIP_REMOVE || (plan->order == VIP_SET && !scene.link_down && !refused))
		scene.present = plan->order == VIP_SET;
	scene.lifetime_max_s = plan->order == VIP_SET ? plan->lifetime_max_s : scene.lifetime_max_s;
	note(&scene.added_ms, !before && scene.present, from_ms);
	note(&scene.removed_ms, before && !scene.present, from_ms);
	scene.announcements += plan->order == VIP_SET || plan->order == VIP_ANNOUNCE;
	if (plan->order != 0)
		vip_take_state(&scene.l, plan->order, scene.present,
			refused || (scene.link_down && plan->order != VIP_REMOVE), scene.now_ms);
	if (!plan->writes)
		return;
	scene.writes++;
	bool succeeds = !scene.dcs_down && plan->key.version == scene.c.vip.version;
	if (succeeds) {
		note(&scene.took_ms, !plan->key.released, from_ms);
		note(&scene.released_ms, plan->key.released, from_ms);
		assert_false(plan->key.released && scene.present);
		scene.c.vip = plan->key;
		scene.c.vip.version++;
	}
	vip_take_outcome(&scene.l, succeeds ? scene.c.vip.version : 0, scene.now_ms);
}

static void report_heartbeat(void)
{
	struct heartbeat_peer *b = &scene.heartbeat.peers[0];
	b->id = heartbeat_id(scene.members[1].heartbeat_key);
	if (scene.b_answers && scene.now_ms - b->answered_ms > short_lease_doubt_ms(1500))
		b->steady_since_ms = scene.now_ms;
	b->answered_ms = scene.b_answers ? scene.now_ms : b->answered_ms;
	scene.heartbeat.asked_ms[0] = scene.b_asks ? scene.now_ms : scene.heartbeat.asked_ms[0];
	scene.heartbeat.made_ms = scene.now_ms;
}

/* Only a response, the plan's own timer and the report of a heartbeat process cause a step. */
static void run_for(int64_t ms)
{
	int64_t from_ms = scene.now_ms;
	scene.took_ms = scene.released_ms = scene.added_ms = scene.removed_ms = NEVER;
	scene.announcements = scene.writes = 0;
	for (unsigned steps = 0; scene.now_ms < from_ms + ms; steps++) {
		report_heartbeat();
		struct vip_plan plan = vip_step(&scene.l, &scene.f, scene.now_ms);
		if (scene.heartbeat.id != 0 && plan.wake_ms > scene.now_ms + 100)
			plan.wake_ms = scene.now_ms + 100;
		assert_true(steps < 10000);
		carry_out(&plan, from_ms);
		if (plan.order == 0 && !plan.writes)
			scene.now_ms = plan.wake_ms < from_ms + ms ? plan.wake_ms : from_ms + ms;
	}
}

static void held_by_b(int64_t short_ms)
{
	scene.c.vip = (struct vip_key){ .version = 10,
		.member = "b",
		.holder_id = 2,
		.lease_ms = LEASE_MS,
		.short_ms = short_ms };
}

static void who_takes_the_key(void **state)
{
	static const struct {
		const char *name, *leader;
		bool follows_pooler, is_held, link_down;
		enum vip_offer of_b;
		int64_t short_ms, took_ms, released_ms;
	} rows[] = {
		{ "the leader, a released key", "a", false, false, false, VIP_OFFER_READY, 0, 0,
			NEVER },
		{ "the leader, after the lease", "a", true, true, false, VIP_OFFER_READY, 0,
			LEASE_MS, NEVER },
		{ "the leader, after a promise", "a", true, true, false, VIP_OFFER_READY, 1500,
			1500, NEVER },
		{ "a leader without a link passes it on", "a", true, true, true, VIP_OFFER_READY, 0,
			NEVER, LEASE_MS },
		{ "no replica if it follows the leader", "b", false, false, false, VIP_OFFER_FAILS,
			0, NEVER, NEVER },
		{ "a replica, at once", "b", true, false, false, VIP_OFFER_FAILS, 0, 0, NEVER },
		{ "a replica, after the leader", "b", true, false, false, VIP_OFFER_READY, 0, 2000,
			NEVER },
		{ "a replica, after a leader of 0.3.0", "b", true, false, false, VIP_OFFER_UNKNOWN,
			0, 2000, NEVER },
		{ "no replica without a link", "b", true, false, true, VIP_OFFER_FAILS, 0, NEVER,
			NEVER },
		{ "a replica ends no lease", "b", true, true, false, VIP_OFFER_FAILS, 1500, NEVER,
			NEVER },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		begin(rows[i].leader, rows[i].follows_pooler);
		if (rows[i].is_held)
			held_by_b(rows[i].short_ms);
		scene.link_down = rows[i].link_down;
		scene.members[1].vip_offer = rows[i].of_b;
		run_for(60000);
		if (scene.took_ms != rows[i].took_ms || scene.added_ms != rows[i].took_ms ||
			scene.released_ms != rows[i].released_ms)
			fail_msg("%s: took %lld, added %lld, released %lld", rows[i].name,
				(long long)scene.took_ms, (long long)scene.added_ms,
				(long long)scene.released_ms);
	}
}

static void when_the_holder_gives_up(void **state)
{
	static const struct {
		const char *name, *leader;
		bool follows_pooler, link_down, pooler_down;
		enum vip_offer of_b;
		int64_t within_ms; /* 0 = it keeps the address */
	} rows[] = {
		{ "a replica that serves", "b", true, false, false, VIP_OFFER_READY, 0 },
		{ "the leader's pooler", "a", true, false, true, VIP_OFFER_READY, 5000 },
		{ "the leader's link", "a", true, true, false, VIP_OFFER_READY, 4000 },
		{ "a replica's link", "b", true, true, false, VIP_OFFER_READY, 4000 },
		{ "nobody could serve", "b", true, false, true, VIP_OFFER_FAILS, 0 },
		{ "a leader of 0.3.0 would take it", "b", true, false, true, VIP_OFFER_UNKNOWN,
			5000 },
		{ "a replica of 0.3.0 would not", "a", true, false, true, VIP_OFFER_UNKNOWN, 0 },
		{ "it follows the leader", "a", false, true, false, VIP_OFFER_READY, 0 },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		begin(rows[i].leader, rows[i].follows_pooler);
		run_for(10000);
		assert_true(vip_has_address(&scene.l, scene.now_ms));
		scene.link_down = rows[i].link_down;
		scene.f.pooler_runs = !rows[i].pooler_down;
		scene.members[1].vip_offer = rows[i].of_b;
		run_for(60000);
		bool in_time = scene.released_ms > 0 && scene.released_ms <= rows[i].within_ms;
		if (rows[i].within_ms != 0 ? !in_time || scene.present : scene.removed_ms != NEVER)
			fail_msg("%s: removed %lld, released %lld", rows[i].name,
				(long long)scene.removed_ms, (long long)scene.released_ms);
	}
}

static void the_primary_refuses_the_pooler(void **state)
{
	(void)state;
	begin("b", true);
	str_copy_or_empty(scene.members[1].role, sizeof(scene.members[1].role), "primary");
	str_copy_or_empty(scene.members[1].state, sizeof(scene.members[1].state), "running");
	run_for(10000);
	scene.f.pooler_is_refused = true;
	run_for(60000);
	assert_int_equal(scene.released_ms, 35000);

	/* Another member withdraws its offer first, in case the holder is refused too. */
	scene.f.pooler_is_refused = false;
	held_by_b(0);
	run_for(1000);
	assert_int_equal(scene.l.offer, VIP_OFFER_READY);
	scene.f.pooler_is_refused = true;
	run_for(6000);
	assert_int_equal(scene.l.offer, VIP_OFFER_FAILS);
}

static void a_new_worker_finds_the_address(void **state)
{
	static const struct {
		const char *name, *holder;
		bool released, has_read_dcs, primary_runs;
		int64_t fast_failover_ms, removed_ms;
	} rows[] = {
		{ "its own", "a", false, true, true, 0, NEVER },
		{ "another member's", "b", false, true, true, 0, 0 },
		{ "released for it", "a", true, true, true, 0, 0 },
		{ "without the DCS", "a", false, false, false, 0, NEVER },
		{ "the short lease goes on", "a", false, false, true, 1500, NEVER },
		{ "the short lease has ended", "a", false, false, false, 1500, 1100 },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		begin("b", true);
		held_by_b(0);
		str_copy_or_empty(scene.c.vip.member, sizeof(scene.c.vip.member), rows[i].holder);
		scene.c.vip.released = rows[i].released;
		scene.present = true;
		scene.f.has_read_dcs = rows[i].has_read_dcs;
		scene.f.primary_runs = rows[i].primary_runs;
		scene.set.fast_failover_ms = rows[i].fast_failover_ms;
		run_for(10000);
		if (scene.removed_ms != rows[i].removed_ms)
			fail_msg("%s: removed %lld", rows[i].name, (long long)scene.removed_ms);
	}
}

/* Every member would find the same, so the leader must not step down for it. */
static void an_address_in_use_leaves_the_offer(void **state)
{
	(void)state;
	begin("a", false);
	scene.in_use = true;
	run_for(30000);
	assert_int_equal(scene.l.offer, VIP_OFFER_READY);
	assert_false(scene.c.vip.served);
	scene.in_use = false;
	run_for(10000);
	assert_in_range(scene.added_ms, 0, 1000);
	assert_true(scene.c.vip.served && scene.announcements >= 5);
}

static void an_address_that_is_in_use_for_a_moment_is_added_soon(void **state)
{
	(void)state;
	begin("a", false);
	scene.in_use = true;
	run_for(450);
	scene.in_use = false;
	run_for(2000);
	assert_in_range(scene.added_ms, 0, 100);
}

static void begin_as_watched_replica(void)
{
	begin("b", true);
	scene.set = (struct settings){ .ttl_ms = 8000,
		.loop_wait_ms = 1000,
		.sync_mode = SYNC_QUORUM,
		.fast_failover_auto = true };
	settings_take_tuning(
		&scene.set, &(struct lease_tuning){ .patient = true, .observed_s = QUIET_TIME_S });
	scene.heartbeat.id = 1;
	scene.b_answers = true;
	run_for(10000);
	assert_true(scene.c.vip.watched_ms == 1500 && scene.c.vip.short_ms == 0);
}

static void a_replica_needs_either_the_leader_or_the_dcs(void **state)
{
	(void)state;
	begin_as_watched_replica();
	run_for(60000);
	assert_in_range(scene.writes, 13, 15);
	assert_true(scene.l.gone_ms <= scene.now_ms + vip_lease_ms(&scene.set));
	scene.dcs_down = true;
	run_for(10000);
	assert_true(scene.removed_ms == NEVER && vip_has_address(&scene.l, scene.now_ms));
	scene.dcs_down = false;
	run_for(1000);
	scene.b_answers = false;
	run_for(10000);
	assert_true(scene.removed_ms == NEVER && scene.c.vip.watched_ms == 0);
	assert_int_equal(scene.c.vip.lease_ms, vip_lease_ms(&scene.set));
}

static void a_gap_in_the_answers_gives_a_new_promise_at_once(void **state)
{
	(void)state;
	begin_as_watched_replica();
	scene.now_ms += 700;
	run_for(100);
	assert_true(scene.writes == 2 && scene.c.vip.watched_ms == 1500);
	run_for(10000);
	assert_int_equal(scene.removed_ms, NEVER);
}

static void a_replica_keeps_its_promise_and_then_rests(void **state)
{
	(void)state;
	begin_as_watched_replica();
	scene.dcs_down = true;
	scene.b_answers = false;
	run_for(1600);
	assert_in_range(scene.removed_ms, 1, 1100);

	/* The leader may have the address by now. */
	scene.b_answers = true;
	run_for(5000);
	assert_int_equal(scene.added_ms, NEVER);
	scene.dcs_down = false;
	run_for(10000);
	assert_true(scene.present && scene.c.vip.watched_ms == 0);
	run_for(30000);
	assert_int_equal(scene.c.vip.watched_ms, 1500);
}

static void only_the_watcher_takes_the_address_of_a_silent_replica(void **state)
{
	(void)state;
	for (int64_t watcher = 1; watcher <= 2; watcher++) {
		begin("a", true);
		held_by_b(0);
		scene.c.vip.watcher = watcher;
		scene.c.vip.watched_ms = 1500;
		scene.heartbeat.id = 1;
		scene.b_asks = true;
		run_for(10000);
		assert_int_equal(scene.took_ms, NEVER);
		scene.b_asks = false;
		run_for(20000);
		int64_t expected_ms = watcher == 1 ? 1500 : LEASE_MS - 10000;
		assert_in_range(scene.took_ms, expected_ms - 100, expected_ms);
	}
}

static void a_response_from_before_the_loss_of_the_leader_key_adds_no_address(void **state)
{
	(void)state;
	begin("a", true);
	run_for(1000);
	scene.now_ms = scene.l.write_ms;
	assert_true(vip_step(&scene.l, &scene.f, scene.now_ms).writes);
	scene.arming.expired = true;
	run_for(100);
	assert_false(scene.present);
	scene.keeper = (struct keeper){ .phase = KEEPER_IDLE };
	scene.arming.expired = false;
	run_for(100);
	scene.dcs_down = true;
	vip_take_outcome(&scene.l, ++scene.c.vip.version, scene.now_ms);
	run_for(3000);
	assert_int_equal(scene.added_ms, NEVER);
}

static void a_fenced_leader_that_has_kept_its_key_needs_no_write(void **state)
{
	(void)state;
	begin("a", false);
	run_for(1000);
	scene.arming.expired = true;
	run_for(500);
	assert_true(scene.removed_ms == 0 && scene.writes == 0);
	scene.arming.expired = false;
	scene.dcs_down = true;
	run_for(500);
	assert_int_equal(scene.added_ms, 0);
}

static void a_release_that_fails_is_repeated(void **state)
{
	(void)state;
	for (int64_t outage_ms = 5000; outage_ms < 2 * LEASE_MS; outage_ms += LEASE_MS) {
		begin("a", false);
		run_for(1000);
		scene.keeper = (struct keeper){ .phase = KEEPER_IDLE };
		scene.dcs_down = true;
		run_for(outage_ms);
		assert_true(vip_has_duties(&scene.l, &scene.c.vip, scene.now_ms) ==
			    (outage_ms < LEASE_MS));
		scene.dcs_down = false;
		run_for(10000);
		assert_int_equal(scene.writes, outage_ms < LEASE_MS);
		assert_true(scene.c.vip.released == (outage_ms < LEASE_MS));
	}
}

static void a_new_worker_knows_the_key_without_the_address(void **state)
{
	static const struct {
		const char *name, *leader;
		int64_t holder_id, added_ms, released_ms;
	} rows[] = {
		{ "it leads", "a", MY_ID, 0, NEVER },
		{ "another member leads", "b", MY_ID, NEVER, 0 },
		{ "the key of a namesake", "a", 2, LEASE_MS, NEVER },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		begin(rows[i].leader, false);
		held_by_b(0);
		str_copy_or_empty(scene.c.vip.member, sizeof(scene.c.vip.member), "a");
		scene.c.vip.holder_id = rows[i].holder_id;
		run_for(30000);
		if (scene.added_ms != rows[i].added_ms || scene.released_ms != rows[i].released_ms)
			fail_msg("%s: added %lld, released %lld", rows[i].name,
				(long long)scene.added_ms, (long long)scene.released_ms);
	}
}

static void the_lifetime_is_shorter_than_the_short_lease(void **state)
{
	static const int64_t rows[][2] = { { 1000, 1 }, { 3000, 2 }, { 1500, 1 }, { 8000, 5 },
		{ 0, 0 } };
	(void)state;
	begin("a", false);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		scene.arming.lease.lease_ms = rows[i][0];
		run_for(10);
		assert_int_equal(scene.lifetime_max_s, rows[i][1]);
	}
	begin_as_watched_replica();
	assert_int_equal(scene.lifetime_max_s, 1);
}

static void the_address_is_set_again_after_a_lapse_and_by_a_new_process(void **state)
{
	(void)state;
	begin("a", false);
	scene.arming.lease.lease_ms = 1500;
	run_for(10);
	scene.present = false;
	vip_take_lapse(&scene.l);
	assert_false(vip_has_address(&scene.l, scene.now_ms));
	run_for(10);
	assert_int_equal(scene.added_ms, 0);

	scene.lifetime_max_s = 0;
	vip_take_process_loss(&scene.l, scene.now_ms);
	run_for(10);
	assert_int_equal(scene.lifetime_max_s, 1);
}

static void a_dcs_without_keys_may_have_had_a_patient_lease(void **state)
{
	(void)state;
	for (int64_t tuning_version = 0; tuning_version <= 1; tuning_version++) {
		begin("a", false);
		scene.set = (struct settings){ .ttl_ms = 8000,
			.loop_wait_ms = 1000,
			.sync_mode = SYNC_QUORUM,
			.fast_failover_auto = true };
		scene.c.vip = (struct vip_key){ .version = 0 };
		scene.c.tuning.version = tuning_version;
		run_for(30000);
		assert_int_equal(scene.took_ms, tuning_version == 0 ? 19450 : 7450);
	}
}

static void a_lowered_ttl_covers_the_lifetime(void **state)
{
	(void)state;
	begin("a", false);
	run_for(1000);
	int64_t gone_ms = scene.l.gone_ms;
	scene.set.ttl_ms = 9000;
	scene.now_ms = scene.l.write_ms;
	scene.f.takes_order = false;
	struct vip_plan plan = vip_step(&scene.l, &scene.f, scene.now_ms);
	assert_true(plan.writes && scene.now_ms + plan.key.lease_ms >= gone_ms);
}

/* The kernel's delay is 1 s, or a quarter of a second and a step of its timer wheel. */
static void the_kernel_removes_the_address_in_time(void **state)
{
	(void)state;
	for (int64_t left_ms = 2400; left_ms < 600000; left_ms += 137) {
		int64_t lifetime_ms = 1000 * vip_lifetime_s(left_ms);
		assert_true(lifetime_ms > 0 && lifetime_ms + 1000 < left_ms);
		assert_true(lifetime_ms + 250 + lifetime_ms * 8 / 63 < left_ms);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(who_takes_the_key),
		cmocka_unit_test(when_the_holder_gives_up),
		cmocka_unit_test(the_primary_refuses_the_pooler),
		cmocka_unit_test(a_new_worker_finds_the_address),
		cmocka_unit_test(an_address_in_use_leaves_the_offer),
		cmocka_unit_test(an_address_that_is_in_use_for_a_moment_is_added_soon),
		cmocka_unit_test(a_replica_needs_either_the_leader_or_the_dcs),
		cmocka_unit_test(only_the_watcher_takes_the_address_of_a_silent_replica),
		cmocka_unit_test(a_response_from_before_the_loss_of_the_leader_key_adds_no_address),
		cmocka_unit_test(a_fenced_leader_that_has_kept_its_key_needs_no_write),
		cmocka_unit_test(a_release_that_fails_is_repeated),
		cmocka_unit_test(a_new_worker_knows_the_key_without_the_address),
		cmocka_unit_test(the_lifetime_is_shorter_than_the_short_lease),
		cmocka_unit_test(the_address_is_set_again_after_a_lapse_and_by_a_new_process),
		cmocka_unit_test(a_gap_in_the_answers_gives_a_new_promise_at_once),
		cmocka_unit_test(a_replica_keeps_its_promise_and_then_rests),
		cmocka_unit_test(a_dcs_without_keys_may_have_had_a_patient_lease),
		cmocka_unit_test(a_lowered_ttl_covers_the_lifetime),
		cmocka_unit_test(the_kernel_removes_the_address_in_time) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
