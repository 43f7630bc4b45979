/* The service check of a pool: a new session through its TCP port, with the pooler's own role. The
 * admin console responds on a Unix socket, and so shows neither a closed port nor a PAUSE by hand.
 * Worker process. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/pooler/parts.h"

#define SESSION_MS 5000
#define AGAIN_MS   2000

/* Otherwise the pool has another condition, or its clients are meant to wait. */
static bool should_serve(const struct pool *pool)
{
	return pool->pooler->g->set.service_check_interval_ms != 0 && pool_wanted(pool) &&
	       pool->process.pid != 0 && pool->process.paused_until_ms == 0 && pool->inspected &&
	       pool->failure[0] == '\0' && pool->route.usable &&
	       pool->route.login_error[0] == '\0' && !pool->pooler->shutting_down;
}

/* PgBouncer has one SQLSTATE for all refusals, and does not translate them. One for the user's own
 * auth_type or client certificates says nothing about other clients. */
static void on_session(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct pool *pool = arg;
	struct pool_check *check = &pool->check;
	bool failed = f == PGC_TIMEOUT ||
		      (f != PGC_OK && (strstr(text, "max_client_conn") != NULL ||
					      strstr(text, "is disabled") != NULL ||
					      strstr(text, strerror(ECONNREFUSED)) != NULL));
	bool was_failing = check->failure[0] != '\0';
	(void)res;
	utf8_copy(check->failure, sizeof(check->failure),
		!failed || check->disturbed ? ""
		: f == PGC_TIMEOUT	    ? "a new session has not served a query within 5 s"
					    : text);
	check->ended_ms = clock_boot_ms();
	pgc_close(c);
	if (was_failing != (check->failure[0] != '\0'))
		turn_want(pool->pooler->g, "pooler");
}

/* The first address on which the pool listens. For a wildcard that is the member's published one.
 */
static bool own_host(const struct pool *pool, char out[static LIMIT_URL])
{
	const char *hosts = pool->pooler->set.listen[pool->kind].hosts;
	char port[16];
	if (!str_copy_n(out, LIMIT_URL, hosts, strcspn(hosts, ", ")))
		return false;
	bool wildcard = str_eq(out, "*") || str_eq(out, "0.0.0.0") || str_eq(out, "::");
	return !wildcard ||
	       pgctx_parse_url(pool->pooler->pg->conn_url, out, LIMIT_URL, port, sizeof(port));
}

int pooler_public_port(const struct pooler *pl)
{
	const struct pool *pool = &pl->pools[POOL_WRITE];
	char host[LIMIT_URL], published[LIMIT_URL], port[16];
	bool open = pool->process.pid != 0 && own_host(pool, host) &&
		    pgctx_parse_url(
			    pl->pg->conn_url, published, sizeof(published), port, sizeof(port)) &&
		    str_eq(host, published);
	return open ? pl->set.listen[POOL_WRITE].port : 0;
}

static bool set_parameters(struct pool *pool)
{
	const struct pooler_settings *set = &pool->pooler->set;
	char host[LIMIT_URL], port[16];
	snprintf(port, sizeof(port), "%d", set->listen[pool->kind].port);
	const char *const words[][2] = { { "host", host }, { "port", port }, { "user", set->user },
		{ "password", set->password }, { "dbname", pool->pooler->pg->database },
		{ "sslmode", "prefer" }, { "gssencmode", "disable" },
		{ "application_name", "pgregent pooler check" } };
	struct pgc_params params = { .count = 0 };
	bool ok = own_host(pool, host);
	for (unsigned i = 0; ok && i < ARRAY_LEN(words); i++)
		ok = !pgc_knows(words[i][0]) || pgc_params_set(&params, words[i][0], words[i][1]);
	pool->check.conn.names = http_dns(pool->pooler->g->http);
	ok = ok && pgc_configure(&pool->check.conn, &params);
	pgc_params_done(&params);
	return ok;
}

void session_check_init(struct pool *pool)
{
	pgc_init(&pool->check.conn, &pool->pooler->g->loop, "pooler session");
}

/* The count of the clients wakes the worker often enough, so the check needs no timer. */
void session_check_follow(struct pool *pool)
{
	struct pool_check *check = &pool->check;
	int64_t now_ms = clock_boot_ms();
	if (!should_serve(pool)) {
		check->disturbed = true;
		check->failure[0] = '\0';
		check->ended_ms = now_ms;
		if (pgc_busy(&check->conn))
			pgc_close(&check->conn);
		return;
	}
	int64_t pause_ms = check->failure[0] != '\0'
				   ? AGAIN_MS
				   : pool->pooler->g->set.service_check_interval_ms;
	if (pgc_busy(&check->conn) || now_ms - check->ended_ms < pause_ms)
		return;
	check->disturbed = false;
	check->ended_ms = now_ms;
	struct err err = ERR_INIT;
	if (set_parameters(pool) && pgc_exec(&check->conn, "SELECT 1", NULL, 0, now_ms + SESSION_MS,
					    on_session, pool, &err) != ERR_OK)
		log_warning("could not check the pooler's port: %s", err.text);
}
