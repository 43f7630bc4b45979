/* WAL segments of a stopped server: archived before pg_rewind or a single-user run can lose them,
 * and brought back for a pg_rewind that cannot ask the archive itself. Worker process; the commands
 * run as jobs. */
#pragma once
#include "worker/postgres/pgctx.h"

/* Value of a setting as the configuration files of a stopped server say (`postgres -C`). Result
 * false: not known. */
struct seq_setting {
	struct co co;
	struct pgctx *p;
	const char *name;
	int64_t timeout_ms; /* 0 = long enough for any machine */
	unsigned retries;   /* after a failure */
	bool refused;	    /* false result: PostgreSQL ran, and rejects its configuration */
	char value[LIMIT_CONNINFO];
};
void seq_setting_step(struct co *co);

/* Each segment that waits to be archived goes through archive_command, unless its timeline is later
 * than last_timeline; one that got there is marked done. Result true also when some did not: what
 * then is lost is said in the log, and a node that never comes back would be no better. Result
 * false: it is not known which segments wait, or how they are archived. */
struct seq_archive {
	struct co co;
	struct pgctx *p;
	/* Later timelines may be ones that no leader wrote, or that the leader still writes. A
	 * segment of ours under such a name would make the archive refuse the true one. */
	uint32_t last_timeline;
	const char *why; /* completes "timeline N ..." in the log */
	/* The limit for one command, and for all failures together; 0 = the long limits of a step
	 * that would remove the segments. */
	int64_t patience_ms;
	unsigned archived, failed, withheld;
	/* The oldest segment that failed, and why. `unanswered`: some command did not exit with an
	 * error of its own, but hung, was killed or could not be run. */
	char first_failed[40], failure[160];
	bool unanswered;
	bool all_done; /* no segment waits any more */
	bool always;   /* archive_mode is always, so standbys archive the same segments */
	/* private */
	struct seq_setting setting;
	bool asked; /* which command */
	bool permitted;
	char command[LIMIT_CONNINFO], segment[40];
	struct buf names;
	size_t at;
	unsigned before, skipped;
	int64_t total, began_ms, lost_ms; /* lost_ms: time that failures took */
};
void seq_archive_step(struct co *co);

/* The segment with the last checkpoint of a server that was shut down: a primary that becomes a
 * standby of another cluster gives that cluster its last record this way, where it reads from the
 * archive alone. Result true also when the command failed, which is logged. */
struct seq_archive_last {
	struct co co;
	struct pgctx *p;
	bool configured; /* out: archiving is on and has a command */
	/* private */
	struct seq_setting setting;
	char segment[25];
};
void seq_archive_last_step(struct co *co);
/* Name of the segment that holds a position. */
void archive_segment_name(char out[static 25], uint32_t tli, uint64_t lsn, uint32_t segment_size);

/* Runs a command for dir/file as the server does: by the shell, in the data directory, %p relative
 * to it. Answered like co_job. */
void archive_run(struct co *co, const struct pgctx *p, const char *job, const char *command,
	const char *dir, const char *file, uint32_t flags, int64_t timeout_ms);
/* restore_command for one segment, into pg_wal; answered like co_job. */
void archive_fetch(
	struct co *co, const struct pgctx *p, const char *restore_command, const char *segment);
/* The segment that pg_rewind could not open, by its output; false: it names none. */
MUST_USE bool archive_missing_segment(const char *output, char out[static 25]);
/* The same for a segment that pg_rewind's own run of restore_command did not deliver. */
MUST_USE bool archive_unrestored_segment(const char *output, char out[static 25]);
/* After a job that failed: did the program run, and exit with an error of its own? */
bool archive_job_exited(const struct co *co);
/* After a restore_command that failed. cp, pgBackRest and Barman exit with 1 for a file that they
 * do not have, and WAL-G with 74. Any other end may be that of an archive that cannot be reached.
 */
bool archive_says_missing(const struct co *co);
/* pg_wal, before 10 pg_xlog. */
const char *archive_wal_dir(const struct pgctx *p);
