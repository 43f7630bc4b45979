/* Random histories of a Citus cluster against the coordinator's rules. Leaders change, members stop
 * and exchange addresses, requests are lost, statements fail, commits have no response, and the
 * coordinator's process is replaced. The model of Citus fails the test for each statement that the
 * real one refuses, and at the end pg_dist_node has to equal the groups. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/rng.h"
#include "common/core/str.h"
#include "worker/ha/citus/citus_coordinator.h"

#define SEEDS	   200
#define TURNS	   300
#define GROUPS	   4
#define MEMBERS	   3
#define HOSTS	   (GROUPS * MEMBERS + 3)
#define ROWS	   64
#define TIMEOUT_MS 3000

static const struct settings set = {
	.ttl_ms = TIMEOUT_MS, .loop_wait_ms = 1000, .retry_timeout_ms = 1000
};

struct catalog {
	struct citus_row rows[ROWS];
	unsigned count;
};

static struct world {
	unsigned seed;
	struct rng rng;
	int64_t now_ms;
	bool faults;
	int hosts[HOSTS]; /* a permutation; member m of group g has the one at g * MEMBERS + m */
	struct {
		int leader; /* -1 = none */
		bool serves, runs[MEMBERS];
	} groups[GROUPS];
	/* what the coordinator has read */
	struct citus_group seen[GROUPS];
	struct citus_address secondaries[GROUPS][MEMBERS];
	/* Citus */
	struct catalog committed, changed;
	bool in_transaction, unsynced;
	int last_id, locked_group;
	int64_t locked_ms;
} w;
static struct citus_coordinator co;
static const struct citus_groups all = { w.seen, GROUPS };
static unsigned holds, rollbacks, exchanges, displaced;

#define REQUIRE(what)                                                                              \
	do {                                                                                       \
		if (!(what))                                                                       \
			fail_msg("seed %u at %lld ms: %s", w.seed, (long long)w.now_ms, #what);    \
	} while (0)

static int pick(int n)
{
	return (int)rng_below(&w.rng, (uint64_t)n);
}

static struct citus_address address_of(int group, int member)
{
	struct citus_address a = { .port = 5432 };
	snprintf(a.host, sizeof(a.host), "h%d", w.hosts[group * MEMBERS + member]);
	return a;
}

static void read_groups(void)
{
	for (int g = 0; g < GROUPS; g++) {
		int leader = w.groups[g].leader;
		struct citus_group *s = &w.seen[g];
		*s = (struct citus_group){ .id = g, .secondaries = w.secondaries[g] };
		if (leader >= 0) {
			snprintf(s->leader, sizeof(s->leader), "m%d", leader);
			s->address = address_of(g, leader);
			s->serves = w.groups[g].serves;
		}
		for (int m = 0; m < MEMBERS; m++) {
			if (m != leader && w.groups[g].runs[m])
				w.secondaries[g][s->secondary_count++] = address_of(g, m);
		}
	}
	citus_refresh(&co);
}

/* ---- Citus ---- */

static struct citus_row *find(struct catalog *c, const struct citus_address *a)
{
	for (unsigned i = 0; i < c->count; i++) {
		if (citus_same_address(&c->rows[i].address, a))
			return &c->rows[i];
	}
	return NULL;
}

static void update(const struct citus_change *change)
{
	struct citus_row *row = NULL;
	REQUIRE(w.in_transaction);
	REQUIRE(find(&w.changed, &change->address) == NULL);
	for (unsigned i = 0; i < w.changed.count; i++)
		row = w.changed.rows[i].id == change->node ? &w.changed.rows[i] : row;
	REQUIRE(row != NULL);
	row->address = change->address;
	exchanges += !row->primary && row->group == co.tx.group;
	displaced += row->group != co.tx.group;
	if (row->primary && row->group == co.tx.group && w.locked_ms == 0) {
		w.locked_group = row->group;
		w.locked_ms = w.now_ms;
	}
}

static void resize(const struct citus_change *change)
{
	struct catalog *c = &w.committed;
	struct citus_row *row = find(c, &change->address);
	REQUIRE(!w.in_transaction && !w.unsynced);
	if (change->kind == CITUS_REMOVE) {
		REQUIRE(row != NULL && !row->primary);
		*row = c->rows[--c->count];
		return;
	}
	unsigned primaries = 0;
	for (unsigned i = 0; i < c->count; i++)
		primaries += c->rows[i].primary && c->rows[i].group == change->group;
	REQUIRE(row == NULL && c->count < ROWS && primaries == !change->primary);
	c->rows[c->count++] = (struct citus_row){ .id = ++w.last_id,
		.group = change->group,
		.primary = change->primary,
		.address = change->address };
}

/* A primary's row gets the address of its group's leader. It stays without one only if another
 * group needs its address, and then this group has a primary elsewhere. */
static void commit(void)
{
	REQUIRE(w.in_transaction);
	for (unsigned i = 0; i < w.changed.count; i++) {
		const struct citus_row *row = &w.changed.rows[i];
		if (!row->primary ||
			citus_same_address(&row->address, &w.committed.rows[i].address))
			continue;
		REQUIRE(row->group != co.tx.group || !citus_is_demoted(&row->address));
		REQUIRE(row->group == co.tx.group || citus_is_demoted(&row->address));
		REQUIRE(row->group != co.tx.group ||
			citus_same_address(&row->address, &w.seen[row->group].address));
		w.unsynced = true;
	}
	w.committed = w.changed;
}

static void execute(const struct citus_step *s)
{
	if (s->kind == CITUS_LOAD) {
		REQUIRE(!w.in_transaction);
		co.table.count = w.committed.count;
		memcpy(co.table.rows, w.committed.rows, sizeof(w.committed.rows));
		for (unsigned i = 0; i < co.table.count; i++)
			co.table.rows[i].unsynced = w.unsynced && co.table.rows[i].primary;
		w.unsynced &= co.table.count > 0;
	} else if (s->kind == CITUS_BEGIN) {
		REQUIRE(!w.in_transaction);
		w.changed = w.committed;
		w.in_transaction = true;
	} else if (s->kind == CITUS_CHANGE && s->change.kind == CITUS_UPDATE) {
		update(&s->change);
	} else if (s->kind == CITUS_CHANGE) {
		resize(&s->change);
	} else {
		if (s->kind == CITUS_COMMIT)
			commit();
		rollbacks += s->kind == CITUS_ROLLBACK;
		w.in_transaction = false;
		w.locked_ms = 0;
	}
}

/* ---- the coordinator ---- */

/* Runs until it waits, and returns until when. */
static int64_t run(void)
{
	for (unsigned steps = 0;; steps++) {
		struct citus_step s = citus_next(&co, &all, &set, w.now_ms);
		REQUIRE(steps < 200);
		if (s.kind == CITUS_WAIT)
			return s.at_ms;
		bool fails = w.faults && pick(25) == 0;
		if (!fails || pick(2) == 0)
			execute(&s);
		if (fails) {
			w.in_transaction = false;
			w.locked_ms = 0;
		}
		citus_done(&co, &s, fails ? "the connection was lost" : NULL, &set, w.now_ms);
	}
}

static void pass(int64_t ms)
{
	for (int64_t end_ms = w.now_ms + ms; w.now_ms < end_ms;) {
		int64_t at_ms = run();
		REQUIRE(at_ms == 0 || at_ms > w.now_ms);
		REQUIRE(w.in_transaction == co.tx.open);
		/* Queries are never held without a deadline, nor for more than twice the timeout.
		 */
		REQUIRE(!w.in_transaction || (co.tx.holds && at_ms != 0));
		REQUIRE(w.locked_ms == 0 || w.now_ms - w.locked_ms < 2 * TIMEOUT_MS);
		w.now_ms = at_ms != 0 && at_ms < end_ms ? at_ms : end_ms;
	}
}

static void announce(int g, enum citus_event event)
{
	struct citus_notice n = { .event = event, .timeout_ms = TIMEOUT_MS, .cooldown_ms = 1000 };
	const char *why = NULL;
	if (g == CITUS_COORDINATOR || pick(6) == 0)
		return;
	snprintf(n.leader, sizeof(n.leader), "m%d", w.groups[g].leader);
	read_groups();
	REQUIRE(citus_take_notice(&co, &all, g, &n, w.now_ms));
	run();
	if (event != CITUS_BEFORE_DEMOTE || citus_hold_of(&co, g, &why) != CITUS_HOLD_OK)
		return;
	/* The worker stops now, so no query may reach it. */
	const struct citus_address primary = address_of(g, w.groups[g].leader);
	const struct citus_row *row = find(&w.committed, &primary);
	REQUIRE(row == NULL || !row->primary || row->group != g ||
		(w.locked_ms != 0 && w.locked_group == g));
	holds += w.locked_ms != 0;
}

/* ---- the cluster ---- */

static void change_leader(int g)
{
	if (w.groups[g].leader < 0) {
		w.groups[g].leader = pick(MEMBERS);
		announce(g, CITUS_BEFORE_PROMOTE);
	} else if (!w.groups[g].serves) {
		w.groups[g].serves = true;
		announce(g, CITUS_AFTER_PROMOTE);
	} else {
		if (pick(4) != 0)
			announce(g, CITUS_BEFORE_DEMOTE);
		w.groups[g].serves = false;
		w.groups[g].leader = pick(4) == 0 ? w.groups[g].leader : -1;
	}
}

static void turn(void)
{
	int g = pick(GROUPS), what = pick(40), a = pick(HOSTS), b = pick(HOSTS), host = w.hosts[a];
	if (what < 20) {
		change_leader(g);
	} else if (what < 25) {
		w.groups[g].runs[a % MEMBERS] = pick(3) != 0;
	} else if (what < 27) {
		w.hosts[a] = w.hosts[b];
		w.hosts[b] = host;
	} else if (what < 28) {
		memset(&co, 0, sizeof(co));
		w.in_transaction = false;
		w.locked_ms = 0;
		read_groups();
	} else if (what < 33) {
		w.unsynced = false;
	} else {
		read_groups();
	}
	pass(1 + pick(pick(8) == 0 ? 4000 : 200));
}

static void settle(void)
{
	unsigned rows = 0;
	w.faults = false;
	for (int g = 0; g < GROUPS; g++) {
		w.groups[g].leader = w.groups[g].leader < 0 ? 0 : w.groups[g].leader;
		w.groups[g].serves = true;
	}
	for (int i = 0; i < 20; i++) {
		w.unsynced = false;
		read_groups();
		pass(set.loop_wait_ms);
	}
	for (int g = 0; g < GROUPS; g++) {
		for (int m = 0; m < MEMBERS; m++) {
			struct citus_address a = address_of(g, m);
			const struct citus_row *row = find(&w.committed, &a);
			bool leads = m == w.groups[g].leader;
			REQUIRE((row != NULL) == (leads || w.groups[g].runs[m]));
			REQUIRE(row == NULL || (row->group == g && row->primary == leads));
			rows += row != NULL;
		}
		REQUIRE(citus_state_peek(&co, g)->failure[0] == '\0');
	}
	REQUIRE(rows == w.committed.count && !w.in_transaction);
}

static void test_random_histories(void **state)
{
	(void)state;
	for (unsigned seed = 1; seed <= SEEDS; seed++) {
		w = (struct world){ .seed = seed, .now_ms = 1, .faults = true };
		memset(&co, 0, sizeof(co));
		rng_seed(&w.rng, seed);
		for (int i = 0; i < HOSTS; i++)
			w.hosts[i] = i;
		read_groups();
		for (unsigned i = 0; i < TURNS; i++)
			turn();
		settle();
	}
	/* The histories have reached what they are for. */
	assert_true(
		holds > SEEDS && rollbacks > SEEDS && exchanges > SEEDS && displaced > SEEDS / 4);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_random_histories) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
