/* What the HA rules remember between two calls of ha_step, by subject. Only worker/ha writes it;
 * the rest of the worker may read it. All zero is a fresh start. It must stay plain data without
 * pointers, because the simulator copies it. Times named _ms are on the boot-time clock. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/model/ha_timeline.h"
#include "common/model/ha_view.h"

enum ha_await {
	AWAIT_NONE = 0,
	AWAIT_DCS,
	AWAIT_PEERS,
	AWAIT_FAILSAFE,
	AWAIT_TIME,
	AWAIT_REREAD,
	AWAIT_WATCHDOG
};

/* The HA cycle in progress. A stage is the part of a cycle that follows an awaited operation. */
struct ha_cycle_memory {
	uint16_t stage;	      /* enum ha_stage of worker/ha; 0 = start of a cycle */
	uint16_t stage_count; /* stages of this cycle so far, at most LIMIT_HA_STAGES */
	enum ha_await awaiting;
	int64_t await_deadline_ms;
	int follow_why; /* enum follow_why of worker/ha: why this member is to follow */
	int act_why;	/* enum act_why of worker/ha: the leader key is new, or was held */
	int op_rule;	/* enum rule: by which a cluster operation has asked for the leader key */
	/* The state when the wait began. If it has changed, the cycle starts again. */
	struct {
		bool pg_there; /* a postmaster existed */
		uint64_t generation;
		bool lock_lost, store_failing, paused, stopped;
	} began;
	bool restart_seen, reinit_seen; /* the request was there when the rules last began */
	bool was_paused; /* the last cycle ran in pause: the end of pause is still to be handled */
};

/* The last request for the status of other members. */
struct ha_poll_memory {
	int use;		/* enum poll_use of worker/ha: the rule that takes the responses */
	bool exclude_candidate; /* the candidate named in /failover does not count */
	/* The responses are discarded if one of these has changed since the request (X52). */
	enum sync_mode sync_mode;
	bool quorum;
	int64_t sync_version, failover_version;
};

/* The cluster as last read while it had a leader: the leader race uses it after keys expire. */
struct ha_seen_memory {
	char leader[LIMIT_NAME];
	struct {
		char name[LIMIT_NAME];
		char api_url[LIMIT_URL];
		bool nofailover;
		int failover_priority;
	} members[LIMIT_MEMBERS];
	unsigned member_count;
	int64_t leader_timeline; /* in the member key of the current leader; 0 = not known */
};

/* This member's own progress in the WAL. */
struct ha_wal_memory {
	int64_t timeline;	/* last seen while in recovery; 0 = not known */
	uint64_t lsn, prev_lsn; /* the last two samples, at least loop_wait apart */
	int64_t sampled_ms;	/* when lsn was sampled */
	bool pause_logged;	/* that replay is paused by a user has been logged (F7) */
};

/* The leader race. */
struct ha_race_memory {
	int64_t backoff_ms;   /* when primary_race_backoff began; 0 = it has not */
	int64_t wait_ms;      /* since when other members get time to take the leader key (C4) */
	int64_t unfit_ms;     /* since when failed service checks delay this member (X204) */
	int64_t sync_version; /* of /sync when the key was requested; -1 = no /sync */
	/* The version of /failover that is left to other members, and since when (X57). */
	int64_t left_to_version, left_to_ms;
};

/* This member as the holder of the leader key. */
struct ha_leader_memory {
	int64_t held_ms; /* when this worker last saw that it holds the key */
	/* The key that is held now was won in a leader race, or a primary runs under it (X18). */
	bool lock_won;
	int64_t released_ms;   /* when the key was released unpromoted: no race for one ttl (D1) */
	bool released_unable;  /* this member could not serve; false = pre_promote refused */
	bool race_decided;     /* the key was requested, and no primary ran under it yet (X51) */
	int64_t unpromoted_ms; /* since when the key is held without a primary; 0 = it is not */
	bool history_first;    /* write /history before the promotion (X84) */
	int64_t history_asked_ms; /* when /history was last written before a promotion (X84) */
	/* How often this member gave up the key during an outage, and on which timeline. */
	int gave_way_count;
	int64_t gave_way_tli;
	/* The task of the cluster operation that has stopped the primary, if the key was held
	 * since. */
	enum ha_task stopped_by;
};

enum ha_outage_cause {
	OUTAGE_NONE = 0,
	OUTAGE_RECOVERY, /* PostgreSQL starts, or replays WAL before its promotion */
	OUTAGE_STOPPING,
	OUTAGE_DOWN,
	OUTAGE_UNPROMOTED,
	OUTAGE_HUNG,
	OUTAGE_NO_STANDBY, /* in strict synchronous mode */
	OUTAGE_RECONNECT,  /* after another cause; the time counts, but no rule acts on it */
};

/* The leader key is held, and PostgreSQL accepts no commits (X98). All zero while it does. */
struct ha_outage_memory {
	enum ha_outage_cause cause;
	int64_t since_ms;
	/* The time up to counted_ms: in WAL recovery, and for any other cause. */
	int64_t recovery_ms, waited_ms, counted_ms;
	int64_t shut_down_ms; /* since when only the postmaster's exit is awaited; 0 = it is not */
	int64_t polled_ms;    /* when other members were last polled for a successor */
	/* The lease has expired without a response, and for how long reads worked meanwhile (X100).
	 */
	bool unconfirmed, store_ok, rested;
	int64_t unconfirmed_ms;
	bool stop_cut; /* a fast shutdown was made immediate */
	bool gave_way; /* a demotion was ordered */
	bool warned;   /* that nobody can take over has been logged */
};

/* A leader that is stuck in a task, in a shutdown, or in a PostgreSQL that does not respond. */
struct ha_stall_memory {
	int64_t hung_asked_ms;	      /* when a hung primary last polled for a successor (X90) */
	uint64_t smart_generation;    /* the postmaster whose smart shutdown was made fast (X185) */
	int64_t needed_as_standby_ms; /* since when commits wait for its shutdown; 0 = no (X186) */
	/* Since when a manual failover waits for a task, and when its candidate was last polled. */
	int64_t busy_since_ms, busy_polled_ms;
};

enum ha_unfit_cause { UNFIT_NONE = 0, UNFIT_VOLUME, UNFIT_SESSIONS, UNFIT_ADDRESS };

/* The leader's PostgreSQL runs, and fails its service checks (X196). */
struct ha_unfit_memory {
	enum ha_unfit_cause cause;
	int64_t since_ms;
	int64_t polled_ms; /* when a successor was last looked for; 0 = not yet */
	bool warned;	   /* that nobody can take over has been logged */
};

struct ha_promote_memory {
	enum ha_task_result result; /* FALSE = pre_promote failed */
	int64_t refused_ms;	    /* when the last attempt ended without a promotion (X47) */
	int unable_count;	    /* attempts in a row that failed for a local cause (X85) */
	bool detaching;		    /* the standby leaves its upstream before the promotion (X56) */
	int64_t promoted_ms;	    /* when this member was last seen to be promoted (X97) */
	bool promotion_seen;	    /* it holds the leader key, and was still a standby */
	/* A promotion that was signalled and has not finished (G4, X95). */
	uint64_t generation; /* of its postmaster; 0 = there is none */
	int64_t since_wall_us;
	uint64_t replay_lsn; /* as last seen */
	int64_t replayed_ms; /* when replay_lsn last changed */
	/* The end of this standby's WAL as last seen under the leader key; 0 = not known. */
	uint64_t end_lsn, end_generation;
	int64_t end_tli;
	/* The members that take over once PostgreSQL is stopped. */
	char successors[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned successor_count;
	/* The promotion was stopped on its new timeline. Once PostgreSQL is a standby again, other
	 * members have until second_try_ms to catch up and take over. */
	bool second_try;
	int64_t second_try_ms;
};

/* A demotion, from its beginning until PostgreSQL is started again. */
struct ha_demote_memory {
	enum ha_demote_mode mode;   /* 0 = no demotion */
	int64_t ended_ms;	    /* 0 = the task still runs */
	char candidate[LIMIT_NAME]; /* named in /failover when the demotion began */
	int64_t release_again_ms;   /* the release of the key is not repeated before (X48) */
	bool for_failover;	    /* a manual failover was requested when the demotion began */
};

/* The key /failover. Each of its versions identifies a request. */
struct ha_failover_key_memory {
	/* The request that is being removed from the DCS, and since when (X72). */
	int64_t void_version, void_since_ms;
	int64_t void_repeated_version; /* the request whose removal got a second loop_wait */
	bool void_unheard; /* the DCS was unreachable at the last attempt to remove it */
	int64_t undone_ms; /* when a switchover was last cancelled after its stop (X6) */
};

/* A manual switchover or failover, on the leader. */
struct ha_switchover_memory {
	/* The request that waits for its candidate, and since when; 0 = none (X50, X59). */
	int64_t stream_wait_version, stream_wait_ms;
	uint64_t stream_wait_lsn; /* the primary's LSN at that time */
	bool stream_wait_logged, slot_wait_logged;
};

/* Synchronous replication. */
struct ha_sync_memory {
	char last_ssn[4096];	    /* synchronous_standby_names as PostgreSQL last reported it */
	uint64_t primary_flush_lsn; /* when that setting changed */
	/* The standbys that have caught up under that setting, and so may be named in /sync. */
	char ready[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned ready_count;
	/* The standbys that are behind the primary, and since when their LSN has not moved (X96).
	 */
	struct ha_standby_behind {
		int32_t walsender_pid;
		uint64_t lsn, flush_lsn;
		int64_t since_ms;	/* lsn is behind another standby's; 0 = it is not */
		int64_t flush_since_ms; /* flush_lsn is behind the primary's; 0 = it is not */
	} behind[LIMIT_MEMBERS];
	unsigned behind_count;
	int64_t alone_since_ms; /* /sync names standbys and none is connected; 0 = not so (X197) */
	/* The value of synchronous_standby_names that was last requested, and when. */
	uint64_t ssn_asked_hash;
	int64_t ssn_asked_ms;
	/* /sync as this member last wrote it. */
	int64_t version;
	char leader[LIMIT_NAME];
	int quorum;
	char voters[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned voter_count;
	bool written;		  /* that write succeeded, and the cluster snapshot is older */
	bool unknown;		  /* a write of /sync got no response and may still apply (X12) */
	int pass_writes;	  /* writes of /sync in this cycle */
	bool commit_level_warned; /* a synchronous_commit that waits for no standby was logged */
	bool strict_warned;	  /* the lack of a standby in strict mode has been logged */
};

/* DCS failsafe mode. */
struct ha_failsafe_memory {
	/* This worker held the leader key, or took over the saved state of a worker that did. So
	 * every write of /failsafe that may still apply is known (X74). */
	bool lock_was_held;
	/* The members that /failsafe may name once a write in flight applies (X21). */
	struct {
		char name[LIMIT_NAME];
		char api_url[LIMIT_URL];
		int64_t sent_ms;
	} sent[LIMIT_MEMBERS];
	unsigned sent_count;
	/* A round is one POST /failsafe from the primary to every other member. */
	int64_t round_ms;	 /* when the last round was sent */
	int64_t round_ttl_ms;	 /* the ttl at that time */
	int64_t active_until_ms; /* the last complete round keeps the primary up until then */
	int64_t again_ms;	 /* when a failed round is repeated; 0 = none failed (X75) */
	/* The version of /failsafe that this member asked the DCS to empty, and when (X71). */
	int64_t emptied_version, emptied_ms;
	int64_t void_version; /* of /failsafe, on which no primary can still rely (X71) */
	/* A Patroni leader with failsafe_mode off, which never empties /failsafe (X71). */
	char led_by[LIMIT_NAME];
	int64_t led_ms;	     /* since when it leads; 0 = there is no such leader */
	int64_t led_version; /* of its member key, as last seen */
	int led_writes;	     /* changes of that key since led_ms */
};

/* pg_rewind, and the check whether it is needed. */
struct ha_rewind_memory {
	enum ha_rewind_state state;
	/* The leader has the same timeline ID with a different history. Only a new base backup
	 * helps while that member leads (X43). */
	bool twin;
	bool twin_of_remote;	    /* that was found in a standby cluster */
	int64_t twin_until_ms;	    /* after that cluster's promotion; 0 = not counting */
	bool recovered_unchecked;   /* no check has followed the last single-user crash recovery */
	bool checked_before_replay; /* the last check saw only pg_control of a crashed standby */
	bool in_standby_cluster;    /* as of the last cycle as a standby */
	bool need_of_remote;	    /* REWIND_NEED was found against the remote primary */
	char source[LIMIT_NAME];    /* of the last pg_rewind; "" = not known */
	/* The last promotion in the DCS at the time when the data was last taken from the remote
	 * primary (X84). */
	struct ha_last_promotion {
		bool noted;
		int64_t timeline, claimed_timeline;
		uint64_t lsn;
	} before_remote;
	int64_t failed_ms;	     /* when pg_rewind last failed: the retry waits loop_wait */
	uint64_t checked_generation; /* a check was made after this postmaster exited */
	int64_t checked_ms;	     /* when the last check ended; 0 = the next is due at once */
	/* The leader's timeline for which a replica behind it was last checked, and when (F10). */
	int64_t behind_checked_tli, behind_checked_ms;
	/* The same for the next timeline of the remote primary of a standby cluster (F5). */
	int64_t next_checked_tli, next_checked_ms;
};

/* Disk space (X110 to X112). Room is the WAL that can still be written, in bytes. */
struct ha_space_memory {
	struct ha_space_sample {
		int64_t at_ms, room;
	} older, newer;
	int64_t fill_rate;	/* bytes a second since the older sample */
	int64_t published_room; /* for the member key; 0 = none */
	bool low;
	int64_t warned_ms;
	/* The switchovers that this member has requested since the room became low. */
	int request_count;
	int64_t requested_ms, retry_ms;
	char candidate[LIMIT_NAME];
	bool obstacle_logged;
	/* What the last attempt to rewind lacked, and when that ended. */
	struct space_need rewind_need;
	int64_t rewind_measured_ms;
	int64_t unlocked_ms; /* since when the leader key is free; 0 = a member holds it */
};

/* The bootstrap of a new cluster, and the way of a new member into an existing one. */
struct ha_bootstrap_memory {
	bool running;		    /* this member bootstraps the cluster */
	enum ha_task_result result; /* NONE = post_bootstrap is still to run; FALSE = failed */
	bool init_cancelled;	    /* /initialize was removed after a failure (L1) */
	bool publish_tried;	    /* /initialize was written and may exist in the DCS (X45) */
	bool join_aborted;	    /* the agent exits and leaves a running standby as it is */
	int64_t clone_failed_ms;    /* when a base backup last failed: the retry waits loop_wait */
};

/* Starts and stops of PostgreSQL. */
struct ha_postgres_memory {
	bool recovering; /* a start was ordered, and its outcome is still to be checked */
	int64_t crash_recovery_started_ms; /* in single-user mode; 0 = not run */
	int64_t start_timeout_ms;	   /* of a restart; 0 = primary_start_timeout */
	int64_t start_failed_ms; /* when a standby failed to start; 0 = it did not (X78) */
	/* The postmaster whose immediate stop was ordered, and when (A12, L1). */
	uint64_t stop_generation;
	int64_t stop_ordered_ms;
	enum pg_role ran_as; /* the last role of a running postmaster, for on_stop */
	int64_t fencing_ms;  /* since when fencing waits for the confirmed exit; 0 = no fencing */
};

/* Requests to restart, reinitialize or shut down. */
struct ha_request_memory {
	bool shutdown_seen;	     /* the rules have begun the shutdown */
	int64_t restart_due_wall_us; /* the scheduled restart that is being carried out (N3) */
	/* Before a restart the member shows nosync, and waits until then at most to be removed
	 * from the synchronous standbys; 0 = it does not wait. */
	int64_t nosync_until_ms;
};

/* pgregentctl stop and start. */
struct ha_stop_memory {
	/* Who led when the cluster was stopped, until it has a leader again; "" = nobody. */
	char leader[LIMIT_NAME];
	int64_t started_ms;  /* when the start of the cluster was seen; 0 = it is still stopped */
	int64_t unlocked_ms; /* since when the stopped cluster has no leader; 0 = it has one */
	bool done;	     /* PostgreSQL is down, and stays down until pgregentctl start */
	bool resume_tried; /* the former leader was started as the primary; that is done once (X203)
			    */
};

struct ha_lease_memory {
	/* When a missing /initialize or /config was last written (A6, A7); 0 = it is there. */
	int64_t init_written_ms, config_written_ms;
	int64_t store_asked_ms; /* when the unreachable DCS was last read again (X54) */
};

struct ha_follow_memory {
	/* Since when PostgreSQL does not run on the member named by replicatefrom; 0 = it runs. */
	int64_t upstream_down_ms;
	bool upstream_left; /* the leader is followed in its place (F2) */
};

struct ha_memory {
	int64_t started_ms;  /* the first decision of this worker */
	int64_t ttl_most_ms; /* the longest ttl that this worker has seen */

	/* The state of this member. One subject writes each field directly, and the others use
	 * worker/ha/base/transitions.c; make deps checks it. */
	struct ha_cycle_memory cycle;
	struct ha_seen_memory seen;
	struct ha_wal_memory wal;
	struct ha_leader_memory leader;
	struct ha_promote_memory promote;
	struct ha_demote_memory demote;
	struct ha_postgres_memory postgres;
	struct ha_rewind_memory rewind;
	struct ha_timeline timeline;

	/* Only the folder of worker/ha that is named writes each of these; make deps checks it. */
	struct ha_failover_key_memory failover_key; /* of base */
	struct ha_sync_memory sync;		    /* of sync */
	struct ha_failsafe_memory failsafe;	    /* of failsafe */
	struct ha_poll_memory poll;		    /* of eligibility */
	struct ha_switchover_memory switchover;	    /* of switchover */
	struct ha_space_memory space;		    /* of space */
	struct ha_bootstrap_memory bootstrap;	    /* of bootstrap */
	struct ha_repair repair;		    /* of repair */
	struct ha_follow_memory follow;		    /* of replica */
	struct ha_outage_memory outage;		    /* of outage */
	struct ha_stall_memory stall;		    /* of outage */
	struct ha_unfit_memory unfit;		    /* of outage */
	struct ha_race_memory race;		    /* of election */
	struct ha_request_memory request;	    /* of requests */
	struct ha_stop_memory stop;		    /* of stop */
	struct ha_lease_memory lease;		    /* of lease */
};
