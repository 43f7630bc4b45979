/* What a member remembers of timelines between decisions: part of struct ha_memory. Rules X80 to
 * X82 in worker/ha/repair/divergence.c. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"
#include "common/model/cluster.h"

enum last_leader_wait {
	WAIT_LACKS_WAL = 0,   /* this member is known to lack WAL of the last leader (X81, X290) */
	WAIT_AFTER_STOP,      /* it was stopped before the last leader, and may lack WAL (X290) */
	WAIT_LEADER_RECOVERS, /* the last leader is back, and has not reported its LSN yet (X291) */
};

/* Whether this member has the WAL up to the shutdown checkpoint of a leader's planned stop. */
enum last_wal { LAST_WAL_UNKNOWN = 0, LAST_WAL_LACKED, LAST_WAL_RECEIVED };

struct ha_timeline {
	/* X81: it could lead, and lacks what the last leader wrote. */
	int64_t behind_since_ms;    /* 0 = it is not so */
	char waits_for[LIMIT_NAME]; /* "" = nobody */
	bool followed;		    /* ... this leader, until it went or still */
	char followed_leader[LIMIT_NAME];
	int64_t behind_since_wall_us;
	enum last_leader_wait wait; /* why it waits for waits_for */
	int64_t wait_limit_ms;
	/* What /status said while the leader key was free. The winner overwrites that. */
	char last_leader[LIMIT_NAME];
	enum last_wal last_wal;
	bool has_shutdown_checkpoint; /* of the last leader, after its stop or its switchover */
	/* X290, X291: as published in the member key. */
	enum returning returning;
	bool returning_known;
	bool upgrade_lost_leader; /* nobody has led since the leader vanished in pg_upgrade */
	char streamed_from[LIMIT_NAME];
	int64_t leader_since_ms; /* since when another member has the leader key; 0 = none has */
	/* X82: its last records are not the cluster's, and nothing may mend that. */
	bool diverged;
	bool told;
	uint64_t diverged_lsn; /* where the histories part; 0 = not known */
	char diverged_from[LIMIT_NAME];
	/* Why it leads, for /history; "" = not known. */
	char reason[168];
	uint64_t reason_generation; /* the postmaster that was promoted for it; 0 = none yet */
};
