/* A restore of the whole cluster as the DCS key /restore describes it, and what a member knows of
 * its own part. docs/reference/restore.md explains the phases. Every change of the key is a
 * compare-and-swap.
 *
 * The restored data has the system identifier of the data that it replaces. The two are told apart
 * by the timeline ID, which a restore takes above all others, and by RESTORE_MARK_FILE. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"
#include "common/model/cluster_op.h"

enum restore_phase {
	RESTORE_NONE = 0,
	RESTORE_PREPARING, /* online: each member restores beside its data directory */
	RESTORE_SWITCHING, /* the primary stops, and .member ends the recovery of its copy */
	RESTORE_RESTORED,  /* that copy is the cluster */
	RESTORE_ABORTED,   /* the copy never served */
	RESTORE_PHASE_COUNT,
};

/* In a data directory: the id of the last restore that its data is part of. */
#define RESTORE_MARK_FILE    "pgregent.restore"
#define RESTORE_TARGET_BYTES 48
#define RESTORE_LABEL_BYTES  48
#define RESTORE_UNDO	     "undo" /* the target that brings back the data from before .data_id */

struct restore {
	enum restore_phase phase;
	int64_t version; /* of the key; 0 = it does not exist */
	int64_t id;	 /* wall clock of the request in milliseconds; it names this attempt */
	char system_id[32];
	char member[LIMIT_NAME]; /* that leads afterwards */
	char target[RESTORE_TARGET_BYTES];
	/* The same on all members, so that their copies are alike. */
	char backup[RESTORE_LABEL_BYTES];
	int64_t timeline;    /* that is replayed */
	bool timeline_fixed; /* by the user: latest does not go on to a later one */
	uint64_t replay_to; /* for latest: where the replay of the preparation stops; 0 = at once */
	char reason[OP_TEXT_BYTES]; /* why it was aborted */
	/* The last attempt that reached the phase restored; 0 = none. Later attempts keep these. */
	int64_t data_id, data_timeline;
	int64_t data_replaced; /* the timeline that the cluster was on before it; 0 = unknown */
	char data_member[LIMIT_NAME];
};

/* What a member reports in its member key. */
enum restore_part {
	RESTORE_PART_NONE = 0,
	RESTORE_PART_RESTORING,
	RESTORE_PART_READY,
	RESTORE_PART_FAILED,
	RESTORE_PART_OLD, /* it does not run the restored data yet */
	RESTORE_PART_CLONING,
	RESTORE_PART_NEW,
	RESTORE_PART_COUNT,
};

/* restore_steps.h has the names of those that pgregent-backup runs. */
enum restore_step {
	/* These run beside the HA cycle. */
	RESTORE_STEP_PREPARE = 0,
	RESTORE_STEP_DISCARD_BESIDE, /* remove the copy of an aborted attempt */
	/* These are TASK_RESTORE. */
	RESTORE_STEP_STOP,
	RESTORE_STEP_PROMOTE,	/* end the recovery of the copy, without clients */
	RESTORE_STEP_SET_ASIDE, /* the old data directory */
	RESTORE_STEP_KEYS,	/* rewrite /sync, /history and /status */
	RESTORE_STEP_ACTIVATE,	/* make the copy the data directory of the leader */
	RESTORE_STEP_FOLLOW,	/* the same on a replica */
	RESTORE_STEP_DISCARD,	/* give up a copy that cannot follow */
	RESTORE_STEP_COUNT,
};

_Static_assert(RESTORE_STEP_COUNT <= OP_STEPS_MAX, "struct op_steps has a record for each step");

struct restore_facts {
	bool known;	      /* the next two fields are current */
	int64_t mark;	      /* from RESTORE_MARK_FILE; 0 = there is none */
	int64_t copy_id;      /* the attempt whose copy is ready; 0 = none */
	int64_t clone_id;     /* .data_id when the last clone began */
	int64_t promoted_to;  /* the timeline that RESTORE_STEP_PROMOTE has begun */
	int64_t replaces;     /* the timeline that the cluster was on before that step */
	bool old_is_archived; /* so RESTORE_STEP_SET_ASIDE has found when it could not keep that
				 data */
	struct op_steps steps;
};

enum target_kind { TARGET_IS_LATEST = 0, TARGET_IS_TIME, TARGET_IS_LSN, TARGET_IS_BACKUP };
struct restore_target {
	enum target_kind kind;
	int64_t wall_us;
	uint64_t lsn;
};

struct cluster;
const char *restore_phase_word(enum restore_phase phase);
const char *restore_part_word(enum restore_part part);
/* NULL: there is no restore, or it is about another database system than /initialize names. */
const struct restore *restore_peek(const struct cluster *c);
bool restore_runs(const struct restore *r); /* r may be NULL */
/* "latest", an LSN, a time with its zone, or the label of a backup. */
bool restore_target_parse(const char *text, struct restore_target *out);
