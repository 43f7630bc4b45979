/* See slot_positions.h. Worker process. */
#include "worker/server/slots/slot_positions.h"

#include <string.h>

#include "common/core/ipc/api_contract.h"
#include "common/core/str.h"

#define FAILSAFE_BYTES (API_BODY_MAX - 8192) /* the rest is for the name and the URLs */
#define ENTRY_BYTES    26		     /* of JSON besides the name */

struct positions {
	const struct pg_sql *sql;
	json_t *map;
	size_t bytes_left;
};

/* Returns false if there is no room left. */
static bool put(struct positions *p, const char *name)
{
	const struct pg_slot *s = pg_sql_slot_peek(p->sql, name);
	uint64_t lsn = s == NULL ? 0 : s->logical ? s->confirmed_flush_lsn : s->restart_lsn;
	size_t bytes = strlen(name) + ENTRY_BYTES;
	if (lsn == 0 || json_object_get(p->map, name) != NULL)
		return true;
	if (bytes > p->bytes_left)
		return false;
	p->bytes_left -= bytes;
	json_object_set_new(p->map, name, json_integer((json_int_t)lsn));
	return true;
}

/* *next is the permanent slot to begin with, and afterwards the first that did not fit. */
static json_t *collect(const struct server *srv, size_t max_bytes, unsigned *next)
{
	const struct cluster *c = srv->store->c;
	const struct settings *set = &srv->g->set;
	const struct pg_sql *f = &srv->probe.facts;
	char name[LIMIT_SLOT_NAME];
	if (!f->valid || !f->slots_valid || f->in_recovery)
		return NULL;
	struct positions p = { .sql = f, .map = json_object(), .bytes_left = max_bytes };
	for (unsigned i = 0; i < c->member_count; i++) {
		str_slot_name(c->members[i].name, name);
		put(&p, name);
	}
	for (unsigned i = 0; i < c->retain_count; i++)
		put(&p, c->retain_slots[i]);
	for (unsigned i = 0; i < set->permanent_count; i++, (*next)++) {
		*next %= set->permanent_count;
		if (!put(&p, set->permanent[*next].name))
			break;
	}
	str_slot_name(srv->g->welcome.name, name);
	json_object_set_new(p.map, name, json_integer((json_int_t)f->flush_lsn));
	return p.map;
}

json_t *slots_positions(const struct server *srv)
{
	unsigned first = 0;
	return collect(srv, SIZE_MAX, &first);
}

json_t *slots_positions_for_failsafe(struct server *srv)
{
	return collect(srv, FAILSAFE_BYTES, &srv->failsafe_slot_next);
}
