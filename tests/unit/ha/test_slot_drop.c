/* worker/ha/slots/slot_drop: each piece of evidence that is missing, against each kind of drop. */
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/slots/slot_drop.h"

#define NOW_MS 1000000

struct world {
	struct pg_sql sql;
	struct cluster c;
	struct settings set;
	struct slot_evidence e;
};

static void make_complete(struct world *w)
{
	*w = (struct world){
		.sql = { .valid = true,
			.slots_valid = true,
			.asked_at_ms = NOW_MS - SLOTS_FRESH_MS },
		.c = { .config_valid = true, .status_present = true, .read_at_ms = 1 },
		.set = { .from_dcs = true, .loop_wait_ms = 1000, .retry_timeout_ms = 2000 },
		.e = { &w->sql, &w->c, &w->set, NOW_MS, .dcs_responds = true, .dcs_watched = true },
	};
}

/* A letter for each kind of drop that may go ahead, in the order of enum slot_drop. */
static void expect_allowed(struct world *w, const char *want)
{
	static const char letters[SLOT_DROP_COUNT + 1] = "URIXDBF";
	char got[SLOT_DROP_COUNT + 1] = "";
	for (unsigned i = 0, n = 0; i < SLOT_DROP_COUNT; i++) {
		if (slot_drop_lacks((enum slot_drop)i, &w->e) == NULL)
			got[n++] = letters[i];
	}
	assert_string_equal(got, want);
	make_complete(w);
}

#define WITH(change, want) (change, expect_allowed(&w, want))

static void test_missing_evidence(void **state)
{
	static struct world w;
	(void)state;
	make_complete(&w);
	expect_allowed(&w, "URIXDBF");
	WITH(w.sql.valid = false, "");
	WITH(w.sql.slots_valid = false, "");
	WITH(w.sql.asked_at_ms--, "");
	WITH(w.sql.slots_omitted = 1, "RIXDF");
	WITH(w.e.dcs_responds = false, "ID");
	WITH(w.e.dcs_watched = false, "ID");
	WITH((w.e.dcs_watched = false, w.c.read_at_ms = NOW_MS - 3000), "URIXDBF");
	WITH(w.c.config_valid = false, "DF");
	WITH(w.set.from_dcs = false, "DF");
	WITH(w.set.keep_slots = true, "IXDBF");
	WITH(w.set.permanent_omitted = 1, "IXDBF");
	WITH(w.c.members_omitted = 1, "RIDBF");
	WITH(w.c.status_present = false, "RIXDBF");
	WITH(w.c.status_unreadable = true, "RIXDBF");
	WITH(w.c.retain_count = LIMIT_RETAINED_SLOTS, "RIXDBF");
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_missing_evidence) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
