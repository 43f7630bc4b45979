/* ctl: command line, table, diff. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "ctl/terminal/args.h"
#include "ctl/shared/causes.h"
#include "ctl/terminal/diff.h"
#include "ctl/terminal/table.h"

static const struct opt opts[] = { { 'e', "extended", NULL, false, NULL, "" },
	{ 't', "timestamp", NULL, false, NULL, "" }, { 'f', "format", NULL, true, "json|tsv", "" },
	{ 0, "leader", "primary", true, NULL, "" }, { 0, NULL, NULL, false, NULL, NULL } };

static enum err_code parse(struct args *a, struct err *err, int n, const char *const *argv)
{
	return args_read(a, opts, false, n, (char *const *)argv, err);
}

static void test_args(void **state)
{
	(void)state;
	static struct args a;
	struct err err = ERR_INIT;
	const char *mixed[] = { "x", "-et", "--primary=n1", "y", "-fjson", "--", "-z" };
	assert_int_equal(parse(&a, &err, 7, mixed), ERR_OK);
	assert_true(args_has(&a, "extended") && args_has(&a, "timestamp"));
	assert_string_equal(args_value(&a, "leader"), "n1");
	assert_string_equal(args_value(&a, "format"), "json");
	assert_int_equal(a.word_count, 3);
	assert_string_equal(a.words[2], "-z");
	const char *short_name[] = { "--form", "json" };
	assert_int_equal(parse(&a, &err, 2, short_name), ERR_INVAL);
	const char *choice[] = { "-f", "xml" };
	assert_int_equal(parse(&a, &err, 2, choice), ERR_INVAL);
	const char *missing[] = { "--leader" };
	assert_int_equal(parse(&a, &err, 1, missing), ERR_INVAL);
}

static void test_table(void **state)
{
	(void)state;
	static const struct table_column columns[] = { { "Cluster", NULL, false },
		{ "Member", "Member", false }, { "TL", "TL", true }, { "Tags", "Tags", false } };
	json_t *rows = json_pack(
		"[[s,s,i,s],[s,s,s,{s:b}]]", "c", "n\xc3\xa9", 5, "", "c", "b", "", "nosync", 1);
	struct table t = { columns, 4, rows, " Cluster: c ", true };
	struct buf out = BUF_INIT(10000);
	assert_true(table_write(&t, TABLE_PRETTY, &out));
	assert_string_equal(buf_str(&out), "+ Cluster: c -+--------------+\n"
					   "| Member | TL | Tags         |\n"
					   "+--------+----+--------------+\n"
					   "| n\xc3\xa9     |  5 |              |\n"
					   "| b      |    | nosync: true |\n"
					   "+--------+----+--------------+\n");
	buf_reset(&out);
	assert_true(table_write(&t, TABLE_JSON, &out));
	assert_string_equal(buf_str(&out),
		"[{\"Cluster\": \"c\", \"Member\": \"n\\u00e9\", \"TL\": 5}, "
		"{\"Cluster\": \"c\", \"Member\": \"b\", \"Tags\": {\"nosync\": true}}]\n");
	buf_reset(&out);
	assert_true(table_write(&t, TABLE_TSV, &out));
	assert_string_equal(buf_str(&out),
		"Cluster\tMember\tTL\tTags\nc\tn\xc3\xa9\t5\t\nc\tb\t\t{nosync: true}\n");
	buf_done(&out);
	json_decref(rows);
}

static void test_json_as_python(void **state)
{
	(void)state;
	/* The text of an escape that somebody wrote is no escape: its letters stay. */
	json_t *v = json_string("\x7f\xc3\x89\\u00C9");
	char *text = json_python(v);
	assert_string_equal(text, "\"\\u007f\\u00c9\\\\u00C9\"");
	AUTO_FREE char *compact = json_compact(v);
	assert_string_equal(compact, text);
	free(text);
	json_decref(v);
	v = json_pack("[f,f,f]", 1.1, 0.3, 4.0);
	text = json_python(v);
	assert_string_equal(text, "[1.1, 0.3, 4.0]");
	free(text);
	json_decref(v);
	v = json_real(0.1 + 0.2); /* not to be had with fewer digits */
	text = json_python(v);
	assert_string_equal(text, "0.30000000000000004");
	free(text);
	json_decref(v);
	/* As json.dumps of Python writes them, separators included. */
	static const struct {
		const char *json, *python, *compact;
	} rows[] = {
		{ "{\"a\":[1,-2,[],{}],\"b\":{\"c\":null},\"d\":[true,false]}",
			"{\"a\": [1, -2, [], {}], \"b\": {\"c\": null}, \"d\": [true, false]}",
			"{\"a\":[1,-2,[],{}],\"b\":{\"c\":null},\"d\":[true,false]}" },
		{ "\"\\\"\\\\\\/\\b\\f\\n\\r\\t\\u0001\\u001F\\u0000.\"",
			"\"\\\"\\\\/\\b\\f\\n\\r\\t\\u0001\\u001f\\u0000.\"", NULL },
		{ "\"\xc3\xa9 \xe2\x82\xac \xf0\x9f\x98\x80\"",
			"\"\\u00e9 \\u20ac \\ud83d\\ude00\"", NULL },
		{ "{\"\xc3\xa9\":1e100}", "{\"\\u00e9\": 1e+100}", "{\"\\u00e9\":1e+100}" },
		{ "9223372036854775807", "9223372036854775807", NULL },
		{ "0.00001", "1e-05", NULL },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		v = json_read(rows[i].json, strlen(rows[i].json), NULL);
		assert_non_null(v);
		AUTO_FREE char *python = json_python(v), *dense = json_compact(v);
		assert_string_equal(python, rows[i].python);
		assert_string_equal(
			dense, rows[i].compact != NULL ? rows[i].compact : rows[i].python);
		json_decref(v);
	}
	assert_null(json_python(NULL));
}

/* What edit-config writes for the editor must read back as the same value, with our reader and with
 * others (YAML 1.1): numbers keep their point, and text that looks like a date or a number keeps
 * its quotes. */
static void test_yaml_values(void **state)
{
	(void)state;
	static const struct {
		const char *json, *yaml;
	} rows[] = { { "100.0", "100.0" }, { "1e-7", "1.0e-07" }, { "1e100", "1.0e+100" },
		{ "1e16", "1.0e+16" }, { "123456789000000.0", "123456789000000.0" },
		{ "1.5", "1.5" }, { "0.0001", "0.0001" }, { "0.00001", "1.0e-05" },
		{ "-20.0", "-20.0" }, { "12.25e20", "1.225e+21" },
		{ "\"2030-01-01T00:00:00+00:00\"", "'2030-01-01T00:00:00+00:00'" },
		{ "\"2030-01-01\"", "'2030-01-01'" }, { "\"2030-01\"", "2030-01" },
		{ "\"2030-01-01x\"", "2030-01-01x" }, { "\"2030\"", "'2030'" }, { "\"=\"", "'='" },
		{ "\"<<\"", "'<<'" }, { "\".inf\"", "'.inf'" }, { "\".NaN\"", "'.NaN'" },
		{ "\"1e5\"", "1e5" }, { "\"off\"", "'off'" } };
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		struct err err = ERR_INIT;
		struct buf out = BUF_INIT(1000), want = BUF_INIT(1000);
		char text[100];
		snprintf(text, sizeof(text), "{\"k\": %s}", rows[i].json);
		json_t *v = json_read(text, strlen(text), NULL);
		assert_true(yaml_write(v, &out));
		buf_addf(&want, "k: %s\n", rows[i].yaml);
		assert_string_equal(buf_str(&out), buf_str(&want));
		json_t *back = yaml_read(buf_str(&out), out.len, &err);
		assert_true(json_equal(v, back));
		json_decref(v);
		json_decref(back);
		buf_done(&out);
		buf_done(&want);
	}
}

static void test_diff(void **state)
{
	(void)state;
	struct buf out = BUF_INIT(10000);
	assert_true(diff_write("a\nb\nc\nd\ne\nttl: 30\n", "a\nb\nc\nd\ne\nttl: 20\nx: 1\n", &out));
	assert_string_equal(buf_str(&out),
		"--- \n+++ \n@@ -3,4 +3,5 @@\n c\n d\n e\n-ttl: 30\n+ttl: 20\n+x: 1\n");
	buf_reset(&out);
	assert_true(diff_write("", "a\n", &out));
	assert_string_equal(buf_str(&out), "--- \n+++ \n@@ -0,0 +1 @@\n+a\n");
	buf_reset(&out);
	assert_true(diff_write("1\n2\n3\n4\n5\n6\n7\n8\n9\n", "0\n2\n3\n4\n5\n6\n7\n8\n0\n", &out));
	assert_string_equal(buf_str(&out),
		"--- \n+++ \n@@ -1,4 +1,4 @@\n-1\n+0\n 2\n 3\n 4\n@@ -6,4 +6,4 @@\n 6\n 7\n 8\n"
		"-9\n+0\n");
	/* Too many differing lines to compare each with each. */
	AUTO(buf) before = BUF_INIT(1 << 20), after = BUF_INIT(1 << 20), large = BUF_INIT(1 << 20);
	for (int i = 0; i < 5000; i++) {
		buf_addf(&before, "a%d\n", i);
		buf_addf(&after, "b%d\n", i);
	}
	assert_true(diff_write(buf_str(&before), buf_str(&after), &large));
	assert_non_null(strstr(buf_str(&large), "@@ -1,5000 +1,5000 @@\n-a0\n"));
	assert_non_null(strstr(buf_str(&large), "\n-a4999\n+b0\n"));
	buf_done(&out);
}

static void test_causes(void **state)
{
	(void)state;
	static const char *const rows[][4] = { { "a", "n0", "down", "Start n0, not n01." },
		{ "b", "n0", "pending", "Restart." }, { "a", "n1", "down", "Start n1, not n01." },
		{ "a", "n2", "gone", "Start n2, not n01." },
		{ "a", "n3", "down", "Another cure for n3." }, { "b", "n1", "pending", "Restart." },
		{ "b", NULL, "of the cluster", "Restart." }, { "c", "n0", "lost", "Check n0." },
		{ "c", "n1", "lost", "Check n0." } };
	json_auto_t *conditions = json_array();
	AUTO(buf) text = BUF_INIT(4096);
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
		json_array_append_new(conditions,
			json_pack("{s:s,s:s,s:s*,s:s,s:s,s:o}", "name", rows[i][0], "level",
				"warning", "member", rows[i][1], "message", rows[i][2], "hint",
				rows[i][3], "since",
				json_sprintf("2031-01-01T00:00:%02u.000000+00:00", 30 - i)));
	json_auto_t *causes = causes_of(conditions);
	for (size_t i = 0; i < json_array_size(causes); i++) {
		const json_t *cause = json_array_get(causes, i),
			     *lines = json_object_get(cause, "lines");
		for (size_t k = 0; k < json_array_size(lines); k++)
			buf_addf(&text, "%s|", json_string_value(json_array_get(lines, k)));
		buf_addf(&text, "%s\n", json_path_str(cause, "hint"));
	}
	assert_string_equal(buf_str(&text), "n0, n1: down|n2: gone|Start MEMBER, not n01.\n"
					    "n0, n1: pending|Restart.\n"
					    "n3: down|Another cure for n3.\n"
					    "of the cluster|Restart.\n"
					    "n0, n1: lost|Check n0.\n");
	assert_string_equal(json_path_str(json_array_get(causes, 0), "earliest.member"), "n2");
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_json_as_python),
		cmocka_unit_test(test_args), cmocka_unit_test(test_table),
		cmocka_unit_test(test_diff), cmocka_unit_test(test_causes),
		cmocka_unit_test(test_yaml_values) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
