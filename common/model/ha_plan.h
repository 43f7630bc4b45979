/* What one decision says: a bounded list of ordered actions, the reason with its rule, the memory
 * for the next call. ha_step(view, memory, result) -> plan is pure: no I/O, clock, log, allocation
 * or static state, so that the simulator runs the same code as a member.
 *
 * A cycle may need answers in between (acquire the key, poll peers, write
 * /sync). Then the plan ends with exactly one awaited operation, plan.await names it, memory holds
 * the stage, and ha_step is called again when the answer (or its deadline) is there, with
 * result.present = true. Plans without await end the cycle. An urgent event (postmaster exit, lock
 * lost, task ended, request, snapshot without leader) during an awaited operation does not cut it
 * short: the call that brings the result sees the new facts. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"
#include "common/model/ha_memory.h"
#include "common/model/ha_view.h"

enum ha_action_kind {
	HA_NOP = 0,
	/* store: compare-and-swap on the leader key's lease (LEASE = own) where the holder writes
	 */
	HA_ACQUIRE, /* create the leader key with my lease. Await: OK | CONFLICT | DENIED | UNKNOWN.
		     * .flag (X2): the key carries my name but not my lease (a predecessor's): move
		     * it to my lease by compare-and-swap on .version. OK means that view.lock is
		     * LOCK_HELD from now on */
	HA_RELEASE, /* lease 0 reported and acknowledged first; status with .lsn if != 0; then
		       delete if mine */
	HA_WRITE_STATUS,   /* optime, slots, retain_slots of this moment (suppressed when equal) */
	HA_WRITE_FAILSAFE, /* the map of members (suppressed when equal, unless .flag) */
	HA_EMPTY_FAILSAFE, /* an empty map; CAS .version (X71) */
	HA_WRITE_INIT, /* initialize := own system id; .create: only if absent; .flag: only under my
			  leader key; .version CAS */
	HA_RACE_INIT,  /* create initialize = "". Await */
	HA_CANCEL_INIT,	     /* delete initialize */
	HA_WRITE_CONFIG,     /* own dynamic configuration. Await */
	HA_TAKE_LEADER,	     /* end of bootstrap: the leader key is mine: as held, or created. Await
			      */
	HA_CLEAR_FAILOVER,   /* {} ; .version CAS, 0 = unconditional */
	HA_REWRITE_FAILOVER, /* keep the candidate only (pause), CAS */
	HA_WRITE_SYNC,	  /* .names = voters, .quorum, leader = me; CAS .version (-1 = create only).
			     Await */
	HA_DELETE_SYNC,	  /* CAS .version */
	HA_WRITE_HISTORY, /* from the local history file */
	HA_TOUCH_MEMBER,  /* member key (suppressed when equal) */
	HA_REREAD,	  /* a fresh linearizable read of C. Await */
	/* questions */
	HA_POLL_PEERS,	   /* .names = members to ask (2 s, parallel); address: C's member, else
			    * memory.seen.members, else C's failsafe map. Await */
	HA_FAILSAFE_ROUND, /* POST /failsafe to all other entries, and to the members named (X21).
			      Await */
	HA_WAIT,	   /* nothing; call again at .until_ms. Await */
	/* PostgreSQL */
	HA_TASK_START, /* .task, with .demote | .target | .role | .timeout_ms | .flag; TASK_PROMOTE:
			* .version = highest timeline number that is taken */
	HA_TASK_CANCEL,	  /* the running task */
	HA_STOP_PG,	  /* .stop_mode, not as a task: A12 and shutdown */
	HA_FOLLOW_RELOAD, /* write recovery settings for .target and reload (no restart), role :=
			     .role */
	HA_SET_ROLE,	  /* in-memory role := .role */
	HA_SET_STATE,	  /* in-memory state := .state */
	HA_SET_SSN,  /* synchronous_standby_names := .quorum == -1 ? k (names) : ANY quorum (names);
			see .ssn */
	HA_POKE_WAL, /* a little WAL (txid_current with synchronous_commit off): standbys report
			anew */
	HA_RESUME_REPLAY, /* pg_wal_replay_resume() */
	HA_CHECKPOINT,	  /* background CHECKPOINT after promotion: pg_rewind needs it */
	HA_SYNC_SLOTS,	  /* create, advance and drop replication slots */
	HA_CALLBACK,	  /* .callback, role argument .role */
	HA_WATCHDOG_ARM,  /* Await: OK | DENIED */
	HA_WATCHDOG_OFF,
	HA_RENAME_FAILED, /* data directory to <dir>.failed (ha L1) */
	HA_FORGET_SLOTS,  /* reload the slot list next time */
	HA_FAILSAFE_HOLD, /* report POLICY_FAILSAFE with until = .until_ms (round sent + ttl) */
	HA_RENEW,	  /* prove the lease anew at once (X67) */
	HA_DROP_SCHEDULED_RESTART,
	HA_REQUEST_REFUSED, /* .task = TASK_RESTART | TASK_REINIT: forget the request; why is
			       plan.reason */
	HA_CLEAR_MARK, /* nothing is being done with the data directory any more (pg_files.mark) */
	HA_FENCE,      /* order the supervisor to fence now: doubt that nothing gentler ends */
	HA_EXIT,       /* .code; PostgreSQL is left (.flag) or stopped */
	HA_SHUTDOWN_DONE, /* answer to request.shutdown; .flag = leave PostgreSQL running */
	HA_ACTION_COUNT,
};

/* Levels of log lines: the numbers of enum log_level, which pure code may not include. */
#define HA_LOG_DEBUG	10
#define HA_LOG_INFO	20
#define HA_LOG_WARNING	30
#define HA_LOG_ERROR	40
#define HA_LOG_CRITICAL 50

enum ha_callback {
	CB_NONE = 0,
	CB_ON_START,
	CB_ON_STOP,
	CB_ON_RESTART,
	CB_ON_ROLE_CHANGE,
	CB_ON_RELOAD
};

struct ha_ssn {
	bool managed;	  /* false: the user's own setting applies */
	bool quorum;	  /* ANY n (names), also for one name */
	int n;		  /* how many must confirm; 0 with no names = setting removed */
	bool placeholder; /* strict and nobody: the placeholder name */
};

struct ha_action {
	enum ha_action_kind kind;
	enum ha_task task;
	enum ha_demote_mode demote;
	enum pg_role role;
	enum pg_state state;
	enum pg_stop_mode stop_mode;
	enum ha_callback callback;
	struct ha_ssn ssn;
	bool create, flag;
	bool force; /* TASK_START: a running task is abandoned (its job killed) and this one begins
		       when it is gone */
	int code;
	int quorum; /* WRITE_SYNC; TASK_DEMOTE: how many of .names must have the shutdown checkpoint
		     */
	int64_t version, until_ms, timeout_ms;
	uint64_t lsn;
	char target[LIMIT_NAME]; /* member to follow or clone; "" = none; "\1" = the remote member
				    of a standby cluster */
	uint16_t name_first, name_count; /* into plan.names */
};
#define HA_TARGET_REMOTE "\1"

/* May the keeper go on renewing? Fresh for 2 * loop_wait + retry_timeout at most: a worker that no
 * longer decides does not keep the key. */
enum ha_verdict {
	VERDICT_NONE = 0, /* nothing to hold */
	VERDICT_HOLD,	  /* keep the leader key */
	VERDICT_DROP,	  /* stop renewing */
};

struct ha_plan {
	unsigned count, name_count, note_count;
	enum ha_await await;
	int64_t await_deadline_ms;
	enum ha_verdict verdict;
	char rule[16];	  /* "E4", "D-M", "X1" */
	char reason[480]; /* the line of this cycle, in Patroni's words where it has them; "" while
			     it waits */
	int log_level;	  /* enum log_level of the reason */
	bool waits;	  /* until somebody does something: the member list shows the reason */
	int64_t next_run_ms; /* call again at the latest; 0 = loop_wait as usual */
	/* Lists: what stands behind their counts is of earlier decisions. */
	struct ha_action actions[LIMIT_PLAN_ACTIONS];
	char names[LIMIT_MEMBERS * 3][LIMIT_NAME]; /* shared pool for action name lists */
	char notes[8][400]; /* further lines (lag of a refused peer, ...) with their own level */
	int note_level[8];
};

/* X74: what the next worker needs to stand in failsafe mode, should the store be away when it
 * begins. True: there is something to leave, /failsafe as in the view, emptied_version, and
 * sent. To be written down before the plan is carried out, and taken over before the first
 * step. */
bool failsafe_bequeathed(const struct ha_view *view, const struct ha_failsafe_memory *memory);
void failsafe_inherit(struct ha_failsafe_memory *memory, int64_t emptied_version);
/* False: it does not fit; nothing may be inherited then. */
MUST_USE bool failsafe_inherit_sent(
	struct ha_failsafe_memory *memory, const char *name, const char *api_url, int64_t now_ms);

/* Self-disqualified from elections for a reason that peers cannot see, or tagged so:
 * what the member key and /patroni show as nofailover. The same for nosync, while
 * a restart waits for its release from the synchronous standbys. */
bool ha_effective_nofailover(const struct ha_view *view, const struct ha_memory *memory);
/* In words for the log; NULL = it may be elected. */
const char *ha_nofailover_reason(const struct ha_view *view, const struct ha_memory *memory);
bool ha_effective_nosync(const struct ha_view *view, const struct ha_memory *memory);

#define HA_NOTE_LEN 160
/* What stands where others show "streaming": whom it waits for before it leads (X81), or that it
 * has diverged for good (X82); "" = neither. */
void ha_replication_note(const struct ha_memory *memory, char out[static HA_NOTE_LEN]);

/* Before the first decision of a worker, on memory that is all zero. */
void ha_memory_begin(struct ha_memory *memory);

/* worker/ha/decide.c. memory is updated in place; plan is written anew. */
void ha_step(const struct ha_view *view, struct ha_memory *memory, const struct ha_result *result,
	struct ha_plan *plan);
