/* common/dcs/kube_write over requests that are answered as the test says: what is sent again, and
 * upon which state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define kube_call fake_call
#include "common/dcs/kubernetes/write.c"

static struct loop loop;
static struct kube_request asked; /* the one under way; method NULL = none */
static unsigned answers;
static struct dcs_said got;

void fake_call(struct kube *k, const struct kube_request *req)
{
	(void)k;
	assert_null(asked.method);
	asked = *req;
}

static void answer(struct kube *k, long status, json_t *take_body, bool before)
{
	struct kube_request req = asked;
	assert_non_null(req.method);
	asked = (struct kube_request){ 0 };
	json_decref(req.body);
	req.fn(k,
		&(struct kube_said){ .status = status,
			.body = take_body,
			.text = "",
			.before = before,
			.sent_at_ms = 1 },
		req.arg);
	json_decref(take_body);
}

static void on_said(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	(void)l, (void)arg;
	got = *said;
	answers++;
}

static const struct dcs_way way = { .endpoint = DCS_ANYWHERE, .fn = on_said };

static json_t *leader(const char *version, const char *name, const char *since, const char *renewed)
{
	return json_pack("{s:{s:s,s:s,s:{s:s,s:s,s:s,s:s,s:s}}}", "metadata", "name", "it",
		"resourceVersion", version, "annotations", "leader", name, "acquireTime", since,
		"renewTime", renewed, "ttl", "30", "transitions", "0");
}

static json_t *pod(const char *version)
{
	return json_pack("{s:{s:s,s:s,s:{s:s}}}", "metadata", "name", "a", "resourceVersion",
		version, "labels", "application", "x");
}

static int set_up(void **state)
{
	struct kube *k = calloc(1, sizeof(*k));
	assert_non_null(k);
	loop_init(&loop);
	k->l.loop = &loop;
	k->l.transport = &kube_transport;
	k->l.ttl_ms = 30000;
	k->set.labels = json_object();
	k->streams[0].kind = "endpoints";
	k->streams[1].kind = "pods";
	k->streams[0].ready = k->streams[1].ready = true;
	assert_true(str_copy(k->l.name, sizeof(k->l.name), "a") &&
		    str_copy(k->kinds[KUBE_LEADER].name, KUBE_NAME, "it") &&
		    str_copy(k->set.role_label, sizeof(k->set.role_label), "role") &&
		    str_copy(k->set.follower_value, sizeof(k->set.follower_value), "replica") &&
		    str_copy(k->leases[0].id, DCS_LEASE, "L"));
	k->leases[0].ttl_ms = 20000;
	asked = (struct kube_request){ 0 };
	answers = 0;
	*state = k;
	return 0;
}

static int tear_down(void **state)
{
	kube_close(*state);
	loop_done(&loop);
	return 0;
}

static void know(struct kube *k, bool pods, json_t *take)
{
	kube_learn_event(k, pods, "MODIFIED", take);
	json_decref(take);
}

static const char *sent(const char *path)
{
	const char *s = json_path_str(asked.body, path);
	return s != NULL ? s : "";
}

/* Written without an answer, written over by another renewal, and sent again: whoever saw the
 * first and the last alone must see that the holder lives. */
static void a_renewal_tells_no_time_twice(void **state)
{
	struct kube *k = *state;
	char first[64];
	know(k, false, leader("1", "a", "L", "then"));
	kube_renew(&k->l, "L", &way);
	assert_true(str_copy(first, sizeof(first), sent("metadata.annotations.renewTime")));
	assert_string_not_equal(first, "");
	for (int64_t us = clock_wall_us(); clock_wall_us() == us;)
		;
	answer(k, 409, NULL, true);
	assert_string_equal(asked.method, "GET");
	/* The same state: the one without an answer may still come, and has to be known then. */
	answer(k, 200, leader("1", "a", "L", "then"), false);
	assert_string_equal(sent("metadata.annotations.renewTime"), first);
	answer(k, 409, NULL, true);
	answer(k, 200, leader("3", "a", "L", "by another renewal"), false);
	assert_string_equal(sent("metadata.resourceVersion"), "3");
	assert_string_not_equal(sent("metadata.annotations.renewTime"), first);
	answer(k, 200, leader("4", "a", "L", "now"), false);
	assert_int_equal(answers, 1);
	assert_int_equal(got.reply, DCS_REPLY_OK);
}

/* Its object was deleted, with its Service perhaps. */
static void a_key_that_is_gone(void **state)
{
	struct kube *k = *state;
	know(k, false, leader("1", "a", "L", "then"));
	kube_renew(&k->l, "L", &way);
	answer(k, 404, NULL, false);
	answer(k, 404, NULL, false);
	assert_int_equal(got.reply, DCS_REPLY_COMPARE);
	assert_true(got.absent);
}

static void a_key_that_was_taken(void **state)
{
	struct kube *k = *state;
	know(k, false, leader("1", "a", "L", "then"));
	kube_renew(&k->l, "L", &way);
	answer(k, 409, NULL, false);
	answer(k, 200, leader("2", "b", "M", "now"), false);
	assert_int_equal(got.reply, DCS_REPLY_COMPARE);
	assert_false(got.absent);
}

/* The ttl was changed often while the key is being taken: its lease is not in the list any more. */
static void a_lease_that_is_not_listed_any_more(void **state)
{
	struct kube *k = *state;
	struct dcs_call call = { .act = DCS_ACT_PUT, .key = "leader", .value = "a" };
	call.when.is = DCS_WHEN_ABSENT;
	know(k, false, leader("1", "", "", ""));
	kube_write(&k->l, &call, NULL, "L", &way);
	assert_string_equal(sent("metadata.annotations.ttl"), "20");
	memset(k->leases, 0, sizeof(k->leases));
	answer(k, 409, NULL, false);
	answer(k, 200, leader("2", "", "", ""), false);
	assert_string_equal(sent("metadata.annotations.ttl"), "20");
	assert_string_equal(sent("metadata.annotations.acquireTime"), "L");
	answer(k, 200, leader("3", "a", "L", "now"), false);
	assert_int_equal(got.reply, DCS_REPLY_OK);
}

/* The server takes them, and somebody else takes them away. */
static void labels_that_do_not_stay(void **state)
{
	struct kube *k = *state;
	know(k, true, pod("1"));
	k->member = strdup("{\"role\":\"replica\",\"state\":\"running\"}");
	kube_pod_check(k);
	assert_string_equal(sent("metadata.labels.role"), "replica");
	answer(k, 200, pod("2"), false);
	assert_null(asked.method);
	/* Other ones are not held up. */
	free(k->member);
	k->member = strdup("{\"role\":\"demoted\",\"state\":\"running\"}");
	kube_pod_check(k);
	assert_string_equal(sent("metadata.labels.role"), "demoted");
	answer(k, 403, NULL, false);
	/* A refusal is no sign of that. */
	kube_pod_check(k);
	assert_string_equal(sent("metadata.labels.role"), "demoted");
	answer(k, 200, pod("3"), false);
}

/* The write of the labels has the member key too, and loses against a newer one. */
static void labels_bring_no_older_member_key_back(void **state)
{
	static const char newer[] = "{\"role\":\"replica\",\"state\":\"running\"}";
	struct kube *k = *state;
	know(k, true, pod("1"));
	k->member = strdup("{\"role\":\"demoted\",\"state\":\"running\"}");
	kube_pod_check(k);
	struct kube_request of_labels = asked;
	asked = (struct kube_request){ 0 };
	kube_write(&k->l,
		&(struct dcs_call){ .act = DCS_ACT_PUT, .key = "members/a", .value = newer }, NULL,
		NULL, &way);
	answer(k, 200, pod("2"), false);
	asked = of_labels;
	answer(k, 409, NULL, false);
	answer(k, 200, pod("2"), false);
	assert_string_equal(sent("metadata.annotations.status"), newer);
	assert_string_equal(sent("metadata.labels.role"), "replica");
	answer(k, 403, NULL, false);
}

static void leader_is(struct kube *k, const char *name)
{
	struct cluster *c = kube_cluster(k, 0);
	assert_non_null(c);
	assert_string_equal(c->leader, name);
	assert_int_equal(c->leader_present, name[0] != '\0');
	cluster_free(c);
}

/* Deleted by force, the old one may lead on: its record ends as that of any other member, and the
 * new one does not take it over. By the address of the leader, or by an annotation. */
static void another_pod_of_my_name(void **state)
{
	struct kube *k = *state;
	for (unsigned i = 0; i < 2; i++) {
		json_t *new = pod("1"), *record = leader("1", "a", "L0", "then");
		k->set.use_endpoints = i == 0;
		json_object_set_new(json_object_get(new, "metadata"), "uid", json_string("new"));
		if (i == 0)
			json_object_set_new(record, "subsets",
				json_pack("[{s:[{s:s,s:{s:s,s:s}}]}]", "addresses", "ip",
					"10.0.0.1", "targetRef", "name", "a", "uid", "old"));
		else
			json_object_set_new(json_path(record, "metadata.annotations"), "leaderPod",
				json_string("L0 old"));
		know(k, true, new);
		know(k, false, json_incref(record));
		leader_is(k, "a of another pod");
		assert_false(kube_leads(k));
		k->record.since_ms -= 30000;
		leader_is(k, "");
		/* What this process has taken is its own, whatever the address says. */
		json_object_set_new(
			json_path(record, "metadata.annotations"), "acquireTime", json_string("L"));
		know(k, false, record);
		leader_is(k, "a");
		assert_true(kube_leads(k));
	}
}

/* What is not there is not written into a new object: it would become an empty text. */
static void a_new_object_has_no_empty_notes(void **state)
{
	struct kube *k = *state;
	struct dcs_call call = { .act = DCS_ACT_PUT,
		.key = "failover",
		.value = "{\"leader\":\"a\",\"member\":\"b\"}" };
	kube_write(&k->l, &call, NULL, NULL, &way);
	answer(k, 404, NULL, false);
	assert_string_equal(asked.method, "POST");
	assert_string_equal(sent("metadata.annotations.member"), "b");
	assert_null(json_path(asked.body, "metadata.annotations.scheduled_at"));
	answer(k, 201, leader("1", "a", "", ""), false);
}

/* An answer that is to come from the loop, and nothing else under way. */
static void closed_with_an_answer_on_its_way(void **state)
{
	struct kube *k = *state;
	kube_transport.keep(&k->l, "L", &way);
	kube_close((struct dcs *)k);
	assert_int_equal(answers, 1);
	assert_int_equal(got.reply, DCS_REPLY_UNKNOWN);
	assert_int_equal(set_up(state), 0);
}

static void the_leader_is_among_too_many_pods(void **state)
{
	struct kube *k = *state;
	char name[16];
	for (unsigned i = 0; i < LIMIT_MEMBERS + 50; i++) {
		snprintf(name, sizeof(name), "m%03u", i);
		know(k, true,
			json_pack("{s:{s:s,s:s,s:{s:s}}}", "metadata", "name", name,
				"resourceVersion", "1", "annotations", "status", "{}"));
	}
	know(k, false, leader("1", name, "L0", "then"));
	struct cluster *first = kube_cluster(k, 0), *again = kube_cluster(k, 0);
	assert_non_null(cluster_leader_peek(again));
	assert_int_equal(again->members_omitted, 50);
	assert_int_equal(again->leader_version, first->leader_version);
	cluster_free(first);
	cluster_free(again);
}

/* The API server's etcd is restored. The key gets a new version, but its revision falls. */
static void sync_from_a_backup(void **state)
{
	static const char *const revisions[] = { "50", "20" };
	struct kube *k = *state;
	struct cluster *c[2];
	assert_true(str_copy(k->kinds[KUBE_SYNC].name, KUBE_NAME, "it-sync"));
	for (unsigned i = 0; i < 2; i++) {
		know(k, false,
			json_pack("{s:{s:s,s:s,s:{s:s}}}", "metadata", "name", "it-sync",
				"resourceVersion", revisions[i], "annotations", "leader", "b"));
		c[i] = kube_cluster(k, 0);
	}
	assert_true(c[1]->sync_version > c[0]->sync_version);
	assert_int_equal(c[0]->sync_revision, 50);
	assert_int_equal(c[1]->sync_revision, 20);
	cluster_free(c[0]);
	cluster_free(c[1]);
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(a_renewal_tells_no_time_twice),
		T(sync_from_a_backup),
		T(a_key_that_is_gone),
		T(a_key_that_was_taken),
		T(a_lease_that_is_not_listed_any_more),
		T(labels_that_do_not_stay),
		T(labels_bring_no_older_member_key_back),
		T(another_pod_of_my_name),
		T(the_leader_is_among_too_many_pods),
		T(a_new_object_has_no_empty_notes),
		T(closed_with_an_answer_on_its_way),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
