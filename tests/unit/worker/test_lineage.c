/* Whose leader key it is that has my name: what one worker leaves for the next one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>
#include <stdio.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "worker/store/lineage.h"

static char dir[64];

static int set_up(void **state)
{
	(void)state;
	assert_true(str_copy(dir, sizeof(dir), "/tmp/lineage.XXXXXX"));
	return mkdtemp(dir) == NULL;
}

static int tear_down(void **state)
{
	char path[96];
	(void)state;
	snprintf(path, sizeof(path), "%s/leader-key", dir);
	unlink(path);
	return rmdir(dir);
}

static bool told_apart; /* by the store itself, as Kubernetes does */

static bool holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING])
{
	(void)d;
	assert_true(str_copy(out, DCS_HOLDING, c->leader_session));
	return !told_apart;
}

static const struct dcs_ops ops = { .name = "fake", .holding = holding };
static struct dcs_base base = { .ops = &ops };

struct node {
	struct worker_base g;
	struct store store;
	struct cluster c;
};

/* A worker that has just started, and sees a key with its name. */
static struct node *node_new(const char *run, const char *session)
{
	struct node *n = calloc(1, sizeof(*n));
	assert_non_null(n);
	n->store.g = &n->g;
	n->store.c = &n->c;
	n->store.dcs = (struct dcs *)&base;
	assert_true(str_copy(n->store.backend, sizeof(n->store.backend), "fake") &&
		    str_copy(n->g.welcome.runtime_dir, sizeof(n->g.welcome.runtime_dir), run) &&
		    str_copy(n->c.leader_session, sizeof(n->c.leader_session), session));
	lineage_start(&n->store);
	return n;
}

static bool is_mine(const char *run, const char *session)
{
	struct node *n = node_new(run, session);
	bool mine = lineage_mine(&n->store);
	free(n);
	return mine;
}

static void test_next_worker(void **state)
{
	(void)state;
	assert_false(is_mine(dir, "s1"));
	struct node *n = node_new(dir, "s1");
	lineage_keep(&n->store);
	free(n);
	assert_true(is_mine(dir, "s1"));
	assert_false(is_mine(dir, "s2"));
	/* Copied without its lease: it would never end. */
	assert_true(is_mine(dir, ""));
	/* Another directory, on another machine or in another container. */
	assert_false(is_mine("/nonexistent", "s1"));
}

static void test_machine_started_anew(void **state)
{
	(void)state;
	const char text[] = "00000000-aaaa-bbbb-cccc-000000000000 fake s1";
	struct err err = ERR_INIT;
	assert_int_equal(runfile_write(dir, "leader-key", text, strlen(text), &err), ERR_OK);
	assert_false(is_mine(dir, "s1"));
}

static void test_lease_in_force(void **state)
{
	(void)state;
	struct node *n = node_new(dir, "s9");
	keeper_init(&n->store.keeper, 5, clock_boot_ms() + 60000, clock_boot_ms());
	assert_true(lineage_mine(&n->store));
	/* The word of others says nothing of the key. */
	n->g.welcome.policy = POLICY_FAILSAFE;
	assert_false(lineage_mine(&n->store));
	n->g.welcome.policy = POLICY_ENFORCE;
	keeper_init(&n->store.keeper, 5, clock_boot_ms() - 1, clock_boot_ms());
	assert_false(lineage_mine(&n->store));
	free(n);
}

static void test_store_tells(void **state)
{
	(void)state;
	told_apart = true;
	assert_true(is_mine(dir, "s1"));
	told_apart = false;
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

/* The record of a stop counts on any machine, but only for that one key, and in that name. */
static void test_stop_record(void **state)
{
	(void)state;
	struct node *n = node_new(dir, "s7"), *next = node_new("/nonexistent", "s7");
	struct node *both[] = { n, next };
	for (unsigned i = 0; i < ARRAY_LEN(both); i++) {
		both[i]->store.fresh = both[i]->c.leader_present = true;
		both[i]->c.leader[0] = both[i]->g.welcome.name[0] = 'a';
	}
	assert_false(lineage_describe_own(&n->store, next->store.ended_holding));
	assert_false(lineage_has_ended(&next->store));
	lineage_keep(&n->store);
	assert_true(lineage_describe_own(&n->store, next->store.ended_holding));
	assert_true(lineage_has_ended(&next->store));
	next->c.leader[0] = next->g.welcome.name[0] = 'b';
	assert_false(lineage_has_ended(&next->store));
	next->c.leader[0] = next->g.welcome.name[0] = 'a';
	next->c.leader_session[1] = '8';
	assert_false(lineage_has_ended(&next->store));
	free(n);
	free(next);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_next_worker),
		T(test_machine_started_anew),
		T(test_lease_in_force),
		T(test_stop_record),
		T(test_store_tells),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
