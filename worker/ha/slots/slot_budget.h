/* WAL that replication slots retain: when to warn of a slot (X113), and which slot to drop or
 * invalidate ("give up") when it exceeds slot_wal_budget (X114). Pure. */
#pragma once
#include "common/model/disk_space.h"
#include "worker/ha/slots/slots_plan.h"

struct slot_budget_in {
	const struct settings *set;
	const struct cluster *c;
	const struct pg_sql *sql;
	const struct pg_space *space;
	uint64_t redo_lsn; /* of the last checkpoint; 0 = not known */
};

/* Slots over the budget are given up in this order, the cheapest to replace first. */
enum slot_rank {
	SLOT_RANK_ABSENT_MEMBER,
	SLOT_RANK_INACTIVE,
	SLOT_RANK_ACTIVE,
	SLOT_RANK_LOGICAL,
};

enum slot_remedy {
	SLOT_REMEDY_NONE,
	SLOT_REMEDY_DROP,
	SLOT_REMEDY_INVALIDATE, /* run a checkpoint, which enforces max_slot_wal_keep_size */
};

int64_t slot_retained_bytes(const struct pg_sql *sql, const struct pg_slot *slot);
/* The amount of retained WAL at which a slot gets a warning; 0 = not known. */
int64_t slot_warning_bytes(const struct slot_budget_in *in);
/* How the slot is given up when it is over the budget. */
enum slot_remedy slot_remedy_of(const struct slot_budget_in *in, const struct pg_slot *slot);
/* The slot to give up next, or NULL. Slots to drop come first. An invalidation runs a checkpoint,
 * which then also removes the WAL of the slots dropped before. */
const struct pg_slot *slot_budget_next(const struct slot_budget_in *in);
