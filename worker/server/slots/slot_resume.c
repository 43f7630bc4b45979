/* See slot_resume.h. Worker process. */
#include "worker/server/slots/slot_resume.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slots.h"

#define LOOK_MS 250
#define SQL_MS	5000

struct slot_resume {
	struct pgc conn;
	struct loop_timer timer;
	char *names;	     /* of the watched slots, with commas; owned; NULL = no watch */
	uint64_t generation; /* of the promoted postmaster */
	int64_t asked_ms;    /* when the running query was sent */
	int64_t looked_ms;   /* the same for the last one that was answered */
};

/* Returns the watched slots, and the LSN if the consumer is ahead. A slot without a row needs no
 * more watching. After a promotion, pg_last_wal_replay_lsn() stays at the begin of the timeline,
 * and from PostgreSQL 14 on a walsender shows its command. Only the first session counts, because a
 * later one rightly resumes on the new timeline. So a session is not judged if another one may have
 * come and gone since the last look, which was $2 milliseconds ago. */
static const char look_sql[] =
	"SELECT slot_name, CASE WHEN NOT standby THEN start END FROM (SELECT s.slot_name,"
	" s.confirmed_flush_lsn AS confirmed, pg_catalog.pg_is_in_recovery() AS standby,"
	" pg_catalog.pg_last_wal_replay_lsn() AS fork, pg_catalog.substring(a.query,"
	" '^\\s*START_REPLICATION\\s+SLOT\\s+\\S+\\s+LOGICAL\\s+([[:xdigit:]]{1,8}/"
	"[[:xdigit:]]{1,8})')"
	"::pg_lsn AS start, a.query_start < pg_catalog.now() + (2000 - $2::int8) * interval '1 ms'"
	" AS is_first FROM pg_catalog.pg_replication_slots s LEFT JOIN pg_catalog.pg_stat_activity "
	"a"
	" ON a.pid = s.active_pid WHERE s.slot_type = 'logical'"
	" AND s.slot_name::text = ANY (pg_catalog.string_to_array($1, ','))) watched"
	" WHERE standby OR CASE WHEN start IS NULL THEN confirmed <= fork"
	" ELSE start > fork AND is_first END";

struct slot_resume *slot_resume_new(struct server *srv)
{
	struct slot_resume *r = calloc(1, sizeof(*r));
	if (r != NULL)
		pgc_init(&r->conn, &srv->g->loop, "slot consumers");
	return r;
}

static void look(struct loop *l, void *arg);

static void look_later(struct server *srv)
{
	loop_timer_set(&srv->g->loop, &srv->resume->timer, clock_boot_ms() + LOOK_MS, look, srv);
}

static void watch_only(struct slot_resume *r, const struct buf *names)
{
	free(r->names);
	r->names = names->len > 0 ? strdup(buf_str(names)) : NULL;
}

static void on_looked(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)c;
	look_later(srv);
	if (f != PGC_OK) {
		log_debug("could not read where the consumers of logical slots resume: %s", text);
		return;
	}
	AUTO(buf) names = BUF_INIT((size_t)PQntuples(res) * LIMIT_SLOT_NAME + 1);
	for (int i = 0; i < PQntuples(res); i++) {
		const char *name = PQgetvalue(res, i, 0);
		if (PQgetisnull(res, i, 1)) {
			buf_addf(&names, "%s%s", names.len > 0 ? "," : "", name);
			continue;
		}
		log_warning(
			"the consumer of a logical slot has received WAL that the failover has lost slot=%s resumes_at=%s",
			name, PQgetvalue(res, i, 1));
		slot_records_resumed_ahead(srv, name);
		slots_look_again(srv);
		probe_ask(&srv->probe);
		turn_want(srv->g, "slot consumers");
	}
	srv->resume->looked_ms = srv->resume->asked_ms;
	watch_only(srv->resume, &names);
}

static void look(struct loop *l, void *arg)
{
	struct server *srv = arg;
	struct slot_resume *r = srv->resume;
	struct err err = ERR_INIT;
	char since_ms[24];
	(void)l;
	if (r->names == NULL || r->generation != srv->host.pg.generation ||
		srv->pg.state != PG_STATE_RUNNING) {
		pgc_close(&r->conn);
		return;
	}
	r->asked_ms = clock_boot_ms();
	snprintf(since_ms, sizeof(since_ms), "%lld", (long long)(r->asked_ms - r->looked_ms));
	const char *args[] = { r->names, since_ms };
	pgctx_params_local(&srv->pg, &r->conn, "3000");
	if (pgc_exec(&r->conn, look_sql, args, 2, r->asked_ms + SQL_MS, on_looked, srv, &err) !=
		ERR_OK)
		look_later(srv);
}

void slot_resume_watch(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	struct slot_resume *r = srv->resume;
	AUTO(buf) names = BUF_INIT((size_t)f->slot_count * LIMIT_SLOT_NAME + 1);
	for (unsigned i = 0; i < f->slot_count; i++) {
		if (f->slots[i].logical && !f->slots[i].temporary)
			buf_addf(&names, "%s%s", names.len > 0 ? "," : "", f->slots[i].name);
	}
	pgc_close(&r->conn);
	watch_only(r, &names);
	r->generation = srv->host.pg.generation;
	r->looked_ms = clock_boot_ms();
	look_later(srv);
}
