/* See slot_report.h. Worker process. */
#include "worker/server/slots/slot_report.h"

#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/pgstate.h"
#include "worker/ha/slots/slot_ready.h"
#include "worker/ha/slots/slots_plan.h"
#include "worker/server/slots/slot_records.h"

#define SQL_MS 5000

/* State of the query for a standby's oldest WAL segment. A logical slot that the agent has copied
 * from the primary is unusable if it needs older WAL. One query per postmaster is enough: the agent
 * installs a copy only while PostgreSQL is stopped, and PostgreSQL then either retains the slot's
 * WAL or invalidates the slot. */
struct slot_reporter {
	struct pgc conn;
	uint64_t generation; /* generation of the postmaster to which wal_begin applies */
	uint64_t wal_begin;  /* start LSN of the oldest segment in pg_wal; 0 = not known yet */
	int64_t retry_ms;
	bool warned;
};

struct slot_reporter *slot_reporter_new(struct server *srv)
{
	struct slot_reporter *r = calloc(1, sizeof(*r));
	if (r != NULL)
		pgc_init(&r->conn, &srv->g->loop, "oldest WAL segment");
	return r;
}

static void on_wal_begin(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	struct slot_reporter *r = srv->slot_reporter;
	if (f == PGC_OK && PQntuples(res) == 1 &&
		str_to_u64(PQgetvalue(res, 0, 0), &r->wal_begin)) {
		stale_member(srv->g);
	} else if (!r->warned && srv->pg.state == PG_STATE_RUNNING) {
		log_warning(
			"could not list pg_wal to check the copies of logical slots, will retry: %s",
			f == PGC_OK ? "it has no WAL segment" : text);
		r->warned = true;
	}
	pgc_close(c);
}

static bool has_agent_copy(const struct pg_sql *f)
{
	for (unsigned i = 0; f->valid && f->in_recovery && i < f->slot_count; i++) {
		if (f->slots[i].logical && !f->slots[i].failover)
			return true;
	}
	return false;
}

void slot_report_follow(struct server *srv)
{
	struct slot_reporter *r = srv->slot_reporter;
	struct err err = ERR_INIT;
	if (!has_agent_copy(&srv->probe.facts) || pgc_busy(&r->conn))
		return;
	if (r->generation != srv->probe.generation) {
		r->generation = srv->probe.generation;
		r->wal_begin = 0;
		r->retry_ms = 0;
		r->warned = false;
	}
	if (r->wal_begin != 0 || clock_boot_ms() < r->retry_ms)
		return;
	r->retry_ms = clock_boot_ms() + srv->g->set.loop_wait_ms;
	pgctx_params_local(&srv->pg, &r->conn, "3000");
	if (pgc_exec(&r->conn,
		    "SELECT min(('x' || pg_catalog.substr(f, 9, 8))::bit(32)::bigint * 4294967296"
		    " + ('x' || pg_catalog.substr(f, 17, 8))::bit(32)::bigint"
		    " * pg_catalog.pg_size_bytes(pg_catalog.current_setting('wal_segment_size')))"
		    " FROM pg_catalog.pg_ls_dir('pg_wal') f WHERE f ~ '^[0-9A-F]{24}$'",
		    NULL, 0, clock_boot_ms() + SQL_MS, on_wal_begin, srv, &err) != ERR_OK)
		log_warning("could not list pg_wal, will retry: %s", err.text);
}

static void put(json_t *map, const char *slot, enum slot_state state)
{
	json_object_set_new(map, slot, json_string(slot_state_word(state)));
}

/* The leader's member key lists the leader's logical slots. For each slot in
 * that list, this function reports the state of the local copy. It also reports a ready copy of a
 * slot that the leader does not list yet, because a switchover may wait for that copy. */
static void describe_copies(const struct server *srv, const struct member *leader, json_t *map)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct slot_reporter *r = srv->slot_reporter;
	uint64_t wal_begin = r->generation == srv->probe.generation ? r->wal_begin : 0;
	for (unsigned i = 0; i < f->slot_count; i++) {
		enum slot_state kind = slot_kind(&srv->g->set, &f->slots[i]);
		if (kind != SLOT_UNREPORTED && kind != SLOT_LOCAL &&
			slot_copy_state(&f->slots[i], kind, wal_begin) == SLOT_READY)
			put(map, f->slots[i].name, SLOT_READY);
	}
	for (unsigned i = 0; leader != NULL && i < leader->slot_count; i++) {
		const struct slot_report *s = &leader->slots[i];
		const struct pg_slot *copy = pg_sql_slot_peek(f, s->name);
		/* Only ignore_slots keeps a copy that an extension has made. */
		if (s->state == SLOT_LOCAL && copy != NULL && !slots_ignored(&srv->g->set, copy))
			copy = NULL;
		if (s->state == SLOT_FAILOVER || s->state == SLOT_PERMANENT ||
			s->state == SLOT_LOCAL)
			put(map, s->name, slot_copy_state(copy, s->state, wal_begin));
	}
}

/* Returns true if the member key needs a slot report, even an empty one. A standby's empty report
 * means that it has no usable copy of any of the leader's logical slots. A member without a report,
 * in contrast, is never refused as a switchover candidate because of slots. */
static bool report_matters(const struct server *srv, const struct member *leader)
{
	bool matters = srv->pg.major >= 17 || (leader != NULL && leader->slot_count > 0 &&
						      !str_eq(leader->name, srv->g->welcome.name));
	for (unsigned i = 0; i < srv->g->set.permanent_count; i++)
		matters |= srv->g->set.permanent[i].logical;
	for (unsigned i = 0; !matters && i < srv->probe.facts.slot_count; i++)
		matters = slot_kind(&srv->g->set, &srv->probe.facts.slots[i]) != SLOT_UNREPORTED;
	return matters && !srv->g->set.standby_cluster;
}

static enum slot_state kind_on_primary(const struct server *srv, const struct pg_slot *slot)
{
	enum slot_state kind = slot_kind(&srv->g->set, slot);
	return kind == SLOT_LOCAL && !srv->g->set.keep_logical_slots && !slot->active &&
			       slot_records_unread(srv, slot->name) &&
			       !settings_has_logical_slot(&srv->g->set, slot->name)
		       ? SLOT_UNREAD
		       : kind;
}

bool slot_report_is_only_here(const struct server *srv, const struct pg_slot *slot)
{
	const struct cluster *c = srv->store->c;
	if (srv->probe.facts.in_recovery || kind_on_primary(srv, slot) != SLOT_LOCAL)
		return false;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (slot_lack(&c->members[i], slot->name, SLOT_LOCAL) == NULL)
			return false;
	}
	return true;
}

void slot_report_describe(const struct server *srv, json_t *out)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct member *leader = cluster_leader_peek(srv->store->c);
	if (!report_matters(srv, leader))
		return;
	json_t *map = json_object();
	bool known = f->valid && f->slots_valid, primary = known && !f->in_recovery;
	for (unsigned i = 0; primary && i < f->slot_count; i++) {
		enum slot_state kind = kind_on_primary(srv, &f->slots[i]);
		if (kind != SLOT_UNREPORTED)
			put(map, f->slots[i].name, kind);
	}
	if (known && !primary)
		describe_copies(srv, srv->g->set.tags.nofailover ? NULL : leader, map);
	json_object_set_new(out, primary ? "logical_slots" : "slot_copies", map);
}
