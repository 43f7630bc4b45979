/* A new cluster and a new replica, pg_rewind: sequences. Worker process. */
#pragma once
#include "worker/postgres/operations/wal/written_end.h"
#include "worker/postgres/operations/clone/citus_bootstrap.h"
#include "worker/postgres/operations/rewind/divergence_check.h"
#include "worker/postgres/operations/wal/archive.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/operations/lifecycle/previous_worker.h"
#include "worker/postgres/operations/lifecycle/renewal.h"
#include "worker/postgres/operations/rewind/rewind_space.h"

/* initdb, first configuration, then start as primary under the lease that `lease` obtains. */
struct seq_bootstrap {
	struct co co;
	struct pgctx *p;
	/* Ask for the leader key; wakes co with the result (co_wake). */
	void (*acquire)(struct co *co, uint32_t ticket, void *arg);
	int64_t (*lease_until)(void *arg);
	void (*settings_restored)(const char *text, size_t len, void *arg);
	void *arg;
	bool resume;	/* initdb ended in an earlier life: go on with the leader key */
	bool set_aside; /* what an earlier life left in the data directory is renamed first */
	/* private */
	int64_t acquire_until_ms;
	bool made; /* by initdb */
	struct seq_start start;
	char pwfile[LIMIT_PATH];
	unsigned file;
	struct buf rules;
	struct seq_put put;
};
void seq_bootstrap_step(struct co *co);

/* A cluster that a command made becomes ours. */
struct seq_own {
	struct co co;
	struct pgctx *p;
	int64_t (*lease_until)(void *arg);
	int64_t (*overdue_lease_until)(void *arg);
	void *arg;
	bool hidden; /* it was started with hot_standby off, or with its workers held */
	unsigned file;
	union {
		struct seq_found found;
		struct seq_reload reload;
		struct seq_stop stop;
		struct seq_renewal renewal;
		struct seq_start start;
	} u;
};

/* Detaches the subscriptions of a copy, and keeps its workers held if it may have any. */
struct seq_hold_copy {
	struct co co;
	struct pgctx *p;
	void (*hold_workers)(void *arg);
	void *arg;
};
void seq_hold_copy_step(struct co *co);

/* Roles, scripts, grants after the first start. */
struct seq_post_bootstrap {
	struct co co;
	struct pgctx *p;
	int64_t (*lease_until)(void *arg);
	int64_t (*overdue_lease_until)(void *arg); /* See struct seq_renewal. */
	void (*hold_workers)(void *arg);
	void *arg;
	/* private */
	struct seq_hold_copy hold;
	unsigned user;
	bool custom;
	struct seq_citus_bootstrap citus;
	struct seq_own own;
};
void seq_post_bootstrap_step(struct co *co);
/* The server that runs may be one that an earlier worker was making: then its files are written as
 * that worker did. */
void bootstrap_recall(struct pgctx *p, const struct pg_files *files);
/* The store names the cluster, or does not: a mark beside the data directory counts no more. */
void bootstrap_published(struct pgctx *p, bool published);

/* The gate for FILES_RENAME_FAILED. `why` says how the bootstrap has ended. */
MUST_USE bool bootstrap_may_set_aside(const struct pgctx *p, const char *why, struct err *err);

/* Remember what is being done with the data directory (enum pg_mark): durable when it is answered.
 */
void mark_data_dir(struct co *co, enum pg_mark mark);
/* The same before data is changed or removed. It fails if the directory has other data than the one
 * that was examined. dir_token is that of FILES_PROBE, or FILES_DIR_DISPOSABLE. */
void mark_examined_dir(struct co *co, enum pg_mark mark, int64_t dir_token);
/* Writes the files of the data directory to disk on all their volumes. A marker may call them
 * complete only afterwards, because a script, or a program with --no-sync, has not done so. */
void sync_data_files(struct co *co, const struct pgctx *p);

/* Before pg_basebackup, when the data directory is empty (clone_places.c). */
struct seq_places {
	struct co co;
	struct pgctx *p;
	struct pg_target source;
	char system_id[32];	  /* of the cluster, "" = not known */
	char wal_dir[LIMIT_PATH]; /* that it had; the configured one takes its place. "" = none */
	bool wal_given;		  /* result: the configuration names this very directory */
	struct buf mappings;	  /* result: options for pg_basebackup, each with its zero */
	/* private */
	bool known;
	/* "PG_15_202209061", then locations here; and the same with those of the source. Each with
	 * its zero. */
	struct buf places, origins;
	const char *taken;
};
void seq_places_step(struct co *co);
void seq_places_done(struct seq_places *s);

/* The replica method and the bootstrap method that the section backup adds. */
#define REPOSITORY_METHOD "pgregent_repository"

struct seq_clone {
	struct co co;
	struct pgctx *p;
	char system_id[32];	 /* of the cluster, "" = not known */
	struct pg_target source; /* TARGET_NONE: methods that need no leader */
	struct pg_target follow; /* whom to stream from afterwards */
	bool from_leader;	 /* pg_basebackup only */
	bool stop_first;	 /* reinit */
	int64_t restore_id;	 /* for RESTORE_MARK_FILE; 0 = the cluster was never restored */
	enum pg_role role;
	enum pg_mark mark; /* of the directory while it is filled */
	int64_t dir_token; /* for mark_examined_dir() */
	/* True if the source has left the cluster, so that a retry is pointless. May be NULL. */
	bool (*source_left)(const struct pg_target *source, void *arg);
	/* True while /sync names this member and the leader has an address. May be NULL. */
	bool (*named_in_sync)(struct pg_target *out_leader, void *arg);
	void *arg;
	/* private */
	int64_t sync_until_ms;
	int64_t filled_token; /* of the directory that pg_basebackup fills; 0 = none */
	size_t method;
	int attempt;
	bool use_basebackup, keep_data;
	int32_t major; /* of pg_basebackup; 0 = not known */
	struct seq_stop stop;
	struct seq_start start;
	struct seq_places places;
	char wal_dir[LIMIT_PATH]; /* where the link pg_wal led */
	char connstring[LIMIT_CONNINFO];
};
void seq_clone_step(struct co *co);

/* pg_rewind itself, until it ends for another reason than a segment that restore_command brings.
 * The caller clears the struct. */
struct seq_rewind_run {
	struct co co;
	struct pgctx *p;
	struct pg_target leader;
	bool adopted; /* it runs already, begun by an earlier worker */
	bool ran;     /* result: it exited by itself, and the archive responded if it was asked */
	bool touched; /* ... it may have changed the data directory */
	bool unneeded, same_timeline; /* what it says of a run that had nothing to do */
	/* Result: the source is to blame, not this data directory. */
	bool source_lost, source_refused, lacks_privilege;
	bool out_of_space; /* result: a local volume was full */
	/* private */
	struct seq_setting setting;
	bool good;
	char restore[LIMIT_CONNINFO], missing[25], fetched_name[25], failure[480];
	unsigned fetched;
};
void seq_rewind_run_step(struct co *co);

/* Single-user crash recovery of a former primary. */
struct seq_crash {
	struct co co;
	struct pgctx *p;
	uint32_t led_timeline; /* the latest that this member is known to have led */
	/* Also for a standby, whose directory is good only for pg_rewind afterwards. The caller has
	 * the evidence for pg_rewind, has archived what waited, and has marked the directory (X42).
	 */
	bool for_rewind;
	struct seq_written_end written; /* result: its end, unless for_rewind */
	/* private */
	struct seq_archive archive;
	struct seq_control control;
	struct co status;
	struct buf names;
	size_t at;
	unsigned file;
};
void seq_crash_step(struct co *co);

#define REWIND_CAUSE_BYTES 230

/* The caller clears the struct, and sets the first group of fields. */
struct seq_rewind {
	struct co co;
	struct pgctx *p;
	struct pg_target leader;
	bool leader_checkpointed; /* its member key has no checkpoint_after_promote */
	bool remove_failed;	  /* the settings allow the removal of the data directory */
	bool failed_before;	  /* failed_by_itself of an earlier attempt */
	/* Of the first attempt that failed; this one sets it if it is empty. */
	char first_failure[REWIND_CAUSE_BYTES];
	struct seq_rewind_space space;
	/* with a false result */
	bool failed_by_itself;	 /* pg_rewind reported an error, and nothing else is to blame */
	bool gave_up;		 /* otherwise a later attempt may succeed */
	bool check_again;	 /* the check (6.3) of the HA rules is outdated or wrong (X76) */
	struct space_need lacks; /* this much disk space is needed first (X112) */
	/* private */
	struct co part;
	struct seq_stop stop;
	struct seq_divergence_check check;
	struct evidence evidence;
	struct seq_archive archive;
	struct seq_crash crash;
	struct seq_rewind_run run;
	unsigned pass;
	bool marked, recovered, rewound;
	char failure[480];
};
void seq_rewind_step(struct co *co);
