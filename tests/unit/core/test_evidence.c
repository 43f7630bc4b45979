/* The gate for steps that cannot be undone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/model/evidence.h"

#define NOW_MS 1000000

static struct evidence all_but(enum evidence_kind lacking)
{
	struct evidence e = { 0 };
	for (enum evidence_kind kind = 0; kind < EVIDENCE_COUNT; kind++) {
		if (kind != lacking)
			evidence_add(&e, kind, NOW_MS - EVIDENCE_MAX_AGE_MS, "seen");
	}
	return e;
}

static void test_each_step_needs_all_of_its_evidence(void **state)
{
	(void)state;
	for (enum irreversible_step step = 0; step < IRREVERSIBLE_COUNT; step++) {
		struct evidence none = { 0 }, all = all_but(EVIDENCE_COUNT);
		struct err err = ERR_INIT;
		assert_false(evidence_permits(&none, step, 0, &err));
		assert_true(evidence_permits(&all, step, NOW_MS, &err));
		for (enum evidence_kind kind = 0; kind < EVIDENCE_COUNT; kind++) {
			if (!evidence_is_needed(step, kind))
				continue;
			struct evidence e = all_but(kind);
			assert_false(evidence_permits(&e, step, NOW_MS, &err));
			assert_non_null(strstr(err.text, "is missing"));
			evidence_add(&e, kind, NOW_MS - EVIDENCE_MAX_AGE_MS - 1, "seen long ago");
			assert_false(evidence_permits(&e, step, NOW_MS, &err));
			assert_non_null(strstr(err.text, "is too old"));
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_step_needs_all_of_its_evidence),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
