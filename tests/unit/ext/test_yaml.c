/* common/ext/yaml: values as PyYAML has them, and errors that name line, column and cause. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"

/* Each as PyYAML 6.0 reads it. */
static void test_values(void **state)
{
	(void)state;
	static const char *const rows[][2] = {
		{ "-.5", "\"-.5\"" },
		{ ".5", "0.5" },
		{ "1:30.5", "90.5" },
		{ "-1:30", "-90" },
		{ "1:2:3:4:5:6:7:8:9:10:11:12", "\"1:2:3:4:5:6:7:8:9:10:11:12\"" },
		{ "1:60", "\"1:60\"" },
		{ "1e3", "\"1e3\"" },
		{ "1.e+3", "1000.0" },
		{ "1_0.5", "10.5" },
		{ "!!int \"5\"", "5" },
		{ "!!int \"0x1F\"", "31" },
		{ "!!float \"1\"", "1.0" },
		{ "!!bool \"yes\"", "true" },
		{ "!!null x", "null" },
		{ "!!str 5", "\"5\"" },
		{ "2026-01-01 10:00:00", "\"2026-01-01 10:00:00\"" },
		{ "{<<: {a: 1, b: 1}, <<: {a: 2}}", "{\"b\": 1, \"a\": 2}" },
		{ "{<<: [{a: 1}, {a: 2, b: 2}], c: 3}", "{\"c\": 3, \"a\": 1, \"b\": 2}" },
		{ "{a: &x {b: 1}, c: *x, d: {<<: *x, b: 2}}",
			"{\"a\": {\"b\": 1}, \"c\": {\"b\": 1}, \"d\": {\"b\": 2}}" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		json_auto_t *v = yaml_read(rows[i][0], strlen(rows[i][0]), &err);
		json_auto_t *want = json_loads(rows[i][1], JSON_DECODE_ANY, NULL);
		if (v == NULL)
			fail_msg("%s: %s", rows[i][0], err.text);
		if (!json_equal(v, want))
			fail_msg("%s: %s", rows[i][0], json_dumps(v, JSON_ENCODE_ANY));
	}
}

/* The place is that of the fault, not where the parser gave up. */
static void test_errors(void **state)
{
	(void)state;
	static const struct {
		const char *text, *place, *cause;
	} rows[] = {
		{ "a: 1\nb: 2\n\n# caf\xe9\n", "line 4, column 6", "save the file as UTF-8" },
		{ "a: 1\nb: \x1b[0m\n", "line 2, column 4", "control character (U+001B)" },
		{ "a: 1\n\xef\xbb\xbf"
		  "b: 2\n",
			"line 2, column 1", "byte-order mark" },
		{ "a: 1\nb:\n  c:\xc2\xa0INFO\n", "line 3, column 5", "no-break space" },
		{ "a: 1\nb:\n\xc2\xa0\xc2\xa0"
		  "c: INFO\n",
			"line 3, column 1", "no-break space" },
		{ "a:\n\tb: 1\n", "line 2, column 1", "a tab" },
		{ "a:\n  b: 1\n\tc: 1\n", "line 3, column 1", "a tab" },
		{ "a:\n  b: 1\n  \tc: 1\n", "line 3, column 3", "a tab" },
		{ "a: 1\nlisten: *:5432\n", "line 2, column 9", "begins with * needs quotes" },
		{ "password: *abc\n", "line 1, column 11", "begins with * needs quotes" },
		{ "a: 1\npassword: @x\n", "line 2, column 11", "begins with @ needs quotes" },
		{ "a: 1\nprefix: %m\n", "line 2, column 9", "begins with % needs quotes" },
		{ "a: `x`\n", "line 1, column 4", "begins with ` needs quotes" },
		{ "a: &&x\n", "line 1, column 4", "begins with & needs quotes" },
		{ "a: !x\n", "line 1, column 4", "begins with ! needs quotes" },
		{ "a: !x [b]\n", "line 1, column 4", "begins with ! needs quotes" },
		{ "a: !!int x\n", "line 1, column 4", "does not fit the value" },
		{ "a: |abc\n", "line 1, column 4", "begins with | needs quotes" },
		{ "a: ,x\n", "line 1, column 4", "begins with , needs quotes" },
		{ "a: {{ x }}\n", "line 1, column 5", "template" },
		{ "a: [abc\nb: 1\n", "line 1, column 4", "bracket that opens here" },
		{ "a: 1\nb: [\n", "line 3, column 1", "bracket above" },
		{ "a: [x]y\n", "line 1, column 7", "text after the closing bracket" },
		{ "a: 1\nmsg: hello there: x\n", "line 2, column 17", "the value holds \": \"" },
		{ "a:\n  listen:10.0.0.1:5432\n  c: 1\n", "line 2, column 9",
			"no space after the colon" },
		{ "a:1\nb: 2\n", "line 1, column 2", "no space after the colon" },
		{ "a: 1\nlisten 1.2.3.4\nb: 2\n", "line 2, column 1", "no colon" },
		{ "a:\n  listen 1.2.3.4\n  b: 2\n", "line 2, column 3", "no colon" },
		{ "a:\n  b: 1\n  listen:h:1\nc: 2\n", "line 3, column 9",
			"no space after the colon" },
		{ "a:\n  b: 1\n  listen h:1\nc: 2\n", "line 3, column 3", "no colon" },
		{ "a:\n  listen h:1\n  b: 2\n", "line 2, column 3", "no colon" },
		{ "a = 1\nb: 2\n", "line 1, column 1", "no colon" },
		{ "a: 1\nb: \"abc\nc: 1\n", "line 2, column 4", "not closed" },
		{ "a: \"abc\nb: \"x\"\nc: 1\n", "line 1, column 4", "not closed" },
		{ "a: 'it's'\nb: 1\n", "line 1, column 8", "text after the closing quote" },
		{ "a: \"C:\\data\"\n", "line 1, column 7", "a backslash" },
		{ "a:\n  b: 1\n    c: 2\n", "line 3, column 5", "wrong indentation" },
		{ "a:\n  b: 1\n c: 2\n", "line 3, column 2", "wrong indentation" },
		{ "a:\n    b: 1\n  c: 2\nd: 1\n", "line 3, column 3", "wrong indentation" },
		{ " a: 1\nb: 2\n", "line 2, column 1", "wrong indentation" },
		{ "a:\n- x\n b: 1\n", "line 3, column 2", "wrong indentation" },
		{ "a:\n  - x\n  y: 1\n", "line 3, column 3", "among the items of a list" },
		{ "a:\n  x: 1\n  - y\n", "line 3, column 3", "an item of a list among keys" },
		{ "a: - x\n", "line 1, column 4", "a list begins on the line below" },
		{ "```yaml\na: 1\n```\n", "line 1, column 1", "code fence" },
		{ "<<<<<<< HEAD\na: 1\n", "line 1, column 1", "merge conflict" },
		{ "a: 1\n---\nb: 1\n", "line 2, column 1", "second document" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		json_auto_t *v = yaml_read(rows[i].text, strlen(rows[i].text), &err);
		if (v != NULL || strstr(err.text, rows[i].place) == NULL ||
			strstr(err.text, rows[i].cause) == NULL)
			fail_msg("%s: %s", rows[i].text, v != NULL ? "no error" : err.text);
	}
}

/* One text in the encodings and with the line ends that editors write. */
static void test_encodings(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		size_t len;
	} rows[] = {
#define TEXT(s) { s, sizeof(s) - 1 }
		TEXT("a: \xc3\xa9\nb: 1\n"),
		TEXT("\xef\xbb\xbf"
		     "a: \xc3\xa9\r\nb: 1\r\n"),
		TEXT("a: \xc3\xa9\rb: 1\r"),
		TEXT("\xff\xfe"
		     "a\0:\0 \0\xe9\0\n\0b\0:\0 \0001\0"),
		TEXT("\xfe\xff\0a\0:\0 \0\xe9\0\n\0b\0:\0 \0001"),
		TEXT("a\0:\0 \0\xe9\0\n\0b\0:\0 \0001\0"),
	};
	json_auto_t *want = json_pack("{s:s,s:i}", "a", "\xc3\xa9", "b", 1);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		json_auto_t *v = yaml_read(rows[i].text, rows[i].len, &err);
		if (v == NULL || !json_equal(v, want))
			fail_msg("row %u: %s", i, v != NULL ? "other values" : err.text);
	}
}

static json_int_t line_of(const json_t *lines, const char *path)
{
	return json_integer_value(json_object_get(lines, path));
}

static void test_lines_and_notes(void **state)
{
	(void)state;
	static const char text[] = "x-common: &c\n  d: 1\na:\n  b: [1,\n    2]\n  <<: *c\na: 2\n"
				   "p: &secret\nq: \xe2\x80\x9cx\xe2\x80\x9d\n";
	struct err err = ERR_INIT;
	AUTO(buf) notes = BUF_INIT(4096);
	json_auto_t *lines = json_object();
	struct yaml_source want = { .lines = lines, .notes = &notes };
	json_auto_t *v = yaml_read_source(text, sizeof(text) - 1, &want, &err);
	assert_non_null(v);
	assert_int_equal(line_of(lines, "x-common"), -1); /* repeated elsewhere */
	assert_int_equal(line_of(lines, "a.b"), 4);
	assert_int_equal(line_of(lines, "a.b.1"), 5);
	assert_int_equal(line_of(lines, "a"), 7);
	assert_string_equal(buf_str(&notes),
		"line 7: a is given twice; the last one is used\nline 8: p is empty: a value that "
		"begins with & needs quotes\nline 9: q begins with a typographic quotation mark, "
		"which becomes part of the value\n");
}

static void test_lost_item(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		bool told;
	} rows[] = { { "a:\n- host x\n - host y\nb: 1\n", true }, { "a:\n- x\n- y\n", false },
		{ "a: x\n  y - z\n", false }, { "a: |\n  x\n  - y\n", false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		AUTO(buf) notes = BUF_INIT(4096);
		struct yaml_source want = { .notes = &notes };
		json_auto_t *v = yaml_read_source(rows[i].text, strlen(rows[i].text), &want, &err);
		assert_non_null(v);
		if ((strstr(buf_str(&notes), "line 3: a.0 continues in this line") != NULL) !=
			rows[i].told)
			fail_msg("%s: %s", rows[i].text, buf_str(&notes));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_values),
		cmocka_unit_test(test_errors),
		cmocka_unit_test(test_encodings),
		cmocka_unit_test(test_lines_and_notes),
		cmocka_unit_test(test_lost_item),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
