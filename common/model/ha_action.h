/* One action of a plan: a tagged union. The kind says which member holds the arguments, and no
 * other member may be read. worker/ha writes actions; worker/execute.c and the simulator carry
 * them out. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/model/ha_view.h"

/* Each comment begins with the member of struct ha_action that the kind uses, if it has one.
 * "Await" marks an action whose result the cycle waits for. */
enum ha_action_kind {
	HA_NOP = 0,
	/* The DCS. A write as leader is conditional on this member's lease on the leader key. */
	/* .acquire: create the leader key with this member's lease. OK means that view.lock is
	 * LOCK_HELD from now on. Await: OK | CONFLICT | DENIED | UNKNOWN */
	HA_ACQUIRE,
	/* .release: report lease 0 and wait for the acknowledgement, write /status, then delete the
	 * leader key if it is this member's */
	HA_RELEASE,
	HA_WRITE_STATUS,   /* optime, slots, retain_slots of this moment (suppressed when equal) */
	HA_WRITE_FAILSAFE, /* .write_failsafe: the map of members */
	HA_EMPTY_FAILSAFE, /* .cas: an empty map (X71) */
	HA_WRITE_INIT,	   /* .write_init: set /initialize to the own system identifier */
	HA_RACE_INIT,	   /* create an empty /initialize. Await */
	HA_CANCEL_INIT,	   /* delete /initialize */
	HA_WRITE_CONFIG,   /* own dynamic configuration. Await */
	HA_TAKE_LEADER,	   /* end of bootstrap: keep or create the leader key. Await */
	HA_CLEAR_FAILOVER, /* .cas: set /failover to {} */
	/* .cas: keep the candidate only (pause); names = a new candidate (X116) */
	HA_REWRITE_FAILOVER,
	/* .request, names = the candidate, if any: set /failover to a switchover from this member
	 */
	HA_REQUEST_SWITCHOVER,
	HA_WRITE_SYNC,	  /* .write_sync, names = voters; this member is the leader. Await */
	HA_DELETE_SYNC,	  /* .cas */
	HA_WRITE_HISTORY, /* from the local history file */
	HA_TOUCH_MEMBER,  /* member key (suppressed when equal) */
	HA_REREAD,	  /* a fresh linearizable read of the cluster. Await */
	/* Other members. */
	/* names = members to poll (2 s, in parallel). The address is from the member key, else from
	 * memory.seen.members, else from /failsafe. Await */
	HA_POLL_PEERS,
	HA_FAILSAFE_ROUND, /* POST /failsafe to the other entries and to the names (X21). Await */
	HA_WAIT,	   /* nothing until plan.await_deadline_ms. Await */
	/* PostgreSQL and the agent. */
	HA_TASK_START,	  /* .task */
	HA_TASK_CANCEL,	  /* the running task */
	HA_STOP_PG,	  /* .stop: not as a task (A12 and shutdown) */
	HA_FOLLOW_RELOAD, /* .follow: write recovery settings and reload, without a restart */
	HA_SET_ROLE,	  /* .set_role: in memory only */
	HA_SET_STATE,	  /* .set_state: in memory only */
	HA_SET_SSN,	  /* .ssn, names: set synchronous_standby_names */
	HA_ASK_UPSTREAM,  /* ask the server that the stopped standby last followed (X380) */
	HA_CHECK_WAL,	  /* read the WAL that the standby has not replayed (X352) */
	HA_SWITCH_WAL,	  /* begin the next WAL segment (X351) */
	HA_POKE_WAL,	  /* write a little WAL, so that standbys report their LSN again */
	HA_TEST_COMMIT,	  /* .test_commit: see whether commits wait; result in view.commit_test */
	HA_RESUME_REPLAY, /* pg_wal_replay_resume() */
	HA_CHECKPOINT,	  /* background CHECKPOINT after promotion: pg_rewind needs it */
	HA_SYNC_SLOTS,	  /* create, advance and drop replication slots */
	HA_CALLBACK,	  /* .callback */
	HA_WATCHDOG_ARM,  /* Await: OK | DENIED */
	HA_WATCHDOG_OFF,
	HA_RENAME_FAILED, /* rename the data directory to DIR.failed (L1) */
	HA_FAILSAFE_HOLD, /* .failsafe_hold: report POLICY_FAILSAFE */
	HA_RENEW,	  /* renew the lease at once (X67) */
	HA_DROP_SCHEDULED_RESTART,
	HA_REQUEST_REFUSED,  /* .refused: forget the request; the cause is plan.reason */
	HA_CLEAR_MARK,	     /* no operation on the data directory is unfinished (pg_files.mark) */
	HA_NOTE_OWN_WAL,     /* write OWN_WAL_FILE (X350) */
	HA_CLEAR_OWN_WAL,    /* remove OWN_WAL_FILE (X255) */
	HA_MARK_FAILED,	     /* the data directory is that of a failed bootstrap (L1) */
	HA_FENCE,	     /* order the supervisor to fence now: no gentler stop would do */
	HA_PG_UPGRADE_PHASE, /* .op: compare-and-swap of /pg_upgrade */
	HA_PG_UPGRADE_JOB,   /* .op.step: start it beside the HA cycle, unless one runs */
	HA_RESTORE_PHASE,    /* .op: compare-and-swap of /restore */
	HA_RESTORE_JOB,	     /* .op.step: start it beside the HA cycle, unless one runs */
	HA_EXIT,	     /* .exit */
	HA_SHUTDOWN_DONE,    /* .shutdown_done: the response to request.shutdown */
	HA_ACTION_COUNT,
};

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

/* In place of a member's name: the remote primary of a standby cluster. */
#define HA_TARGET_REMOTE "\1"

/* The role that PostgreSQL is to run in, and its upstream. */
struct ha_follow {
	enum pg_role role;
	char target[LIMIT_NAME]; /* a member, HA_TARGET_REMOTE, or "" = no upstream */
};

enum ha_reinit_cause { REINIT_DIVERGED = 1, REINIT_BROKEN, REINIT_ORDERED, REINIT_REBUILD };

/* The arguments of HA_TASK_START: a tagged union too. */
struct ha_task_args {
	enum ha_task kind;
	bool force;	    /* a running task is cancelled, and this one begins when it has ended */
	int64_t timeout_ms; /* 0 = the default of the task */
	/* TASK_START_PRIMARY after a crash: it fails if the WAL ends before this LSN (X350). */
	uint64_t flushed_lsn;
	union {
		/* TASK_BOOTSTRAP, TASK_BOOTSTRAP_STANDBY_LEADER */
		struct {
			bool resume;	/* the data directory is complete: go on with the start */
			bool set_aside; /* first move an unfinished data directory away */
		} bootstrap;
		/* TASK_CLONE, TASK_REINIT */
		struct {
			char source[LIMIT_NAME]; /* a member, HA_TARGET_REMOTE, or "" = none */
			bool from_leader;	 /* as reinit --from-leader asks */
			/* TASK_REINIT: why the data is replaced, and when REINIT_BROKEN was seen.
			 */
			enum ha_reinit_cause cause;
			int64_t seen_ms;
		} clone;
		/* TASK_REWIND, TASK_REWIND_CHECK */
		struct {
			char source[LIMIT_NAME]; /* a member, HA_TARGET_REMOTE, or "" = leader */
			bool remove_on_failure;	 /* the data directory, if pg_rewind fails */
		} rewind;
		/* TASK_START_PRIMARY, TASK_RESTART, TASK_RESTART_AFTER_FAILURE,
		 * TASK_CHANGE_CONNINFO, TASK_FOLLOW_AFTER_DEMOTION */
		struct ha_follow start;
		/* TASK_PROMOTE */
		struct {
			uint64_t lsn_limit; /* no promotion past this LSN; 0 = no limit (X44) */
			/* The checkpointer must have read synchronous_standby_names (X280). */
			bool commits_must_wait;
			bool loses_no_wal; /* of the last leader, which has shut down */
		} promote;
		/* TASK_DEMOTE; the names of the action are the members that may take over. */
		struct {
			enum ha_demote_mode mode;
			bool kill; /* SIGKILL in place of the mode's shutdown (X90) */
			/* Release the leader key even if no standby has the shutdown checkpoint. */
			bool release_regardless;
			/* Give all standbys a moment to get the shutdown checkpoint (X330). */
			bool awaits_all;
		} demote;
		unsigned op_step; /* TASK_PG_UPGRADE, TASK_RESTORE: enum pgu_step or restore_step */
	};
};

struct ha_action {
	enum ha_action_kind kind;
	uint16_t name_first, name_count; /* the names of the action, in plan.names */
	union {
		struct {
			/* The key has this member's name but a previous worker's lease: move it to
			 * the own lease by compare-and-swap on version (X2). */
			bool adopt;
			int64_t version;
		} acquire;
		struct {
			uint64_t lsn; /* for /status; 0 = the current one */
		} release;
		struct {
			bool thorough; /* repeat until it has a result, not only look for a fault */
			bool switch_wal; /* begin a new WAL segment first */
		} test_commit;
		struct {
			bool even_if_equal; /* write although /failsafe has this content */
		} write_failsafe;
		struct {
			int64_t version; /* compare-and-swap on it; 0 = unconditional */
		} cas;
		struct {
			int64_t version; /* of /failover, for compare-and-swap */
			bool urgent;	 /* no open transaction may hold the switchover back */
			char cause[CAUSE_BYTES];
		} request;
		struct {
			bool create;	  /* only if the key is absent */
			bool leader_only; /* only while this member holds the leader key */
			int64_t version;  /* compare-and-swap on it; 0 = unconditional */
		} write_init;
		struct {
			int64_t version; /* compare-and-swap on it; -1 = create only */
			int quorum;
		} write_sync;
		struct ha_task_args task;
		struct {
			enum pg_stop_mode mode;
			int64_t timeout_ms;
		} stop;
		struct ha_follow follow;
		struct {
			enum pg_role role;
		} set_role;
		struct {
			enum pg_state state;
		} set_state;
		struct ha_ssn ssn;
		struct {
			enum ha_callback which;
			enum pg_role role; /* the argument of the script */
		} callback;
		struct {
			int64_t until_ms; /* when the round was sent, plus ttl */
		} failsafe_hold;
		struct {
			enum ha_task task; /* TASK_RESTART or TASK_REINIT */
		} refused;
		struct {
			unsigned step, phase; /* from the enums of that operation */
			char reason[OP_TEXT_BYTES];
		} op;
		struct {
			int code;
			bool leave_postgres; /* running; otherwise PostgreSQL is stopped */
		} exit;
		struct {
			bool leave_postgres; /* running */
		} shutdown_done;
	};
};
