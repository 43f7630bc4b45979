/* Replaces PgBouncer's server connections when they have fallen behind the catalog.
 *
 * PgBouncer 1.21 and later prepare a statement once on each server connection, for all clients.
 * When a migration changes its result type, it fails there with "cached plan must not change result
 * type", however often a client prepares it again. And ALTER ROLE ... SET reaches only new
 * connections. A database is examined only while a connection to it has prepared statements, so an
 * idle one costs nothing. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/model/defaults.h"
#include "common/model/session_options.h"
#include "worker/pooler/parts.h"

#define STATEMENT_MS   10000
#define REMEMBERED_MAX 4096
/* A large catalog is read less often, so that this takes a small share of one backend. */
#define REST_FACTOR 10
#define REST_MAX_MS 10000
#define OPTIONS                                                                                    \
	REMOTE_SESSION_OPTIONS USER_DATABASE_OPTIONS                                               \
		" -c statement_timeout=" DEFAULT_AS_TEXT(STATEMENT_MS)

/* It changes with the columns and names of tables, views and row types, and with functions.
 * Temporary tables and partitions come and go without a migration. */
static const char fingerprint_sql[] =
	"SELECT concat((SELECT sum(hashtext(concat_ws(' ', c.oid, relname, relnamespace, attnum,"
	" a.xmin))) FROM pg_class c JOIN pg_attribute a ON attrelid = c.oid WHERE c.oid >= 16384"
	" AND attrelid >= 16384 AND attnum > 0 AND relkind IN ('r', 'p', 'v', 'm', 'f', 'c')"
	" AND relpersistence <> 't' AND NOT relispartition), ' ',"
	" (SELECT sum(hashtext(concat_ws(' ', oid, xmin))) FROM pg_proc WHERE oid >= 16384))";

static const char *first_key(json_t *object)
{
	return json_object_iter_key(json_object_iter(object));
}

static bool ask_next_database(struct stale_servers *s)
{
	const char *name = first_key(s->unexamined);
	if (name == NULL || !s->pool->route.usable || pool_notice_of(s->pool) != NULL ||
		!str_copy(s->database, sizeof(s->database), name) ||
		!route_configure(s->pool, &s->pool->route.server, s->database, OPTIONS, &s->conn))
		return false;
	json_object_del(s->unexamined, s->database);
	s->asked_ms = clock_boot_ms();
	co_sql(&s->co, &s->conn, fingerprint_sql, NULL, 0, STATEMENT_MS);
	return true;
}

static void warn_once(struct stale_servers *s)
{
	AUTO(buf) shown = BUF_INIT(LIMIT_PATH);
	if (json_object_get(s->unreadable, s->database) != NULL)
		return;
	json_object_set_new_nocheck(s->unreadable, s->database, json_true());
	buf_add_shown(&shown, s->database);
	log_warning(
		"could not check for schema changes, retrying; if clients of the pooler get \"cached plan must not change result type\", run pgregentctl reload database=%s: %s",
		buf_str(&shown), s->co.note);
}

/* Without an earlier fingerprint, the statements may have been prepared for any schema. */
static void take_fingerprint(struct stale_servers *s)
{
	if (json_object_size(s->fingerprints) + json_object_size(s->unreadable) > REMEMBERED_MAX)
		stale_servers_forget(s->pool);
	if (!s->co.ok || PQntuples(s->co.res) != 1) {
		warn_once(s);
		return;
	}
	json_object_del(s->unreadable, s->database);
	const char *now = PQgetvalue(s->co.res, 0, 0);
	if (str_eq(json_string_value(json_object_get(s->fingerprints, s->database)), now))
		return;
	json_object_set_new_nocheck(s->fingerprints, s->database, json_string(now));
	json_object_set_new_nocheck(s->due, s->database, json_true());
	pool_wake(s->pool);
}

static int64_t rest_ms(const struct stale_servers *s)
{
	int64_t ms = REST_FACTOR * (clock_boot_ms() - s->asked_ms);
	return ms < REST_MAX_MS ? ms : REST_MAX_MS;
}

static void examine_step(struct co *co)
{
	struct stale_servers *s = (struct stale_servers *)co;
	CO_BEGIN(co);
	while (ask_next_database(s)) {
		CO_WAIT(co);
		take_fingerprint(s);
		pgc_close(&s->conn);
		co_sleep(co, rest_ms(s));
		CO_WAIT(co);
	}
	CO_END(co);
}

void stale_servers_examine(struct pool *pool, const PGresult *servers)
{
	struct stale_servers *s = &pool->stale;
	if (co_busy(&s->co))
		return;
	json_object_clear(s->unexamined);
	for (int row = 0; row < PQntuples(servers); row++) {
		const char *database = console_cell(servers, row, "database");
		int64_t count;
		if (str_to_i64(console_cell(servers, row, "prepared_statements"), &count) &&
			count > 0 && !ini_is_session_database(pool, database))
			json_object_set_new_nocheck(s->unexamined, database, json_true());
	}
	if (json_object_size(s->unexamined) > 0)
		co_start(&s->co, pool->pooler->pg->h, examine_step, NULL, NULL);
}

void stale_servers_take_role_settings(struct pool *pool, const char *fingerprint)
{
	struct stale_servers *s = &pool->stale;
	if (str_eq(s->role_settings, fingerprint))
		return;
	s->all_due |= s->role_settings[0] != '\0';
	utf8_copy(s->role_settings, sizeof(s->role_settings), fingerprint);
	pool_wake(pool);
}

bool stale_servers_due(const struct pool *pool)
{
	return pool->stale.all_due || json_object_size(pool->stale.due) > 0;
}

/* PgBouncer lets each connection finish its transaction. */
void stale_servers_take_command(struct pool *pool, struct buf *out)
{
	struct stale_servers *s = &pool->stale;
	const char *database = s->all_due ? NULL : first_key(s->due);
	buf_adds(out, "RECONNECT");
	if (database == NULL) {
		s->all_due = false;
		json_object_clear(s->due);
		return;
	}
	buf_adds(out, " ");
	buf_add_quoted(out, '"', database);
	json_object_del(s->due, database);
}

void stale_servers_forget(struct pool *pool)
{
	json_object_clear(pool->stale.fingerprints);
	json_object_clear(pool->stale.unreadable);
}

void stale_servers_init(struct pool *pool)
{
	struct stale_servers *s = &pool->stale;
	s->pool = pool;
	s->unexamined = json_object();
	s->fingerprints = json_object();
	s->unreadable = json_object();
	s->due = json_object();
	pgc_init(&s->conn, &pool->pooler->g->loop, "pooler schema check");
}
