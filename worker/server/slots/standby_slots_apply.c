/* See standby_slots_apply.h. Worker process. */
#include "worker/server/slots/standby_slots_apply.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/ha/slots/standby_slots.h"
#include "worker/server/slots/slots.h"
#include "worker/server/upkeep.h"

struct standby_slots {
	struct standby_slots_memory memory;
	/* When the SQL connection was opened. A new connection resets `memory`. */
	int64_t connected_ms;
	/* These identify the query result and the cluster snapshot that standby_slots_follow() last
	 * used. That function does nothing until one of them changes. */
	int64_t asked_ms;
	uint64_t serial;
	int64_t reloaded_ms;
	enum standby_slots_fault fault;
	char fault_name[LIMIT_SLOT_NAME];
	enum pg_role role; /* role at the last check; a change of role repeats the warning */
	int64_t fault_since_ms;
	bool fault_logged, unusable_logged;
};

struct standby_slots *standby_slots_new(void)
{
	return calloc(1, sizeof(struct standby_slots));
}

/* Warns if the user's synchronized_standby_slots names an unusable slot. The fault must last for
 * loop_wait, because a new leader may need one HA cycle to create the members' slots. */
static void check_own_value(struct server *srv, int64_t now_ms)
{
	struct standby_slots *k = srv->standby_slots;
	char name[LIMIT_SLOT_NAME];
	enum standby_slots_fault fault =
		standby_slots_check(srv->g->welcome.name, &srv->probe.facts, name);
	if (fault != k->fault || !str_eq(name, k->fault_name) || srv->pg.role != k->role) {
		k->fault = fault;
		k->role = srv->pg.role;
		memcpy(k->fault_name, name, sizeof(name));
		k->fault_since_ms = now_ms;
		k->fault_logged = false;
	}
	if (fault == STANDBY_SLOTS_GOOD || k->fault_logged ||
		now_ms - k->fault_since_ms < srv->g->set.loop_wait_ms)
		return;
	k->fault_logged = true;
	log_warning(
		"synchronized_standby_slots names %s, %s: consumers of failover slots get no changes while this member leads. "
		"Correct the value, or turn on manage_synchronized_standby_slots",
		name,
		fault == STANDBY_SLOTS_OWN ? "this member's own slot"
					   : "which is not a physical replication slot here");
}

static void manage(struct server *srv, int64_t now_ms)
{
	struct standby_slots *k = srv->standby_slots;
	const struct pg_sql *f = &srv->probe.facts;
	struct slots_in in = slots_input(srv);
	char next[LIMIT_STANDBY_SLOTS];
	/* A standby sets synchronized_standby_slots in advance, so that it is in effect from the
	 * moment of a promotion. Keep that value while a promotion may be near: the cluster has no
	 * leader, or this member already leads. */
	if (!f->slots_valid || (f->in_recovery && (in.leader[0] == '\0' || in.leads)))
		return;
	/* A slot that makes no progress for ttl is removed from synchronized_standby_slots. Restart
	 * those timers when the agent has reconnected to PostgreSQL: the server may have restarted,
	 * and then its standbys need time to reconnect too. */
	if (k->connected_ms != f->connected_at_ms)
		k->memory.count = 0;
	k->connected_ms = f->connected_at_ms;
	const char *current =
		srv->pg.standby_slots_known ? srv->pg.standby_slots : f->synchronized_standby_slots;
	standby_slots_next(&in, f, current, now_ms, &k->memory, next);
	bool changed = !str_eq(next, current) || !srv->pg.standby_slots_known;
	/* If PostgreSQL uses a different value, ALTER SYSTEM may have overridden the agent's.
	 * upkeep_reload() removes the override. */
	bool overridden = !str_eq(next, f->synchronized_standby_slots) &&
			  now_ms - k->reloaded_ms >= srv->g->set.loop_wait_ms;
	if (!changed && !overridden)
		return;
	if (changed)
		log_line(f->in_recovery ? LOG_DEBUG : LOG_INFO,
			"synchronized_standby_slots = '%s' rule=X117", next);
	memcpy(srv->pg.standby_slots, next, sizeof(next));
	srv->pg.standby_slots_known = true;
	k->reloaded_ms = now_ms;
	upkeep_reload(srv, false);
}

void standby_slots_follow(struct server *srv)
{
	struct standby_slots *k = srv->standby_slots;
	const struct pg_sql *f = &srv->probe.facts;
	if (!srv->store->fresh || !f->valid || srv->task != TASK_NONE ||
		srv->pg.state != PG_STATE_RUNNING ||
		(k->asked_ms == f->asked_at_ms && k->serial == srv->store->serial))
		return;
	k->asked_ms = f->asked_at_ms;
	k->serial = srv->store->serial;
	bool managed = settings_manage_standby_slots(&srv->g->set, f->server_version / 10000);
	bool unusable = srv->g->set.manage_standby_slots && !managed;
	if (unusable && !k->unusable_logged)
		log_warning(
			"manage_synchronized_standby_slots has no effect: it needs PostgreSQL 17 or later and postgresql.use_slots");
	k->unusable_logged = unusable;
	if (managed) {
		manage(srv, clock_boot_ms());
		return;
	}
	srv->pg.standby_slots_known = false;
	check_own_value(srv, clock_boot_ms());
}
