/* The steps that change or read one PgBouncer. pool.c chooses among them.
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

#define ORDER_MS  2000
#define ADMIN_MS  3000
#define LOGINS_MS 1000 /* for the logins in progress before a pause */
#define POLL_MS	  2

static void order(struct pool_step *step, struct msg_pooler message, const struct buf *tail)
{
	struct pool *pool = step->pool;
	message.pool = pool->kind;
	co_sleep(&step->co, ORDER_MS);
	pool->order_ticket = step->co.serial;
	(void)link_send(pool->pooler->g, MSG_POOLER_ORDER, ++pool->order_id, &message,
		tail != NULL ? tail->data : NULL, tail != NULL ? tail->len : 0, NULL, 0);
}

/* PgBouncer has checked every text that is read here. */
static int number_of(const char *text)
{
	return (int)strtol(text, NULL, 10);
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

const char *console_cell(const PGresult *rows, int row, const char *column)
{
	int number = PQfnumber(rows, column);
	return number >= 0 ? PQgetvalue(rows, row, number) : "";
}

static int sum_of(const PGresult *rows, const char *column)
{
	int sum = 0;
	for (int row = 0; row < PQntuples(rows); row++) {
		if (!str_eq(console_cell(rows, row, "database"), "pgbouncer"))
			sum += number_of(console_cell(rows, row, column));
	}
	return sum;
}

static const char *config_value(const PGresult *rows, const char *name)
{
	for (int row = 0; row < PQntuples(rows); row++) {
		if (str_eq(console_cell(rows, row, "key"), name))
			return console_cell(rows, row, "value");
	}
	return "";
}

static struct pool_queue longest_queue(const PGresult *rows)
{
	struct pool_queue queue = { .longest_s = 0 };
	for (int row = 0; row < PQntuples(rows); row++) {
		if (number_of(console_cell(rows, row, "maxwait")) <= queue.longest_s)
			continue;
		queue.longest_s = number_of(console_cell(rows, row, "maxwait"));
		queue.waiting = number_of(console_cell(rows, row, "cl_waiting"));
		queue.busy_servers = number_of(console_cell(rows, row, "sv_active"));
		utf8_copy(queue.database, sizeof(queue.database),
			console_cell(rows, row, "database"));
		utf8_copy(queue.role, sizeof(queue.role), console_cell(rows, row, "user"));
	}
	return queue;
}

int pool_clients_of(const PGresult *pools)
{
	return sum_of(pools, "cl_active") + sum_of(pools, "cl_waiting");
}

static void take_counts(struct pool *pool, const PGresult *rows)
{
	pool->queue = longest_queue(rows);
	stale_page(pool->pooler->g);
	pool->waiting = sum_of(rows, "cl_waiting");
	pool->clients = pool_clients_of(rows);
	pool->servers =
		sum_of(rows, "sv_active") + sum_of(rows, "sv_idle") + sum_of(rows, "sv_used");
	pool->counted_ms = clock_boot_ms();
}

/* A session keeps its server connection until the client leaves, so it is not waited for. */
static void take_sample(struct pool *pool, const PGresult *rows)
{
	char text[LIMIT_PATH];
	bool sessions = str_eq_nocase(ini_parameter(pool, "pool_mode", "", text), "session");
	bool stays = pool_notice_of(pool) != NULL;
	json_array_clear(pool->backends);
	for (int row = 0; !sessions && row < PQntuples(rows); row++) {
		if ((stays || str_eq(console_cell(rows, row, "close_needed"), "1")) &&
			!ini_is_session_database(pool, console_cell(rows, row, "database")))
			json_array_append_new(pool->backends,
				json_pack("{s:i,s:s}", "pid",
					number_of(console_cell(rows, row, "remote_pid")), "user",
					console_cell(rows, row, "user")));
	}
	pool->sampled_ms = clock_boot_ms();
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

void pool_ask_step(struct co *co)
{
	CO_BEGIN(co);
	order((struct pool_step *)co, (struct msg_pooler){ .op = POOLER_ASK }, NULL);
	CO_WAIT(co);
	CO_END(co);
}

void pool_stop_step(struct co *co)
{
	CO_BEGIN(co);
	order((struct pool_step *)co, (struct msg_pooler){ .op = POOLER_STOP }, NULL);
	CO_WAIT(co);
	CO_END(co);
}

void pool_deadline_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	order(step, pool_pause_order(pool, POOLER_DEADLINE), NULL);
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
		pool_retry_later(pool, err.text);
		return false;
	}
	buf_addf(&tail, "2%c%s%c%s%c", '\0', program, '\0', ini, '\0');
	pool->started_ms = clock_boot_ms();
	pool->reload_due = false;
	order(step, (struct msg_pooler){ .op = POOLER_START }, &tail);
	return true;
}

void pool_check_port(struct pool_step *step)
{
	struct pool *pool = step->pool;
	pool->port_check.names = http_dns(pool->pooler->g->http);
	pool->port_check.port = pool->pooler->set.listen[pool->kind].port;
	memcpy(pool->port_check.hosts, pool->pooler->set.listen[pool->kind].hosts, LIMIT_URL);
	co_call(&step->co, &pool->port_check.co, port_check_step);
}

void pool_start_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	pool_check_port(step);
	CO_WAIT(co);
	if (!co->ok)
		pool_retry_later(pool, co->note);
	if (!co->ok || !pool_wanted(pool) || !order_start(step))
		CO_RETURN(co, true, "not started");
	CO_WAIT(co);
	if (pool->process.pid == 0 && clock_boot_ms() >= pool->retry_ms)
		pool_retry_later(pool, "the supervisor could not start PgBouncer");
	CO_END(co);
}

void pool_inspect_step(struct co *co)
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
	pool->reload_due |= number_of(config_value(co->res, "default_pool_size")) !=
			    number_of(pool_size(pool, text));
	pool->version = pool->admin.server_version;
	pool->inspected = true;
	pool->old = (struct pool_old_connections){ .look_ms = clock_boot_ms() };
	if (pool->failure[0] != '\0')
		turn_want(pool->pooler->g, "pooler");
	pool->failure[0] = '\0';
	CO_END(co);
}

/* Finds the role, database and address that have the most client connections. */
static void take_holder(struct pool *pool, const PGresult *rows)
{
	struct pool_holder *holder = &pool->holder;
	json_auto_t *counts = json_object();
	holder->count = 0;
	for (int row = 0; row < PQntuples(rows); row++) {
		const char *role = console_cell(rows, row, "user"),
			   *database = console_cell(rows, row, "database");
		const char *address = console_cell(rows, row, "addr");
		char key[4 * LIMIT_NAME];
		snprintf(key, sizeof(key), "%.64s\n%.64s\n%.64s", role, database, address);
		int count = (int)json_integer_value(json_object_get(counts, key)) + 1;
		json_object_set_new_nocheck(counts, key, json_integer(count));
		if (count <= holder->count || str_eq(database, "pgbouncer"))
			continue;
		holder->count = count;
		utf8_copy(holder->role, sizeof(holder->role), role);
		utf8_copy(holder->database, sizeof(holder->database), database);
		utf8_copy(holder->address, sizeof(holder->address), address);
	}
}

void pool_count_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	command(step, "SHOW POOLS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_counts(pool, co->res);
	if (pool->version >= 12100 && pool->servers > 0) {
		command(step, "SHOW SERVERS");
		CO_WAIT(co);
		REQUIRE_RESPONSE(co);
		stale_servers_examine(pool, co->res);
	}
	if (strstr(pool->check.failure, "max_client_conn") == NULL) {
		pool->holder.count = 0;
		CO_RETURN(co, true, "counted");
	}
	command(step, "SHOW CLIENTS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_holder(pool, co->res);
	CO_END(co);
}

static void restore_pool_size(struct pool_step *step)
{
	char text[LIMIT_PATH], sql[64];
	snprintf(sql, sizeof(sql), "SET default_pool_size = %d",
		number_of(pool_size(step->pool, text)));
	command(step, sql);
}

/* With a pool size of 1, a pool that has a connection opens no other one. PgBouncer may handle a
 * command one turn of its loop before an earlier signal, and would begin a login in between if that
 * command restored the size. So a command without an effect comes first. */
void pool_pause_step(struct co *co)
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
	order(step, pool_pause_order(pool, POOLER_PAUSE), NULL);
	CO_WAIT(co);
	pool->paused_by_us = pool->process.paused_until_ms != 0;
	if (pool->paused_ms == 0 && pool_must_wait(pool))
		pool->paused_ms = clock_boot_ms();
	command(step, "SHOW POOLS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_counts(pool, co->res);
	restore_pool_size(step);
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	CO_END(co);
}

static void reconnect_next(struct pool_step *step)
{
	AUTO(buf) sql = BUF_INIT(LIMIT_PATH);
	stale_servers_take_command(step->pool, &sql);
	command(step, buf_str(&sql));
}

/* RECONNECT interrupts logins as a pause does, so it waits for them in the same way. Nothing is
 * urgent here, so the step is put off if they do not end. */
void pool_reconnect_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	step->until_ms = clock_boot_ms() + LOGINS_MS;
	command(step, "SET default_pool_size = 1");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	while (stale_servers_due(pool) && !pool_must_wait(pool) &&
		clock_boot_ms() < step->until_ms) {
		command(step, "SHOW POOLS");
		CO_WAIT(co);
		REQUIRE_RESPONSE(co);
		if (sum_of(co->res, "sv_login") > 0)
			co_sleep(co, POLL_MS);
		else
			reconnect_next(step);
		CO_WAIT(co);
	}
	pool->stale.retry_ms = clock_boot_ms() + LOGINS_MS;
	restore_pool_size(step);
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	CO_END(co);
}

/* The next reload brings the last parameters that PgBouncer accepted, if there are any. */
static void take_reload_result(struct pool *pool, const char *loaded)
{
	json_t *parameters = json_object_get(pool->pooler->set.section, "parameters");
	memcpy(pool->loaded, pool->wanted, sizeof(pool->loaded));
	pool->old.look_ms = clock_boot_ms();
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

void pool_reload_step(struct co *co)
{
	STEP(co);
	struct err err = ERR_INIT;
	CO_BEGIN(co);
	/* The section may have been removed since this step was chosen. */
	if (!pool_wanted(pool))
		CO_RETURN(co, true, "not wanted");
	pool->reload_due = false;
	/* A former standby leader keeps running, and its statements may finish. */
	pool->old.leader_changed = pool->kind == POOL_WRITE && pool->old.member[0] != '\0' &&
				   !str_eq(pool->old.member, pool->route.server.member) &&
				   !pool->pooler->g->set.standby_cluster;
	memcpy(pool->old.member, pool->route.server.member, sizeof(pool->old.member));
	ini_mark(pool, pool->wanted);
	if (ini_write(pool, &err) != ERR_OK) {
		pool_retry_later(pool, err.text);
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

void pool_resume_step(struct co *co)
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

void pool_sample_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	command(step, "SHOW SERVERS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	take_sample(pool, co->res);
	pool->sampled_serial = step->notice_serial;
	notices_progress(pool->pooler);
	CO_END(co);
}

void pool_end_old_step(struct co *co)
{
	STEP(co);
	CO_BEGIN(co);
	command(step, "SHOW SERVERS");
	CO_WAIT(co);
	REQUIRE_RESPONSE(co);
	old_connections_end(pool, co->res);
	CO_END(co);
}
