/* What the rules for broken replicas (worker/ha/repair/broken_replica.c) see and remember. The
 * rules order a check by raising order.serial in their memory, and worker/server/health/repair.c
 * responds in the facts.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

#define REPAIR_TEXT_BYTES 220

enum repair_fault {
	FAULT_NONE = 0,
	/* A new base backup helps against these. */
	FAULT_WAL_REMOVED,     /* neither the upstream nor the archive has the next WAL segment */
	FAULT_CONTROL_FILE,    /* pg_control is missing or damaged */
	FAULT_DAMAGE_AT_START, /* PostgreSQL exits because of its data */
	FAULT_DAMAGE_AT_LOGIN, /* PostgreSQL runs, and refuses logins because of its data */
	FAULT_HALF_REWOUND,    /* pg_rewind was interrupted and cannot be repeated */
	/* It does not help against these. */
	FAULT_START, /* PostgreSQL does not start for another reason */
	FAULT_RESTORE_HANGS,
	FAULT_LOGIN_REFUSED, /* by the upstream, for replication */
};

/* Where a standby that makes no progress can get its next WAL. */
enum wal_supply {
	SUPPLY_UNKNOWN = 0, /* for example because the upstream is down */
	SUPPLY_LOCAL,	    /* pg_wal has records that are not replayed yet */
	SUPPLY_UPSTREAM,
	SUPPLY_ARCHIVE,
	SUPPLY_NONE,
	SUPPLY_LOGIN_REFUSED,
};

struct repair_order {
	uint32_t serial;
	char upstream[LIMIT_NAME]; /* is asked for the next WAL; "" = that is not checked */
	char source[LIMIT_NAME];   /* of a base backup; "" = no clone is considered */
	char leader[LIMIT_NAME];   /* must have all the WAL of this member; "" = not required */
};

struct repair_facts {
	/* The response to the order with this serial. */
	uint32_t serial;
	enum wal_supply supply;
	uint64_t needed_lsn;
	bool upstream_lacks_wal;	  /* it is behind this member, or has another history */
	bool has_archive;		  /* restore_command is set */
	char detail[REPAIR_TEXT_BYTES];	  /* of SUPPLY_NONE and SUPPLY_LOGIN_REFUSED */
	bool clone_safe;		  /* it was checked, and there is no obstacle */
	char obstacle[REPAIR_TEXT_BYTES]; /* to a clone; "" = none was found */
	/* The result of TASK_TRIAL_START. */
	bool trial_damage;
	char trial_error[REPAIR_TEXT_BYTES]; /* "" = PostgreSQL logged none */
	/* The server's error, if the last TASK_REWIND_CHECK could not log in to the leader. */
	char check_refusal[REPAIR_TEXT_BYTES];
	/* The present state. */
	bool exit_failed;		      /* the last postmaster exited with a status but 0 */
	char start_error[REPAIR_TEXT_BYTES];  /* of the last start that failed */
	char login_damage[REPAIR_TEXT_BYTES]; /* the server's error; "" = none of that kind */
	int64_t restore_since_ms; /* when the running restore_command was first seen; 0 = none */
};

struct ha_repair {
	enum repair_fault fault;
	char reason[REPAIR_TEXT_BYTES + 64];
	char obstacle[REPAIR_TEXT_BYTES];
	int64_t since_ms;
	uint64_t needed_lsn; /* of FAULT_WAL_REMOVED */
	struct repair_order order;
	bool pending;	       /* the order has no response yet */
	int64_t answered_ms;   /* when the last response came */
	int64_t approved_ms;   /* when a clone was last found safe; 0 = it was not */
	uint64_t replay_lsn;   /* the highest that was seen */
	int64_t replayed_ms;   /* when it last grew */
	uint64_t compared_lsn; /* the replay LSN at which a stall last caused a divergence check */
	int64_t restarted_for; /* the upstream's timeline for which a stall last caused a restart */
	bool restart_due;
	bool promoting;	      /* the holder of the leader key does not report that it leads */
	int64_t promoting_ms; /* when that ended; the present time while it lasts */
	/* Postmasters that failed in a row. */
	unsigned failures;
	uint64_t failed_generation;
	int64_t lifetime_ms; /* of the last one */
	int64_t trial_ms;    /* when the last trial start ended; 0 = there was none */
	/* These outlast the data directory. */
	unsigned clones; /* automatic ones since the member last streamed for loop_wait */
	int64_t cloned_ms, streams_since_ms;
	bool restore_suspended;	       /* PostgreSQL runs without restore_command (X108) */
	uint64_t suspended_generation; /* of the postmaster whose restore_command hung */
};
