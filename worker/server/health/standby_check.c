/* See standby_check.h. */
#include "worker/server/health/standby_check.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/server/server.h"

#define AGAIN_MS       2000
#define FAILURES_MIN   3 /* a member key can be late in showing that PostgreSQL restarts */
#define RARE_INTERVALS 4 /* each connection makes the standby start a process */

/* Returns the next member after that name that could be promoted, or NULL. It relies on c->members
 * being sorted by name. */
static const struct member *standby_after(const struct server *srv, const char *name)
{
	const struct cluster *c = srv->store->c;
	for (const struct member *m = c->members; m < c->members + c->member_count; m++) {
		if (strcmp(m->name, name) > 0 && !str_eq(m->name, srv->pg.name) &&
			str_eq(m->state, "running") && !m->tags.nofailover)
			return m;
	}
	return NULL;
}

static bool connect_to(struct standby_check *c, bool rest_api)
{
	struct address_check *a = &c->connect;
	const struct member *m = cluster_member_peek(c->srv->store->c, c->member);
	if (m == NULL || !pgctx_parse_url(rest_api ? m->api_url : m->conn_url, a->host,
				 sizeof(a->host), a->port, sizeof(a->port)))
		return false;
	co_call(&c->co, &a->co, address_check_step);
	return true;
}

static bool advance(struct standby_check *c)
{
	const struct member *m = standby_after(c->srv, c->member);
	return m != NULL && str_copy(c->member, sizeof(c->member), m->name);
}

/* A machine that is lost takes neither connection, and has conditions of its own. */
static void run_step(struct co *co)
{
	struct standby_check *c = (struct standby_check *)co;
	CO_BEGIN(co);
	for (c->member[0] = '\0'; advance(c);) {
		if (!connect_to(c, false))
			continue;
		CO_WAIT(co);
		utf8_copy(c->reason, sizeof(c->reason), co->note);
		if (co->ok || !connect_to(c, true))
			continue;
		CO_WAIT(co);
		if (co->ok)
			CO_RETURN(co, false, "only the REST API was reached");
	}
	CO_END(co);
}

static void set_closed(struct standby_check *c, const char *name)
{
	if (str_eq(c->closed, name))
		return;
	str_copy_or_empty(c->closed, sizeof(c->closed), name);
	stale_member(c->srv->g);
}

static void on_run(struct co *co, void *arg)
{
	struct standby_check *c = arg;
	bool failed_before = standby_check_fails(c);
	if (co->result_ok || !str_eq(c->member, c->failing))
		c->failures = 0;
	if (!co->result_ok) {
		c->failures += c->failures < FAILURES_MIN;
		memcpy(c->failing, c->member, sizeof(c->failing));
		memcpy(c->failure, c->reason, sizeof(c->failure));
	}
	if (co->result_ok || standby_check_fails(c))
		set_closed(c, co->result_ok ? "" : c->failing);
	c->runs = false;
	c->ended_ms = clock_boot_ms();
	if (failed_before != standby_check_fails(c))
		turn_want(c->srv->g, "standby check");
}

void standby_check_follow(struct standby_check *c, struct server *srv, bool wanted)
{
	uint64_t addresses = HASH_START;
	int64_t pause_ms =
		c->failures > 0 ? AGAIN_MS : RARE_INTERVALS * srv->g->set.service_check_interval_ms;
	if (!wanted) {
		c->failures = 0;
		c->addresses = 0;
	}
	if (!wanted || c->runs)
		return;
	for (const struct member *m = standby_after(srv, ""); m != NULL;
		m = standby_after(srv, m->name))
		addresses = hash_add_str(addresses, m->conn_url);
	if (addresses == c->addresses && clock_boot_ms() - c->ended_ms < pause_ms)
		return;
	c->addresses = addresses;
	c->connect.names = srv->pg.names;
	c->srv = srv;
	c->runs = true;
	co_start(&c->co, &srv->host, run_step, on_run, c);
}

void standby_check_forget(struct standby_check *c)
{
	set_closed(c, "");
}

bool standby_check_fails(const struct standby_check *c)
{
	return c->failures >= FAILURES_MIN;
}
