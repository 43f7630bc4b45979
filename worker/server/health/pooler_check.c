/* See pooler_check.h. */
#include "worker/server/health/pooler_check.h"

#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/server/server.h"

#define AGAIN_MS     2000
#define FAILURES_MIN 3 /* a pooler that restarts refuses connections for a moment */

/* Returns the next member after this one that has a pooler, wrapping around at the end, or NULL. It
 * relies on c->members being sorted by name. */
static const struct member *next_with_pooler(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	const struct member *first = NULL;
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		int order = strcmp(m->name, srv->pg.name);
		if (m->pooler_port != 0 && order > 0)
			return m;
		if (m->pooler_port != 0 && order < 0 && first == NULL)
			first = m;
	}
	return first;
}

/* Fails only if the member's pooler is unreachable while its PostgreSQL port accepts a
 * connection. */
static void run_step(struct co *co)
{
	struct pooler_check *c = (struct pooler_check *)co;
	CO_BEGIN(co);
	co_call(co, &c->connect.co, address_check_step);
	CO_WAIT(co);
	if (co->ok)
		CO_RETURN(co, true, "connected");
	utf8_copy(c->reason, sizeof(c->reason), co->note);
	memcpy(c->connect.port, c->postgres_port, sizeof(c->connect.port));
	co_call(co, &c->connect.co, address_check_step);
	CO_WAIT(co);
	CO_RETURN(co, !co->ok, "checked");
	CO_END(co);
}

static void on_run(struct co *co, void *arg)
{
	struct pooler_check *c = arg;
	bool failed_before = pooler_check_fails(c);
	c->failures = co->result_ok ? 0 : c->failures + 1;
	c->runs = false;
	c->ended_ms = clock_boot_ms();
	if (failed_before != pooler_check_fails(c))
		turn_want(c->srv->g, "pooler check");
}

void pooler_check_follow(struct pooler_check *c, struct server *srv)
{
	int64_t interval_ms = srv->g->set.service_check_interval_ms;
	const struct member *m = interval_ms != 0 ? next_with_pooler(srv) : NULL;
	if (c->runs)
		return;
	if (m == NULL || !str_eq(m->name, c->member))
		c->failures = 0;
	if (m == NULL ||
		clock_boot_ms() - c->ended_ms < (c->failures > 0 ? AGAIN_MS : interval_ms) ||
		!pgctx_parse_url(m->conn_url, c->connect.host, sizeof(c->connect.host),
			c->postgres_port, sizeof(c->postgres_port)))
		return;
	utf8_copy(c->member, sizeof(c->member), m->name);
	snprintf(c->connect.port, sizeof(c->connect.port), "%u", m->pooler_port);
	c->connect.names = srv->pg.names;
	c->srv = srv;
	c->runs = true;
	co_start(&c->co, &srv->host, run_step, on_run, c);
}

bool pooler_check_fails(const struct pooler_check *c)
{
	return c->failures >= FAILURES_MIN;
}
