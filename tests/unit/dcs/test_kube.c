/* What the Kubernetes transport knows and writes, without a server: annotations, the order of what
 * it hears, labels and subsets. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/core/str.h"
#include "common/dcs/kubernetes/kubernetes.h"
#include "common/ext/json.h"

static json_t *json(const char *text)
{
	json_t *v = json_read(text, strlen(text), NULL);
	assert_non_null(v);
	return v;
}

/* ---- keys ---- */

static const struct {
	const char *key, *value, *notes;
} annotated[] = {
	{ "config", "{\"ttl\":30}", "{'config': '{\"ttl\":30}'}" },
	{ "initialize", "", "{'initialize': ''}" },
	{ "status", "{\"optime\":7,\"slots\":{\"a\":5},\"retain_slots\":[\"b\"]}",
		"{'optime': '7', 'slots': '{\"a\":5}', 'retain_slots': '[\"b\"]', "
		"'timeline': null, 'optime_timeline': null, 'failsafe_ttl': null, "
		"'logical_slots': null, 'collations': null, 'optime_leader': null}" },
	{ "status",
		"{\"optime\":7,\"timeline\":4,\"optime_timeline\":\"3:7\",\"failsafe_ttl\":"
		"30}",
		"{'optime': '7', 'slots': null, 'retain_slots': null, 'timeline': '4', "
		"'optime_timeline': '3:7', 'failsafe_ttl': '30', 'logical_slots': null, "
		"'collations': null, 'optime_leader': null}" },
	{ "status", "{\"collations\":{\"member\":\"a\"},\"logical_slots\":{\"a\":{\"lsn\":5}}}",
		"{'optime': null, 'slots': null, 'retain_slots': null, 'timeline': null, "
		"'optime_timeline': null, 'failsafe_ttl': null, "
		"'logical_slots': '{\"a\":{\"lsn\":5}}', 'collations': "
		"'{\"member\":\"a\"}', 'optime_leader': null}" },
	{ "status", "{\"optime\":7}",
		"{'optime': '7', 'slots': null, 'retain_slots': null, 'timeline': null, "
		"'optime_timeline': null, 'failsafe_ttl': null, 'logical_slots': null, "
		"'collations': null, 'optime_leader': null}" },
	{ "sync", "{\"leader\":\"a\",\"quorum\":1,\"sync_standby\":\"b,c\"}",
		"{'leader': 'a', 'quorum': '1', 'sync_standby': 'b,c'}" },
	{ "failover", "{}",
		"{'leader': null, 'member': null, 'scheduled_at': null, 'allow_slot_loss': "
		"null, 'terminate_transactions': null, 'refused': null, 'cause': null}" },
	{ "members/a", "{\"state\":\"running\"}", "{'status': '{\"state\":\"running\"}'}" },
};

static void keys_are_annotations(void **state)
{
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(annotated); i++) {
		char wanted[400];
		assert_true(str_copy(wanted, sizeof(wanted), annotated[i].notes));
		for (char *p = wanted; *p != '\0'; p++)
			*p = *p == '"' ? '`' : *p == '\'' ? '"' : *p;
		json_auto_t *notes = kube_notes(annotated[i].key, annotated[i].value);
		char *text = json_dumps(notes, JSON_COMPACT);
		for (char *p = text; *p != '\0'; p++)
			if (p[0] == '\\' && p[1] == '"') {
				memmove(p, p + 1, strlen(p));
				*p = '`';
			}
		json_auto_t *is = json(text), *as = json(wanted);
		assert_true(json_equal(is, as));
		free(text);
		/* And back: what is null is not there. */
		const char *name;
		json_t *v;
		json_auto_t *there = json_object();
		json_object_foreach(notes, name, v)
		{
			if (!json_is_null(v))
				json_object_set(there, name, v);
		}
		json_auto_t *doc = json_pack("{s:{s:O}}", "metadata", "annotations", there);
		char *value = kube_value(doc, annotated[i].key);
		assert_non_null(value);
		assert_true(decode_same(value, annotated[i].value) ||
			    strcmp(value, annotated[i].value) == 0);
		free(value);
	}
}

static void absent_keys_are_absent(void **state)
{
	(void)state;
	json_auto_t *released =
		json("{\"metadata\":{\"annotations\":{\"leader\":\"\",\"ttl\":\"30\"}}}");
	json_auto_t *bare = json("{\"metadata\":{}}");
	static const char *const keys[] = { "leader", "status", "failsafe", "config", "initialize",
		"history", "members/a" };
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		assert_null(kube_value(NULL, keys[i]));
		assert_null(kube_value(bare, keys[i]));
	}
	assert_null(kube_value(released, "leader"));
	/* An object that stands for a key is there without a value. */
	char *sync = kube_value(bare, "sync");
	assert_string_equal(sync, "{}");
	free(sync);
}

static void a_holding_outlives_its_renewals(void **state)
{
	(void)state;
	json_auto_t *a =
		json("{\"metadata\":{\"annotations\":{\"leader\":\"a\",\"acquireTime\":\"1\","
		     "\"transitions\":\"0\",\"renewTime\":\"1\",\"optime\":\"1\"}}}");
	json_auto_t *renewed =
		json("{\"metadata\":{\"annotations\":{\"leader\":\"a\",\"acquireTime\":\"1\","
		     "\"transitions\":\"0\",\"renewTime\":\"2\",\"optime\":\"1\"}}}");
	json_auto_t *taken =
		json("{\"metadata\":{\"annotations\":{\"leader\":\"a\",\"acquireTime\":\"2\","
		     "\"transitions\":\"0\",\"renewTime\":\"2\",\"optime\":\"1\"}}}");
	char mine[DCS_LEASE], others[DCS_LEASE];
	assert_true(kube_stamp(a, "1", "leader", "a") == kube_stamp(renewed, "2", "leader", "a"));
	assert_true(kube_stamp(a, "1", "leader", "a") != kube_stamp(taken, "2", "leader", "a"));
	assert_true(kube_record_stamp(a) != kube_record_stamp(renewed));
	kube_session(a, "a", mine);
	kube_session(a, "b", others);
	assert_string_equal(mine, "1");
	assert_string_not_equal(others, mine);
}

/* ---- the order of what is heard ---- */

static struct kube *kube_new(void)
{
	struct kube *k = calloc(1, sizeof(*k));
	assert_non_null(k);
	assert_true(str_copy(k->l.name, sizeof(k->l.name), "a"));
	assert_true(str_copy(k->kinds[KUBE_LEADER].name, KUBE_NAME, "it"));
	k->l.ttl_ms = 30000;
	return k;
}

static void kube_free(struct kube *k)
{
	kube_objects_done(k);
	free(k);
}

static json_t *object(const char *version)
{
	return json_pack("{s:{s:s,s:s,s:{s:s}}}", "metadata", "name", "it", "resourceVersion",
		version, "annotations", "leader", version);
}

static void event(struct kube *k, const char *type, const char *version)
{
	json_auto_t *o = object(version);
	kube_learn_event(k, false, type, o);
}

static const char *known(struct kube *k)
{
	return k->kinds[KUBE_LEADER].version;
}

static void a_watch_that_is_behind_takes_nothing_back(void **state)
{
	(void)state;
	struct kube *k = kube_new();
	json_auto_t *ours = object("9");
	event(k, "ADDED", "7");
	kube_learn_written(k, KUBE_LEADER, "it", ours, "7");
	assert_string_equal(known(k), "9");
	/* From before our write, whatever its number looks like. */
	event(k, "MODIFIED", "8");
	event(k, "DELETED", "8");
	assert_string_equal(known(k), "9");
	event(k, "MODIFIED", "9");
	event(k, "MODIFIED", "5");
	assert_string_equal(known(k), "5");
	kube_free(k);
}

static void a_late_answer_takes_nothing_back(void **state)
{
	(void)state;
	struct kube *k = kube_new();
	json_auto_t *ours = object("9"), *read = object("8"), *other = object("11");
	event(k, "ADDED", "7");
	uint64_t asked = k->changes;
	/* The watch was faster, and says already what came after it. */
	event(k, "MODIFIED", "9");
	event(k, "MODIFIED", "10");
	kube_learn_written(k, KUBE_LEADER, "it", ours, "7");
	assert_string_equal(known(k), "10");
	/* Asked before that was heard: it may be older, and is asked again. */
	assert_false(kube_learn(k, KUBE_LEADER, "it", read, asked));
	assert_string_equal(known(k), "10");
	assert_true(kube_learn(k, KUBE_LEADER, "it", other, k->changes));
	assert_string_equal(known(k), "11");
	kube_free(k);
}

static void a_list_says_what_is_gone(void **state)
{
	(void)state;
	struct kube *k = kube_new();
	json_auto_t *empty = json("{\"items\":[]}");
	event(k, "ADDED", "7");
	uint64_t asked = k->changes;
	event(k, "MODIFIED", "8");
	assert_false(kube_learn_list(k, false, empty, asked, true));
	assert_string_equal(known(k), "8");
	assert_true(kube_learn_list(k, false, empty, k->changes, true));
	assert_string_equal(known(k), "");
	assert_null(k->kinds[KUBE_LEADER].doc);
	kube_free(k);
}

/* ---- labels and subsets ---- */

static void labels_follow_role_and_leader_key(void **state)
{
	(void)state;
	static const struct {
		const char *role, *state;
		bool leads;
		const char *label, *tmp; /* NULL: removed */
	} rows[] = {
		{ "replica", "running", true, "main", "primary" },
		{ "primary", "running", true, "main", "primary" },
		{ "standby_leader", "running", true, "far", "primary" },
		{ "replica", "running", false, "copy", "replica" },
		{ "demoted", "running", false, "demoted", "demoted" },
		{ "primary", "running", false, NULL, NULL },
		{ "replica", "starting", false, NULL, NULL },
	};
	struct kube *k = kube_new();
	assert_true(str_copy(k->set.role_label, LIMIT_NAME, "role") &&
		    str_copy(k->set.tmp_role_label, LIMIT_NAME, "tmp") &&
		    str_copy(k->set.leader_value, LIMIT_NAME, "main") &&
		    str_copy(k->set.follower_value, LIMIT_NAME, "copy") &&
		    str_copy(k->set.standby_value, LIMIT_NAME, "far"));
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *m =
			json_pack("{s:s,s:s}", "role", rows[i].role, "state", rows[i].state);
		char *text = json_dumps(m, 0);
		json_auto_t *labels = kube_labels(k, text, rows[i].leads);
		json_auto_t *wanted =
			json_pack("{s:s?,s:s?}", "role", rows[i].label, "tmp", rows[i].tmp);
		assert_true(json_equal(labels, wanted));
		free(text);
	}
	kube_free(k);
}

static void subsets_are_written_when_they_differ(void **state)
{
	(void)state;
	struct kube *k = kube_new();
	json_auto_t *ports = json("[{\"port\":5432,\"name\":\"pg\"}]");
	json_auto_t *right =
		json("{\"subsets\":[{\"addresses\":[{\"ip\":\"10.0.0.1\"}],"
		     "\"ports\":[{\"port\":5432,\"name\":\"pg\",\"protocol\":\"TCP\"}]}]}");
	json_auto_t *other = json("{\"subsets\":[{\"addresses\":[{\"ip\":\"10.0.0.2\"}],"
				  "\"ports\":[{\"port\":5432,\"name\":\"pg\"}]}]}");
	k->set.ports = ports;
	/* Nobody knows the address: what stands there stays. */
	assert_null(kube_subsets(k, other));
	assert_true(str_copy(k->set.pod_ip, sizeof(k->set.pod_ip), "10.0.0.1"));
	assert_null(kube_subsets(k, right));
	json_auto_t *new = kube_subsets(k, other);
	json_auto_t *wanted = json("[{\"addresses\":[{\"ip\":\"10.0.0.1\"}],\"ports\":[{\"port\":"
				   "5432,\"name\":\"pg\"}]}]");
	assert_true(json_equal(new, wanted));
	kube_free(k);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(keys_are_annotations),
		cmocka_unit_test(absent_keys_are_absent),
		cmocka_unit_test(a_holding_outlives_its_renewals),
		cmocka_unit_test(a_watch_that_is_behind_takes_nothing_back),
		cmocka_unit_test(a_late_answer_takes_nothing_back),
		cmocka_unit_test(a_list_says_what_is_gone),
		cmocka_unit_test(labels_follow_role_and_leader_key),
		cmocka_unit_test(subsets_are_written_when_they_differ),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
