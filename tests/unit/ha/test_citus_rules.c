/* The Citus rules, row by row. test_citus_model.c runs them against a model of Citus. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/dcs/groups.h"
#include "worker/ha/citus/citus_coordinator.h"

static struct citus_coordinator co;
static const struct settings set = {
	.ttl_ms = 30000, .loop_wait_ms = 10000, .retry_timeout_ms = 10000
};

/* Words of a group, P or S, and a host: "1Pa 1Sb". The rows are numbered from 1. */
static void fill_table(const char *text)
{
	char role, host[32];
	int group, used;
	memset(&co, 0, sizeof(co));
	co.table_known = true;
	for (; sscanf(text, "%1d%c%31s%n", &group, &role, host, &used) == 3; text += used) {
		struct citus_row *row = &co.table.rows[co.table.count++];
		*row = (struct citus_row){
			.id = (int)co.table.count, .group = group, .primary = role == 'P'
		};
		assert_true(str_copy(row->address.host, sizeof(row->address.host), host));
	}
}

static void test_the_updates_that_move_a_primary(void **state)
{
	static const struct citus_address at_d = { "d", 0 };
	static const struct citus_group others[] = { { 2, "c", { "c", 0 }, true, &at_d, 1 },
		{ .id = 3 } };
	static const struct citus_groups all = { others, 2 };
	static const struct {
		const char *table, *primary, *steps;
	} rows[] = { { "1Pa 1Sb", "a", "" }, { "1Pa", "b", "1=b " }, { "", "a", "add" },
		{ "1Pa 1Sb", "b", "1=a-demoted 2=a 1=b " }, { "1Pa-demoted 1Sb", "b", "2=a 1=b " },
		{ "1Pa-demoted 1Sb", "a", "1=a " },
		{ "1Pa-demoted 1Sb 1Sa", "b", "2=b-demoted 1=b " },
		{ "1Sa", "a", "1=a-demoted add" }, { "1Pa 2Sb", "b", "2=b-demoted 1=b " },
		{ "1Pa 2Pb 2Sb-demoted", "b", "2=b-demoted-demoted 1=b " },
		{ "1Pa 2Pc", "c", "conflict" }, { "1Pa 2Sd", "d", "conflict" },
		{ "1Pa 3Pb", "b", "conflict" }, { "1Pa 4Pb", "b", "conflict" } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) steps = BUF_INIT(200);
		struct citus_address to = { .port = 0 };
		struct citus_change c;
		assert_true(str_copy(to.host, sizeof(to.host), rows[i].primary));
		fill_table(rows[i].table);
		while ((c = citus_place_primary(&co.table, &all, 1, &to)).kind == CITUS_UPDATE &&
			!steps.failed) {
			buf_addf(&steps, "%d=%s ", c.node, c.address.host);
			citus_apply_update(&co.table, &c);
		}
		buf_adds(&steps, c.kind == CITUS_ADD	    ? "add"
				 : c.kind == CITUS_CONFLICT ? "conflict"
							    : "");
		assert_string_equal(buf_str(&steps), rows[i].steps);
	}
}

static const struct citus_address at_b = { "b", 0 };
static struct citus_group groups[2];
static const struct citus_groups both = { groups, 2 };

static void begin(const char *table)
{
	fill_table(table);
	groups[0] = (struct citus_group){ 1, "a", { "a", 0 }, true, &at_b, 1 };
	groups[1] = (struct citus_group){ 2, "x", { "x", 0 }, true, NULL, 0 };
}

static bool announce(int group, enum citus_event event, const char *leader, int64_t now_ms)
{
	struct citus_notice n = { .event = event, .timeout_ms = 30000, .cooldown_ms = 10000 };
	assert_true(str_copy(n.leader, sizeof(n.leader), leader));
	return citus_take_notice(&co, &both, group, &n, now_ms);
}

/* Each step succeeds; the list ends before a wait or a load. */
static void expect(int64_t now_ms, const char *wanted)
{
	static const char *const words[] = { [CITUS_BEGIN] = "begin ",
		[CITUS_CHANGE] = "change ",
		[CITUS_COMMIT] = "commit ",
		[CITUS_ROLLBACK] = "rollback " };
	AUTO(buf) steps = BUF_INIT(200);
	struct citus_step s;
	while ((s = citus_next(&co, &both, &set, now_ms)).kind > CITUS_LOAD && !steps.failed) {
		buf_adds(&steps, words[s.kind]);
		citus_done(&co, &s, NULL, &set, now_ms);
	}
	assert_string_equal(buf_str(&steps), wanted);
}

static void test_a_switchover_holds_until_the_promotion(void **state)
{
	const char *why = NULL;
	(void)state;
	begin("1Pa 1Sb 2Px");
	assert_false(announce(1, CITUS_BEFORE_DEMOTE, "b", 1));
	assert_false(announce(3, CITUS_BEFORE_DEMOTE, "a", 1));
	assert_true(announce(1, CITUS_BEFORE_DEMOTE, "a", 1));
	assert_int_equal(citus_hold_of(&co, 1, &why), CITUS_HOLD_PENDING);
	expect(1, "begin change ");
	assert_int_equal(citus_hold_of(&co, 1, &why), CITUS_HOLD_OK);
	assert_true(announce(2, CITUS_BEFORE_DEMOTE, "x", 2));
	expect(2, "");
	assert_int_equal(citus_hold_of(&co, 2, &why), CITUS_HOLD_PENDING);
	groups[0] = (struct citus_group){ 1, "b", { "b", 0 }, false, NULL, 0 };
	assert_true(announce(1, CITUS_BEFORE_PROMOTE, "b", 20000));
	expect(20000, "change change ");
	expect(40000, "");
	assert_int_equal(citus_hold_of(&co, 2, &why), CITUS_HOLD_FAILED);
	assert_true(announce(1, CITUS_AFTER_PROMOTE, "b", 40000));
	expect(40000, "commit ");
}

static void test_a_hold_without_further_requests(void **state)
{
	(void)state;
	begin("1Pa 1Sb 2Px");
	assert_true(announce(1, CITUS_BEFORE_DEMOTE, "a", 1));
	expect(1000, "begin change ");
	assert_int_equal(citus_next(&co, &both, &set, 30999).at_ms, 31000);
	expect(31000, "rollback ");
	begin("1Pa 1Sb 2Px");
	assert_true(announce(1, CITUS_BEFORE_DEMOTE, "a", 1));
	expect(1, "begin change ");
	groups[0] = (struct citus_group){ 1, "b", { "b", 0 }, true, NULL, 0 };
	expect(2, "change change commit ");
}

static void test_adding_gives_way(void **state)
{
	(void)state;
	begin("1Pa 2Px");
	co.table.rows[1].unsynced = true;
	expect(1, "");
	assert_non_null(strstr(citus_state_peek(&co, 1)->failure, "group 2"));
	co.table.rows[1].unsynced = false;
	struct citus_step add = citus_next(&co, &both, &set, 2);
	assert_int_equal(add.change.kind, CITUS_ADD);
	assert_int_equal(citus_interrupt_at_ms(&co, &both, &add), 0);
	groups[1].address.host[0] = 'y';
	assert_int_equal(citus_interrupt_at_ms(&co, &both, &add), 1002);
}

static void test_what_a_worker_announces(void **state)
{
	struct citus_announcer a = { .event = CITUS_NO_EVENT };
	struct citus_member m = { .promoting = true };
	(void)state;
	assert_int_equal(citus_announce(&a, &m, 1), CITUS_NO_EVENT);
	m.leads = true;
	assert_int_equal(citus_announce(&a, &m, 1), CITUS_BEFORE_PROMOTE);
	citus_announced(&a, CITUS_BEFORE_PROMOTE, false, 5);
	assert_int_equal(citus_announce(&a, &m, 9), CITUS_NO_EVENT);
	m.serves = true;
	assert_int_equal(citus_announce(&a, &m, 9), CITUS_AFTER_PROMOTE);
	citus_announced(&a, CITUS_AFTER_PROMOTE, false, 20);
	assert_int_equal(citus_announce(&a, &m, 19), CITUS_NO_EVENT);
	assert_int_equal(citus_announce(&a, &m, 20), CITUS_AFTER_PROMOTE);
	citus_announced(&a, CITUS_AFTER_PROMOTE, true, 30);
	assert_int_equal(citus_announce(&a, &m, 40), CITUS_NO_EVENT);
	m.stops = true;
	assert_int_equal(citus_announce(&a, &m, 40), CITUS_BEFORE_DEMOTE);
	m.stops = false;
	assert_int_equal(citus_announce(&a, &m, 40), CITUS_AFTER_PROMOTE);
	assert_int_equal(citus_stop_wait_ms(CITUS_STOP_FAILOVER, &set), 0);
	assert_int_equal(citus_stop_wait_ms(CITUS_STOP_SHUTDOWN, &set), 5000);
	assert_int_equal(citus_stop_wait_ms(CITUS_STOP_PLANNED, &set), 30000);
}

static void test_the_slots_of_citus(void **state)
{
	static const struct settings on = { .citus = true, .citus_database = "d" };
	static const struct {
		const char *name, *database, *plugin;
		bool owned;
	} rows[] = { { "citus_shard_move_slot_1_20", "d", "pgoutput", true },
		{ "citus_shard_split_slot_1_2_3", "d", "citus", true },
		{ "citus_shard_split_slot_1_2", "d", "pgoutput", false },
		{ "citus_shard_move_slot_1_2", "other", "pgoutput", false },
		{ "citus_shard_move_slot_1", "d", "pgoutput", false },
		{ "citus_shard_move_slot_1_02", "d", "pgoutput", false },
		{ "citus_shard_move_slot_1_2_3_4", "d", "pgoutput", false } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		assert_int_equal(
			citus_owns_slot(&on, rows[i].name, rows[i].database, rows[i].plugin),
			rows[i].owned);
		assert_false(citus_owns_slot(&set, rows[i].name, "", rows[i].plugin));
	}
}

static void test_the_groups_below_a_scope(void **state)
{
	static char keys[][24] = { "10/leader", "2/members/m", "02/leader", "2/leader", "x/leader",
		"2147483648/leader", "2/3/leader", "7" };
	static char value[] = "m";
	struct dcs_kv kvs[ARRAY_LEN(keys)];
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++)
		kvs[i] = (struct dcs_kv){ .key = keys[i], .value = value, .value_len = 1 };
	struct cluster *c = decode_cluster(kvs, ARRAY_LEN(keys), 1, 1);
	assert_int_equal(c->group_count, 2);
	assert_int_equal(c->groups[0].id, 2);
	assert_non_null(cluster_leader_peek(c->groups[0].cluster));
	assert_int_equal(c->groups[1].id, 10);
	assert_true(cluster_unlocked(c));
	cluster_free(c);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_the_updates_that_move_a_primary),
		cmocka_unit_test(test_a_switchover_holds_until_the_promotion),
		cmocka_unit_test(test_a_hold_without_further_requests),
		cmocka_unit_test(test_adding_gives_way),
		cmocka_unit_test(test_what_a_worker_announces),
		cmocka_unit_test(test_the_slots_of_citus),
		cmocka_unit_test(test_the_groups_below_a_scope) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
