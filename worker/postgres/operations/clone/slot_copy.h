/* Logical slots of the leader as files of this standby: their state is read over a connection, the
 * server is stopped for a moment, the files are put in place. Nothing is stopped before there is
 * something to copy. Worker process. */
#pragma once
#include "worker/postgres/operations/lifecycle/control.h"

#define SLOT_STATE_MAX 8192 /* bytes of pg_replslot/<name>/state; it has some 200 */

struct slot_to_copy {
	char name[LIMIT_SLOT_NAME], database[LIMIT_SLOT_NAME], plugin[LIMIT_SLOT_NAME];
	uint64_t lsn;	   /* on the primary */
	bool invalid_here; /* only a valid slot of the primary is worth a restart then */
};

struct seq_copy_slots {
	struct co co;
	struct pgctx *p;
	struct pg_target leader;
	const struct slot_to_copy *want; /* sorted by name; borrowed until the end */
	unsigned count;
	/* private */
	PGresult *rows;
	int at;
	unsigned copied;
	union {
		struct seq_stop stop;
		struct seq_start start;
	} u;
};
void seq_copy_slots_step(struct co *co);
