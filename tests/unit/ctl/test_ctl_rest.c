/* What pgregentctl takes over from the agent of its node to reach the other members. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/terminal/fail.h"

#include <cmocka.h> /* its macro fail() is not ours */

_Noreturn void(fail)(const char *fmt, ...)
{
	(void)fmt;
	abort();
}

static json_t *read_json(const char *text)
{
	struct err err = ERR_INIT;
	json_t *v = json_read(text, strlen(text), &err);
	assert_non_null(v);
	return v;
}

/* What is empty in our own configuration is taken from the agent's, what is there stays. */
static void test_access_fill(void **state)
{
	(void)state;
	json_auto_t *agent = read_json("{\"restapi\":{\"cafile\":\"/ca\",\"authentication\":"
				       "{\"username\":\"r\",\"password\":\"s\"}}}");
	json_auto_t *own = read_json("{\"ctl\":{\"cacert\":\"\",\"authentication\":"
				     "{\"username\":\"\",\"password\":\"\"}}}");
	access_fill(own, agent);
	assert_string_equal(json_path_str(own, "restapi.authentication.username"), "r");
	assert_string_equal(json_path_str(own, "restapi.cafile"), "/ca");
	json_auto_t *whole = read_json("{\"ctl\":{\"cacert\":\"/own\",\"authentication\":"
				       "{\"username\":\"u\",\"password\":\"p\"}}}");
	access_fill(whole, agent);
	assert_null(json_object_get(whole, "restapi"));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_access_fill) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
