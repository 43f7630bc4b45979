/* worker/server/upkeep: when the files of a running server are written anew. The reload itself is
 * the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/client/state_query.h"

/* Those of the test, below. */
#define co_start	    test_co_start
#define probe_ask	    test_probe_ask
#define render_roles_differ test_render_roles_differ
static void test_co_start(struct co *co, struct host *h, co_fn step,
	void (*done)(struct co *co, void *arg), void *arg);
static void test_probe_ask(struct probe *p);
static bool test_render_roles_differ(const struct pgctx *p, enum pg_role a, enum pg_role b);

#include "worker/server/upkeep.c"

static struct {
	struct server srv;
	struct worker_base ground;
	struct peers peers;
	unsigned reloads;
} r;

static void test_co_start(struct co *co, struct host *h, co_fn step,
	void (*done)(struct co *co, void *arg), void *arg)
{
	(void)h;
	assert_ptr_equal(step, seq_reload_step);
	co->active = true;
	co->done = done;
	co->done_arg = arg;
	r.reloads++;
}

static void test_probe_ask(struct probe *p)
{
	(void)p;
}

static bool test_render_roles_differ(const struct pgctx *p, enum pg_role a, enum pg_role b)
{
	(void)p;
	return a != b;
}

static void reload_ends(bool ok)
{
	struct seq_reload *s = &r.srv.upkeep->reload;
	assert_true(s->co.active);
	s->co.active = false;
	s->co.result_ok = ok;
	if (ok)
		r.srv.pg.written_role = r.srv.pg.role;
	s->co.done(&s->co, s->co.done_arg);
}

static int set_up(void **state)
{
	(void)state;
	memset(&r, 0, sizeof(r));
	r.ground.set.loop_wait_ms = 10000;
	r.ground.welcome.incarnation = 2;
	r.peers.g = r.srv.g = &r.ground;
	r.srv.peers = &r.peers;
	r.srv.upkeep = upkeep_new();
	return r.srv.upkeep == NULL;
}

static int tear_down(void **state)
{
	(void)state;
	free(r.srv.upkeep);
	return 0;
}

static void runs(enum pg_role role)
{
	r.srv.host.told = true;
	r.srv.host.pg.state = PG_PROC_RUNNING;
	r.srv.pg.state = PG_STATE_RUNNING;
	r.srv.pg.role = role;
}

/* A full disk: PostgreSQL's next answer, which comes at once, is no reason to try again. */
static void test_failed_write(void **state)
{
	(void)state;
	runs(PG_ROLE_PRIMARY);
	r.srv.pg.written_role = PG_ROLE_REPLICA;
	r.srv.probe.facts.valid = true;
	upkeep_role(&r.srv);
	assert_int_equal(r.reloads, 1);
	reload_ends(false);
	upkeep_role(&r.srv);
	assert_int_equal(r.reloads, 1);
	r.srv.upkeep->reload_failed_ms -= r.ground.set.loop_wait_ms;
	upkeep_role(&r.srv);
	assert_int_equal(r.reloads, 2);
	reload_ends(true);
	upkeep_role(&r.srv);
	assert_int_equal(r.reloads, 2);
}

/* A reload that reaches a new worker before that knows of the server, or which role it has. */
static void test_reload_comes_early(void **state)
{
	(void)state;
	for (int told = 0; told < 2; told++) {
		assert_int_equal(set_up(state), 0);
		r.ground.set.pause = true;
		if (told)
			runs(PG_ROLE_UNINITIALIZED);
		upkeep_reload(&r.srv, true);
		assert_int_equal(r.reloads, 0);
		runs(PG_ROLE_PRIMARY);
		upkeep_found(&r.srv);
		assert_int_equal(r.reloads, 1);
		assert_true(r.srv.upkeep->reload.force);
		reload_ends(true);
		/* Nobody asked for another one. */
		upkeep_found(&r.srv);
		assert_int_equal(r.reloads, 1);
		r.ground.set.pause = false;
		upkeep_found(&r.srv);
		assert_int_equal(r.reloads, 2);
		assert_false(r.srv.upkeep->reload.force);
		if (!told)
			tear_down(state);
	}
}

static void test_sync_waits_for_the_first_reload(void **state)
{
	(void)state;
	runs(PG_ROLE_PRIMARY);
	r.srv.probe.facts.valid = true;
	upkeep_found(&r.srv);
	assert_true(upkeep_ssn_on_its_way(&r.srv));
	r.srv.pg.files_in_force = r.srv.upkeep->reload.first = true;
	reload_ends(true);
	assert_true(upkeep_ssn_on_its_way(&r.srv));
	r.srv.probe.facts.asked_at_ms = clock_boot_ms();
	assert_false(upkeep_ssn_on_its_way(&r.srv));
	upkeep_reload(&r.srv, false);
	assert_false(upkeep_ssn_on_its_way(&r.srv));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_failed_write, set_up, tear_down),
		cmocka_unit_test_teardown(test_reload_comes_early, tear_down),
		cmocka_unit_test_setup_teardown(
			test_sync_waits_for_the_first_reload, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
