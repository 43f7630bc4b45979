/* Writes of the worker that must not pile up while the store is slow: the member key, /failover. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/loop.h"
#include "worker/requests/parts.h"
#include "worker/worker.h"

#define SENT_MAX 12

/* A store that answers when the test says so. */
struct fake {
	struct dcs_base base;
	struct {
		enum dcs_op_kind kind;
		char value[200];
		int64_t version;
		bool if_unchanged;
		dcs_done_fn fn;
		void *arg;
	} sent[SENT_MAX];
	unsigned count;
};

static uint64_t fake_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg)
{
	struct fake *f = (struct fake *)d;
	assert_true(f->count < SENT_MAX);
	f->sent[f->count].kind = op->kind;
	f->sent[f->count].version = op->when.version;
	f->sent[f->count].if_unchanged = op->if_unchanged;
	snprintf(f->sent[f->count].value, sizeof(f->sent[0].value), "%s", op->value);
	f->sent[f->count].fn = fn;
	f->sent[f->count].arg = arg;
	return ++f->count;
}

static const char *fake_session(struct dcs *d)
{
	(void)d;
	return "s1";
}

static bool fake_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING])
{
	(void)d, (void)c;
	out[0] = '\0';
	return false;
}

static const struct dcs_ops fake_ops = {
	.name = "fake", .submit = fake_submit, .session = fake_session, .holding = fake_holding
};

static void answer(struct fake *f, unsigned i, enum dcs_outcome outcome)
{
	struct dcs_event e = { .id = i + 1, .kind = f->sent[i].kind, .outcome = outcome };
	f->sent[i].fn(&e, f->sent[i].arg);
}

static struct worker *worker_new(struct fake *f)
{
	struct worker *w = calloc(1, sizeof(*w));
	assert_non_null(w);
	*f = (struct fake){ .base = { .ops = &fake_ops } };
	w->g.mem = &w->mem;
	inbox_open(w);
	w->store.dcs = (struct dcs *)f;
	w->g.set.loop_wait_ms = w->g.set.retry_timeout_ms = 10000;
	loop_init(&w->g.loop);
	return w;
}

static void worker_drop(struct worker *w)
{
	loop_done(&w->g.loop);
	journal_done(&w->g.journal);
	json_decref(w->explain.seen.members);
	json_decref(w->explain.seen.config);
	free(w->config.told.sizes);
	free(w);
}

static void test_failover_is_written_once(void **state)
{
	(void)state;
	struct fake f;
	struct worker *w = worker_new(&f);
	for (int i = 0; i < 5; i++)
		store_failover(&w->store, "{}", 7);
	assert_int_equal(f.count, 1);
	assert_int_equal(f.sent[0].version, 7);
	/* Nobody knows: not before loop_wait is over, unless the key is another one. */
	answer(&f, 0, DCS_UNKNOWN);
	store_failover(&w->store, "{}", 7);
	assert_int_equal(f.count, 1);
	w->store.failover_unknown_ms -= w->g.set.loop_wait_ms + 1;
	store_failover(&w->store, "{}", 7);
	assert_int_equal(f.count, 2);
	answer(&f, 1, DCS_UNKNOWN);
	store_failover(&w->store, "{}", 9);
	assert_int_equal(f.count, 3);
	/* A clear answer: the rules look at what the store shows now. */
	answer(&f, 2, DCS_CONFLICT);
	store_failover(&w->store, "{}", 9);
	assert_int_equal(f.count, 4);
	worker_drop(w);
}

static struct cluster *view(const char *config, int64_t version, int64_t revision)
{
	struct cluster *c = calloc(1, sizeof(*c));
	assert_non_null(c);
	c->config_json = strdup(config);
	c->config_present = c->config_valid = true;
	c->config_version = version;
	c->revision = revision;
	return c;
}

/* What is in force is another matter: as if the document were known. */
static void read_answer(struct worker *w, struct fake *f, unsigned i, struct cluster *c)
{
	w->config.dynamic_from_store = true;
	w->config.dynamic_version = c->config_version;
	struct dcs_event e = {
		.id = i + 1, .kind = f->sent[i].kind, .outcome = DCS_OK, .cluster = c
	};
	assert_int_equal(f->sent[i].kind, DCS_READ);
	f->sent[i].fn(&e, f->sent[i].arg);
}

static unsigned answered(int fd)
{
	static struct ipc_rx rx;
	struct ipc_msg m;
	struct err err = ERR_INIT;
	if (ipc_recv(fd, ROLE_WORKER, ROLE_API, &rx, &m, &err) != ERR_OK)
		return 0;
	assert_int_equal(m.type, MSG_API_ANSWER);
	return ((const struct msg_api_answer *)m.payload)->status;
}

/* The view may be behind the store: a conflict is asked about before anybody hears of one. */
static void test_config_of_an_old_view(void **state)
{
	static const struct msg_api_req as_patch = { .kind = API_CONFIG_PATCH };
	(void)state;
	struct fake f;
	struct worker *w = worker_new(&f);
	json_auto_t *patch = json_pack("{s:i}", "ttl", 20);
	int api[2];
	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, api), 0);
	w->g.link.api_fd = api[0];
	w->store.c = view("{\"ttl\":30}", 5, 10);
	w->store.fresh = w->store.watch_current = w->config.all_pgregent = true;
	requests_change_config(&w->requests, 1, &as_patch, patch);
	assert_int_equal(f.sent[0].kind, DCS_SET_CONFIG);
	assert_int_equal(f.sent[0].version, 5);
	answer(&f, 0, DCS_CONFLICT);
	assert_int_equal(answered(api[1]), 0);
	read_answer(w, &f, 1, view("{\"ttl\":25,\"x\":1}", 11, 12));
	assert_int_equal(f.sent[2].version, 11);
	assert_string_equal(f.sent[2].value, "{\"ttl\":20,\"x\":1}");
	answer(&f, 2, DCS_OK);
	assert_int_equal(answered(api[1]), 200);
	/* Twice is somebody else. */
	requests_change_config(&w->requests, 2, &as_patch, patch);
	answer(&f, 3, DCS_CONFLICT);
	read_answer(w, &f, 4, view("{\"ttl\":26}", 13, 14));
	answer(&f, 5, DCS_CONFLICT);
	assert_int_equal(answered(api[1]), 409);
	/* The watch was faster than the answer. */
	requests_change_config(&w->requests, 3, &as_patch, patch);
	answer(&f, 6, DCS_CONFLICT);
	cluster_free(w->store.c);
	w->store.c = view("{\"ttl\":27,\"y\":2}", 17, 18);
	read_answer(w, &f, 7, view("{\"ttl\":26}", 13, 16));
	assert_int_equal(f.sent[8].version, 17);
	answer(&f, 8, DCS_UNKNOWN);
	assert_int_equal(answered(api[1]), 502);
	/* None there, or as it was asked for: the store is asked, too. */
	w->store.c->config_valid = false;
	requests_change_config(&w->requests, 4, &as_patch, patch);
	read_answer(w, &f, 9, view("{\"ttl\":20}", 19, 20));
	assert_int_equal(answered(api[1]), 200);
	assert_int_equal(f.count, 10);
	/* A write of this member has made the view newer than the read, but the watch is behind. */
	w->store.c->revision = 30;
	requests_change_config(&w->requests, 5, &as_patch, patch);
	read_answer(w, &f, 10, view("{\"ttl\":40}", 21, 22));
	assert_int_equal(answered(api[1]), 0);
	assert_int_equal(f.sent[11].version, 21);
	answer(&f, 11, DCS_OK);
	assert_int_equal(answered(api[1]), 200);
	close(api[0]);
	close(api[1]);
	cluster_free(w->store.c);
	worker_drop(w);
}

static unsigned touches_ended;
static void on_touched(void *arg)
{
	struct worker *w = arg;
	assert_false(w->store.touch_running);
	touches_ended++;
}

static void test_member_key_one_at_a_time(void **state)
{
	(void)state;
	struct fake f;
	struct worker *w = worker_new(&f);
	store_touch(&w->store, "{\"state\":\"stopping\"}");
	store_touch(&w->store, "{\"state\":\"stopped\"}");
	store_touch(&w->store, "{\"state\":\"starting\"}");
	assert_int_equal(f.count, 1);
	assert_true(w->store.touch_again);
	/* What is written after it is made anew, of what is so then (nothing here: no view yet). */
	answer(&f, 0, DCS_UNKNOWN);
	assert_false(w->store.touch_running);
	assert_false(w->store.touch_again);
	store_touch(&w->store, "{\"state\":\"running\"}");
	assert_int_equal(f.count, 2);
	assert_string_equal(f.sent[1].value, "{\"state\":\"running\"}");
	/* An agent that ends waits for its last word. */
	store_on_touched(&w->store, on_touched, w);
	store_touch(&w->store, "{\"state\":\"stopped\"}");
	assert_int_equal(f.count, 2);
	assert_int_equal(touches_ended, 0);
	answer(&f, 1, DCS_OK);
	assert_int_equal(touches_ended, 1);
	worker_drop(w);
}

static unsigned positions_ended;
static void on_position(void *arg)
{
	(void)arg;
	positions_ended++;
}

/* A release of the key waits for the last position, which does not wait for a write that hangs. */
static void test_last_position(void **state)
{
	(void)state;
	struct fake f;
	struct worker *w = worker_new(&f);
	store_status(&w->store, "{\"optime\":5}");
	store_status(&w->store, "{\"optime\":6}");
	store_position(&w->store, "{\"optime\":7}");
	store_on_position(&w->store, on_position, NULL);
	assert_int_equal(f.count, 2);
	assert_string_equal(f.sent[1].value, "{\"optime\":7}");
	answer(&f, 1, DCS_OK);
	assert_int_equal(positions_ended, 1);
	answer(&f, 0, DCS_UNKNOWN);
	assert_int_equal(f.count, 2); /* what waited is older */
	assert_int_equal(positions_ended, 1);
	worker_drop(w);
}

/* The one before it was carried out late: it is written over that. */
static void test_last_position_again(void **state)
{
	(void)state;
	struct fake f;
	struct worker *w = worker_new(&f);
	positions_ended = 0;
	w->store.keeper.phase = KEEPER_HOLDING;
	w->store.keeper.lease_until_ms = w->store.keeper.acked_until_ms = INT64_MAX;
	store_position(&w->store, "{\"optime\":7}");
	store_on_position(&w->store, on_position, NULL);
	w->store.serial++; /* a newer view is there */
	answer(&f, 0, DCS_CONFLICT);
	assert_int_equal(f.count, 2);
	assert_string_equal(f.sent[1].value, "{\"optime\":7}");
	answer(&f, 1, DCS_CONFLICT);
	assert_int_equal(f.count, 2);
	assert_true(w->store.position_waits);
	assert_int_equal(positions_ended, 0);
	/* Who has lost the key has nothing to write. */
	w->store.keeper.phase = KEEPER_IDLE;
	store_position(&w->store, "{\"optime\":8}");
	answer(&f, 2, DCS_CONFLICT);
	assert_int_equal(positions_ended, 1);
	worker_drop(w);
}

static void on_claimed(const struct dcs_event *e, void *arg)
{
	(void)e;
	(void)arg;
}

/* One is under way, the newest waits for it. The number of a timeline waits for neither, but is not
 * written over what somebody else has written, and nothing that was made before it is written after
 * it. */
static void test_status_one_at_a_time(void **state)
{
	(void)state;
	struct fake f;
	struct worker *w = worker_new(&f);
	store_status(&w->store, "{\"optime\":1}");
	store_status(&w->store, "{\"optime\":2}");
	store_status(&w->store, "{\"optime\":3}");
	assert_int_equal(f.count, 1);
	assert_true(f.sent[0].if_unchanged);
	answer(&f, 0, DCS_OK);
	assert_int_equal(f.count, 2);
	assert_string_equal(f.sent[1].value, "{\"optime\":3}");
	store_status(&w->store, "{\"optime\":4}");
	store_claim(&w->store, "{\"timeline\":2}", 0, on_claimed, NULL);
	assert_int_equal(f.count, 3);
	assert_true(f.sent[2].if_unchanged);
	answer(&f, 1, DCS_CONFLICT);
	answer(&f, 2, DCS_OK);
	assert_int_equal(f.count, 3);
	/* Nor a last position from before, which waits for a newer view. */
	w->store.keeper.phase = KEEPER_HOLDING;
	w->store.keeper.lease_until_ms = w->store.keeper.acked_until_ms = INT64_MAX;
	store_position(&w->store, "{\"optime\":5}");
	answer(&f, 3, DCS_CONFLICT);
	assert_true(w->store.position_waits);
	store_claim(&w->store, "{\"timeline\":3}", 0, on_claimed, NULL);
	store_position_again(&w->store);
	assert_int_equal(f.count, 5);
	answer(&f, 4, DCS_OK);
	worker_drop(w);
}

static enum dcs_outcome claimed;

static void on_claim_ended(const struct dcs_event *e, void *arg)
{
	(void)arg;
	claimed = e->outcome;
}

/* Our own write of a moment before may move the key under it: then it is written once more. What
 * somebody else has written meanwhile stays in its way. */
static void test_claim_beside_a_write(void **state)
{
	(void)state;
	for (int first = 0; first < 2; first++) {
		struct fake f;
		struct worker *w = worker_new(&f);
		claimed = DCS_UNKNOWN;
		store_status(&w->store, "{\"optime\":1}");
		store_claim(&w->store, "{\"timeline\":2}", INT64_MAX, on_claim_ended, NULL);
		answer(&f, first, first ? DCS_CONFLICT : DCS_OK);
		answer(&f, !first, first ? DCS_OK : DCS_CONFLICT);
		assert_int_equal(f.count, 3);
		assert_string_equal(f.sent[2].value, "{\"timeline\":2}");
		assert_true(f.sent[2].if_unchanged);
		answer(&f, 2, DCS_CONFLICT);
		assert_int_equal(f.count, 3);
		assert_int_equal(claimed, DCS_CONFLICT);
		worker_drop(w);
	}
}

/* A promotion was given up while its claim was on the way, and the next has begun. */
static void test_answer_to_an_earlier_claim(void **state)
{
	(void)state;
	for (int late = 0; late < 2; late++) {
		struct fake f;
		struct worker *w = worker_new(&f);
		claimed = DCS_UNKNOWN;
		store_claim(&w->store, "{\"timeline\":2}", INT64_MAX, on_claim_ended, NULL);
		store_claim(&w->store, "{\"timeline\":3}", INT64_MAX, on_claim_ended, NULL);
		if (!late)
			answer(&f, 0, DCS_OK);
		assert_int_equal(claimed, DCS_UNKNOWN);
		answer(&f, 1, DCS_CONFLICT);
		if (late)
			answer(&f, 0, DCS_OK);
		assert_int_equal(claimed, DCS_CONFLICT);
		worker_drop(w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_claim_beside_a_write),
		cmocka_unit_test(test_answer_to_an_earlier_claim),
		cmocka_unit_test(test_failover_is_written_once),
		cmocka_unit_test(test_config_of_an_old_view),
		cmocka_unit_test(test_member_key_one_at_a_time),
		cmocka_unit_test(test_last_position), cmocka_unit_test(test_last_position_again),
		cmocka_unit_test(test_status_one_at_a_time) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
