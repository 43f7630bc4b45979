/* See slot_records.h. Worker process. */
#include "worker/server/slots/slot_records.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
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
/* No setting can end the report of a lost slot that is not in `slots`, so it ends by itself. */
#define REPORT_S	(24 * 3600)
#define UNTIL_PROMOTION UINT32_MAX
#define INHERITED	"inherited_until"

struct known_slot {
	struct slot_record record;
	/* Generation of the postmaster in which this primary last had the slot. If the slot
	 * disappears within that generation, it was dropped on purpose: by a user, or because its
	 * definition changed. */
	uint64_t seen_generation;
	bool lost, diverged;
	bool configured; /* this primary has seen the slot in the setting `slots` */
	/* The slot's confirmed_flush_lsn, if that LSN was past the end of WAL. Otherwise 0. */
	uint64_t ahead_lsn;
	int64_t ahead_ms; /* start time of the query that read ahead_lsn */
};

struct slot_records {
	struct known_slot *entries; /* see by_name.h */
	unsigned count;
	bool leads; /* this member was the leader at the last update */
	/* This was a standby cluster, and has had no primary since. */
	bool stood_by;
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
	e->record.inherited = json_object_get(value, INHERITED) != NULL;
	e->record.reported_until_s = json_path_int(value, INHERITED);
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
	if (r->inherited)
		json_object_set_new(value, INHERITED, json_integer(r->reported_until_s));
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
		const json_t *until = json_object_get(group, INHERITED);
		if (same_timeline(&consumed, &r->consumed) &&
			same_timeline(&missing, &r->missing) && (until != NULL) == r->inherited &&
			json_integer_value(until) == r->reported_until_s)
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
	return r->missing.timeline == 0 && !r->inherited && r->consumed.lsn != 0 &&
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

/* ---- in a standby cluster ---- */

static void inherit(struct known_slot *e)
{
	if (e == NULL)
		return;
	e->record.inherited = true;
	e->record.reported_until_s = UNTIL_PROMOTION;
}

/* Every slot in `slots` may have a consumer on the remote primary, even if that server has lost the
 * slot or cannot be asked. The records in /status are not enough: the last standby leader may have
 * run an earlier release, or been lost before it wrote them. */
static void inherit_configured(struct server *srv)
{
	const struct settings *set = &srv->g->set;
	const struct cluster *c = srv->store->c;
	struct slot_records *all = srv->slot_records;
	const struct member *leader = cluster_unlocked(c) ? NULL : cluster_leader_peek(c);
	if (leader != NULL && (str_eq(leader->role, "primary") || str_eq(leader->role, "master")) &&
		!all->leads)
		all->stood_by = false;
	else
		all->stood_by |= set->standby_cluster || c->last_lsn_standby[0] != '\0';
	for (unsigned i = 0; all->stood_by && i < set->permanent_count; i++) {
		if (set->permanent[i].logical)
			inherit(add(all, set->permanent[i].name));
	}
}

/* A slot that the remote primary no longer has may have been lost there, so its consumer may still
 * exist. Its record stays without being reported, as long as the records are few. */
void slot_records_inherit(struct server *srv, const char *names)
{
	struct slot_records *all = srv->slot_records;
	char name[LIMIT_SLOT_NAME];
	if (slot_records_current(srv))
		return;
	for (unsigned i = all->count; i-- > 0;) {
		if (settings_has_logical_slot(&srv->g->set, all->entries[i].record.name))
			continue;
		all->entries[i].record.reported_until_s = 0;
		if (all->count > SINGLE_RECORDS_MAX)
			forget(all, &all->entries[i]);
	}
	for (size_t n; (n = strcspn(names, " ")) > 0; names += n + (names[n] == ' ')) {
		if (str_format(name, sizeof(name), "%.*s", (int)n, names) && str_is_slot_name(name))
			inherit(add(all, name));
	}
}

json_t *slot_records_inherited(const struct server *srv)
{
	const struct slot_records *all = srv->slot_records;
	json_t *names = json_array();
	for (unsigned i = 0; i < all->count; i++) {
		if (all->entries[i].record.reported_until_s == UNTIL_PROMOTION)
			json_array_append_new(names, json_string(all->entries[i].record.name));
	}
	return names;
}

/* ---- on the primary ---- */

static void note_missing(const struct server *srv, struct known_slot *e)
{
	/* Forget a slot that vanished while PostgreSQL kept running: it was dropped on purpose, and
	 * the agent recreates only slots without a record. The exception is a primary with the tag
	 * nostream, whose agent drops all permanent logical slots. The user has not asked for a new
	 * slot then, and recreating it later would make its consumer skip changes. */
	if (e->seen_generation == srv->probe.generation && !e->lost && !e->record.inherited &&
		!srv->g->set.tags.nostream) {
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
	e->record.inherited = false;
	e->record.reported_until_s = 0;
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

/* An inherited slot keeps its record without being in `slots`. A user who finds the slot missing
 * may well add it there, and the agent must not create it then. */
static void follow_inherited(struct server *srv, struct known_slot *e)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct pg_slot *slot = pg_sql_slot_peek(f, e->record.name);
	if (e->record.reported_until_s == UNTIL_PROMOTION)
		e->record.reported_until_s = clock_wall_us() / 1000000 + REPORT_S;
	if (slot != NULL)
		note_present(srv, e, slot);
	else if (f->slots_omitted == 0)
		note_missing(srv, e);
}

static void follow_primary(struct server *srv)
{
	const struct settings *set = &srv->g->set;
	struct slot_records *all = srv->slot_records;
	/* Forget the slots that are no longer configured, unless the configuration is unreadable or
	 * invalid: then the user may not have meant to remove them. */
	for (unsigned i = all->count; i-- > 0;) {
		struct known_slot *e = &all->entries[i];
		bool configured = settings_has_logical_slot(set, e->record.name);
		e->configured |= configured;
		if (e->record.inherited)
			follow_inherited(srv, e);
		if (configured || (e->record.inherited && !e->configured))
			continue;
		e->seen_generation = 0;
		if (srv->store->c->config_valid && set->from_dcs && !set->keep_slots &&
			set->permanent_omitted == 0)
			forget(all, e);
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
	/* A primary that is being demoted keeps its slots, so that their consumers get the WAL up
	 * to its shutdown. */
	if (!slot_records_current(srv) || all->stood_by || c->last_lsn_standby[0] != '\0')
		inherit_configured(srv);
	if (!slot_records_current(srv))
		return;
	all->stood_by = false;
	follow_primary(srv);
}

const struct slot_record *slot_records_next_lost(const struct server *srv, unsigned *at)
{
	const struct slot_records *all = srv->slot_records;
	while (slot_records_current(srv) && *at < all->count) {
		const struct known_slot *e = &all->entries[(*at)++];
		if (e->lost && (settings_has_logical_slot(&srv->g->set, e->record.name) ||
				       clock_wall_us() / 1000000 < e->record.reported_until_s))
			return &e->record;
	}
	return NULL;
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
