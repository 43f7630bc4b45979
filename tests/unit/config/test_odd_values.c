/* One odd or oversized value costs only that value: in the settings, in the DCS, from PostgreSQL.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/config/validate/deletion.h"
#include "common/config/load/dynamic.h"
#include "common/config/validate/fallback.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "common/model/by_name.h"
#include "common/model/history.h"
#include "common/model/pgstate.h"
#include "worker/ha/sync/ssn.h"
#include "worker/postgres/operations/rewind/branch.h"

#define NAME_64 "0123456789012345678901234567890123456789012345678901234567890123"

static json_t *with_quotes(const char *single_quoted)
{
	AUTO_FREE char *text = strdup(single_quoted);
	for (char *p = text; (p = strchr(p, '\'')) != NULL;)
		*p = '"';
	json_t *value = json_read_str(text);
	assert_non_null(value);
	return value;
}

static void test_arrays_by_name(void **state)
{
	struct slot_lsn *list = NULL;
	unsigned count = 0;
	char name[LIMIT_SLOT_NAME];
	(void)state;
	for (unsigned i = 0; i < LIMIT_SLOTS; i++) {
		snprintf(name, sizeof(name), "s%u", i * 7919 % LIMIT_SLOTS);
		struct slot_lsn *s = BY_NAME_PUT(list, count, name);
		assert_int_equal(s->lsn, 0);
		s->lsn = i * 7919 % LIMIT_SLOTS;
	}
	assert_null(BY_NAME_PUT(list, count, "one_more"));
	for (unsigned i = 0; i < LIMIT_SLOTS; i++) {
		snprintf(name, sizeof(name), "s%u", i);
		const struct slot_lsn *s = BY_NAME_FIND(list, count, name);
		assert_int_equal(s->lsn, i);
		assert_ptr_equal(BY_NAME_PUT(list, count, name), s);
	}
	assert_null(BY_NAME_FIND(list, count, "s"));
	count = 0;
	assert_null(BY_NAME_PUT(list, count, NAME_64));
	free(list);
}

static void test_permanent_slots_beyond_the_limit_are_counted(void **state)
{
	json_auto_t *doc = json_pack("{s:{}}", "slots"), *local = json_object();
	struct settings set = { 0 };
	struct err err = ERR_INIT;
	char name[LIMIT_SLOT_NAME];
	(void)state;
	for (unsigned i = 0; i < LIMIT_PERMANENT_SLOTS + 3; i++) {
		snprintf(name, sizeof(name), "s%u", i);
		json_object_set_new(json_object_get(doc, "slots"), name, json_null());
	}
	assert_int_equal(dynamic_settings(doc, local, true, false, &set, &err), ERR_OK);
	assert_int_equal(set.permanent_count, LIMIT_PERMANENT_SLOTS);
	assert_int_equal(set.permanent_omitted, 3);
	assert_non_null(settings_permanent_peek(&set, "s1999"));
	settings_done(&set);
}

/* Read as empty, such a name made a logical slot physical, or ignore_slots match every slot. */
static void test_too_long_a_name_suspends_the_drops(void **state)
{
	static const char *const docs[] = {
		"{\"slots\": {\"a\": {\"database\": \"" NAME_64 "\", \"plugin\": \"p\"}}}",
		"{\"ignore_slots\": [{\"plugin\": \"" NAME_64 "\"}]}",
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(docs); i++) {
		json_auto_t *doc = json_read_str(docs[i]);
		AUTO(buf) why = BUF_INIT(4096);
		assert_true(deletion_in_doubt(DELETION_SLOTS, NULL, doc, &why));
		assert_non_null(strstr(buf_str(&why), "at most 63 bytes"));
	}
}

static void test_fallbacks_that_weaken_a_guarantee(void **state)
{
	static const char *const rows[][3] = {
		{ "{}",
			"{'synchronous_mode': 'Quorum', 'ttl': '30', 'maximum_lag_on_syncnode': "
			"-1, 'etl': 1}",
			"" },
		{ "{'watchdog': {'mode': false}}",
			"{'pause': null, 'primary_hang_timeout': '1min'}", "" },
		{ "{}", "{'synchronous_mode': 'strict'}",
			"synchronous_mode is strict, which is not allowed, so a failover can lose "
			"commits" },
		{ "{}", "{'synchronus_mode': true}",
			"synchronous_mode is misspelled as synchronus_mode" },
		{ "{}", "{'synchronous_mode_strict': 'ture'}", "synchronous_mode_strict is ture" },
		{ "{}", "{'synchronous_node_count': 'two'}", "synchronous_node_count is two" },
		{ "{}", "{'ttl': '30s'}", "ttl is 30s" },
		{ "{}", "{'slot_wal_budget': '1MB'}", "slot_wal_budget is 1MB" },
		{ "{}", "{'standby_cluster': 'host=a password=b'}", "standby_cluster is invalid" },
		{ "{}", "{'standby_cluster': {'hosts': 'a'}}",
			"standby_cluster.host is misspelled as hosts" },
		{ "{'watchdog': {'mode': 'requierd'}}", "{}", "watchdog.mode is requierd" },
		{ "{'watchdog': {'mode': true}}", "{}", "watchdog.mode is " },
		{ "{'restapi': {'ciphers': 'HIHG'}}", "{}", "restapi.ciphers is HIHG" },
		{ "{'restapi': {'ciphers': 'HIGH:!aNULL'}}", "{}", "" },
		{ "{'restapi': {'cert_file': 'a'}}", "{}", "restapi.certfile is misspelled" },
		{ "{'postgresql': {'prepromote': 'a'}}", "{}",
			"postgresql.pre_promote is misspelled" },
		{ "{'tags': {'no_failover': true}}", "{}", "tags.nofailover is misspelled" },
		{ "{'wachdog': {}}", "{}", "watchdog is misspelled as wachdog" },
		{ "{'restapi': {'verify_client': 'require'}}", "{}",
			"restapi.verify_client is require" },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) text = BUF_INIT(4096);
		json_auto_t *local = with_quotes(rows[i][0]), *dynamic = with_quotes(rows[i][1]);
		if (fallback_find(local, dynamic, &text) != (rows[i][2][0] != '\0') ||
			!str_starts(buf_str(&text), rows[i][2]))
			fail_msg("row %u: %s", i, buf_str(&text));
	}
}

static void test_ignore_slots(void **state)
{
	json_auto_t *local = json_object();
	json_auto_t *doc = json_read_str(
		"{\"ignore_slots\": [{\"name\": \"z\", \"database\": \"d\"}, {\"name\": \"m\"},"
		" {\"database\": \"e\", \"plugin\": \"q\"}, {\"database\": \"e\", \"plugin\": "
		"\"p\"}]}");
	static const struct {
		struct pg_slot slot;
		bool ignored;
	} rows[] = {
		{ { .name = "z", .database = "d" }, true },
		{ { .name = "z", .database = "x" }, false },
		{ { .name = "m", .database = "x" }, true },
		{ { .name = "y", .database = "e", .plugin = "p" }, true },
		{ { .name = "y", .database = "e", .plugin = "q" }, true },
		{ { .name = "y", .database = "e", .plugin = "r" }, false },
	};
	struct settings set = { 0 };
	struct err err = ERR_INIT;
	(void)state;
	assert_int_equal(dynamic_settings(doc, local, true, false, &set, &err), ERR_OK);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++)
		assert_int_equal(settings_ignore_slot(&set, &rows[i].slot), rows[i].ignored);
	settings_done(&set);
}

static void test_other_encodings(void **state)
{
	static const char *const rows[][2] = {
		{ "caf\xe9", "caf?" },
		{ "caf\xc3\xa9 \xe2\x82\xac \xf0\x9f\x90\x98",
			"caf\xc3\xa9 \xe2\x82\xac \xf0\x9f\x90\x98" },
		{ "\xe2\x82", "??" },
		{ "\xc0\xaf\xe0\x80\xaf", "?????" },
		{ "\xed\xa0\x80\xf4\x90\x80\x80", "???????" },
	};
	static const char line[] = "1\t0/3000000\tat restore point \"caf\xe9\"\n";
	struct history_row row;
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO_FREE char *text = strdup(rows[i][0]);
		utf8_repair(text, '?');
		assert_string_equal(text, rows[i][1]);
	}
	assert_int_equal(history_parse(line, strlen(line), &row, 1), 1);
	assert_string_equal(row.reason, "at restore point \"caf?\"");
}

/* Cut to its newest rows, a healthy replica's history counted as another branch than the leader's.
 */
static void test_a_long_history_equals_itself(void **state)
{
	enum { ROWS = LIMIT_HISTORY + 50 };
	static struct history_row own[LIMIT_HISTORY];
	AUTO(buf) text = BUF_INIT(LIMIT_HISTORY_TEXT);
	(void)state;
	for (unsigned i = 1; i <= ROWS; i++)
		buf_addf(&text, "%u\t%X/0\tno recovery target specified\n", i, i);
	unsigned count = history_parse(text.data, text.len, own, LIMIT_HISTORY);
	assert_true(branch_same(own, count, buf_str(&text), ROWS + 1));
	own[7].lsn++;
	assert_false(branch_same(own, count, buf_str(&text), ROWS + 1));
}

static void test_long_sync_names_still_make_commits_wait(void **state)
{
	static struct ssn ssn;
	AUTO(buf) text = BUF_INIT(LIMIT_SYNC_TEXT);
	(void)state;
	buf_adds(&text, "ANY 2 (s");
	for (unsigned i = 0; i < 3 * LIMIT_SYNC_NAMES; i++)
		buf_addf(&text, ",s%u", i);
	buf_adds(&text, ")");
	const char *values[] = { buf_str(&text), "ANY 2 (a, \"" NAME_64 NAME_64 "\")",
		"ANY 2 (a" NAME_64 NAME_64 ", b)" };
	for (unsigned i = 0; i < ARRAY_LEN(values); i++) {
		assert_true(ssn_parse(values[i], &ssn));
		assert_true(ssn.quorum && ssn.n == 2 && ssn.count == 1);
		assert_string_equal(ssn.names[0], SSN_PLACEHOLDER);
	}
}

static struct cluster *with_key(const char *key, const char *value, size_t len)
{
	struct dcs_kv kv = { .key = (char *)key, .value = (char *)value, .value_len = len };
	return decode_cluster(&kv, 1, 9, 1000);
}

static void test_unreadable_keys_are_named(void **state)
{
	static const char *const keys[] = { "config", "sync", "status", "history", "failsafe",
		"initialize", "members/a" };
	static const char garbage[] = "{\"leader\": \"a\", \"sync_standby\": \"b";
	(void)state;
	for (unsigned i = 0; i < 2 * ARRAY_LEN(keys); i++) {
		const char *key = keys[i / 2];
		struct cluster *c =
			with_key(key, garbage, i % 2 == 0 ? strlen(garbage) : LIMIT_DCS_VALUE + 1);
		assert_string_equal(c->unreadable_key, key);
		assert_int_equal(c->member_count, strcmp(key, "members/a") == 0);
		assert_int_equal(c->status_unreadable, strcmp(key, "status") == 0);
		assert_string_equal(
			c->sync_leader, strcmp(key, "sync") == 0 ? SYNC_LEADER_UNREADABLE : "");
		cluster_free(c);
	}
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		struct cluster *c = with_key(keys[i], "", 0);
		assert_string_equal(c->unreadable_key, "");
		assert_string_equal(c->sync_leader, "");
		cluster_free(c);
	}
}

static void test_the_leader_is_among_too_many_members(void **state)
{
	enum { COUNT = LIMIT_MEMBERS + 10 };
	static char keys[COUNT][24], sync[] = "{\"leader\":\"m137\",\"sync_standby\":\"m136\"}";
	static struct dcs_kv kvs[COUNT + 2];
	(void)state;
	for (unsigned i = 0; i < COUNT; i++) {
		snprintf(keys[i], sizeof(keys[i]), "members/m%03u", i);
		kvs[i] = (struct dcs_kv){ .key = keys[i], .value = (char *)"{}", .value_len = 2 };
	}
	kvs[COUNT] =
		(struct dcs_kv){ .key = (char *)"leader", .value = (char *)"m137", .value_len = 4 };
	kvs[COUNT + 1] =
		(struct dcs_kv){ .key = (char *)"sync", .value = sync, .value_len = strlen(sync) };
	struct cluster *c = decode_cluster(kvs, COUNT + 2, 9, 1000);
	assert_int_equal(c->members_omitted, 10);
	assert_non_null(cluster_leader_peek(c));
	assert_non_null(cluster_member_peek(c, "m136"));
	cluster_free(c);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_arrays_by_name),
		cmocka_unit_test(test_permanent_slots_beyond_the_limit_are_counted),
		cmocka_unit_test(test_too_long_a_name_suspends_the_drops),
		cmocka_unit_test(test_fallbacks_that_weaken_a_guarantee),
		cmocka_unit_test(test_a_long_history_equals_itself),
		cmocka_unit_test(test_ignore_slots),
		cmocka_unit_test(test_other_encodings),
		cmocka_unit_test(test_long_sync_names_still_make_commits_wait),
		cmocka_unit_test(test_unreadable_keys_are_named),
		cmocka_unit_test(test_the_leader_is_among_too_many_members),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
