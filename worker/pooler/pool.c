/* Chooses the next step that brings one PgBouncer into the state that its route and the notices
 * demand, and keeps track of its process. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/core/utf8.h"
#include "worker/pooler/parts.h"

#define SILENCES_MAX   4     /* commands in a row without a response; then it is restarted */
#define SAMPLE_MS      4     /* between looks at the connections to a server that stops */
#define STARTUP_MS     5000  /* its socket may be missing for so long after the start */
#define CALM_MS	       30000 /* a run of that length forgets earlier failures */
#define RETRY_MS       20
#define RESTART_MS     100 /* after the first failure; doubled up to RESTART_MAX_MS */
#define RESTART_MAX_MS 10000

/* ---- the process ---- */

void pool_retry_later(struct pool *pool, const char *failure)
{
	int64_t now_ms = clock_boot_ms();
	int64_t wait_ms = RESTART_MS << (pool->failures < 7 ? pool->failures : 7);
	pool->retry_ms = now_ms + (wait_ms < RESTART_MAX_MS ? wait_ms : RESTART_MAX_MS);
	pool->failures++;
	if (!str_eq(pool->failure, failure))
		turn_want(pool->pooler->g, "pooler");
	utf8_copy(pool->failure, sizeof(pool->failure), failure);
}

static void process_ended(struct pool *pool, const struct msg_pooler *state)
{
	char text[80];
	pool->inspected = pool->paused_by_us = false;
	pool->clients = pool->waiting = pool->servers = 0;
	pool->paused_ms = 0;
	pool->silences = 0;
	pool->loaded[0] = pool->leads_to[0] = '\0';
	pgc_close(&pool->admin);
	if (pool->process.stopping)
		return;
	if (state->exit_class == EXIT_CLASS_CODE || state->exit_class == EXIT_CLASS_SIGNAL)
		snprintf(text, sizeof(text), "PgBouncer exited with %s %d",
			state->exit_class == EXIT_CLASS_CODE ? "status" : "signal",
			state->exit_code);
	else
		snprintf(text, sizeof(text), "PgBouncer exited");
	if (clock_boot_ms() - pool->started_ms > CALM_MS)
		pool->failures = 0;
	/* The condition reports a PgBouncer that cannot start, without an event for each try. */
	if (pool->failure[0] == '\0')
		event(pool->pooler->g, EVENT_POOLER_EXITED, .pool = pool_name(pool->kind),
			.reason = text);
	pool_retry_later(pool, text);
}

void pool_take_state(struct pool *pool, uint64_t id, const struct msg_pooler *state)
{
	struct pooler *pl = pool->pooler;
	struct msg_pooler before = pool->process;
	if (before.pid != 0 && state->pid != before.pid)
		process_ended(pool, state);
	pool->process = *state;
	if (!pool->process_known && state->paused_until_ms != 0 && state->paused_for_us != 0)
		notices_take(pl, &(struct stop_notice){ .started_us = state->paused_for_us,
					 .until_ms = state->paused_until_ms });
	if (pool->process_known && state->overdue_pauses != before.overdue_pauses) {
		event(pl->g, EVENT_POOLER_PAUSE_EXPIRED, .pool = pool_name(pool->kind));
		pool->paused_ms = 0;
	}
	pool->paused_by_us = pool->paused_by_us && state->paused_until_ms != 0;
	pool->process_known = true;
	if ((before.pid != 0) != (state->pid != 0) && !pl->shutting_down)
		stale_member(pl->g);
	if (id != 0 && id == pool->order_id)
		co_wake(&pool->step.co, pool->order_ticket, true, "");
	pool_wake(pool);
}

/* ---- what is wanted ---- */

const struct stop_notice *pool_notice_of(const struct pool *pool)
{
	return notices_find(pool->pooler, &pool->route.server);
}

bool pool_must_wait(const struct pool *pool)
{
	return !pool->route.usable || pool_notice_of(pool) != NULL;
}

/* A pause for a server that still serves ends with that server's notice. */
struct msg_pooler pool_pause_order(const struct pool *pool, enum pooler_op op)
{
	const struct stop_notice *notice = pool->route.usable ? pool_notice_of(pool) : NULL;
	return (struct msg_pooler){ .op = op,
		.paused_until_ms = notice != NULL ? notice->until_ms : clock_boot_ms() + PAUSE_MS,
		.paused_for_us = notice != NULL ? notice->started_us : 0 };
}

static bool deadline_outdated(const struct pool *pool)
{
	struct msg_pooler wanted = pool_pause_order(pool, POOLER_DEADLINE);
	return wanted.paused_for_us != 0
		       ? wanted.paused_until_ms != pool->process.paused_until_ms
		       : wanted.paused_until_ms - pool->process.paused_until_ms >= PAUSE_MS / 3;
}

static void record_server(struct pool *pool)
{
	const struct pool_server *server = &pool->route.server;
	json_t *parameters = json_object_get(pool->pooler->set.section, "parameters");
	if (!json_equal(parameters, pool->bad_parameters)) {
		json_decref(pool->good_parameters);
		pool->good_parameters =
			parameters != NULL ? json_incref(parameters) : json_object();
		pool->refused[0] = '\0';
	}
	if (!str_eq(pool->leads_to, server->member))
		event(pool->pooler->g, EVENT_POOLER_MOVED, .pool = pool_name(pool->kind),
			.member = server->member);
	memcpy(pool->leads_to, server->member, sizeof(pool->leads_to));
	memcpy(pool->old.member, server->member, sizeof(pool->old.member));
}

/* ---- the choice of the next step ---- */

static co_fn step_without_process(const struct pool *pool)
{
	/* The port stays closed until clients can log in, so that they try the next node. */
	bool due = pool_wanted(pool) && pool->route.usable && pool->route.login_error[0] == '\0';
	return due && !pool->pooler->shutting_down ? pool_start_step : NULL;
}

static bool sample_wanted(const struct pool *pool)
{
	return notices_any(pool->pooler) && (pool->sampled_serial != pool->pooler->notice_serial ||
						    json_array_size(pool->backends) > 0);
}

/* NULL: there is nothing to do now. */
static co_fn next_step(struct pool *pool, int64_t now_ms)
{
	bool paused = pool->process.paused_until_ms != 0;
	const struct store *store = pool->pooler->store;
	if (store->fresh && store->c->restore.data_id > pool->data_id)
		pool->data_id = store->c->restore.data_id;
	if (!pool->process_known)
		return pool_ask_step;
	if (pool->process.stopping)
		return NULL;
	if (pool->process.pid != 0 && (!pool_wanted(pool) || pool->silences >= SILENCES_MAX))
		return pool_stop_step;
	co_fn drain = drain_next_step(pool, now_ms);
	if (drain != NULL)
		return drain;
	if (now_ms < pool->retry_ms)
		return NULL;
	if (pool->process.pid == 0)
		return step_without_process(pool);
	if (!pool->inspected)
		return pool_inspect_step;
	if (!pool->route.known)
		return NULL;
	ini_mark(pool, pool->wanted);
	if (ini_needs_restart(pool->loaded, pool->wanted) || pool->old.needs_restart)
		return pool_stop_step;
	bool reloads =
		pool->route.usable && (pool->reload_due || !str_eq(pool->loaded, pool->wanted));
	if ((reloads || pool_must_wait(pool)) && !pool->paused_by_us)
		return pool_pause_step;
	if (reloads)
		return pool_reload_step;
	if (pool->old.look_ms != 0 && now_ms >= pool->old.look_ms)
		return pool_end_old_step;
	/* A notice is also withdrawn when its server has stopped, which the check may not have
	 * found yet. A login to that server would fail, and PgBouncer would disconnect clients. */
	if (paused && !pool_must_wait(pool) && !pool->route.in_doubt)
		return pool_resume_step;
	if (pool->route.usable)
		record_server(pool);
	if (paused && deadline_outdated(pool))
		return pool_deadline_step;
	if (sample_wanted(pool) && now_ms >= pool->sampled_ms + SAMPLE_MS)
		return pool_sample_step;
	if (!paused && !notices_any(pool->pooler) && stale_servers_due(pool) &&
		now_ms >= pool->stale.retry_ms)
		return pool_reconnect_step;
	return now_ms >= pool->counted_ms + COUNT_MS ? pool_count_step : NULL;
}

static int64_t idle_ms(const struct pool *pool, int64_t now_ms)
{
	if (now_ms < pool->retry_ms)
		return pool->retry_ms - now_ms;
	if (!pool->inspected || !pool->route.known || pool->process.stopping)
		return COUNT_MS;
	if (sample_wanted(pool))
		return SAMPLE_MS;
	if (pool->old.look_ms != 0)
		return PAUSE_MS / 10;
	return pool->process.paused_until_ms != 0 ? PAUSE_MS / 10
						  : pool->counted_ms + COUNT_MS - now_ms;
}

/* What PgBouncer has carried out is unknown after a command without a response. */
static void step_failed(struct pool *pool, const char *cause)
{
	char text[sizeof(pool->failure)];
	int64_t now_ms = clock_boot_ms();
	pool->inspected = pool->paused_by_us = false;
	if (pool->process.pid == 0)
		return;
	pool->retry_ms = now_ms + RETRY_MS;
	if (now_ms - pool->started_ms < STARTUP_MS)
		return;
	pool->silences++;
	pool->retry_ms = now_ms + RESTART_MS;
	snprintf(text, sizeof(text), "PgBouncer's admin console does not respond: %.200s", cause);
	utf8_copy(pool->failure, sizeof(pool->failure), text);
	if (pool->silences == SILENCES_MAX)
		event(pool->pooler->g, EVENT_POOLER_EXITED, .pool = pool_name(pool->kind),
			.reason = text);
}

static void run(struct co *co)
{
	struct pool *pool = (struct pool *)co;
	co_fn step;
	CO_BEGIN(co);
	for (;;) {
		step = next_step(pool, clock_boot_ms());
		if (step == NULL) {
			co_sleep(co, idle_ms(pool, clock_boot_ms()));
			pool->idle_ticket = co->serial;
			CO_WAIT(co);
			continue;
		}
		/* The step begins in a later turn of the loop, when there may be a newer notice. */
		pool->step.notice_serial = pool->pooler->notice_serial;
		co_call(co, &pool->step.co, step);
		CO_WAIT(co);
		if (!co->ok)
			step_failed(pool, co->note);
		else if (pool->inspected)
			pool->silences = 0;
	}
	CO_END(co);
}

void pool_wake(struct pool *pool)
{
	co_wake(&pool->co, pool->idle_ticket, true, "");
}

void pool_start(struct pool *pool)
{
	struct pooler *pl = pool->pooler;
	pgc_init(&pool->admin, &pl->g->loop, "PgBouncer");
	pool->step.pool = pool;
	pool->backends = json_array();
	if ((pl->g->welcome.poolers & WELCOME_POOLERS_KNOWN) == 0) {
		snprintf(pool->failure, sizeof(pool->failure),
			"the running supervisor is of an earlier release: run pgregentctl upgrade");
		return;
	}
	co_start(&pool->co, pl->pg->h, run, NULL, NULL);
}
