/* See vip_check.h. Each run opens a TCP connection. A login costs a TLS handshake and a SCRAM
 * exchange, so only some runs go on to one. */
#include "worker/server/health/vip_check.h"

#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/server/server.h"

#define LOGIN_AT_REST_MS 300000
#define LOGIN_WATCHED_MS 20000
#define LOGIN_MS	 5000
#define AGAIN_MS	 2000
/* A lost machine refuses nothing, so a connection that takes longer voids the last result. */
#define SILENT_MS	 400
#define FAILURES_MIN	 3
#define SILENT_FROM_12_0 120000 /* earlier versions log each empty connection */

static void end_run(struct vip_check *c, const char *failure)
{
	bool failed_before = vip_check_fails(c);
	c->ended_ms = clock_boot_ms();
	if (!c->outdated) {
		c->failures = failure != NULL ? c->failures + 1 : 0;
		c->passed_ms = failure != NULL ? 0 : c->began_ms;
		c->logged_in_ms = failure != NULL ? 0 : c->logged_in_ms;
		utf8_copy(c->reason, sizeof(c->reason), failure != NULL ? failure : "");
	}
	if (failed_before != vip_check_fails(c))
		turn_want(c->srv->g, "virtual IP check");
	c->changed(c->arg);
}

/* A server that refuses the agent's role has responded, and may admit other roles. So has a pooler
 * that asks for a client certificate. */
static void on_login(
	struct pgc *conn, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct vip_check *c = arg;
	char failure[sizeof(c->reason)];
	(void)res;
	bool failed = f == PGC_TIMEOUT ||
		      (f == PGC_CONNECT && !conn->lacked_password &&
			      !(c->follows_pooler && strstr(text, "certificate") != NULL));
	utf8_copy(failure, sizeof(failure), failed ? text : "");
	c->logged_in_ms = c->outdated ? 0 : clock_boot_ms();
	pgc_close(conn);
	end_run(c, failed ? failure : NULL);
}

/* A role that logs in to PostgreSQL by certificate has another password at each pooler. The login
 * then ends at the request for it, and the holder's own check covers the way to the primary. */
static bool configure_for_pooler(struct vip_check *c, struct pgc_params *params)
{
	const struct pooler_settings *set = &c->srv->pooler->set;
	const char *const words[][2] = { { "host", c->connect.host }, { "port", c->connect.port },
		{ "user", set->user }, { "password", set->by_certificate ? NULL : set->password },
		{ "dbname", c->srv->pg.database }, { "sslmode", "prefer" },
		{ "gssencmode", "disable" }, { "application_name", "pgregent pooler check" } };
	bool ok = true;
	for (unsigned i = 0; ok && i < ARRAY_LEN(words); i++)
		ok = !pgc_knows(words[i][0]) || pgc_params_set(params, words[i][0], words[i][1]);
	return ok;
}

/* The leader's own host name stays, because its certificate and the password file have that. */
static bool configure_for_leader(struct vip_check *c, struct pgc_params *params)
{
	const struct member *leader = cluster_leader_peek(c->srv->store->c);
	struct pg_target target = { .kind = TARGET_MEMBER };
	return leader != NULL &&
	       pgctx_parse_url(leader->conn_url, target.host, sizeof(target.host), target.port,
		       sizeof(target.port)) &&
	       identify_configure(&c->srv->pg, &c->conn, &target) &&
	       pgc_params_copy(params, &c->conn.params) &&
	       pgc_params_set(params, "hostaddr", c->connect.host);
}

static bool begin_login(struct vip_check *c)
{
	struct pgc_params params = { .count = 0 };
	bool ok = (c->follows_pooler ? configure_for_pooler(c, &params)
				     : configure_for_leader(c, &params)) &&
		  pgc_configure(&c->conn, &params) &&
		  pgc_exec(&c->conn, c->follows_pooler ? "SELECT 1" : "IDENTIFY_SYSTEM", NULL, 0,
			  clock_boot_ms() + LOGIN_MS, on_login, c, NULL) == ERR_OK;
	pgc_params_done(&params);
	return ok;
}

static void on_connected(struct co *co, void *arg)
{
	struct vip_check *c = arg;
	int64_t pause_ms = c->wanted_ms > c->logged_in_ms ? LOGIN_WATCHED_MS : LOGIN_AT_REST_MS;
	c->connects = false;
	if (!co->result_ok)
		end_run(c, co->result_text);
	else if (c->outdated || (c->logged_in_ms != 0 && c->began_ms - c->logged_in_ms < pause_ms))
		end_run(c, NULL);
	else if (!begin_login(c))
		end_run(c, "could not prepare the login");
}

bool vip_check_runs(const struct vip_check *c)
{
	return c->connects || (c->srv != NULL && pgc_busy(&c->conn));
}

static void begin_run(struct vip_check *c)
{
	c->began_ms = clock_boot_ms();
	c->connects = true;
	c->outdated = false;
	c->connect.names = c->srv->pg.names;
	co_start(&c->connect.co, &c->srv->host, address_check_step, on_connected, c);
}

/* Returns false if there is no primary to check. */
static bool find_port(const struct server *srv, bool follows_pooler, char out[static 16])
{
	const struct member *leader = cluster_leader_peek(srv->store->c);
	char host[LIMIT_URL];
	if (!member_reports_leading(leader) || !str_eq(leader->state, "running"))
		return false;
	if (follows_pooler)
		return snprintf(out, 16, "%d", srv->pooler->set.listen[POOL_WRITE].port) > 0;
	return srv->probe.facts.server_version >= SILENT_FROM_12_0 &&
	       pgctx_parse_url(leader->conn_url, host, sizeof(host), out, 16);
}

void vip_check_follow(struct vip_check *c, struct server *srv, const struct vip_settings *set,
	void (*changed)(void *arg), void *arg)
{
	const struct vip_key *key = &srv->store->c->vip;
	int64_t interval_ms = srv->g->set.service_check_interval_ms;
	char port[16];
	if (c->srv == NULL)
		pgc_init(&c->conn, &srv->g->loop, "service check");
	c->srv = srv;
	c->changed = changed;
	c->arg = arg;
	c->is_on = set != NULL && interval_ms != 0 && find_port(srv, set->follows_pooler, port);
	int64_t holder_id = c->is_on && key->served ? key->holder_id : 0;
	if (holder_id != c->holder_id) {
		c->holder_id = holder_id;
		c->outdated = true;
		c->failures = 0;
		c->ended_ms = c->passed_ms = c->logged_in_ms = 0;
	}
	if (holder_id == 0 || vip_check_runs(c))
		return;
	c->follows_pooler = set->follows_pooler;
	utf8_copy(c->connect.host, sizeof(c->connect.host), set->address);
	utf8_copy(c->connect.port, sizeof(c->connect.port), port);
	if (c->outdated ||
		clock_boot_ms() - c->ended_ms >= (c->failures > 0 ? AGAIN_MS : interval_ms))
		begin_run(c);
}

void vip_check_refresh(struct vip_check *c)
{
	c->wanted_ms = clock_boot_ms();
	if (c->holder_id != 0 && !c->outdated && !vip_check_runs(c) && c->failures == 0 &&
		c->wanted_ms - c->ended_ms >= SILENT_MS)
		begin_run(c);
}

bool vip_check_fails(const struct vip_check *c)
{
	return c->failures >= FAILURES_MIN;
}

void vip_check_report(const struct vip_check *c, json_t *service_checks)
{
	int64_t now_ms = clock_boot_ms();
	bool is_silent = c->connects && now_ms - c->began_ms >= SILENT_MS;
	bool passed = c->passed_ms != 0 && !is_silent;
	const char *reason = passed		 ? NULL
			     : c->failures > 0	 ? c->reason
			     : c->holder_id == 0 ? "no member serves the address"
						 : "the address has not responded yet";
	if (c->is_on && json_is_object(service_checks))
		json_object_set_new(service_checks, "vip",
			json_pack("{s:s,s:o,s:s?}", "result",
				passed		  ? "passed"
				: c->failures > 0 ? "failed"
						  : "unknown",
				"age_ms",
				passed ? json_integer(now_ms - c->passed_ms) : json_null(),
				"reason", reason));
}
