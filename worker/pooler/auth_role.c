/* The primary creates the role with which PgBouncer looks up passwords, and in each database the
 * view that this role reads. A new database inherits the view from template1. lookup.h has the SQL.
 * Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/pooler/lookup.h"
#include "worker/pooler/parts.h"
#include "worker/postgres/client/sql_text.h"
#include "worker/postgres/client/state_query.h"

#define STATEMENT_MS 10000
#define RETRY_MS     1000
#define SQL_BYTES    8192
/* No synchronous standby may be there yet. Citus must not send the statements to other groups, and
 * the event triggers of a database are not for them. */
#define BEGIN_SQL                                                                                  \
	"BEGIN; SET LOCAL synchronous_commit = local; SET LOCAL lock_timeout = 2000;"              \
	" SET LOCAL session_replication_role = replica;"                                           \
	" SET LOCAL citus.enable_ddl_propagation = off; DO "

struct auth_role {
	struct co co;
	struct pooler *pooler;
	struct pgc catalog, database;
	uint64_t generation; /* of the postmaster that the following is about */
	unsigned serial, pass_serial;
	bool role_made, role_enabled;
	bool first_pass_due; /* this member has bootstrapped the cluster, which has no role yet */
	bool drops_old_function;
	int64_t unneeded_since_ms; /* of that function; 0 = a pooler may need it */
	json_t *installed;	   /* an object with the OIDs of databases as keys */
	PGresult *databases;
	int row;
	int64_t next_ms;
	char failure[400], pass_failure[400];
};

/* The route check relies on the agent's database, so that one comes last, and is checked always. */
static const char databases_sql[] =
	"SELECT oid, datname, has_database_privilege($1::name, oid, 'CONNECT') AND (datname <>"
	" current_database() OR to_regnamespace('" LOOKUP_SCHEMA "') IS NOT NULL),"
	" (SELECT rolcanlogin AND rolconnlimit <> 0 AND coalesce(rolvaliduntil > now(), true)"
	" FROM pg_roles WHERE rolname = $1::name) FROM pg_database"
	" WHERE datallowconn AND datconnlimit <> -2 ORDER BY datname = current_database()";

static void run_block(struct auth_role *a, struct pgc *conn, const struct buf *block)
{
	AUTO(buf) sql = BUF_INIT(2 * SQL_BYTES);
	buf_adds(&sql, BEGIN_SQL);
	sql_add_literal(&sql, buf_str(block));
	buf_adds(&sql, "; COMMIT");
	if (block->failed || sql.failed)
		co_wake(&a->co, co_ticket(&a->co), false, "out of memory");
	else
		co_sql(&a->co, conn, buf_str(&sql), NULL, 0, STATEMENT_MS);
}

static void change_role(
	struct auth_role *a, void (*add_sql)(const struct pooler_settings *set, struct buf *block))
{
	AUTO(buf) block = BUF_INIT(SQL_BYTES);
	add_sql(&a->pooler->set, &block);
	run_block(a, &a->catalog, &block);
}

static void prepare_database(struct auth_role *a)
{
	AUTO(buf) block = BUF_INIT(SQL_BYTES);
	lookup_prepare_database(&a->pooler->set, a->drops_old_function, &block);
	run_block(a, &a->database, &block);
}

static bool needs_preparing(struct auth_role *a)
{
	return (json_object_get(a->installed, PQgetvalue(a->databases, a->row, 0)) == NULL ||
		       !str_eq(PQgetvalue(a->databases, a->row, 2), "t")) &&
	       pgctx_params_local_in(
		       a->pooler->pg, &a->database, PQgetvalue(a->databases, a->row, 1));
}

/* One database that cannot take the view must not keep the others from getting it. */
static void take_result(struct auth_role *a)
{
	char text[sizeof(a->pass_failure) + sizeof(a->co.note)];
	pgc_close(&a->database);
	if (a->co.ok) {
		json_object_set_new(a->installed, PQgetvalue(a->databases, a->row, 0), json_true());
		return;
	}
	snprintf(text, sizeof(text), "in the database %s: %s", PQgetvalue(a->databases, a->row, 1),
		a->co.note);
	utf8_copy(a->pass_failure, sizeof(a->pass_failure), text);
}

/* Without its login, no pooler can admit a new client. */
static void notice_locked_role(struct auth_role *a)
{
	if (!a->role_enabled || PQntuples(a->databases) == 0 ||
		str_eq(PQgetvalue(a->databases, 0, 3), "t"))
		return;
	a->role_enabled = false;
	event(a->pooler->g, EVENT_POOLER_ROLE_LOCKED, .role = a->pooler->set.user);
}

/* The section may be removed while a statement runs. */
static bool pass_holds(struct auth_role *a)
{
	if (!a->co.ok)
		utf8_copy(a->pass_failure, sizeof(a->pass_failure), a->co.note);
	return a->co.ok && a->pass_serial == a->serial;
}

static void pass_step(struct co *co)
{
	struct auth_role *a = (struct auth_role *)co;
	CO_BEGIN(co);
	pgctx_params_secret(a->pooler->pg, &a->catalog);
	if (!a->role_made) {
		change_role(a, lookup_make_role);
		CO_WAIT(co);
		if (!pass_holds(a))
			CO_RETURN(co, false, "no role");
		a->role_made = true;
	}
	co_sql(co, &a->catalog, databases_sql, &a->pooler->set.user, 1, STATEMENT_MS);
	CO_WAIT(co);
	if (!pass_holds(a))
		CO_RETURN(co, false, "no list of databases");
	a->databases = co_take_rows(co);
	notice_locked_role(a);
	for (a->row = 0; a->row < PQntuples(a->databases); a->row++) {
		if (!needs_preparing(a))
			continue;
		prepare_database(a);
		CO_WAIT(co);
		take_result(a);
		if (a->pass_serial != a->serial)
			CO_RETURN(co, false, "the settings have changed");
	}
	if (!a->role_enabled) {
		change_role(a, lookup_enable_role);
		CO_WAIT(co);
		if (!pass_holds(a))
			CO_RETURN(co, false, "no login");
		a->role_enabled = true;
	}
	CO_END(co);
}

static void start_over(struct auth_role *a)
{
	a->role_made = a->role_enabled = a->drops_old_function = false;
	json_object_clear(a->installed);
}

/* A member that is missing, and whose slot is still kept, may return with any release. */
static bool old_release_may_run(const struct cluster *c)
{
	unsigned slots_of_present = 0;
	for (unsigned i = 0; i < c->member_count; i++) {
		char slot[LIMIT_SLOT_NAME];
		json_auto_t *key = json_read_str(c->members[i].json);
		const char *release = json_path_str(key, "pgregent");
		if (release != NULL && strverscmp(release, "0.4") < 0)
			return true;
		str_slot_name(c->members[i].name, slot);
		for (unsigned k = 0; k < c->retain_count; k++)
			slots_of_present += str_eq(slot, c->retain_slots[k]);
	}
	return slots_of_present < c->retain_count;
}

/* The poolers of this release get one ttl to move from the function to the views. Those of a
 * second site use the same catalog. */
static void decide_on_old_function(struct auth_role *a)
{
	int64_t now_ms = clock_boot_ms();
	if (a->drops_old_function)
		return;
	const struct other_site *site = a->pooler->site;
	if (!a->role_enabled || old_release_may_run(a->pooler->store->c) ||
		(site->linked && !site->all_report))
		a->unneeded_since_ms = 0;
	else if (a->unneeded_since_ms == 0)
		a->unneeded_since_ms = now_ms;
	else if (now_ms - a->unneeded_since_ms >= a->pooler->g->set.ttl_ms) {
		a->drops_old_function = true;
		json_object_clear(a->installed);
	}
}

static void on_pass_done(struct co *co, void *arg)
{
	struct auth_role *a = arg;
	PQclear(a->databases);
	a->databases = NULL;
	a->first_pass_due = false;
	memcpy(a->failure, a->pass_failure, sizeof(a->failure));
	if (a->pass_serial == a->serial)
		a->next_ms = clock_boot_ms() +
			     (co->result_ok ? a->pooler->g->set.loop_wait_ms : RETRY_MS);
	if (co->result_ok)
		return;
	/* The connection may be in a failed transaction, and somebody may have dropped the role. */
	pgc_close(&a->catalog);
	start_over(a);
}

static struct auth_role *auth_role_of(struct pooler *pl)
{
	if (pl->auth_role == NULL && (pl->auth_role = calloc(1, sizeof(*pl->auth_role))) != NULL) {
		pl->auth_role->pooler = pl;
		pl->auth_role->installed = json_object();
		pgc_init(&pl->auth_role->catalog, &pl->g->loop, "pooler");
		pgc_init(&pl->auth_role->database, &pl->g->loop, "pooler");
	}
	return pl->auth_role;
}

void auth_role_follow(struct pooler *pl)
{
	const struct pgctx *pg = pl->pg;
	const struct pg_sql *facts = &pg->probe->facts;
	struct auth_role *a = auth_role_of(pl);
	if (a == NULL || co_busy(&a->co))
		return;
	a->first_pass_due = pg->bootstrapping || (a->first_pass_due && pg->role == PG_ROLE_PRIMARY);
	if (pl->set.section == NULL || pg->role != PG_ROLE_PRIMARY ||
		pg->state != PG_STATE_RUNNING || pg->bootstrapping || !facts->valid ||
		facts->in_recovery) {
		a->failure[0] = '\0';
		if (a->catalog.state != PGC_CLOSED)
			pgc_close(&a->catalog);
		return;
	}
	if (a->generation != pg->h->pg.generation || a->pass_serial != a->serial)
		start_over(a);
	else if (clock_boot_ms() < a->next_ms)
		return;
	decide_on_old_function(a);
	a->generation = pg->h->pg.generation;
	a->pass_serial = a->serial;
	a->pass_failure[0] = '\0';
	co_start(&a->co, pg->h, pass_step, on_pass_done, a);
}

bool auth_role_is_coming(const struct pooler *pl)
{
	return pl->pg->bootstrapping || (pl->auth_role != NULL && pl->auth_role->first_pass_due);
}

void auth_role_forget(struct pooler *pl)
{
	if (pl->auth_role != NULL)
		pl->auth_role->serial++;
}

const char *auth_role_failure(const struct pooler *pl)
{
	return pl->auth_role != NULL ? pl->auth_role->failure : "";
}
