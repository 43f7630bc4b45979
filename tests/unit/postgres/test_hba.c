/* worker/postgres/hba: who is let in by the rules of pg_hba. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/postgres/config/hba.h"

static void test_lets_in(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		bool replicator, superuser; /* to replication; to database postgres */
	} rows[] = {
		{ "", false, false },
		{ "# host replication all all trust\n", false, false },
		{ "host all all 0.0.0.0/0 md5", false, true },
		{ "local all app peer\nhost replication replicator 10.0.0.0/8 scram-sha-256\n",
			true, false },
		{ "host all, replication postgres, \"replicator\" all md5", true, true },
		{ "hostssl\treplication\tall\t10.0.0.1\t255.255.255.255\tcert # x", true, false },
		{ "host replication replicator all reject", false, false },
		{ "host all +admins all md5", false, true },
		{ "host \"all\" all all md5", false, false },
		{ "host postgres postgres all md5", false, true },
		{ "include_dir hba.d", true, true },
		{ "host all all", false, false },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		if (hba_lets_in(rows[i].text, "replicator", "replication") != rows[i].replicator ||
			hba_lets_in(rows[i].text, "postgres", "postgres") != rows[i].superuser)
			fail_msg("%s", rows[i].text);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_lets_in) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
