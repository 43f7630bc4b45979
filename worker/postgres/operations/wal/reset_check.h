/* Checks that pg_resetwal has not run on the leader since this member's last checkpoint. It keeps
 * the timeline and moves the LSN ahead, so no comparison of LSNs shows the commits that it has
 * discarded, and this member may have the only copy of them. It also remembers a loss of the
 * leader's WAL that the caller has found. Worker process. */
#pragma once
#include "worker/postgres/operations/write_file.h"
#include "worker/postgres/pgctx.h"

/* In the data directory. It has the LSN of the reset, because the leader soon removes the segment
 * that shows it. It has no effect once this member has a later checkpoint. */
#define RESET_FILE "pgregent.leader_reset"

struct seq_reset_check {
	struct co co;
	/* Set up for the leader, with the role of pg_rewind. NULL: only RESET_FILE is read. */
	struct pgc *conn;
	const char *leader;
	uint64_t redo_lsn; /* of this member's last checkpoint or restartpoint */
	uint64_t
		lost_lsn; /* the end of local WAL that the leader is known to have lost; 0 = none */
	bool found;	  /* result: false also if the leader could not be asked */
	/* private */
	uint64_t reset_lsn;
	struct buf text;
	struct seq_put put;
};
/* Result false: the local data must be kept, and the text says why. */
void seq_reset_check_step(struct co *co);
