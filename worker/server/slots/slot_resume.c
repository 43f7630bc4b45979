/* See slot_resume.h. Worker process. */
#include "worker/server/slots/slot_resume.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/by_name.h"
#include "worker/server/slots/slot_table.h"
#include "worker/server/slots/slots.h"

#define LOOK_MS	   250
#define SQL_MS	   5000
#define LSN_DIGITS 21 /* with a comma */

struct slot_resume {
	struct pgc conn;
	struct loop_timer timer;
	bool watching;
	uint64_t generation; /* of the postmaster that is watched */
	int64_t asked_ms;    /* when the running query was sent */
	int64_t looked_ms;   /* the same for the last one that was answered */
};

enum column { COL_NAME, COL_LIMIT, COL_AHEAD, COL_MOVED, COL_DECODED };

/* Returns each watched slot of $1 with its new limit, which is 0 if it needs no more watching, and
 * with the LSN if the consumer is ahead. After a promotion, pg_last_wal_replay_lsn() stays at the
 * begin of the timeline until PostgreSQL stops, and from PostgreSQL 14 on a walsender shows its
 * command. Only the first session counts, because a later one rightly resumes on the new timeline.
 * So a session is not judged if another one may have come and gone since the last look, which was
 * $3 milliseconds ago. The last two columns say whether the slot has moved past the limit although
 * no session streams from it, and how many transactions it has decoded. Some clients add 1 to their
 * LSN, and no record ends less than 8 bytes after another. */
#define LOOK_SQL(decoded)                                                                           \
	"SELECT name, CASE WHEN standby THEN known WHEN ahead OR (start IS NULL AND confirmed > 0)" \
	" THEN fork ELSE 0 END, CASE WHEN ahead AND NOT standby THEN start END,"                    \
	" NOT standby AND start IS NULL AND confirmed > fork, " decoded                             \
	" FROM (SELECT *, start - '0/0' >= fork + 8 AND is_first AS ahead"                          \
	" FROM (SELECT w.name, w.known, s.confirmed_flush_lsn - '0/0' AS confirmed,"                \
	" pg_catalog.pg_is_in_recovery() AS standby,"                                               \
	" LEAST(w.known, pg_catalog.pg_last_wal_replay_lsn() - '0/0') AS fork,"                     \
	" pg_catalog.substring(a.query, '^\\s*START_REPLICATION\\s+SLOT\\s+\\S+\\s+LOGICAL"         \
	"\\s+([[:xdigit:]]{1,8}/[[:xdigit:]]{1,8})')::pg_lsn AS start,"                             \
	" a.query_start < pg_catalog.now() + (2000 - $3::int8) * interval '1 ms' AS is_first"       \
	" FROM ROWS FROM (pg_catalog.unnest(pg_catalog.string_to_array($1, ',')),"                  \
	" pg_catalog.unnest(pg_catalog.string_to_array($2, ',')::int8[])) w(name, known)"           \
	" LEFT JOIN pg_catalog.pg_replication_slots s"                                              \
	" ON s.slot_name::text = w.name AND s.slot_type = 'logical'"                                \
	" LEFT JOIN pg_catalog.pg_stat_activity a ON a.pid = s.active_pid) seen) judged"

static const char look_sql[] =
	LOOK_SQL("(pg_catalog.pg_stat_get_replication_slot(name)).total_txns");
static const char look_before_14_sql[] = LOOK_SQL("NULL");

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

/* Whether the consumer has read on the new timeline, in a session that no look has seen. A slot
 * that has moved without decoding anything was only advanced, as Debezium can do with its stored
 * LSN before it streams. That LSN is yet to be judged. */
static bool has_read_unseen(struct known_slot *e, const PGresult *res, int row)
{
	uint64_t decoded;
	bool moved = str_eq(PQgetvalue(res, row, COL_MOVED), "t");
	if (!str_to_u64(PQgetvalue(res, row, COL_DECODED), &decoded))
		return moved;
	if (!moved && !e->knows_decoded) {
		e->knows_decoded = true;
		e->decoded = decoded;
	}
	return moved && !(e->knows_decoded && e->decoded == decoded);
}

static void on_looked(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	struct slot_records *all = srv->slot_records;
	(void)c;
	look_later(srv);
	if (f != PGC_OK) {
		log_debug("could not read where the consumers of logical slots resume: %s", text);
		return;
	}
	srv->resume->looked_ms = srv->resume->asked_ms;
	for (int i = 0; i < PQntuples(res); i++) {
		const char *name = PQgetvalue(res, i, COL_NAME);
		struct known_slot *e = BY_NAME_FIND(all->entries, all->count, name);
		uint64_t limit;
		if (e == NULL || e->record.resume_limit == 0 ||
			!str_to_u64(PQgetvalue(res, i, COL_LIMIT), &limit))
			continue;
		if (has_read_unseen(e, res, i))
			limit = 0;
		/* The cycle writes the record to /status. */
		if (limit != e->record.resume_limit)
			turn_want(srv->g, "slot consumers");
		e->record.resume_limit = limit;
		if (PQgetisnull(res, i, COL_AHEAD))
			continue;
		log_warning(
			"the consumer of a logical slot has received WAL that the failover has lost slot=%s resumes_at=%s",
			name, PQgetvalue(res, i, COL_AHEAD));
		e->resumed_ahead = true;
		slots_look_again(srv);
		probe_ask(&srv->probe);
		turn_want(srv->g, "slot consumers");
	}
}

static bool is_watched(const struct known_slot *e)
{
	return e->record.resume_limit != 0 && !e->resumed_ahead;
}

static bool has_work(const struct server *srv)
{
	const struct slot_records *all = srv->slot_records;
	if (!all->leads || srv->pg.state != PG_STATE_RUNNING || srv->g->set.standby_cluster)
		return false;
	for (unsigned i = 0; i < all->count; i++) {
		if (is_watched(&all->entries[i]))
			return true;
	}
	return false;
}

static void look(struct loop *l, void *arg)
{
	struct server *srv = arg;
	struct slot_resume *r = srv->resume;
	const struct slot_records *all = srv->slot_records;
	AUTO(buf) names = BUF_INIT((size_t)all->count * LIMIT_SLOT_NAME + 1);
	AUTO(buf) limits = BUF_INIT((size_t)all->count * LSN_DIGITS + 1);
	struct err err = ERR_INIT;
	char since_ms[24];
	(void)l;
	r->watching = has_work(srv) && r->generation == srv->host.pg.generation;
	if (!r->watching) {
		pgc_close(&r->conn);
		return;
	}
	for (unsigned i = 0; i < all->count; i++) {
		const struct slot_record *record = &all->entries[i].record;
		if (!is_watched(&all->entries[i]))
			continue;
		buf_addf(&limits, "%s%" PRIu64, names.len > 0 ? "," : "", record->resume_limit);
		buf_addf(&names, "%s%s", names.len > 0 ? "," : "", record->name);
	}
	r->asked_ms = clock_boot_ms();
	snprintf(since_ms, sizeof(since_ms), "%lld", (long long)(r->asked_ms - r->looked_ms));
	const char *args[] = { buf_str(&names), buf_str(&limits), since_ms };
	pgctx_params_local(&srv->pg, &r->conn, "3000");
	const char *sql = srv->probe.facts.server_version >= 140000 ? look_sql : look_before_14_sql;
	if (pgc_exec(&r->conn, sql, args, ARRAY_LEN(args), r->asked_ms + SQL_MS, on_looked, srv,
		    &err) != ERR_OK)
		look_later(srv);
}

void slot_resume_follow(struct server *srv)
{
	struct slot_resume *r = srv->resume;
	if (r->watching || !has_work(srv))
		return;
	r->watching = true;
	r->generation = srv->host.pg.generation;
	r->looked_ms = clock_boot_ms();
	for (unsigned i = 0; i < srv->slot_records->count; i++)
		srv->slot_records->entries[i].knows_decoded = false;
	look(NULL, srv);
}

/* The limit of an earlier promotion stays, unless the consumer has confirmed a later LSN. */
void slot_resume_watch(struct server *srv, bool loses_no_wal)
{
	struct slot_records *all = srv->slot_records;
	for (unsigned i = 0; i < all->count; i++) {
		struct slot_record *r = &all->entries[i].record;
		const struct pg_slot *slot = pg_sql_slot_peek(&srv->probe.facts, r->name);
		if (slot != NULL && slot->logical &&
			(r->resume_limit == 0 || r->resume_limit < slot->confirmed_flush_lsn))
			r->resume_limit = loses_no_wal ? 0 : RESUME_LIMIT_OPEN;
	}
}
