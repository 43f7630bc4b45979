/* The etcd leader's changes of the members, against a mock of etcd. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"

static struct {
	const json_t *registry; /* NULL: reads fail. */
	json_t *removed;	/* The IDs of the members that were removed. */
} etcd;

json_t *__wrap_ask_etcd(struct node *n, const char *base, const char *path, json_t *take_body,
	int64_t timeout_ms, char *out_why, size_t why_len);
json_t *__wrap_ask_etcd(struct node *n, const char *base, const char *path, json_t *take_body,
	int64_t timeout_ms, char *out_why, size_t why_len)
{
	(void)n, (void)base, (void)timeout_ms, (void)out_why, (void)why_len;
	json_auto_t *body = take_body;
	if (str_eq(path, "/maintenance/status"))
		return json_pack("{s:{s:s},s:s}", "header", "member_id", "1", "leader", "1");
	if (str_eq(path, "/cluster/member/remove")) {
		json_array_append(etcd.removed, json_object_get(body, "ID"));
		return json_object();
	}
	assert_string_equal(path, "/kv/range");
	if (etcd.registry == NULL)
		return NULL;
	AUTO_FREE char *text = json_compact(etcd.registry);
	return json_pack("{s:[{s:o}]}", "kvs", "value", b64_json(text));
}

/* The probes of the nodes get no response. */
void __wrap_ask_all(struct node *n, struct ask *list, unsigned count, int64_t timeout_ms);
void __wrap_ask_all(struct node *n, struct ask *list, unsigned count, int64_t timeout_ms)
{
	(void)n, (void)list, (void)count, (void)timeout_ms;
}

static json_t *registry_with_third_at(const char *place)
{
	return json_pack("{s:b,s:{s:{s:s},s:{s:s},s:{s:s}}}", "quorum_commit", 1, "nodes", "node1",
		"raft", "192.0.2.1:2222", "node2", "raft", "192.0.2.2:2222", "node3", "raft",
		place);
}

/* A round has read node3 at 192.0.2.3, and then lists the etcd member 3 at 192.0.2.13. */
static void a_member_is_removed_only_by_the_current_registry(void **state)
{
	(void)state;
	static const struct {
		const char *third_now, *removed;
	} rows[] = {
		{ "192.0.2.3:2222", "[\"3\"]" },
		{ "192.0.2.13:2222", "[]" },
		{ NULL, "[]" },
	};
	static struct managed managed = { .voters = 3 };
	static struct node node = { .managed = &managed, .set.self.text = "192.0.2.1:2222" };
	json_auto_t *members = json_pack("[{s:s,s:[s]},{s:s,s:[s]},{s:s,s:[s]}]", "ID", "1",
		"peerURLs", "https://192.0.2.1:2222", "ID", "2", "peerURLs",
		"https://192.0.2.2:2222", "ID", "3", "peerURLs", "https://192.0.2.13:2222");
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(entry) read = { .doc = registry_with_third_at("192.0.2.3:2222"), .own = true };
		json_auto_t *now = registry_with_third_at(rows[i].third_now);
		json_auto_t *removed = json_array();
		etcd.registry = now;
		etcd.removed = removed;
		coordinator_step(&node, &read, members);
		AUTO_FREE char *text = json_compact(removed);
		assert_string_equal(text, rows[i].removed);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_member_is_removed_only_by_the_current_registry),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
