/* What one decision sees: a value, built by worker/view_build.c (or by the simulator), read by
 * worker/ha. Everything in it is borrowed for the duration of the ha_step call. Times are boot-time
 * milliseconds. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/ipc/supervisor_contract.h"
#include "common/model/cluster.h"
#include "common/model/disk_space.h"
#include "common/model/ha_repair.h"
#include "common/model/pgstate.h"
#include "common/model/settings.h"
#include "common/model/site.h"

/* The keeper's state of the leader key, never the snapshot's: a key that was
 * read is no lease. */
enum ha_lock {
	LOCK_NONE = 0, /* not ours: never acquired, released, or proven lost and already told to the
			  supervisor */
	LOCK_HELD,     /* renewed in time, acknowledged by the supervisor */
	LOCK_UNCERTAIN, /* renewals are not answered; lease_until still counts */
	LOCK_LOST,	/* proof: a compare failed, or somebody else's key */
};

/* Is the store readable? */
enum ha_store {
	STORE_OK = 0,  /* the snapshot is current (watch alive, or just read) */
	STORE_FAILING, /* reads or writes went unanswered for retry_timeout: the DCS-error path (J)
			*/
};

/* One polled peer. */
struct ha_peer {
	char name[LIMIT_NAME];
	bool answered;	   /* a valid document came within 2 s */
	bool in_recovery;  /* false also when its role says primary */
	uint64_t position; /* max(received, replayed) */
	int64_t timeline;  /* 0 = not given */
	bool nofailover;   /* from the tags of the ANSWER */
	int failover_priority;
	bool watchdog_failed;
};

/* The result of the last HA_CHECK_WAL. */
struct ha_wal_check {
	int64_t ended_ms;
	uint64_t received_lsn; /* when it began */
	uint64_t end_lsn;      /* of the valid WAL in pg_wal; 0 = not found */
	uint64_t record_end;   /* where an incomplete record there would end; 0 = not known */
};

/* The result of the last HA_ASK_UPSTREAM. */
struct ha_former_upstream {
	int64_t ended_ms;
	uint64_t system_id; /* 0 = there is no upstream, or it has not responded */
	char host[LIMIT_URL];
	char doubt[200]; /* why an upstream that may run could not be asked */
};

/* The one background task. Names for REST in ha_task_word(). */
enum ha_task {
	TASK_NONE = 0,
	TASK_BOOTSTRAP, /* initdb or custom method, then start */
	TASK_BOOTSTRAP_STANDBY_LEADER,
	TASK_CLONE,
	TASK_POST_BOOTSTRAP,
	TASK_CRASH_RECOVERY,
	TASK_REWIND,
	TASK_REINIT,
	TASK_START_PRIMARY,
	TASK_RESTART_AFTER_FAILURE, /* follow(): write recovery settings and start */
	TASK_CHANGE_CONNINFO,	    /* follow() with restart */
	TASK_PROMOTE,
	TASK_DEMOTE, /* every mode: stop, release where the mode says so, start as standby */
	TASK_FOLLOW_AFTER_DEMOTION,
	TASK_RESTART,
	TASK_COPY_SLOTS,
	TASK_REWIND_CHECK, /* 6.3: asks the leader; result in pg.rewind_check */
	TASK_TRIAL_START,  /* X106: a start without clients; result in view.repair */
	TASK_PG_UPGRADE,   /* X130 to X133: one step of a major upgrade */
	TASK_RESTORE,	   /* X151 to X153: one step of a restore */
	TASK_COUNT,
};
const char *ha_task_word(enum ha_task task); /* "restart", "reinitialize", "promote", ... for
						"<task> already in progress" */

enum ha_task_result {
	TASK_RESULT_NONE = 0,
	TASK_RESULT_TRUE,
	TASK_RESULT_FALSE,
	TASK_RESULT_CANCELLED,
	TASK_RESULT_UNABLE /* a promotion: this member itself is why it came to nothing (X85) */
};

enum ha_demote_mode {
	DEMOTE_OFFLINE = 1, /* store away: fast stop, key untouched, start without a target */
	DEMOTE_GRACEFUL,    /* checkpoint, fast stop, release as soon as a standby has the shutdown
			       checkpoint */
	DEMOTE_IMMEDIATE,   /* immediate stop, release afterwards */
	DEMOTE_IMMEDIATE_NOLOCK, /* immediate stop; the key is not ours */
	DEMOTE_CLUSTER,		 /* becomes a standby leader */
	DEMOTE_SHUTDOWN, /* the agent ends: fast stop, release as graceful (also of a standby: only
			    the stop) */
};
/* What TASK_DEMOTE does: stop, role := demoted, release where the mode says so. Starting again is
 * another decision (TASK_FOLLOW_AFTER_DEMOTION), because it needs the cluster as it is then.
 * Result TRUE = stopped, and released if the mode releases; FALSE = stopped, and the key is kept
 * because no candidate has the shutdown checkpoint (X6, S15). See worker/ha/switchover/demotion.h.
 */

enum ha_rewind_state {
	REWIND_INITIAL = 0,
	REWIND_CHECKPOINT,
	REWIND_CHECK,
	REWIND_NEED,
	REWIND_NOT_NEED,
	REWIND_SUCCESS,
	REWIND_FAILED,
};

/* A restart, reinitialise, ... asked for by REST or ctl, accepted by worker/requests, waiting for
 * the decision. Levels, not edges: a flag stays until a plan carries the task that it asks for, or
 * HA_REQUEST_REFUSED. */
struct ha_request {
	bool restart;		    /* an immediate restart (ha N1), conditions already matched */
	int64_t restart_timeout_ms; /* 0 = primary_start_timeout */
	bool scheduled_restart_due; /* decided elsewhere; usually the fields below are set instead
				     */
	bool scheduled_restart; /* one is stored (ha N2); its conditions are matched when it is due
				 */
	bool scheduled_restart_unmet; /* its conditions (role, version, pending) do not hold now */
	int64_t scheduled_restart_at_wall_us;
	int64_t scheduled_restart_start_us; /* postmaster start time when it was stored */
	int64_t scheduled_restart_timeout_ms;
	bool reinit, reinit_force, reinit_from_leader;
	bool shutdown; /* the supervisor wants us to end (SIGTERM): 1.15 */
};

/* The result of the operation that the last plan waited for (ha_plan.await). */
enum ha_outcome { HA_OUT_NONE = 0, HA_OUT_OK, HA_OUT_CONFLICT, HA_OUT_DENIED, HA_OUT_UNKNOWN };
struct ha_result {
	bool present; /* this call answers memory.awaiting */
	enum ha_outcome outcome;
	int64_t version;  /* of a written key */
	bool failsafe_ok; /* AWAIT_FAILSAFE: all members accepted */
			  /* AWAIT_PEERS: answers are in view.peers */
};

enum commit_test_result {
	COMMIT_TEST_UNKNOWN = 0, /* it failed, or a standby was too fast to tell */
	COMMIT_TEST_WAITED,	 /* a commit was seen waiting for a standby */
	COMMIT_TEST_ALONE,	 /* commits have returned although no standby had them */
};

/* The last HA_TEST_COMMIT that has a result. Its commit may still be waiting. */
struct commit_test {
	enum commit_test_result result;
	int64_t began_ms, ended_ms; /* 0 = there was none */
	bool runs;		    /* no other test can begin now */
};

struct ha_view {
	int64_t now_ms;
	int64_t wall_us; /* schedules only */
	char name[LIMIT_NAME];
	char system_id[32];   /* local data directory's, "" = unknown */
	const char *data_dir; /* for people; may be NULL */
	const struct settings *set;

	/* the store */
	enum ha_store store;
	const struct cluster *c; /* last snapshot; never NULL: empty before the first read */
	bool c_fresh;		 /* C was read at least once */
	bool store_forming;	 /* it is part of the nodes, which have just been started */

	/* my lease */
	enum ha_lock lock;
	bool namesake;	/* the leader key has my name, and a process of another node took it */
	bool key_ended; /* it is the key of an agent that could not release it at its stop (X292) */
	bool first_lease;	/* no worker before this one had reported a lease */
	bool lock_busy;		/* the leader key is being acquired, adopted or recreated */
	int64_t lease_until_ms; /* 0 = none */
	int64_t gentle_at_ms;	/* lease_until - fence_margin - ttl/6: gentle demotion at the latest
				 */
	int64_t store_failing_since_ms; /* first unanswered operation; 0 = none */

	/* local PostgreSQL */
	enum pg_proc_state proc;
	uint64_t generation; /* of the postmaster */
	int64_t proc_started_at_ms;
	bool promote_sent;	    /* to this generation */
	int64_t startup_cpu_ms;	    /* of the startup process in a promotion; 0 = not known */
	enum exit_class exit_class; /* of the last postmaster that ended */
	enum pg_role role;	    /* in-memory role: kept by worker/server */
	enum pg_state state;	    /* in-memory state word; running/starting/crashed/... */
	int64_t state_since_ms;
	const struct pg_sql *sql;
	const struct pg_files *files;
	struct pg_space space;
	int64_t temporary_bytes;       /* of the temporary files of queries in the data directory */
	struct space_need rewind_need; /* TASK_REWIND ended for lack of this; else 0 (X112) */
	struct service_facts service;
	const struct repair_facts *repair; /* NULL = nobody checks for a broken replica */
	bool can_rewind; /* pg_rewind is there, and the data allows it; learnt beforehand */
	bool recovery_settings_differ; /* wanted for the target below differ from what is
					  set */
	bool recovery_needs_restart;
	bool change_pending; /* a restart would bring other settings or another version */
	/* The installed version, if only a restart into it lets this standby stream from its
	 * upstream, which is up (X241). Otherwise 0. */
	int32_t blocking_update;
	char following[LIMIT_NAME];	      /* target the last follow() wrote; "" = none */
	bool follow_known;		      /* following is meaningful */
	bool watchdog_armed, watchdog_failed; /* failed: mode required and unusable */
	bool never_managed;	  /* by any agent, and the cluster is one of pgregent init */
	bool callbacks_called;	  /* ha cb_called */
	bool on_stop_called;	  /* the last callback, on_reload aside, was on_stop */
	int64_t control_timeline; /* of pg_control, for the checkpoint-after-promote step; 0 unknown
				   */
	bool checkpoint_running;  /* HA_CHECKPOINT */
	enum ha_rewind_state rewind_check_result; /* outcome of the last TASK_REWIND_CHECK: CHECK =
						     could not tell */
	struct history_row
		*local_history; /* <tli>.history of the local timeline, ascending; may be NULL */
	unsigned local_history_count;
	int64_t local_history_tli; /* the timeline it was read for */
	int64_t next_history_tli;  /* of a standby cluster: the timeline after that of C's leader,
				      when  its history file is here; else 0 */
	int64_t postmaster_start_us;
	bool ssn_on_its_way; /* what was ordered last of synchronous_standby_names may come into
				force at any moment */
	struct commit_test commit_test;
	int64_t silent_since_ms;  /* it answers nothing since then; 0 = it does, or that is too new
				   */
	bool hung;		  /* ... and will not by itself: X90 */
	bool orphan_job;	  /* a job of an earlier worker works on the data directory */
	enum ha_task orphan_task; /* the task that takes it over, TASK_NONE without one */
	/* The check found our timeline number begun twice: pg_rewind would see no difference (X43).
	 */
	bool rewind_twin;
	bool rewind_leader_reset; /* with rewind_twin: the leader has lost WAL of its own */
	bool rewind_restored; /* it found that a restore of the remote primary is the cause (X270)
			       */
	const char
		*rebuild_obstacle; /* why this member cannot be cloned now; NULL = it can (X271) */
	struct wal_position crash_end; /* that the last TASK_CRASH_RECOVERY found before it ran */
	struct ha_wal_check wal_check;
	struct ha_former_upstream former_upstream;
	uint64_t rewind_fork; /* where the check saw the histories part; 0 = nowhere, not known */
	bool rewind_check_again; /* TASK_REWIND ended: it does not agree with the check (X43) */
	unsigned slots_to_copy;	 /* logical slots that HA_SYNC_SLOTS found to be copied from the
				    leader */

	struct pgu_facts pg_upgrade;
	struct restore_facts restore;

	/* the background task */
	enum ha_task task;	 /* running one */
	enum ha_task task_ended; /* ended since the last call, TASK_NONE = none */
	enum ha_task_result task_result;
	bool task_promote_committed; /* TASK_PROMOTE: the promote file was made (no way back but a
					stop) */

	/* peers polled by the last AWAIT_PEERS */
	const struct ha_peer *peers;
	unsigned peer_count;

	/* The short lease of this member has just ended, so its PostgreSQL is dead; "" = none. */
	char fenced_leader[LIMIT_NAME];

	/* failsafe mode */
	char failsafe_leader[LIMIT_NAME]; /* last sender of POST /failsafe, "" = none */
	char failsafe_conn_url[LIMIT_URL];
	uint64_t failsafe_lsn;	  /* that sender's LSN, if it is later news than /status; or 0 */
	int64_t failsafe_last_ms; /* when it came */
	int64_t failsafe_ttl_ms;  /* how long the word given to it counts */

	struct other_site site;

	struct ha_request request;
};
