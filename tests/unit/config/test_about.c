/* No setting without a description, no description without a setting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/config/about.h"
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
	return strcmp(section, "citus") == 0;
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
		if (is_described(&schema_rows[i]) && about_find(schema_rows[i].path) == NULL)
			fail_msg("common/config/about.c says nothing of %s", schema_rows[i].path);
	}
}

static void each_description_has_a_setting(void **state)
{
	(void)state;
	for (unsigned i = 0; i < about_row_count; i++) {
		if (schema_find(about_rows[i].path) == NULL)
			fail_msg("%s is no setting of schema.c", about_rows[i].path);
		for (unsigned k = 0; k < i; k++)
			assert_string_not_equal(about_rows[i].path, about_rows[k].path);
	}
}

static void one_description_serves_all_places(void **state)
{
	(void)state;
	const struct about *a = about_find("postgresql.pg_hba_primary");
	assert_non_null(a);
	assert_ptr_equal(about_find("bootstrap.dcs.postgresql.pg_hba_standby_leader"), a);
	assert_ptr_equal(about_find("etcd.hosts"), about_find("etcd3.hosts"));
	assert_ptr_equal(about_find("postgresql.authentication.rewind.password"),
		about_find("postgresql.authentication.superuser.password"));
	assert_null(about_find("postgresql.no_such_thing"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_setting_is_described),
		cmocka_unit_test(each_description_has_a_setting),
		cmocka_unit_test(one_description_serves_all_places),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
