/* See reader_slots.h. Worker process. */
#include "worker/server/slots/reader_slots.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/by_name.h"
#include "worker/ha/slots/slot_ready.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slots.h"

#define MEMBER_FIELD "reader_slots"
#define STATUS_FIELD "logical_slots"
#define LISTS	     "@" /* below STATUS_FIELD, where it is no slot's name */
#define SLOTS_MAX    64	 /* of one member, to bound the size of /status */

struct reader_slot {
	char name[LIMIT_SLOT_NAME];
	/* Generation of the postmaster that last had the slot or its placeholder. If either
	 * vanishes while that postmaster runs, a user has dropped it. */
	uint64_t seen_generation;
	bool lost;
};

struct reader_slots {
	struct reader_slot *entries; /* see by_name.h */
	unsigned count;
	bool loaded;
};

struct reader_slots *reader_slots_new(void)
{
	return calloc(1, sizeof(struct reader_slots));
}

/* Returns the lists in /status as a new reference, or NULL. */
static json_t *stored_lists(const struct cluster *c)
{
	if (c->status_json == NULL || strstr(c->status_json, "\"" LISTS "\"") == NULL)
		return NULL;
	json_auto_t *status = json_read_str(c->status_json);
	return json_incref(json_object_get(json_object_get(status, STATUS_FIELD), LISTS));
}

/* Returns the list in the member's key as a new reference, or NULL. */
static json_t *reported_list(const struct member *m)
{
	if (m == NULL || m->json == NULL || strstr(m->json, MEMBER_FIELD) == NULL)
		return NULL;
	json_auto_t *key = json_read_str(m->json);
	json_t *list = json_object_get(key, MEMBER_FIELD);
	return json_is_array(list) && json_array_size(list) <= SLOTS_MAX ? json_incref(list) : NULL;
}

static json_t *own_list(const struct reader_slots *all)
{
	json_t *list = json_array();
	for (unsigned i = 0; i < all->count; i++)
		json_array_append_new(list, json_string(all->entries[i].name));
	return list;
}

static void load(struct server *srv)
{
	struct reader_slots *all = srv->reader_slots;
	json_auto_t *lists = stored_lists(srv->store->c);
	const json_t *list = json_object_get(lists, srv->g->welcome.name);
	for (size_t i = 0; i < json_array_size(list) && i < SLOTS_MAX; i++) {
		const char *name = json_string_value(json_array_get(list, i));
		/* The name becomes part of a statement that creates a placeholder. */
		if (name != NULL && str_is_slot_name(name))
			(void)BY_NAME_PUT(all->entries, all->count, name);
	}
	all->loaded = true;
}

/* A slot of such a name is a copy of the primary's, or is left over from this member's time as the
 * primary. */
static bool belongs_to_primary(const struct server *srv, const char *name)
{
	return settings_permanent_peek(&srv->g->set, name) != NULL || slot_records_has(srv, name);
}

static bool is_new_reader(const struct server *srv, const struct pg_slot *slot)
{
	const struct pg_sql *f = &srv->probe.facts;
	return f->in_recovery && f->server_version >= 160000 && !slot->failover && !slot->synced &&
	       slot_has_consumer(&srv->g->set, slot) && !belongs_to_primary(srv, slot->name) &&
	       (slot->active || slots_ignored(&srv->g->set, slot));
}

/* Returns false if the slot is to be forgotten. */
static bool follow_slot(const struct server *srv, struct reader_slot *e)
{
	const struct pg_slot *slot = pg_sql_slot_peek(&srv->probe.facts, e->name);
	bool seen = e->seen_generation == srv->probe.generation;
	if (belongs_to_primary(srv, e->name))
		return false;
	if (slot == NULL) {
		e->lost = true;
		return !seen;
	}
	if (!slot->logical && slot->restart_lsn != 0)
		return false;
	/* A slot without a position is just being created, so the old one is gone. */
	if (slot->logical && !seen && (e->lost || slot->confirmed_flush_lsn == 0)) {
		e->lost = true;
		return true;
	}
	e->lost = !slot->logical;
	e->seen_generation = srv->probe.generation;
	return true;
}

void reader_slots_update(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	struct reader_slots *all = srv->reader_slots;
	unsigned kept = 0;
	if (!all->loaded)
		load(srv);
	for (unsigned i = 0; i < f->slot_count && all->count < SLOTS_MAX; i++) {
		if (is_new_reader(srv, &f->slots[i]))
			(void)BY_NAME_PUT(all->entries, all->count, f->slots[i].name);
	}
	for (unsigned i = 0; i < all->count; i++) {
		if (f->slots_omitted > 0 || follow_slot(srv, &all->entries[i]))
			all->entries[kept++] = all->entries[i];
	}
	all->count = kept;
}

bool reader_slots_has(const struct server *srv, const char *name)
{
	return BY_NAME_FIND(srv->reader_slots->entries, srv->reader_slots->count, name) != NULL;
}

bool reader_slots_diverged(const struct server *srv, const char *name)
{
	const struct reader_slots *all = srv->reader_slots;
	const struct reader_slot *e = BY_NAME_FIND(all->entries, all->count, name);
	const struct pg_slot *slot = pg_sql_slot_peek(&srv->probe.facts, name);
	return e != NULL && e->lost && slot != NULL && slot->logical;
}

const char *reader_slots_next_lost(const struct server *srv, unsigned *at)
{
	while (*at < srv->reader_slots->count) {
		const struct reader_slot *e = &srv->reader_slots->entries[(*at)++];
		if (e->lost)
			return e->name;
	}
	return NULL;
}

const char *reader_slots_next_unblocked(const struct server *srv, unsigned *at)
{
	const char *name;
	do
		name = reader_slots_next_lost(srv, at);
	while (name != NULL && pg_sql_slot_peek(&srv->probe.facts, name) != NULL);
	return name;
}

void reader_slots_describe(const struct server *srv, json_t *out)
{
	const struct reader_slots *all = srv->reader_slots;
	json_auto_t *lists = stored_lists(srv->store->c);
	/* An empty list has the leader remove the stored one. */
	if (all->loaded && (all->count > 0 || json_object_get(lists, srv->g->welcome.name) != NULL))
		json_object_set_new(out, MEMBER_FIELD, own_list(all));
}

void reader_slots_put(const struct server *srv, json_t *status)
{
	const struct cluster *c = srv->store->c;
	json_auto_t *lists = stored_lists(c), *kept = json_object();
	const char *name;
	json_t *list;
	json_object_foreach(lists, name, list)
	{
		char slot[LIMIT_SLOT_NAME];
		str_slot_name(name, slot);
		/* The list of an absent member lasts as long as that member's own slot. */
		if (slot_is_members(c, slot))
			json_object_set(kept, name, list);
	}
	for (unsigned i = 0; i < c->member_count; i++) {
		json_auto_t *reported = reported_list(&c->members[i]);
		if (json_array_size(reported) > 0)
			json_object_set(kept, c->members[i].name, reported);
		else if (reported != NULL)
			json_object_del(kept, c->members[i].name);
	}
	if (json_object_size(kept) > 0)
		json_object_set(json_map_at(status, STATUS_FIELD), LISTS, kept);
}
