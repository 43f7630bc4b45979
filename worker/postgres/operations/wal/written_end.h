/* Finds how far the valid WAL in pg_wal reaches, with the whole pages of an incomplete last record.
 * A server cannot have flushed, sent or received more, unless its storage has lost or damaged WAL
 * (X350, X352). Worker process. */
#pragma once
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/pgctx.h"

struct seq_written_end {
	struct co co;
	const struct pg_control *control;
	/* For a standby: its replay LSN, and the timeline that it receives. All 0 for a crashed
	 * primary, whose WAL is read from its last checkpoint. */
	struct wal_position from;
	uint64_t received_lsn;		  /* of that standby */
	struct wal_position end;	  /* result; the LSN is 0 if it could not be found */
	struct files_wal_written written; /* result, with the incomplete record */
	/* private */
	struct files_wal_scan scan;
	int64_t until_ms;
};
void seq_written_end_step(struct co *co);
