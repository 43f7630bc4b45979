/* common/model/archive_branch: the timeline and the stanza from which a new cluster is made. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/model/archive_branch.h"

#define AFTER(segment) (((uint64_t)(segment) + 1) << 24)
/* These leave timeline 1 in segment 5, and timeline 2 in segment 9. */
#define FROM_1	  "1\t0/5000100\tno recovery target specified\n"
#define FROM_2	  FROM_1 "\n2\t0/9000100\tno recovery target specified\n"
#define LATER_1	  "1\t0/8000100\tno recovery target specified\n"
#define DEMOTED_1 "1\t0/50000A0\tno recovery target specified\n"
#define AT_END_1  "1\t0/6000000\tno recovery target specified\n"

static void test_choice_of_timeline(void **state)
{
	(void)state;
	static const struct {
		const char *what;
		struct branch list[3];
		int64_t seen;
		const char *choices; /* one number: the last is certain */
	} rows[] = {
		{ "no later timeline", { { 1, "", AFTER(7), 0 } }, 1, "1" },
		{ "a failover", { { 1, "", AFTER(4), 0 }, { 2, FROM_1, AFTER(6), 0 } }, 1, "2" },
		{ "a failover at the end of a segment",
			{ { 1, "", AFTER(5), 0 }, { 2, AT_END_1, AFTER(6), 0 } }, 0, "2" },
		{ "two failovers",
			{ { 1, "", AFTER(4), 0 }, { 2, FROM_1, AFTER(8), 0 },
				{ 3, FROM_2, AFTER(9), 0 } },
			0, "3" },
		{ "a leader that archived nothing",
			{ { 2, FROM_1, 0, 0 }, { 3, FROM_2, AFTER(9), 0 } }, 2, "3" },
		{ "the leader wrote on", { { 1, "", AFTER(7), 0 }, { 2, FROM_1, AFTER(6), 0 } }, 0,
			"1 2" },
		{ "the leader wrote on in the same segment",
			{ { 1, "", AFTER(5), 0 }, { 2, FROM_1, AFTER(5), 0 } }, 0, "1 2" },
		{ "an idle leader has seen the other",
			{ { 1, "", AFTER(4), 0 }, { 2, FROM_1, AFTER(6), 0 } }, 2, "1 2" },
		{ "a failover beside a foreign timeline",
			{ { 1, "", AFTER(7), 0 }, { 2, FROM_1, AFTER(6), 0 },
				{ 3, LATER_1, AFTER(8), 0 } },
			0, "2 3" },
		{ "a sibling of the leader's timeline",
			{ { 2, FROM_1, 0, 0 }, { 3, LATER_1, AFTER(8), 0 } }, 0, "2 3" },
		{ "a child of another timeline with the leader's ID",
			{ { 2, LATER_1, AFTER(8), 0 }, { 3, FROM_2, AFTER(9), 0 } }, 0, "2 3" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) choices = BUF_INIT(64);
		size_t count = 0;
		while (count < 3 && rows[i].list[count].timeline != 0)
			count++;
		for (size_t k = 0; k < count; k++) {
			if (branch_is_choice(rows[i].list, count, k, rows[i].seen))
				buf_addf(&choices, "%s%d", choices.len > 0 ? " " : "",
					(int)rows[i].list[k].timeline);
		}
		bool certain = branch_last_is_certain(rows[i].list, count, rows[i].seen);
		if (!str_eq(buf_str(&choices), rows[i].choices) || certain != (choices.len == 1))
			fail_msg("%s: choices %s, certain %d", rows[i].what, buf_str(&choices),
				certain);
	}
}

static void test_other_stanza(void **state)
{
	(void)state;
	static const struct {
		const char *what;
		struct branch chosen, other;
		enum branch_relation relation;
	} rows[] = {
		{ "the other site was promoted", { 1, "", AFTER(4), 0 },
			{ 12, FROM_1, AFTER(5), 0 }, BRANCH_CONTINUES },
		{ "the demotion has archived its checkpoint", { 2, DEMOTED_1, AFTER(6), 0 },
			{ 1, "", AFTER(5), AFTER(4) }, BRANCH_NOTHING_NEW },
		{ "a stopped site was started again", { 2, DEMOTED_1, AFTER(6), 0 },
			{ 1, "", AFTER(5), 0 }, BRANCH_DIVERGES },
		{ "the demoted site had written on", { 2, FROM_1, AFTER(6), 0 },
			{ 1, "", AFTER(5), AFTER(4) }, BRANCH_DIVERGES },
		{ "this site was promoted", { 12, FROM_1, AFTER(5), 0 }, { 1, "", AFTER(4), 0 },
			BRANCH_NOTHING_NEW },
		{ "the roles were exchanged back", { 3, FROM_2, AFTER(9), 0 },
			{ 2, FROM_1, AFTER(8), 0 }, BRANCH_NOTHING_NEW },
		{ "the other site lagged at its promotion", { 1, "", AFTER(7), 0 },
			{ 12, FROM_1, AFTER(5), 0 }, BRANCH_DIVERGES },
		{ "the lost site wrote on", { 12, FROM_1, AFTER(5), 0 }, { 1, "", AFTER(7), 0 },
			BRANCH_DIVERGES },
		{ "a new stanza on the same timeline", { 1, "", AFTER(4), 0 },
			{ 1, "", AFTER(9), 0 }, BRANCH_CONTINUES },
		{ "the stanza before it", { 1, "", AFTER(9), 0 }, { 1, "", AFTER(4), 0 },
			BRANCH_NOTHING_NEW },
		{ "the same ID with another history", { 2, LATER_1, AFTER(9), 0 },
			{ 2, FROM_1, AFTER(6), 0 }, BRANCH_DIVERGES },
		{ "a stanza without WAL", { 1, "", AFTER(4), 0 }, { 12, FROM_1, 0, 0 },
			BRANCH_NOTHING_NEW },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		if (branch_compare(&rows[i].chosen, &rows[i].other) != rows[i].relation)
			fail_msg("%s", rows[i].what);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_choice_of_timeline),
		cmocka_unit_test(test_other_stanza),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
