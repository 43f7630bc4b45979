/* See slot_records.h. Worker process. */
#include "worker/server/slots/slot_records.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/by_name.h"
#include "common/model/managed.h"
#include "common/model/pgstate.h"
#include "worker/ha/slots/slot_ready.h"
#include "worker/server/slots/reader_slots.h"
#include "worker/server/slots/slot_table.h"
#include "worker/server/slots/slots.h"

/* The report of a lost slot without a placeholder ends by itself, as nothing else might end it. */
#define REPORT_S (24 * 3600)
/* Further such losses are only events, so that a client that keeps creating slots under new names
 * cannot fill the records. */
#define EXPIRING_MAX 64
#define DROP_MS	     10000 /* more than the timeout of a statement that drops a slot */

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

void slot_records_put(struct server *srv, json_t *status)
{
	slot_records_update(srv);
	slot_table_store(srv->slot_records, status);
	reader_slots_put(srv, status);
}

/* ---- in a standby cluster ---- */

static void inherit(struct known_slot *e)
{
	if (e == NULL)
		return;
	e->record.inherited = true;
	e->record.physical = false;
	e->record.reported_until_s = UNTIL_DEALT_WITH;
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

static void inherit_physical(struct slot_records *all, json_t *physical)
{
	const char *name;
	json_t *of_others;
	json_object_foreach(physical, name, of_others)
	{
		struct known_slot *e;
		if (json_is_true(of_others) && str_is_slot_name(name) &&
			!str_starts(name, SITE_SLOT_PREFIX) && all->count < SINGLE_RECORDS_MAX &&
			find(all, name) == NULL && (e = add(all, name)) != NULL)
			e->record.physical = e->record.inherited = true;
	}
}

/* A logical slot that the remote primary no longer has may have been lost there, so its consumer
 * may still exist. Its record stays without being reported, as long as the records are few. */
void slot_records_inherit(struct server *srv, const char *names, json_t *physical)
{
	struct slot_records *all = srv->slot_records;
	char name[LIMIT_SLOT_NAME];
	if (slot_records_current(srv))
		return;
	for (unsigned i = all->count; i-- > 0;) {
		struct slot_record *r = &all->entries[i].record;
		/* A slot that was lost before the demotion stays lost. */
		if (settings_has_logical_slot(&srv->g->set, r->name) ||
			(r->missing.timeline != 0 && !r->physical))
			continue;
		bool stays = r->physical
				     ? r->inherited && json_object_get(physical, r->name) != NULL
				     : all->count <= SINGLE_RECORDS_MAX;
		r->inherited = true;
		r->reported_until_s = 0;
		if (!stays)
			forget(all, &all->entries[i]);
	}
	for (size_t n; (n = strcspn(names, " ")) > 0; names += n + (names[n] == ' ')) {
		if (str_format(name, sizeof(name), "%.*s", (int)n, names) && str_is_slot_name(name))
			inherit(add(all, name));
	}
	inherit_physical(all, physical);
}

json_t *slot_records_inherited(const struct server *srv)
{
	const struct slot_records *all = srv->slot_records;
	json_t *names = json_array();
	for (unsigned i = 0; i < all->count; i++) {
		if (all->entries[i].record.reported_until_s == UNTIL_DEALT_WITH)
			json_array_append_new(names, json_string(all->entries[i].record.name));
	}
	return names;
}

/* ---- on the primary ---- */

static struct slot_primary primary_of(const struct server *srv)
{
	int64_t timeline = srv->probe.facts.timeline;
	return (struct slot_primary){ .c = srv->store->c,
		.timeline = timeline,
		.history_known = timeline == 1 || srv->history_tli == timeline,
		.history = srv->history,
		.history_count = timeline == 1 ? 0 : srv->history_count };
}

static bool is_declared(const struct server *srv, const struct known_slot *e)
{
	return settings_has_logical_slot(&srv->g->set, e->record.name);
}

/* A physical slot needs no placeholder, because PostgreSQL reports missing WAL to its client. */
bool slot_records_blocks(const struct server *srv, const struct slot_record *r)
{
	return !r->physical &&
	       (settings_has_logical_slot(&srv->g->set, r->name) ||
		       r->reported_until_s == (r->inherited ? UNTIL_DEALT_WITH : 0));
}

/* If the configuration is unreadable or invalid, the user may not have meant to remove a slot. */
static bool was_undeclared(const struct server *srv, const struct known_slot *e)
{
	const struct settings *set = &srv->g->set;
	return e->configured && !is_declared(srv, e) && srv->store->c->config_valid &&
	       set->from_dcs && !set->keep_slots && set->permanent_omitted == 0;
}

/* Whether the slot, or its placeholder, is missing because a user or its consumer wanted that. */
static bool ended_on_purpose(const struct server *srv, const struct known_slot *e)
{
	const struct slot_primary primary = primary_of(srv);
	const struct slot_record *r = &e->record;
	if (was_undeclared(srv, e))
		return true;
	/* The agent creates a declared slot that has no record, so this takes more evidence: the
	 * slot has vanished while PostgreSQL kept running. The agent of a primary with the tag
	 * nostream drops all declared slots, and the user has not asked for new ones then. */
	if (is_declared(srv, e))
		return e->seen_generation == srv->probe.generation && !e->lost && !r->inherited &&
		       e->dropping_ms == 0 && !srv->g->set.tags.nostream;
	if (r->missing.timeline != 0)
		return slot_records_blocks(srv, &e->record) &&
		       slot_place_is_here(&r->missing, &primary);
	/* A timeline has one primary, and PostgreSQL does not lose a slot in a restart or a crash.
	 */
	return slot_place_is_here(&r->consumed, &primary) && !e->lost && !r->inherited &&
	       e->dropping_ms == 0 && !r->dropped && !e->configured;
}

static unsigned count_expiring(const struct slot_records *all)
{
	unsigned count = 0;
	for (unsigned i = 0; i < all->count; i++)
		count += !all->entries[i].record.inherited &&
			 all->entries[i].record.reported_until_s != 0;
	return count;
}

/* Returns false if the record is to be forgotten. */
static bool note_missing(const struct server *srv, struct known_slot *e, bool has_placeholder)
{
	struct slot_record *r = &e->record;
	int64_t now_s = clock_wall_us() / 1000000;
	if (has_placeholder ? was_undeclared(srv, e) : ended_on_purpose(srv, e))
		return false;
	r->dropped |= e->dropping_ms != 0;
	/* The agent drops an unknown slot as soon as it is inactive. If no client has read from it,
	 * its owner can simply create it again. */
	if (r->reported_until_s == 0 && (r->physical || (r->dropped && r->unread))) {
		if (count_expiring(srv->slot_records) >= EXPIRING_MAX)
			return false;
		r->reported_until_s = now_s + REPORT_S;
	}
	e->lost = true;
	e->diverged = e->resumed_ahead = false;
	e->ahead_lsn = r->resume_limit = 0;
	e->dropping_ms = e->read_timeline = 0;
	if (has_placeholder || !slot_records_blocks(srv, &e->record))
		r->missing = slot_place_at(srv->store->c->init, srv->probe.facts.timeline, 0);
	return slot_records_blocks(srv, &e->record) || (r->inherited && !r->physical) ||
	       now_s < r->reported_until_s;
}

/* Returns true if the slot's confirmed_flush_lsn is past this primary's end of WAL. That happens
 * when a failover loses WAL that the consumer has already received, and the consumer then
 * reconnects and confirms its last LSN. One that has read from this slot here cannot be ahead. */
static bool confirms_unwritten_wal(
	struct server *srv, struct known_slot *e, const struct pg_slot *slot)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct slot_primary primary = primary_of(srv);
	uint32_t segment_bytes = srv->files.control.wal_segment_size;
	if (f->flush_lsn == 0 ||
		(e->ahead_lsn != 0 && (e->diverged || f->asked_at_ms == e->ahead_ms)))
		return e->diverged && e->ahead_lsn != 0;
	if (slot_lsn_is_unwritten(e->ahead_lsn, f->flush_lsn, segment_bytes))
		return true;
	/* Even a healthy slot can seem to be ahead, because a query reads the end of WAL and the
	 * slots at different moments. So compare this LSN with the next query's end of WAL. */
	bool known = !e->lost && slot_place_is_here(&e->record.consumed, &primary);
	bool moved = !known || slot->confirmed_flush_lsn != e->record.consumed.lsn;
	bool ahead = moved && e->read_timeline != primary.timeline &&
		     slot_lsn_is_unwritten(slot->confirmed_flush_lsn, f->flush_lsn, segment_bytes);
	if (known && moved && !ahead && slot->active)
		e->read_timeline = primary.timeline;
	e->ahead_lsn = ahead ? slot->confirmed_flush_lsn : 0;
	e->ahead_ms = f->asked_at_ms;
	if (e->ahead_lsn != 0) {
		slots_look_again(srv);
		probe_ask(&srv->probe);
	}
	return false;
}

static void note_present(struct server *srv, struct known_slot *e, const struct pg_slot *slot)
{
	const struct slot_primary primary = primary_of(srv);
	struct slot_record *r = &e->record;
	enum slot_fate fate = SLOT_CONTINUES;
	/* A slot that is still being created has no position to judge. */
	if (slot->logical && slot->confirmed_flush_lsn == 0 && !slot->invalidated)
		return;
	if (slot->logical && !r->physical)
		fate = slot_fate(r, &primary, slot->restart_lsn,
			e->lost && slot_records_blocks(srv, &e->record));
	if (fate == SLOT_CONTINUES && (e->resumed_ahead || confirms_unwritten_wal(srv, e, slot)))
		fate = SLOT_DIVERGED;
	e->diverged = fate == SLOT_DIVERGED;
	e->seen_generation = fate == SLOT_CONTINUES ? srv->probe.generation : 0;
	if (e->diverged)
		r->reported_until_s = r->inherited ? UNTIL_DEALT_WITH : 0;
	if (fate != SLOT_CONTINUES)
		return;
	r->unread =
		(r->unread || e->lost) && slot->logical && !slot->active &&
		(e->lost || r->consumed.lsn == 0 || r->consumed.lsn == slot->confirmed_flush_lsn);
	e->lost = false;
	if (srv->probe.facts.asked_at_ms - e->dropping_ms > DROP_MS)
		e->dropping_ms = 0;
	r->missing = (struct slot_place){ .timeline = 0 };
	r->physical = !slot->logical;
	r->inherited = r->dropped = false;
	r->reported_until_s = 0;
	if (slot->confirmed_flush_lsn != 0 || r->physical)
		r->consumed =
			slot_place_at(primary.c->init, primary.timeline, slot->confirmed_flush_lsn);
}

bool slot_records_current(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	return srv->slot_records->leads && slots_list_has_managed(srv) && !f->in_recovery &&
	       f->timeline != 0 && cluster_init_valid(srv->store->c) &&
	       str_eq(srv->system_id, srv->store->c->init);
}

bool slot_is_placeholder(const struct server *srv, const struct pg_slot *slot)
{
	const struct known_slot *e = find(srv->slot_records, slot->name);
	const struct permanent_slot *p = settings_permanent_peek(&srv->g->set, slot->name);
	bool recorded = (e != NULL && !e->record.physical) || reader_slots_has(srv, slot->name);
	return recorded && !slot->logical && slot->restart_lsn == 0 && (p == NULL || p->logical);
}

static bool is_declared_physical(const struct server *srv, const char *name)
{
	const struct permanent_slot *p = settings_permanent_peek(&srv->g->set, name);
	return p != NULL && !p->logical;
}

static bool has_streaming_client(const struct pg_sql *f, const char *name)
{
	for (unsigned i = 0; i < f->walsender_count; i++) {
		if (str_eq(f->walsenders[i].slot, name))
			return true;
	}
	return false;
}

static void list_managed(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	struct slot_records *all = srv->slot_records;
	char(*managed)[LIMIT_SLOT_NAME] = NULL;
	unsigned count = 0;
	for (unsigned i = 0; i < f->slot_count; i++) {
		const char *name = f->slots[i].name;
		if (!f->slots[i].logical &&
			(BY_NAME_FIND(all->managed, all->managed_count, name) != NULL ||
				is_declared_physical(srv, name) ||
				slot_is_members(srv->store->c, name)))
			(void)BY_NAME_PUT(managed, count, name);
	}
	free(all->managed);
	all->managed = managed;
	all->managed_count = count;
}

static bool deserves_record(const struct server *srv, const struct pg_slot *slot)
{
	const struct slot_records *all = srv->slot_records;
	if (slot->logical)
		return slot_has_consumer(&srv->g->set, slot);
	/* A second site reports by itself that it cannot follow. */
	if (is_declared_physical(srv, slot->name))
		return !slot_is_members(srv->store->c, slot->name) &&
		       !str_starts(slot->name, SITE_SLOT_PREFIX) && slot->active &&
		       has_streaming_client(&srv->probe.facts, slot->name);
	return slot->restart_lsn != 0 && (slot->active || slots_ignored(&srv->g->set, slot)) &&
	       BY_NAME_FIND(all->managed, all->managed_count, slot->name) == NULL;
}

/* Whether the data was replaced since a client last streamed from this physical slot. */
static bool lost_with_data(const struct server *srv, const struct known_slot *e)
{
	return slot_place_is_replaced(&e->record.consumed, srv->store->c) &&
	       !has_streaming_client(&srv->probe.facts, e->record.name);
}

/* Every member has a declared physical slot, so only new data ends its client's stream. The agent
 * creates the slot again, and the loss is reported until a client streams from it. Returns false if
 * the record is to be forgotten. */
static bool follow_declared_physical(
	struct server *srv, struct known_slot *e, const struct pg_slot *slot)
{
	if (lost_with_data(srv, e))
		return note_missing(srv, e, false);
	if (slot != NULL && !slot->logical)
		note_present(srv, e, slot);
	return true;
}

/* Returns false if the record is to be forgotten. */
static bool follow_slot(struct server *srv, struct known_slot *e)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct slot_records *all = srv->slot_records;
	const struct pg_slot *slot = pg_sql_slot_peek(f, e->record.name);
	const struct permanent_slot *p = settings_permanent_peek(&srv->g->set, e->record.name);
	bool as_declared = slot != NULL && slot_is_as_declared(&srv->g->set, slot);
	if (as_declared)
		e->database_hash = hash_add_str(HASH_START, slot->database);
	if (p != NULL && p->logical)
		e->configured |= slot == NULL ? e->dropping_ms == 0 : !slot->logical || as_declared;
	/* The name now belongs to a slot of the other type, or to a member. */
	if ((p != NULL && p->logical == e->record.physical) ||
		(e->record.physical && slot_is_members(srv->store->c, e->record.name)))
		return false;
	if (p != NULL && !p->logical)
		return follow_declared_physical(srv, e, slot);
	if (e->record.physical &&
		BY_NAME_FIND(all->managed, all->managed_count, e->record.name) != NULL)
		return false;
	if (slot == NULL)
		return (f->slots_omitted > 0 && p == NULL) || note_missing(srv, e, false);
	if (slot_is_placeholder(srv, slot))
		return note_missing(srv, e, true);
	/* After an undone restore, the slot is back with the old data, but its client is not. */
	if (e->record.physical && !e->record.inherited && !slot->logical && lost_with_data(srv, e))
		return note_missing(srv, e, false);
	/* A physical slot of that name will be dropped, because its definition differs. */
	if (!slot->logical && p != NULL)
		return true;
	note_present(srv, e, slot);
	return true;
}

static void follow_primary(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	struct slot_records *all = srv->slot_records;
	list_managed(srv);
	for (unsigned i = 0; i < f->slot_count; i++) {
		const struct pg_slot *slot = &f->slots[i];
		struct known_slot *e;
		if (find(all, slot->name) != NULL || !deserves_record(srv, slot) ||
			(e = add(all, slot->name)) == NULL)
			continue;
		e->record.unread = slot->logical;
		e->record.physical = !slot->logical;
	}
	for (unsigned i = all->count; i-- > 0;) {
		if (!follow_slot(srv, &all->entries[i]))
			forget(all, &all->entries[i]);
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
		slot_table_load(srv);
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

bool slot_records_redefined(const struct server *srv, const struct pg_slot *slot)
{
	const struct known_slot *e = find(srv->slot_records, slot->name);
	const struct permanent_slot *p = settings_permanent_peek(&srv->g->set, slot->name);
	return e != NULL && p != NULL &&
	       e->database_hash == hash_add_str(HASH_START, slot->database) &&
	       (e->record.unread || str_eq(p->database, slot->database));
}

void slot_records_dropping(struct server *srv, const char *name, enum slot_drop drop)
{
	struct known_slot *e = find(srv->slot_records, name);
	if (e == NULL || !slot_records_current(srv))
		return;
	if (drop == SLOT_DROP_DIVERGED)
		e->lost = true;
	else if (drop != SLOT_DROP_REDEFINED || !e->configured)
		e->dropping_ms = clock_boot_ms();
}

void slot_records_promoting(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	struct slot_records *all = srv->slot_records;
	for (unsigned i = 0; f->valid && f->slots_valid && i < all->count; i++) {
		struct known_slot *e = &all->entries[i];
		e->lost = f->slots_omitted == 0 && pg_sql_slot_peek(f, e->record.name) == NULL;
	}
}

const char *slot_records_next_unblocked(const struct server *srv, unsigned *at)
{
	const struct slot_records *all = srv->slot_records;
	const struct slot_primary primary = primary_of(srv);
	bool promotes = all->leads && srv->probe.facts.in_recovery && !srv->g->set.standby_cluster;
	while ((promotes || slot_records_current(srv)) && *at < all->count) {
		const struct known_slot *e = &all->entries[(*at)++];
		if (e->lost && slot_records_blocks(srv, &e->record) &&
			(promotes || !slot_place_is_here(&e->record.missing, &primary)) &&
			pg_sql_slot_peek(&srv->probe.facts, e->record.name) == NULL)
			return e->record.name;
	}
	return NULL;
}

const struct slot_record *slot_records_next_lost(const struct server *srv, unsigned *at)
{
	const struct slot_records *all = srv->slot_records;
	while (slot_records_current(srv) && *at < all->count) {
		const struct known_slot *e = &all->entries[(*at)++];
		if (e->lost && (slot_records_blocks(srv, &e->record) ||
				       clock_wall_us() / 1000000 < e->record.reported_until_s))
			return &e->record;
	}
	return NULL;
}

bool slot_records_has(const struct server *srv, const char *name)
{
	return find(srv->slot_records, name) != NULL;
}

bool slot_records_unread(const struct server *srv, const char *name)
{
	const struct known_slot *e = find(srv->slot_records, name);
	return e != NULL && e->record.unread;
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
