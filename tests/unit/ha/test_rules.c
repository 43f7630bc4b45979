/* The table of rules: names that can be looked up, texts that are there, promises that exist. That
 * a decision names a rule of the table is the compiler's to see: it takes an enum rule. */
#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/model/ha_plan.h"
#include "common/model/rules.h"
#include "ctl/commands/why/rule_text.h"

/* The identifier says the same as the name: E_M and "E-M". */
static void test_names(void **state)
{
	(void)state;
	static const char *const ids[] = {
#define RULE(id, ...) #id,
#define PART(...)
#define GROUP(...)
#include "common/model/rules.def"
	};
	struct ha_plan plan;
	for (enum rule r = 0; r < RULE_COUNT; r++) {
		const char *name = rule_name(r);
		assert_in_range(strlen(name), 1, sizeof(plan.rule) - 1);
		assert_int_equal(strlen(name), strlen(ids[r]));
		for (size_t i = 0; name[i] != '\0'; i++)
			assert_true(
				name[i] == ids[r][i] || (ids[r][i] == '_' && !isalnum(name[i])));
		const struct rule_text *t = rule_text_of(name);
		assert_non_null(t);
		assert_int_equal(t->kind, RULE_KIND_DECIDES);
	}
}

static void test_texts(void **state)
{
	(void)state;
	unsigned groups = 0, i = 0;
	for (const struct rule_text *t; (t = rule_text_at(i)) != NULL; i++) {
		if (t->kind == RULE_KIND_GROUP) {
			groups++;
			continue;
		}
		/* Found by its name: no other one has it. */
		assert_ptr_equal(rule_text_of(t->name), t);
		size_t len = strlen(t->says);
		if (t->title[0] == '\0' || len < 20 || t->says[len - 1] != '.')
			fail_msg("%s says: %s", t->name, t->says);
		len = strlen(t->act);
		if (len > 0 && t->act[len - 1] != '.' && t->act[len - 1] != '?')
			fail_msg("%s advises: %s", t->name, t->act);
		if (strpbrk(t->title, "|\n") || strpbrk(t->says, "|\n") || strpbrk(t->act, "|\n"))
			fail_msg("%s does not fit into a table", t->name);
	}
	assert_true(groups > 10 && i > RULE_COUNT + groups);
}

static void test_promises(void **state)
{
	(void)state;
	for (unsigned i = 0; rule_text_at(i) != NULL; i++) {
		const struct rule_text *t = rule_text_at(i);
		char keeps[64];
		assert_true(strlen(t->keeps) < sizeof(keeps));
		snprintf(keeps, sizeof(keeps), "%s", t->keeps);
		for (char *rest = keeps, *name; (name = strsep(&rest, " ")) != NULL;) {
			const struct rule_text *promise = rule_text_of(name);
			if (name[0] != '\0' &&
				(promise == NULL || promise->kind != RULE_KIND_PROMISE))
				fail_msg("%s keeps %s, which is no promise", t->name, name);
		}
	}
}

static void test_find(void **state)
{
	(void)state;
	assert_string_equal(rule_text_of("x45")->name, "X45");
	assert_string_equal(rule_text_of("e-m")->name, "E-M");
	assert_int_equal(rule_text_of("S1")->kind, RULE_KIND_PROMISE);
	assert_int_equal(rule_text_of("X13")->kind, RULE_KIND_PART);
	assert_null(rule_text_of("X450"));
	assert_null(rule_text_of(""));
	assert_null(rule_text_of("Timelines"));
}

/* pgregentctl why */
static void test_why(void **state)
{
	(void)state;
	char *text = NULL;
	size_t size = 0;
	FILE *to = open_memstream(&text, &size);
	assert_non_null(to);
	assert_true(why_write(to, "rule=X45"));
	assert_true(why_write(to, "a11"));
	assert_false(why_write(to, "rule="));
	assert_int_equal(fclose(to), 0);
	assert_true(strncmp(text, "X45: ", 5) == 0);
	assert_non_null(strstr(text, "\n  Keeps S12: A cluster is bootstrapped once"));
	assert_non_null(strstr(text, "\nA11: "));
	assert_non_null(strstr(text, "What you can do: Read the log of PostgreSQL"));
	for (const char *p = text; *p != '\0'; p += strcspn(p, "\n") + 1)
		assert_in_range(strcspn(p, "\n"), 1, 80);
	free(text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_names),
		cmocka_unit_test(test_texts),
		cmocka_unit_test(test_promises),
		cmocka_unit_test(test_find),
		cmocka_unit_test(test_why),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
