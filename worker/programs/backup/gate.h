/* What this member knows of the leader's history, for common/model/archive_gate.h. The worker
 * publishes it in the runtime directory, so it outlasts the worker and needs no DCS. Part of
 * pgregent-backup. */
#pragma once
#include "common/model/archive_gate.h"
#include "worker/programs/backup/backup.h"

#define HISTORY_FILE_MAX LIMIT_HISTORY_TEXT

struct gate {
	struct leader_history history; /* borrows from .doc and .file */
	bool published;		       /* false while the worker of a release before 0.4.0 runs */
	bool standby_cluster;	       /* the history is another cluster's */
	json_t *doc;
	struct buf file;
};

/* system_id: "" = that of the data directory. What is known of another system counts as nothing. */
struct gate gate_read(const struct job *j, const char *system_id);
void gate_done(struct gate *g);
/* If `text` is the history file of the leader's timeline, makes the history exact. */
bool gate_take_file(struct gate *g, const char *text);
struct path gate_history_path(const struct job *j, int64_t timeline); /* in pg_wal */

/* The last timeline that this data directory wrote with the leader key; 0 = none. Records it first,
 * if this member leads now. */
int64_t gate_written_timeline(const struct job *j, const struct gate *g);

/* Fails unless this member is, at this moment, the primary with the leader key on this timeline. */
void gate_need_leader(const struct job *j, int64_t timeline);

/* Timeline IDs that the archive or pg_wal had, and the DCS did not. A promotion skips them. */
struct timeline_range {
	int64_t first, last; /* 0 = none */
};
struct timeline_range gate_unknown_timelines(const struct job *j);
void gate_note_unknown(const struct job *j, int64_t first, int64_t last);
