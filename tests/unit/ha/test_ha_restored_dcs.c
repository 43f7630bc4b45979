/* Tests that a member which was absent does not lead by a restored or wiped DCS. */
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

/* X360: this member, a, has missed the /sync or the timeline that c remembers. */
static void test_forgotten_by_the_dcs(void **state)
{
	(void)state;
	static const struct {
		enum sync_mode mode;
		struct forgotten of_c;
		uint64_t lsn_of_c; /* 0 = no response */
		bool wins;
	} rows[] = {
		{ SYNC_PRIORITY, { 0, FORGOTTEN_NONE }, 2000, true },
		{ SYNC_PRIORITY, { 0, FORGOTTEN_STANDBY }, 2000, false },
		{ SYNC_PRIORITY, { 0, FORGOTTEN_STANDBY }, 0, false },
		{ SYNC_PRIORITY, { 0, FORGOTTEN_STANDBY }, 1000, true },
		{ SYNC_PRIORITY, { 0, FORGOTTEN_LEADER }, 2000, false },
		{ SYNC_PRIORITY, { 2, FORGOTTEN_NONE }, 900, false },
		{ SYNC_OFF, { 2, FORGOTTEN_NONE }, 900, false },
		{ SYNC_OFF, { 0, FORGOTTEN_NONE }, 900, true },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = racer(rows[i].mode, "b", 0, "a", "");
		f->members[2].forgotten = rows[i].of_c;
		if (rows[i].lsn_of_c != 0)
			fx_peer(f, "c", rows[i].lsn_of_c);
		if (wins(f) != rows[i].wins)
			fail_msg("row %u", i);
	}
}

/* X360: this member is on timeline 2 when the DCS loses it. The former leader has more WAL. */
static void test_forgotten_timeline_leads(void **state)
{
	(void)state;
	for (int64_t recorded = 1; recorded <= 2; recorded++) {
		struct fx *f = racer(SYNC_OFF, "", 0, "", "");
		f->sql.timeline = 2;
		f->c.status_timeline = recorded;
		fx_leader(f, "c");
		fx_run(f);
		assert_int_equal(f->m.seen.forgotten.timeline, 0);
		f->c.status_timeline = 0;
		fx_leader(f, "");
		fx_peer(f, "b", 5000);
		fx_run(f);
		f->members[0].forgotten = f->m.seen.forgotten;
		assert_int_equal(wins(f), recorded == 2);
	}
}

/* X361: the lease of this member has ended, and then the DCS renews its leader key again. */
static void test_key_after_the_end_of_the_lease(void **state)
{
	(void)state;
	static const struct {
		int64_t timeline_of_c, forgotten; /* timeline 0 = no response */
		bool c_is_primary, promotes;
	} rows[] = { { 1, 0, false, true }, { 0, 0, false, true }, { 2, 0, false, false },
		{ 1, 0, true, false }, { 0, 2, false, false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct fx *f = fx_new();
		fx_as_leader(f);
		fx_run(f);
		f->v.now_ms += 60000;
		fx_pg(f, 'R');
		fx_lock(f, LOCK_HELD);
		fx_peer(f, "b", 1000);
		if (rows[i].timeline_of_c != 0) {
			fx_peer(f, "c", 900);
			f->peers[1].timeline = rows[i].timeline_of_c;
			f->peers[1].in_recovery = !rows[i].c_is_primary;
		}
		fx_run(f);
		if (rows[i].timeline_of_c == 0) {
			assert_string_equal(f->plan.rule, "X361");
			f->members[2].forgotten.timeline = rows[i].forgotten;
			f->v.now_ms += 2000;
			fx_run(f);
		}
		if (str_eq(f->plan.rule, "G5") != rows[i].promotes ||
			(fx_find(f, HA_RELEASE) == NULL) != rows[i].promotes)
			fail_msg("row %u: rule %s", i, f->plan.rule);
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_forgotten_by_the_dcs),
		cmocka_unit_test(test_forgotten_timeline_leads),
		cmocka_unit_test(test_key_after_the_end_of_the_lease),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
