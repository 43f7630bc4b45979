/* Derives the running operations from a cluster's keys, and looks commands up in operations.def.
 * An operation counts by its own key, so one that an earlier release began counts too. Pure. */
#include "common/model/operations.h"

#include <stdio.h>

#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/model/cluster.h"

/* The lease, and as much again for clocks that differ. */
#define OVERDUE_MS (2 * OPERATION_LEASE_MS)

enum reason {
#define REASON(id, ...) REASON_##id,
#include "common/model/operations.def"
};

static const struct {
	const char *name, *text, *advice;
} phases[PHASE_COUNT] = {
#define PHASE(id, name, text, advice) { name, text, advice },
#include "common/model/operations.def"
};

static const struct {
	const char *text, *advice;
} reasons[] = {
#define REASON(id, text, advice) { text, advice },
#include "common/model/operations.def"
};

struct cell {
	enum ruling_kind kind;
	bool subject_only;
	enum reason reason;
};

/* GO has no comma, because cppcheck would take one for the end of an argument in ALWAYS(). */
// clang-format off
#define GO               { .kind = RULING_ALLOWED }
#define WARN(reason)     { RULING_WARNED, false, REASON_##reason }
#define WARN_ITS(reason) { RULING_WARNED, true, REASON_##reason }
#define NO(reason)       { RULING_REFUSED, false, REASON_##reason }
#define NO_ITS(reason)   { RULING_REFUSED, true, REASON_##reason }
#define RESTORE(a, b, c, d, e) [PHASE_RESTORE_COPYING] = a, b, c, d, e
#define UPGRADE(a, b, c, d, e) [PHASE_UPGRADE_PREPARING] = a, b, c, d, e
#define NODES(a, b, c, d)      [PHASE_ROLLING] = a, b, c, d
#define OTHER(a, b, c, d)      [PHASE_BACKUP] = a, b, c, d
#define STOPPED(a, b)          [PHASE_CLUSTER_STOPPED] = a, b
// clang-format on
_Static_assert(PHASE_COUNT == 5 + 5 + 4 + 4 + 2, "a new phase needs a cell in each command");

static const struct cell cells[CMD_COUNT][PHASE_COUNT] = {
#define COMMAND(id, title, route, restore, upgrade, nodes, other, stopped)                         \
	{ restore, upgrade, nodes, other, stopped },
#include "common/model/operations.def"
};

const char *operation_phase_name(enum operation_phase phase)
{
	return phases[phase].name;
}

/* ---- what goes on ---- */

void operations_add(
	struct operations *ops, enum operation_phase phase, const char *subject, const char *step)
{
	unsigned i = 0;
	while (i < ops->count &&
		(ops->list[i].phase != phase || !str_eq(ops->list[i].subject, subject)))
		i++;
	/* Only members that keep old data or are stopped can be this many. */
	if (i == OPERATIONS_MAX)
		i--;
	ops->count += i == ops->count;
	ops->list[i].phase = phase;
	ops->list[i].step = step;
	utf8_copy(ops->list[i].subject, sizeof(ops->list[i].subject), subject);
}

bool operations_have(const struct operations *ops, enum operation_phase phase)
{
	for (unsigned i = 0; i < ops->count; i++) {
		if (ops->list[i].phase == phase)
			return true;
	}
	return false;
}

static void add_restore(const struct cluster *c, struct operations *out)
{
	const struct restore *r = restore_peek(c);
	bool copying = false;
	if (!restore_runs(r))
		return;
	if (r->phase == RESTORE_SWITCHING) {
		operations_add(out, PHASE_RESTORE_SWITCHING, r->member, NULL);
		return;
	}
	for (unsigned i = 0; i < c->member_count; i++)
		copying |= c->members[i].restore_id != r->id ||
			   c->members[i].restore_part == RESTORE_PART_RESTORING;
	operations_add(out, copying ? PHASE_RESTORE_COPYING : PHASE_RESTORE_READY, r->member, NULL);
	if (str_eq(r->target, "latest") && !r->timeline_fixed)
		operations_add(out, PHASE_RESTORE_LATEST, r->member, NULL);
}

static void add_upgrade(const struct cluster *c, struct operations *out)
{
	static const enum operation_phase of[PGU_PHASE_COUNT] = {
		[PGU_PREPARING] = PHASE_UPGRADE_PREPARING,
		[PGU_UPGRADING] = PHASE_UPGRADE_UPGRADING,
		[PGU_UPGRADED] = PHASE_UPGRADE_UPGRADED,
		[PGU_FINISHING] = PHASE_UPGRADE_FINISHING,
		[PGU_REVERTING] = PHASE_UPGRADE_REVERTING,
	};
	const struct pg_upgrade *u = pgu_peek(c);
	if (u == NULL || pgu_ended(u))
		return;
	/* A kept replica that has lost its data is cloned, and is then an ordinary member. */
	const struct member *kept = cluster_member_peek(c, u->keep);
	bool lost = kept != NULL && kept->pg_upgrade_id == u->id &&
		    kept->pg_upgrade_part == PGU_PART_NEW;
	operations_add(out, of[u->phase], lost ? "" : u->keep, NULL);
}

static void add_holders(const struct cluster *c, int64_t wall_ms, struct operations *out)
{
	static const enum operation_phase of[HOLDER_KIND_COUNT] = { PHASE_RESTORE_COPYING,
		PHASE_UPGRADE_PREPARING, PHASE_ROLLING, PHASE_JOINING, PHASE_LEAVING };
	for (unsigned i = 0; i < c->operation.count; i++) {
		const struct lock_holder *h = &c->operation.holders[i];
		if (holder_is_pending(h, c) && wall_ms - h->renewed_wall_ms < OVERDUE_MS)
			operations_add(out, of[h->kind], h->name, NULL);
	}
}

void operations_of(const struct cluster *c, bool paused, int64_t wall_ms, struct operations *out)
{
	const struct member *leader = cluster_leader_peek(c);
	out->count = 0;
	add_restore(c, out);
	add_upgrade(c, out);
	add_holders(c, wall_ms, out);
	if (paused)
		operations_add(out, PHASE_MAINTENANCE, "", NULL);
	if (c->stopped_cluster)
		operations_add(out, PHASE_CLUSTER_STOPPED, "", NULL);
	if (c->failover_present)
		operations_add(
			out, c->failover_scheduled ? PHASE_SCHEDULED : PHASE_HANDOVER, "", NULL);
	if (leader != NULL && leader->backup_runs)
		operations_add(out, PHASE_BACKUP, leader->name, NULL);
	for (unsigned i = 0; i < c->member_count; i++) {
		if (c->members[i].keeps_old_data)
			operations_add(out, PHASE_RESTORE_UNFINISHED, c->members[i].name, NULL);
	}
	for (unsigned i = 0; i < c->stopped_count; i++)
		operations_add(out, PHASE_MEMBER_STOPPED, c->stopped_members[i], NULL);
}

/* ---- the table ---- */

enum ruling_kind operation_judge(
	const struct operation *op, struct intent intent, struct ruling *out)
{
	const struct cell *cell = &cells[intent.command][op->phase];
	char state[LIMIT_NAME + 96];
	bool aimed = op->subject[0] != '\0' && str_eq(op->subject, intent.member);
	bool own = op->phase == PHASE_ROLLING && str_eq(op->subject, intent.run);
	out->kind = own || (cell->subject_only && !aimed) ? RULING_ALLOWED : cell->kind;
	if (out->kind == RULING_ALLOWED)
		return RULING_ALLOWED;
	snprintf(state, sizeof(state), phases[op->phase].text, op->subject);
	snprintf(out->reason, sizeof(out->reason), "%s%s%s, and %s", state,
		op->step != NULL ? ": " : "", op->step != NULL ? op->step : "",
		reasons[cell->reason].text);
	out->advice = reasons[cell->reason].advice != NULL ? reasons[cell->reason].advice
							   : phases[op->phase].advice;
	snprintf(out->text, sizeof(out->text), "%s. %s", out->reason, out->advice);
	return out->kind;
}

bool operations_allow(const struct operations *ops, struct intent intent, struct ruling *out)
{
	out->kind = RULING_ALLOWED;
	for (unsigned i = 0; i < ops->count; i++) {
		struct ruling one;
		if (operation_judge(&ops->list[i], intent, &one) > out->kind)
			*out = one;
	}
	return out->kind != RULING_REFUSED;
}
