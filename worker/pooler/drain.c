/* Lets the clients leave before the agent stops PgBouncer, so that each connection is closed
 * between two transactions. PgBouncer can do neither that nor close its port, so the worker takes
 * over the port and ignores new connections. Their clients repeat the SYN after a second, and reach
 * the next holder of the virtual IP. Worker process. */
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/pooler/parts.h"

#define LEADER_MS  5000 /* for a paused pool to find the next leader */
#define FIRST_MS   200	/* for a client that has just logged in to send its first statement */
#define CLIENTS_MS 2000 /* the supervisor's stop then gives the open transactions 3 s more */
#define ALL_MS	   12000
#define POLL_MS	   20
#define CONSOLE_MS 1000

static bool another_member_runs(const struct pooler *pl)
{
	const struct cluster *c = pl->store->c;
	for (unsigned i = 0; pl->store->failing_ms == 0 && i < c->member_count; i++) {
		if (!str_eq(c->members[i].name, pl->g->welcome.name) &&
			str_eq(c->members[i].state, "running"))
			return true;
	}
	return false;
}

/* The clients that wait for the next leader have sent a statement, and get its result first. */
co_fn drain_next_step(const struct pool *pool, int64_t now_ms)
{
	const struct pooler *pl = pool->pooler;
	if (pl->drain.began_ms == 0 || pool->process.pid == 0)
		return NULL;
	if (pool->drained)
		return pool_stop_step;
	if (pool->inspected && pool->process.paused_until_ms == 0 && !pool_must_wait(pool))
		return pool_drain_step;
	return now_ms >= pl->drain.began_ms + LEADER_MS || !another_member_runs(pl) ? pool_stop_step
										    : NULL;
}

/* PgBouncer looks for idle clients three times a second. One that is busy at each look is left to
 * the stop, which lets its transaction finish and fails the first statement of the next one. */
void pool_drain_step(struct co *co)
{
	struct pool_step *step = (struct pool_step *)co;
	struct pool *pool = step->pool;
	CO_BEGIN(co);
	pool->drained = true;
	pool->port_check.takes_over = true;
	pool_check_port(step);
	CO_WAIT(co);
	if (!co->ok)
		log_info("could not hold back new clients of the pooler: %s", co->note);
	step->until_ms = clock_boot_ms() + CLIENTS_MS;
	while (clock_boot_ms() < step->until_ms) {
		co_sleep(co, POLL_MS);
		CO_WAIT(co);
		co_sql(co, &pool->admin, "SHOW POOLS", NULL, 0, CONSOLE_MS);
		CO_WAIT(co);
		if (!co->ok || pool_clients_of(co->res) == 0)
			break;
		if (pool->closes_idle || clock_boot_ms() < step->until_ms - CLIENTS_MS + FIRST_MS)
			continue;
		pool->closes_idle = true;
		log_info("closing the pooler's connections between their transactions pool=%s",
			pool_name(pool->kind));
		co_sql(co, &pool->admin, "SET client_idle_timeout = '0.001'", NULL, 0, CONSOLE_MS);
		CO_WAIT(co);
	}
	CO_END(co);
}

static void on_time(struct loop *l, void *arg)
{
	struct pooler *pl = arg;
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++)
		pool_wake(&pl->pools[kind]);
	if (pooler_drain(pl))
		loop_timer_set(l, &pl->drain.timer, clock_boot_ms() + 5 * POLL_MS, on_time, pl);
}

bool pooler_drain(struct pooler *pl)
{
	if (pl->drain.began_ms == 0 && pooler_runs(pl)) {
		pl->drain.began_ms = clock_boot_ms();
		loop_timer_set(&pl->g->loop, &pl->drain.timer, pl->drain.began_ms, on_time, pl);
	}
	return pooler_runs(pl) && clock_boot_ms() < pl->drain.began_ms + ALL_MS;
}

void pooler_drain_end(struct pooler *pl)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++)
		port_check_release(&pl->pools[kind].port_check);
}
