/* Creates, advances and drops the local replication slots until they match the plan from
 * worker/ha/slots/slots_plan.h. Runs one statement at a time, on its own connection. Worker
 * process. */
#include <stdlib.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slot_retention.h"
#include "worker/server/slots/slots.h"
#include "worker/server/slots/slots_failover.h"
#include "worker/server/upkeep.h"

#define SLOT_MS 5000

struct slots_work {
	struct pgc conn;
	struct slots_plan plan;
	struct slots_failover *failover;
	char last_error[200];
	char moving[LIMIT_SLOT_NAME]; /* slot that the running statement advances; "" = none */
	uint64_t moving_to;
	char collision[2][LIMIT_NAME]; /* the two members last logged as sharing a slot name */
	char dropping[LIMIT_SLOT_NAME];
	/* If the running statement drops a slot, this reason is recorded in the event slot_dropped
	 * (docs/events.md). With NULL, the drop is not recorded. */
	const char *drop_reason;
	/* The slots for retain_slots in /status, and when each slot's member was last seen. */
	struct {
		char name[LIMIT_SLOT_NAME];
		int64_t seen_ms;
	} retained[LIMIT_SLOTS];
	unsigned retained_count;
	uint32_t retain_epoch; /* lease epoch in which retain_slots was last read from /status */
	/* Slot LSNs received in failsafe mode while the DCS is unreachable. The leader's failsafe
	 * request carries the LSNs of all its slots. A replica's response carries that replica's
	 * LSN. */
	struct slot_lsn said[LIMIT_SLOTS];
	unsigned said_count;
	int64_t said_ms;
};

struct slots_work *slots_new(struct server *srv)
{
	struct slots_work *k = calloc(1, sizeof(*k));
	if (k == NULL || (k->failover = slots_failover_new(srv)) == NULL) {
		free(k);
		return NULL;
	}
	pgc_init(&k->conn, &srv->g->loop, "slots");
	return k;
}

void slots_disconnect(struct server *srv)
{
	if (!pgc_busy(&srv->slots->conn))
		pgc_close(&srv->slots->conn);
}

static bool leads(const struct server *srv)
{
	return srv->pg.role == PG_ROLE_PRIMARY || srv->pg.role == PG_ROLE_PROMOTED ||
	       srv->pg.role == PG_ROLE_STANDBY_LEADER;
}

static void say(struct slots_work *k, const char *slot, int64_t lsn)
{
	if (lsn <= 0)
		return;
	for (unsigned i = 0; i < k->said_count; i++) {
		if (strcmp(k->said[i].name, slot) == 0) {
			if ((uint64_t)lsn > k->said[i].lsn)
				k->said[i].lsn = (uint64_t)lsn;
			return;
		}
	}
	if (k->said_count < LIMIT_SLOTS &&
		str_copy(k->said[k->said_count].name, LIMIT_SLOT_NAME, slot))
		k->said[k->said_count++].lsn = (uint64_t)lsn;
}

/* Call before storing LSNs from a failsafe message. Discards the stored LSNs if the previous
 * message is older than ttl. */
static void say_anew(const struct server *srv)
{
	struct slots_work *k = srv->slots;
	int64_t now_ms = clock_boot_ms();
	if (now_ms - k->said_ms >= srv->g->set.ttl_ms)
		k->said_count = 0;
	k->said_ms = now_ms;
}

void slots_said_member(struct server *srv, const char *member, int64_t lsn)
{
	char name[LIMIT_SLOT_NAME];
	say_anew(srv);
	str_slot_name(member, name);
	say(srv->slots, name, lsn);
}

void slots_said_leader(struct server *srv, const json_t *slots)
{
	const char *name;
	json_t *v;
	say_anew(srv);
	json_object_foreach((json_t *)slots, name, v)
	{
		say(srv->slots, name, json_integer_value(v));
	}
	slots_sync(srv);
}

struct slots_in slots_input(const struct server *srv)
{
	const struct slots_work *k = srv->slots;
	int64_t now_ms = clock_boot_ms();
	bool heard = now_ms - k->said_ms < srv->g->set.ttl_ms;
	bool word =
		srv->store->word_ms != 0 && now_ms - srv->store->word_ms < srv->store->word.ttl_ms;
	return (struct slots_in){ .me = srv->g->welcome.name,
		.leader = !cluster_unlocked(srv->store->c) ? srv->store->c->leader
			  : word			   ? srv->store->word.name
							   : "",
		.leads = leads(srv),
		.c = srv->store->c,
		.set = &srv->g->set,
		.server_version = srv->probe.facts.server_version != 0
					  ? srv->probe.facts.server_version
					  : srv->pg.major * 10000,
		.said = k->said,
		.said_count = heard ? k->said_count : 0 };
}

/* Logical slots on a standby need hot_standby_feedback. Without it, the primary removes catalog
 * rows that the slots still need. */
void slots_feedback(struct server *srv)
{
	if (!srv->store->fresh)
		return;
	struct slots_in in = slots_input(srv);
	bool on = slots_force_feedback(&in);
	if (on == srv->pg.hot_standby_feedback)
		return;
	srv->pg.hot_standby_feedback = on;
	upkeep_reload(srv, false);
}

static void on_done(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	struct slots_work *k = srv->slots;
	(void)c;
	if (f == PGC_OK && k->drop_reason != NULL && PQntuples(res) > 0)
		event(srv->g, EVENT_SLOT_DROPPED, .slot = k->dropping, .reason = k->drop_reason);
	if (f == PGC_OK)
		k->last_error[0] = '\0';
	if (f == PGC_OK && k->moving[0] != '\0') {
		/* Update the cached slot without a new query: the new LSN is known, and a busy
		 * cluster advances slots constantly. */
		probe_slot_moved(&srv->probe, k->moving, k->moving_to);
		k->moving[0] = '\0';
		slots_sync(srv);
	} else if (f == PGC_OK) {
		/* The slots have changed. Query them again before making the next change. */
		slots_look_again(srv);
		probe_ask(&srv->probe);
	} else if (strcmp(text, k->last_error) != 0) {
		log_warning("could not update a replication slot: %s", text);
		if (!str_copy_n(
			    k->last_error, sizeof(k->last_error), text, sizeof(k->last_error) - 1))
			k->last_error[0] = '\0';
	}
}

static void run(struct server *srv, const char *sql, const char *const *args, unsigned n)
{
	struct err err = ERR_INIT;
	srv->slots->moving[0] = '\0';
	srv->slots->drop_reason = NULL;
	pgctx_params_local(&srv->pg, &srv->slots->conn, "3000");
	if (pgc_exec(&srv->slots->conn, sql, args, n, clock_boot_ms() + SLOT_MS, on_done, srv,
		    &err) != ERR_OK)
		log_warning("could not update a replication slot: %s", err.text);
}

/* Drops one diverged logical slot. If the consumer has already reconnected, terminates its
 * walsender instead, and a later call drops the slot. Returns true if a statement was sent. */
static bool drop_diverged(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	for (unsigned i = 0; i < f->slot_count; i++) {
		const char *args[] = { f->slots[i].name };
		if (!slot_records_diverged(srv, args[0]))
			continue;
		log_warning("dropping logical replication slot %s: its consumer has received WAL "
			    "that this primary does not have, and would skip new commits",
			args[0]);
		run(srv,
			"SELECT CASE WHEN active THEN "
			"pg_catalog.pg_terminate_backend(active_pid)::text"
			" ELSE pg_catalog.pg_drop_replication_slot($1)::text END"
			" FROM pg_catalog.pg_replication_slots WHERE slot_name = $1",
			args, 1);
		return true;
	}
	return false;
}

static bool has_table_sync_name(const struct pg_slot *s)
{
	int length = 0;
	(void)sscanf(s->name, "pg_%*[0-9]_sync_%*[0-9]_%*[0-9]%n", &length);
	return s->logical && length > 0 && s->name[length] == '\0';
}

/* Returns true for a table synchronization slot that may still be needed. A subscriber creates such
 * a slot for the initial copy of each table. The slot is inactive during the copy, but if it is
 * dropped, the table is never synchronized. The slot is therefore kept while the same database has
 * an ordinary logical slot, which may belong to the subscription. */
static bool serves_table_sync(const struct pg_sql *f, const struct pg_slot *s)
{
	for (unsigned i = 0; has_table_sync_name(s) && i < f->slot_count; i++) {
		const struct pg_slot *other = &f->slots[i];
		if (other->logical && !has_table_sync_name(other) &&
			str_eq(other->database, s->database))
			return true;
	}
	return false;
}

/* Drops one slot that is unwanted or differs from the plan. Returns true if a statement was
 * sent. */
static bool drop_one(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	for (unsigned i = 0; i < f->slot_count; i++) {
		const struct pg_slot *s = &f->slots[i];
		const struct slot_wanted *want = slots_plan_find(&srv->slots->plan, s->name);
		if (s->synced) /* managed by PostgreSQL's slot synchronization */
			continue;
		bool differs =
			want != NULL &&
			(want->logical != s->logical ||
				(want->logical && (strcmp(want->database, s->database) != 0 ||
							  strcmp(want->plugin, s->plugin) != 0)));
		/* An invalidated slot is dropped for recreation only if it is physical. A recreated
		 * logical slot would let its consumer skip changes without an error. */
		bool unwanted = (want == NULL && !serves_table_sync(f, s)) ||
				(s->invalidated && !s->logical);
		bool drop =
			differs ||
			(unwanted && !srv->slots->plan.overflow && !srv->g->set.pause &&
				!slots_ignored(&srv->g->set, s) && !(s->logical && s->failover));
		if (!drop || s->active || (srv->g->set.keep_slots && !s->invalidated))
			continue;
		const char *why = differs	 ? "its definition differs"
				  : want == NULL ? "it is not configured for this member"
						 : "its WAL was removed";
		log_info("dropping replication slot %s: %s", s->name, why);
		const char *args[] = { s->name };
		run(srv,
			"SELECT pg_catalog.pg_drop_replication_slot($1) FROM "
			"pg_catalog.pg_replication_slots"
			" WHERE slot_name = $1 AND NOT active",
			args, 1);
		memcpy(srv->slots->dropping, s->name, sizeof(srv->slots->dropping));
		srv->slots->drop_reason = why;
		return true;
	}
	return false;
}

static bool physical_one(struct server *srv, const struct slots_in *in,
	const struct slot_wanted *want, const struct pg_slot *s)
{
	const char *args[] = { want->name, NULL };
	char lsn[20];
	if (slot_retention_defers(srv, want->name))
		return false;
	if (s == NULL) {
		log_info("creating replication slot %s", want->name);
		run(srv, "SELECT pg_catalog.pg_create_physical_replication_slot($1, true)", args,
			1);
		return true;
	}
	if (slots_stale_xmin(in, want, s, srv->probe.facts.in_recovery)) {
		log_info("recreating replication slot %s: it is inactive and holds back xmin",
			want->name);
		run(srv, "SELECT pg_catalog.pg_drop_replication_slot($1)", args, 1);
		return true;
	}
	if (!want->expected_active && !s->active && want->lsn != 0 && s->restart_lsn != 0 &&
		want->lsn > s->restart_lsn) {
		uint64_t own = pg_sql_position(&srv->probe.facts), to = want->lsn;
		if (srv->probe.facts.in_recovery && srv->probe.facts.replay_lsn < to)
			to = srv->probe.facts.replay_lsn;
		if (to <= s->restart_lsn || own < to)
			return false;
		str_from_lsn(to, lsn);
		args[1] = lsn;
		run(srv, "SELECT pg_catalog.pg_replication_slot_advance($1, $2::pg_lsn)", args, 2);
		memcpy(srv->slots->moving, s->name, sizeof(srv->slots->moving));
		srv->slots->moving_to = to;
		return true;
	}
	return false;
}

/* Warns once if two member names map to the same slot name. Only one of the members can stream; the
 * other keeps getting PostgreSQL's error that the slot is active. */
static void tell_collision(struct server *srv)
{
	char(*told)[LIMIT_NAME] = srv->slots->collision;
	char name[64];
	if (memcmp(told, srv->slots->plan.collision, sizeof(srv->slots->collision)) == 0)
		return;
	memcpy(told, srv->slots->plan.collision, sizeof(srv->slots->collision));
	if (told[0][0] == '\0')
		return;
	str_slot_name(told[0], name);
	log_warning("members %s and %s share the replication slot %s, so that only one of them can "
		    "stream from %s: rename one of the members",
		told[0], told[1], name, srv->g->welcome.name);
}

void slots_sync(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	/* After a change to a slot, wait for the query that refreshes the cached slot list, or the
	 * change would be repeated. slots_sync_again() then calls this function again. */
	if (srv->slots_again && srv->probe.pending)
		return;
	srv->slots_again = false;
	/* Until this worker has read the DCS it knows no members, and would drop all their
	 * slots. */
	if (!srv->store->fresh || !srv->g->set.use_slots || !f->valid || !f->slots_valid ||
		pgc_busy(&srv->slots->conn) || srv->pg.state != PG_STATE_RUNNING)
		return;
	struct slots_in in = slots_input(srv);
	slots_plan_make(&in, &srv->slots->plan);
	tell_collision(srv);
	slot_retention_check(srv);
	slots_failover_sync(srv->slots->failover, in.leader);
	slot_records_update(srv);
	if (drop_diverged(srv) || drop_one(srv))
		return;
	slots_logical_sync(srv, &in, &srv->slots->plan);
	for (unsigned i = 0; i < srv->slots->plan.count; i++) {
		const struct slot_wanted *want = &srv->slots->plan.slot[i];
		const struct pg_slot *s = pg_sql_slot_peek(&srv->probe.facts, want->name);
		if (!want->logical && (s == NULL || !s->logical) && physical_one(srv, &in, want, s))
			return;
	}
}

/* Adds a member's slot to the retained slots, or restarts its member_slots_ttl. */
static void retain(struct slots_work *k, const char *name, int64_t now_ms)
{
	for (unsigned i = 0; i < k->retained_count; i++) {
		if (strcmp(k->retained[i].name, name) == 0) {
			k->retained[i].seen_ms = now_ms;
			return;
		}
	}
	if (k->retained_count < LIMIT_SLOTS &&
		str_copy(k->retained[k->retained_count].name, LIMIT_SLOT_NAME, name))
		k->retained[k->retained_count++].seen_ms = now_ms;
}

json_t *slots_retain(struct server *srv)
{
	struct slots_work *k = srv->slots;
	int64_t now_ms = clock_boot_ms();
	if (!srv->g->set.use_slots || srv->g->set.member_slots_ttl_ms <= 0 ||
		srv->probe.facts.server_version < 110000)
		return NULL;
	/* retain_slots in /status names the slots to keep until their member has been absent for
	 * member_slots_ttl. It stores no times, so a new leader restarts each slot's timer. */
	bool fresh = k->retain_epoch != srv->store->keeper.epoch;
	k->retain_epoch = srv->store->keeper.epoch;
	for (unsigned i = 0; fresh && i < srv->store->c->retain_count; i++)
		retain(k, srv->store->c->retain_slots[i], now_ms);
	for (unsigned i = 0; i < srv->store->c->member_count; i++) {
		const struct member *m = &srv->store->c->members[i];
		char name[64];
		str_slot_name(m->name, name);
		bool permanent = false;
		for (unsigned j = 0; j < srv->g->set.permanent_count; j++)
			permanent |= strcmp(srv->g->set.permanent[j].name, name) == 0;
		/* The list includes the slot that is named after this leader. After a failover, the
		 * next leader then keeps that slot while this member is down. */
		if (!permanent && !m->tags.nostream)
			retain(k, name, now_ms);
	}
	/* Omit the slot of the kept replica of a major upgrade. That replica stays stopped on the
	 * old version, so its slot would retain WAL that is never read. */
	const char *stays = srv->store->c->pg_upgrade.keep;
	char unused[64] = "";
	if (pgu_keeps(srv->store->c, stays))
		str_slot_name(stays, unused);
	json_t *list = json_array();
	unsigned kept = 0;
	for (unsigned i = 0; i < k->retained_count; i++) {
		if (now_ms - k->retained[i].seen_ms > srv->g->set.member_slots_ttl_ms ||
			str_eq(k->retained[i].name, unused))
			continue;
		k->retained[kept++] = k->retained[i];
		json_array_append_new(list, json_string(k->retained[i].name));
	}
	k->retained_count = kept;
	return list;
}

void slots_look_again(struct server *srv)
{
	srv->slots_again = true;
}

void slots_sync_again(struct server *srv)
{
	if (srv->slots_again && srv->probe.facts.valid && !srv->probe.pending)
		slots_sync(srv);
}
