/* Failover slots of a former primary. Worker process. See slots_failover.h. */
#include "worker/server/slots/slots_failover.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/by_name.h"
#include "worker/server/slots/slot_evidence.h"
#include "worker/server/task/task.h"

#define SQL_MS	      5000
#define WARN_AGAIN_MS 600000

struct slots_failover {
	struct co co;
	struct server *srv;
	struct pgc local, remote;
	struct pg_target leader;
	char (*names)[LIMIT_SLOT_NAME]; /* see by_name.h */
	unsigned count, at;
	bool synchronized; /* sync_replication_slots is on */
	bool warn;	   /* no warning was logged in the last WARN_AGAIN_MS */
	int64_t next_ms, warned_ms;
};

struct slots_failover *slots_failover_new(struct server *srv)
{
	struct slots_failover *f = calloc(1, sizeof(*f));
	if (f == NULL)
		return NULL;
	f->srv = srv;
	pgc_init(&f->local, &srv->g->loop, "failover slots");
	pgc_init(&f->remote, &srv->g->loop, "failover slots");
	return f;
}

/* Queries whether the leader has the slot. Connects as the replication user, as PostgreSQL's slot
 * synchronization does. A leader that is still in recovery returns no row. */
static void query_leader(struct slots_failover *f)
{
	const char *args[] = { f->names[f->at] };
	if (!pgctx_params_remote(
		    &f->srv->pg, &f->remote, "replication", "", f->leader.host, f->leader.port))
		co_wake(&f->co, co_ticket(&f->co), false, "connection parameters are too long");
	else
		co_sql(&f->co, &f->remote,
			"SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_replication_slots"
			" WHERE slot_name = $1 AND failover AND NOT temporary)"
			" WHERE NOT pg_catalog.pg_is_in_recovery()",
			args, 1, SQL_MS);
}

/* Reads the result of query_leader. */
static bool leader_has_it(struct slots_failover *f)
{
	const char *name = f->names[f->at];
	bool promoted = f->co.ok && PQntuples(f->co.res) == 1;
	if (promoted && PQgetvalue(f->co.res, 0, 0)[0] == 't')
		return true;
	if (!f->warn || (f->co.ok && !promoted))
		return false;
	f->warned_ms = clock_boot_ms();
	if (!f->co.ok)
		log_warning(
			"could not check whether leader %s has failover slot %s, so it is kept here and retains WAL: %s",
			f->leader.name, name, f->co.note);
	else
		log_warning(
			"keeping failover slot %s: leader %s does not have it, so this is the last copy, and it retains WAL. Switch over to %s to use it again, or run SELECT pg_drop_replication_slot('%s') here",
			name, f->leader.name, f->srv->g->welcome.name, name);
	return false;
}

/* Drops the slot, unless a promotion of this member has begun or finished in the meantime. */
static void drop(struct slots_failover *f)
{
	const char *args[] = { f->names[f->at] };
	if (f->srv->task == TASK_PROMOTE ||
		!slots_drop_begins(f->srv, SLOT_DROP_OLD_FAILOVER, args[0],
			"this old failover slot blocks synchronization from the primary")) {
		co_wake(&f->co, co_ticket(&f->co), true, "");
		return;
	}
	co_sql(&f->co, &f->local,
		"SELECT pg_catalog.pg_drop_replication_slot($1) FROM "
		"pg_catalog.pg_replication_slots"
		" WHERE slot_name = $1 AND NOT active AND NOT synced"
		" AND pg_catalog.pg_is_in_recovery()",
		args, 1, SQL_MS);
}

static void check_step(struct co *co)
{
	struct slots_failover *f = (struct slots_failover *)co;
	CO_BEGIN(co);
	pgctx_params_local(&f->srv->pg, &f->local, "3000");
	co_sql(co, &f->local, "SHOW sync_replication_slots", NULL, 0, SQL_MS);
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1)
		CO_RETURN(co, false, "%s", co->note);
	/* With sync_replication_slots off, the leader never got a copy of the slots, and the user
	 * cannot expect them to survive a failover. So they are dropped without querying the
	 * leader. */
	f->synchronized = str_eq(PQgetvalue(co->res, 0, 0), "on");
	for (f->at = 0; f->at < f->count; f->at++) {
		if (f->synchronized) {
			query_leader(f);
			CO_WAIT(co);
			if (!leader_has_it(f))
				continue;
		}
		drop(f);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	CO_END(co);
}

static void on_done(struct co *co, void *arg)
{
	struct slots_failover *f = arg;
	pgc_close(&f->local);
	pgc_close(&f->remote);
	f->next_ms = clock_boot_ms() + f->srv->g->set.loop_wait_ms;
	if (co->result_ok || !f->warn)
		return;
	f->warned_ms = clock_boot_ms();
	log_warning("could not drop the failover slots of a former primary, will retry: %s",
		co->result_text);
}

void slots_failover_sync(struct slots_failover *f, const char *leader)
{
	const struct pg_sql *facts = &f->srv->probe.facts;
	int64_t now_ms = clock_boot_ms();
	if (co_busy(&f->co) || now_ms < f->next_ms)
		return;
	f->count = 0;
	for (unsigned i = 0; facts->in_recovery && i < facts->slot_count; i++) {
		const struct pg_slot *s = &facts->slots[i];
		if (s->logical && s->failover && !s->synced && !s->active)
			(void)BY_NAME_PUT(f->names, f->count, s->name);
	}
	if (f->count == 0)
		f->warned_ms = 0;
	if (f->count == 0 || leader[0] == '\0' || str_eq(leader, f->srv->g->welcome.name) ||
		!task_target_of(f->srv, leader, &f->leader))
		return;
	f->warn = f->warned_ms == 0 || now_ms - f->warned_ms >= WARN_AGAIN_MS;
	co_start(&f->co, &f->srv->host, check_step, on_done, f);
}
