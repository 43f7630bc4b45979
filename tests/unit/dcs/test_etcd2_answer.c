/* common/dcs/etcd2_answer: what etcd's API v2 says, and what an etcd without it says. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/dcs/etcd/v2/response.h"
#include "common/ext/json.h"

#define ERROR(code, text) "{\"errorCode\":" code ",\"message\":\"" text "\",\"cause\":\"x\"}"

static const struct row {
	long status;
	const char *body;
	enum etcd2_verdict verdict;
	bool undone;
	const char *hint; /* a part of it; NULL: none is needed */
} rows[] = {
	{ 201, "{\"action\":\"create\",\"node\":{}}", ETCD2_OK, false, NULL },
	{ 404, ERROR("100", "Key not found"), ETCD2_ABSENT, true, NULL },
	{ 412, ERROR("101", "Compare failed"), ETCD2_COMPARE, true, NULL },
	{ 412, ERROR("105", "Key already exists"), ETCD2_COMPARE, true, NULL },
	{ 400, ERROR("401", "The event in requested index is outdated and cleared"), ETCD2_CLEARED,
		true, NULL },
	{ 401, ERROR("110", "The request requires user authentication"), ETCD2_DENIED, true,
		"password" },
	{ 401, "{\"message\":\"Insufficient credentials\"}", ETCD2_DENIED, true, "password" },
	/* It may find its quorum again, and carry out what it was asked. */
	{ 500, ERROR("300", "Raft Internal Error"), ETCD2_ELSEWHERE, false, NULL },
	{ 503, ERROR("301", "During Leader Election"), ETCD2_ELSEWHERE, false, "quorum" },
	{ 500, ERROR("999", "of a later version"), ETCD2_ELSEWHERE, false, NULL },
	{ 400, ERROR("209", "Invalid field"), ETCD2_DENIED, true, NULL },
	/* 3.4 and later without that API. */
	{ 404, "404 page not found\n", ETCD2_NO_API, true, "etcd3" },
	{ 404, "{\"code\":5,\"message\":\"Not Found\",\"details\":[]}", ETCD2_NO_API, true,
		"etcd3" },
	{ 503, "upstream is gone", ETCD2_ELSEWHERE, false, NULL },
	{ 0, "", ETCD2_ELSEWHERE, false, NULL },
};

static void test_answers(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		const struct row *w = &rows[i];
		struct http_reply r = {
			.status = w->status, .body = w->body, .len = strlen(w->body), .text = "gone"
		};
		json_auto_t *body = json_read(w->body, r.len, NULL);
		struct etcd2_said said;
		etcd2_read_answer(&r, body, &said);
		if (said.verdict != w->verdict || said.undone != w->undone)
			fail_msg("%ld %s: verdict %d undone %d", w->status, w->body,
				(int)said.verdict, said.undone);
		if (w->hint != NULL)
			assert_non_null(strstr(said.hint, w->hint));
		/* An event of the layer has 200 bytes, and the last words are a page's name. */
		if (said.hint != NULL)
			assert_true(strlen(said.hint) < 200);
	}
}

static void test_nodes(void **state)
{
	(void)state;
	json_auto_t *good = json_pack("{s:s,s:s,s:i,s:i}", "key", "/service/it/leader", "value",
		"n0", "modifiedIndex", 9, "createdIndex", 4);
	json_auto_t *dir =
		json_pack("{s:s,s:b,s:i}", "key", "/service/it", "dir", 1, "modifiedIndex", 3);
	json_auto_t *bad = json_pack("{s:i,s:i}", "key", 1, "modifiedIndex", 3);
	struct etcd2_node n;
	assert_true(etcd2_read_node(good, &n));
	assert_string_equal(n.value, "n0");
	assert_int_equal(n.modified, 9);
	assert_int_equal(n.created, 4);
	assert_true(etcd2_read_node(dir, &n));
	assert_true(n.is_dir);
	assert_string_equal(n.value, "");
	assert_false(etcd2_read_node(bad, &n));
	assert_false(etcd2_read_node(NULL, &n));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_answers),
		cmocka_unit_test(test_nodes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
