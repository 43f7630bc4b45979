/* What every store gets from the layer above it: numbers for versions that cannot be compared, and
 * a key that is asked for again when the store may give it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/dcs/again.h"
#include "common/dcs/record.h"
#include "common/dcs/versions.h"

/* ---- versions ---- */

static void test_a_version_that_is_zero(void **state)
{
	(void)state;
	struct versions v = { 0 };
	int64_t stamp = -1, asked = versions_ask(&v);
	int64_t sync = versions_seen(&v, asked, "sync", 0);
	assert_true(sync > 0);
	assert_true(versions_stamp(&v, "sync", sync, &stamp));
	assert_int_equal(stamp, 0);
	assert_false(versions_stamp(&v, "leader", sync, &stamp));
	/* The same value in the next view is the same version, whatever other keys do. */
	asked = versions_ask(&v);
	assert_int_equal(versions_seen(&v, asked, "sync", 0), sync);
	int64_t leader = versions_seen(&v, asked, "leader", 900);
	assert_true(leader > sync);
	/* It has changed: the old one can be met no more. */
	asked = versions_ask(&v);
	assert_true(versions_seen(&v, asked, "sync", 1) > leader);
	assert_false(versions_stamp(&v, "sync", sync, &stamp));
}

/* The rules tell by the revision of a view whether it can show a write of theirs. */
static void test_own_write(void **state)
{
	(void)state;
	struct versions v = { 0 };
	int64_t stamp, before = versions_ask(&v);
	(void)versions_seen(&v, before, "sync", 4);
	int64_t early = versions_ask(&v); /* sent before the answer to the write, seen after it */
	int64_t mine = versions_wrote(&v, "sync", 5);
	assert_true(mine > early);
	assert_int_equal(versions_seen(&v, early, "sync", 4), early);
	assert_true(versions_stamp(&v, "sync", mine, &stamp));
	assert_int_equal(stamp, 5);
	int64_t late = versions_ask(&v);
	assert_true(late > mine);
	assert_int_equal(versions_seen(&v, late, "sync", 5), mine);
	/* A view that overtakes the answer has it already. */
	int64_t fast = versions_ask(&v);
	int64_t seen = versions_seen(&v, fast, "leader", 7);
	assert_int_equal(versions_wrote(&v, "leader", 7), seen);
}

static void test_more_keys_than_rows(void **state)
{
	(void)state;
	struct versions v = { 0 };
	char key[32];
	int64_t stamp, first = versions_seen(&v, versions_ask(&v), "config", 1), last = 0;
	for (int i = 0; i < VERSIONS_KEYS + 5; i++) {
		snprintf(key, sizeof(key), "members/%d", i);
		last = versions_seen(&v, versions_ask(&v), key, i);
	}
	assert_true(versions_stamp(&v, key, last, &stamp));
	assert_false(versions_stamp(&v, "config", first, &stamp));
	assert_true(versions_seen(&v, versions_ask(&v), "config", 1) > last);
}

/* ---- a key that never ends by itself ---- */

static void test_record(void **state)
{
	(void)state;
	struct record k = { 0 };
	assert_false(record_ended(&k, 1 << 30));
	record_seen(&k, 0, 30000, 1000);
	record_seen(&k, 0, 30000, 20000); /* read again, not renewed */
	assert_false(record_ended(&k, 30999));
	assert_true(record_ended(&k, 31000));
	record_seen(&k, 1, 20000, 40000); /* renewed after all, with another ttl */
	assert_false(record_ended(&k, 59999));
	assert_true(record_ended(&k, 60000));
}

/* ---- a key that is free and refused ---- */

static struct fake {
	struct dcs_base base;
	dcs_done_fn fn;
	void *arg;
	uint64_t sent;
	int64_t deadline_ms;
} store;

static uint64_t fake_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg)
{
	(void)d;
	assert_int_equal(op->kind, DCS_ACQUIRE);
	store.fn = fn;
	store.arg = arg;
	store.deadline_ms = op->deadline_ms;
	return ++store.sent;
}

static void fake_close(struct dcs *d)
{
	(void)d;
	if (store.fn != NULL)
		store.fn(
			&(struct dcs_event){ .id = store.sent, .outcome = DCS_UNKNOWN }, store.arg);
}

static void answer(enum dcs_outcome outcome, int64_t again_ms)
{
	dcs_done_fn fn = store.fn;
	store.fn = NULL;
	fn(&(struct dcs_event){ .id = store.sent, .outcome = outcome, .again_ms = again_ms },
		store.arg);
}

static struct dcs_event got;
static unsigned answers;

static void on_done(const struct dcs_event *ev, void *arg)
{
	(void)arg;
	got = *ev;
	answers++;
}

static struct loop loop;

static uint64_t begin(int64_t budget_ms)
{
	static const struct dcs_ops ops = { .submit = fake_submit, .close = fake_close };
	loop_init(&loop);
	store = (struct fake){ .base = { .ops = &ops, .loop = &loop, .retry_timeout_ms = 9000 } };
	answers = 0;
	return dcs_submit((struct dcs *)&store,
		&(struct dcs_op){ .kind = DCS_ACQUIRE,
			.deadline_ms = budget_ms != 0 ? clock_boot_ms() + budget_ms : 0 },
		on_done, NULL);
}

static void test_asked_again(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	uint64_t id = begin(0);
	assert_true(store.deadline_ms > clock_boot_ms() + 8000);
	int64_t again_ms = clock_boot_ms() + 60;
	answer(DCS_DENIED, again_ms);
	while (store.sent == 1)
		assert_int_equal(loop_turn(&loop, 1000, &err), ERR_OK);
	assert_true(clock_boot_ms() >= again_ms);
	assert_int_equal(answers, 0);
	answer(DCS_OK, 0);
	assert_int_equal(answers, 1);
	assert_int_equal(got.outcome, DCS_OK);
	assert_int_equal(got.id, id);
	loop_done(&loop);
}

/* Nobody waits so long; another refusal is one at once; a store that is closed answers. */
static void test_not_asked_again(void **state)
{
	(void)state;
	(void)begin(1000);
	int64_t again_ms = clock_boot_ms() + 900;
	answer(DCS_DENIED, again_ms);
	assert_int_equal(answers, 1);
	assert_int_equal(got.again_ms, again_ms);
	loop_done(&loop);
	(void)begin(5000);
	answer(DCS_DENIED, 0);
	assert_int_equal(answers, 1);
	loop_done(&loop);
	(void)begin(5000);
	answer(DCS_DENIED, clock_boot_ms() + 100);
	assert_int_equal(answers, 0);
	dcs_close((struct dcs *)&store);
	assert_int_equal(answers, 1);
	assert_int_equal(got.outcome, DCS_UNKNOWN);
	loop_done(&loop);
	(void)begin(5000);
	dcs_close((struct dcs *)&store);
	assert_int_equal(answers, 1);
	loop_done(&loop);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_version_that_is_zero),
		cmocka_unit_test(test_own_write),
		cmocka_unit_test(test_more_keys_than_rows),
		cmocka_unit_test(test_record),
		cmocka_unit_test(test_asked_again),
		cmocka_unit_test(test_not_asked_again),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
