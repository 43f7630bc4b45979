/* common/dcs/zookeeper over an ensemble in memory: answers that are slow, missing, refused, or come
 * after the end of their connection. */
#include "tests/unit/lib/zk_rig.h"

#include "common/dcs/dcs.h"

#define SCOPE "/service/batman"

static struct rig {
	struct loop loop;
	struct http *http;
	struct dcs *dcs;
	struct dcs_event got;
	unsigned answers;
	bool leader_present; /* in what was read */
	unsigned views, lost_views;
} r;

static struct zookeeper *z_of(void)
{
	return (struct zookeeper *)r.dcs;
}

static void on_done(const struct dcs_event *ev, void *arg)
{
	(void)arg;
	r.got = *ev;
	r.answers++;
	if (ev->cluster != NULL) {
		r.leader_present = ev->cluster->leader_present;
		cluster_free(ev->cluster);
	}
}

static void on_view(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	r.views += ev->cluster != NULL;
	r.lost_views += !ev->current;
	cluster_free(ev->cluster);
}

static void turn(void)
{
	struct err err = ERR_INIT;
	assert_int_equal(loop_turn(&r.loop, 5, &err), ERR_OK);
	run_ensemble();
}

static void submit(struct dcs_op op, int64_t budget_ms)
{
	op.deadline_ms = clock_boot_ms() + budget_ms;
	(void)dcs_submit(r.dcs, &op, on_done, NULL);
}

static enum dcs_outcome run(struct dcs_op op)
{
	r.answers = 0;
	submit(op, 2000);
	while (r.answers == 0)
		turn();
	return r.got.outcome;
}

static struct dcs *open_as(const char *name)
{
	struct err err = ERR_INIT;
	struct dcs *out = NULL;
	json_auto_t *section =
		json_loads("{\"hosts\": \"127.0.0.1:1,127.0.0.1:2,127.0.0.1:3\"}", 0, NULL);
	struct dcs_config cfg = { .section = section,
		.backend = "zookeeper",
		.scope = "batman",
		.namespace_ = "service",
		.ttl_ms = 30000,
		.loop_wait_ms = 4000,
		.retry_timeout_ms = 10000,
		.citus_group = -1 };
	assert_true(str_copy(cfg.name, sizeof(cfg.name), name));
	assert_int_equal(dcs_open(&out, &cfg, &r.loop, r.http, &err), ERR_OK);
	return out;
}

static int set_up(void **state)
{
	struct err err = ERR_INIT;
	(void)state;
	r = (struct rig){ 0 };
	memset(&zoo, 0, sizeof(zoo));
	zoo.zxid = 100;
	put("/", "", 0);
	loop_init(&r.loop);
	assert_int_equal(http_new_plain(&r.http, &r.loop, &err), ERR_OK);
	r.dcs = open_as("pg1");
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	dcs_close(r.dcs);
	http_free(r.http);
	loop_done(&r.loop);
	assert_int_equal(zoo.count, 0);
	return 0;
}

static void a_cluster(void)
{
	put("/service", "", 0);
	put(SCOPE, "", 0);
	put(SCOPE "/initialize", "7", 0);
	put(SCOPE "/leader", "pg2", 77);
}

static void test_operations(void **state)
{
	(void)state;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_TOUCH_MEMBER, .value = "{}" }), DCS_OK);
	assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
	assert_string_equal(node_of(SCOPE "/leader")->value, "pg1");
	assert_int_equal(run((struct dcs_op){ .kind = DCS_RENEW }), DCS_OK);
	assert_int_equal(r.got.lease_ttl_ms, 30000);
	assert_int_equal(run((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "{}" }), DCS_OK);
	assert_int_equal(run((struct dcs_op){ .kind = DCS_READ }), DCS_OK);
	assert_true(r.leader_present);
	assert_int_equal(run((struct dcs_op){ .kind = DCS_RELEASE }), DCS_OK);
	assert_null(node_of(SCOPE "/leader"));
	assert_int_equal(run((struct dcs_op){ .kind = DCS_RENEW }), DCS_CONFLICT);
}

/* The keeper repeats a renewal every 200 ms. Each repeat on a connection of its own would take the
 * answer from the one before. */
static void test_a_slow_ensemble_keeps_its_leader(void **state)
{
	(void)state;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
	int64_t began_ms = clock_boot_ms(), repeat_ms = began_ms + 300;
	unsigned renewed = 0;
	zoo.slow_ms = 400;
	r.answers = 0;
	submit((struct dcs_op){ .kind = DCS_RENEW }, 5000);
	while (renewed == 0 && clock_boot_ms() - began_ms < 1500) {
		if (clock_boot_ms() >= repeat_ms) {
			submit((struct dcs_op){ .kind = DCS_RENEW, .other_endpoint = true }, 1000);
			repeat_ms += 200;
		}
		turn();
		renewed += r.answers > 0 && r.got.outcome == DCS_OK;
	}
	assert_int_equal(renewed, 1);
	zoo.slow_ms = 0;
}

/* One that says nothing is left all the same. */
static void test_a_repeat_goes_to_another_server(void **state)
{
	(void)state;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
	zoo.slow_ms = 60000;
	submit((struct dcs_op){ .kind = DCS_RENEW }, 5000);
	for (int i = 0; i < 3; i++)
		turn();
	const struct zk_place *p = zk_place_of(z_of(), z_of()->l.lease);
	unsigned server = p->server;
	int64_t began_ms = clock_boot_ms();
	while (p->server == server && clock_boot_ms() - began_ms < 3000) {
		submit((struct dcs_op){ .kind = DCS_RENEW, .other_endpoint = true }, 1000);
		for (int i = 0; i < 20; i++)
			turn();
	}
	assert_int_equal(p->server, server + 1);
	assert_true(clock_boot_ms() - began_ms < 1500);
	zoo.slow_ms = 0;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_RENEW }), DCS_OK);
}

/* The connection is given up just when its answers come: what they lead to needs another one. */
static void test_answers_after_the_end(void **state)
{
	(void)state;
	a_cluster();
	while (!z_of()->l.view.current)
		turn();
	struct zk_line *line = z_of()->main.line;
	r.answers = 0;
	zoo.slow_ms = 30;
	submit((struct dcs_op){ .kind = DCS_SET_CONFIG, .value = "{}" }, 2000);
	zk_view_changed(z_of(), *zk.ZOO_CHILD_EVENT, SCOPE);
	struct err err = ERR_INIT;
	while (zoo.count < 4)
		assert_int_equal(loop_turn(&r.loop, 5, &err), ERR_OK);
	int64_t due_ms = clock_boot_ms() + 40;
	while (clock_boot_ms() < due_ms)
		assert_int_equal(loop_turn(&r.loop, 5, &err), ERR_OK);
	line_ends(line, ZK_END_LOST);
	zoo.slow_ms = 0;
	while (r.answers == 0)
		turn();
	assert_int_equal(r.got.outcome, DCS_OK);
	assert_string_equal(node_of(SCOPE "/config")->value, "{}");
}

/* A server that is too busy says so, and goes on serving. */
static void test_what_was_not_read_is_not_absent(void **state)
{
	static const struct {
		char kind;
		const char *path;
	} rows[] = { { 'g', SCOPE "/leader" }, { 'l', SCOPE }, { 'm', SCOPE } };
	(void)state;
	a_cluster();
	while (!z_of()->l.view.current)
		turn();
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		zoo.refused_kind = rows[i].kind;
		zoo.refused_path = rows[i].path;
		zoo.refusal = -127; /* the operation was throttled */
		line_ends(z_of()->main.line, ZK_END_LOST);
		view_replace(&z_of()->l.view, NULL, 0, 0); /* as in a process that has just begun */
		z_of()->zxid = 0;
		assert_int_equal(run((struct dcs_op){ .kind = DCS_READ }), DCS_UNKNOWN);
		zoo.refused_kind = 0;
		if (i > 0) /* once it is read again without such help */
			line_ends(z_of()->main.line, ZK_END_LOST);
		while (!z_of()->l.view.current)
			turn();
		assert_int_equal(run((struct dcs_op){ .kind = DCS_READ }), DCS_OK);
		assert_true(r.leader_present);
	}
}

/* Nor is it given away then: nobody would wait for a key that is still there. */
static void test_a_release_that_was_not_read(void **state)
{
	(void)state;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
	zoo.refused_kind = 'e';
	zoo.refused_path = SCOPE "/leader";
	zoo.refusal = -127;
	r.answers = 0;
	submit((struct dcs_op){ .kind = DCS_RELEASE }, 300);
	while (r.answers == 0)
		turn();
	assert_int_equal(r.got.outcome, DCS_UNKNOWN);
	assert_non_null(node_of(SCOPE "/leader"));
	zoo.refused_kind = 0;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_RELEASE }), DCS_OK);
	assert_null(node_of(SCOPE "/leader"));
}

/* Nodes above the scope that we may not make: told at once, not tried until the time is over. */
static void test_refused_above(void **state)
{
	(void)state;
	zoo.refused_kind = 'c';
	zoo.refused_path = "/service";
	zoo.refusal = ZNOAUTH;
	zoo.slow_ms = 1;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_INIT_RACE }), DCS_DENIED);
	assert_string_equal(r.got.text, "not authenticated");
	assert_true(zoo.transactions < 20);
}

/* A server that is behind the others does not know a node yet. */
static void test_a_deletion_is_one(void **state)
{
	(void)state;
	a_cluster();
	while (!z_of()->l.view.current)
		turn();
	zoo.unseen = SCOPE "/initialize";
	assert_int_equal(run((struct dcs_op){ .kind = DCS_INIT_CANCEL }), DCS_OK);
	assert_null(node_of(SCOPE "/initialize"));
}

/* Restored or wiped: own writes alone are no view of the cluster. */
static void test_no_view_of_a_store_anew(void **state)
{
	(void)state;
	a_cluster();
	dcs_watch(r.dcs, on_view, NULL);
	while (r.views == 0)
		turn();
	unsigned views = r.views;
	zk_begun_anew(z_of(), "as the test wants it");
	assert_int_equal(r.lost_views, 1);
	view_put(&z_of()->l.view, "members/pg1", "{}", 500, "1");
	view_publish(&z_of()->l.view);
	assert_int_equal(r.views, views);
	while (r.views == views)
		turn();
	assert_non_null(view_peek(&z_of()->l.view, "leader"));
}

/* A transaction of somebody who held the key once: however many have held it since, it is none of
 * the one who holds it now. */
static void test_a_late_write_of_an_earlier_holder(void **state)
{
	(void)state;
	struct dcs *former = r.dcs, *next = open_as("pg2");
	assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
	zoo.held = SCOPE "/status";
	submit((struct dcs_op){ .kind = DCS_SET_STATUS, .value = "late" }, 60000);
	while (zoo.count == 0 || !is_held(&zoo.requests[0]))
		turn();
	above(SCOPE "/leader")->stat.cversion++;
	memset(node_of(SCOPE "/leader"), 0, sizeof(struct node));
	r.dcs = next;
	for (unsigned holder = 0; holder < 20; holder++) {
		assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
		assert_int_not_equal(transact(&zoo.requests[0]), ZOK);
		assert_int_equal(run((struct dcs_op){ .kind = DCS_RELEASE }), DCS_OK);
	}
	zoo.held = NULL;
	r.answers = 0;
	while (r.answers == 0)
		turn();
	assert_int_equal(r.got.outcome, DCS_CONFLICT);
	assert_null(node_of(SCOPE "/status"));
	dcs_close(next);
	r.dcs = former;
}

/* Its session would end earlier than the holder counts on, also when no answer tells him. */
static void test_a_server_that_gives_less_time(void **state)
{
	(void)state;
	int port = 0;
	(void)zk_hosts_at(z_of(), z_of()->main.server + 1, &port);
	zoo.longest_ms[port] = 4000;
	assert_int_equal(run((struct dcs_op){ .kind = DCS_ACQUIRE }), DCS_OK);
	while (r.got.lease_ttl_ms != 4000) {
		enum dcs_outcome got =
			run((struct dcs_op){ .kind = DCS_RENEW, .other_endpoint = true });
		assert_true(got == DCS_OK || got == DCS_UNKNOWN);
	}
	assert_int_equal(zoo.cut, 0);
	assert_int_equal(node_of(SCOPE "/leader")->stat.ephemeralOwner,
		zk_place_of(z_of(), z_of()->l.lease)->id.client_id);
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_operations),
		T(test_a_slow_ensemble_keeps_its_leader),
		T(test_a_repeat_goes_to_another_server),
		T(test_answers_after_the_end),
		T(test_what_was_not_read_is_not_absent),
		T(test_a_release_that_was_not_read),
		T(test_refused_above),
		T(test_a_deletion_is_one),
		T(test_no_view_of_a_store_anew),
		T(test_a_late_write_of_an_earlier_holder),
		T(test_a_server_that_gives_less_time),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
