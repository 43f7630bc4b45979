/* common/core/text_input: what is read from text as editors and shells save it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/text_input.h"

#define BYTES(text) text, sizeof(text) - 1

static void test_lines(void **state)
{
	static const struct {
		const char *bytes;
		size_t len;
		const char *lines; /* each followed by "|" */
		enum err_code end;
	} rows[] = {
		{ BYTES("x \n\ny"), "x ||y|", ERR_NOTFOUND },
		{ BYTES("\xef\xbb\xbfx\r\ny\r\n"), "x|y|", ERR_NOTFOUND },
		{ BYTES("\xff\xfex\0\r\0\n\0\n\0y\0"), "x||y|", ERR_NOTFOUND },
		{ BYTES("\xfe\xff\0x\0\n\0\n\0y\0\n"), "x||y|", ERR_NOTFOUND },
		{ BYTES("x\0\n\0y\0\n\0"), "x|y|", ERR_NOTFOUND },
		/* U+010A has the byte of a line feed. */
		{ BYTES("\xff\xfe\n\x01x\0\n\0"), "\xc4\x8ax|", ERR_NOTFOUND },
		{ BYTES("\xff\xfe\x3d\xd8\x18\xdc"), "\xf0\x9f\x90\x98|", ERR_NOTFOUND },
		{ BYTES("\xff\xfex\0y"), "", ERR_PARSE },
		{ BYTES("\xff\xfe\0\0x\0\0\0\n\0\0\0"), "", ERR_PARSE },
		{ BYTES("xy\0z\n"), "", ERR_PARSE },
		{ BYTES("1234567\n12345678\n"), "1234567|", ERR_LIMIT },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) all = BUF_INIT(256);
		struct text_lines lines = { .file = fmemopen(
						    (void *)rows[i].bytes, rows[i].len, "r") };
		struct err err = ERR_INIT;
		char line[8];
		while (text_input_line(&lines, line, sizeof(line), &err) == ERR_OK)
			buf_addf(&all, "%s|", line);
		fclose(lines.file);
		assert_string_equal(buf_str(&all), rows[i].lines);
		assert_int_equal(err.code, rows[i].end);
	}
}

static void test_a_value_loses_the_blanks_around_it(void **state)
{
	static const char *const texts[] = { "x y", "\xef\xbb\xbf x y \t\r\n", "\n \r\nx y\nz\n",
		"\xc2\xa0x y\xc2\xa0\xe2\x80\x8b\n" };
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		FILE *file = fmemopen((void *)texts[i], strlen(texts[i]), "r");
		struct err err = ERR_INIT;
		char value[32];
		assert_int_equal(text_input_value(file, value, sizeof(value), &err), ERR_OK);
		fclose(file);
		assert_string_equal(value, "x y");
	}
}

static void test_arguments(void **state)
{
	static const char *const rows[][2] = { { "program ", "program " }, { "list\r", "list" },
		{ "--to=\xef\xbb\xbf"
		  "18 ",
			"--to=18" },
		{ "-- a= b ", "-- a= b" }, { "\r", "\r" }, { "--to=\r", "--to=\r" },
		{ "--raw", "--raw" }, { ", ", ", " }, { "--raw=, ", "--raw=, " },
		{ "--force\r", "--force" }, { "--", "--" }, { "x ", "x " } };
	char words[ARRAY_LEN(rows)][16], *argv[ARRAY_LEN(rows)];
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		assert_true(str_copy(words[i], sizeof(words[i]), rows[i][0]));
		argv[i] = words[i];
	}
	text_input_trim_arguments(ARRAY_LEN(rows), argv, "--raw");
	for (size_t i = 0; i < ARRAY_LEN(rows); i++)
		assert_string_equal(argv[i], rows[i][1]);
	assert_memory_equal(argv[2], "--to=18\0\0\0\0", 11);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_lines),
		cmocka_unit_test(test_arguments),
		cmocka_unit_test(test_a_value_loses_the_blanks_around_it) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
