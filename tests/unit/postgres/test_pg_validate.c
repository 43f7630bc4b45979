/* worker/postgres/pg_validate: PostgreSQL's own settings in --validate-config, without a program to
 * ask. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/postgres/config/validate.h"

static void test_rows(void **state)
{
	(void)state;
	static const struct {
		const char *path, *json, *error, *warning; /* NULL: none */
	} rows[] = {
		{ "postgresql.parameters", "{\"work_mem\": \"1MB\", \"a.b\": 1, \"jit\": \"t\"}",
			NULL, NULL },
		{ "postgresql.parameters", "{\"max_parallel_wokers\": 5}", NULL,
			"5 has no effect: no such setting is known; did you mean "
			"max_parallel_workers?" },
		{ "postgresql.parameters", "{\"shared_buffers\": \"2G\"}", NULL,
			"shared_buffers 2G has no effect: allowed: an integer, without a unit" },
		{ "postgresql.parameters", "{\"max_connections\": 200}", NULL,
			"no effect here: all members share it" },
		{ "bootstrap.dcs.postgresql.parameters", "{\"max_connections\": 200}", NULL, NULL },
		{ "bootstrap.dcs.postgresql.parameters", "{\"wal_keep_size\": \"512Mb\"}", NULL,
			"512Mb has no effect: allowed: an integer of at least 16, without a unit "
			"(in MB)" },
		{ "bootstrap.pg_hba", "\"host all all all md5\"", NULL, NULL },
		{ "bootstrap.pg_hba", "[{\"a\": 1}]", "element 1 is a map", NULL },
		{ "postgresql.pg_ident_primary", "[1]", NULL, "element 1 is a number" },
		{ "bootstrap.initdb", "[{\"wal-segsize\": 64}]", NULL, NULL },
		{ "bootstrap.initdb", "[{\"pgdata\": \"/x\"}]", "pgdata option for initdb", NULL },
		{ "postgresql.recovery_conf", "{\"restore_comand\": \"x\"}", NULL,
			"it is not a recovery setting" },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) out = BUF_INIT(8192);
		AUTO(buf) warnings = BUF_INIT(8192);
		json_auto_t *root =
			json_loads("{\"postgresql\": {\"bin_dir\": \"/nowhere\"}}", 0, NULL);
		json_auto_t *value = json_loads(rows[i].json, JSON_DECODE_ANY, NULL);
		struct validate_options options = { .pg = &pg_validate };
		struct validate v = { .root = root,
			.options = &options,
			.base = "",
			.whole = true,
			.out = &out,
			.warnings = &warnings };
		const struct schema_row *row = schema_find(rows[i].path);
		assert_non_null(row);
		pg_validate.check(&v, row->pg, rows[i].path, value);
		const char *error = rows[i].error != NULL ? rows[i].error : "",
			   *warning = rows[i].warning != NULL ? rows[i].warning : "";
		if (strstr(buf_str(&out), error) == NULL || (error[0] == '\0') != (out.len == 0) ||
			strstr(buf_str(&warnings), warning) == NULL ||
			(warning[0] == '\0') != (warnings.len == 0))
			fail_msg("%s %s: error \"%s\" warning \"%s\"", rows[i].path, rows[i].json,
				buf_str(&out), buf_str(&warnings));
	}
	assert_true(
		pg_validate.is_setting("Work_Mem") && pg_validate.is_setting("restore_command"));
	assert_false(pg_validate.is_setting("a.b"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
