/* No setting without a description, and no setting in two rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/config/schema.h"
#include "common/core/str.h"
#include "common/dcs/dcs.h"
#include "common/model/stores.h"

/* What this version does not have is checked, not described. */
static bool is_absent(const char *section)
{
	for (unsigned i = 0; i < store_name_count; i++) {
		if (strcmp(store_names[i].name, section) == 0)
			return dcs_backend(section) == NULL;
	}
	return false;
}

static bool is_described(const struct schema_row *row)
{
	char section[64];
	if (str_copy_n(section, sizeof(section), row->path, strcspn(row->path, ".")) &&
		is_absent(section))
		return false;
	bool list = strcmp(row->path, "bootstrap.dcs.ignore_slots") == 0;
	return !row->old && row->type != SCHEMA_SECTION && !list;
}

static void each_setting_is_described(void **state)
{
	(void)state;
	for (unsigned i = 0; i < schema_row_count; i++) {
		if ((schema_rows[i].type == SCHEMA_ANY || schema_rows[i].type == SCHEMA_CHECK) &&
			schema_rows[i].check == NULL && !schema_rows[i].extra)
			fail_msg("%s has no check, which --validate-config calls",
				schema_rows[i].path);
		if (is_described(&schema_rows[i]) && schema_about(schema_rows[i].path) == NULL)
			fail_msg("common/config/schema.c says nothing of %s", schema_rows[i].path);
	}
}

static void each_setting_has_one_row(void **state)
{
	(void)state;
	for (unsigned i = 0; i < schema_row_count; i++) {
		for (unsigned k = 0; k < i; k++)
			assert_string_not_equal(schema_rows[i].path, schema_rows[k].path);
	}
}

static void one_description_serves_all_places(void **state)
{
	(void)state;
	const struct about *a = schema_about("postgresql.pg_hba_primary");
	assert_non_null(a);
	assert_ptr_equal(schema_about("bootstrap.dcs.postgresql.pg_hba_standby_leader"), a);
	assert_ptr_equal(schema_about("etcd.hosts"), schema_about("etcd3.hosts"));
	assert_ptr_equal(schema_about("postgresql.authentication.rewind.password"),
		schema_about("postgresql.authentication.superuser.password"));
	assert_null(schema_about("postgresql.no_such_thing"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_setting_is_described),
		cmocka_unit_test(each_setting_has_one_row),
		cmocka_unit_test(one_description_serves_all_places),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
