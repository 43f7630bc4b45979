/* Responses of Consul (see lib/dcs_script.h). */
#include "tests/fuzz/lib/dcs_script.h"

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	(void)bytes, (void)size;
	dcs_script_run("consul", "{\"host\": \"127.0.0.1:1\"}", text);
}
