/* The module that observes and controls the local PostgreSQL, using the coroutines of
 * worker/postgres. It runs one task (a long operation, such as a start or a rewind) at a time.
 * Other modules may read struct server, but change it only through functions. Worker process. */
#pragma once
#include "common/model/pulse_state.h"
#include "common/status/reply_code.h"
#include "worker/base/base.h"
#include "worker/citus/citus.h"
#include "worker/peers/peers.h"
#include "worker/pooler/pooler.h"
#include "worker/ha/slots/slot_drop.h"
#include "worker/postgres/operations/lifecycle/upstream_identity.h"
#include "worker/postgres/operations/wal/controldata_job.h"
#include "worker/postgres/operations/wal/written_end.h"
#include "worker/base/supervisor_client.h"
#include "worker/postgres/process_state.h"
#include "worker/postgres/pgctx.h"
#include "worker/postgres/client/state_query.h"
#include "worker/store/store.h"

/* Callbacks to the modules above this one, filled in by worker/inbox.c. */
struct server_events {
	void (*probed)(void *arg);			  /* the SQL state query has finished */
	void (*task_taken)(enum ha_task task, void *arg); /* `task` is about to start */
	void (*restarted)(bool ok, enum reply_code code, const char *text, void *arg);
	void (*set_aside)(void *arg); /* the data directory was renamed, or could not be */
	/* A probe has read the data directory's marker file, and no HA cycle has used it yet. */
	void (*mark_read)(enum pg_mark mark, void *arg);
	/* Passes on the patroni.dynamic.json that a bootstrap restored from the backup
	 * repository. */
	void (*settings_restored)(const char *text, size_t len, void *arg);
	/* Sets postgresql.hold_workers in the first dynamic configuration. */
	void (*hold_workers)(void *arg);
};

/* State of the hang detection for the leader's PostgreSQL (health/hang.c). */
struct hang {
	struct pulse pulse;
	struct pgc conn[2];    /* conn[held] stays open; the other tests new connections */
	struct look_file stat; /* the postmaster's /proc/PID/stat */
	unsigned held;
	bool held_good; /* the last finished liveness query on conn[held] succeeded */
	bool spared;	/* the next liveness query was already postponed once */
	uint64_t generation;
	int64_t asked_ms; /* when the wait for a response began; 0 = not waiting */
	/* The postmaster is suspended, as by SIGSTOP. No new client can connect, so a response on
	 * an open connection does not count as a sign of life. */
	bool deaf;
	bool alone;	       /* the postmaster is suspended, and only the agent has sessions */
	int64_t deaf_asked_ms; /* since when a query on conn[held] is open while deaf; 0 = none is
				*/
	int64_t files_asked_ms, files_answered_ms;
	bool files_open;
	int64_t since_wall_us;
	struct loop_timer timer;
};

struct server {
	struct worker_base *g;
	struct store *store;
	struct peers *peers;
	struct pooler *pooler;
	struct citus *citus; /* NULL if the configuration has no section `citus` */
	const struct server_events *up;
	void *arg;

	struct host host;
	struct pgctx pg; /* context for the coroutines of worker/postgres */
	struct probe probe;

	/* reconnect.c */
	char leader_that_ran[LIMIT_NAME]; /* the leader, once its primary was seen to run */
	bool leader_is_down;

	/* observe.c */
	struct pg_files files;
	char system_id[32];
	bool promotion_lasts; /* the promote task has ended, but PostgreSQL is still in recovery */
	pid_t startup_pid;    /* the startup process during a promotion; 0 = not found */
	struct loop_timer promotion_timer, proof_timer;
	struct {
		uint64_t generation; /* of the postmaster that rejects connections; 0 = none */
		struct loop_timer timer;
	} recovering;
	/* Whether the worker knows this postmaster's role. If a task started the postmaster, the
	 * role is known from the start. */
	bool pg_seen;
	bool files_asked, control_runs;
	int64_t files_asked_ms;
	/* Runs pg_controldata if pgregent-files does not know the format version of pg_control. */
	struct seq_control control;
	uint32_t seen_state;
	uint64_t seen_generation;
	int64_t last_proof_ms;
	uint64_t last_proof_generation;
	struct history_row *history; /* rows of the local history file of history_tli; owned */
	unsigned history_count;
	bool history_asked;
	int64_t history_tli, history_asked_tli;
	bool next_history_asked;
	/* ask_next_history() looks for the history file of the timeline that follows the standby
	 * leader's timeline. next_history_asked_tli is the last timeline ID that it looked for.
	 * next_history_tli is the last timeline ID whose file it found (F5). */
	int64_t next_history_tli, next_history_asked_tli;

	struct hang hang;

	/* site.c */
	struct site_link {
		struct other_site other;
		int64_t asked_ms, rank; /* as they were last written to OWN_SITE_FILE */
		bool write_failed;
		struct loop_timer timer;
	} site;

	/* wal_end.c */
	struct {
		bool runs;
		uint32_t epoch; /* value of probe.wal_end.epoch when the scan began */
	} wal_scan;
	struct {
		bool runs;
		struct seq_written_end written;
		struct ha_wal_check result;
	} wal_check;

	/* former_upstream.c */
	struct {
		bool runs;
		struct seq_upstream_identity ask;
		struct ha_former_upstream result;
	} former_upstream;

	/* disk_watch.c */
	struct disk_watch {
		struct pg_space space;
		int64_t temporary_bytes;
		bool asked;
		/* The most bytes that were available for WAL since an HA cycle last ran or was
		 * requested. If space is scarce, a drop of one WAL segment below this value
		 * requests a new cycle. */
		int64_t decided_room;
		struct loop_timer timer;
	} disk;
	struct slot_retention *retention; /* slot_retention.c */

	/* checksums.c */
	struct checksums {
		int64_t count;		   /* 0 = there is no record */
		char database[LIMIT_NAME]; /* "" = the shared catalogs */
		uint64_t generation;	   /* of the postmaster for which the record was read */
		bool known, reads, unsaved;
	} checksums;

	/* opening.c */
	struct opening {
		uint64_t generation; /* identifies the postmaster whose startup is watched */
		int64_t until_ms;
		struct loop_timer timer;
		bool asked;
		bool runs, writes; /* PostgreSQL was seen running; it was seen out of recovery */
	} opening;

	/* task.c */
	enum ha_task task, task_ended;
	enum ha_task_result task_result;
	int64_t task_since_ms;
	enum ha_rewind_state rewind_check_result;
	struct wal_position crash_end;
	bool rewind_twin, rewind_restored, rewind_leader_reset, rewind_check_again;
	uint64_t rewind_fork;
	/* The diverged WAL that the last check found, for the event when it is discarded. */
	struct {
		uint64_t lsn;	 /* where it begins; 0 = not known */
		int64_t commits; /* 0 = there is none, or it has none; -1 = not counted */
	} diverged_wal;
	struct {
		bool reading, read, written;
	} stop_record;
	struct space_need rewind_need;
	unsigned remote_turn; /* selects which of several remote hosts a rewind tries next */
	struct tasks *tasks;
	struct {
		enum ha_task task; /* the last task, if it failed; otherwise TASK_NONE */
		char reason[480];
		char of_rewind_check[480]; /* "" unless the last task was one that failed */
	} failure;

	/* task_demote.c */
	char stepped_down[CAUSE_BYTES]; /* the cause, if the latest task is a demotion; else "" */
	struct seq_demote *demotion;

	/* task_timeline.c */
	/* Highest timeline ID that this worker has claimed in the DCS for a promotion (X80). */
	int64_t claimed_tli;
	/* The lease manager's epoch when claimed_tli was claimed. If the epoch is still the same,
	 * this member has held the leader key ever since. */
	uint32_t claim_epoch;
	bool claim_unused;    /* claimed_tli is stored in the DCS, and no promotion has used it */
	int64_t tli_with_key; /* timeline ID claimed in the last request for the leader key */
	struct co *claim_waits;
	uint32_t claim_ticket;
	char check_told[200]; /* last result of the divergence check, to detect a repetition */

	struct upkeep *upkeep; /* upkeep.c */

	struct progress *progress; /* progress.c */

	struct installed *installed;		   /* installed.c */
	struct service_checks *service;		   /* service_checks.c */
	struct database_check *database_check;	   /* database_check.c */
	struct commit_tester *commit_tester;	   /* commit_test.c */
	struct replay_conflicts *replay_conflicts; /* replay_conflicts.c */
	struct remote_primary *remote_primary;	   /* remote_primary.c */

	struct archive_check *archive_check;   /* archive_check.c */
	struct repair *repair;		       /* repair.c */
	struct receiver_check *receiver_check; /* receiver_check.c */

	char rebuild_refusal[300]; /* rebuild.c */

	struct pgu *pg_upgrade; /* pg_upgrade.c */
	struct backup *backup;	/* backup.c */

	/* errand.c */
	bool checkpoint_running; /* the CHECKPOINT that follows a promotion is running */
	struct pgc checkpoint;
	struct pgc restartpoint; /* shows that a standby's checkpointer has read its settings */
	int64_t restartpoint_asked_ms;
	struct detach { /* held_work.c */
		struct pgc conn;
		bool due;
		uint64_t asked_generation, done_generation; /* of the postmaster; 0 = none */
	} detach;
	bool poke_due; /* errand_poke_wal() found the connection busy and must be retried */

	/* watchdog_orders.c */
	bool watchdog_awaited, watchdog_wanted, watchdog_known;
	struct msg_watchdog_config watchdog_sent;

	/* slots.c, slots_logical.c */
	bool slots_again; /* run slots_sync() again after the next state query */
	/* For each kind of drop, the missing evidence that was logged last (slot_evidence.c). */
	struct {
		const char *lack;
		int64_t at_ms;
	} slot_kept[SLOT_DROP_COUNT];
	unsigned failsafe_slot_next; /* slot_positions.c */
	struct slots_work *slots;
	struct slots_logical *logical;
	struct reader_slots *reader_slots;	/* reader_slots.c */
	struct slot_placeholders *placeholders; /* slot_placeholders.c */
	struct slot_resume *resume;
	struct slot_records *slot_records;   /* slot_records.c */
	struct slot_reporter *slot_reporter; /* slot_report.c */
	struct standby_slots *standby_slots; /* standby_slots_apply.c */
};

/* The caller must first set the fields of struct server that precede `host`. */
MUST_USE enum err_code server_init(struct server *srv, struct err *err);
