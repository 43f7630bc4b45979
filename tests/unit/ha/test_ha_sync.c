/* worker/ha/sync: priority and quorum machines against a model of PostgreSQL's setting and of
 * /sync; parsing of the setting; what is written before a promotion. The promise of /sync is
 * checked after every single write. */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/sync/sync_state.h"

/* ---- the setting as text ---- */

struct ssn_row {
	const char *text;
	bool ok;
	int quorum, n;
	const char *names; /* comma separated */
};

static const struct ssn_row ssn_rows[] = {
	{ "", true, 0, 0, "" },
	{ "  ", true, 0, 0, "" },
	{ "b", true, 0, 1, "b" },
	{ "a,b", true, 0, 1, "a,b" },
	{ "2 (a,b)", true, 0, 2, "a,b" },
	{ "FIRST 2 (\"x-1\" , b)", true, 0, 2, "x-1,b" },
	{ "any 1(a,B)", true, 1, 1, "a,B" },
	{ "ANY 1 (\"q\"\"r\")", true, 1, 1, "q\"r" },
	{ "first", true, 0, 1, "first" },
	{ "any", true, 0, 1, "any" },
	{ "*", true, 0, 1, SSN_PLACEHOLDER },
	{ "ANY 2 (a, *)", true, 1, 2, SSN_PLACEHOLDER },
	{ SSN_PLACEHOLDER, true, 0, 1, "" },
	{ "ANY 1 (" SSN_PLACEHOLDER ")", true, 1, 1, "" },
	{ "a,A,b", true, 0, 1, "a,b" },
	{ "a b", false, 0, 0, "" },
	{ "a,", false, 0, 0, "" },
	{ "ANY 1 (a", false, 0, 0, "" },
	{ "ANY 1 (a) b", false, 0, 0, "" },
	{ "\"a", false, 0, 0, "" },
	{ "1 ()", false, 0, 0, "" },
	{ "2", true, 0, 1, "2" },
	{ "1, 2", true, 0, 1, "1,2" },
	{ "ANY 1 (1,99999999999)", true, 1, 1, "1,99999999999" },
	{ "FiRsT", true, 0, 1, "FiRsT" },
	{ "\"1\"", true, 0, 1, "1" },
	{ " a , b ", true, 0, 1, "a,b" },
	{ "ANY 4(\"a\",*,b)", true, 1, 4, SSN_PLACEHOLDER },
	{ "ANY 1(" SSN_PLACEHOLDER ")", true, 1, 1, "" },
	{ "FIRST 2 (a,\"B-c\")", true, 0, 2, "a,B-c" },
	{ "\"a\"\"b\"", true, 0, 1, "a\"b" },
	{ "a,A", true, 0, 1, "a" },
	{ "any,first", true, 0, 1, "any,first" },
	{ "first_node,anyone", true, 0, 1, "first_node,anyone" },
	{ "1", true, 0, 1, "1" },
	{ "2 (1,99999999999)", true, 0, 2, "1,99999999999" },
	{ "m\xc3\xbcller", true, 0, 1, "m\xc3\xbcller" },
	/* PostgreSQL's grammar has no empty list. */
	{ "ANY 1 ()", false, 0, 0, "" },
	{ "ANY 4(\"a\" b,\"c c\")", false, 0, 0, "" },
	{ "FIRST 4(\"a\",)", false, 0, 0, "" },
	{ "2 (,)", false, 0, 0, "" },
	{ "a;b", false, 0, 0, "" },
	{ "2 (a) b", false, 0, 0, "" },
	/* PostgreSQL accepts these three. */
	{ "ANY 2000000 (a)", true, 1, SSN_COUNT_MAX, "a" },
	{ "ANY 99999999999 (a)", true, 1, SSN_COUNT_MAX, "a" },
	{ "a,\"*\"", true, 0, 1, SSN_PLACEHOLDER },
};

static void test_ssn(void **state)
{
	(void)state;
	for (unsigned i = 0; i < sizeof(ssn_rows) / sizeof(ssn_rows[0]); i++) {
		static struct ssn ssn;
		char names[256] = "";
		bool ok = ssn_parse(ssn_rows[i].text, &ssn);
		for (unsigned k = 0; k < ssn.count; k++) {
			fx_append(names, sizeof(names), k > 0 ? "," : "");
			fx_append(names, sizeof(names), ssn.names[k]);
		}
		if (ok != ssn_rows[i].ok || ssn.quorum != ssn_rows[i].quorum ||
			ssn.n != ssn_rows[i].n || strcmp(names, ssn_rows[i].names) != 0)
			fail_msg("\"%s\": ok %d quorum %d n %d names %s", ssn_rows[i].text, ok,
				ssn.quorum, ssn.n, names);
	}
}

/* ---- PostgreSQL ---- */

static bool in_list(const char *list, const char *name)
{
	size_t len = strlen(name);
	for (const char *p = list; p != NULL && *p != '\0';
		p = strchr(p, ',') ? strchr(p, ',') + 1 : NULL) {
		if (strncmp(p, name, len) == 0 && (p[len] == ',' || p[len] == '\0'))
			return true;
	}
	return false;
}

static void sender(struct fx *f, const char *name, uint64_t lsn)
{
	struct pg_walsender *w = &f->senders[f->sql.walsender_count++];
	memset(w, 0, sizeof(*w));
	FX_SET(w->application_name, name);
	FX_SET(w->sync_state, "async");
	w->write_lsn = w->flush_lsn = w->replay_lsn = lsn;
}

/* A reload: the setting is reported, and walsenders show what they are under it. */
static void apply_ssn(struct fx *f, const struct ha_action *a, const char *names)
{
	char text[600] = "";
	if (a->ssn.managed && (a->ssn.n > 0 || a->name_count > 0)) {
		assert_true(a->ssn.n >= 1); /* ANY 0 keeps PostgreSQL from starting */
		assert_true(a->ssn.placeholder || a->ssn.n <= (int)a->name_count);
		assert_true(str_format(text, sizeof(text), "%s%d (%s)", a->ssn.quorum ? "ANY " : "",
			a->ssn.n, a->ssn.placeholder ? SSN_PLACEHOLDER : names));
	}
	FX_SET(f->sql.synchronous_standby_names, text);
	for (unsigned i = 0; i < f->sql.walsender_count; i++) {
		struct pg_walsender *w = &f->senders[i];
		bool listed = in_list(names, w->application_name);
		FX_SET(w->sync_state, !listed ? "async" : a->ssn.quorum ? "quorum" : "sync");
	}
}

static void check_promise(struct fx *f)
{
	static struct ssn ssn;
	assert_true(ssn_parse(f->sql.synchronous_standby_names, &ssn));
	if (strcmp(f->c.sync_leader, "a") != 0 || f->c.sync_voter_count == 0)
		return;
	if (f->set.sync_mode == SYNC_PRIORITY) {
		/* S7: every voter is in the set, and all of the set must confirm. */
		for (unsigned i = 0; i < f->c.sync_voter_count; i++) {
			bool found = false;
			for (unsigned k = 0; k < ssn.count; k++)
				found |= strcmp(ssn.names[k], f->voters[i]) == 0;
			assert_true(found);
		}
		assert_int_equal(ssn.n, ssn.count);
	}
}

/* Cycles until nothing is asked any more; false = not within the bound. */
static bool settle(struct fx *f, unsigned cycles_max)
{
	for (unsigned i = 0; i < cycles_max; i++) {
		bool active = false;
		fx_run(f);
		for (unsigned k = 0; k < f->action_count; k++) {
			const struct ha_action *a = &f->actions[k];
			if (a->kind == HA_SET_SSN) {
				apply_ssn(f, a, f->names[k]);
				active = true;
			}
			active |= a->kind == HA_WRITE_SYNC || a->kind == HA_POKE_WAL;
			check_promise(f);
		}
		if (!fx_test_commit(f, COMMIT_TEST_WAITED) && !active)
			return true;
		f->v.now_ms += 250;
		fx_lock(f, LOCK_HELD);
	}
	return false;
}

static void expect(
	struct fx *f, const char *ssn, const char *leader, int quorum, const char *voters)
{
	char text[300] = "";
	for (unsigned i = 0; i < f->c.sync_voter_count; i++) {
		fx_append(text, sizeof(text), i > 0 ? "," : "");
		fx_append(text, sizeof(text), f->voters[i]);
	}
	assert_string_equal(f->sql.synchronous_standby_names, ssn);
	assert_string_equal(f->c.sync_leader, leader);
	assert_int_equal(f->c.sync_quorum, quorum);
	assert_string_equal(text, voters);
}

static struct fx *leader(enum sync_mode mode)
{
	struct fx *f = fx_new();
	fx_as_leader(f);
	f->set.sync_mode = mode;
	return f;
}

/* ---- priority ---- */

static void test_priority(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	assert_true(settle(f, 10));
	expect(f, "", "a", 0, "");
	sender(f, "b", 1000);
	sender(f, "c", 1001);
	assert_true(settle(f, 10));
	expect(f, "1 (c)", "a", 0, "c");
	f->set.sync_node_count = 2;
	assert_true(settle(f, 10));
	expect(f, "2 (b,c)", "a", 0, "b,c");
	/* c goes: out of /sync first, then out of the setting. */
	f->sql.walsender_count = 1;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	/* A higher sync_priority takes the place. */
	f->set.sync_node_count = 1;
	sender(f, "c", 1000);
	f->members[2].tags.sync_priority = 2;
	assert_true(settle(f, 10));
	expect(f, "1 (c)", "a", 0, "c");
	f->members[2].tags.nosync = true;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	f->sql.walsender_count = 0;
	assert_true(settle(f, 10));
	expect(f, "", "a", 0, "");
	free(f);
}

/* The keys are as they were before this leader named b, and one that it wrote since gave them its
 * revision: b is still promised everything, and no commit is confirmed without it. */
static void test_older_than_the_promise(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	sender(f, "b", 1000);
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	f->m.sync.written = true; /* C has not shown it yet */
	f->m.sync.version = f->c.sync_version--;
	f->c.whole_to = f->c.sync_version;
	f->c.revision = 1000;
	f->c.sync_voter_count = 0;
	f->sql.walsender_count = 0;
	f->write_sync = HA_OUT_UNKNOWN;
	fx_run(f);
	assert_null(fx_find(f, HA_SET_SSN));
	free(f);
}

/* X86: b went and comes back while PostgreSQL is about to leave it out of the list. */
static void test_list_on_its_way(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	f->set.sync_node_count = 2;
	sender(f, "b", 1000);
	sender(f, "c", 1000);
	assert_true(settle(f, 10));
	expect(f, "2 (b,c)", "a", 0, "b,c");
	f->c.sync_voter_count = 1;
	FX_SET(f->voters[0], "c");
	f->v.ssn_on_its_way = true;
	fx_run(f);
	assert_null(fx_find(f, HA_WRITE_SYNC));
	assert_true(f->plan.next_run_ms > 0 && f->plan.next_run_ms <= f->v.now_ms + 100);
	f->v.ssn_on_its_way = false;
	fx_run(f);
	assert_non_null(fx_find(f, HA_WRITE_SYNC));
	free(f);
}

/* Of two synchronous standbys one is to stay, and the other overtakes it before PostgreSQL shows
 * the shorter list: /sync is never without a voter. */
static void test_fewer_standbys_under_load(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	f->set.sync_node_count = 2;
	sender(f, "b", 1000);
	sender(f, "c", 1001);
	assert_true(settle(f, 10));
	f->set.sync_node_count = 1;
	fx_run(f);
	expect(f, "2 (b,c)", "a", 0, "c");
	f->senders[0].flush_lsn = 1002;
	f->v.now_ms += 200;
	fx_run(f);
	expect(f, "2 (b,c)", "a", 0, "c");
	f->v.now_ms += 10000; /* the list that PostgreSQL never took is asked for again */
	f->senders[0].flush_lsn = 1004;
	f->senders[1].flush_lsn = 1003;
	fx_lock(f, LOCK_HELD);
	assert_true(settle(f, 10));
	expect(f, "1 (c)", "a", 0, "c");
	free(f);
}

static void test_a_short_ttl_does_not_delay_the_look_at_standbys(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	f->set.ttl_ms = 16000;
	f->set.loop_wait_ms = 10000;
	sender(f, "b", 1000);
	assert_true(settle(f, 10));
	sender(f, "c", 1000);
	assert_true(settle(f, 10));
	assert_in_range(f->plan.next_run_ms, f->v.now_ms + 1, f->v.now_ms + 2000);
	free(f);
}

/* X96: a standby is stalled only if another one is ahead of it and it does not move. */
static void test_stalled_standby(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	sender(f, "b", 1000);
	assert_true(settle(f, 10));
	sender(f, "c", 1000);
	f->v.now_ms += 10000;
	fx_lock(f, LOCK_HELD);
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	assert_true(f->plan.next_run_ms <= f->v.now_ms + f->set.ttl_ms / 6);
	f->senders[1].flush_lsn = 2000;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	f->v.now_ms += f->set.ttl_ms / 10;
	fx_lock(f, LOCK_HELD);
	assert_true(settle(f, 10));
	expect(f, "1 (c)", "a", 0, "c");
	free(f);
}

/* A standby that does not confirm yet is set but not promised; the cycle is run again soon. */
static void test_priority_waits(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	sender(f, "b", 500); /* behind the flush position of 1000 */
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "");
	assert_true(f->plan.next_run_ms > 0 && f->plan.next_run_ms <= f->v.now_ms + 2000);
	f->senders[0].flush_lsn = 1000;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	free(f);
}

/* PostgreSQL cuts and rewrites long names and those that are not ASCII; the promise in /sync has
 * the member's own. */
static void test_names(void **state)
{
	(void)state;
	static const struct {
		const char *member, *shown;
		int32_t version;
	} rows[] = { { "b123456789b123456789b123456789b123456789b123456789b123456789b1234",
			     "b123456789b123456789b123456789b123456789b123456789b123456789b12",
			     150000 },
		{ "b\xc3\xbc", "b??", 150000 }, { "b\xc3\xbc", "b\\xc3\\xbc", 160000 } };
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		char ssn[200];
		struct fx *f = leader(SYNC_PRIORITY);
		f->sql.server_version = rows[i].version;
		FX_SET(f->members[1].name, rows[i].member);
		sender(f, rows[i].shown, 1000);
		FX_SET(f->senders[0].sync_state, "sync");
		assert_true(str_format(ssn, sizeof(ssn), "1 (\"%s\")", rows[i].shown));
		FX_SET(f->sql.synchronous_standby_names, ssn);
		for (unsigned k = 0; k < 6 && f->c.sync_voter_count == 0; k++) {
			fx_run(f);
			assert_null(fx_find(f, HA_SET_SSN));
			fx_test_commit(f, COMMIT_TEST_WAITED);
			f->v.now_ms += 250;
			fx_lock(f, LOCK_HELD);
		}
		assert_int_equal(f->c.sync_voter_count, 1);
		assert_string_equal(f->voters[0], rows[i].member);
		free(f);
	}
	/* Two that look alike are told, and neither is promised anything. */
	struct fx *f = leader(SYNC_PRIORITY);
	FX_SET(f->members[1].name, "b\xc3\xbc");
	FX_SET(f->members[2].name, "b\xc3\xa4");
	sender(f, "b??", 1000);
	fx_run(f);
	assert_non_null(strstr(f->notes, "PostgreSQL truncates both names to b??"));
	assert_null(fx_find(f, HA_SET_SSN));
	free(f);
}

static void test_priority_strict(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	f->set.sync_strict = true;
	fx_run(f);
	const struct ha_action *a = fx_find(f, HA_SET_SSN);
	assert_non_null(a);
	assert_true(a->ssn.placeholder);
	assert_non_null(
		strstr(f->notes, "No active replication connections from Patroni members and "
				 "synchronous_mode_strict is requested"));
	f->m.sync.ssn_asked_hash = 0; /* this test dropped that action */
	assert_true(settle(f, 10));
	expect(f, "1 (" SSN_PLACEHOLDER ")", "a", 0, "");
	sender(f, "b", 1000);
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	/* It goes: strict keeps the setting and the promise. */
	f->sql.walsender_count = 0;
	assert_true(settle(f, 10));
	assert_string_equal(f->sql.synchronous_standby_names, "1 (b)");
	free(f);
}

/* X97 keeps a standby in /sync while it reconnects, but not the leader that this member replaced.
 */
static void test_lost_leader_is_not_awaited(void **state)
{
	(void)state;
	const char *const roles[] = { "replica", "primary" };
	for (unsigned i = 0; i < 2; i++) {
		struct fx *f = leader(SYNC_PRIORITY);
		f->set.sync_strict = true;
		sender(f, "b", 1000);
		assert_true(settle(f, 10));
		expect(f, "1 (b)", "a", 0, "b");
		f->sql.walsender_count = 0;
		sender(f, "c", 1000);
		assert_string_equal(f->members[1].name, "b");
		FX_SET(f->members[1].role, roles[i]);
		f->m.promote.promoted_ms = f->v.now_ms;
		assert_true(settle(f, 10));
		expect(f, i == 0 ? "1 (b)" : "1 (c)", "a", 0, i == 0 ? "b" : "c");
		free(f);
	}
}

/* A leader that took over finds the old promise and makes it its own before anything else. */
static void test_priority_foreign(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	f->c.sync_key_exists = true;
	FX_SET(f->c.sync_leader, "b");
	FX_SET(f->voters[0], "a");
	f->c.sync_voter_count = 1;
	sender(f, "b", 1000);
	fx_run(f);
	const struct ha_action *a = fx_find(f, HA_WRITE_SYNC);
	assert_non_null(a);
	assert_int_equal(a->name_count, 0);
	f->m.sync.ssn_asked_hash = 0; /* this test dropped that action */
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	free(f);
}

static void test_conflict(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	f->write_sync = HA_OUT_CONFLICT;
	sender(f, "b", 1000);
	fx_run(f);
	assert_non_null(fx_find(f, HA_WRITE_SYNC));
	assert_null(fx_find(f, HA_SET_SSN));
	assert_string_equal(f->plan.rule, "E4");
	free(f);
}

/* X230: /sync keeps a leaving standby until the other one could win a leader race alone. */
static void test_leaving_standby(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_QUORUM);
	sender(f, "b", f->sql.flush_lsn);
	sender(f, "c", f->sql.flush_lsn);
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b,c)", "a", 1, "b,c");
	f->sql.flush_lsn += 100;
	f->c.operation =
		(struct operation_lock){ .count = 1, .holders = { { HOLDER_LEAVE, "c" } } };
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b)", "a", 1, "b,c");
	f->senders[0].flush_lsn = f->sql.flush_lsn;
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b)", "a", 0, "b");
	free(f);
}

/* Returns a leader whose standby c has disconnected, while b lacks commits that c may have. */
static struct fx *leader_that_lost_the_faster_standby(void)
{
	struct fx *f = leader(SYNC_QUORUM);
	sender(f, "b", f->sql.flush_lsn);
	sender(f, "c", f->sql.flush_lsn);
	assert_true(settle(f, 20));
	f->sql.flush_lsn += 100;
	f->sql.walsender_count = 1;
	assert_true(settle(f, 20));
	return f;
}

/* X25: commits no longer wait for c, but b could not win a leader race without c's vote. */
static void test_disconnected_standby_keeps_its_vote(void **state)
{
	(void)state;
	struct fx *f = leader_that_lost_the_faster_standby();
	expect(f, "ANY 1 (b)", "a", 1, "b,c");
	f->senders[0].flush_lsn = f->sql.flush_lsn;
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b)", "a", 0, "b");
	free(f);
}

static void test_kept_vote_does_not_delay_a_new_standby(void **state)
{
	(void)state;
	struct fx *f = leader_that_lost_the_faster_standby();
	fx_member(f, 3, "d", "replica");
	sender(f, "d", f->sql.flush_lsn);
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b,d)", "a", 1, "b,d");
	free(f);
}

static void test_kept_vote_does_not_block_commits(void **state)
{
	(void)state;
	struct fx *f = leader_that_lost_the_faster_standby();
	f->sql.walsender_count = 0;
	assert_true(settle(f, 20));
	expect(f, "", "a", 0, "");
	free(f);
}

/* X230: the last standby leaves /sync only when the member that is being cloned has entered it. */
static void test_leaving_standby_awaits_a_clone(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_QUORUM);
	struct member *b = &f->members[1];
	FX_SET(b->state, "creating replica");
	b->replication_state[0] = '\0';
	sender(f, "c", f->sql.flush_lsn);
	assert_true(settle(f, 20));
	f->c.operation =
		(struct operation_lock){ .count = 1, .holders = { { HOLDER_LEAVE, "c" } } };
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (c)", "a", 0, "c");
	FX_SET(b->state, "running");
	FX_SET(b->replication_state, "streaming");
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (c)", "a", 0, "c");
	sender(f, "b", f->sql.flush_lsn);
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b)", "a", 0, "b");
	free(f);
}

static void test_off(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_OFF);
	f->c.sync_key_exists = true;
	f->c.sync_version = 4;
	FX_SET(f->c.sync_leader, "a");
	fx_run(f);
	assert_int_equal(fx_find(f, HA_DELETE_SYNC)->cas.version, 4);
	/* Commits keep waiting for the standbys that the key names, until the DCS has deleted it.
	 */
	fx_run(f);
	assert_non_null(fx_find(f, HA_DELETE_SYNC));
	assert_null(fx_find(f, HA_SET_SSN));
	assert_null(strstr(f->notes, "Disabled"));
	f->c.sync_key_exists = false;
	f->c.sync_leader[0] = '\0';
	fx_run(f);
	assert_false(fx_find(f, HA_SET_SSN)->ssn.managed);
	assert_non_null(strstr(f->notes, "Disabled synchronous replication"));
	free(f);
}

/* replicatefrom a node that streams from here: not a candidate; lag: neither; the last one stays
 * when nobody else is there. */
static void test_candidates(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	sender(f, "b", 1000);
	sender(f, "c", 1000);
	FX_SET(f->members[2].tags.replicatefrom, "b");
	f->members[1].tags.sync_priority = 0;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	f->members[2].tags.replicatefrom[0] = '\0';
	f->set.maximum_lag_on_syncnode = 100;
	f->senders[1].flush_lsn = 800;
	f->members[2].tags.sync_priority = 9;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	f->senders[1].flush_lsn = 950;
	f->senders[1].write_lsn = 1;
	assert_true(settle(f, 10));
	assert_string_equal(f->sql.synchronous_standby_names, "1 (c)");
	free(f);
}

/* ---- quorum ---- */

static void test_quorum_machine(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_QUORUM);
	assert_true(settle(f, 20));
	expect(f, "", "a", 0, "");
	sender(f, "b", 1000);
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b)", "a", 0, "b");
	sender(f, "c", 1000);
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b,c)", "a", 1, "b,c");
	f->set.sync_node_count = 2;
	assert_true(settle(f, 20));
	expect(f, "ANY 2 (b,c)", "a", 0, "b,c");
	f->sql.walsender_count = 1;
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b)", "a", 0, "b");
	f->sql.walsender_count = 0;
	assert_true(settle(f, 20));
	expect(f, "", "a", 0, "");
	free(f);
}

static void test_priority_to_quorum(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	sender(f, "b", 1000);
	sender(f, "c", 1000);
	f->set.sync_node_count = 2;
	assert_true(settle(f, 20));
	expect(f, "2 (b,c)", "a", 0, "b,c");
	f->set.sync_mode = SYNC_QUORUM;
	f->set.sync_node_count = 1;
	assert_true(settle(f, 20));
	expect(f, "ANY 1 (b,c)", "a", 1, "b,c");
	f->set.sync_mode = SYNC_PRIORITY;
	assert_true(settle(f, 20));
	assert_int_equal(f->c.sync_quorum, 0);
	assert_int_equal(f->c.sync_voter_count, 1);
	free(f);
}

/* ---- before a promotion ---- */

static void expect_before_promotion(
	struct fx *f, int n, const char *ssn_names, const char *voters, int quorum)
{
	fx_run(f);
	assert_string_equal(f->plan.rule, "G5");
	const struct ha_action *task = fx_task(f), *write = fx_find(f, HA_WRITE_SYNC),
			       *set = fx_find(f, HA_SET_SSN);
	assert_true(task != NULL && write != NULL && set != NULL);
	assert_int_equal(task->task.kind, TASK_PROMOTE);
	assert_true(set < task && write < task);
	assert_int_equal(set->ssn.n, n);
	assert_string_equal(f->names[set - f->actions], ssn_names);
	assert_string_equal(f->names[write - f->actions], voters);
	assert_int_equal(write->write_sync.quorum, quorum);
	free(f);
}

static void test_prepromote(void **state)
{
	(void)state;
	expect_before_promotion(fx_promoting(SYNC_PRIORITY, "b", 0, "a", ""), 0, "", "", 0);
	struct fx *f = fx_promoting(SYNC_PRIORITY, "b", 0, "a", "c");
	f->set.sync_strict = true;
	expect_before_promotion(f, 2, "b,c", "b,c", 0);
	/* Three nodes, q 1, n 1 on the old leader: the new one needs one of the two others. */
	expect_before_promotion(fx_promoting(SYNC_QUORUM, "b", 1, "a", "c"), 1, "b,c", "b,c", 1);
	/* Not a member: it needed a vote more, so it asks for one more. */
	expect_before_promotion(fx_promoting(SYNC_QUORUM, "b", 0, "c", ""), 2, "b,c", "b,c", 0);
}

/* Replaces the members but the first two by as many others as the limit allows. */
static void fill_with_members(struct fx *f)
{
	static struct member members[LIMIT_MEMBERS];
	for (unsigned i = 0; i < LIMIT_MEMBERS; i++) {
		members[i] = f->members[i > 0];
		if (i > 1)
			snprintf(members[i].name, LIMIT_NAME, "m%03u", i);
	}
	f->c.members = members;
	f->c.member_count = LIMIT_MEMBERS;
}

/* The key of c has expired, and another member has taken its place in the list. */
static void test_most_members_and_a_lost_one(void **state)
{
	(void)state;
	struct fx *f = leader(SYNC_PRIORITY);
	sender(f, "b", 1000);
	sender(f, "c", 1001);
	assert_true(settle(f, 10));
	expect(f, "1 (c)", "a", 0, "c");
	fill_with_members(f);
	f->sql.walsender_count = 1;
	assert_true(settle(f, 10));
	expect(f, "1 (b)", "a", 0, "b");
	free(f);
	f = fx_promoting(SYNC_QUORUM, "c", 1, "a", "b");
	fill_with_members(f);
	expect_before_promotion(f, 1, "b,c", "b,c", 1);
}

static void test_prepromote_refused(void **state)
{
	(void)state;
	struct fx *f = fx_promoting(SYNC_QUORUM, "b", 1, "a", "c");
	f->write_sync = HA_OUT_CONFLICT;
	fx_run(f);
	assert_null(fx_task(f));
	assert_non_null(strstr(f->plan.reason,
		"Postponing promotion because synchronous replication state was updated"));
	f->write_sync = HA_OUT_UNKNOWN;
	fx_run(f);
	assert_null(fx_task(f));
	free(f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_ssn),
		cmocka_unit_test(test_priority),
		cmocka_unit_test(test_priority_waits),
		cmocka_unit_test(test_list_on_its_way),
		cmocka_unit_test(test_fewer_standbys_under_load),
		cmocka_unit_test(test_stalled_standby),
		cmocka_unit_test(test_a_short_ttl_does_not_delay_the_look_at_standbys),
		cmocka_unit_test(test_older_than_the_promise),
		cmocka_unit_test(test_names),
		cmocka_unit_test(test_priority_strict),
		cmocka_unit_test(test_lost_leader_is_not_awaited),
		cmocka_unit_test(test_priority_foreign),
		cmocka_unit_test(test_conflict),
		cmocka_unit_test(test_off),
		cmocka_unit_test(test_leaving_standby_awaits_a_clone),
		cmocka_unit_test(test_leaving_standby),
		cmocka_unit_test(test_disconnected_standby_keeps_its_vote),
		cmocka_unit_test(test_kept_vote_does_not_delay_a_new_standby),
		cmocka_unit_test(test_kept_vote_does_not_block_commits),
		cmocka_unit_test(test_candidates),
		cmocka_unit_test(test_quorum_machine),
		cmocka_unit_test(test_priority_to_quorum),
		cmocka_unit_test(test_prepromote),
		cmocka_unit_test(test_most_members_and_a_lost_one),
		cmocka_unit_test(test_prepromote_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
