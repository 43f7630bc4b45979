/* common/dcs/layer over a transport that answers as the test says: which requests an operation
 * makes of a store, whichever it is, and what it concludes from the answers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/layer.h"

static struct rig {
	struct loop loop;
	struct dcs_layer l;
	char asked[120]; /* the request under way, in words; "" = none */
	struct dcs_way way;
	struct dcs_event got;
	unsigned answers, old_views;
} r;

static void ask(const struct dcs_way *way, const char *fmt, ...) PRINTF(2, 3);
static void ask(const struct dcs_way *way, const char *fmt, ...)
{
	va_list ap;
	assert_string_equal(r.asked, "");
	r.way = *way;
	va_start(ap, fmt);
	vsnprintf(r.asked, sizeof(r.asked), fmt, ap);
	va_end(ap);
}

static void grant(struct dcs_layer *l, const struct dcs_way *way)
{
	ask(way, "grant %lld", (long long)l->ttl_ms);
}

static void keep(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	(void)l;
	ask(way, "keep %s", lease);
}

static void write_key(struct dcs_layer *l, const struct dcs_call *c, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	char when[32] = "";
	(void)l;
	if (c->when.is == DCS_WHEN_AT)
		snprintf(when, sizeof(when), " at %lld", (long long)c->when.version);
	ask(way, "%s %s%s%s%s%s%s%s", c->act == DCS_ACT_DELETE ? "delete" : "put", c->key,
		c->when.is == DCS_WHEN_ABSENT ? " if absent" : "", when,
		guard != NULL ? " guard " : "", guard != NULL ? guard : "",
		lease != NULL ? " lease " : "", lease != NULL ? lease : "");
}

static void prove(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	(void)l;
	ask(way, "prove %s", lease);
}

static void plain(struct dcs_layer *l, const struct dcs_way *way)
{
	(void)l;
	ask(way, "all");
}

static int route(struct dcs_layer *l, bool other)
{
	(void)l;
	return other ? 1 : DCS_ANYWHERE;
}

static void answer(struct dcs_said said)
{
	struct dcs_way way = r.way;
	assert_string_not_equal(r.asked, "");
	r.asked[0] = '\0';
	if (said.sent_at_ms == 0)
		said.sent_at_ms = clock_boot_ms();
	said.text = said.text != NULL ? said.text : "";
	way.fn(&r.l, &said, way.arg);
}

static void drop(struct dcs_layer *l)
{
	(void)l;
	if (r.asked[0] != '\0')
		answer((struct dcs_said){ .reply = DCS_REPLY_UNKNOWN });
}

static void view_old(struct dcs_layer *l, const char *why)
{
	(void)l;
	(void)why;
	r.old_views++;
}

static struct dcs_transport transport = { .word = "fake",
	.grant = grant,
	.keep = keep,
	.write = write_key,
	.prove = prove,
	.read = plain,
	.clear = plain,
	.route = route,
	.drop = drop,
	.view_old = view_old,
	.view_doubt = view_old };

static void on_done(const struct dcs_event *ev, void *arg)
{
	(void)arg;
	r.got = *ev;
	r.answers++;
}

/* One turn of the loop, after which the first request stands there. */
static void begin(struct dcs_op op, const char *asked)
{
	struct err err = ERR_INIT;
	r.answers = 0;
	(void)layer_submit((struct dcs *)&r.l, &op, on_done, NULL);
	assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_string_equal(r.asked, asked);
}

static void granted(const char *lease, int64_t ttl_ms)
{
	answer((struct dcs_said){ .lease = lease, .ttl_ms = ttl_ms });
}

static void says(enum dcs_reply reply, const char *next)
{
	answer((struct dcs_said){ .reply = reply, .version = 7, .ttl_ms = 30000 });
	assert_string_equal(r.asked, next);
}

static void ended(enum dcs_outcome outcome)
{
	assert_int_equal(r.answers, 1);
	assert_int_equal(r.got.outcome, outcome);
	assert_string_equal(r.asked, "");
}

static int set_up(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	struct dcs_config cfg = { .name = "pg1",
		.scope = "batman",
		.namespace_ = "service",
		.ttl_ms = 30000,
		.loop_wait_ms = 10000,
		.retry_timeout_ms = 10000,
		.citus_group = -1 };
	r = (struct rig){ 0 };
	transport.no_txn = false;
	loop_init(&r.loop);
	assert_int_equal(layer_init(&r.l, &transport, &cfg, &r.loop, &err), ERR_OK);
	layer_timings(&r.l, &cfg);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	layer_done(&r.l);
	loop_done(&r.loop);
	return 0;
}

static void hold(void)
{
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "grant 30000");
	granted("A", 30000);
	assert_string_equal(r.asked, "put leader if absent lease A");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
}

static void hold_again(void)
{
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "keep A");
	says(DCS_REPLY_OK, "put leader if absent lease A");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
}

static void test_hold_and_write(void **state)
{
	(void)state;
	hold();
	assert_int_equal(r.got.version, 7);
	assert_int_equal(r.got.lease_ttl_ms, 30000);
	assert_true(layer_owns((struct dcs *)&r.l, "A"));
	/* A renewal is a lease that lives, and after it the proof that it holds the key. */
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	says(DCS_REPLY_OK, "prove A");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	begin((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "{}" }, "put status guard A");
	says(DCS_REPLY_COMPARE, "");
	ended(DCS_CONFLICT);
	assert_int_equal(r.old_views, 1);
	begin((struct dcs_op){ .kind = DCS_RELEASE, .when = dcs_at(7) },
		"delete leader at 7 guard A");
	says(DCS_REPLY_UNKNOWN, "");
	ended(DCS_UNKNOWN);
}

/* An etcd that no longer leads may keep a lease alive that its successor counts from an earlier
 * time. */
static void test_new_reign(void **state)
{
	(void)state;
	hold();
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	answer((struct dcs_said){ .reply = DCS_REPLY_OK, .ttl_ms = 30000, .reign = 4 });
	answer((struct dcs_said){ .reply = DCS_REPLY_OK, .version = 7, .reign = 5 });
	ended(DCS_UNKNOWN);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	answer((struct dcs_said){ .reply = DCS_REPLY_OK, .ttl_ms = 30000, .reign = 5 });
	answer((struct dcs_said){ .reply = DCS_REPLY_OK, .version = 7, .reign = 5 });
	ended(DCS_OK);
}

/* The key has ended before its time, and nobody has it: that is no loss to somebody else. */
static void test_key_gone(void **state)
{
	(void)state;
	hold();
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	says(DCS_REPLY_OK, "prove A");
	answer((struct dcs_said){ .reply = DCS_REPLY_COMPARE, .absent = true });
	ended(DCS_CONFLICT);
	assert_true(r.got.lease_gone);
	hold_again();
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	says(DCS_REPLY_OK, "prove A");
	says(DCS_REPLY_COMPARE, "");
	ended(DCS_CONFLICT);
	assert_false(r.got.lease_gone);
}

/* Less than the ttl: the promise counts. */
static void test_short_promise(void **state)
{
	(void)state;
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "grant 30000");
	granted("A", 15000);
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	assert_int_equal(r.got.lease_ttl_ms, 15000);
}

/* The lease has expired unnoticed: a new one, once; a renewal takes it for the loss that it is. */
static void test_lease_gone(void **state)
{
	(void)state;
	hold();
	begin((struct dcs_op){ .kind = DCS_TOUCH_MEMBER, .value = "{}" },
		"put members/pg1 lease A");
	says(DCS_REPLY_GONE, "keep A");
	says(DCS_REPLY_GONE, "grant 30000");
	granted("B", 30000);
	assert_string_equal(r.asked, "put members/pg1 lease B");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep B");
	says(DCS_REPLY_GONE, "");
	ended(DCS_CONFLICT);
	assert_true(r.got.lease_gone);
}

/* The first attempt had no answer, the second finds the key: perhaps ours. */
static void test_doubtful_compare(void **state)
{
	(void)state;
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "grant 30000");
	granted("A", 30000);
	answer((struct dcs_said){ .reply = DCS_REPLY_COMPARE, .before = true });
	assert_string_equal(r.asked, "prove A");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	begin((struct dcs_op){ .kind = DCS_SET_SYNC, .value = "{}", .when = dcs_at(3) },
		"put sync at 3");
	answer((struct dcs_said){ .reply = DCS_REPLY_COMPARE, .before = true });
	ended(DCS_UNKNOWN);
	/* A refusal is one only when nothing was tried before. */
	begin((struct dcs_op){ .kind = DCS_SET_FAILOVER, .value = "{}" }, "put failover");
	answer((struct dcs_said){ .reply = DCS_REPLY_DENIED, .before = true });
	ended(DCS_UNKNOWN);
}

/* The key moves to a lease of the new ttl in one step, still mine. */
static void test_other_ttl(void **state)
{
	(void)state;
	hold();
	layer_timings(&r.l, &(struct dcs_config){ .ttl_ms = 20000, .retry_timeout_ms = 5000 });
	begin((struct dcs_op){ .kind = DCS_RENEW }, "grant 20000");
	granted("B", 20000);
	assert_string_equal(r.asked, "put leader guard A lease B");
	says(DCS_REPLY_COMPARE, "prove B");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	assert_int_equal(r.got.lease_ttl_ms, 20000);
}

static void ttl_is(int64_t ttl_ms)
{
	layer_timings(&r.l, &(struct dcs_config){ .ttl_ms = ttl_ms, .retry_timeout_ms = 5000 });
}

/* A renewal of before the change looks for the key on the old lease, just after another one has
 * moved it, and its answer comes first. */
static void test_proof_beside_a_move(void **state)
{
	(void)state;
	hold();
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	says(DCS_REPLY_OK, "prove A");
	struct dcs_way proof = r.way;
	r.asked[0] = '\0';
	ttl_is(20000);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "grant 20000");
	granted("B", 20000);
	assert_string_equal(r.asked, "put leader guard A lease B");
	proof.fn(&r.l, &(struct dcs_said){ .reply = DCS_REPLY_COMPARE, .text = "" }, proof.arg);
	assert_int_equal(r.got.outcome, DCS_UNKNOWN);
	r.answers = 0;
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
}

/* The ttl changes again while nobody knows whether the key has moved: both leases stay mine. */
static void test_other_ttl_twice(void **state)
{
	(void)state;
	hold();
	ttl_is(20000);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "grant 20000");
	granted("B", 20000);
	says(DCS_REPLY_UNKNOWN, "");
	ttl_is(10000);
	assert_true(layer_owns((struct dcs *)&r.l, "A") && layer_owns((struct dcs *)&r.l, "B"));
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep B");
	says(DCS_REPLY_OK, "put leader guard A lease B");
	says(DCS_REPLY_COMPARE, "prove B");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	assert_int_equal(r.got.lease_ttl_ms, 10000);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "grant 10000");
	granted("C", 10000);
	assert_string_equal(r.asked, "put leader guard B lease C");
}

/* The lease that comes was asked for with the ttl of before: it serves once. */
static void test_other_ttl_while_a_lease_is_granted(void **state)
{
	(void)state;
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "grant 30000");
	ttl_is(10000);
	granted("A", 30000);
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "grant 10000");
}

/* Restored or wiped: the holder puts the key back, nobody else takes it before the lease of then
 * has run out. */
static void test_store_anew(void **state)
{
	(void)state;
	hold();
	layer_store_anew(&r.l, clock_boot_ms() + 30000);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	says(DCS_REPLY_GONE, "grant 30000");
	/* Another renewal that begins meanwhile waits for the same lease. */
	struct err err = ERR_INIT;
	(void)layer_submit(
		(struct dcs *)&r.l, &(struct dcs_op){ .kind = DCS_RENEW }, on_done, NULL);
	assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_int_equal(r.answers, 0);
	assert_non_null(r.l.lease_waiters->next_waiter);
}

/* A renewal waits for a new lease to put the key back, and the key is released meanwhile. */
static void test_released_while_a_lease_is_granted(void **state)
{
	(void)state;
	hold();
	layer_store_anew(&r.l, clock_boot_ms() + 30000);
	begin((struct dcs_op){ .kind = DCS_RENEW }, "keep A");
	says(DCS_REPLY_GONE, "grant 30000");
	r.l.held_until_ms = 0;
	granted("B", 30000);
	assert_string_equal(r.asked, "");
	ended(DCS_CONFLICT);
}

/* An old view lacks the key that a renewal has just put back, so it is asked for again. */
static void test_taking_what_is_held(void **state)
{
	(void)state;
	hold();
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "keep A");
	says(DCS_REPLY_OK, "put leader if absent lease A");
	says(DCS_REPLY_COMPARE, "prove A");
	says(DCS_REPLY_OK, "");
	ended(DCS_OK);
	/* Somebody else's is not taken for mine. */
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "keep A");
	says(DCS_REPLY_OK, "put leader if absent lease A");
	says(DCS_REPLY_COMPARE, "prove A");
	says(DCS_REPLY_COMPARE, "");
	ended(DCS_CONFLICT);
}

static struct dcs_watch_event shown;
static unsigned epoch;

static void on_view(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	shown = *ev;
	epoch = ev->cluster->epoch;
	cluster_free(ev->cluster);
}

/* Its versions begin anew, too: the same one may be another document. */
static void test_versions_of_a_store_anew(void **state)
{
	(void)state;
	r.l.view.fn = on_view;
	r.l.view.current = true;
	view_put(&r.l.view, "config", "{\"ttl\":20}", 7, "");
	view_publish(&r.l.view);
	assert_true(shown.config_changed && epoch == 0);
	view_publish(&r.l.view);
	assert_false(shown.config_changed);
	layer_store_anew(&r.l, clock_boot_ms() + 30000);
	view_put(&r.l.view, "config", "{\"ttl\":30}", 7, "");
	view_publish(&r.l.view);
	assert_true(shown.config_changed && epoch == 1);
	view_publish(&r.l.view);
	assert_false(shown.config_changed);
}

/* Read before we won the leader key, and answered after it: that the key is missing there proves
 * nothing, whatever we have written since. */
static int64_t revision, whole_to;
static bool leader_present;

static void on_old_view(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	revision = ev->cluster->revision;
	whole_to = ev->cluster->whole_to;
	leader_present = ev->cluster->leader_present;
	cluster_free(ev->cluster);
}

static void test_view_from_before_our_writes(void **state)
{
	(void)state;
	r.l.view.fn = on_old_view;
	view_replace(&r.l.view, NULL, 0, 90);
	view_put(&r.l.view, "members/n0", "{}", 105, "");
	view_publish(&r.l.view);
	assert_int_equal(revision, 105);
	assert_int_equal(whole_to, 90);
	assert_false(leader_present);
	/* The watch tells the rest. */
	r.l.view.revision = 106;
	view_publish(&r.l.view);
	assert_true(revision == 106 && whole_to == 106);
}

static void test_former_leader(void **state)
{
	(void)state;
	layer_store_anew(&r.l, clock_boot_ms() + 30000);
	begin((struct dcs_op){ .kind = DCS_ACQUIRE }, "");
	ended(DCS_DENIED);
	assert_string_equal(r.got.text, "fake was restored or wiped: the previous leader may "
					"remain primary until its lease expires");
	begin((struct dcs_op){ .kind = DCS_ACQUIRE, .leads = true }, "grant 30000");
}

/* A write that was on its way for long finds that the key has changed. */
static void test_known(void **state)
{
	(void)state;
	struct dcs_op op = { .kind = DCS_SET_STATUS, .value = "{}", .if_unchanged = true };
	hold();
	r.l.view.current = true;
	begin(op, "put status if absent guard A");
	says(DCS_REPLY_OK, "");
	begin(op, "put status at 7 guard A");
	says(DCS_REPLY_COMPARE, "");
	ended(DCS_CONFLICT);
	/* That says nothing of the leader key. */
	begin((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "{}" }, "put status guard A");
	says(DCS_REPLY_OK, "");
}

/* A store without transactions over two keys. */
static void test_no_transaction(void **state)
{
	(void)state;
	transport.no_txn = true;
	begin((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "{}" }, "");
	ended(DCS_CONFLICT);
	hold();
	r.l.view.current = true;
	begin((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "{}" }, "put status if absent");
	says(DCS_REPLY_OK, "");
	/* Known by the answer, not by a view yet. */
	begin((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "{}" }, "put status at 7");
	says(DCS_REPLY_COMPARE, "");
	ended(DCS_CONFLICT);
	assert_int_equal(r.old_views, 1);
	begin((struct dcs_op){ .kind = DCS_DELETE_SYNC, .when = dcs_at(3), .leader_only = true },
		"delete sync at 3");
	says(DCS_REPLY_OK, "");
	begin((struct dcs_op){ .kind = DCS_RELEASE, .when = dcs_at(7) },
		"delete leader at 7 guard A");
	says(DCS_REPLY_OK, "");
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_hold_and_write),
		T(test_new_reign),
		T(test_key_gone),
		T(test_short_promise),
		T(test_lease_gone),
		T(test_doubtful_compare),
		T(test_taking_what_is_held),
		T(test_other_ttl),
		T(test_other_ttl_while_a_lease_is_granted),
		T(test_proof_beside_a_move),
		T(test_other_ttl_twice),
		T(test_store_anew),
		T(test_released_while_a_lease_is_granted),
		T(test_former_leader),
		T(test_versions_of_a_store_anew),
		T(test_view_from_before_our_writes),
		T(test_known),
		T(test_no_transaction),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
