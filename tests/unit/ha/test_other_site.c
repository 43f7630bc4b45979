/* worker/ha and common/model/site.c: which of two sites may write (X260 to X262). */
#include "tests/unit/lib/ha_fixture.h"

#define UNKNOWN                                                                                    \
	{                                                                                          \
		.known = false                                                                     \
	}
#define PRIMARY(n)                                                                                 \
	{                                                                                          \
		.known = true, .primary = true, .promotion = n                                     \
	}
#define STANDBY(n)                                                                                 \
	{                                                                                          \
		.known = true, .promotion = n                                                      \
	}
#define AFTER_LOSS(t)                                                                              \
	{                                                                                          \
		.known = true, .primary = true, .minimum_timeline = t                              \
	}

static void test_standing(void **state)
{
	(void)state;
	static const struct {
		const char *name;
		struct site_order own, own_highest, other;
		enum site_standing standing;
	} rows[] = {
		{ "never heard", PRIMARY(0), UNKNOWN, UNKNOWN, SITE_ALONE },
		{ "the other follows", PRIMARY(0), PRIMARY(0), STANDBY(1), SITE_ALONE },
		{ "this one follows", STANDBY(1), STANDBY(1), PRIMARY(4), SITE_ALONE },
		{ "the lost site", PRIMARY(0), PRIMARY(0), PRIMARY(1), SITE_EARLIER },
		{ "the promoted site", PRIMARY(1), STANDBY(1), PRIMARY(0), SITE_LATER },
		{ "both promoted while cut off", PRIMARY(2), STANDBY(2), PRIMARY(2), SITE_TIED },
		{ "the number was removed", PRIMARY(0), PRIMARY(3), PRIMARY(2), SITE_LATER },
		{ "a configuration from before the demotion", PRIMARY(2), STANDBY(3), PRIMARY(1),
			SITE_EARLIER },
		{ "promoted by 0.3.0", AFTER_LOSS(12), UNKNOWN, PRIMARY(0), SITE_LATER },
		{ "lost under 0.3.0", AFTER_LOSS(12), UNKNOWN, AFTER_LOSS(23), SITE_EARLIER },
		{ "an old minimum_timeline", AFTER_LOSS(12), UNKNOWN, PRIMARY(1), SITE_EARLIER },
		{ "nothing tells", PRIMARY(0), UNKNOWN, PRIMARY(0), SITE_TIED },
	};
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		struct settings set = { .standby_cluster = !rows[i].own.primary,
			.site_promotion = rows[i].own.promotion,
			.minimum_timeline = rows[i].own.minimum_timeline };
		struct other_site other = { .order = rows[i].other,
			.own_highest = rows[i].own_highest };
		if (site_standing(&set, &other) != rows[i].standing)
			fail_msg("%s: %d", rows[i].name, site_standing(&set, &other));
	}
}

static void test_number_in_the_configuration(void **state)
{
	(void)state;
	static const struct {
		const char *name;
		struct site_order own, own_highest, other;
		int64_t due;
	} rows[] = {
		{ "the other may run 0.3.0", STANDBY(0), UNKNOWN, UNKNOWN, 0 },
		{ "a new second site", STANDBY(0), UNKNOWN, PRIMARY(0), 1 },
		{ "it is ready", STANDBY(1), STANDBY(1), PRIMARY(0), 1 },
		{ "demoted by edit-config", STANDBY(3), PRIMARY(3), STANDBY(2), 4 },
		{ "two standby sites do not count up", STANDBY(4), STANDBY(4), STANDBY(4), 4 },
		{ "a superseded site stays behind", PRIMARY(1), PRIMARY(1), PRIMARY(2), 1 },
		{ "a removed number comes back", PRIMARY(0), PRIMARY(3), STANDBY(4), 3 },
		{ "an undone demotion is no promotion", PRIMARY(2), STANDBY(3), PRIMARY(1), 2 },
	};
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		int64_t due = site_promotion_due(rows[i].own, rows[i].own_highest, rows[i].other);
		if (due != rows[i].due)
			fail_msg("%s: %lld", rows[i].name, (long long)due);
	}
}

static struct fx *linked(bool superseded)
{
	struct fx *f = fx_new();
	f->v.site = (struct other_site){ .linked = true,
		.name = "site2",
		.order = { .known = true, .primary = superseded, .promotion = 1 } };
	return f;
}

static bool begins_to_write(const struct fx *f)
{
	const struct ha_action *a = fx_task(f);
	return a != NULL && (a->task.kind == TASK_PROMOTE || a->task.kind == TASK_START_PRIMARY);
}

/* ---- each way to a primary ---- */

static void leader_race(struct fx *f)
{
	fx_pg(f, 'R');
}

static void manual_failover(struct fx *f)
{
	fx_pg(f, 'R');
	f->c.failover_present = true;
	FX_SET(f->c.failover_candidate, "a");
}

static void manual_failover_in_maintenance(struct fx *f)
{
	manual_failover(f);
	f->set.pause = true;
}

static void standby_with_the_key(struct fx *f)
{
	fx_pg(f, 'R');
	fx_leader(f, "a");
	fx_lock(f, LOCK_HELD);
}

static void crashed_primary(struct fx *f)
{
	fx_as_leader(f);
	fx_pg(f, 'D');
}

static void start_after_stop(struct fx *f)
{
	fx_pg(f, 'D');
	f->v.state = PG_STATE_STOPPED;
	f->files.control.state = PG_DB_SHUTDOWNED;
	FX_SET(f->m.stop.leader, "a");
	FX_SET(f->members[0].state, "stopped");
}

static void (*const ways[])(struct fx *) = { leader_race, manual_failover,
	manual_failover_in_maintenance, standby_with_the_key, crashed_primary, start_after_stop };

enum answer { FOLLOWS, PROMOTED, NO_ANSWER };

static void test_no_way_to_a_primary_skips_the_question(void **state)
{
	(void)state;
	for (unsigned i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
		for (enum answer answer = FOLLOWS; answer <= NO_ANSWER; answer++) {
			struct fx *f = linked(false);
			ways[i](f);
			fx_run(f);
			fx_expect(f, "X260");
			assert_false(begins_to_write(f));
			/* The answer to an earlier request does not count. */
			f->v.site.answered_ms = f->m.site.asked_ms - 1;
			fx_run(f);
			fx_expect(f, "X260");
			f->v.now_ms += answer == NO_ANSWER ? 15000 : 100;
			fx_lock(f, f->v.lock);
			f->v.site.answered_ms = answer == NO_ANSWER ? 0 : f->m.site.asked_ms;
			f->v.site.order.primary = answer == PROMOTED;
			fx_run(f);
			if (begins_to_write(f) != (answer != PROMOTED))
				fail_msg("way %u, answer %d: %s", i, answer, f->plan.reason);
			assert_true(answer != PROMOTED || fx_find(f, HA_ACQUIRE) == NULL);
			free(f);
		}
	}
}

static void test_only_an_ordinary_failover_does_not_ask(void **state)
{
	(void)state;
	enum { NOTHING, DCS_OUTAGE, STOP, LONG_AGO, NEVER_ASKED, NO_WAL, NOT_STREAMING };
	for (int between = NOTHING; between <= NOT_STREAMING; between++) {
		struct fx *f = linked(false);
		fx_as_replica(f);
		f->m.wal.lsn = between == NO_WAL ? 1000 : 900;
		f->sql.receiver_streaming = between != NOT_STREAMING;
		fx_run(f);
		f->v.site.answered_ms = between != NEVER_ASKED ? f->m.site.asked_ms : 0;
		fx_run(f);
		f->sql.receiver_streaming = false;
		f->v.store = between == DCS_OUTAGE ? STORE_FAILING : STORE_OK;
		f->set.stopped_cluster = between == STOP;
		fx_run(f);
		f->v.store = STORE_OK;
		f->set.stopped_cluster = false;
		f->v.now_ms += between == LONG_AGO ? 60000 : between == NEVER_ASKED ? 100 : 30000;
		fx_leader(f, "");
		fx_run(f);
		fx_expect(f, between == NOTHING ? "G5" : "X260");
		free(f);
	}
}

static void test_a_running_primary_stops(void **state)
{
	(void)state;
	static const struct {
		char pg;
		enum ha_task task;
		bool paused, dcs_fails, stops;
	} rows[] = {
		{ 'P', TASK_NONE, .stops = true },
		{ 'P', TASK_NONE, .dcs_fails = true, .stops = true },
		{ 'P', TASK_RESTART, .stops = true },
		{ 'P', TASK_DEMOTE, .stops = true }, /* the CHECKPOINT of a switchover */
		{ 'S', TASK_START_PRIMARY, .stops = true },
		{ 'R', TASK_PROMOTE, .stops = true },
		{ 'R', TASK_PROMOTE, .paused = true, .stops = true },
		{ 'P', TASK_NONE, .paused = true },
	};
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		struct fx *f = linked(true);
		fx_as_leader(f);
		fx_pg(f, rows[i].pg);
		f->v.task = rows[i].task;
		f->m.demote.mode = rows[i].task == TASK_DEMOTE ? DEMOTE_GRACEFUL : 0;
		f->set.pause = rows[i].paused;
		f->v.store = rows[i].dcs_fails ? STORE_FAILING : STORE_OK;
		fx_run(f);
		fx_expect(f, rows[i].stops ? "X262" : "E4");
		if (rows[i].stops) {
			assert_int_equal(fx_task(f)->task.demote.mode, DEMOTE_IMMEDIATE);
			f->v.task = TASK_DEMOTE;
			fx_run(f);
			assert_null(fx_task(f));
		}
		free(f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_standing),
		cmocka_unit_test(test_number_in_the_configuration),
		cmocka_unit_test(test_no_way_to_a_primary_skips_the_question),
		cmocka_unit_test(test_only_an_ordinary_failover_does_not_ask),
		cmocka_unit_test(test_a_running_primary_stops) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
