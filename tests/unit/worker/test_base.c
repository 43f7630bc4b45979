/* The ground floor of the worker: what wakes the turn and when, and what others see, published
 * once. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "worker/base/base.h"

static unsigned runs;

static void on_run(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
	runs++;
}

static struct worker_base *ground_new(void)
{
	struct worker_base *g = calloc(1, sizeof(*g));
	assert_non_null(g);
	loop_init(&g->loop);
	wake_init(g, on_run, NULL);
	runs = 0;
	return g;
}

static void ground_drop(struct worker_base *g)
{
	loop_done(&g->loop);
	free(g);
}

/* How often the turn runs now. */
static unsigned ran(struct worker_base *g)
{
	struct err err = ERR_INIT;
	runs = 0;
	assert_int_equal(loop_turn(&g->loop, 0, &err), ERR_OK);
	return runs;
}

static void test_want(void **state)
{
	(void)state;
	struct worker_base *g = ground_new();
	turn_want(g, "first");
	turn_want(g, "second");
	assert_int_equal(runs, 0); /* never from inside a callback */
	assert_int_equal(ran(g), 1);
	assert_string_equal(g->wake.why, "first");
	/* Who waits for an answer is not disturbed; what happened is not forgotten. */
	wake_take(g);
	wake_await(g, AWAIT_DCS);
	turn_want(g, "meanwhile");
	assert_int_equal(ran(g), 0);
	assert_true(g->wake.wanted);
	ground_drop(g);
}

static void test_facts(void **state)
{
	(void)state;
	struct worker_base *g = ground_new();
	int64_t until_ms = clock_boot_ms() + 60000;
	wake_gather(g);
	wake_due(g, true, true);
	wake_at(g, until_ms);
	turn_want(g, "news"); /* the time that facts have stays what it is */
	assert_int_equal(g->wake.timer.at_ms, until_ms);
	turn_facts(g, FACT_FILES);
	assert_int_equal(ran(g), 0);
	turn_facts(g, FACT_SQL);
	assert_true(g->wake.facts_in);
	assert_int_equal(ran(g), 1);
	/* A late one is no news. */
	wake_take(g);
	turn_facts(g, FACT_SQL);
	assert_int_equal(ran(g), 0);
	ground_drop(g);
}

static void test_result(void **state)
{
	(void)state;
	struct worker_base *g = ground_new();
	turn_result(g, (struct ha_result){ .outcome = HA_OUT_OK });
	assert_false(g->wake.result.present); /* nobody waits */
	wake_await(g, AWAIT_PEERS);
	assert_true(turn_awaits(g, AWAIT_PEERS));
	turn_result(g, (struct ha_result){ .outcome = HA_OUT_CONFLICT, .version = 7 });
	assert_int_equal(ran(g), 1);
	struct ha_result r = wake_take(g);
	assert_true(r.present && r.outcome == HA_OUT_CONFLICT && r.version == 7);
	assert_false(wake_take(g).present);
	ground_drop(g);
}

static struct {
	unsigned pages, members;
	bool fails; /* the write of the member key is refused at once, which the page tells */
} seen;

static void on_stale(bool page, bool member, void *arg)
{
	seen.pages += page;
	seen.members += member;
	if (member && seen.fails)
		stale_page(arg);
}

static void test_stale(void **state)
{
	(void)state;
	struct worker_base *g = ground_new();
	g->stale.publish = on_stale;
	g->stale.arg = g;
	stale_publish(g);
	assert_int_equal(seen.pages + seen.members, 0);
	for (int i = 0; i < 5; i++) {
		stale_page(g);
		stale_member(g);
	}
	stale_publish(g);
	stale_publish(g);
	assert_true(seen.pages == 1 && seen.members == 1);
	seen.fails = true;
	stale_member(g);
	stale_publish(g);
	assert_true(seen.pages == 2 && seen.members == 2);
	assert_false(g->stale.page || g->stale.member);
	ground_drop(g);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_want),
		cmocka_unit_test(test_facts), cmocka_unit_test(test_result),
		cmocka_unit_test(test_stale) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
