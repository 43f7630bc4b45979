/* The state that the HA rules keep between two calls of ha_step(). Only worker/ha writes it; the
 * rest of the worker may read it. Its initial value is all zero. It must have no pointers, because
 * the simulator copies it. Times named _ms are on the boot-time clock. A "task" is a long-running
 * operation, such as a start or pg_rewind. */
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

/* The HA cycle in progress. A cycle may wait, for example for the DCS, and then resumes at
 * `stage`. */
struct ha_cycle_memory {
	uint16_t stage;	      /* enum ha_stage of worker/ha; 0 = start of a cycle */
	uint16_t stage_count; /* stages of this cycle so far, at most LIMIT_HA_STAGES */
	enum ha_await awaiting;
	int64_t await_deadline_ms;
	int follow_why; /* enum follow_why: why this member follows instead of leading */
	int act_why;	/* enum act_why: whether the leader key was just taken or already held */
	/* When a restore or a major upgrade requests the leader key, this is the enum rule to log
	 * if the request fails. */
	int op_rule;
	/* The state when the cycle began to wait. If it differs afterwards, the cycle restarts. */
	struct {
		bool pg_there; /* a postmaster existed */
		uint64_t generation;
		bool lock_lost, store_failing, paused, stopped;
	} began;
	/* Whether each of these requests was already pending when this cycle began. */
	bool restart_seen, reinit_seen;
	int64_t slots_to_copy_since_ms; /* since when it waits for its turn to copy them; 0 = it
					   does not */
	bool was_paused; /* maintenance mode was on, and its end has not been handled yet */
};

/* The last request for the status of other members. */
struct ha_poll_memory {
	int use;		/* enum poll_use: which rule evaluates the responses */
	bool exclude_candidate; /* the candidate in /failover is not considered as a successor */
	/* The responses are discarded if a value below has changed since the request (X52). */
	enum sync_mode sync_mode;
	bool quorum;
	int64_t sync_version, failover_version;
};

/* The leader and the members, as last read while the cluster had a leader. The leader race uses
 * this copy after their keys in the DCS have expired. */
struct ha_seen_memory {
	char leader[LIMIT_NAME];
	/* In maintenance mode its server is not fenced, and can outlive its key. */
	enum { LEADER_FENCE_UNKNOWN = 0, LEADER_FENCED, LEADER_UNFENCED } leader_fence;
	struct {
		char name[LIMIT_NAME];
		char api_url[LIMIT_URL];
		bool nofailover;
		int failover_priority;
	} members[LIMIT_MEMBERS];
	unsigned member_count;
	bool leader_cannot_reach_me; /* its member key said so (X204) */
	int64_t leader_timeline;     /* in the member key of the current leader; 0 = not known */
	/* The latest /sync, for a leader race after the DCS has lost that key or was restored. */
	struct {
		char leader[LIMIT_NAME]; /* "" = none was read in synchronous mode */
		char voters[LIMIT_SYNC_NAMES][LIMIT_NAME];
		unsigned voter_count;
		int quorum;
		int64_t version;      /* of the key as last read; 0 = it did not exist */
		int64_t went_back_ms; /* since when the DCS has an earlier /sync; 0 = it has not */
	} sync;
	int64_t recorded_timeline; /* this member's latest one that the DCS has known (X360) */
	struct forgotten forgotten;
};

/* This member's own progress in the WAL. */
struct ha_wal_memory {
	int64_t timeline;	/* last timeline seen as a standby; 0 = not known */
	uint64_t lsn, prev_lsn; /* the last two samples, at least loop_wait apart */
	int64_t sampled_ms;	/* when lsn was sampled */
	bool pause_logged;	/* the message that a user has paused WAL replay was logged (F7) */
};

/* The leader race. */
struct ha_race_memory {
	int64_t backoff_ms; /* when primary_race_backoff began; 0 = it has not */
	int64_t wait_ms;    /* since when this member has waited for another one to win (C4) */
	/* Since when this member has delayed its own attempt because its service checks fail
	 * (X204). */
	int64_t unfit_ms;
	int64_t leaving_ms;   /* the same, because it is leaving the cluster (X231) */
	int64_t pod_ms;	      /* the same, because another pod has a higher number (X330) */
	int64_t wal_check_ms; /* when the check of its unreplayed WAL was ordered (X352) */
	bool wal_damaged;     /* that check keeps it from leading */
	int64_t sync_version; /* version of /sync when the leader key was requested, or -1 */
	/* During a manual switchover or failover: the version of /failover, and since when this
	 * member has waited for another member to take the leader key (X57). */
	int64_t left_to_version, left_to_ms;
};

/* This member as the holder of the leader key. */
struct ha_leader_memory {
	int64_t held_ms; /* when this worker last saw that it holds the key */
	/* This member won its leader key in a leader race, or ran a primary while holding it
	 * (X18). */
	bool lock_won;
	int64_t lease_until_ms; /* of the last lease that the DCS has confirmed; 0 = it has ended */
	/* A lease has ended since then, and the other members were not polled yet (X361). */
	bool lapsed;
	int64_t lapse_polled_ms; /* when the first of those polls began; 0 = none has */
	/* When this member gave up the leader key. It skips leader races for one ttl after that
	 * (D1). */
	int64_t released_ms;
	/* Why the leader key was released: true = this member could not serve, false = its
	 * pre_promote script failed. */
	bool released_unable;
	/* This member requested the leader key in a leader race, and is not a primary yet (X51). */
	bool race_decided;
	/* Since when this member has held the leader key without running a primary; 0 = it does
	 * not. */
	int64_t unpromoted_ms;
	bool history_first;	  /* write /history before the promotion (X84) */
	int64_t history_asked_ms; /* when /history was last written before a promotion (X84) */
	/* How often this member stepped down during an outage, and the highest timeline on which it
	 * did. Each step-down doubles the outage timeouts. */
	int gave_way_count;
	int64_t gave_way_tli;
	/* A restore or a major upgrade that stops the primary stores its task type here. Only that
	 * operation restarts the primary. The field is reset when the leader key is lost. */
	enum ha_task stopped_by;
};

enum ha_outage_cause {
	OUTAGE_NONE = 0,
	/* PostgreSQL is starting or in crash recovery, or its promotion waits for WAL replay. */
	OUTAGE_RECOVERY,
	OUTAGE_STOPPING,
	OUTAGE_DOWN,
	OUTAGE_UNPROMOTED,
	OUTAGE_HUNG,
	OUTAGE_NO_STANDBY, /* commits wait for a standby in strict synchronous mode */
	/* The synchronous standbys have not reconnected yet. This only prolongs an outage that had
	 * another cause, and does not itself make the leader step down. */
	OUTAGE_RECONNECT,
};

/* During an outage, this member holds the leader key but commits are impossible. All fields are
 * zero while there is no outage (X98). */
struct ha_outage_memory {
	enum ha_outage_cause cause;
	int64_t since_ms;
	/* The outage's duration so far: recovery_ms in WAL recovery, and waited_ms for other
	 * causes. counted_ms is when these sums were last updated. */
	int64_t recovery_ms, waited_ms, counted_ms;
	int64_t shut_down_ms; /* when a stopping PostgreSQL's shutdown checkpoint was seen, or 0 */
	int64_t polled_ms;    /* when other members were last polled for a successor */
	/* `unconfirmed` means that the lease has expired because the DCS confirmed no renewal.
	 * `store_ok` means that the DCS is readable. unconfirmed_ms is the total time for which
	 * both were true. `rested` is set once the warning "no longer renewing the leader key" was
	 * logged (X100). */
	bool unconfirmed, store_ok, rested;
	int64_t unconfirmed_ms;
	bool stop_cut; /* a fast shutdown was made immediate */
	bool gave_way; /* a demotion was ordered */
	bool warned;   /* the warning that no member can take over was logged */
};

/* A leader that is stuck in a task, in a shutdown, or in a PostgreSQL that does not respond. */
struct ha_stall_memory {
	int64_t hung_asked_ms; /* when a hung primary last polled for a successor (X90) */
	/* The postmaster whose smart shutdown the agent has changed to a fast one (X185). */
	uint64_t smart_generation;
	/* Since when the new leader has needed this former leader as its only synchronous standby,
	 * while PostgreSQL here is still shutting down; 0 = it does not (X186). */
	int64_t needed_as_standby_ms;
	/* Since when a running task, such as a restart, has blocked a manual failover, and when the
	 * failover's candidate was last polled. */
	int64_t busy_since_ms, busy_polled_ms;
};

enum ha_unfit_cause { UNFIT_NONE = 0, UNFIT_VOLUME, UNFIT_SESSIONS, UNFIT_ADDRESS, UNFIT_VIP };

/* The leader's PostgreSQL runs, and fails its service checks (X196). */
struct ha_unfit_memory {
	enum ha_unfit_cause cause;
	int64_t since_ms;
	int64_t successor_ms; /* since when a successor has passed its checks; 0 = none has */
	int64_t polled_ms;    /* when a successor was last looked for; 0 = not yet */
	bool warned;	      /* the warning that no member can take over was logged */
};

struct ha_promote_memory {
	enum ha_task_result result; /* FALSE = pre_promote failed */
	int64_t refused_ms;	    /* when a promotion task last ended without promoting (X47) */
	int unable_count;	    /* promotions in a row that failed for a local cause (X85) */
	bool detaching;	     /* the standby is stopping replication before it promotes (X56) */
	int64_t promoted_ms; /* when this member's last promotion finished (X97) */
	/* This member holds the leader key, and its PostgreSQL was still in recovery when it was
	 * last queried. */
	bool promotion_seen;
	/* The next five fields track a promotion that was signalled and has not finished (G4,
	 * X95). */
	uint64_t generation; /* the postmaster being promoted; 0 = none */
	int64_t since_wall_us;
	uint64_t replay_lsn;
	int64_t startup_cpu_ms;
	int64_t replayed_ms; /* when replay_lsn or startup_cpu_ms last changed */
	/* The end of this standby's WAL, as last seen while it held the leader key; 0 = not
	 * known. */
	uint64_t end_lsn, end_generation;
	int64_t end_tli;
	uint64_t reach_lsn; /* that the new timeline must reach for the standbys (X351); 0 = none */
	/* The members that can take over once a stalled promotion has been stopped (X95). */
	char successors[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned successor_count;
	/* PostgreSQL was stopped because its promotion stalled, possibly after the timeline switch.
	 * Once PostgreSQL is a standby again, the next promotion waits until second_try_ms, so that
	 * other members can catch up and take over. */
	bool second_try;
	int64_t second_try_ms;
};

/* A demotion, from its beginning until PostgreSQL is started again. */
struct ha_demote_memory {
	enum ha_demote_mode mode;   /* 0 = no demotion */
	int64_t ended_ms;	    /* when the demotion task ended; 0 = it still runs */
	char candidate[LIMIT_NAME]; /* named in /failover when the demotion began */
	int64_t release_again_ms; /* earliest time to repeat the release of the leader key (X48) */
	bool for_failover;	  /* a manual failover was requested when the demotion began */
};

/* The DCS key /failover. Its version identifies a manual switchover or failover request. */
struct ha_failover_key_memory {
	/* The version of /failover that this member is deleting, and since when (X72). */
	int64_t void_version, void_since_ms;
	/* The leader waits up to loop_wait for the deletion of /failover. A failed deletion
	 * restarts the wait, but only once per version. This version has had its restart. */
	int64_t void_repeated_version;
	bool void_unheard; /* deleting /failover failed, or the DCS was unreachable */
	int64_t undone_ms; /* when a switchover was last cancelled after PostgreSQL stopped (X6) */
};

/* A manual switchover or failover, on the leader. */
struct ha_switchover_memory {
	/* The leader waits until the candidate is ready. These are the version of /failover and the
	 * time when the wait began; 0 = no wait (X50, X59). */
	int64_t stream_wait_version, stream_wait_ms;
	uint64_t stream_wait_lsn; /* the primary's LSN when the wait began */
	bool stream_wait_logged, slot_wait_logged;
	int64_t leaving_requested_ms; /* when this leader last requested one for X232; 0 = never */
};

/* What test commits have shown of this primary (X280, X281). */
struct ha_commit_wait {
	/* Earlier tests do not count: they were of another server, or of an empty setting. */
	int64_t since_ms;
	uint64_t generation;
	int64_t connected_at_ms;
	bool proven;		    /* the last test with a result has waited for a standby */
	bool setting_read;	    /* the checkpointer is known to have read the setting */
	int64_t alone_since_ms;	    /* since when tests return without a standby; 0 = they do not */
	bool reported;		    /* that was logged, and is a condition */
	bool spoiled;		    /* /sync may still name standbys from before such a test */
	int64_t asked_ms, taken_ms; /* when a test was last ordered; when the last result came */
	bool is_open;		    /* the last test had to give a result, and has not */
	uint64_t sign, next_xid;    /* the standbys at the last test; the transactions after it */
	uint64_t alone_lsn;	    /* the flush LSN at alone_since_ms */
	int wal_switches;
	int64_t restarted_ms;
};

/* Synchronous replication. */
struct ha_sync_memory {
	struct ha_commit_wait wait;
	bool deleting; /* the snapshot does not show the requested deletion of /sync yet */
	char last_ssn[LIMIT_SYNC_TEXT]; /* synchronous_standby_names as PostgreSQL last reported it
					 */
	uint64_t primary_flush_lsn;	/* flush LSN when synchronous_standby_names last changed */
	/* The synchronous standbys that have reached primary_flush_lsn, so /sync may list them. */
	char ready[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned ready_count;
	/* The progress of each standby, to detect one that is behind and does not advance (X96). */
	struct ha_standby_behind {
		int32_t walsender_pid;
		uint64_t lsn, flush_lsn;
		int64_t since_ms;	/* since when lsn is stuck behind another standby, or 0 */
		int64_t flush_since_ms; /* since when flush_lsn is stuck behind the primary, or 0 */
	} behind[LIMIT_MEMBERS];
	unsigned behind_count;
	/* Since when no standby has been connected although /sync lists some; otherwise 0
	 * (X197). */
	int64_t alone_since_ms;
	/* Hash of the synchronous_standby_names that the rules last asked to set, and when. */
	uint64_t ssn_asked_hash;
	int64_t ssn_asked_ms;
	/* /sync as this member last wrote it. */
	int64_t version;
	char leader[LIMIT_NAME];
	int quorum;
	char voters[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned voter_count;
	bool written;	 /* the write of /sync succeeded, but is not in the snapshot yet */
	bool unknown;	 /* a write of /sync got no response and may still apply (X12) */
	int pass_writes; /* writes of /sync in this cycle */
	/* The warning that synchronous_commit is off or local was logged. */
	bool commit_level_warned;
	bool strict_warned; /* the lack of a standby in strict mode has been logged */
};

/* DCS failsafe mode. */
struct ha_failsafe_memory {
	/* This worker has held the leader key, or has loaded the saved state of a worker that held
	 * it. It therefore knows every write of /failsafe that the DCS may still apply (X74). */
	bool lock_was_held;
	/* The members in recent writes of /failsafe. The DCS may still apply an unanswered write,
	 * so the primary polls these members too (X21). */
	struct {
		char name[LIMIT_NAME];
		char api_url[LIMIT_URL];
		int64_t sent_ms;
	} sent[LIMIT_MEMBERS];
	unsigned sent_count;
	/* A round is one POST /failsafe from the primary to every other member. */
	int64_t round_ms;	 /* when the last round was sent */
	int64_t round_ttl_ms;	 /* the setting ttl when the last round was sent */
	int64_t active_until_ms; /* until when the last successful round lets the primary run */
	int64_t again_ms;	 /* when a failed round is repeated; 0 = none failed (X75) */
	/* The version of /failsafe that this member asked the DCS to empty, and when (X71). */
	int64_t emptied_version, emptied_ms;
	/* This version of /failsafe is ignored, because it can no longer keep a primary running in
	 * failsafe mode (X71). */
	int64_t void_version;
	/* The leader, if it runs Patroni with failsafe_mode off. Patroni never empties /failsafe,
	 * so that key is ignored once this leader has been active for long enough (X71). */
	char led_by[LIMIT_NAME];
	int64_t led_ms;	     /* since when led_by has led; 0 = no such leader */
	int64_t led_version; /* last seen version of led_by's member key */
	int led_writes;	     /* changes of that member key since led_ms */
	/* Whether this worker has seen /status without a shutdown checkpoint, and whose shutdown
	 * checkpoint it has seen there since; "" = none (X13). */
	bool saw_primary_run;
	char shut_down[LIMIT_NAME];
};

/* pg_rewind, and the divergence check that decides whether it is needed. */
struct ha_rewind_memory {
	enum ha_rewind_state state;
	/* The leader has the same timeline ID with a different history. Only a new base backup
	 * helps while that member leads (X43). */
	bool twin;
	bool twin_of_remote; /* `twin` was set while this was a standby cluster */
	/* If a standby cluster stays without a leader after its promotion, `twin` is cleared at
	 * this time; 0 = never. */
	int64_t twin_until_ms;
	/* The leader that this member is to stream from, once it is known not to diverge (X282). */
	struct ha_upstream_hold {
		char leader[LIMIT_NAME];
		int64_t timeline; /* 0 = the leader is not a primary yet */
		int64_t since_ms; /* since when both are so, and PostgreSQL runs here */
		bool check_began, passed;
		bool checked_early; /* the check began before the standby knew its last LSN */
	} hold;
	bool recovered_unchecked; /* no divergence check ran since single-user crash recovery */
	/* The last divergence check read a crashed standby's pg_control before WAL replay. The
	 * check is repeated after PostgreSQL has started, unless the standby streams. */
	bool checked_before_replay;
	/* Whether the cluster was last seen as a standby cluster. A replica uses this to detect the
	 * cluster's promotion. */
	bool in_standby_cluster;
	bool leader_reset; /* with twin: the local WAL may have commits that the leader has lost */
	bool remote_restored;	 /* the last check found a restore of the remote primary (X270) */
	bool need_of_remote;	 /* REWIND_NEED was set while this was a standby cluster */
	char source[LIMIT_NAME]; /* source server of the last pg_rewind; "" = not known */
	/* When a member of a standby cluster takes data from the remote primary, it notes here the
	 * latest promotion that the DCS records. Until the DCS records a different promotion,
	 * /history is older than this member's data (X84). */
	struct ha_last_promotion {
		bool noted;
		int64_t timeline, claimed_timeline;
		uint64_t lsn;
	} before_remote;
	int64_t failed_ms; /* when pg_rewind last failed: the retry waits loop_wait */
	/* The generation of PostgreSQL at the last divergence check that ran while PostgreSQL was
	 * down. */
	uint64_t checked_generation;
	int64_t checked_ms; /* when the last divergence check ended; 0 = one is due now */
	/* A replica on an older timeline than the leader checks for divergence once per loop_wait.
	 * These are the leader's timeline and the time of the last such check (F10). */
	int64_t behind_checked_tli, behind_checked_ms;
	/* In a standby cluster, a new timeline of the remote primary triggers a divergence check.
	 * These are that timeline and the time of the last such check (F5). */
	int64_t next_checked_tli, next_checked_ms;
};

/* Disk space. `room` is the number of bytes of WAL that can still be written (X110 to X112). */
struct ha_space_memory {
	struct ha_space_sample {
		int64_t at_ms, room;
	} older, newer;
	int64_t fill_rate;	/* bytes of WAL space used per second since the older sample */
	int64_t published_room; /* free WAL space as published in the member key; 0 = none */
	bool low;
	bool promotion_tried; /* and PostgreSQL has not responded as a primary since */
	int64_t warned_ms;
	/* The switchovers that this member has requested since WAL space became low. */
	int request_count;
	int64_t requested_ms, retry_ms;
	char candidate[LIMIT_NAME];
	bool obstacle_logged;
	/* The disk space that the last pg_rewind attempt needed, and when that attempt ended. */
	struct space_need rewind_need;
	int64_t rewind_measured_ms;
	int64_t unlocked_ms; /* since when the leader key is free; 0 = a member holds it */
};

/* The bootstrap of a new cluster, or the joining of an existing one. */
struct ha_bootstrap_memory {
	bool running;		    /* this member bootstraps the cluster */
	enum ha_task_result result; /* NONE = post_bootstrap is still to run; FALSE = failed */
	bool init_cancelled;	    /* /initialize was removed after a failure (L1) */
	bool publish_tried;	    /* a write of /initialize was sent and may have applied (X45) */
	/* The agent started beside a running standby, but the DCS had no leader and no valid
	 * /initialize. The agent exits, and leaves the standby running (A15). */
	bool join_aborted;
	int64_t clone_failed_ms; /* when a base backup last failed: the retry waits loop_wait */
	/* Since when the DCS has had no cluster, and since when all pods have reported (X370). */
	int64_t new_dcs_ms, all_pods_ms;
	int64_t upstream_asked_ms; /* when HA_ASK_UPSTREAM was last ordered (X380) */
};

/* Starts and stops of PostgreSQL. */
struct ha_postgres_memory {
	bool recovering; /* a start was ordered, and its outcome is still to be checked */
	int64_t crash_recovery_started_ms; /* when single-user crash recovery began, or 0 */
	int64_t start_timeout_ms; /* timeout of a requested restart; 0 = primary_start_timeout */
	int64_t start_failed_ms;  /* when a standby failed to start; 0 = it did not (X78) */
	/* The postmaster whose immediate stop was ordered, and when (A12, L1). */
	uint64_t stop_generation;
	int64_t stop_ordered_ms;
	enum pg_role ran_as; /* the role in which PostgreSQL last ran, for the on_stop callback */
	int64_t fencing_ms;  /* since when fencing has waited for PostgreSQL to exit, or 0 */
};

/* Requests to restart, reinitialize or shut down. */
struct ha_request_memory {
	bool shutdown_seen;	     /* the HA rules have begun to shut the agent down */
	int64_t restart_due_wall_us; /* time of the scheduled restart that is in progress (N3) */
	/* Before a restart, a standby publishes the tag nosync and waits to be removed from /sync.
	 * This is the deadline of that wait; 0 = it is not waiting. */
	int64_t nosync_until_ms;
	/* A restart with pending changes (X242): when it became due, when the DCS was last read for
	 * it, and until when it waits for another member. 0 = there is no such restart or wait. */
	int64_t guarded_since_ms, snapshot_ms, waits_until_ms;
	int32_t restarted_for_version;	 /* the last installed version that X241 has acted on */
	int64_t restarted_for_memory_ms; /* when it last acted on lost shared memory; 0 = never */
};

/* pgregentctl stop and start. */
struct ha_stop_memory {
	/* The leader at the time of pgregentctl stop, kept until a member leads again; "" =
	 * none. */
	char leader[LIMIT_NAME];
	int64_t started_ms;  /* when the start of the cluster was seen; 0 = it is still stopped */
	int64_t unlocked_ms; /* since when the stopped cluster has no leader; 0 = it has one */
	bool done;	     /* PostgreSQL is down, and stays down until pgregentctl start */
	/* After pgregentctl start, the former leader has made its one attempt to start directly as
	 * the primary (X203). */
	bool resume_tried;
};

struct ha_lease_memory {
	/* When this member last tried to recreate /initialize or /config; 0 = the key exists (A6,
	 * A7). */
	int64_t init_written_ms, config_written_ms;
	int64_t store_asked_ms; /* when a read of the unreachable DCS was last retried (X54) */
};

struct ha_follow_memory {
	/* Since when PostgreSQL does not run on the member named by replicatefrom; 0 = it runs. */
	int64_t upstream_down_ms;
	/* This replica follows the leader, because the member in replicatefrom is down (F2). */
	bool upstream_left;
};

/* WAL that this member has written without the leader key (X255). */
struct ha_stray_memory {
	uint64_t standby_generation; /* the last postmaster that was a standby without the key */
	struct stray_timeline seen;
	bool own_wal;	       /* it ran outside of recovery; a start writes OWN_WAL_FILE */
	bool older_data;       /* own_wal is due to a crash recovery after lost WAL (X350) */
	bool own_wal_refuted;  /* OWN_WAL_FILE is there, and is to be removed */
	uint64_t streamed_lsn; /* the replay LSN at which it began to stream with own_wal */
	bool blocks_race;      /* its LSN may keep the leader race from having a winner */
	struct wal_position crash_end; /* of the WAL before its crash recovery; LSN 0 = none ran */
	bool crash_end_is_new;	       /* it has not been compared with /status yet */
	bool crash_recovered;	       /* that recovery wrote the last records of its WAL */
	int64_t awaited_ms;   /* since when it has waited for a standby to compare it with */
	int64_t kept_down_ms; /* since when a standby with more WAL has delayed its start */
};

/* Whether the second site must be asked before this member begins to write (X260). */
struct ha_site_memory {
	int64_t served_ms;   /* when this site last had a primary, without a break since; 0 = not */
	int64_t asked_ms;    /* when the open or last request was made; 0 = none counts */
	int64_t answered_ms; /* when its result came, or the wait ended; 0 = it is open */
};

struct ha_memory {
	int64_t started_ms;  /* time of this worker's first HA cycle */
	int64_t ttl_most_ms; /* the longest ttl that this worker has seen */

	/* State that several folders of worker/ha share. Only one folder writes each field
	 * directly; the others call worker/ha/base/transitions.c. `make deps` checks this. */
	struct ha_cycle_memory cycle;
	struct ha_seen_memory seen;
	struct ha_wal_memory wal;
	struct ha_leader_memory leader;
	struct ha_promote_memory promote;
	struct ha_demote_memory demote;
	struct ha_postgres_memory postgres;
	struct ha_rewind_memory rewind;
	struct ha_timeline timeline;

	/* A field marked "of NAME" is written only in worker/ha/NAME. `make deps` checks this. */
	struct ha_failover_key_memory failover_key; /* of base */
	struct ha_site_memory site;		    /* of base */
	struct ha_sync_memory sync;		    /* of sync */
	struct ha_failsafe_memory failsafe;	    /* of failsafe */
	struct ha_poll_memory poll;		    /* of eligibility */
	struct ha_stray_memory stray;		    /* of eligibility */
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
