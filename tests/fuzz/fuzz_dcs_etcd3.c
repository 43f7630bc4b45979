/* Responses of etcd's API v3 (see lib/dcs_script.h). */
#include "tests/fuzz/lib/dcs_script.h"

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	(void)bytes, (void)size;
	dcs_script_run("etcd3",
		"{\"hosts\": [\"127.0.0.1:1\", \"127.0.0.1:2\"], \"username\": \"u\", "
		"\"password\": \"p\"}",
		text);
}
