/* worker/ha/slots/standby_slots: which slots synchronized_standby_slots names. Member a is under
 * test. */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/slots/standby_slots.h"

struct world {
	struct fx *f;
	struct pg_slot slots[2];
	struct standby_slots_memory memory;
	char list[LIMIT_STANDBY_SLOTS];
};

static int setup(void **state)
{
	struct world *w = calloc(1, sizeof(*w));
	assert_non_null(w);
	w->f = fx_new();
	fx_as_leader(w->f);
	w->slots[0] = (struct pg_slot){ .name = "b", .active = true, .restart_lsn = 1000 };
	w->slots[1] = (struct pg_slot){ .name = "c", .active = true, .restart_lsn = 1000 };
	w->f->sql.slots = w->slots;
	w->f->sql.slot_count = 2;
	w->f->sql.slots_valid = true;
	*state = w;
	return 0;
}

static int teardown(void **state)
{
	struct world *w = *state;
	free(w->f);
	free(w);
	return 0;
}

static const char *after(struct world *w, int64_t ms)
{
	char next[LIMIT_STANDBY_SLOTS];
	struct fx *f = w->f;
	struct slots_in in = { .me = "a", .leader = f->c.leader, .c = &f->c, .set = &f->set };
	f->v.now_ms += ms;
	standby_slots_next(&in, &f->sql, w->list, f->v.now_ms, &w->memory, next);
	FX_SET(w->list, next);
	return w->list;
}

static void test_who_is_named(void **state)
{
	struct world *w = *state;
	FX_SET(w->list, "a,gone");
	assert_string_equal(after(w, 0), "b,c");
	w->f->members[1].tags.nofailover = true;
	assert_string_equal(after(w, 0), "c");
	FX_SET(w->f->members[2].tags.replicatefrom, "b");
	assert_string_equal(after(w, 0), "b");
	w->f->members[1].tags.nofailover = false;
	assert_string_equal(after(w, 0), "b");
	w->slots[0].invalidated = true;
	assert_string_equal(after(w, 0), "");
}

static void test_leaves_after_ttl(void **state)
{
	struct world *w = *state;
	assert_string_equal(after(w, 0), "b,c");
	assert_string_equal(after(w, 100000), "b,c"); /* nothing was written */
	w->f->sql.flush_lsn = 2000;
	w->slots[0].active = false;
	assert_string_equal(after(w, 29999), "b,c");
	assert_string_equal(after(w, 1), "");
	assert_string_equal(after(w, 1000), "");
	w->slots[1].restart_lsn++;
	assert_string_equal(after(w, 1000), "c");
	w->f->c.member_count = 2;
	assert_string_equal(after(w, 0), "");
}

static void test_joins_when_caught_up(void **state)
{
	struct world *w = *state;
	w->f->c.last_lsn = w->f->sql.flush_lsn = 5000000;
	w->slots[0].restart_lsn = 4000000;
	assert_string_equal(after(w, 0), "b");
	w->f->c.last_lsn = w->f->sql.flush_lsn = 9000000;
	w->slots[0].restart_lsn++;
	assert_string_equal(after(w, 60000), "b");
}

static void test_follows_sync(void **state)
{
	struct world *w = *state;
	w->f->set.sync_mode = SYNC_PRIORITY;
	FX_SET(w->f->c.sync_leader, "a");
	assert_string_equal(after(w, 0), "");
	FX_SET(w->f->voters[w->f->c.sync_voter_count++], "c");
	assert_string_equal(after(w, 0), "c");
	w->slots[1].active = false;
	assert_string_equal(after(w, 30000), "");
	w->f->set.sync_strict = true;
	assert_string_equal(after(w, 0), "c");
}

static void test_standby_prepares(void **state)
{
	struct world *w = *state;
	fx_as_replica(w->f);
	w->slots[0].active = w->slots[1].active = false;
	assert_string_equal(after(w, 100000), "c");
	fx_as_leader(w->f);
	assert_string_equal(after(w, 100000), "c");
	assert_string_equal(after(w, 30000), "");
}

static void test_own_value(void **state)
{
	struct world *w = *state;
	char name[LIMIT_SLOT_NAME];
	static const struct {
		const char *value, *name;
		enum standby_slots_fault fault;
	} rows[] = { { "", "", STANDBY_SLOTS_GOOD }, { " B , \"c\"", "", STANDBY_SLOTS_GOOD },
		{ "b,A", "a", STANDBY_SLOTS_OWN }, { "b, \"C\"", "C", STANDBY_SLOTS_ABSENT },
		{ "\"open", "open", STANDBY_SLOTS_ABSENT } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		FX_SET(w->f->sql.synchronized_standby_slots, rows[i].value);
		assert_int_equal(standby_slots_check("a", &w->f->sql, name), rows[i].fault);
		assert_string_equal(name, rows[i].name);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_who_is_named, setup, teardown),
		cmocka_unit_test_setup_teardown(test_leaves_after_ttl, setup, teardown),
		cmocka_unit_test_setup_teardown(test_joins_when_caught_up, setup, teardown),
		cmocka_unit_test_setup_teardown(test_follows_sync, setup, teardown),
		cmocka_unit_test_setup_teardown(test_standby_prepares, setup, teardown),
		cmocka_unit_test_setup_teardown(test_own_value, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
