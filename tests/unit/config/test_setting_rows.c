/* For each row with a field: reading, --validate-config, --explain-config and the manual agree on
 * its default and its range. A new row is tested without a change here. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/config/load/setting.h"
#include "common/config/sections/backup.h"
#include "common/config/sections/pooler.h"
#include "common/config/validate/validate.h"
#include "common/config/value.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/oneshot/explain_config.h"

#define EACH_FIELD(row)                                                                            \
	for (const struct schema_row *row = schema_rows; row < schema_rows + schema_row_count;     \
		row++)                                                                             \
		if (row->field.in != SCHEMA_NO_FIELD)

/* A configuration with only that value, which it takes. NULL: without any. */
static json_t *tree_with(const struct schema_row *row, json_t *value)
{
	json_t *tree = json_object(), *map = tree;
	char key[128];
	if (value == NULL)
		return tree;
	for (const char *p = row->path; p != schema_last_key(row->path); p += strlen(key) + 1) {
		assert_true(str_copy_n(key, sizeof(key), p, strcspn(p, ".")));
		map = json_map_at(map, key);
	}
	json_object_set_new(map, schema_last_key(row->path), value);
	return tree;
}

static json_t *explained(const struct schema_row *row, json_t *tree)
{
	struct explanation x = { .local.tree = tree,
		.dynamic = json_path(tree, VALIDATE_DYNAMIC),
		.all_pgregent = true,
		.offers = json_object(),
		.effective = json_object() };
	effective_prepare(&x);
	effective_add_settings(&x);
	json_t *value = row->deletes ? setting_show(row, &x.settings)
				     : json_incref(json_object_get(x.effective, setting_key(row)));
	settings_done(&x.settings);
	json_decref(x.postgresql);
	json_decref(x.offers);
	json_decref(x.effective);
	return value;
}

/* The value in effect when the configuration has `given`, which this takes. NULL: the section is
 * refused, or the setting has no value. */
static json_t *in_effect(const struct schema_row *row, json_t *given)
{
	json_auto_t *tree = tree_with(row, given);
	struct err err = ERR_INIT;
	union {
		struct pooler_settings pooler;
		struct backup_settings backup;
	} section;
	if (row->field.in == SCHEMA_IN_SETTINGS)
		return explained(row, tree);
	memset(&section, 0, sizeof(section));
	if (setting_read_section(row->field.in, tree, &section, &err) == ERR_OK)
		return setting_show(row, &section);
	assert_true(str_starts(err.text, row->path));
	return NULL;
}

/* Takes wanted. */
static void expect(const struct schema_row *row, json_t *given, json_t *wanted)
{
	AUTO_FREE char *text = json_dumps(given, JSON_ENCODE_ANY);
	json_auto_t *got = in_effect(row, given);
	bool same = got == wanted || json_equal(got, wanted);
	json_decref(wanted);
	if (!same)
		fail_msg("%s: %s becomes %s", row->path, text != NULL ? text : "the default",
			got != NULL ? json_dumps(got, JSON_ENCODE_ANY) : "nothing");
}

static bool is_refused_by_validation(const struct schema_row *row, int64_t n)
{
	static const struct validate_options options = { 0 };
	AUTO(buf) errors = BUF_INIT(65536);
	AUTO(buf) warnings = BUF_INIT(65536);
	json_auto_t *tree = tree_with(row, json_integer(n));
	char start[256];
	validate_tree(tree, &options, &errors, &warnings);
	assert_true(str_format(start, sizeof(start), "%s %lld ", row->path, (long long)n));
	return strstr(buf_str(&errors), start) != NULL;
}

static bool is_number(const struct schema_row *row)
{
	return row->type == SCHEMA_INT || row->type == SCHEMA_NUMBER || row->unit != NULL;
}

static void each_field_fits_its_row(void **state)
{
	(void)state;
	EACH_FIELD(row)
	{
		enum schema_c_type c = row->field.c_type;
		bool fits = row->type == SCHEMA_BOOL ? c == SCHEMA_C_BOOL
			    : is_number(row)	     ? c == SCHEMA_C_INT || c == SCHEMA_C_INT64
						     : c == SCHEMA_C_CHARS || c == SCHEMA_C_POINTER;
		/* struct settings outlives the documents from which it was read. */
		if ((!fits && row->hooks.read == NULL) ||
			(c == SCHEMA_C_POINTER && row->field.in == SCHEMA_IN_SETTINGS))
			fail_msg("%s: the field has the wrong type", row->path);
		if (row->field.scale != 1 && row->unit != NULL)
			assert_string_equal(row->unit, row->field.scale == 1000 ? "s" : "MB");
		for (const struct schema_row *other = schema_rows; other < row; other++) {
			if (other->field.in == row->field.in &&
				other->field.offset == row->field.offset)
				fail_msg("%s has the field of %s", row->path, other->path);
		}
	}
}

static void the_default_in_effect_is_the_one_in_the_manual(void **state)
{
	(void)state;
	unsigned checked = 0;
	EACH_FIELD(row)
	{
		const char *manual = schema_default_text(row);
		char first[128];
		int64_t n;
		bool on = false;
		if (manual == NULL)
			manual = row->type == SCHEMA_BOOL ? "off" : "";
		if (manual[0] == '\0' && row->hooks.derive_default != NULL)
			fail_msg("%s: the manual lacks its default", row->path);
		assert_true(str_copy_n(first, sizeof(first), manual, strcspn(manual, ";")));
		if (is_number(row) && schema_parse_number(row, first, &n)) {
			assert_true(schema_in_range(row, n));
			expect(row, NULL, json_integer(n));
		} else if (!is_number(row) && value_parse_bool(first, &on)) {
			expect(row, NULL, json_boolean(on));
		} else {
			assert_true(
				row->default_value == NULL || str_eq(row->default_value, first));
			continue;
		}
		checked++;
	}
	assert_true(checked > 40);
}

static void defaults_follow_from_ttl(void **state)
{
	(void)state;
	static const char *const keys[] = { "last_leader_timeout", "primary_hang_timeout",
		"primary_outage_timeout", "service_check_interval" };
	static const int64_t rows[][5] = { { 8, 8, 5, 20, 5 }, { 31, 31, 15, 31, 10 },
		{ 999, 300, 150, 300, 15 } };
	for (unsigned i = 0; i < ARRAY_LEN(rows) * ARRAY_LEN(keys); i++) {
		const int64_t *wanted = rows[i / ARRAY_LEN(keys)];
		char path[128];
		assert_true(str_format(
			path, sizeof(path), VALIDATE_DYNAMIC ".%s", keys[i % ARRAY_LEN(keys)]));
		json_auto_t *tree =
			tree_with(setting_row(VALIDATE_DYNAMIC ".ttl"), json_integer(wanted[0]));
		json_auto_t *got = explained(setting_row(path), tree);
		assert_int_equal(json_integer_value(got), wanted[1 + i % ARRAY_LEN(keys)]);
	}
}

static void expect_outside(const struct schema_row *row, int64_t n)
{
	if (n == 0 && row->zero_is_off)
		return;
	if (!row->extra && !is_refused_by_validation(row, n))
		fail_msg("%s: --validate-config accepts %lld", row->path, (long long)n);
	expect(row, json_integer(n),
		row->field.in != SCHEMA_IN_SETTINGS	   ? NULL
		: row->out_of_range == SCHEMA_USE_AS_GIVEN ? json_integer(n)
		: row->out_of_range == SCHEMA_USE_NEAREST  ? json_integer(row->min)
							   : in_effect(row, NULL));
}

static void expect_inside(const struct schema_row *row, int64_t n)
{
	if (is_refused_by_validation(row, n))
		fail_msg("%s: --validate-config refuses %lld", row->path, (long long)n);
	expect(row, json_integer(n), json_integer(n));
}

static void reading_and_validating_have_one_range(void **state)
{
	(void)state;
	EACH_FIELD(row)
	{
		if (!is_number(row))
			continue;
		if (row->min != INT64_MIN) {
			expect_inside(row, row->min);
			expect_outside(row, row->min - 1);
		}
		if (row->max != 0) {
			expect_inside(row, row->max);
			expect_outside(row, row->max + 1);
		}
		if (row->zero_is_off)
			expect_inside(row, 0);
		if (row->cap != 0)
			expect(row, json_integer(row->cap + 1), json_integer(row->cap));
	}
}

static void switches_and_units_are_read(void **state)
{
	(void)state;
	EACH_FIELD(row)
	{
		if (row->type == SCHEMA_BOOL) {
			expect(row, json_string("on"), json_true());
			expect(row, json_false(), json_false());
		}
		if (str_eq(row->unit, "s") && schema_in_range(row, 60))
			expect(row, json_string("1min"), json_integer(60));
		if (str_eq(row->unit, "MB") && schema_in_range(row, 1024))
			expect(row, json_string("1GB"), json_integer(1024));
	}
}

static void an_invalid_value_drops_no_logical_slot(void **state)
{
	(void)state;
	const struct schema_row *row =
		setting_row(VALIDATE_DYNAMIC ".postgresql.keep_logical_slots");
	expect(row, json_string("maybe"), json_true());
	expect(row, json_array(), json_true());
	expect(row, json_null(), json_false());
}

/* A default that is no value would end the worker when the setting is first needed. */
static void each_default_is_a_value_of_its_row(void **state)
{
	(void)state;
	for (const struct schema_row *row = schema_rows; row < schema_rows + schema_row_count;
		row++) {
		if (row->default_value != NULL && (is_number(row) || row->type == SCHEMA_BOOL))
			assert_true(schema_in_range(row, setting_default(row->path)));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_field_fits_its_row),
		cmocka_unit_test(the_default_in_effect_is_the_one_in_the_manual),
		cmocka_unit_test(defaults_follow_from_ttl),
		cmocka_unit_test(reading_and_validating_have_one_range),
		cmocka_unit_test(switches_and_units_are_read),
		cmocka_unit_test(an_invalid_value_drops_no_logical_slot),
		cmocka_unit_test(each_default_is_a_value_of_its_row),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
