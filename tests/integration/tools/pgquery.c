/* Runs one statement on a connection of the worker's kind, and prints its error.
 * Usage: pgquery KEY=VALUE... */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "worker/postgres/client/connection.h"

#define TIMEOUT_MS 20000

static void on_result(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	(void)c, (void)f, (void)res;
	printf("%s\n", text);
	*(bool *)arg = true;
}

int main(int argc, char **argv)
{
	static struct loop loop;
	struct pgc conn;
	struct err err = ERR_INIT;
	bool ended = false;
	loop_init(&loop);
	pgc_init(&conn, &loop, "test");
	for (int i = 1; i < argc; i++) {
		const char *key = strsep(&argv[i], "=");
		if (!pgc_params_set(&conn.params, key, argv[i]))
			return 2;
	}
	enum err_code rc = pgc_exec(
		&conn, "SELECT", NULL, 0, clock_boot_ms() + TIMEOUT_MS, on_result, &ended, &err);
	while (rc == ERR_OK && !ended)
		rc = loop_turn(&loop, TIMEOUT_MS, &err);
	pgc_done(&conn);
	loop_done(&loop);
	return rc != ERR_OK;
}
