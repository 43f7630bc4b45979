/* Checks that pg_resetwal has not run on the leader since this member's last checkpoint. It keeps
 * the timeline and moves the LSN ahead, so no comparison of LSNs shows the commits that it has
 * discarded, and this member may have the only copy of them. It also remembers a loss of the
 * leader's WAL that the caller has found. Worker process. */
#pragma once
#include "worker/postgres/operations/wal/stream_read.h"
#include "worker/postgres/operations/write_file.h"
#include "worker/postgres/pgctx.h"

/* In the data directory. It has the LSN of the reset, because the leader soon removes the segment
 * that shows it. It has no effect once this member has a later checkpoint. If the file cannot be
 * written, FILES_SET_RESET_RECORD has the same text. */
#define RESET_FILE "pgregent.leader_reset"

struct seq_reset_check {
	struct co co;
	struct pgctx *p;
	const struct pg_target *leader;
	struct pgc *conn; /* set up for the leader, with the role of pg_rewind; may be NULL */
	/* For a replication login if conn is NULL or fails; it may be the same connection. NULL:
	 * the leader is not asked. */
	struct pgc *repl;
	uint32_t segment_bytes; /* 0 = not known */
	uint64_t redo_lsn;	/* of this member's last checkpoint or restartpoint */
	/* The end of local WAL that the leader is known to have lost; 0 = none. */
	uint64_t lost_lsn;
	bool found; /* result: false also if the leader could not be asked */
	/* private */
	struct co part;
	uint64_t reset_lsn;
	struct buf text;
	struct seq_put put;
	struct seq_oldest_segment oldest;
};
/* Result false: the local data must be kept, and the text says why. */
void seq_reset_check_step(struct co *co);
