/* See collation.h. */
#include "worker/server/health/collation.h"

#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/postgres/client/co_sql.h"
#include "worker/server/health/database_check.h"

#define SQL_MS	     5000
#define UNCHECKED_MS 30000 /* a check that does not finish must not prevent every switchover */
#define FROM_15_0    150000

enum { COL_KEY, COL_IDENTIFIER, COL_RECORDED, COL_VERSION };

/* The columns for the locale differ between major versions, so they are read through JSON. The
 * collations that PostgreSQL has built in have no rows in pg_depend, hence pg_index. The version of
 * the database's default goes between the two parts. */
static const char list_head_sql[] =
	"WITH used AS (SELECT 0::oid AS place, '\"default\"' AS identifier,"
	" COALESCE(j->>'datlocprovider', 'c') AS provider,"
	" COALESCE(j->>'datlocale', j->>'daticulocale', datcollate::text) AS locale,"
	" j->>'daticurules' AS rules, j->>'datcollversion' AS recorded, ";
static const char list_tail_sql[] =
	" AS version FROM pg_database d, to_jsonb(d) j WHERE datname = current_database()"
	" UNION ALL SELECT c.oid, format('%s.%I', collnamespace::regnamespace, collname),"
	" collprovider::text, COALESCE(j->>'colllocale', j->>'colliculocale', collcollate::text),"
	" j->>'collicurules', collversion, pg_collation_actual_version(c.oid)"
	" FROM pg_collation c, to_jsonb(c) j WHERE collprovider IN ('c', 'i') AND c.oid IN ("
	"SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass"
	" UNION SELECT unnest(indcollation::oid[]) FROM pg_index))"
	" SELECT concat_ws(' ', CASE provider WHEN 'i' THEN 'ICU' ELSE 'libc' END,"
	" left(locale, 64), hashtext(NULLIF(substr(locale, 65), '')), hashtext(rules),"
	" getdatabaseencoding()), identifier, recorded, version"
	" FROM used WHERE provider = 'i' OR provider = 'c' AND locale NOT IN ('C', 'POSIX')"
	" ORDER BY place";
static const char default_version_sql[] = "pg_database_collation_actual_version(d.oid)";
/* Versions 13 and 14 report the C library's version only for a row of pg_collation. */
static const char old_default_version_sql[] =
	"(SELECT pg_collation_actual_version(oid) FROM pg_collation WHERE collprovider = 'c'"
	" AND collcollate::text !~* '^(c|posix)($|[.])' AND datcollate::text !~* '^c[.]' LIMIT 1)";

/* Distributions have changed the order without a new version, and before PostgreSQL 13 the C
 * library has none. The sample has each ASCII character alone, and between letters and digits, and
 * in UTF8 some of each script. The collation goes between the two parts. */
static const char order_head_sql[] = "SELECT hashtext(string_agg(s, ' ' ORDER BY s COLLATE ";
static const char order_tail_sql[] =
	", s COLLATE \"C\") COLLATE \"C\") FROM (SELECT generate_series(32, 126)"
	" UNION ALL SELECT generate_series(160, 383) UNION ALL SELECT generate_series(384, 13311, "
	"67)"
	" UNION ALL SELECT generate_series(13312, 55295, 997)"
	" UNION ALL SELECT generate_series(65536, 131071, 1999)) points (n), chr(n) c,"
	" unnest(ARRAY[c, 'a' || c || 'B', '1' || c || '1']) s";
static const char ascii_tail_sql[] =
	", s COLLATE \"C\") COLLATE \"C\") FROM generate_series(32, 126) n, chr(n) c,"
	" unnest(ARRAY[c, 'a' || c || 'B', '1' || c || '1']) s";

void collations_init(struct collations *cs, struct server *srv, struct pgc *conn)
{
	*cs = (struct collations){
		.srv = srv, .conn = conn, .known = json_object(), .in_run = json_object()
	};
}

/* ---- comparing with the leader ---- */

static const char *version_of(const json_t *result)
{
	return json_string_value(json_array_get(result, 0));
}

/* A version that only one side has is no difference: a major upgrade may have made it known. */
static void describe_difference(struct collations *cs, const char *key, const json_t *theirs)
{
	const json_t *own = json_object_get(cs->known, key);
	char text[2 * COLLATION_TEXT_BYTES] = "";
	if (own == NULL || !json_is_string(json_array_get(theirs, 1)))
		return;
	if (version_of(own) != NULL && version_of(theirs) != NULL &&
		!str_eq(version_of(own), version_of(theirs)))
		snprintf(text, sizeof(text), "collation %s has version %.60s here, and %.60s there",
			key, version_of(own), version_of(theirs));
	else if (!json_equal(json_array_get(own, 1), json_array_get(theirs, 1)))
		snprintf(text, sizeof(text), "collation %s gives another order", key);
	utf8_copy(cs->difference, sizeof(cs->difference), text);
}

static bool has_all(const json_t *results, json_t *wanted)
{
	const char *key;
	json_t *value;
	json_object_foreach(wanted, key, value)
	{
		if (json_object_get(results, key) == NULL)
			return false;
	}
	return true;
}

static void compare(struct collations *cs)
{
	bool differed = cs->difference[0] != '\0';
	const char *key;
	json_t *theirs;
	cs->difference[0] = '\0';
	json_object_foreach(cs->of_leader, key, theirs)
	{
		if (cs->difference[0] == '\0')
			describe_difference(cs, key, theirs);
	}
	if (differed != (cs->difference[0] != '\0')) {
		stale_member(cs->srv->g);
		turn_want(cs->srv->g, "collation check");
	}
}

/* On Kubernetes a leader that runs Patroni or an earlier release leaves the field in place, so the
 * field counts only until another member reports that it leads. */
static void read_status(struct collations *cs)
{
	const struct cluster *c = cs->srv->store->c;
	bool there = c->status_json != NULL && strstr(c->status_json, "\"collations\"") != NULL;
	json_auto_t *status = there ? json_read_str(c->status_json) : NULL;
	json_t *results = json_path(status, "collations.in_use");
	const char *leader = json_path_str(status, "collations.member");
	if (!json_is_object(results) || leader == NULL ||
		(member_reports_leading(cluster_leader_peek(c)) && !str_eq(leader, c->leader) &&
			!str_eq(c->leader, cs->srv->pg.name)))
		results = NULL;
	utf8_copy(cs->leader, sizeof(cs->leader), results != NULL ? leader : "");
	if (results == cs->of_leader || json_equal(results, cs->of_leader))
		return;
	json_decref(cs->of_leader);
	cs->of_leader = json_incref(results);
	cs->wants_run = !has_all(cs->in_run, results);
	compare(cs);
}

void collations_follow(struct collations *cs)
{
	const struct server *srv = cs->srv;
	if (cs->opened_ms == 0 && srv->probe.facts.valid)
		cs->opened_ms = clock_boot_ms();
	if (!srv->store->fresh || cs->store_serial == srv->store->serial)
		return;
	cs->store_serial = srv->store->serial;
	read_status(cs);
}

/* The last leader is never barred by its own earlier results. Otherwise no member could lead after
 * the operating system of all nodes was upgraded at once. */
enum collation_fitness collations_fitness(const struct server *srv)
{
	const struct collations *cs = &srv->database_check->collations;
	bool leads =
		str_eq(srv->store->c->leader, srv->pg.name) && !cluster_unlocked(srv->store->c);
	if (srv->g->set.service_check_interval_ms == 0 || leads)
		return COLLATION_FITS;
	if (cs->difference[0] != '\0')
		return str_eq(cs->leader, srv->pg.name) ? COLLATION_IN_DOUBT : COLLATION_DIFFERS;
	bool awaited = !cs->has_run && !has_all(cs->in_run, cs->of_leader) &&
		       (cs->opened_ms == 0 || clock_boot_ms() - cs->opened_ms < UNCHECKED_MS);
	return awaited ? COLLATION_IN_DOUBT : COLLATION_FITS;
}

bool collations_mismatch_is_compared(const struct collations *cs)
{
	return json_object_get(cs->of_leader, cs->mismatch.key) != NULL;
}

void collations_put(struct server *srv, json_t *status)
{
	struct collations *cs = &srv->database_check->collations;
	if (srv->g->set.service_check_interval_ms == 0)
		return;
	/* A leader that has not read every database yet keeps the rest of what /status has. */
	json_auto_t *results = json_object();
	if (!cs->has_run)
		json_object_update(results, cs->of_leader);
	json_object_update(results, cs->known);
	if (json_object_size(results) > 0)
		json_object_set_new(status, "collations",
			json_pack("{s:s,s:O}", "member", srv->pg.name, "in_use", results));
	if (cs->difference[0] != '\0')
		turn_note(srv->g, LOG_WARNING,
			"this leader sorts text differently from the last one, so indexes on text need a REINDEX: %s",
			cs->difference);
}

/* ---- reading this machine's results ---- */

/* The previous postmaster's results stay in use, so that a restart makes no member eligible. */
void collations_restart(struct collations *cs)
{
	json_object_clear(cs->in_run);
	cs->has_run = false;
	cs->opened_ms = 0;
	cs->wants_run = json_object_size(cs->of_leader) > 0;
	cs->mismatch.database[0] = '\0';
}

void collations_begin_run(struct collations *cs)
{
	json_object_clear(cs->in_run);
	cs->mismatch_in_run.database[0] = '\0';
	cs->wants_run = false;
}

void collations_end_run(struct collations *cs, bool complete)
{
	if (complete)
		json_object_clear(cs->known);
	json_object_update(cs->known, cs->in_run);
	if (complete || cs->mismatch_in_run.database[0] != '\0')
		cs->mismatch = cs->mismatch_in_run;
	cs->has_run = cs->has_run || complete;
	compare(cs);
}

static const char *column(const struct collations *cs, int col)
{
	return PQgetisnull(cs->rows, cs->at, col) ? NULL : PQgetvalue(cs->rows, cs->at, col);
}

static void note_mismatch(struct collations *cs)
{
	struct collation_mismatch *m = &cs->mismatch_in_run;
	const char *recorded = column(cs, COL_RECORDED), *version = column(cs, COL_VERSION);
	char text[2 * COLLATION_TEXT_BYTES];
	if (m->database[0] != '\0' || recorded == NULL || version == NULL ||
		str_eq(recorded, version))
		return;
	snprintf(text, sizeof(text),
		"its collation %.140s was recorded with version %.60s, and this machine has %.60s",
		column(cs, COL_IDENTIFIER), recorded, version);
	memcpy(m->database, cs->database, sizeof(m->database));
	utf8_copy(m->key, sizeof(m->key), column(cs, COL_KEY));
	utf8_copy(m->reason, sizeof(m->reason), text);
}

static void ask(struct collations *cs, const char *head, const char *middle, const char *tail)
{
	AUTO(buf) sql = BUF_INIT(4096);
	buf_addf(&sql, "%s%s%s", head, middle, tail);
	if (sql.failed)
		co_wake(&cs->co, co_ticket(&cs->co), false, "out of memory");
	else
		co_sql(&cs->co, cs->conn, buf_str(&sql), NULL, 0, SQL_MS);
}

/* Each result counts at once, because a run through hundreds of databases takes a minute. */
static void take_order(struct collations *cs)
{
	const char *key = column(cs, COL_KEY);
	json_auto_t *result =
		json_pack("[s?,s]", column(cs, COL_VERSION), PQgetvalue(cs->co.res, 0, 0));
	json_object_set(cs->in_run, key, result);
	if (json_object_size(cs->known) < COLLATIONS_MAX || json_object_get(cs->known, key) != NULL)
		json_object_set(cs->known, key, result);
	compare(cs);
	/* A switchover or the leader race may be waiting for this result. */
	stale_member(cs->srv->g);
	if (cluster_unlocked(cs->srv->store->c))
		turn_want(cs->srv->g, "collation check");
}

static void read_step(struct co *co)
{
	struct collations *cs = (struct collations *)co;
	CO_BEGIN(co);
	ask(cs, list_head_sql,
		cs->srv->probe.facts.server_version >= FROM_15_0 ? default_version_sql
								 : old_default_version_sql,
		list_tail_sql);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	PQclear(cs->rows);
	cs->rows = co_take_rows(co);
	for (cs->at = 0; cs->at < PQntuples(cs->rows); cs->at++) {
		note_mismatch(cs);
		if (json_object_get(cs->in_run, column(cs, COL_KEY)) != NULL ||
			json_object_size(cs->in_run) >= COLLATIONS_MAX)
			continue;
		ask(cs, order_head_sql, column(cs, COL_IDENTIFIER),
			str_ends(column(cs, COL_KEY), " UTF8") ? order_tail_sql : ascii_tail_sql);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
		take_order(cs);
	}
	CO_END(co);
}

void collations_read(struct co *parent, struct collations *cs, const char *database)
{
	utf8_copy(cs->database, sizeof(cs->database), database);
	co_call(parent, &cs->co, read_step);
}
