/* worker/server/task/task_demote: the leader key is given away, and who answers what in which
 * order. Its store is the test. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "worker/server/keys.h"
#include "worker/server/task/task_demote.h"
#include "worker/store/keeper.h"

/* Those of the test, below. */
#define keys_new_status	    test_keys_new_status
#define store_position(...) ((void)0)
#define dcs_writes_two(...) false
#define store_on_position   test_store_on_position
#define keeper_on_done	    test_keeper_on_done
#define keeper_event(...)   test_keeper_event(__VA_ARGS__)
#define stale_publish	    test_stale_publish
char *keys_new_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control);
void store_on_position(struct store *st, void (*fn)(void *arg), void *arg);
void keeper_on_done(struct store *st,
	void (*fn)(enum keeper_op op, enum ha_outcome outcome, void *arg), void *arg);
void test_keeper_event(struct store *st, const struct keeper_event *ev);
void stale_publish(struct worker_base *g);

#include "worker/server/task/task_demote.c"

static struct {
	struct loop loop;
	struct server srv;
	struct store store;
	struct worker_base ground;
	void (*on_status)(void *arg);
	void *status_arg;
	void (*on_done)(enum keeper_op op, enum ha_outcome outcome, void *arg);
	void *done_arg;
	bool released; /* the order was given */
} r;

char *keys_new_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control)
{
	(void)srv;
	(void)control;
	return release_lsn != 0 ? strdup("{}") : NULL;
}

void store_on_position(struct store *st, void (*fn)(void *arg), void *arg)
{
	(void)st;
	r.on_status = fn;
	r.status_arg = arg;
}

void keeper_on_done(struct store *st,
	void (*fn)(enum keeper_op op, enum ha_outcome outcome, void *arg), void *arg)
{
	(void)st;
	r.on_done = fn;
	r.done_arg = arg;
}

void test_keeper_event(struct store *st, const struct keeper_event *ev)
{
	(void)st;
	r.released |= ev->kind == KEEPER_RELEASE;
}

void stale_publish(struct worker_base *g)
{
	(void)g;
}

static void turn(void)
{
	struct err err = ERR_INIT;
	assert_int_equal(loop_turn(&r.loop, 50, &err), ERR_OK);
}

/* The agent ends with the demotion. When the answer about the last position comes after its time,
 * it must not pass for that of the release, which would never be sent then. */
static void a_late_position_is_no_release(void **state)
{
	(void)state;
	loop_init(&r.loop);
	int64_t until_ms = clock_boot_ms() + 60000;
	r.store.keeper = (struct keeper){ .phase = KEEPER_HOLDING,
		.ttl_ms = 30000,
		.lease_until_ms = until_ms,
		.acked_until_ms = until_ms };
	r.srv.g = &r.ground;
	r.srv.store = &r.store;
	r.srv.host.loop = &r.loop;
	struct seq_demote *d = r.srv.demotion = demotion_new(&r.srv);
	assert_non_null(d);
	d->state.release_regardless = true;
	hand_begin(d, 1000);
	void (*late)(void *arg) = r.on_status;
	assert_non_null(late);
	while (!r.released)
		turn();
	if (r.on_status != NULL)
		late(r.status_arg);
	for (int i = 0; i < 3; i++)
		turn();
	assert_false(d->hand.ended);
	r.on_done(KEEPER_OP_RELEASE, HA_OUT_OK, r.done_arg);
	while (!d->hand.ended)
		turn();
	free(d);
	loop_done(&r.loop);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_late_position_is_no_release) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
