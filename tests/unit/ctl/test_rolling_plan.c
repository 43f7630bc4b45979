/* ctl: the order and the refusals of a rolling restart, and when it goes on to the next step. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/status/server_version.h"
#include "ctl/commands/restart/plan.h"

static struct rolling_cluster cluster;
static struct rolling_options options;

/* The members are a (the leader), b, c and so on. Each is a word of these letters:
 *   v a newer version is installed   p a pending setting   + raises a limit   - lowers one
 *   s synchronous   N nosync   F nofailover   D delayed   x down   ! not selected
 *   c streams from b   P failover_priority 2   L lacks a logical slot   U, u sync_state sync,
 * potential   w runs, and does not stream   R needs a repair
 */
static void add_member(const char *word)
{
	struct rolling_member *m = &cluster.members[cluster.count];
#define HAS(letter) (strchr(word, letter) != NULL)
	*m = (struct rolling_member){ .name = { (char)('a' + cluster.count++) },
		.running = !HAS('x'),
		.streaming = !HAS('x') && !HAS('w'),
		.needs_repair = HAS('R'),
		.version = 150008,
		.installed = HAS('v') ? 150009 : 150008,
		.other = HAS('p'),
		.raises = HAS('+'),
		.lowers = HAS('-'),
		.pending = { HAS('p') || HAS('+') || HAS('-') ? 'x' : '\0' },
		.synchronous = HAS('s'),
		.nosync = HAS('N'),
		.nofailover = HAS('F'),
		.delayed = HAS('D'),
		.lacks_slot = HAS('L'),
		.failover_priority = 1 + HAS('P'),
		.upstream = { HAS('c') ? 'b' : 'a' },
		.replicatefrom = { HAS('c') ? 'b' : '\0' },
		.received = 100,
		.replayed = 100 };
	snprintf(m->sync_state, sizeof(m->sync_state), "%s",
		HAS('U')   ? "sync"
		: HAS('u') ? "potential"
			   : "async");
	if (!HAS('!'))
		options.selected[options.selected_count++] = m->name;
#undef HAS
}

static void build(const char *members, enum sync_mode mode, unsigned count, bool strict)
{
	char words[64], *rest = NULL;
	memset(&cluster, 0, sizeof(cluster));
	options = (struct rolling_options){ .all = false };
	cluster.leader[0] = 'a';
	cluster.sync_mode = mode;
	cluster.sync_node_count = count;
	cluster.strict = strict;
	cluster.max_lag_bytes = 10;
	assert_true(str_copy(words, sizeof(words), members));
	for (char *w = strtok_r(words, " ", &rest); w != NULL; w = strtok_r(NULL, " ", &rest))
		add_member(w);
}

static void test_order(void **state)
{
	/* A small letter restarts that replica, S is the switchover, and A the leader in place. A
	 * longer text is a part of the refusal. */
	static const struct {
		const char *members, *expected;
		enum sync_mode mode;
		unsigned count;
		bool strict;
	} rows[] = {
		{ .members = ". . .", "" },
		{ .members = "v v v", "bcS" },
		{ .members = "v . v", "cS" },
		{ .members = ". p .", "b" },
		{ .members = "v", "A" },
		{ .members = "v vF vD", "bcA" },
		{ .members = "v v vc", "cbS" },
		{ .members = "+ + +", "bcS" },
		{ .members = "- - -", "Abc" },
		{ .members = "-+ -+ -+", "bcAbc" },
		{ .members = "-v -v -v", "bcAbc" },
		{ .members = ". - -", "bc" },
		{ .members = "- - -D", "Ab" },
		{ .members = "-! - -", "" },
		{ .members = "v v vx", "c is not streaming" },
		{ .members = "v v vx!", "bS" },
		{ .members = "v v vw", "cbS" },
		{ .members = "v v w", "c is not streaming" },
		{ .members = "v v vwR", "c is not streaming" },
		{ "v vsw v", "bcS", SYNC_PRIORITY, 1, true },
		{ .members = "v v! vF", "no replica that streams and is up to date" },
		{ .members = "+ + +!", "c must restart before the leader" },
		{ .members = "v vU v", "synchronous_standby_names lists no other" },
		{ .members = "v vU vu", "bcS" },
		{ "v vs v", "cbS", SYNC_PRIORITY, 1, true },
		{ "v vs", "commits would wait while b", SYNC_PRIORITY, 1, true },
		{ "v s", "commits would wait while a", SYNC_PRIORITY, 1, true },
		{ "v vs vN", "with 0 instead of 1 synchronous", SYNC_PRIORITY, 1, false },
		{ "v vs vc", "with 0 instead of 1 synchronous", SYNC_PRIORITY, 1, false },
		{ "v vs! v", "no synchronous standby that streams", SYNC_PRIORITY, 1, true },
		{ "v s c", "S", SYNC_PRIORITY, 1, true },
		{ "v vN vN", "bcA", SYNC_PRIORITY, 1, false },
		{ "v vs vs", "bcS", SYNC_QUORUM, 1, true },
		{ "v vs vs", "with 1 instead of 2 synchronous", SYNC_QUORUM, 2, true },
		{ "v vs vs vs", "bcdS", SYNC_QUORUM, 2, true },
	};
	static struct rolling_plan plan;
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char steps[16] = "";
		build(rows[i].members, rows[i].mode, rows[i].count, rows[i].strict);
		rolling_plan(&cluster, &options, &plan);
		for (unsigned k = 0; k < plan.count; k++)
			steps[k] = plan.steps[k].kind == STEP_REPLICA
					   ? cluster.members[plan.steps[k].member].name[0]
					   : "SA"[plan.steps[k].kind == STEP_LEADER_IN_PLACE];
		if (strchr(rows[i].expected, ' ') != NULL
				? strstr(plan.refusal, rows[i].expected) == NULL
				: plan.refusal[0] != '\0' || !str_eq(steps, rows[i].expected))
			fail_msg("%s: steps '%s', refusal '%s'", rows[i].members, steps,
				plan.refusal);
	}
}

static void test_candidate(void **state)
{
	static const struct {
		const char *members, *expected;
		enum sync_mode mode;
	} rows[] = { { "v . P", "c", SYNC_OFF }, { "v . PL", "b", SYNC_OFF },
		{ "v . Pv", "b", SYNC_OFF }, { "v F D", NULL, SYNC_OFF },
		{ "v P s", "c", SYNC_PRIORITY }, { "v . .", NULL, SYNC_PRIORITY } };
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		build(rows[i].members, rows[i].mode, 1, false);
		const struct rolling_member *m = rolling_candidate(&cluster, &options);
		if (!str_eq(m != NULL ? m->name : NULL, rows[i].expected))
			fail_msg("%s: %s", rows[i].members, m != NULL ? m->name : "none");
	}
}

static void test_ready(void **state)
{
	static const struct {
		const char *members, *without, *missing;
		enum sync_mode mode;
		int64_t replayed;
	} rows[] = { { ". . .", NULL, "", SYNC_OFF, 100 },
		{ ". . x", NULL, "c is not ready", SYNC_OFF, 100 },
		{ ". .", NULL, "c has left", SYNC_OFF, 100 },
		{ ". D .", NULL, "c has not replayed", SYNC_OFF, 101 },
		{ ". D c", NULL, "", SYNC_OFF, 101 },
		{ ". sN .", "b", "b is still a synchronous standby", SYNC_PRIORITY, 100 },
		{ ". UN .", "b", "b is still a synchronous standby", SYNC_PRIORITY, 100 },
		{ ". N U", "b", "the leader a has not chosen", SYNC_PRIORITY, 100 },
		{ ". N sU", "b", "", SYNC_PRIORITY, 100 },
		{ ". s .", NULL, "the leader a has not chosen", SYNC_QUORUM, 100 } };
	static struct rolling_cluster first;
	(void)state;
	build(". . .", SYNC_OFF, 1, false);
	first = cluster;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) text = BUF_INIT(ROLLING_TEXT_BYTES);
		const char *member;
		struct rolling_goal goal = { &first, rows[i].without, rows[i].replayed, 100 };
		build(rows[i].members, rows[i].mode, 1, false);
		bool ready = rolling_is_ready(&cluster, &goal, &text, &member);
		if (ready != (rows[i].missing[0] == '\0') ||
			!str_starts(buf_str(&text), rows[i].missing))
			fail_msg("%s: '%s'", rows[i].members, buf_str(&text));
	}
}

/* The plan was made for a leader, its synchronous standby b and the substitute c. */
static void test_may_stop(void **state)
{
	static const struct {
		const char *members;
		struct rolling_step step;
		const char *obstacle;
	} rows[] = { { "v s .", { STEP_REPLICA, 1, false }, "" },
		{ "v s N", { STEP_REPLICA, 1, false }, "commits would have 0 instead of 1" },
		{ "v s .", { STEP_SWITCHOVER, 0, false }, "" },
		{ "v s N", { STEP_SWITCHOVER, 0, false }, "commits would have 0 instead of 1" },
		{ "v sv .", { STEP_SWITCHOVER, 0, false }, "no replica that is up to date" },
		{ "v s +", { STEP_SWITCHOVER, 0, false }, "c must restart before the leader" },
		{ "v s +", { STEP_LEADER_IN_PLACE, 0, false }, "c must restart before" } };
	static struct rolling_cluster first;
	(void)state;
	build("v vs v", SYNC_PRIORITY, 1, true);
	first = cluster;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) text = BUF_INIT(ROLLING_TEXT_BYTES);
		build(rows[i].members, SYNC_PRIORITY, 1, true);
		bool may = rolling_may_stop(&cluster, &first, &options, &rows[i].step, &text);
		if (may != (rows[i].obstacle[0] == '\0') ||
			!str_starts(buf_str(&text), rows[i].obstacle))
			fail_msg("%s: '%s'", rows[i].members, buf_str(&text));
	}
}

static void test_versions(void **state)
{
	char text[SERVER_VERSION_BYTES];
	(void)state;
	assert_int_equal(
		server_version_of_output("postgres (PostgreSQL) 15.20 (Debian 15.20-0+deb12u1)\n"),
		150020);
	assert_int_equal(server_version_of_output("postgres (PostgreSQL) 19beta1\n"), 190000);
	assert_int_equal(server_version_of_output("postgres (PostgreSQL) 9.6.24\n"), 0);
	assert_int_equal(server_version_of_output("not found"), 0);
	assert_int_equal(server_version_of_text("99999999999999999999.1"), 0);
	assert_string_equal(server_version_text(150008, text), "15.8");
	assert_string_equal(server_version_text(0, text), "");
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_order),
		cmocka_unit_test(test_candidate), cmocka_unit_test(test_ready),
		cmocka_unit_test(test_may_stop), cmocka_unit_test(test_versions) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
