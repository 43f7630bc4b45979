/* common/dcs/etcd2_leader over requests that are answered as the test says: renewals beside each
 * other, whose answers come late or never, and what is concluded from an index. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define etcd2_call fake_call
#include "common/dcs/etcd/v2/leader_key.c"

static struct asked {
	char method[8], body[200];
	struct etcd2_request req;
	bool answered;
} asked[32];
static unsigned count, answers;
static struct dcs_said got;

void fake_call(struct etcd2 *e, const struct etcd2_request *req)
{
	(void)e;
	assert_true(count < ARRAY_LEN(asked));
	struct asked *a = &asked[count++];
	a->req = *req;
	a->answered = false;
	assert_true(str_copy(a->method, sizeof(a->method), req->method) &&
		    str_copy(a->body, sizeof(a->body), req->body != NULL ? req->body : ""));
}

/* The request i is answered; index: of the key afterwards, or as it was found. */
static void answer(struct etcd2 *e, unsigned i, enum etcd2_verdict verdict, int64_t index)
{
	assert_true(i < count && !asked[i].answered);
	asked[i].answered = true;
	json_auto_t *body =
		json_pack("{s:{s:s,s:s,s:I,s:I}}", "node", "key", "/service/it/leader", "value",
			"pg1", "createdIndex", (json_int_t)100, "modifiedIndex", (json_int_t)index);
	struct etcd2_reply r = { .verdict = verdict,
		.body = verdict == ETCD2_OK ? body : NULL,
		.sent_at_ms = 1,
		.text = "" };
	asked[i].req.fn(e, &r, asked[i].req.arg);
}

static void on_said(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	(void)l, (void)arg;
	got = *said;
	answers++;
}

static const struct dcs_way way = {
	.endpoint = DCS_ANYWHERE, .deadline_ms = INT64_MAX / 2, .fn = on_said
};

static int set_up(void **state)
{
	struct etcd2 *e = calloc(1, sizeof(*e));
	assert_non_null(e);
	e->l.ttl_ms = 30000;
	e->refreshes = true;
	assert_true(str_copy(e->l.name, sizeof(e->l.name), "pg1"));
	e->held =
		(struct etcd2_holding){ .lease = "A", .created = 100, .taken = 100, .index = 100 };
	count = answers = 0;
	*state = e;
	return 0;
}

static int tear_down(void **state)
{
	free(*state);
	return 0;
}

static void asks(unsigned i, const char *method, const char *body)
{
	assert_true(i < count);
	assert_string_equal(asked[i].method, method);
	assert_string_equal(asked[i].body, body);
}

/* The first two are carried out and their answers are late; the third one rests on what the first
 * has said by then. It fails the compare, and the key is ours all the same. */
static void renewals_that_overtake_each_other(void **state)
{
	struct etcd2 *e = *state;
	etcd2_prove(&e->l, "A", &way);
	etcd2_prove(&e->l, "A", &way);
	asks(1, "PUT", "ttl=30&refresh=true&prevIndex=100");
	answer(e, 1, ETCD2_COMPARE, 0);
	asks(2, "GET", "");
	answer(e, 2, ETCD2_OK, 110);
	asks(3, "PUT", "ttl=30&refresh=true&prevIndex=110");
	answer(e, 0, ETCD2_OK, 110);
	assert_int_equal(answers, 1);
	etcd2_prove(&e->l, "A", &way);
	asks(4, "PUT", "ttl=30&refresh=true&prevIndex=110");
	answer(e, 4, ETCD2_COMPARE, 0);
	assert_int_equal(answers, 1);
	asks(5, "GET", "");
	answer(e, 5, ETCD2_OK, 120);
	answer(e, 3, ETCD2_OK, 120);
	answer(e, 6, ETCD2_OK, 130);
	assert_int_equal(answers, 3);
	assert_int_equal(got.reply, DCS_REPLY_OK);
	assert_int_equal(e->held.index, 130);
}

/* Overtaken again and again by others of ours: that proves no loss. */
static void a_renewal_that_never_comes_to_it(void **state)
{
	struct etcd2 *e = *state;
	etcd2_prove(&e->l, "A", &way);
	for (unsigned i = 0; answers == 0; i++) {
		e->held.index += 10;
		answer(e, i, ETCD2_COMPARE, 0);
	}
	assert_int_equal(got.reply, DCS_REPLY_UNKNOWN);
	assert_string_equal(e->held.lease, "A");
}

/* Somebody else's change, with nothing of ours under way, is the proof. */
static void a_key_that_was_taken(void **state)
{
	struct etcd2 *e = *state;
	etcd2_prove(&e->l, "A", &way);
	answer(e, 0, ETCD2_COMPARE, 0);
	assert_int_equal(got.reply, DCS_REPLY_COMPARE);
	assert_false(got.absent);
	assert_string_equal(e->held.lease, "");
}

/* By a clock of a server that was set forward. */
static void a_key_that_ended_too_early(void **state)
{
	struct etcd2 *e = *state;
	etcd2_prove(&e->l, "A", &way);
	answer(e, 0, ETCD2_ABSENT, 0);
	assert_int_equal(got.reply, DCS_REPLY_COMPARE);
	assert_true(got.absent);
}

/* An index of 0 would be no condition at all. */
static void a_store_that_counts_from_lower(void **state)
{
	struct etcd2 *e = *state;
	e->held.index = 0;
	etcd2_prove(&e->l, "A", &way);
	asks(0, "GET", "");
	answer(e, 0, ETCD2_OK, 40);
	asks(1, "PUT", "ttl=30&refresh=true&prevIndex=40");
	answer(e, 1, ETCD2_OK, 41);
	assert_int_equal(got.reply, DCS_REPLY_OK);
	assert_int_equal(e->held.index, 41);
}

/* etcd before 2.3 takes no notice of the word, and writes the value that is not there. */
static void renewal_for_an_etcd_of_unknown_age(void **state)
{
	struct etcd2 *e = *state;
	e->refreshes = false;
	etcd2_prove(&e->l, "A", &way);
	asks(0, "PUT", "value=pg1&ttl=30&prevIndex=100");
	answer(e, 0, ETCD2_OK, 101);
	assert_int_equal(got.reply, DCS_REPLY_OK);
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(renewals_that_overtake_each_other),
		T(a_renewal_that_never_comes_to_it),
		T(a_key_that_was_taken),
		T(a_key_that_ended_too_early),
		T(a_store_that_counts_from_lower),
		T(renewal_for_an_etcd_of_unknown_age),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
