/* The timeline and the LSN of the local server, as a pair that belongs together. An LSN beside an
 * older timeline would look like WAL past the end of that timeline. Worker process. */
#pragma once
#include "worker/postgres/operations/wal/controldata_job.h"

struct seq_local_position {
	struct co co;
	struct pgctx *p;
	/* results */
	struct seq_control control; /* files.valid is false if the directory could not be read */
	int64_t timeline;
	uint64_t lsn;
	uint64_t received_lsn; /* of a running standby, which may not have replayed it; else 0 */
	bool in_recovery;
	bool was_shutdown; /* lsn is the start of the last checkpoint */
};
/* Result false: the position is unknown. */
void seq_local_position_step(struct co *co);
