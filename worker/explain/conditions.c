/* See conditions.h. Worker process. */
#include "worker/explain/conditions.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"

/* A new worker needs a few cycles to find again what the previous one knew. */
#define INHERITED_CYCLES 4
#define INHERITED_MIN_MS 15000

/* NULL: there is no room for another one. */
static struct condition *row_for(struct conditions *cs, enum entry_id id, const json_t *fields)
{
	unsigned at = 0, same = 0;
	for (; at < cs->count && cs->rows[at].id <= id; at++) {
		struct condition *c = &cs->rows[at];
		if (c->id != id)
			continue;
		if (str_eq(json_path_str(c->fields, "slot"), json_path_str(fields, "slot")))
			return c;
		same++;
	}
	if (cs->count == CONDITIONS_MAX || same == CONDITIONS_PER_ENTRY)
		return NULL;
	memmove(&cs->rows[at + 1], &cs->rows[at], (cs->count - at) * sizeof(cs->rows[0]));
	cs->count++;
	cs->rows[at] = (struct condition){ .id = id };
	return &cs->rows[at];
}

void conditions_begin(struct conditions *cs, int64_t now_ms)
{
	for (unsigned i = 0; i < cs->count; i++)
		cs->rows[i].held = false;
	cs->observed_ms = now_ms;
	cs->changed = false;
}

/* Hundreds of slots can have the same condition, and building its fields takes long. */
static bool is_full_of_other_slots(const struct conditions *cs, enum entry_id id, const char *slot)
{
	unsigned others = 0;
	for (unsigned i = 0; slot != NULL && i < cs->count; i++)
		others += cs->rows[i].id == id &&
			  !str_eq(json_string_value(json_object_get(cs->rows[i].fields, "slot")),
				  slot);
	return others == CONDITIONS_PER_ENTRY;
}

void conditions_hold(struct conditions *cs, enum entry_id id, const struct fields *values)
{
	if (entry_is_ignored(id, cs->g->dynamic) || is_full_of_other_slots(cs, id, values->slot))
		return;
	json_auto_t *fields = journal_fields(cs->g, id, values);
	struct condition *c = fields != NULL ? row_for(cs, id, fields) : NULL;
	cs->holds++;
	if (c == NULL)
		return;
	if (c->fields == NULL) {
		c->first_ms = cs->observed_ms;
		c->since_us = clock_wall_us();
	}
	json_decref(c->fields);
	c->fields = json_incref(fields);
	c->held = true;
	cs->changed |= c->inherited;
	c->inherited = false;
	if (c->reported || cs->observed_ms - c->first_ms < entry_of(id)->delay_s * 1000)
		return;
	c->reported = cs->changed = true;
	journal_add(cs->g, id, JOURNAL_BEGAN, c->fields);
}

bool conditions_have_flag(const struct conditions *cs, unsigned flags)
{
	for (unsigned i = 0; i < cs->count; i++) {
		if (cs->rows[i].held && (entry_of(cs->rows[i].id)->flags & flags) != 0)
			return true;
	}
	return false;
}

void conditions_end(struct conditions *cs, int64_t now_ms)
{
	int64_t grace_ms = INHERITED_MIN_MS + INHERITED_CYCLES * cs->g->set.loop_wait_ms;
	unsigned kept = 0;
	for (unsigned i = 0; i < cs->count; i++) {
		struct condition *c = &cs->rows[i];
		/* A condition that cannot be checked is hidden, and does not count as resolved. */
		if (cs->incomplete && c->reported && !c->held) {
			cs->changed |= !c->inherited;
			c->inherited = true;
			c->first_ms = now_ms;
		}
		if (c->held || (c->inherited && now_ms - c->first_ms < grace_ms)) {
			cs->rows[kept++] = *c;
			continue;
		}
		if (c->reported)
			journal_add(cs->g, c->id, JOURNAL_ENDED, c->fields);
		cs->changed |= c->reported;
		json_decref(c->fields);
	}
	cs->count = kept;
}

static bool is_wanted(const struct condition *c, enum conditions_use use)
{
	if (use == CONDITIONS_MEMBER_KEY && (entry_of(c->id)->flags & CLUSTER_WIDE) != 0)
		return false;
	return c->reported && (!c->inherited || use == CONDITIONS_SAVED);
}

json_t *conditions_stored(const struct conditions *cs, enum conditions_use use, size_t max_bytes)
{
	json_t *out = json_array();
	size_t bytes = 0;
	for (int level = LEVEL_CRITICAL; level >= LEVEL_INFO; level--) {
		for (unsigned i = 0; i < cs->count; i++) {
			const struct condition *c = &cs->rows[i];
			if ((int)entry_of(c->id)->level != level || !is_wanted(c, use))
				continue;
			json_auto_t *row = json_pack("{s:s,s:o,s:O}", "name", entry_of(c->id)->name,
				"since", status_time(c->since_us), "fields", c->fields);
			size_t size = json_dumpb(row, NULL, 0, JSON_COMPACT | JSON_ENSURE_ASCII);
			if (bytes > 0 && bytes + size > max_bytes)
				continue;
			bytes += size;
			json_array_append(out, row);
		}
	}
	return out;
}

void conditions_inherit(struct conditions *cs, const json_t *stored, int64_t now_ms)
{
	for (size_t i = 0; i < json_array_size(stored); i++) {
		const json_t *row = json_array_get(stored, i);
		json_t *fields = json_object_get(row, "fields");
		enum entry_id id = entry_named(json_path_str(row, "name"));
		int64_t since_us = status_time_us(json_object_get(row, "since"));
		if (id == ENTRY_NONE || !entry_of(id)->is_condition || since_us == 0 ||
			!json_is_object(fields))
			continue;
		struct condition *c = row_for(cs, id, fields);
		if (c == NULL)
			continue;
		if (c->fields == NULL) {
			c->fields = json_incref(fields);
			c->inherited = true;
			c->first_ms = now_ms;
		}
		c->since_us = since_us;
		c->reported = true;
	}
}

bool conditions_problem(const struct conditions *cs, struct buf *out)
{
	for (unsigned i = 0; i < cs->count; i++) {
		const struct condition *c = &cs->rows[i];
		const struct entry *e = entry_of(c->id);
		if (e->level == LEVEL_INFO || !is_wanted(c, CONDITIONS_MEMBER_KEY))
			continue;
		entry_render(e->message, c->fields, cs->g->welcome.name, cs->g->welcome.scope, out);
		return true;
	}
	return false;
}

void conditions_done(struct conditions *cs)
{
	while (cs->count > 0)
		json_decref(cs->rows[--cs->count].fields);
}
