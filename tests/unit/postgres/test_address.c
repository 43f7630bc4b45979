/* worker/postgres/address: our own server is reached where it listens, which a new configuration
 * changes at its next start only. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/postgres/config/address.h"

static struct host host;
static struct pgctx p;
static unsigned told;

static void on_address(struct pgctx *ctx, void *arg)
{
	(void)arg;
	assert_ptr_equal(ctx, &p);
	told++;
}

static void reached(const char *at, const char *port, const char *url)
{
	assert_string_equal(p.local_host, at);
	assert_string_equal(p.local_port, port);
	assert_string_equal(p.conn_url, url);
}

static void begin(enum pg_proc_state state)
{
	host = (struct host){ .pg.state = state };
	p = (struct pgctx){ .h = &host, .on_address = on_address };
	told = 0;
}

static void test_next_start(void **state)
{
	(void)state;
	begin(PG_PROC_NONE);
	address_configure(&p, "10.0.0.1:5432", "postgres://a:5432/db");
	reached("10.0.0.1", "5432", "postgres://a:5432/db");
	host.pg.state = PG_PROC_RUNNING;
	address_configure(&p, "10.0.0.1:5432", "postgres://b:5432/db");
	reached("10.0.0.1", "5432", "postgres://b:5432/db");
	address_configure(&p, "127.0.0.1:5433", "postgres://b:5433/db");
	reached("10.0.0.1", "5432", "postgres://b:5432/db");
	/* Other hosts, though not for us. */
	address_configure(&p, "10.0.0.1,10.0.0.2", "postgres://c:5432/db");
	reached("10.0.0.1", "5432", "postgres://b:5432/db");
	assert_int_equal(told, 0);
	address_configure(&p, "no:port", "postgres://d/db");
	host.pg.state = PG_PROC_NONE;
	address_start(&p);
	reached("10.0.0.1", "5432", "postgres://c:5432/db");
	address_start(&p);
	assert_int_equal(told, 1);
}

static void test_sockets(void **state)
{
	(void)state;
	json_auto_t *pg = json_pack("{s:b,s:{s:s}}", "use_unix_socket", 1, "parameters",
		"unix_socket_directories", "@x, /a , /b");
	json_auto_t *other = json_pack("{s:b,s:{s:s}}", "use_unix_socket", 1, "parameters",
		"unix_socket_directories", "/c");
	begin(PG_PROC_NONE);
	p.pg = pg;
	address_configure(&p, "*", "");
	reached("/a", "5432", "");
	assert_string_equal(p.local_repl_host, "localhost");
	host.pg.state = PG_PROC_RUNNING;
	p.pg = other;
	address_configure(&p, "*", "");
	reached("/a", "5432", "");
	address_start(&p);
	reached("/c", "5432", "");
}

/* Whether the socket is used is our affair alone: a reload is enough. Which one there is, is not.
 */
static void test_switch(void **state)
{
	(void)state;
	static const struct {
		int sql, repl;
		const char *dir, *host, *repl_host;
	} rows[] = {
		{ 1, 0, "/a", "/a", "localhost" },
		{ 0, 1, "/a", "localhost", "/a" },
		{ 1, 1, "/b", "/a", "/a" },
		{ 0, 0, "/b", "localhost", "localhost" },
	};
	json_auto_t *first = json_pack("{s:{s:s}}", "parameters", "unix_socket_directories", "/a");
	begin(PG_PROC_NONE);
	p.pg = first;
	address_configure(&p, "*", "postgres://a/db");
	reached("localhost", "5432", "postgres://a/db");
	host.pg.state = PG_PROC_RUNNING;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *pg = json_pack("{s:b,s:b,s:{s:s}}", "use_unix_socket", rows[i].sql,
			"use_unix_socket_repl", rows[i].repl, "parameters",
			"unix_socket_directories", rows[i].dir);
		char url[40];
		snprintf(url, sizeof(url), "postgres://b%u/db", i);
		p.pg = pg;
		address_configure(&p, "*", url);
		reached(rows[i].host, "5432", url);
		assert_string_equal(p.local_repl_host, rows[i].repl_host);
		/* Also while another port waits for the next start. */
		address_configure(&p, "*:5433", "postgres://c/db");
		reached(rows[i].host, "5432", url);
	}
	p.pg = first;
}

/* An earlier worker started it, with another configuration maybe. */
static void test_found(void **state)
{
	(void)state;
	static const struct {
		const char *listen, *url, *file, *host, *port, *is_url;
	} rows[] = {
		{ "10.0.0.1", "postgres://a:5432/db",
			"1\n/data\n2\n5432\n/run\n10.0.0.1\n3 4\nready\n", "10.0.0.1", "5432",
			"postgres://a:5432/db" },
		{ "10.0.0.1:5433", "postgres://a:5433/db", "1\n/data\n2\n5432\n/run\n*\n",
			"localhost", "5432", "postgres://a:5432/db" },
		/* Something stands in between. */
		{ "*:5433", "postgres://a:6432/db", "1\n/data\n2\n5432\n\n10.0.0.1\n", "10.0.0.1",
			"5432", "postgres://a:6432/db" },
		/* It does not listen yet, or is no such file. */
		{ "*:5433", "postgres://a/db", "1\n/data\n2\n5432\n/run\n", "localhost", "5432",
			"postgres://a/db" },
		{ "*:5433", "postgres://a/db", "1", "localhost", "5433", "postgres://a/db" },
		/* The same port, but not where the configuration says now. */
		{ "*", "postgres://a/db", "1\n/data\n2\n5432\n/run\n10.0.0.1\n", "10.0.0.1", "5432",
			"postgres://a/db" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		begin(PG_PROC_NONE);
		address_configure(&p, rows[i].listen, rows[i].url);
		host.pg.state = PG_PROC_RUNNING;
		address_found(&p, rows[i].file);
		reached(rows[i].host, rows[i].port, rows[i].is_url);
		address_configure(&p, rows[i].listen, rows[i].url);
		reached(rows[i].host, rows[i].port, rows[i].is_url);
		address_start(&p);
		assert_string_equal(p.conn_url, rows[i].url);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_next_start),
		cmocka_unit_test(test_sockets), cmocka_unit_test(test_switch),
		cmocka_unit_test(test_found) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
