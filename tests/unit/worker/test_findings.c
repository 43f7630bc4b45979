/* What is said about the configuration, and how often. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/config/findings.h"

static char said[1000];

static void on_log(const struct log_record *r)
{
	size_t n = strlen(said);
	snprintf(said + n, sizeof(said) - n, "%s;", r->text);
}

static json_t *doc(const char *text)
{
	AUTO_FREE char *s = strdup(text);
	for (char *p = s; *p != '\0'; p++)
		*p = *p == '\'' ? '"' : *p;
	json_t *out = json_loads(s, 0, NULL);
	assert_non_null(out);
	return out;
}

static void each_line_once_while_it_holds(void **state)
{
	(void)state;
	static const char *const rows[][2] = { { "ab\n", "> ab;" }, { "ab\n", "" },
		{ "a\nab\nabc\n", "> a;> abc;" }, { "abc\n", "" }, { "ab\nabc", "> ab;" },
		{ "", "" }, { "abc\n", "> abc;" } };
	AUTO_FREE char *told = NULL;
	log_set_sink(on_log);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) lines = BUF_INIT(100);
		buf_adds(&lines, rows[i][0]);
		said[0] = '\0';
		findings_tell(&told, &lines, LOG_WARNING, "> ");
		assert_string_equal(said, rows[i][1]);
	}
	log_set_sink(NULL);
}

static void timings_are_told_when_they_change(void **state)
{
	(void)state;
	static const struct {
		const char *doc;
		bool changed;
	} rows[] = { { "{'ttl': 2}", true }, { "{'ttl': 2, 'pause': true}", false },
		{ "{'ttl': 2, 'postgresql': {'parameters': {'work_mem': 5}}}", false },
		{ "{'ttl': 2, 'slots': {'A': 1}}", true }, { "{'slots': {'A': 1}}", true } };
	struct findings f = { 0 };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *d = doc(rows[i].doc);
		assert_int_equal(findings_settings_changed(&f, d), rows[i].changed);
	}
	json_decref(f.document);
}

static void the_own_file_wins(void **state)
{
	(void)state;
	json_auto_t *shared =
		doc("{'postgresql': {'pg_hba': ['a'], 'use_slots': true, 'use_pg_rewind': true, "
		    "'parameters': {'work_mem': '5MB', 'max_connections': 9, 'jit': 'on', "
		    "'seq_page_cost': 5}}}");
	json_auto_t *own = doc(
		"{'postgresql': {'pg_hba': ['b'], 'use_slots': false, 'use_pg_rewind': true, "
		"'parameters': {'Work_Mem': '6MB', 'max_connections': 8, 'seq_page_cost': '5'}}}");
	json_auto_t *odd = doc("{'postgresql': {'parameters': 'x'}}");
	AUTO(buf) out = BUF_INIT(1000);
	findings_overridden(shared, odd, &out);
	findings_overridden(odd, own, &out);
	findings_overridden(shared, own, &out);
	assert_string_equal(buf_str(&out),
		"postgresql.pg_hba has no effect on this member: its own file has another value\n"
		"postgresql.parameters.work_mem has no effect on this member: its own file has "
		"another value\n");
}

static void what_a_reload_does_not_do(void **state)
{
	(void)state;
	json_auto_t *first =
		doc("{'name': 'a', 'scope': 's', 'namespace': 'n', 'tags': {'name': 1}, "
		    "'postgresql': {'data_dir': '/a', 'use_pg_rewind': true}}");
	json_auto_t *now = doc("{'name': 'b', 'scope': 's', 'tags': {'name': 2}, 'postgresql': "
			       "{'data_dir': '/b'}}");
	AUTO(buf) out = BUF_INIT(1000);
	findings_for_restart(first, first, &out);
	findings_for_restart(first, now, &out);
	assert_string_equal(buf_str(&out),
		"name has changed: that needs a restart of the agent\n"
		"namespace has changed: that needs a restart of the agent\n"
		"postgresql.data_dir has changed: that needs a restart of the agent\n");
}

static void rules_for_one_role_alone(void **state)
{
	(void)state;
	json_auto_t *whole =
		doc("{'pg_hba_replica': ['a'], 'pg_hba': ['b'], 'pg_ident_primary': 'c', "
		    "'pg_ident_replica': 'd'}");
	json_auto_t *half = doc("{'pg_hba_replica': ['a'], 'pg_hba': [], 'pg_ident_primary': 'c'}");
	AUTO(buf) out = BUF_INIT(1000);
	findings_one_role(NULL, &out);
	findings_one_role(whole, &out);
	findings_one_role(half, &out);
	assert_string_equal(buf_str(&out),
		"postgresql.pg_hba_replica is set for one role only: a primary keeps its existing "
		"pg_hba.conf, which may be that of a replica; set pg_hba_primary or pg_hba, "
		"too\npostgresql.pg_ident_primary is set for one role only: a replica keeps "
		"its existing pg_ident.conf, which may be that of a primary; set pg_ident_replica "
		"or pg_ident, "
		"too\n");
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(each_line_once_while_it_holds),
		cmocka_unit_test(timings_are_told_when_they_change),
		cmocka_unit_test(the_own_file_wins), cmocka_unit_test(rules_for_one_role_alone),
		cmocka_unit_test(what_a_reload_does_not_do) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
