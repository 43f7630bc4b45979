/* worker/ha/slots/slot_ready: the state of a standby's copy of a logical slot, and what a leader
 * does with a switchover to members that lack one. */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/slots/slot_ready.h"

static void test_copy_state(void **state)
{
	(void)state;
	const struct {
		struct pg_slot copy;
		enum slot_state kind;
		uint64_t wal_begin;
		enum slot_state want;
	} rows[] = {
		{ { .logical = true, .failover = true, .synced = true }, SLOT_FAILOVER, 0,
			SLOT_READY },
		{ { .logical = true, .failover = true, .synced = true, .invalidated = true },
			SLOT_FAILOVER, 0, SLOT_INVALIDATED },
		{ { .logical = true, .failover = true, .restart_lsn = 90 }, SLOT_FAILOVER, 50,
			SLOT_LEFT_OVER },
		{ { .logical = true, .restart_lsn = 90 }, SLOT_FAILOVER, 50, SLOT_LEFT_OVER },
		{ { .restart_lsn = 90 }, SLOT_PERMANENT, 50, SLOT_LEFT_OVER },
		{ { .logical = true, .restart_lsn = 50 }, SLOT_PERMANENT, 50, SLOT_READY },
		{ { .logical = true, .restart_lsn = 49 }, SLOT_PERMANENT, 50, SLOT_WAL_MISSING },
		{ { .logical = true, .restart_lsn = 90 }, SLOT_PERMANENT, 0, SLOT_UNREPORTED },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		if (slot_copy_state(&rows[i].copy, rows[i].kind, rows[i].wal_begin) != rows[i].want)
			fail_msg("row %u", i);
	}
	assert_int_equal(slot_copy_state(NULL, SLOT_FAILOVER, 50), SLOT_NOT_SYNCED);
	assert_int_equal(slot_copy_state(NULL, SLOT_PERMANENT, 50), SLOT_NOT_COPIED);
}

struct row {
	const char
		*slot; /* of the primary: failover, permanent, plain, unread, table sync, invalid */
	const char *members; /* b and c: Ready, Lacking, Empty report, Patroni, ready but Down */
	const char *leader, *candidate;
	bool allow, waited;
	const char *want; /* stop, wait, refuse, or the member that is named */
};

static const char *outcome(const struct fx *f)
{
	const struct ha_action *rewrite = fx_find(f, HA_REWRITE_FAILOVER);
	if (rewrite != NULL)
		return f->names[rewrite - f->actions];
	if (fx_task(f) != NULL)
		return "stop";
	return fx_find(f, HA_CLEAR_FAILOVER) != NULL ? "refuse" : "wait";
}

static void run_row(const struct row *r, unsigned number, const char *cause)
{
	struct fx *f = fx_new();
	struct pg_slot slot = { .name = "s",
		.logical = true,
		.confirmed_flush_lsn = 1,
		.failover = str_eq(r->slot, "failover") || str_eq(r->slot, "invalid"),
		.invalidated = str_eq(r->slot, "invalid") };
	struct permanent_slot permanent = { .name = "s", .logical = true };
	struct slot_report reports[2] = { { .name = "s" }, { .name = "s" } };
	fx_as_leader(f);
	if (str_eq(r->slot, "table sync"))
		FX_SET(slot.name, "pg_16391_sync_16386_7725239132527916084");
	struct slot_report unread = { .name = "s", .state = SLOT_UNREAD };
	f->members[0].slots = &unread;
	f->members[0].slot_count = str_starts(r->slot, "unread");
	slot.active = str_eq(r->slot, "unread, now active");
	FX_SET(f->c.failover_cause, cause);
	f->sql.slots = &slot;
	f->sql.slot_count = 1;
	f->set.permanent = &permanent;
	f->set.permanent_count = str_eq(r->slot, "permanent");
	for (unsigned i = 0; i < 2; i++) {
		struct member *m = &f->members[i + 1];
		reports[i].state = r->members[i] == 'L' ? SLOT_NOT_SYNCED : SLOT_READY;
		m->slots = &reports[i];
		m->slots_reported = r->members[i] != 'P';
		m->slot_count = strchr("PE", r->members[i]) == NULL;
		fx_streams(f, m->name);
		if (r->members[i] != 'D')
			fx_peer(f, m->name, 1064); /* with the WAL of the request */
	}
	f->c.failover_present = true;
	f->c.failover_version = f->m.switchover.stream_wait_version = 5;
	f->c.failover_allow_slot_loss = r->allow;
	f->m.switchover.stream_wait_ms = r->waited ? FX_NOW - 10000 : 0;
	FX_SET(f->c.failover_leader, r->leader);
	FX_SET(f->c.failover_candidate, r->candidate);
	fx_run(f);
	if (!str_eq(outcome(f), r->want))
		fail_msg("row %u: %s, not %s\n%s", number, outcome(f), r->want, f->notes);
	if (str_eq(r->want, "refuse"))
		assert_non_null(
			strstr(f->notes, "refused: b has no usable copy of logical slot s: "));
	free(f);
}

static void test_switchover(void **state)
{
	(void)state;
	static const struct row rows[] = {
		{ "failover", "RL", "a", "b", false, false, "stop" },
		{ "failover", "LR", "a", "b", false, false, "wait" },
		{ "failover", "LR", "a", "b", false, true, "refuse" },
		{ "permanent", "LR", "a", "b", false, true, "refuse" },
		{ "failover", "ER", "a", "b", false, true, "refuse" },
		{ "failover", "LR", "a", "b", true, false, "stop" },
		{ "failover", "LR", "", "b", false, false, "stop" },
		{ "failover", "PR", "a", "b", false, false, "stop" },
		{ "plain", "EE", "a", "b", false, true, "refuse" },
		{ "plain", "PP", "a", "b", false, true, "refuse" },
		{ "plain", "RE", "a", "b", false, false, "stop" },
		{ "plain", "EE", "a", "b", true, false, "stop" },
		{ "plain", "EE", "", "b", false, false, "stop" },
		{ "unread", "EE", "a", "b", false, false, "stop" },
		{ "unread, now active", "EE", "a", "b", false, true, "refuse" },
		{ "table sync", "EE", "a", "b", false, false, "stop" },
		{ "invalid", "EE", "a", "b", false, false, "stop" },
		/* without a candidate */
		{ "failover", "RR", "a", "", false, false, "stop" },
		{ "failover", "LR", "a", "", false, false, "c" },
		{ "failover", "RL", "a", "", false, true, "b" },
		{ "failover", "LR", "a", "", true, false, "c" },
		{ "failover", "LP", "a", "", false, false, "c" },
		{ "failover", "LD", "a", "", false, true, "refuse" },
		{ "failover", "LL", "a", "", false, true, "refuse" },
		{ "failover", "LL", "a", "", true, false, "stop" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++)
		run_row(&rows[i], i, "");
}

/* X325 */
static void test_emergency(void **state)
{
	(void)state;
	static const struct row rows[] = {
		{ "plain", "EE", "a", "b", false, true, "stop" },
		{ "failover", "EE", "a", "b", false, true, "refuse" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++)
		run_row(&rows[i], i, "its WAL volume is filling up");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_copy_state),
		cmocka_unit_test(test_switchover),
		cmocka_unit_test(test_emergency),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
