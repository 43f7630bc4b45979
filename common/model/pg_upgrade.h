/* A major upgrade of PostgreSQL as the DCS key /pg_upgrade describes it, and what a member knows of
 * its own part. docs/reference/major-upgrade.md explains the phases. Every change of the key is a
 * compare-and-swap, so two members never take it in different directions. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"
#include "common/model/cluster_op.h"

enum pgu_phase {
	PGU_NONE = 0,
	PGU_PREPARING, /* online: the leader makes the new data directory */
	PGU_UPGRADING, /* the leader has stopped at .checkpoint, and runs pg_upgrade */
	PGU_UPGRADED,  /* the new version is the cluster; .keep stays on the old one */
	PGU_FINISHING, /* .keep follows too */
	PGU_FINISHED,
	PGU_ABORTED,   /* the new version never served */
	PGU_REVERTING, /* the members of the new version stop, and .keep takes the leader key */
	PGU_REVERTED,
	PGU_PHASE_COUNT,
};

#define PGU_TEXT_BYTES	OP_TEXT_BYTES
#define PGU_EARLIER_MAX 16 /* a member that has missed more upgrades is taken for a foreign one */
/* The reason of an abort for which the user has confirmed that loss. */
#define PGU_LEADER_GIVEN_UP                                                                        \
	"pgregentctl pg-upgrade --back was run without the leader, whose last commits may be lost"
/* In the data directory after an upgrade: where the programs of its version were found. */
#define PGU_BIN_DIR_FILE "pgregent.bin_dir"
/* In the data directory of the kept replica: the id of the upgrade that has left it behind. */
#define PGU_KEPT_FILE "pgregent.kept"

struct pg_upgrade {
	enum pgu_phase phase;
	int64_t version; /* of the key; 0 = it does not exist */
	int64_t id;	 /* wall clock of the request in milliseconds; it names this attempt */
	int32_t from, to;
	char leader[LIMIT_NAME]; /* the member that runs pg_upgrade */
	char keep[LIMIT_NAME];	 /* the replica that stays on the old version; "" = none */
	/* Where to look for the programs besides the usual places; "" = not given. */
	char old_bin_dir[LIMIT_PATH], new_bin_dir[LIMIT_PATH];
	char old_system_id[32], new_system_id[32];
	/* The other database systems of earlier upgrades, newest first; "" ends the list. */
	char earlier_ids[PGU_EARLIER_MAX][24];
	uint64_t checkpoint;	     /* the shutdown checkpoint of the old version */
	int64_t timeline;	     /* of that checkpoint */
	int64_t timeout_ms;	     /* for pg_upgrade, and for the stop of a replica */
	int64_t upgrade_ms;	     /* what pg_upgrade took */
	bool terminate_transactions; /* that are too long for the pause of the poolers */
	bool keep_extensions;	     /* at their versions */
	bool analyzed;
	bool no_subscriptions;	     /* in the old version; false also if that is not known */
	char reason[PGU_TEXT_BYTES]; /* why it was aborted, or why ANALYZE failed */
};

/* What a member reports in its member key. */
enum pgu_part {
	PGU_PART_NONE = 0,
	PGU_PART_NO_PROGRAMS,
	PGU_PART_READY,
	PGU_PART_REPLAYED, /* the shutdown checkpoint */
	PGU_PART_OLD,
	PGU_PART_KEPT,
	PGU_PART_CLONING,
	PGU_PART_NEW,
	PGU_PART_COUNT,
};

enum pgu_step {
	/* These run beside the HA cycle. */
	PGU_STEP_PREPARE = 0,
	PGU_STEP_ANALYZE,
	PGU_STEP_CLEAN,
	PGU_STEP_UNLINK, /* remove the old version's hard links from the tablespaces */
	/* These are TASK_PG_UPGRADE. */
	PGU_STEP_STOP_LEADER, /* pause the poolers, stop, record the shutdown checkpoint */
	PGU_STEP_RUN,	      /* pg_upgrade */
	PGU_STEP_UNDO,	      /* give the old data directory its pg_control back */
	PGU_STEP_KEYS,	      /* rewrite /sync, /history, /status, and last /initialize */
	PGU_STEP_ACTIVATE,    /* exchange the leader's data directories */
	PGU_STEP_STOP,
	PGU_STEP_FOLLOW,  /* build a replica's new data directory from its old one */
	PGU_STEP_DISCARD, /* before a base backup: remove the other version's files */
	PGU_STEP_COUNT,
};

_Static_assert(PGU_STEP_COUNT <= OP_STEPS_MAX, "struct op_steps has a record for each step");

/* All zero: there is no upgrade, and nothing to wait for. */
struct pgu_facts {
	bool programs_pending; /* it is not known yet where the programs of a version are */
	int64_t programs_id;   /* the upgrade for which the search has ended */
	bool programs_found;   /* of the new version */
	bool runs; /* the process that the supervisor fences is pg_upgrade, not a postmaster */
	int64_t kept_id; /* from PGU_KEPT_FILE; 0 = there is none */
	/* The results of PGU_STEP_RUN. */
	char new_system_id[32];
	int64_t upgrade_ms;
	bool no_subscriptions;
	struct op_steps steps;
};

struct cluster;
const char *pgu_phase_word(enum pgu_phase phase);
const char *pgu_part_word(enum pgu_part part);
/* NULL: there is no upgrade, or it is about other database systems than /initialize names. */
const struct pg_upgrade *pgu_peek(const struct cluster *c);
/* Gives an upgrade that starts the database systems of the one whose key it replaces. */
void pgu_inherit(struct pg_upgrade *u, const struct cluster *c);
bool pgu_is_earlier(const struct pg_upgrade *u, const char *system_id);
bool pgu_ended(const struct pg_upgrade *u);
bool pgu_is_new(const struct pg_upgrade *u); /* the new version is the cluster */
/* Why --back cannot return to the kept replica in phase upgraded; NULL = it can. */
const char *pgu_way_back_lost(const struct cluster *c);
/* The member is kept on the old version, so it streams from nobody. */
bool pgu_keeps(const struct cluster *c, const char *member);
