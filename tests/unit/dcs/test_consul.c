/* common/dcs/consul_answer, consul_member: what Consul 1.8 says, and what it is told of a member.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/dcs/consul/response.h"
#include "common/dcs/consul/former_leader.h"
#include "common/dcs/consul/member_service.h"
#include "common/dcs/view.h"
#include "common/ext/json.h"

#define WHAT(text) "{\"Results\":null,\"Errors\":[{\"OpIndex\":0,\"What\":\"" text "\"}]}"

static const struct row {
	long status;
	const char *body;
	enum consul_verdict verdict;
	bool undone;
	const char *hint; /* a part of it; NULL: none is needed */
} rows[] = {
	{ 200, "{\"ID\":\"cf6c14c6\"}", CONSUL_SAYS_OK, false, NULL },
	{ 200, "", CONSUL_SAYS_OK, false, NULL },
	{ 200, "<html>", CONSUL_SAYS_AGAIN, false, "another service" },
	{ 204, "", CONSUL_SAYS_AGAIN, false, "another service" },
	{ 307, "", CONSUL_SAYS_AGAIN, false, "another service" },
	{ 404, "", CONSUL_SAYS_NONE, true, NULL },
	{ 404, "Session id 'cf6c14c6' not found", CONSUL_SAYS_NONE, true, NULL },
	{ 500, "Invalid Session TTL '1000000000', must be between [2s=24h0m0s]", CONSUL_SAYS_SHORT,
		true, NULL },
	{ 500, "invalid session \\\"cf6c14c6\\\"", CONSUL_SAYS_GONE, true, NULL },
	{ 500, "No cluster leader", CONSUL_SAYS_AGAIN, true, "quorum" },
	{ 500, "leadership lost while committing log", CONSUL_SAYS_AGAIN, false, NULL },
	{ 500, "rpc error making call: EOF", CONSUL_SAYS_AGAIN, false, NULL },
	{ 500, "No path to datacenter", CONSUL_SAYS_AGAIN, true, "consul.dc" },
	{ 403, "ACL not found", CONSUL_SAYS_REFUSED, true, "expired" },
	{ 403, "rpc error making call: Permission denied", CONSUL_SAYS_REFUSED, true,
		"key_prefix" },
	{ 400, "Request decode failed", CONSUL_SAYS_REFUSED, true, NULL },
	{ 400, "Client sent an HTTP request to an HTTPS server.", CONSUL_SAYS_REFUSED, true,
		"scheme: https" },
	{ 413, "Request body(1000061 bytes) too large, max size: 524288 bytes.",
		CONSUL_SAYS_REFUSED, true, "txn_max_req_len" },
	{ 429, "rate limit exceeded", CONSUL_SAYS_AGAIN, true, NULL },
	/* Transactions: a status alone tells nothing. */
	{ 200, "{\"Results\":[{\"KV\":{\"ModifyIndex\":7}}],\"Errors\":null}", CONSUL_SAYS_OK,
		false, NULL },
	{ 409, WHAT("key \\\"s/b/leader\\\" exists"), CONSUL_SAYS_NO, true, NULL },
	{ 409, WHAT("failed to lock key \\\"s/b/leader\\\", lock is already held"), CONSUL_SAYS_NO,
		true, NULL },
	{ 409,
		WHAT("failed session check for key \\\"s/b/leader\\\", current session \\\"a\\\" "
		     "!= \\\"b\\\""),
		CONSUL_SAYS_NO, true, NULL },
	{ 409, WHAT("failed to check session, key \\\"s/b/leader\\\" doesn't exist"),
		CONSUL_SAYS_NO, true, NULL },
	{ 409, WHAT("failed index check for key \\\"s/b/sync\\\", current modify index 21 != 1"),
		CONSUL_SAYS_NO, true, NULL },
	{ 409, WHAT("failed to lock key \\\"s/b/leader\\\" due to lock delay"), CONSUL_SAYS_DELAY,
		true, NULL },
	{ 409, WHAT("invalid session \\\"cf6c14c6\\\""), CONSUL_SAYS_GONE, true, NULL },
	{ 409, WHAT("Permission denied"), CONSUL_SAYS_REFUSED, true, "key_prefix" },
	{ 409, WHAT("something of a later version"), CONSUL_SAYS_REFUSED, true, NULL },
	/* No answer: whether the request has left decides. */
	{ 0, "Connection reset by peer", CONSUL_SAYS_AGAIN, false, NULL },
};

static void each_answer_has_its_meaning(void **state)
{
	(void)state;
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		const struct row *row = &rows[i];
		struct http_reply r = { .status = row->status,
			.text = row->status == 0 ? row->body : "",
			.body = row->status == 0 ? "" : row->body,
			.len = row->status == 0 ? 0 : strlen(row->body),
			.headers = "" };
		struct consul_said said;
		json_auto_t *body = json_read(r.body, r.len, NULL);
		consul_read_answer("", &r, body, &said);
		if (said.verdict != row->verdict || said.undone != row->undone ||
			(row->hint == NULL) != (said.hint == NULL) ||
			(row->hint != NULL && strstr(said.hint, row->hint) == NULL))
			fail_msg("%ld %s: verdict %d, undone %d, %s", row->status, row->body,
				(int)said.verdict, said.undone, said.hint);
	}
}

static void durations_are_those_of_consul(void **state)
{
	(void)state;
	assert_int_equal(consul_duration_ms("15.0s"), 15000);
	assert_int_equal(consul_duration_ms("24h0m0s"), 86400000);
	assert_int_equal(consul_duration_ms("1m30s"), 90000);
	assert_int_equal(consul_duration_ms("500ms]"), 500);
	assert_int_equal(consul_duration_ms("15"), 0);
	assert_int_equal(consul_duration_ms(""), 0);
	struct http_reply r = { .status = 500,
		.body = "Invalid Session TTL '1000000000', must be between [12s=24h0m0s]",
		.headers = "" };
	struct consul_said said;
	r.len = strlen(r.body);
	consul_read_answer("", &r, NULL, &said);
	assert_int_equal(said.min_ttl_ms, 12000);
	r.body = "Invalid Session TTL, and nothing that can be read";
	r.len = strlen(r.body);
	consul_read_answer("", &r, NULL, &said);
	assert_int_equal(said.min_ttl_ms, CONSUL_TTL_MIN_MS);
}

static void a_listing_becomes_keys(void **state)
{
	(void)state;
	static const char text[] =
		"[{\"Key\":\"s/b/"
		"leader\",\"Value\":\"cGcx\",\"Session\":\"cf6c\",\"ModifyIndex\":20},"
		"{\"Key\":\"s/b/initialize\",\"Value\":null,\"ModifyIndex\":3},"
		"{\"Key\":\"s/bat/leader\",\"Value\":\"cGcy\",\"ModifyIndex\":4}]";
	json_auto_t *body = json_read(text, strlen(text), NULL);
	struct dcs_kv *kvs;
	assert_int_equal(consul_read_kvs(body, "s/b/", &kvs), 2);
	assert_string_equal(kvs[0].key, "leader");
	assert_string_equal(kvs[0].value, "pg1");
	assert_string_equal(kvs[0].session, "cf6c");
	assert_int_equal(kvs[0].version, 20);
	assert_string_equal(kvs[1].value, "");
	dcs_kvs_free(kvs, 2);
	assert_int_equal(consul_read_kvs(NULL, "s/b/", &kvs), 0);
	dcs_kvs_free(kvs, 0);
}

/* Only when it was said of every key is nothing hidden. */
static void missing_keys_are_told_from_hidden_ones(void **state)
{
	(void)state;
	static const struct {
		const char *body;
		bool absent;
	} answers[] = {
		{ "{\"Errors\":[{\"What\":\"failed to check index, key \\\"a\\\" doesn't exist\"},"
		  "{\"What\":\"failed to check index, key \\\"b\\\" doesn't exist\"}]}",
			true },
		{ "{\"Errors\":[{\"What\":\"failed to check index, key \\\"a\\\" doesn't exist\"},"
		  "{\"What\":\"Permission denied\"}]}",
			false },
		{ "{\"Errors\":[{\"What\":\"failed index check for key\"}]}", false },
		{ "{\"Errors\":null}", false },
		{ "[]", false },
	};
	for (size_t i = 0; i < sizeof(answers) / sizeof(answers[0]); i++) {
		json_auto_t *body = json_read(answers[i].body, strlen(answers[i].body), NULL);
		assert_int_equal(consul_txn_absent(body), answers[i].absent);
	}
	assert_false(consul_txn_absent(NULL));
}

/* A read that lacks the newest of them is outdated, whichever was answered last. */
static void own_writes_that_overtake_each_other(void **state)
{
	(void)state;
	struct dcs_view v = { .fn = NULL };
	view_replace(&v, NULL, 0, 10);
	view_put(&v, "members/pg1", "{}", 15, "s");
	view_put(&v, "status", "{}", 14, "");
	assert_int_equal(v.written, 15);
	view_put(&v, "leader", "pg1", 9, "s");
	assert_int_equal(v.written, 15);
	dcs_kvs_free(v.kvs, v.count);
}

/* A leader whose key went with its node is waited for, from when that was seen first. */
static void the_former_leader_has_its_time(void **state)
{
	(void)state;
	static const char value[] = "{\"leader\":\"pg1\",\"session\":\"s1\",\"lease_ms\":5000}";
	static const struct {
		const char *what;
		int64_t led;	   /* version of the leader key; 0 = there is none */
		const char *value; /* of the key of the node; NULL = there is none */
		const char *session;
		int64_t version, now_ms, until_ms;
	} cases[] = {
		{ "nobody ever led", 0, NULL, "", 0, 1000, 0 },
		{ "somebody leads", 9, value, "s1", 10, 2000, 0 },
		{ "his lease ran out", 0, value, "s1", 10, 3000, 0 },
		{ "his node has left", 0, value, "", 11, 4000, 9000 },
		{ "seen again", 0, value, "", 11, 5000, 9000 },
		{ "another one's has left since", 0, value, "", 21, 6000, 11000 },
		{ "an answer of before comes late", 0, value, "", 11, 7000, 12000 },
		{ "seen again after it", 0, value, "", 21, 8000, 13000 },
		{ "he is back", 9, value, "", 21, 8500, 0 },
		{ "and gone", 0, value, "", 21, 9000, 14000 },
		{ "given away", 0, NULL, "", 0, 9500, 0 },
		{ "left again", 0, value, "", 25, 9600, 14600 },
		{ "Patroni leads", 26, value, "", 25, 9700, 0 },
		{ "and is gone", 0, value, "", 25, 9800, 0 },
		{ "nothing that can be read", 0, "x", "", 31, 10000, 40000 },
		{ "no time that can be", 0, "{\"lease_ms\":-5}", "", 32, 11000, 41000 },
	};
	struct consul_former f = { .version = 0 };
	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		struct dcs_kv kvs[2];
		unsigned n = 0;
		char text[80] = "";
		if (cases[i].led != 0)
			kvs[n++] = (struct dcs_kv){
				.key = "leader", .value = "pg1", .version = cases[i].led
			};
		if (cases[i].value != NULL) {
			assert_true(str_copy(text, sizeof(text), cases[i].value));
			kvs[n] = (struct dcs_kv){ .key = CONSUL_NODE_KEY,
				.value = text,
				.value_len = strlen(text),
				.version = cases[i].version };
			assert_true(
				str_copy(kvs[n].session, sizeof(kvs[n].session), cases[i].session));
			n++;
		}
		consul_former_seen(&f, kvs, n, 30000, cases[i].now_ms);
		if (f.until_ms != cases[i].until_ms)
			fail_msg("%s: until %lld", cases[i].what, (long long)f.until_ms);
	}
}

static char *service_of(const char *member, const char *section, const char *scope)
{
	struct consul_service_words w = { .tags = NULL };
	struct consul_member m;
	struct err err = ERR_INIT;
	json_auto_t *value = json_read(member, strlen(member), NULL);
	json_auto_t *config = json_read(section, strlen(section), NULL);
	assert_int_equal(consul_service_words(&w, config, scope, "pg1", 150000, &err), ERR_OK);
	char *text = NULL;
	if (consul_member_read(value, &m) && m.state == CONSUL_MEMBER_RUNNING) {
		json_auto_t *service = consul_member_service(&m, &w);
		text = json_compact(service);
	}
	consul_service_words_done(&w);
	return text;
}

static void a_member_is_the_service_that_patroni_makes(void **state)
{
	(void)state;
	AUTO_FREE char *primary =
		service_of("{\"conn_url\":\"postgres://10.0.0.1:5433/"
			   "postgres\",\"api_url\":\"http://10.0.0.1:8008/"
			   "patroni\",\"state\":\"running\",\"role\":\"primary\"}",
			"{\"service_tags\":[\"z\",\"a\"]}", "My_scope.1 x!");
	assert_string_equal(primary,
		"{\"name\":\"my-scope-1-xu0033\",\"id\":\"My_scope.1 "
		"x!/pg1\",\"address\":\"10.0.0.1\","
		"\"port\":5433,\"tags\":[\"a\",\"z\",\"primary\",\"master\"],\"enabletagoverride\":"
		"true,"
		"\"checks\":[{\"http\":\"http://10.0.0.1:8008/primary\",\"interval\":\"5s\","
		"\"DeregisterCriticalServiceAfter\":\"150s\"}]}");
	AUTO_FREE char *standby = service_of(
		"{\"conn_url\":\"postgres://[::1]/postgres\",\"api_url\":\"https://[::1]:8008/"
		"patroni\","
		"\"state\":\"running\",\"role\":\"standby_leader\"}",
		"{\"service_check_interval\":\"7s\",\"service_check_tls_server_name\":\"n1\"}",
		"b");
	assert_string_equal(standby,
		"{\"name\":\"b\",\"id\":\"b/"
		"pg1\",\"address\":\"::1\",\"port\":5432,\"tags\":[\"standby-"
		"leader\"],\"enabletagoverride\":true,\"checks\":[{\"http\":\"https://[::1]:8008/"
		"standby-"
		"leader\",\"interval\":\"7s\",\"DeregisterCriticalServiceAfter\":\"150s\","
		"\"TLSServerName\":"
		"\"n1\"}]}");
	assert_null(
		service_of("{\"conn_url\":\"postgres://a:x/p\",\"api_url\":\"http://a:1/patroni\","
			   "\"state\":\"running\",\"role\":\"primary\"}",
			"{}", "b"));
	assert_null(service_of("{\"state\":\"running\",\"role\":\"primary\"}", "{}", "b"));
	assert_null(
		service_of("{\"conn_url\":\"postgres://a:1/p\",\"api_url\":\"http://a:1/patroni\","
			   "\"state\":\"starting\",\"role\":\"replica\"}",
			"{}", "b"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_answer_has_its_meaning),
		cmocka_unit_test(durations_are_those_of_consul),
		cmocka_unit_test(a_listing_becomes_keys),
		cmocka_unit_test(missing_keys_are_told_from_hidden_ones),
		cmocka_unit_test(own_writes_that_overtake_each_other),
		cmocka_unit_test(the_former_leader_has_its_time),
		cmocka_unit_test(a_member_is_the_service_that_patroni_makes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
