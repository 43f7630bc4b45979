/* See login_check.h. */
#include "worker/server/health/login_check.h"

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/server/server.h"

/* A login costs both machines a TLS handshake and a SCRAM exchange, so it is normally rare. The
 * interval drops to WATCHED_MS after a status request, and to AGAIN_MS after a failure. */
#define AT_REST_MS   300000
#define WATCHED_MS   20000
#define AGAIN_MS     2000
#define LOGIN_MS     5000
#define FAILURES_MIN 3 /* a leader that restarts drops connections for a moment */

static void on_login(
	struct pgc *conn, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct login_check *c = arg;
	bool failed_before = login_check_fails(c);
	(void)res;
	/* Count only connection failures and timeouts. A server that refuses the replication role
	 * has responded, and may admit other roles. */
	c->failures = (f == PGC_CONNECT && !conn->lacked_password) || f == PGC_TIMEOUT
			      ? c->failures + 1
			      : 0;
	utf8_copy(c->reason, sizeof(c->reason), text != NULL ? text : "");
	c->ended_ms = clock_boot_ms();
	pgc_close(conn);
	if (failed_before != login_check_fails(c))
		turn_want(c->srv->g, "login check");
}

void login_check_follow(struct login_check *c, struct server *srv, const struct member *leader)
{
	int64_t now_ms = clock_boot_ms();
	if (c->srv == NULL)
		pgc_init(&c->conn, &srv->g->loop, "service check");
	c->srv = srv;
	if (pgc_busy(&c->conn))
		return;
	if (leader == NULL || !str_eq(leader->name, c->leader.name)) {
		utf8_copy(
			c->leader.name, sizeof(c->leader.name), leader != NULL ? leader->name : "");
		c->failures = 0;
		c->ended_ms = now_ms;
		return;
	}
	int64_t interval_ms = c->failures > 0		   ? AGAIN_MS
			      : c->wanted_ms > c->ended_ms ? WATCHED_MS
							   : AT_REST_MS;
	if (now_ms - c->ended_ms < interval_ms)
		return;
	c->ended_ms = now_ms;
	if (pgctx_parse_url(leader->conn_url, c->leader.host, sizeof(c->leader.host),
		    c->leader.port, sizeof(c->leader.port)) &&
		identify_configure(&srv->pg, &c->conn, &c->leader) &&
		pgc_exec(&c->conn, "IDENTIFY_SYSTEM", NULL, 0, now_ms + LOGIN_MS, on_login, c,
			NULL) != ERR_OK)
		c->failures = 0;
}

void login_check_refresh(struct login_check *c)
{
	c->wanted_ms = clock_boot_ms();
}

bool login_check_fails(const struct login_check *c)
{
	return c->failures >= FAILURES_MIN;
}
