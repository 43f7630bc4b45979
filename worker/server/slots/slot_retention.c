/* See slot_retention.h. Worker process. */
#include "worker/server/slots/slot_retention.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/by_name.h"
#include "worker/ha/slots/slot_budget.h"
#include "worker/postgres/client/co_sql.h"
#include "worker/server/slots/slot_evidence.h"

#define SQL_MS	      5000
#define CHECKPOINT_MS 3600000
#define WARN_AGAIN_MS 600000
/* Pause between attempts to drop an active slot. It is short, because a terminated walsender
 * releases its slot within milliseconds, and its client may reconnect soon. */
#define DROP_PAUSE_MS 20
#define DROP_TRIES    50
/* The agent runs CHECKPOINT to make PostgreSQL invalidate a slot that exceeds slot_wal_budget. The
 * slot may survive, for example because of wal_keep_size. To avoid constant checkpoints, the next
 * attempt waits for slot_wal_budget / CHECKPOINT_PART bytes of new WAL. */
#define CHECKPOINT_PART 20

struct warned_slot {
	char name[LIMIT_SLOT_NAME];
	int64_t at_ms;
};

struct slot_retention {
	struct co co;
	struct server *srv;
	struct pgc conn;
	/* The slot to drop. It is dropped only if its restart_lsn is still below this LSN. */
	char slot[LIMIT_SLOT_NAME], restart_lsn[20];
	unsigned tries;
	/* Slots that were dropped since this module last ran CHECKPOINT. */
	char (*dropped)[LIMIT_SLOT_NAME]; /* see by_name.h */
	unsigned dropped_count;
	uint64_t checkpoint_lsn; /* end of WAL when this module last started a CHECKPOINT */
	/* enforce_budget() ignores a slot list that was read before this time. */
	int64_t next_ms;
	struct warned_slot *warned; /* see by_name.h */
	unsigned warned_count;
};

struct slot_retention *slot_retention_new(struct server *srv)
{
	struct slot_retention *r = calloc(1, sizeof(*r));
	if (r == NULL)
		return NULL;
	r->srv = srv;
	pgc_init(&r->conn, &srv->g->loop, "slot budget");
	return r;
}

/* ---- warning of retained WAL (X113) ---- */

static void warn(const struct slot_budget_in *in, const struct pg_slot *slot)
{
	char limit[160];
	int64_t budget = in->set->slot_wal_budget_bytes;
	int64_t retained = slot_retained_bytes(in->sql, slot);
	if (budget == 0)
		snprintf(limit, sizeof(limit),
			"the WAL volume has %" PRId64 " MB left, and slot_wal_budget is not set",
			space_wal_room(in->space) / SPACE_MB);
	else if (slot_remedy_of(in, slot) == SLOT_REMEDY_NONE)
		snprintf(limit, sizeof(limit),
			"slot_wal_budget does not limit a permanent logical slot before PostgreSQL 13");
	else
		snprintf(limit, sizeof(limit),
			"that is %" PRId64
			"%% of slot_wal_budget, above which the slot is dropped or invalidated",
			retained / (budget / 100));
	log_warning(
		"replication slot %s retains %" PRId64
		" MB of WAL: %s. %s, or run SELECT pg_drop_replication_slot('%s') on the primary rule=X113",
		slot->name, retained / SPACE_MB, limit,
		slot->active ? "Find out why its consumer lags" : "Start its consumer", slot->name);
}

static int64_t warned_ms(const struct slot_retention *r, const char *name)
{
	const struct warned_slot *w = BY_NAME_FIND(r->warned, r->warned_count, name);
	return w != NULL ? w->at_ms : 0;
}

/* Warns, once per WARN_AGAIN_MS, of each slot that retains too much WAL. */
static void warn_of_slots(struct slot_retention *r, const struct slot_budget_in *in)
{
	struct warned_slot *kept = NULL;
	unsigned count = 0;
	int64_t limit = slot_warning_bytes(in), now_ms = clock_boot_ms();
	for (unsigned i = 0; limit > 0 && i < in->sql->slot_count; i++) {
		const struct pg_slot *slot = &in->sql->slots[i];
		int64_t retained = slot_retained_bytes(in->sql, slot);
		/* Forget the last warning only well below the limit. Otherwise a slot that hovers
		 * around the limit would be logged at each crossing. */
		if (retained < limit / 2)
			continue;
		int64_t at_ms = warned_ms(r, slot->name);
		if (retained >= limit && (at_ms == 0 || now_ms - at_ms >= WARN_AGAIN_MS)) {
			warn(in, slot);
			at_ms = now_ms;
		}
		struct warned_slot *w = BY_NAME_PUT(kept, count, slot->name);
		if (w != NULL)
			w->at_ms = at_ms;
	}
	free(r->warned);
	r->warned = kept;
	r->warned_count = count;
}

/* ---- enforcing slot_wal_budget (X114) ---- */

/* The condition on restart_lsn spares a slot that has been recreated or has advanced meanwhile. */
static void drop_or_terminate(struct slot_retention *r)
{
	const char *args[] = { r->slot, r->restart_lsn };
	co_sql(&r->co, &r->conn,
		"SELECT active, CASE WHEN active THEN "
		"pg_catalog.pg_terminate_backend(active_pid)::text"
		" ELSE pg_catalog.pg_drop_replication_slot(slot_name)::text END"
		" FROM pg_catalog.pg_replication_slots"
		" WHERE slot_name = $1 AND restart_lsn < $2::pg_lsn",
		args, 2, SQL_MS);
}

static void drop_step(struct co *co)
{
	struct slot_retention *r = (struct slot_retention *)co;
	CO_BEGIN(co);
	pgctx_params_local(&r->srv->pg, &r->conn, "3000");
	for (r->tries = 0; r->tries < DROP_TRIES; r->tries++) {
		drop_or_terminate(r);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "could not drop replication slot %s: %s", r->slot,
				co->note);
		if (PQntuples(co->res) == 0 || PQgetvalue(co->res, 0, 0)[0] != 't')
			CO_RETURN(co, true, "dropped");
		co_sleep(co, DROP_PAUSE_MS);
		CO_WAIT(co);
	}
	CO_RETURN(co, false, "could not drop replication slot %s: it stays active", r->slot);
	CO_END(co);
}

static void checkpoint_step(struct co *co)
{
	struct slot_retention *r = (struct slot_retention *)co;
	CO_BEGIN(co);
	pgctx_params_local(&r->srv->pg, &r->conn, "0");
	co_sql(co, &r->conn, "CHECKPOINT", NULL, 0, CHECKPOINT_MS);
	CO_WAIT(co);
	r->dropped_count = 0;
	if (!co->ok)
		CO_RETURN(co, false, "could not run the checkpoint for slot_wal_budget: %s",
			co->note);
	CO_END(co);
}

static void on_done(struct co *co, void *arg)
{
	struct slot_retention *r = arg;
	pgc_close(&r->conn);
	if (!co->result_ok) {
		log_warning("%s; trying again", co->result_text);
		r->next_ms = clock_boot_ms() + r->srv->g->set.loop_wait_ms;
		r->checkpoint_lsn = 0;
		r->dropped_count = 0;
		return;
	}
	/* The slots may have changed, so ignore any slot list that was read before now. */
	r->next_ms = clock_boot_ms();
	turn_want(r->srv->g, "slot budget");
}

static void start_drop(
	struct slot_retention *r, const struct slot_budget_in *in, const struct pg_slot *slot)
{
	char why[200];
	snprintf(why, sizeof(why),
		"it retains %" PRId64
		" MB of WAL, more than slot_wal_budget. Its consumer will fail, and needs %s rule=X114",
		slot_retained_bytes(in->sql, slot) / SPACE_MB,
		slot->logical ? "a new snapshot" : "the archive or a new base backup");
	if (!slots_drop_begins(r->srv, SLOT_DROP_OVER_BUDGET, slot->name, why))
		return;
	memcpy(r->slot, slot->name, sizeof(r->slot));
	(void)BY_NAME_PUT(r->dropped, r->dropped_count, slot->name);
	str_from_lsn(pg_sql_position(in->sql) - (uint64_t)in->set->slot_wal_budget_bytes,
		r->restart_lsn);
	co_start(&r->co, &r->srv->host, drop_step, on_done, r);
}

static bool checkpoint_is_recent(const struct slot_retention *r, const struct slot_budget_in *in)
{
	uint64_t end = pg_sql_position(in->sql);
	return r->checkpoint_lsn != 0 && end >= r->checkpoint_lsn &&
	       end - r->checkpoint_lsn < (uint64_t)in->set->slot_wal_budget_bytes / CHECKPOINT_PART;
}

static void enforce_budget(struct slot_retention *r, const struct slot_budget_in *in)
{
	if (co_busy(&r->co) || in->sql->asked_at_ms < r->next_ms || r->srv->task != TASK_NONE)
		return;
	const struct pg_slot *slot = slot_budget_next(in);
	if (slot != NULL && slot_remedy_of(in, slot) == SLOT_REMEDY_DROP) {
		start_drop(r, in, slot);
		return;
	}
	if (r->dropped_count == 0 && (slot == NULL || checkpoint_is_recent(r, in)))
		return;
	if (slot != NULL)
		log_warning("invalidating replication slot %s by a checkpoint: it retains %" PRId64
			    " MB of WAL, more than slot_wal_budget rule=X114",
			slot->name, slot_retained_bytes(in->sql, slot) / SPACE_MB);
	r->checkpoint_lsn = pg_sql_position(in->sql);
	co_start(&r->co, &r->srv->host, checkpoint_step, on_done, r);
}

bool slot_retention_defers(const struct server *srv, const char *slot)
{
	return BY_NAME_FIND(srv->retention->dropped, srv->retention->dropped_count, slot) != NULL;
}

void slot_retention_check(struct server *srv)
{
	const struct pg_control *control = &srv->files.control;
	struct slot_budget_in in = { .set = &srv->g->set,
		.c = srv->store->c,
		.sql = &srv->probe.facts,
		.space = &srv->disk.space,
		.redo_lsn = control->valid ? control->checkpoint_redo : 0 };
	warn_of_slots(srv->retention, &in);
	enforce_budget(srv->retention, &in);
}
