/* Computes and checks synchronized_standby_slots. Pure. */
#include "worker/ha/slots/standby_slots.h"

#include <string.h>

#include "common/core/str.h"

/* Reads the next name of a comma-separated list. Like PostgreSQL, lowercases unquoted names. */
static bool next_name(const char **at, char out[static LIMIT_SLOT_NAME])
{
	const char *p = *at + strspn(*at, ", \t\n");
	bool quoted = *p == '"';
	p += quoted;
	size_t len = strcspn(p, quoted ? "\"" : ", \t\n"), n = 0;
	for (; n < len && n < LIMIT_SLOT_NAME - 1; n++)
		out[n] = !quoted && p[n] >= 'A' && p[n] <= 'Z' ? (char)(p[n] - 'A' + 'a') : p[n];
	out[n] = '\0';
	*at = p + len + (quoted && p[len] == '"');
	return len > 0;
}

static bool is_listed(const char *list, const char *slot)
{
	char name[LIMIT_SLOT_NAME];
	while (next_name(&list, name)) {
		if (str_eq(name, slot))
			return true;
	}
	return false;
}

static const struct pg_slot *physical_peek(const struct pg_sql *f, const char *name)
{
	for (unsigned i = 0; i < f->slot_count; i++) {
		if (!f->slots[i].logical && str_eq(f->slots[i].name, name))
			return &f->slots[i];
	}
	return NULL;
}

static bool follows_sync(const struct slots_in *in)
{
	return settings_sync_mode(in->set) != SYNC_OFF && in->c->sync_leader[0] != '\0';
}

/* Returns the local physical slot through which `member` gets its WAL while this node leads,
 * directly or through a cascade. Returns NULL if there is no valid one. */
static const struct pg_slot *candidate_slot(
	const struct slots_in *in, const struct pg_sql *f, const char *member)
{
	char name[LIMIT_SLOT_NAME], mine[LIMIT_SLOT_NAME];
	struct slots_in as_leader = *in;
	as_leader.leader = in->me;
	str_slot_name(in->me, mine);
	if (str_eq(member, in->me) || str_eq(member, in->leader) ||
		!slots_name_on_primary(&as_leader, member, name) || str_eq(name, mine))
		return NULL;
	const struct pg_slot *slot = physical_peek(f, name);
	return slot != NULL && !slot->invalidated ? slot : NULL;
}

/* Whether the slot may stay in synchronized_standby_slots: it was caught up or has advanced within
 * the last ttl. On a primary that is cut off from its standbys and the DCS, all slots stall, and
 * fencing follows within ttl. Removing the slots sooner would let logical consumers get changes
 * that the next leader lacks. */
static bool keeps_up(const struct slots_in *in, const struct pg_sql *f, const struct pg_slot *slot,
	int64_t now_ms, const struct standby_slots_memory *m, struct standby_slot_progress *p)
{
	for (unsigned i = 0; i < m->count; i++) {
		const struct standby_slot_progress *last = &m->slot[i];
		bool good = slot->active &&
			    (slot->restart_lsn >= f->flush_lsn || slot->restart_lsn > last->lsn);
		if (str_eq(last->name, slot->name) && !good)
			p->at_ms = last->at_ms;
	}
	return now_ms - p->at_ms < in->set->ttl_ms;
}

/* Whether the slot may be added to synchronized_standby_slots. A standby that is still catching up
 * is left out, because it would delay the logical consumers and could not be promoted. */
static bool may_join(const struct slots_in *in, const struct pg_slot *slot)
{
	uint64_t last = in->c->last_lsn;
	int64_t max_lag = in->set->maximum_lag_on_failover;
	return slot->active &&
	       (follows_sync(in) || slot->restart_lsn >= last ||
		       (max_lag > 0 && last - slot->restart_lsn <= (uint64_t)max_lag));
}

/* Whether `m` already lists the slot. A slot can come up more than once, because a cascading
 * standby is represented by the slot of its upstream standby. */
static bool was_seen(const struct standby_slots_memory *m, const char *name)
{
	for (unsigned i = 0; i < m->count; i++) {
		if (str_eq(m->slot[i].name, name))
			return true;
	}
	return false;
}

static void append(char list[static LIMIT_STANDBY_SLOTS], const char *name)
{
	size_t used = strlen(list);
	if (!str_format(list + used, LIMIT_STANDBY_SLOTS - used, "%s%s", used > 0 ? "," : "", name))
		list[used] = '\0';
}

void standby_slots_next(const struct slots_in *in, const struct pg_sql *f, const char *current,
	int64_t now_ms, struct standby_slots_memory *m, char out[static LIMIT_STANDBY_SLOTS])
{
	const struct cluster *c = in->c;
	struct standby_slots_memory next = { .count = 0 };
	out[0] = '\0';
	for (unsigned i = 0; i < c->member_count && next.count < LIMIT_MEMBERS; i++) {
		const struct member *member = &c->members[i];
		const struct pg_slot *slot = candidate_slot(in, f, member->name);
		if (slot == NULL || member->tags.nofailover || was_seen(&next, slot->name) ||
			(follows_sync(in) && !cluster_sync_is_voter(c, member->name)))
			continue;
		if (f->in_recovery) {
			if (str_eq(member->state, "running") && !is_listed(out, slot->name))
				append(out, slot->name);
			continue;
		}
		struct standby_slot_progress *p = &next.slot[next.count++];
		*p = (struct standby_slot_progress){ .lsn = slot->restart_lsn, .at_ms = now_ms };
		memcpy(p->name, slot->name, sizeof(p->name));
		if (keeps_up(in, f, slot, now_ms, m, p) &&
			(is_listed(current, slot->name) || may_join(in, slot)))
			append(out, slot->name);
	}
	*m = next;
	/* With synchronous_mode_strict, replace an empty list by the slots of the standbys in
	 * /sync. With an empty list, logical consumers wait for no standby, and could get a change
	 * that a failover then loses. */
	if (out[0] != '\0' || f->in_recovery || !follows_sync(in) || !in->set->sync_strict)
		return;
	for (unsigned i = 0; i < c->sync_voter_count; i++) {
		const struct pg_slot *slot = candidate_slot(in, f, c->sync_voters[i]);
		if (slot != NULL && !is_listed(out, slot->name))
			append(out, slot->name);
	}
}

enum standby_slots_fault standby_slots_check(
	const char *me, const struct pg_sql *f, char out_name[static LIMIT_SLOT_NAME])
{
	char mine[LIMIT_SLOT_NAME];
	const char *list = f->synchronized_standby_slots;
	str_slot_name(me, mine);
	while (next_name(&list, out_name)) {
		if (str_eq(out_name, mine))
			return STANDBY_SLOTS_OWN;
		if (!f->in_recovery && f->slots_valid && physical_peek(f, out_name) == NULL)
			return STANDBY_SLOTS_ABSENT;
	}
	return STANDBY_SLOTS_GOOD;
}
