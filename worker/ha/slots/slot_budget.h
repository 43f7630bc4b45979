/* Limits the WAL that replication slots retain. Decides when to log a warning about a slot (X113),
 * and which slot to drop or invalidate when it exceeds slot_wal_budget (X114). Pure. */
#pragma once
#include "common/model/disk_space.h"
#include "worker/ha/slots/slots_plan.h"

struct slot_budget_in {
	const struct settings *set;
	const struct cluster *c;
	const struct pg_sql *sql;
	const struct pg_space *space;
	uint64_t redo_lsn; /* redo LSN of the last checkpoint; 0 = not known */
};

/* Slots over slot_wal_budget are dropped or invalidated in this order, the least harmful first. */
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
/* Whether the slot is dropped, invalidated or kept when it exceeds slot_wal_budget. */
enum slot_remedy slot_remedy_of(const struct slot_budget_in *in, const struct pg_slot *slot);
/* Returns the next slot to drop or invalidate for exceeding slot_wal_budget, or NULL. Drops come
 * first, so that the checkpoint that invalidates a slot also removes the WAL of the dropped
 * slots. */
const struct pg_slot *slot_budget_next(const struct slot_budget_in *in);
