/* Compares the local WAL with the history of a source server (rule 6.3). The check reads all that
 * it needs when it runs, and has no verdict if any of that fails. Worker process. */
#pragma once
#include "common/model/evidence.h"
#include "worker/postgres/operations/wal/local_position.h"
#include "worker/postgres/operations/wal/reset_check.h"
#include "worker/postgres/operations/rewind/wal_compare.h"

enum divergence {
	DIVERGENCE_UNKNOWN = 0,
	DIVERGENCE_NONE,
	DIVERGENCE_REWINDABLE,
	DIVERGENCE_TWIN, /* the same timeline ID with other WAL, which pg_rewind does not notice */
	DIVERGENCE_RESTORED, /* a restore has taken the remote primary back before the local WAL */
};

struct seq_divergence_check {
	struct co co;
	struct pgctx *p;
	struct pg_target leader;
	bool was_twin; /* the verdict of the check before */
	/* Set before an irreversible step: the check adds what it has observed. The marker of an
	 * interrupted pg_rewind then counts as divergence, because that WAL proves nothing. */
	struct evidence *evidence;
	/* results */
	enum divergence verdict;
	bool leader_reset; /* with DIVERGENCE_TWIN: the leader has lost WAL of its own */
	bool refused;	   /* the check has failed because the source refuses a login */
	uint64_t fork;	   /* where the histories part; 0 = nowhere, or not known */
	int64_t commits;   /* in the local WAL after fork; -1 = not counted */
	/* The latest local timeline that has ended in the source's history; 0 = none. */
	uint32_t ended_timeline;
	struct seq_local_position local;
	/* private */
	struct co part;
	int64_t began_ms, leader_timeline;
	uint64_t leader_lsn;
	bool other_branch, leader_recovers;
	/* Why the role of pg_rewind cannot log in, if the check goes on without it. */
	char refusal[sizeof(((struct co *)0)->note)];
	bool fresh; /* not started since it was rewound or copied */
	struct seq_same_wal wal;
	struct seq_reset_check reset;
	struct buf leader_history;
	struct pgc repl;
};
/* Result false: the verdict is DIVERGENCE_UNKNOWN. */
void seq_divergence_check_step(struct co *co);
