/* The room of the own PostgreSQL server: what is known of it, the one task that changes it, and
 * what is done beside that. Above worker/postgres, whose sequences it starts. Others read this
 * struct and change nothing in it; they call. Worker process. */
#pragma once
#include "common/model/pulse_state.h"
#include "common/status/reply_code.h"
#include "worker/base/base.h"
#include "worker/citus/citus.h"
#include "worker/peers/peers.h"
#include "worker/pooler/pooler.h"
#include "worker/postgres/operations/controldata_job.h"
#include "worker/base/supervisor_client.h"
#include "worker/postgres/process_state.h"
#include "worker/postgres/pgctx.h"
#include "worker/postgres/client/state_query.h"
#include "worker/store/store.h"

/* What is reported upwards. */
struct server_events {
	void (*probed)(void *arg);			  /* the fact query has ended */
	void (*task_taken)(enum ha_task task, void *arg); /* it begins: whoever asked for it ... */
	void (*restarted)(bool ok, enum reply_code code, const char *text, void *arg);
	void (*set_aside)(void *arg); /* the data directory was renamed, or could not be */
	/* The patroni.dynamic.json of a bootstrap from the repository. */
	void (*settings_restored)(const char *text, size_t len, void *arg);
};

/* The server that leads is asked whether it lives (hang.c). */
struct hang {
	struct pulse pulse;
	struct pgc conn[2];    /* one is held open, the other is for new connections */
	struct look_file stat; /* of the postmaster */
	unsigned held;
	bool held_good; /* it has answered before */
	bool spared;	/* the last question was left out */
	uint64_t generation;
	int64_t asked_ms; /* the open question; 0 = none */
	/* The postmaster is stopped: an answer on the held connection is none for those outside. */
	bool deaf;
	bool alone; /* ... and nobody else is connected */
	int64_t deaf_asked_ms;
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
	struct citus *citus; /* NULL without the section citus */
	const struct server_events *up;
	void *arg;

	struct host host;
	struct pgctx pg; /* what the sequences of worker/postgres need */
	struct probe probe;

	/* observe.c */
	struct pg_files files;
	char system_id[32];
	bool promotion_lasts; /* its task has ended before it */
	struct loop_timer promotion_timer, proof_timer;
	struct {
		uint64_t generation; /* of the postmaster that rejects connections; 0 = none */
		struct loop_timer timer;
	} recovering;
	bool pg_seen; /* somebody follows its start: a task, or we since it accepts connections */
	bool files_asked, control_runs;
	int64_t files_asked_ms;
	struct seq_control control; /* pg_controldata, where files cannot read pg_control */
	uint32_t seen_state;
	uint64_t seen_generation;
	int64_t last_proof_ms;
	uint64_t last_proof_generation;
	struct history_row *history; /* local history file; owned */
	unsigned history_count;
	bool history_asked;
	int64_t history_tli, history_asked_tli;
	bool next_history_asked;
	int64_t next_history_tli, next_history_asked_tli; /* F5: found, asked for */

	struct hang hang;

	/* wal_end.c */
	struct {
		bool runs;
		uint32_t epoch; /* of probe.wal_end, when the scan began */
	} wal_scan;

	/* disk_watch.c */
	struct disk_watch {
		struct pg_space space;
		bool asked;
		int64_t decided_room; /* that the rules have seen, or were woken for */
		struct loop_timer timer;
	} disk;
	struct slot_retention *retention; /* slot_retention.c */

	/* opening.c */
	struct opening {
		uint64_t generation; /* of the postmaster that all this is about */
		int64_t until_ms;
		struct loop_timer timer;
		bool asked;
		bool runs, writes; /* it was seen to */
	} opening;

	/* task.c */
	enum ha_task task, task_ended;
	enum ha_task_result task_result;
	int64_t task_since_ms;
	enum ha_rewind_state rewind_check_result;
	bool rewind_twin, rewind_check_again;
	uint64_t rewind_fork;
	struct space_need rewind_need;
	unsigned remote_turn; /* which of several remote hosts is asked next for a rewind */
	struct tasks *tasks;
	struct {
		enum ha_task task; /* TASK_NONE = the last operation on the data did not fail */
		char reason[480];
	} failure;

	/* task_demote.c */
	char stepped_down[CAUSE_BYTES]; /* why, if the last task was a demotion; else "" */
	struct seq_demote *demotion;

	/* task_timeline.c */
	int64_t claimed_tli;  /* X80: told to the store */
	uint32_t claim_epoch; /* the keeper's then: the same one, the key was held all the time */
	bool claim_unused;    /* the DCS accepted it, and no promote file was made since */
	int64_t tli_with_key; /* sent with the last request for the leader key */
	struct co *claim_waits;
	uint32_t claim_ticket;
	char check_told[200]; /* how the last check for divergence ended */

	struct upkeep *upkeep; /* upkeep.c */

	struct progress *progress; /* progress.c */

	struct installed *installed;		   /* installed.c */
	struct service_checks *service;		   /* service_checks.c */
	struct database_check *database_check;	   /* database_check.c */
	struct replay_conflicts *replay_conflicts; /* replay_conflicts.c */

	struct archive_check *archive_check; /* archive_check.c */
	struct repair *repair;		     /* repair.c */

	struct pgu *pg_upgrade; /* pg_upgrade.c */
	struct backup *backup;	/* backup.c */

	/* errand.c */
	bool checkpoint_running; /* the one after a promotion */
	struct pgc checkpoint;
	bool poke_due; /* it waits for the connection */

	/* watchdog_orders.c */
	bool watchdog_awaited, watchdog_wanted, watchdog_known;
	struct msg_watchdog_config watchdog_sent;

	/* slots.c, slots_logical.c */
	bool slots_again; /* the list has changed: look again */
	struct slots_work *slots;
	struct slots_logical *logical;
	struct slot_records *slot_records;   /* slot_records.c */
	struct slot_reporter *slot_reporter; /* slot_report.c */
	struct standby_slots *standby_slots; /* standby_slots_apply.c */
};

/* Everything above .host is set. */
MUST_USE enum err_code server_init(struct server *srv, struct err *err);
