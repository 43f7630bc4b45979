/* Finds out whether the local volumes can take what pg_rewind will copy. A pg_rewind that runs out
 * of space leaves a data directory that only a new base backup repairs. Worker process. */
#pragma once
#include "common/model/disk_space.h"
#include "worker/postgres/pgctx.h"

/* Queries the source through p->remote. Result false: space is short, and need says how much is
 * needed; or the connection was lost, and need is zero. What cannot be measured counts as nothing.
 */
struct seq_rewind_space {
	struct co co;
	struct pgctx *p;
	uint64_t local_lsn; /* of the last local checkpoint */
	struct space_need need;
	/* private */
	struct pg_space space;
	int64_t missing_segments, growth_bytes, source_bytes;
};
void seq_rewind_space_step(struct co *co);
