/* Brings one PgBouncer into the state that its route and the notices demand, one step at a time.
 *
 * Two properties of PgBouncer shape the steps. A pause or a reload closes server connections that
 * are still logging in, and counts each as a failed login. And after a failed login, a pool without
 * connections disconnects every client that needs one, until a login succeeds. So a reload happens
 * only during a pause, and a planned pause begins only when no login is in progress. Worker
 * process.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/model/defaults.h"
#include "worker/pooler/parts.h"

#define ORDER_MS       2000
#define ADMIN_MS       3000
#define SILENCES_MAX   4    /* commands in a row without a response; then it is restarted */
#define LOGINS_MS      1000 /* for the logins in progress before a pause */
#define POLL_MS	       2
#define SAMPLE_MS      4 /* between looks at the connections to a server that stops */
#define COUNT_MS       5000
#define STARTUP_MS     5000  /* its socket may be missing for so long after the start */
#define CALM_MS	       30000 /* a run of that length forgets earlier failures */
#define RETRY_MS       20
#define RESTART_MS     100 /* after the first failure; doubled up to RESTART_MAX_MS */
#define RESTART_MAX_MS 10000

/* ---- the supervisor ---- */

static void order(struct pool_step *step, struct msg_pooler message, const struct buf *tail)
{
	struct pool *pool = step->pool;
	message.pool = pool->kind;
	co_sleep(&step->co, ORDER_MS);
	pool->order_ticket = step->co.serial;
	(void)link_send(pool->pooler->g, MSG_POOLER_ORDER, ++pool->order_id, &message,
		tail != NULL ? tail->data : NULL, tail != NULL ? tail->len : 0, NULL, 0);
}

static void retry_later(struct pool *pool, const char *failure)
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
	retry_later(pool, text);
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

static const struct stop_notice *notice_of(const struct pool *pool)
{
	return notices_find(pool->pooler, &pool->route.server);
}

static bool must_wait(const struct pool *pool)
{
	return !pool->route.usable || notice_of(pool) != NULL;
}

/* A pause for a server that still serves ends with that server's notice. */
static struct msg_pooler pause_order(const struct pool *pool, enum pooler_op op)
{
	const struct stop_notice *notice = pool->route.usable ? notice_of(pool) : NULL;
	return (struct msg_pooler){ .op = op,
		.paused_until_ms = notice != NULL ? notice->until_ms : clock_boot_ms() + PAUSE_MS,
		.paused_for_us = notice != NULL ? notice->started_us : 0 };
}

static bool deadline_outdated(const struct pool *pool)
{
	struct msg_pooler wanted = pause_order(pool, POOLER_DEADLINE);
	return wanted.paused_for_us != 0
		       ? wanted.paused_until_ms != pool->process.paused_until_ms
		       : wanted.paused_until_ms - pool->process.paused_until_ms >= PAUSE_MS / 3;
}

static const char *pool_size(const struct pool *pool, char text[static LIMIT_PATH])
{
	return ini_parameter(
		pool, "default_pool_size", DEFAULT_AS_TEXT(POOLER_DEFAULT_POOL_SIZE), text);
}

/* ---- the admin console ---- */

static void command(struct pool_step *step, const char *sql)
{
	co_sql(&step->co, &step->pool->admin, sql, NULL, 0, ADMIN_MS);
}

static void address_console(struct pool *pool)
{
	struct pgc_params params = { .count = 0 };
	char port[16];
	snprintf(port, sizeof(port), "%d", pool->pooler->set.listen[pool->kind].port);
	if (!pgc_params_set(&params, "host", pool->pooler->g->welcome.runtime_dir) ||
		!pgc_params_set(&params, "port", port) ||
		!pgc_params_set(&params, "user", "pgbouncer") ||
		!pgc_params_set(&params, "dbname", "pgbouncer") ||
		!pgc_configure(&pool->admin, &params))
		log_error("could not build the connection parameters: out of memory");
	pgc_params_done(&params);
}

static const char *cell(const PGresult *rows, int row, const char *column)
{
	int number = PQfnumber(rows, column);
	return number >= 0 ? PQgetvalue(rows, row, number) : "";
}

static int sum_of(const PGresult *rows, const char *column)
{
	int sum = 0;
	for (int row = 0; row < PQntuples(rows); row++) {
		if (!str_eq(cell(rows, row, "database"), "pgbouncer"))
			sum += atoi(cell(rows, row, column));
	}
	return sum;
}

static const char *config_value(const PGresult *rows, const char *name)
{
	for (int row = 0; row < PQntuples(rows); row++) {
		if (str_eq(cell(rows, row, "key"), name))
			return cell(rows, row, "value");
	}
	return "";
}

static void take_counts(struct pool *pool, const PGresult *rows)
{
	pool->waiting = sum_of(rows, "cl_waiting");
	pool->clients = sum_of(rows, "cl_active") + pool->waiting;
	pool->servers =
		sum_of(rows, "sv_active") + sum_of(rows, "sv_idle") + sum_of(rows, "sv_used");
	pool->counted_ms = clock_boot_ms();
}

/* A session keeps its server connection until the client leaves, so it is not waited for. */
static void take_sample(struct pool *pool, const PGresult *rows)
{
	char text[LIMIT_PATH];
	bool sessions = str_eq_nocase(ini_parameter(pool, "pool_mode", "", text), "session");
	bool stays = notice_of(pool) != NULL;
	json_array_clear(pool->backends);
	for (int row = 0; !sessions && row < PQntuples(rows); row++) {
		if (stays || str_eq(cell(rows, row, "close_needed"), "1"))
			json_array_append_new(pool->backends,
				json_pack("{s:i,s:s}", "pid", atoi(cell(rows, row, "remote_pid")),
					"user", cell(rows, row, "user")));
	}
	pool->sampled_ms = clock_boot_ms();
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
}

/* ---- steps ---- */

#define STEP(co)                                                                                   \
	struct pool_step *step = (struct pool_step *)(co);                                         \
	struct pool *pool = step->pool

/* Ends the step if the last command got no response. */
#define REQUIRE_RESPONSE(co)                                                                       \
	do {                                                                                       \
		if (!(co)->ok) {                                                                   \
			char cause[sizeof((co)->note)];                                            \
			memcpy(cause, (co)->note, sizeof(cause));                                  \
			CO_RETURN(co, false, "%s", cause);                                         \
		}                                                                                  \
	} while (0)

static void ask_step(struct co *co)
{
	CO_BEGIN(co);
	order((struct pool_step *)co, (struct msg_pooler){ .op = POOLER_ASK }, NULL);
	CO_WAIT(co);
	CO_END(co);
}

static void stop_step(struct co *co)
{
	CO_BEGIN(co);
	order((struct pool_step *)co, (struct msg_pooler){ .op = POOLER_STOP }, NULL);
	CO_WAIT(co);
	CO_END(co);
}

static void deadline_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	order(step, pause_order(pool, POOLER_DEADLINE), NULL);
	CO_WAIT(co);
	CO_END(co);
}

static bool order_start(struct pool_step *step)
{
	struct pool *pool = step->pool;
	struct err err = ERR_INIT;
	char program[LIMIT_PATH], ini[LIMIT_PATH];
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME);
	if (pooler_find_program(pool->pooler->g->tree, program, &err) != ERR_OK ||
		ini_write(pool, &err) != ERR_OK || !ini_path(pool, ini)) {
		retry_later(pool, err.text);
		return false;
	}
	buf_addf(&tail, "2%c%s%c%s%c", '\0', program, '\0', ini, '\0');
	pool->started_ms = clock_boot_ms();
	pool->reload_due = false;
	order(step, (struct msg_pooler){ .op = POOLER_START }, &tail);
	return true;
}

static void start_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	if (!order_start(step))
		CO_RETURN(co, true, "not started");
	CO_WAIT(co);
	if (pool->process.pid == 0 && clock_boot_ms() >= pool->retry_ms)
		retry_later(pool, "the supervisor could not start PgBouncer");
	CO_END(co);
}

static void inspect_step(struct co *co)
{
	STEP(co);
	char text[LIMIT_PATH];
	CO_BEGIN(co);
	address_console(pool);
	command(step, "SHOW CONFIG");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	utf8_copy(pool->loaded, sizeof(pool->loaded), config_value(co->res, "syslog_ident"));
	/* A worker that died while it prepared a pause has left a pool size of 1. */
	pool->reload_due |=
		atoi(config_value(co->res, "default_pool_size")) != atoi(pool_size(pool, text));
	pool->version = pool->admin.server_version;
	pool->inspected = true;
	if (pool->failure[0] != '\0')
		turn_want(pool->pooler->g, "pooler");
	pool->failure[0] = '\0';
	CO_END(co);
}

static void count_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	command(step, "SHOW POOLS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_counts(pool, co->res);
	CO_END(co);
}

static void restore_pool_size(struct pool_step *step)
{
	char text[LIMIT_PATH], sql[64];
	snprintf(sql, sizeof(sql), "SET default_pool_size = %d", atoi(pool_size(step->pool, text)));
	command(step, sql);
}

/* With a pool size of 1, a pool that has a connection opens no other one. PgBouncer handles a
 * signal one turn of its loop later than a command, so two commands stand before and after the
 * signal. */
static void pause_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	step->until_ms = clock_boot_ms() + LOGINS_MS;
	command(step, "SET default_pool_size = 1");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	for (;;) {
		command(step, "SHOW POOLS");
		CO_WAIT(co);
		if (!co->ok || !pool->route.usable || sum_of(co->res, "sv_login") == 0 ||
			clock_boot_ms() >= step->until_ms)
			break;
		co_sleep(co, POLL_MS);
		CO_WAIT(co);
	}
	order(step, pause_order(pool, POOLER_PAUSE), NULL);
	CO_WAIT(co);
	pool->paused_by_us = pool->process.paused_until_ms != 0;
	if (pool->paused_ms == 0 && must_wait(pool))
		pool->paused_ms = clock_boot_ms();
	restore_pool_size(step);
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	command(step, "SHOW POOLS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_counts(pool, co->res);
	CO_END(co);
}

/* The next reload brings the last parameters that PgBouncer accepted, if there are any. */
static void take_reload_result(struct pool *pool, const char *loaded)
{
	json_t *parameters = json_object_get(pool->pooler->set.section, "parameters");
	memcpy(pool->loaded, pool->wanted, sizeof(pool->loaded));
	if (str_eq(loaded, pool->wanted))
		return;
	json_decref(pool->bad_parameters);
	pool->bad_parameters = parameters != NULL ? json_incref(parameters) : json_object();
	snprintf(pool->refused, sizeof(pool->refused), "%s",
		pool->good_parameters != NULL
			? "the previous values stay in force"
			: "only the values before the wrong one are in force");
	turn_want(pool->pooler->g, "pooler");
}

static void reload_step(struct co *co)
{
	STEP(co);
	struct err err = ERR_INIT;
	CO_BEGIN(co);
	pool->reload_due = false;
	ini_mark(pool, pool->wanted);
	if (ini_write(pool, &err) != ERR_OK) {
		retry_later(pool, err.text);
		pool->inspected = false;
		CO_RETURN(co, true, "not written");
	}
	/* Only newer versions report a file that they cannot load. */
	command(step, "RELOAD");
	CO_WAIT(co);
	command(step, "SHOW CONFIG");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_reload_result(pool, config_value(co->res, "syslog_ident"));
	CO_END(co);
}

static void resume_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	command(step, "RESUME");
	CO_WAIT(co);
	/* PgBouncer answers with an error if the pause has ended already. */
	if (!co->ok && co->sqlstate[0] == '\0')
		REQUIRE_RESPONSE(co);
	if (pool->paused_ms != 0)
		event(pool->pooler->g, EVENT_POOLER_RESUMED, .pool = pool_name(pool->kind),
			.duration_ms = clock_boot_ms() - pool->paused_ms);
	pool->paused_ms = 0;
	pool->counted_ms = clock_boot_ms() - COUNT_MS + COUNT_MS / 10;
	order(step, (struct msg_pooler){ .op = POOLER_DEADLINE }, NULL);
	CO_WAIT(co);
	CO_END(co);
}

static void sample_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	step->notice_serial = pool->pooler->notice_serial;
	command(step, "SHOW SERVERS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_sample(pool, co->res);
	pool->sampled_serial = step->notice_serial;
	notices_progress(pool->pooler);
	CO_END(co);
}

/* ---- the choice of the next step ---- */

static co_fn step_without_process(const struct pool *pool)
{
	/* The port stays closed until clients can log in, so that they try the next node. */
	bool due = pool_wanted(pool) && pool->route.usable && pool->route.login_error[0] == '\0';
	return due && !pool->pooler->shutting_down ? start_step : NULL;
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
	if (!pool->process_known)
		return ask_step;
	if (pool->process.stopping)
		return NULL;
	if (pool->process.pid != 0 && (!pool_wanted(pool) || pool->silences >= SILENCES_MAX))
		return stop_step;
	if (now_ms < pool->retry_ms)
		return NULL;
	if (pool->process.pid == 0)
		return step_without_process(pool);
	if (!pool->inspected)
		return inspect_step;
	if (!pool->route.known)
		return NULL;
	ini_mark(pool, pool->wanted);
	if (ini_needs_restart(pool->loaded, pool->wanted))
		return stop_step;
	bool reloads =
		pool->route.usable && (pool->reload_due || !str_eq(pool->loaded, pool->wanted));
	if ((reloads || must_wait(pool)) && !pool->paused_by_us)
		return pause_step;
	if (reloads)
		return reload_step;
	if (paused && !must_wait(pool))
		return resume_step;
	if (pool->route.usable)
		record_server(pool);
	if (paused && deadline_outdated(pool))
		return deadline_step;
	if (sample_wanted(pool) && now_ms >= pool->sampled_ms + SAMPLE_MS)
		return sample_step;
	return now_ms >= pool->counted_ms + COUNT_MS ? count_step : NULL;
}

static int64_t idle_ms(const struct pool *pool, int64_t now_ms)
{
	if (now_ms < pool->retry_ms)
		return pool->retry_ms - now_ms;
	if (!pool->inspected || !pool->route.known)
		return COUNT_MS;
	if (sample_wanted(pool))
		return SAMPLE_MS;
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
