/* See slot_records.h. Worker process. */
#include "worker/server/slots/slot_records.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/by_name.h"
#include "common/model/pgstate.h"
#include "worker/server/backup/backup.h"
#include "worker/server/slots/slots.h"

#define FIELD "logical_slots"
/* Kubernetes allows 256 KiB for the annotations that hold /status and the leader key. So more than
 * SINGLE_RECORDS_MAX records are stored as a list under GROUPS, which is no slot's name. The
 * records of a group differ only in the LSN, and the group's field "lsns" has that for each slot.
 * The first group leaves out the slots whose LSN is in the field "slots" of /status. */
#define SINGLE_RECORDS_MAX 256
#define GROUPS		   "*"

struct known_slot {
	struct slot_record record;
	/* Generation of the postmaster in which this primary last had the slot. If the slot
	 * disappears within that generation, it was dropped on purpose: by a user, or because its
	 * definition changed. */
	uint64_t seen_generation;
	bool lost, diverged;
	/* The slot's confirmed_flush_lsn, if that LSN was past the end of WAL. Otherwise 0. */
	uint64_t ahead_lsn;
	int64_t ahead_ms; /* start time of the query that read ahead_lsn */
};

struct slot_records {
	struct known_slot *entries; /* see by_name.h */
	unsigned count;
	bool leads;	/* this member was the leader at the last update */
	uint32_t epoch; /* lease epoch at the last update */
};

struct slot_records *slot_records_new(void)
{
	return calloc(1, sizeof(struct slot_records));
}

static struct known_slot *find(struct slot_records *all, const char *name)
{
	return BY_NAME_FIND(all->entries, all->count, name);
}

/* Returns NULL if the table is full or the name is too long. */
static struct known_slot *add(struct slot_records *all, const char *name)
{
	return BY_NAME_PUT(all->entries, all->count, name);
}

static void forget(struct slot_records *all, struct known_slot *e)
{
	all->count--;
	memmove(e, e + 1, (size_t)(all->entries + all->count - e) * sizeof(*e));
}

static struct slot_place place_at(const char *system_id, int64_t timeline, uint64_t lsn)
{
	struct slot_place place = { .timeline = timeline, .lsn = lsn };
	snprintf(
		place.system_id, sizeof(place.system_id), "%s", system_id != NULL ? system_id : "");
	return place;
}

/* ---- /status ---- */

static struct slot_place place_of(const json_t *value)
{
	return place_at(json_path_str(value, "system_id"), json_path_int(value, "timeline"),
		(uint64_t)json_path_int(value, "lsn"));
}

static json_t *place_json(const struct slot_place *place)
{
	return json_pack("{s:s,s:I,s:o*}", "system_id", place->system_id, "timeline",
		(json_int_t)place->timeline, "lsn",
		place->lsn != 0 ? json_integer((json_int_t)place->lsn) : NULL);
}

/* Adds records for configured slots that may have a consumer, but that the field logical_slots of
 * /status does not list. Without a record, the loss of such a slot would go unnoticed. */
static void add_unrecorded(const struct server *srv, const json_t *first_group)
{
	const struct cluster *c = srv->store->c;
	const struct settings *set = &srv->g->set;
	struct slot_records *all = srv->slot_records;
	bool from_backup = srv->backup->set.source.options != NULL && c->last_lsn == 0 &&
			   restore_peek(c) == NULL && pgu_peek(c) == NULL;
	struct slot_place place = first_group != NULL ? place_of(first_group)
						      : place_at(c->init, c->last_lsn_timeline, 0);
	struct known_slot *e;
	/* Patroni and earlier releases of pgregent write only the field "slots". */
	for (unsigned i = 0; i < c->slot_count; i++) {
		const struct slot_lsn *s = &c->slots[i];
		place.lsn = s->lsn;
		if (s->lsn != 0 && settings_has_logical_slot(set, s->name) &&
			find(all, s->name) == NULL && (e = add(all, s->name)) != NULL)
			e->record.consumed = place;
	}
	/* After a bootstrap from a backup, any slot may have had a consumer in the original
	 * cluster. */
	for (unsigned i = 0; from_backup && i < set->permanent_count; i++) {
		if (set->permanent[i].logical && find(all, set->permanent[i].name) == NULL)
			add(all, set->permanent[i].name);
	}
}

static void load_one(struct slot_records *all, const char *name, const json_t *value, int64_t lsn)
{
	struct known_slot *e = str_eq(name, GROUPS) ? NULL : add(all, name);
	if (e == NULL)
		return;
	*e = (struct known_slot){ .record = e->record };
	e->record.consumed = place_of(value);
	e->record.consumed.lsn = (uint64_t)lsn;
	e->record.missing = place_of(json_object_get(value, "missing_on"));
}

/* Loads the records from /status. If the DCS has lost /status, the records in memory are kept. */
static void load(struct server *srv)
{
	const struct cluster *c = srv->store->c;
	struct slot_records *all = srv->slot_records;
	const char *text = c->status_json, *name;
	json_auto_t *status =
		text != NULL && strstr(text, FIELD) != NULL ? json_read_str(text) : NULL;
	json_t *value;
	if (status != NULL || (c->last_lsn != 0 && !c->status_unreadable))
		all->count = 0;
	json_object_foreach(json_object_get(status, FIELD), name, value)
	{
		load_one(all, name, value, json_path_int(value, "lsn"));
	}
	const json_t *groups = json_object_get(json_object_get(status, FIELD), GROUPS);
	for (size_t i = 0; i < json_array_size(groups); i++) {
		const json_t *group = json_array_get(groups, i);
		json_object_foreach(json_object_get(group, "lsns"), name, value)
		{
			load_one(all, name, group, json_integer_value(value));
		}
	}
	add_unrecorded(srv, json_array_get(groups, 0));
}

static json_t *record_json(const struct slot_record *r)
{
	json_t *value = place_json(&r->consumed);
	if (r->missing.timeline != 0)
		json_object_set_new(value, "missing_on", place_json(&r->missing));
	return value;
}

static bool same_timeline(const struct slot_place *a, const struct slot_place *b)
{
	return a->timeline == b->timeline && str_eq(a->system_id, b->system_id);
}

/* Returns the field "lsns" of the group that the record belongs to, and adds the group if needed.
 */
static json_t *group_for(json_t *groups, const struct slot_record *r)
{
	for (size_t i = 0; i < json_array_size(groups); i++) {
		json_t *group = json_array_get(groups, i);
		struct slot_place consumed = place_of(group);
		struct slot_place missing = place_of(json_object_get(group, "missing_on"));
		if (same_timeline(&consumed, &r->consumed) && same_timeline(&missing, &r->missing))
			return json_object_get(group, "lsns");
	}
	json_auto_t *group = record_json(r);
	json_object_del(group, "lsn");
	json_array_append(groups, group);
	return json_map_at(group, "lsns");
}

static bool is_in_slots(const json_t *status, const struct slot_record *r)
{
	const json_t *lsn = json_object_get(json_object_get(status, "slots"), r->name);
	return r->missing.timeline == 0 && r->consumed.lsn != 0 &&
	       (uint64_t)json_integer_value(lsn) == r->consumed.lsn;
}

static json_t *groups_json(const struct slot_records *all, const json_t *status)
{
	json_t *groups = json_array(), *first = NULL;
	for (unsigned i = 0; first == NULL && i < all->count; i++) {
		if (is_in_slots(status, &all->entries[i].record))
			first = group_for(groups, &all->entries[i].record);
	}
	for (unsigned i = 0; i < all->count; i++) {
		const struct slot_record *r = &all->entries[i].record;
		json_t *lsns = group_for(groups, r);
		if (lsns != first || !is_in_slots(status, r))
			json_object_set_new(
				lsns, r->name, json_integer((json_int_t)r->consumed.lsn));
	}
	return groups;
}

void slot_records_put(struct server *srv, json_t *status)
{
	const struct slot_records *all = srv->slot_records;
	slot_records_update(srv);
	if (all->count == 0)
		return;
	json_t *map = json_object();
	if (all->count > SINGLE_RECORDS_MAX)
		json_object_set_new(map, GROUPS, groups_json(all, status));
	for (unsigned i = 0; all->count <= SINGLE_RECORDS_MAX && i < all->count; i++) {
		const struct slot_record *r = &all->entries[i].record;
		json_object_set_new(map, r->name, record_json(r));
	}
	json_object_set_new(status, FIELD, map);
}

/* ---- on the primary ---- */

static void note_missing(const struct server *srv, struct known_slot *e)
{
	/* Forget a slot that vanished while PostgreSQL kept running: it was dropped on purpose, and
	 * the agent recreates only slots without a record. The exception is a primary with the tag
	 * nostream, whose agent drops all permanent logical slots. The user has not asked for a new
	 * slot then, and recreating it later would make its consumer skip changes. */
	if (e->seen_generation == srv->probe.generation && !e->lost && !srv->g->set.tags.nostream) {
		forget(srv->slot_records, e);
		return;
	}
	e->lost = true;
	e->diverged = false;
	e->ahead_lsn = 0;
	e->record.missing = place_at(srv->store->c->init, srv->probe.facts.timeline, 0);
}

/* Returns true if the slot's confirmed_flush_lsn is past this primary's end of WAL. That happens
 * when a failover loses WAL that the consumer has already received, and the consumer then
 * reconnects and confirms its last LSN. */
static bool confirms_unwritten_wal(
	struct server *srv, struct known_slot *e, const struct pg_slot *slot)
{
	const struct pg_sql *f = &srv->probe.facts;
	if (f->flush_lsn == 0 ||
		(e->ahead_lsn != 0 && (e->diverged || f->asked_at_ms == e->ahead_ms)))
		return e->diverged && e->ahead_lsn != 0;
	if (e->ahead_lsn > f->flush_lsn)
		return true;
	/* Even a healthy slot can seem to be ahead, because a query reads the end of WAL and the
	 * slots at different moments. So compare this LSN with the next query's end of WAL. */
	e->ahead_lsn = slot->confirmed_flush_lsn > f->flush_lsn ? slot->confirmed_flush_lsn : 0;
	e->ahead_ms = f->asked_at_ms;
	if (e->ahead_lsn != 0) {
		slots_look_again(srv);
		probe_ask(&srv->probe);
	}
	return false;
}

static void note_present(struct server *srv, struct known_slot *e, const struct pg_slot *slot)
{
	const struct cluster *c = srv->store->c;
	const struct slot_primary primary = { .c = c,
		.timeline = srv->probe.facts.timeline,
		.history_known = srv->probe.facts.timeline == 1 ||
				 srv->history_tli == srv->probe.facts.timeline,
		.history = srv->history,
		.history_count = srv->probe.facts.timeline == 1 ? 0 : srv->history_count };
	enum slot_fate fate = slot->logical ? slot_fate(&e->record, &primary) : SLOT_CONTINUES;
	if (fate == SLOT_CONTINUES && confirms_unwritten_wal(srv, e, slot))
		fate = SLOT_DIVERGED;
	e->lost = false;
	e->diverged = fate == SLOT_DIVERGED;
	e->seen_generation = fate == SLOT_CONTINUES ? srv->probe.generation : 0;
	if (fate != SLOT_CONTINUES)
		return;
	e->record.missing = (struct slot_place){ .timeline = 0 };
	if (slot->confirmed_flush_lsn != 0)
		e->record.consumed = place_at(c->init, primary.timeline, slot->confirmed_flush_lsn);
}

bool slot_records_current(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	return srv->slot_records->leads && slots_list_has_managed(srv) && !f->in_recovery &&
	       f->timeline != 0 && cluster_init_valid(srv->store->c) &&
	       str_eq(srv->system_id, srv->store->c->init);
}

static void follow_primary(struct server *srv)
{
	const struct settings *set = &srv->g->set;
	struct slot_records *all = srv->slot_records;
	/* Forget the slots that are no longer configured, unless the configuration is unreadable or
	 * invalid: then the user may not have meant to remove them. */
	for (unsigned i = all->count; i-- > 0;) {
		if (settings_has_logical_slot(set, all->entries[i].record.name))
			continue;
		all->entries[i].seen_generation = 0;
		if (srv->store->c->config_valid && set->from_dcs && !set->keep_slots &&
			set->permanent_omitted == 0)
			forget(all, &all->entries[i]);
	}
	for (unsigned i = 0; i < set->permanent_count; i++) {
		const char *name = set->permanent[i].name;
		const struct pg_slot *slot = pg_sql_slot_peek(&srv->probe.facts, name);
		struct known_slot *e = find(all, name);
		if (!set->permanent[i].logical)
			continue;
		/* A slot that is still being created has no LSN and no consumer, and so gets no
		 * record yet. */
		if (e == NULL && slot != NULL && slot->confirmed_flush_lsn != 0)
			e = add(all, name);
		if (e != NULL && slot != NULL)
			note_present(srv, e, slot);
		else if (e != NULL)
			note_missing(srv, e);
	}
}

void slot_records_update(struct server *srv)
{
	const struct cluster *c = srv->store->c;
	struct slot_records *all = srv->slot_records;
	bool leads = !cluster_unlocked(c) && str_eq(c->leader, srv->pg.name);
	if (!srv->store->fresh)
		return;
	/* The leader loads the records only after it has taken the leader key. From then on it
	 * writes them to /status itself, and loading them would undo changes not yet written. */
	if (!leads || !all->leads || all->epoch != srv->store->keeper.epoch)
		load(srv);
	all->leads = leads;
	all->epoch = srv->store->keeper.epoch;
	if (slot_records_current(srv))
		follow_primary(srv);
}

const struct slot_record *slot_records_lost_peek(const struct server *srv, const char *name)
{
	const struct known_slot *e = find(srv->slot_records, name);
	return e != NULL && e->lost ? &e->record : NULL;
}

bool slot_records_diverged(const struct server *srv, const char *name)
{
	const struct known_slot *e = find(srv->slot_records, name);
	return e != NULL && e->diverged && slot_records_current(srv);
}
