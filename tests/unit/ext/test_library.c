/* common/ext/library: loading at run time, and the errors that users see. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/library.h"

static void test_load(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	struct library library = { .file = "libm.so.6", .if_missing = "libm is needed" };
	double (*root)(double) = NULL;
	void *other = NULL;
	const struct library_symbol symbols[] = { { "sqrt", &root }, { "no_such_symbol", &other } };
	assert_int_equal(library_load(&library, symbols, 1, &err), ERR_OK);
	assert_int_equal((int)root(9), 3);

	assert_int_equal(library_load(&library, symbols, 2, &err), ERR_STATE);
	assert_string_equal(err.text, "libm.so.6 has no no_such_symbol");
	library.if_too_old = ": 7 or newer is needed";
	assert_int_equal(library_load(&library, symbols, 2, &err), ERR_STATE);
	assert_string_equal(err.text, "libm.so.6 has no no_such_symbol: 7 or newer is needed");

	library.file = "libno-such-library.so.1";
	assert_int_equal(library_load(&library, symbols, 1, &err), ERR_STATE);
	assert_true(str_starts(err.text, "libm is needed: libno-such-library.so.1"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_load),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
