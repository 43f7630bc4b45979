/* What is known of the local PostgreSQL, as plain values: from the supervisor (process), from the
 * fact query, from pgregent-files (pg_control, signal files). */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/ipc/ipc_msgs.h"
#include "common/core/limits.h"

/* Roles and states have Patroni's words; pg_role_word/pg_state_word give them. */
enum pg_role {
	PG_ROLE_UNINITIALIZED = 0,
	PG_ROLE_REPLICA,
	PG_ROLE_PRIMARY,
	PG_ROLE_STANDBY_LEADER,
	PG_ROLE_DEMOTED,
	PG_ROLE_PROMOTED,
};
enum pg_state {
	PG_STATE_INITDB = 0,
	PG_STATE_INITDB_FAILED,
	PG_STATE_CUSTOM_BOOTSTRAP,
	PG_STATE_CUSTOM_BOOTSTRAP_FAILED,
	PG_STATE_CREATING_REPLICA,
	PG_STATE_RUNNING,
	PG_STATE_STARTING,
	PG_STATE_BOOTSTRAP_STARTING,
	PG_STATE_START_FAILED,
	PG_STATE_RESTARTING,
	PG_STATE_RESTART_FAILED,
	PG_STATE_STOPPING,
	PG_STATE_STOPPED,
	PG_STATE_STOP_FAILED,
	PG_STATE_CRASHED,
	PG_STATE_COUNT,
};
const char *pg_role_word(enum pg_role role);
const char *pg_state_word(enum pg_state state);

/* DBState of pg_control.h. */
enum pg_db_state {
	PG_DB_STARTUP = 0,
	PG_DB_SHUTDOWNED,
	PG_DB_SHUTDOWNED_IN_RECOVERY,
	PG_DB_SHUTDOWNING,
	PG_DB_IN_CRASH_RECOVERY,
	PG_DB_IN_ARCHIVE_RECOVERY,
	PG_DB_IN_PRODUCTION,
};

struct wal_position {
	int64_t timeline;
	uint64_t lsn;
};

/* Why pg_control says nothing. VERSION_UNKNOWN: ask pg_controldata (a job). */
enum pg_control_fault {
	PG_CONTROL_GOOD = 0,
	PG_CONTROL_ABSENT,
	PG_CONTROL_UNREADABLE,
	PG_CONTROL_SHORT,
	PG_CONTROL_VERSION_UNKNOWN,
	PG_CONTROL_CRC,
};

struct pg_control {
	bool valid;		     /* read and its CRC is right */
	enum pg_control_fault fault; /* GOOD when valid */
	int64_t read_at_ms;
	uint64_t system_id;
	enum pg_db_state state;
	uint64_t checkpoint_lsn, checkpoint_redo, min_recovery_lsn;
	uint32_t checkpoint_tli, min_recovery_tli;
	bool wal_log_hints;
	uint32_t checksum_version;
	int32_t max_connections, max_prepared_xacts, max_locks_per_xact, max_worker_processes,
		max_wal_senders;
	uint32_t wal_segment_size;
	uint32_t control_version; /* pg_control_version: 1300, 1700, 1800 */
};

/* What was being done with the data directory when nobody was left to say how it ended. A word
 * that stays with the directory (see worker/programs/files/unfinished_mark.h), written before the
 * work begins: what was being filled must never be taken for a server. */
enum pg_mark {
	PG_MARK_NONE = 0,
	PG_MARK_REPLACING, /* removed, or restored over what was there: pg_control proves nothing */
	PG_MARK_COPYING,   /* being filled from nothing: the copy is unfinished */
	PG_MARK_BOOTSTRAP, /* initdb, custom script: not ended */
	PG_MARK_ROLES,	   /* initdb ended: roles are missing until the cluster is published (L4) */
	PG_MARK_REWIND,	   /* pg_rewind: between two states */
	PG_MARK_COUNT,
};

/* Says that the WAL may end with records that no leader wrote. pg_control shows that only until the
 * next start as a standby. pg_rewind and a new base backup remove the file (X255). */
#define OWN_WAL_FILE "pgregent.own_wal"

struct pg_files {
	bool valid;   /* files answered */
	bool own_wal; /* OWN_WAL_FILE is there */
	int64_t read_at_ms;
	bool dir_exists, dir_readable, dir_empty; /* empty: A12 */
	bool standby_signal, recovery_signal, backup_label;
	bool promote;	    /* the file that tells a standby to promote is there */
	bool recovery_conf; /* before 12 */
	enum pg_mark mark;
	/* PG_MARK_REWIND: the machine was started since, and may have lost what was not on the disk
	 */
	bool mark_from_before;
	bool dir_mode_ok; /* own user, 0700 or 0750: PostgreSQL refuses anything else */
	bool stopping;	  /* postmaster.pid says so */
	/* A reboot would lose the mark: this layout has no durable place for it. */
	bool mark_is_volatile;
	int32_t major;	  /* PG_VERSION: 15; 0 = absent */
	int32_t open_pid; /* postmaster that says in postmaster.pid that it takes connections */
	struct pg_control control;
};

struct pg_walsender {
	int32_t pid;
	char application_name[LIMIT_NAME];
	char slot[LIMIT_SLOT_NAME]; /* that it holds; "" = none */
	char client_addr[48];
	char sync_state[12];			   /* async potential sync quorum */
	uint64_t write_lsn, flush_lsn, replay_lsn; /* 0 = null */
};

struct pg_slot {
	char name[LIMIT_SLOT_NAME];
	bool logical, active, temporary, failover, synced, invalidated;
	bool foreign_encoding; /* database or plugin is not UTF-8, so no setting can name it */
	char database[LIMIT_SLOT_NAME], plugin[LIMIT_SLOT_NAME], wal_status[16];
	uint64_t restart_lsn, confirmed_flush_lsn;
	uint64_t xmin, catalog_xmin; /* 0 = null */
};

/* Bytes of synchronized_standby_slots: the slots of all members fit. */
#define LIMIT_STANDBY_SLOTS (LIMIT_MEMBERS * LIMIT_SLOT_NAME)

/* One answer of the fact query. */
struct pg_sql {
	bool valid;		 /* the last query was answered */
	int64_t asked_at_ms;	 /* just before it was sent */
	int64_t connected_at_ms; /* first query on this connection; a crash recovery ends it */
	int64_t failed_since_ms; /* 0 = answers; else first failure in a row */
	bool rejecting; /* "the database system is starting up" and the like: alive, not ready */
	bool refused;	/* it answered with another error: it runs, but not for us */
	int32_t server_version; /* 150020 */
	bool in_recovery;
	int64_t timeline;   /* primary: of the current WAL file; standby: received or replayed, 0
			       unknown */
	uint64_t flush_lsn; /* primary */
	uint64_t next_xid;  /* primary: it grows whenever a writing transaction ends */
	uint64_t replay_lsn, receive_lsn, written_lsn, latest_end_lsn; /* standby; 0 = null */
	/* A standby that has not streamed since its start gets receive_lsn from a scan of pg_wal.
	 * Until that scan has finished, the standby may have more WAL than these LSNs say. */
	bool wal_end_unknown;
	/* A standby's timeline comes from other sources than its replay LSN, and they may lag.
	 * While this is set, the standby may be on a later timeline, so the pair shows no
	 * divergence. */
	bool timeline_unconfirmed;
	bool replay_paused;
	int32_t commit_module_revision; /* that the server has loaded; 0 = none */
	bool refuses_clients; /* protect_commits: other servers may lack the end of its WAL */
	/* The settings in effect that a standby needs at least as high as its primary. */
	struct {
		int32_t max_connections, max_prepared_xacts, max_locks_per_xact,
			max_worker_processes, max_wal_senders;
	} limits;
	bool receiver_streaming;
	/* It has just started, and has got no message. So the upstream may still refuse it. */
	bool receiver_untried;
	char receiver_conninfo[LIMIT_CONNINFO];
	char receiver_slot[LIMIT_SLOT_NAME];
	bool has_restore_command;
	/* A longer value has "*" in place of its names: any standby may acknowledge a commit. */
	char synchronous_standby_names[LIMIT_SYNC_TEXT];
	uint32_t sync_names_bytes, standby_slots_bytes; /* the real lengths of the two settings */
	char synchronous_commit[16];
	char synchronized_standby_slots[LIMIT_STANDBY_SLOTS]; /* "" before 17 */
	struct pg_walsender
		*walsenders; /* streaming ones; owned by the probe, borrowed by readers */
	unsigned walsender_count;
	struct pg_slot *slots; /* sorted by name; owned by the probe */
	unsigned slot_count;
	unsigned slots_omitted; /* beyond LIMIT_SLOTS; a slot that is not listed may then exist */
	uint64_t
		slots_first_id; /* of the names that the query put first; see probe_slots_first() */
	bool slots_valid;
	int64_t start_time_us;	/* pg_postmaster_start_time() */
	int64_t replay_time_us; /* pg_last_xact_replay_timestamp(); 0 = null */
	char *recovery_json;	/* standby, 12+: rows [name, setting, context, sourcefile,
				   pending_restart]; owned by the probe */
	char *replication_json; /* walsenders as REST shows them; owned by the probe, NULL = none */
};

/* WAL position as the race counts it. */
static inline uint64_t pg_sql_position(const struct pg_sql *s)
{
	if (!s->in_recovery)
		return s->flush_lsn;
	uint64_t received = s->written_lsn > s->receive_lsn ? s->written_lsn : s->receive_lsn;
	return received > s->replay_lsn ? received : s->replay_lsn;
}

const struct pg_slot *pg_sql_slot_peek(const struct pg_sql *s, const char *name); /* NULL = none */

static inline bool pg_control_shows_crash(const struct pg_control *c)
{
	return c->valid && (c->state == PG_DB_IN_PRODUCTION || c->state == PG_DB_SHUTDOWNING ||
				   c->state == PG_DB_IN_CRASH_RECOVERY);
}

/* Whether the data is a base backup that was never started. Its pg_control may look like a crashed
 * primary's, but single-user crash recovery would write WAL that diverges from the source's. */
static inline bool pg_files_are_unstarted_copy(const struct pg_files *f)
{
	/* Before PostgreSQL 15, a crash during an exclusive backup also leaves a backup_label. */
	return f->backup_label && (f->major >= 15 || f->standby_signal);
}

static inline bool pg_files_last_ran_as_primary(const struct pg_files *f)
{
	return f->control.valid && !f->backup_label &&
	       (f->control.state == PG_DB_SHUTDOWNED || pg_control_shows_crash(&f->control));
}

/* The newest timeline that pg_control names. */
static inline uint32_t pg_control_timeline(const struct pg_control *c)
{
	return c->min_recovery_tli > c->checkpoint_tli ? c->min_recovery_tli : c->checkpoint_tli;
}

/* A receiver that is refused again and again shows as streaming for a moment each time. */
static inline bool pg_sql_gets_wal(const struct pg_sql *f)
{
	return f->receiver_streaming && !f->receiver_untried;
}
