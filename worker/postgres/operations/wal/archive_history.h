/* Closes gaps in the timeline history files of the WAL archive. Worker process, on a primary.
 *
 * Recovery finds the latest timeline by asking for one history file after the other, and stops
 * without an error at the first that is missing. A timeline ID that a promotion skipped (X80), or
 * whose primary was lost before it archived anything, therefore hides all later WAL.
 *
 * With a working restore_command the archive is checked, and a missing file is queued for
 * PostgreSQL's archiver. Without one the file may be in the archive already, and a command that
 * refuses to overwrite would block the archiver: so archive_command is run here instead. */
#pragma once
#include "worker/postgres/pgctx.h"

/* Waits until PostgreSQL's archiver has archived the history file of one timeline. */
struct seq_archiver_wait {
	struct co co;
	struct seq_archive_history *parent;
	uint32_t timeline;
	int64_t since_ms;
	uint32_t refused; /* the timeline whose file the archiver fails on */
};

/* Looks for the history file of one timeline in the archive. */
struct seq_archive_lookup {
	struct co co;
	struct seq_archive_history *parent;
	uint32_t timeline;
	bool found;
	bool missing; /* restore_command has run, and exited with an error of its own */
};

/* Makes sure that the archive has the history file of one earlier timeline. */
struct seq_archive_one {
	struct co co;
	struct seq_archive_history *parent;
	uint32_t timeline;
	bool skipped; /* the timeline is no ancestor of the current one */
	bool local, queued, withdrawn, archived; /* which files exist in pg_wal */
};

/* Result false: something is left to do. Each file that may be missing is logged. */
struct seq_archive_history {
	struct co co;
	struct pgctx *p;
	struct pgc *conn;   /* borrowed; the caller closes it */
	uint32_t timeline;  /* of the primary */
	bool blind_allowed; /* a restore_command that does not work is no longer waited for */
	bool blind;	    /* result: the archive could not be checked */
	/* private */
	char archive_command[LIMIT_CONNINFO], restore_command[LIMIT_CONNINFO];
	struct buf history; /* of the current timeline; the caller ends it */
	uint32_t at, ancestors, failures;
	struct seq_archiver_wait wait;
	struct seq_archive_lookup lookup;
	struct seq_archive_one one;
};
void seq_archive_history_step(struct co *co);
