/* Every pair of a command and a phase of operations.def, from the keys of a cluster to the ruling,
 * and the rules that the table must keep whatever is added to it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "common/status/intent.h"
#include "common/status/reply_code.h"

#define SYSTEM "7000000000000000001"
#define RESTORE_KEY(phase, target)                                                                 \
	"{\"id\":5,\"phase\":\"" phase "\",\"system_id\":\"" SYSTEM                                \
	"\",\"member\":\"b\",\"target\":\"" target "\"}"
#define UPGRADE_KEY(phase, new_id)                                                                 \
	"{\"id\":5,\"phase\":\"" phase "\",\"from\":15,\"to\":17,\"keep\":\"b\","                  \
	"\"old_system_id\":\"" SYSTEM "\",\"new_system_id\":\"" new_id "\"}"
#define LOCK_KEY(kind)                                                                             \
	"{\"holders\":[{\"kind\":\"" kind "\",\"name\":\"b\",\"id\":9,\"renewed\":1000}]}"
#define READY "{\"restore\":{\"id\":5,\"state\":\"ready\"}}"

/* The member b leads, and is the subject of each phase. */
static const struct row {
	const char *key, *value, *member;
} rows[PHASE_COUNT] = {
	[PHASE_RESTORE_COPYING] = { "restore", RESTORE_KEY("preparing", "0/1"), "{}" },
	[PHASE_RESTORE_READY] = { "restore", RESTORE_KEY("preparing", "0/1"), READY },
	[PHASE_RESTORE_LATEST] = { "restore", RESTORE_KEY("preparing", "latest"), READY },
	[PHASE_RESTORE_SWITCHING] = { "restore", RESTORE_KEY("switching", "0/1"), READY },
	[PHASE_RESTORE_UNFINISHED] = { "none", "",
		"{\"conditions\":[{\"name\":\"restore_keeps_old_data\"}]}" },
	[PHASE_UPGRADE_PREPARING] = { "pg_upgrade", UPGRADE_KEY("preparing", ""), "{}" },
	[PHASE_UPGRADE_UPGRADING] = { "pg_upgrade", UPGRADE_KEY("upgrading", ""), "{}" },
	[PHASE_UPGRADE_UPGRADED] = { "pg_upgrade", UPGRADE_KEY("upgraded", "2"), "{}" },
	[PHASE_UPGRADE_FINISHING] = { "pg_upgrade", UPGRADE_KEY("finishing", "2"), "{}" },
	[PHASE_UPGRADE_REVERTING] = { "pg_upgrade", UPGRADE_KEY("reverting", "2"), "{}" },
	[PHASE_ROLLING] = { "operation", LOCK_KEY("rolling_restart"), "{}" },
	[PHASE_JOINING] = { "operation", LOCK_KEY("join"), NULL },
	[PHASE_LEAVING] = { "operation", LOCK_KEY("leave"), "{}" },
	[PHASE_ROTATING] = { "none", "", "{}" },
	[PHASE_BACKUP] = { "none", "", "{\"backup\":{\"running\":1}}" },
	[PHASE_SCHEDULED] = { "failover",
		"{\"leader\":\"b\",\"scheduled_at\":\"2099-01-01T00:00:00+00:00\"}", "{}" },
	[PHASE_HANDOVER] = { "failover", "{\"leader\":\"b\"}", "{}" },
	[PHASE_MAINTENANCE] = { "none", "", "{}" },
	[PHASE_CLUSTER_STOPPED] = { "config", "{\"stopped_cluster\":{}}", "{}" },
	[PHASE_MEMBER_STOPPED] = { "config", "{\"stopped_members\":{\"a\":null,\"b\":\"\"}}",
		"{}" },
};

/* The table once more, as the words of its cells. */
#define RESTORE(a, b, c, d, e) #a, #b, #c, #d, #e
#define UPGRADE(a, b, c, d, e) #a, #b, #c, #d, #e
#define NODES(a, b, c, d)      #a, #b, #c, #d
#define OTHER(a, b, c, d)      #a, #b, #c, #d
#define STOPPED(a, b)	       #a, #b
static const char *const words[CMD_COUNT][PHASE_COUNT] = {
#define COMMAND(id, title, route, ...) { __VA_ARGS__ },
#include "common/model/operations.def"
};

static void read_row(const struct row *row, bool paused, int64_t wall_ms, struct operations *out)
{
	const char *const pairs[][2] = { { "initialize", SYSTEM }, { "leader", "b" },
		{ row->key, row->value }, { "members/b", row->member } };
	struct dcs_kv kvs[ARRAY_LEN(pairs)];
	unsigned count = 0;
	for (; count < ARRAY_LEN(pairs) && pairs[count][1] != NULL; count++)
		kvs[count] = (struct dcs_kv){ .key = (char *)pairs[count][0],
			.value = (char *)pairs[count][1],
			.value_len = strlen(pairs[count][1]),
			.version = 1 };
	struct cluster *c = decode_cluster(kvs, count, 1, 1);
	operations_of(c, paused, wall_ms, out);
	cluster_free(c);
}

/* As pgregentctl gets them from an agent. */
static void reach(enum operation_phase phase, struct operations *out)
{
	read_row(&rows[phase], phase == PHASE_MAINTENANCE, 0, out);
	if (phase == PHASE_ROTATING)
		operations_add(out, phase, "", NULL);
	json_auto_t *list = operations_encode(out);
	operations_decode(list, out);
	assert_true(operations_have(out, phase));
	assert_int_equal(out->count, 1 + (phase == PHASE_RESTORE_LATEST));
}

static enum ruling_kind expected(const char *word, bool aimed)
{
	if (str_eq(word, "GO") || (strstr(word, "_ITS(") != NULL && !aimed))
		return RULING_ALLOWED;
	return str_starts(word, "NO") ? RULING_REFUSED : RULING_WARNED;
}

static void test_all_pairs(void **state)
{
	struct operations ops;
	struct ruling r;
	(void)state;
	for (unsigned pair = 0; pair < 2 * CMD_COUNT * PHASE_COUNT; pair++) {
		enum operation_phase phase = pair / 2 % PHASE_COUNT;
		struct intent intent = { pair / 2 / PHASE_COUNT, pair % 2 ? "b" : "a", NULL };
		enum ruling_kind kind = RULING_ALLOWED;
		reach(phase, &ops);
		for (unsigned i = 0; i < ops.count; i++) {
			enum ruling_kind one =
				expected(words[intent.command][ops.list[i].phase], pair % 2);
			kind = one > kind ? one : kind;
		}
		assert_int_equal(operations_allow(&ops, intent, &r), kind != RULING_REFUSED);
		assert_int_equal(r.kind, kind);
		/* The commands of pgregent show the text through a struct err. */
		if (kind != RULING_ALLOWED)
			assert_true(str_ends(r.text, ".") && strlen(r.text) < 400 &&
				    !strchr(r.text, '%'));
	}
}

static bool allows(enum operation_phase phase, enum cluster_command command, const char *member)
{
	struct operations ops;
	struct ruling r;
	reach(phase, &ops);
	const struct intent intent = { command, member, NULL };
	return operations_allow(&ops, intent, &r);
}

static void test_a_failover_and_the_ways_out_are_never_refused(void **state)
{
	static const enum cluster_command always[] = { CMD_FAILOVER, CMD_RESTORE_CANCEL,
		CMD_PG_UPGRADE_ABORT, CMD_RESUME, CMD_FLUSH, CMD_PAUSE, CMD_REMOVE, CMD_NONE };
	(void)state;
	for (unsigned i = 0; i < PHASE_COUNT * ARRAY_LEN(always); i++)
		assert_true(allows(i % PHASE_COUNT, always[i / PHASE_COUNT], "b"));
	assert_true(allows(PHASE_UPGRADE_UPGRADED, CMD_PG_UPGRADE_BACK, NULL));
	assert_true(allows(PHASE_UPGRADE_UPGRADED, CMD_PG_UPGRADE_FINISH, NULL));
	assert_true(allows(PHASE_RESTORE_UNFINISHED, CMD_RESTORE_FINISH, NULL));
}

static void test_overlaps_that_work_are_allowed(void **state)
{
	(void)state;
	assert_true(allows(PHASE_RESTORE_READY, CMD_SWITCHOVER, "b"));
	assert_true(allows(PHASE_RESTORE_READY, CMD_ROLLING_SWITCHOVER, NULL));
	assert_true(allows(PHASE_RESTORE_READY, CMD_REINIT, "a"));
	assert_true(allows(PHASE_RESTORE_READY, CMD_JOIN, "a"));
	assert_true(allows(PHASE_UPGRADE_UPGRADING, CMD_JOIN, "a"));
	assert_true(allows(PHASE_UPGRADE_UPGRADED, CMD_JOIN, "a"));
	assert_true(allows(PHASE_UPGRADE_UPGRADED, CMD_AGENT_UPGRADE, "b"));
	assert_true(allows(PHASE_UPGRADE_UPGRADED, CMD_LEAVE, "a"));
	assert_false(allows(PHASE_UPGRADE_UPGRADED, CMD_LEAVE, "b"));
	assert_true(allows(PHASE_ROLLING, CMD_VERIFY, NULL));
	assert_true(allows(PHASE_BACKUP, CMD_RESTORE, NULL));
}

static void test_when_a_holder_counts(void **state)
{
	static const struct {
		struct row row;
		int64_t wall_ms;
		unsigned count;
	} cases[] = {
		{ { "operation", LOCK_KEY("restore"), "{}" }, 0, 1 },
		{ { "operation", LOCK_KEY("pg_upgrade"), "{}" }, 60999, 1 },
		{ { "operation", LOCK_KEY("pg_upgrade"), "{}" }, 61000, 0 },
		{ { "operation", LOCK_KEY("join"), "{}" }, 0, 0 },
		{ { "operation", LOCK_KEY("leave"), NULL }, 0, 0 },
		{ { "operation", LOCK_KEY("of a later release"), "{}" }, 0, 0 },
		{ { "operation", "{\"holders\":[7,", "{}" }, 0, 0 },
	};
	struct operations ops;
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(cases); i++) {
		read_row(&cases[i].row, false, cases[i].wall_ms, &ops);
		assert_int_equal(ops.count, cases[i].count);
	}
}

static void test_the_code_counts_before_the_text(void **state)
{
	(void)state;
	assert_int_equal(reply_code_of("still_starting", "reworded"), REPLY_STILL_STARTING);
	assert_int_equal(reply_code_of("other", "postgres is still starting"), REPLY_OTHER);
	assert_int_equal(reply_code_of("of_a_later_release", ""), REPLY_OTHER);
	assert_int_equal(reply_code_of(NULL, "postgres is still starting"), REPLY_STILL_STARTING);
	assert_int_equal(reply_code_of(NULL, "Switchover status unknown after 20 seconds"),
		REPLY_OUTCOME_UNKNOWN);
	assert_int_equal(reply_code_of(NULL, "restart already in progress"), REPLY_BUSY);
	assert_int_equal(reply_code_of(NULL, NULL), REPLY_OTHER);
}

static void test_an_action_without_a_row_is_refused(void **state)
{
	static const struct {
		enum api_kind kind;
		const char *action, *why;
	} cases[] = {
		{ API_BACKUP, "list", "" },
		{ API_PG_UPGRADE, "commit", "" },
		{ API_RESTART, NULL, "" },
		{ API_BACKUP, "start",
			"action: now, list, verify, new-repository, set-aside or show is allowed" },
		{ API_RESTORE, NULL,
			"action: show, check, start, switch, cancel, finish, flush, copy or "
			"remove-copy is allowed" },
		{ API_PG_UPGRADE, "x",
			"action: show, check, start, commit, back or finish is allowed" },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(cases); i++) {
		AUTO(buf) why = BUF_INIT(256);
		json_auto_t *body = json_pack("{s:s*}", "action", cases[i].action);
		assert_int_equal(
			intent_is_known(cases[i].kind, body, &why), cases[i].why[0] == '\0');
		assert_string_equal(buf_str(&why), cases[i].why);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_all_pairs),
		cmocka_unit_test(test_a_failover_and_the_ways_out_are_never_refused),
		cmocka_unit_test(test_overlaps_that_work_are_allowed),
		cmocka_unit_test(test_when_a_holder_counts),
		cmocka_unit_test(test_the_code_counts_before_the_text),
		cmocka_unit_test(test_an_action_without_a_row_is_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
