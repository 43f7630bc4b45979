/* common/dcs/call: what each operation asks of a store, whichever it is. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/dcs/dcs.h"
#include "common/model/stores.h"

#define MINE	     true, true
#define MINE_TO_GIVE true, false
#define LEASED	     false, true
#define PLAIN	     false, false

static const struct {
	struct dcs_op op;
	enum dcs_act act;
	const char *key, *value;
	struct dcs_when when;
	bool as_leader, leased;
} rows[] = {
	{ { .kind = DCS_READ }, DCS_ACT_READ, "", "", DCS_ANY, PLAIN },
	{ { .kind = DCS_ACQUIRE }, DCS_ACT_PUT, "leader", "pg1", DCS_ABSENT, LEASED },
	{ { .kind = DCS_RENEW }, DCS_ACT_PROVE, "leader", "", DCS_ANY, LEASED },
	{ { .kind = DCS_ADOPT, .when = { DCS_WHEN_AT, 7 } }, DCS_ACT_PUT, "leader", "pg1",
		{ DCS_WHEN_AT, 7 }, LEASED },
	/* Never over whatever is there. */
	{ { .kind = DCS_ADOPT }, DCS_ACT_PUT, "leader", "pg1", { .is = DCS_WHEN_AT }, LEASED },
	{ { .kind = DCS_RELEASE }, DCS_ACT_DELETE, "leader", "", DCS_ANY, MINE_TO_GIVE },
	{ { .kind = DCS_RELEASE, .when = { DCS_WHEN_AT, 7 } }, DCS_ACT_DELETE, "leader", "",
		{ DCS_WHEN_AT, 7 }, MINE_TO_GIVE },
	{ { .kind = DCS_TOUCH_MEMBER, .value = "{}" }, DCS_ACT_PUT, "members/pg1", "{}", DCS_ANY,
		LEASED },
	{ { .kind = DCS_INIT_RACE }, DCS_ACT_PUT, "initialize", "", DCS_ABSENT, PLAIN },
	{ { .kind = DCS_INIT_SET, .value = "7", .leader_only = true }, DCS_ACT_PUT, "initialize",
		"7", DCS_ANY, MINE_TO_GIVE },
	{ { .kind = DCS_INIT_SET, .value = "7", .when = { .is = DCS_WHEN_ABSENT } }, DCS_ACT_PUT,
		"initialize", "7", DCS_ABSENT, PLAIN },
	{ { .kind = DCS_INIT_CANCEL }, DCS_ACT_DELETE, "initialize", "", DCS_ANY, PLAIN },
	{ { .kind = DCS_SET_CONFIG, .value = "{}", .when = { DCS_WHEN_AT, 3 } }, DCS_ACT_PUT,
		"config", "{}", { DCS_WHEN_AT, 3 }, PLAIN },
	/* Written by the leader alone, whatever the caller says. */
	{ { .kind = DCS_SET_STATUS, .value = "{}" }, DCS_ACT_PUT, "status", "{}", DCS_ANY,
		MINE_TO_GIVE },
	{ { .kind = DCS_SET_FAILSAFE, .value = "{}" }, DCS_ACT_PUT, "failsafe", "{}", DCS_ANY,
		MINE_TO_GIVE },
	{ { .kind = DCS_SET_HISTORY, .value = "[]" }, DCS_ACT_PUT, "history", "[]", DCS_ANY,
		MINE_TO_GIVE },
	{ { .kind = DCS_SET_FAILOVER, .value = "{}" }, DCS_ACT_PUT, "failover", "{}", DCS_ANY,
		PLAIN },
	/* A version 0 is one that must be met. */
	{ { .kind = DCS_SET_SYNC, .value = "{}", .when = { DCS_WHEN_AT, 0 }, .leader_only = true },
		DCS_ACT_PUT, "sync", "{}", { DCS_WHEN_AT, 0 }, MINE_TO_GIVE },
	{ { .kind = DCS_DELETE_SYNC, .value = NULL, .when = { DCS_WHEN_AT, 5 } }, DCS_ACT_DELETE,
		"sync", "", { DCS_WHEN_AT, 5 }, PLAIN },
	{ { .kind = DCS_SET_PG_UPGRADE, .value = "{}", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_PUT,
		"pg_upgrade", "{}", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_SET_TUNING, .value = "{}", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_PUT,
		"fast_failover", "{}", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_SET_REPOSITORY, .value = "{}", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_PUT,
		"repository", "{}", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_SET_VIP, .value = "{}", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_PUT, "vip",
		"{}", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_SET_RESTORE, .value = "{}", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_PUT,
		"restore", "{}", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_SET_OPERATION, .value = "{}", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_PUT,
		"operation", "{}", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_REVOKE, .value = "n2", .when = { DCS_WHEN_AT, 4 } }, DCS_ACT_DELETE,
		"leader", "n2", { DCS_WHEN_AT, 4 }, PLAIN },
	{ { .kind = DCS_DELETE_CLUSTER }, DCS_ACT_CLEAR, "", "", DCS_ANY, PLAIN },
};

static void test_rows(void **state)
{
	(void)state;
	unsigned seen = 0;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct dcs_call c;
		dcs_call_of(&rows[i].op, "pg1", &c);
		assert_int_equal(c.act, rows[i].act);
		assert_string_equal(c.key, rows[i].key);
		assert_string_equal(c.value, rows[i].value);
		assert_int_equal(c.when.is, rows[i].when.is);
		assert_int_equal(c.when.version, rows[i].when.version);
		assert_int_equal(c.as_leader, rows[i].as_leader);
		assert_int_equal(c.leased, rows[i].leased);
		seen |= 1u << rows[i].op.kind;
	}
	assert_int_equal(seen, (1u << DCS_OP_COUNT) - 1);
}

/* The section that is used, and what is said when there is none. */
static void test_choice(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	char backend[16], others[100];
	json_auto_t *tree = json_pack("{s:{},s:{},s:{}}", "zookeeper", "etcd3", "etcd");
	assert_int_equal(dcs_choose(tree, backend, others, sizeof(others), &err), ERR_OK);
	assert_string_equal(backend, "etcd");
	assert_string_equal(others, "etcd3, zookeeper");
	json_auto_t *none = json_object();
	assert_int_equal(dcs_choose(none, backend, others, sizeof(others), &err), ERR_NOTFOUND);
	assert_string_equal(err.text,
		"Can not find suitable configuration of distributed configuration store: one of "
		"consul, etcd, etcd3, exhibitor, kubernetes, raft, zookeeper is needed");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows),
		cmocka_unit_test(test_choice),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
