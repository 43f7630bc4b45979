/* Computes which replication slots should exist on this node. Pure. */
#include "worker/ha/slots/slots_plan.h"

#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/model/by_name.h"
#include "worker/ha/citus/citus_notice.h"
#include "worker/ha/base/upstream.h"

/* A standby that only reconnects is not this far ahead of its slot. An advance would occupy the
 * slot just when the standby asks for it. */
#define BYPASS_BYTES (UINT64_C(16) * 1024 * 1024)

static bool can_advance(const struct slots_in *in)
{
	return in->server_version >= 110000;
}

static bool slots_supported(const struct slots_in *in)
{
	return in->set->use_slots && in->server_version >= 90400;
}

const struct slot_wanted *slots_plan_find(const struct slots_plan *plan, const char *name)
{
	for (unsigned i = 0; i < plan->member_count; i++) {
		if (str_eq(plan->slot[i].name, name))
			return &plan->slot[i];
	}
	return BY_NAME_FIND(
		plan->slot + plan->member_count, plan->count - plan->member_count, name);
}

unsigned slots_plan_size(const struct slots_in *in)
{
	return in->c->member_count + in->c->retain_count + in->set->permanent_count;
}

static struct slot_wanted *slot_new(struct slots_plan *plan, const char *name, bool permanent)
{
	struct slot_wanted *slot = &plan->slot[plan->count];
	*slot = (struct slot_wanted){ .permanent = permanent, .database = "", .plugin = "" };
	if (!str_copy(slot->name, sizeof(slot->name), name))
		return NULL;
	plan->count++;
	plan->member_count += !permanent;
	return slot;
}

static uint64_t lsn_of(const struct slot_lsn *list, unsigned count, const char *slot)
{
	const struct slot_lsn *found = BY_NAME_FIND(list, count, slot);
	return found != NULL ? found->lsn : 0;
}

static uint64_t status_lsn(const struct slots_in *in, const char *slot)
{
	uint64_t stored = lsn_of(in->c->slots, in->c->slot_count, slot);
	uint64_t heard = lsn_of(in->said, in->said_count, slot);
	return stored > heard ? stored : heard;
}

/* Whether the leader publishes the LSNs of member slots, as pgregent and Patroni 4.0+ do. */
static bool publishes_member_slots(const struct member *leader)
{
	if (leader == NULL || leader->is_pgregent)
		return true;
	return leader->version[0] == '\0' || leader->version[0] >= '4' ||
	       (leader->version[1] >= '0' && leader->version[1] <= '9');
}

static bool member_expected_active(const struct slots_in *in, const struct member *m)
{
	const char *from = m->tags.replicatefrom;
	if (upstream_is_circle(in->c, in->leader, m->name, from))
		from = "";
	if (!in->leads)
		return str_eq(from, in->me) && !str_eq(m->name, in->leader);
	return from[0] == '\0' || str_eq(from, in->me) ||
	       cluster_member_peek(in->c, from) == NULL || upstream_is_down(in->c, from);
}

/* Whether this node should have a slot for m. Every node that may become leader has slots for the
 * other members. After a failover, the new leader then has the WAL that those members need. */
static bool member_wanted(const struct slots_in *in, const struct member *m)
{
	if (str_eq(m->name, in->me) || m->tags.nostream)
		return false;
	if (can_advance(in) && in->set->member_slots_ttl_ms > 0)
		return in->leads || !in->set->tags.nofailover ||
		       str_eq(m->tags.replicatefrom, in->me);
	return member_expected_active(in, m);
}

static void note_collision(
	struct slots_plan *out, const struct slots_in *in, const struct member *m, const char *slot)
{
	for (unsigned i = 0; i < in->c->member_count && out->collision[0][0] == '\0'; i++) {
		const struct member *other = &in->c->members[i];
		char name[LIMIT_SLOT_NAME];
		str_slot_name(other->name, name);
		if (other == m || !str_eq(name, slot))
			continue;
		memcpy(out->collision[0], other->name, LIMIT_NAME);
		memcpy(out->collision[1], m->name, LIMIT_NAME);
	}
}

/* PostgreSQL streams again only at the end of the archive. A delayed replica never gets there, so
 * its slot would retain all WAL. On another timeline than the leader's, the member may have
 * diverged, and its LSN does not show which WAL it needs. */
static bool bypasses_slot(const struct member *m, const struct member *leader, uint64_t slot_lsn)
{
	return leader != NULL && m->timeline != 0 && m->timeline == leader->timeline &&
	       str_eq(m->replication_state, "in archive recovery") &&
	       m->xlog_location > slot_lsn + BYPASS_BYTES;
}

static void plan_members(const struct slots_in *in, struct slots_plan *out)
{
	const struct member *leader = cluster_member_peek(in->c, in->leader);
	bool status_is_enough = publishes_member_slots(leader);
	for (unsigned i = 0; i < in->c->member_count; i++) {
		const struct member *m = &in->c->members[i];
		char name[LIMIT_SLOT_NAME];
		if (!member_wanted(in, m))
			continue;
		str_slot_name(m->name, name);
		if (slots_plan_find(out, name) != NULL) {
			note_collision(out, in, m, name);
			continue;
		}
		struct slot_wanted *slot = slot_new(out, name, false);
		if (slot == NULL)
			continue;
		slot->expected_active = member_expected_active(in, m);
		slot->lsn = status_lsn(in, name);
		slot->bypassed = can_advance(in) && bypasses_slot(m, leader, slot->lsn);
		/* In two more cases, use the LSN in m's member key if it is ahead of /status. With
		 * replicatefrom, m streams from another member, so the leader, which writes
		 * /status, does not see m's progress in its own slots. And a leader that runs
		 * Patroni before 4.0 writes no member slots to /status. */
		bool own = m->tags.replicatefrom[0] != '\0' || !status_is_enough;
		if ((own || slot->bypassed) && m->xlog_location > slot->lsn)
			slot->lsn = m->xlog_location;
	}
}

/* Keeps the slots of absent members. The leader lists such a slot in /status until the member has
 * been absent for member_slots_ttl. */
static void plan_retained(const struct slots_in *in, struct slots_plan *out)
{
	char mine[LIMIT_SLOT_NAME];
	str_slot_name(in->me, mine);
	if ((in->set->tags.nofailover && !in->leads) || !can_advance(in) ||
		in->set->member_slots_ttl_ms <= 0)
		return;
	for (unsigned i = 0; i < in->c->retain_count; i++) {
		const char *name = in->c->retain_slots[i];
		if (str_eq(name, mine) || slots_plan_find(out, name) != NULL)
			continue;
		struct slot_wanted *slot = slot_new(out, name, false);
		if (slot == NULL)
			continue;
		slot->retained = true;
		slot->lsn = status_lsn(in, name);
	}
}

bool slots_name_on_primary(
	const struct slots_in *in, const char *node, char out[static LIMIT_SLOT_NAME])
{
	out[0] = '\0';
	/* More hops than there are members mean that the replicatefrom tags form a cycle. */
	for (unsigned hops = 0; hops <= in->c->member_count; hops++) {
		bool me = str_eq(node, in->me);
		const struct member *m = cluster_member_peek(in->c, node);
		const struct tags *tags = me ? &in->set->tags : m != NULL ? &m->tags : NULL;
		if (tags != NULL && tags->nostream)
			return false;
		const char *from = "";
		if (tags != NULL && !str_eq(node, in->leader))
			from = upstream_named(in->c, in->leader, node, tags->replicatefrom);
		if (from[0] == '\0') {
			str_slot_name(node, out);
			return true;
		}
		node = from;
	}
	return false;
}

/* Whether the member with this slot name has a replicatefrom tag. */
static bool cascades_elsewhere(const struct slots_in *in, const char *slot)
{
	for (unsigned i = 0; i < in->c->member_count; i++) {
		char name[LIMIT_SLOT_NAME];
		str_slot_name(in->c->members[i].name, name);
		if (str_eq(name, slot))
			return in->c->members[i].tags.replicatefrom[0] != '\0';
	}
	return false;
}

/* Whether the permanent slot's cluster_type is unset or matches this cluster. Unlike Patroni, which
 * checks it only in a standby cluster, this also checks it in a primary cluster. */
static bool type_fits(const struct slots_in *in, const struct permanent_slot *p)
{
	const char *here = in->set->standby_cluster ? "standby" : "primary";
	return p->cluster_type[0] == '\0' || str_eq(p->cluster_type, here);
}

static bool logical_here(const struct slots_in *in, const char *node, bool nofailover)
{
	char name[LIMIT_SLOT_NAME];
	return can_advance(in) && !in->set->standby_cluster && !nofailover &&
	       slots_name_on_primary(in, node, name);
}

static void plan_permanent(const struct slots_in *in, struct slots_plan *out)
{
	char mine[LIMIT_SLOT_NAME];
	str_slot_name(in->me, mine);
	if (in->set->tags.nofailover && !in->leads)
		return;
	bool logical = logical_here(in, in->me, false);
	for (unsigned i = 0; i < in->set->permanent_count; i++) {
		const struct permanent_slot *p = &in->set->permanent[i];
		if (str_eq(p->name, mine) || slots_plan_find(out, p->name) != NULL)
			continue;
		if (p->logical ? !logical : !type_fits(in, p) || !(can_advance(in) || in->leads))
			continue;
		struct slot_wanted *slot = slot_new(out, p->name, true);
		if (slot == NULL)
			continue;
		slot->logical = p->logical;
		slot->lsn = status_lsn(in, p->name);
		slot->expected_active =
			!p->logical && in->leads && !cascades_elsewhere(in, p->name);
		if (p->logical) {
			slot->database = p->database;
			slot->plugin = p->plugin;
		}
	}
}

void slots_plan_make(const struct slots_in *in, struct slots_plan *out)
{
	out->count = out->member_count =
		0; /* the array is not cleared: slot_new() initializes each entry */
	memset(out->collision, 0, sizeof(out->collision));
	if (!slots_supported(in))
		return;
	plan_members(in, out);
	plan_retained(in, out);
	plan_permanent(in, out);
}

bool slots_stale_xmin(const struct slots_in *in, const struct slot_wanted *want,
	const struct pg_slot *slot, bool in_recovery)
{
	/* Recreating a slot releases its WAL. So keep the slot of an absent member, which may
	 * return. Keep all slots during a change of leader, when a standby may be about to
	 * connect. */
	bool promoting = in_recovery && str_eq(in->c->leader, in->me);
	bool unused = !want->expected_active || want->bypassed;
	return unused && !want->retained && !slot->active && slot->xmin != 0 &&
	       !cluster_unlocked(in->c) && !promoting;
}

bool slot_is_members(const struct cluster *c, const char *slot)
{
	char name[LIMIT_SLOT_NAME];
	for (unsigned i = 0; i < c->member_count; i++) {
		str_slot_name(c->members[i].name, name);
		if (str_eq(name, slot))
			return true;
	}
	for (unsigned i = 0; i < c->retain_count; i++) {
		if (str_eq(c->retain_slots[i], slot))
			return true;
	}
	return false;
}

bool slots_ignored(const struct settings *set, const struct pg_slot *slot)
{
	return slot->foreign_encoding || settings_ignore_slot(set, slot) ||
	       (slot->logical && citus_owns_slot(set, slot->name, slot->database, slot->plugin));
}

bool slot_is_unnamed_logical(const struct settings *set, const struct pg_slot *slot)
{
	return slot->logical && !slot->temporary && !slot->failover && !slot->synced &&
	       settings_permanent_peek(set, slot->name) == NULL && !slots_ignored(set, slot);
}

bool slot_is_left_behind(const struct slots_in *in, const struct pg_sql *sql)
{
	const struct member *leader = cluster_unlocked(in->c) ? NULL : cluster_leader_peek(in->c);
	bool another_leads = member_reports_leading(leader) && !str_eq(leader->name, in->me) &&
			     str_eq(leader->state, "running");
	return sql->in_recovery && (another_leads || in->set->standby_cluster);
}

static bool any_logical(const struct settings *set)
{
	for (unsigned i = 0; i < set->permanent_count; i++) {
		if (set->permanent[i].logical)
			return true;
	}
	return false;
}

bool slots_force_feedback(const struct slots_in *in)
{
	const struct cluster *c = in->c;
	if (!slots_supported(in) || !can_advance(in) || in->set->standby_cluster ||
		!any_logical(in->set))
		return false;
	if (logical_here(in, in->me, in->set->tags.nofailover))
		return true;
	bool below[LIMIT_MEMBERS] = { false };
	INVARIANT(c->member_count <= LIMIT_MEMBERS);
	for (unsigned round = 0; round < c->member_count; round++) {
		bool grown = false;
		for (unsigned i = 0; i < c->member_count; i++) {
			const struct member *m = &c->members[i];
			const char *from = m->tags.replicatefrom;
			if (below[i] || from[0] == '\0' || str_eq(m->name, in->leader) ||
				str_eq(m->name, in->me))
				continue;
			bool hit = str_eq(from, in->me);
			for (unsigned k = 0; k < c->member_count && !hit; k++)
				hit = below[k] && str_eq(from, c->members[k].name);
			if (!hit)
				continue;
			if (logical_here(in, m->name, m->tags.nofailover))
				return true;
			below[i] = grown = true;
		}
		if (!grown)
			break;
	}
	return false;
}
