/* The short lease of fast_failover in guard_step, by tables (guard_rows.c). It is 1.5 s long, so
 * the supervisor fences 1.1 s after a granted request was sent, and the dead-man after 1.3 s. */
#include "tests/unit/guard/guard_rows.c"

#define ARM(at, want, epoch)                                                                       \
	{                                                                                          \
		at, GUARD_EV_SHORT_LEASE, want, .a = 1500, .gen = epoch                            \
	}
#define GRANT(at, want, epoch, sent)                                                               \
	{                                                                                          \
		at, GUARD_EV_GRANT, want, .a = sent, .gen = epoch                                  \
	}
#define ARMED LEADER, ARM(1000, HOLD, 7)

static void test_fences_without_a_grant(void **state)
{
	ROWS(SUP, ARMED, { 2099, RUN, 0 }, { 2100, RUN, GUARD_FENCE, .reason = "short lease" });
}

static void test_a_grant_counts_from_its_request(void **state)
{
	ROWS(SUP, ARMED, GRANT(2000, 0, 7, 1500), GRANT(2001, 0, 7, 1200), { 2599, RUN, 0 },
		{ 2600, RUN, GUARD_FENCE });
}

static void test_grants_that_do_not_count(void **state)
{
	ROWS(SUP, LEADER, GRANT(500, GUARD_REFUSED, 0, 500), ARM(1000, HOLD, 7),
		GRANT(2000, GUARD_REFUSED, 6, 1900), GRANT(2000, GUARD_REFUSED, 7, 2001),
		GRANT(2000, GUARD_REFUSED, 7, 999), { 2100, RUN, GUARD_FENCE });
}

static void test_grants_do_not_extend_the_dcs_lease(void **state)
{
	ROWS(SUP, LEADER, ARM(28000, HOLD, 7), GRANT(28400, 0, 7, 28400), { 28499, RUN, 0 },
		{ 28500, RUN, GUARD_FENCE, .reason = "the lease is expiring" });
}

static void test_a_renewal_does_not_extend_the_short_lease(void **state)
{
	ROWS(SUP, ARMED, { 2000, LEASE, 0, .a = 2000, .b = 32000 }, { 2100, RUN, GUARD_FENCE });
}

static void test_disarming(void **state)
{
	ROWS(SUP, ARMED, ARM(1100, GUARD_REFUSED, 8), ARM(1500, 0, 0), { 28499, RUN, 0 });
}

static void test_arming_needs_an_enforced_lease(void **state)
{
	ROWS(SUP, ARM(1, GUARD_REFUSED, 7), LEADER,
		{ 100, GUARD_EV_SHORT_LEASE, GUARD_REFUSED, .a = 999, .gen = 7 },
		{ 100, GUARD_EV_SHORT_LEASE, GUARD_REFUSED, .a = 10001, .gen = 7 },
		{ 200, LEASE, HOLD, .a = 200, .b = 30200, .n = POLICY_PAUSED },
		ARM(300, GUARD_REFUSED, 7));
}

static void test_maintenance_mode_waits_for_the_disarming(void **state)
{
	ROWS(SUP, ARMED, { 1100, LEASE, 0, .a = 1100, .b = 31100, .n = POLICY_PAUSED },
		{ 1100, LINE, .a = 1 }, { 2100, RUN, GUARD_FENCE });
}

static void test_no_primary_after_the_expiry(void **state)
{
	ROWS(SUP, ARMED, { 2100, RUN, GUARD_FENCE }, { 2110, GUARD_EV_PROVEN, 0, .gen = 1 },
		{ 2200, GUARD_EV_START, GUARD_REFUSED, .a = 30000, .kind = PG_START_PRIMARY,
			.gen = 2, .reason = "short lease" },
		{ 2300, GUARD_EV_ADOPT, 0, .gen = 2 }, { 2300, RUN, GUARD_FENCE },
		{ 2310, GUARD_EV_PROVEN, 0, .gen = 2 },
		{ 2400, GUARD_EV_START, HOLD, .kind = PG_START_STANDBY, .gen = 3 },
		{ 2410, GUARD_EV_GATE, 0, .gen = 3 },
		{ 2500, GUARD_EV_PROMOTE, GUARD_REFUSED, .a = 30000, .gen = 3,
			.reason = "short lease" },
		{ 9000, RUN, 0 });
}

/* The boot clock of a suspended VM stood still, and a grant from before is waiting. */
static void test_wall_clock_jump(void **state)
{
	ROWS(SUP, ARMED, { 1200, FREEZE }, { 1200, WALL, .a = 3000 },
		GRANT(1200, GUARD_REFUSED | GUARD_WALL_JUMP, 7, 1190), { 1200, RUN, GUARD_FENCE });
	/* This jump is within the margin of the DCS lease. */
	ROWS(SUP, ARMED, { 1200, FREEZE }, { 1200, WALL, .a = 990 },
		GRANT(1200, GUARD_REFUSED | GUARD_WALL_JUMP, 7, 1190), { 1200, RUN, GUARD_FENCE });
}

static void test_the_dead_man_fences_too(void **state)
{
	(void)state;
	static const int64_t ttls_ms[] = { 8000, 30000, 120000 };
	for (unsigned i = 0; i < sizeof(ttls_ms) / sizeof(ttls_ms[0]); i++) {
		struct guard supervisor, deadman;
		struct msg_dm_state exported;
		struct msg_lease lease = { .seq = 1,
			.sent_at_ms = T0,
			.lease_until_ms = T0 + ttls_ms[i],
			.ttl_ms = ttls_ms[i] };
		guard_init(&supervisor, SUP, T0);
		guard_init(&deadman, DM, T0);
		guard_step(&supervisor,
			&(struct guard_event){ .kind = GUARD_EV_LEASE, .lease = &lease }, T0);
		struct guard_actions a = guard_step(&supervisor,
			&(struct guard_event){
				.kind = GUARD_EV_SHORT_LEASE, .epoch = 7, .timeout_ms = 1500 },
			T0);
		assert_true(a.flags & GUARD_SEND_STATE);
		guard_export(&supervisor, T0, &exported);
		guard_step(&deadman,
			&(struct guard_event){ .kind = GUARD_EV_STATE, .state = &exported }, T0);
		assert_int_equal(guard_lease_fence_ms(&deadman), T0 + 1300);
		assert_true(deadman.pause_enforce);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_fences_without_a_grant),
		cmocka_unit_test(test_a_grant_counts_from_its_request),
		cmocka_unit_test(test_grants_that_do_not_count),
		cmocka_unit_test(test_grants_do_not_extend_the_dcs_lease),
		cmocka_unit_test(test_a_renewal_does_not_extend_the_short_lease),
		cmocka_unit_test(test_disarming),
		cmocka_unit_test(test_arming_needs_an_enforced_lease),
		cmocka_unit_test(test_maintenance_mode_waits_for_the_disarming),
		cmocka_unit_test(test_no_primary_after_the_expiry),
		cmocka_unit_test(test_wall_clock_jump),
		cmocka_unit_test(test_the_dead_man_fences_too),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
