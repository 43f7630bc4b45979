/* See slot_placeholders.h. Worker process. */
#include "worker/server/slots/slot_placeholders.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/server/slots/reader_slots.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slots.h"

#define SQL_MS 5000
#define BATCH  64 /* slots of one statement; each costs an fsync */

struct slot_placeholders {
	struct pgc conn;
	bool warned;
};

struct slot_placeholders *slot_placeholders_new(struct server *srv)
{
	struct slot_placeholders *p = calloc(1, sizeof(*p));
	if (p != NULL)
		pgc_init(&p->conn, &srv->g->loop, "slot placeholders");
	return p;
}

static void warn_once(struct slot_placeholders *p, const char *cause)
{
	if (!p->warned)
		log_warning(
			"could not create the placeholder of a lost logical slot, will retry: %s",
			cause);
	p->warned = true;
}

static void on_created(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	int count = f == PGC_OK ? PQntuples(res) : 0;
	for (int i = 0; i < count; i++)
		log_info("created a placeholder for the lost logical slot %s",
			PQgetvalue(res, i, 0));
	if (f != PGC_OK)
		warn_once(srv->placeholders, text);
	pgc_close(c);
	if (count == 0)
		return;
	srv->placeholders->warned = false;
	slots_look_again(srv);
	probe_ask(&srv->probe);
	turn_want(srv->g, "slot placeholders");
}

static unsigned members_without_slot(const struct server *srv)
{
	const struct slots_plan *plan = slots_plan_peek(srv);
	unsigned count = 0;
	for (unsigned i = 0; plan != NULL && i < plan->member_count; i++)
		count += pg_sql_slot_peek(&srv->probe.facts, plan->slot[i].name) == NULL;
	return count;
}

void slot_placeholders_create(struct server *srv)
{
	struct slot_placeholders *p = srv->placeholders;
	AUTO(buf) names = BUF_INIT(BATCH * LIMIT_SLOT_NAME + 1);
	struct err err = ERR_INIT;
	const char *name;
	char spared[16];
	for (unsigned at = 0, count = 0;
		count < BATCH && (name = slot_records_next_unblocked(srv, &at)) != NULL; count++)
		buf_addf(&names, "%s%s", count > 0 ? "," : "", name);
	for (unsigned at = 0;
		names.len == 0 && (name = reader_slots_next_unblocked(srv, &at)) != NULL;)
		buf_adds(&names, name);
	if (names.len == 0 || pgc_busy(&p->conn))
		return;
	/* A placeholder must not take the room of a member's slot. */
	snprintf(spared, sizeof(spared), "%u", members_without_slot(srv));
	const char *args[] = { buf_str(&names), spared };
	pgctx_params_local(&srv->pg, &p->conn, "3000");
	if (pgc_exec(&p->conn,
		    "SELECT (pg_catalog.pg_create_physical_replication_slot(n::name)).slot_name "
		    "FROM"
		    " (SELECT n FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ',')) n"
		    " WHERE n NOT IN (SELECT slot_name::text FROM pg_catalog.pg_replication_slots)"
		    " LIMIT greatest(0, pg_catalog.current_setting('max_replication_slots')::int"
		    " - $2::int - (SELECT pg_catalog.count(*) FROM "
		    "pg_catalog.pg_replication_slots)))"
		    " missing",
		    args, 2, clock_boot_ms() + SQL_MS, on_created, srv, &err) != ERR_OK)
		warn_once(p, err.text);
}

void slot_placeholders_promoting(struct server *srv)
{
	slot_records_promoting(srv);
	slot_placeholders_create(srv);
}
