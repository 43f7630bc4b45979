/* Sequences that change the local server: write its configuration, start, stop, restart, reload,
 * follow, promote. Each is a struct that begins with struct co; see worker/base/coroutine.h. */
#pragma once
#include "worker/postgres/operations/wal/written_end.h"
#include "common/model/evidence.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/operations/wal/controldata_job.h"
#include "worker/postgres/operations/lifecycle/previous_worker.h"
#include "worker/postgres/pgctx.h"
#include "worker/postgres/operations/write_file.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/config/rules_files.h"
#include "worker/postgres/operations/lifecycle/socket_locks.h"
#include "worker/postgres/operations/lifecycle/walsenders.h"
#include "worker/postgres/config/settings_check.h"

/* Write postgresql.conf, HBA, ident, passfile and signal files for a role and a target. Result true
 * = written; `changed` tells whether postgresql.conf, HBA or ident are different now. */
struct seq_render {
	struct co co;
	struct co writer; /* while nobody else writes */
	struct pgctx *p;
	enum pg_role role;
	struct pg_target target;
	bool keeps_upstream; /* ignore target, and leave a standby with the upstream that it has */
	bool new_program; /* PostgreSQL may have been updated: its settings are asked for again */
	bool for_start;	  /* role not primary: pg_control's floor applies */
	const struct pg_control *control;
	bool changed, is_users;
	struct render_texts texts;
	enum rules_file file;
	struct seq_rules_write rules;
	struct seq_found found;
	struct seq_put put;
	struct seq_trial trial;
	const char *signal_file;
};
void seq_render_step(struct co *co);

/* The error of a start begins so if a postmaster ran, whose own log has the cause. */
#define START_EXITED "postmaster exited"

struct seq_start {
	struct co co;
	struct pgctx *p;
	enum pg_role role;
	struct pg_target target;
	int64_t timeout_ms;	/* 0 = pg_ctl_timeout, and then "still starting" is no failure */
	int64_t lease_until_ms; /* role primary: the lease it rests on */
	bool bootstrap;		/* state "starting after custom bootstrap" */
	/* After a crash: the start fails if the WAL ends before this LSN. That check takes time, so
	 * lease_until then gives the lease anew. */
	uint64_t flushed_lsn;
	int64_t (*lease_until)(void *arg);
	void *arg;
	bool still_starting; /* result: not failed, but not accepting either */
	/* private */
	struct seq_written_end written;
	struct seq_render render;
	struct pg_files files;
	struct seq_control control;
	struct seq_sockets sockets;
	struct seq_setting libraries; /* name is NULL if the files alone decide */
	int64_t until_ms;
	uint64_t generation;
	unsigned tries;
};
void seq_start_step(struct co *co);

struct seq_stop {
	struct co co;
	struct pgctx *p;
	enum pg_stop_mode mode;
	bool checkpoint;
	int64_t checkpoint_ms; /* how long it is waited for; 0 = timeout_ms, or an hour */
	int64_t script_ms;     /* how long before_stop may run; 0 = ttl */
	int64_t timeout_ms;    /* 0 = none */
	bool no_callback;      /* within a restart, unless that is cancelled */
	bool abandonable;      /* a cancellation before the stop order leaves the server running */
	bool closes_sessions;  /* between their transactions, for up to 5 s before a fast stop */
	bool skip_archive_backlog; /* this server starts again, and archives the rest then */
	/* Called once when pg_control says "shut down" (not: in recovery) while the postmaster
	 * still runs. */
	void (*on_shutdown)(struct seq_stop *s, uint64_t checkpoint_lsn, void *arg);
	/* May be NULL. Called after the CHECKPOINT, while commits are still accepted; it makes co
	 * wait. If that wait fails, the stop is abandoned and `refused` is set. */
	void (*drain)(struct co *co, void *arg);
	void *arg;
	bool refused;
	bool shutdown_seen;
	struct pg_control shutdown; /* as it was read when shutdown_seen was set */
	bool abandoned;		    /* the caller has to set the state of the server again */
	/* private */
	bool ordered;
	struct seq_control control;
	int64_t ordered_ms; /* to stop */
	struct walsenders walsenders;
	struct seq_stop_part {
		struct co co;
		struct seq_stop *stop;
		int64_t until_ms;
	} prepare, before;
};
void seq_stop_step(struct co *co);
void sessions_close_step(struct co *co); /* sessions.c; runs in a seq_stop_part */

/* Write recovery settings for a target; reload or start or restart. */
struct seq_follow {
	struct co co;
	struct pgctx *p;
	enum pg_role role;
	struct pg_target target;
	int64_t timeout_ms;
	bool reload_only;
	/* private */
	bool change_role;
	union {
		struct seq_start start;
		struct seq_stop stop;
		struct seq_render render;
	} u;
};
void seq_follow_step(struct co *co);

/* X85: synchronous_standby_names as decided is in force. */
struct seq_names {
	struct co co;
	struct pgctx *p;
	int64_t asked_ms;
};

struct seq_promote {
	struct co co;
	struct pgctx *p;
	/* The lease at the moment of asking; 0 = lost. */
	int64_t (*lease_until)(void *arg);
	void *arg;
	int64_t wait_ms;	/* for "in production": loop_wait */
	uint64_t lsn_limit;	/* X44: not from past there; 0 = none */
	bool commits_must_wait; /* X280: from the first one on */
	int64_t taken_tli;	/* X80: highest number of a timeline that is known; 0 = none */
	/* Tells the store which number is taken now; hands the ticket back with its answer. */
	void (*claim)(struct co *co, uint32_t ticket, int64_t tli, void *arg);
	bool refused_by_script; /* pre_promote said no */
	bool unable;		/* X85: this member itself is why; another one may do better */
	/* private */
	struct seq_names names;
	int64_t signalled_ms, asked_ms;
	bool file_in_doubt; /* The request for the promote file has failed. */
	const char *missing;
	char why[200];
};
void seq_promote_step(struct co *co);

/* Rewrite configuration and reload; marks pending restarts. */
struct seq_reload {
	struct co co;
	struct pgctx *p;
	bool force; /* SIGHUP: reload even if nothing changed */
	bool no_callback;
	struct seq_render render;
	bool sleeps; /* out: after the signal, before it asks which settings need a restart */
	bool first;  /* out: this worker's first reload of a server that it has not started */
	/* private */
	int64_t signalled_ms;
	unsigned tries;
};
void seq_reload_step(struct co *co);

/* PostgreSQL accepts connections after a start: state, pending callback, copies of its
 * configuration. By the start itself, or by whoever sees it when that did not wait so long (X77).
 */
void control_accepted(struct pgctx *p);
/* One callback script: a new one ends the running one. */
void control_callback(struct pgctx *p, const char *event, enum pg_role role);
/* on_role_change of a promotion runs when control_writable reports that this postmaster has left
 * recovery, because the script sends clients to the server. */
void control_defer_promotion_callback(struct pgctx *p);
void control_writable(struct pgctx *p);
/* Calls fn once when no script runs any more. False: none does. */
bool control_callbacks_await(struct pgctx *p, void (*fn)(void *arg), void *arg);
/* Shell-split a command line into argv; false: unbalanced quotes or too long. */
MUST_USE bool control_split(struct host_cmd *cmd, const char *text);

/* ---- between the files of these sequences ---- */

/* A script of the configuration; NULL = there is none. */
const char *control_hook(const struct pgctx *p, const char *key);
void control_hook_start(struct co *co, const char *key, const char *text, int64_t timeout_ms);
/* Runs a program of PostgreSQL with --version; answered like co_job. */
void control_ask_version(struct co *co, const struct pgctx *p, const char *name);
/* op: FILES_BACKUP_CONFIGS or FILES_RESTORE_CONFIGS, for all configuration files of dir. */
void control_copy_configs(struct co *co, const char *dir, enum files_op op);
static inline bool control_gone(const struct pgctx *p)
{
	return p->h->pg.state == PG_PROC_NONE;
}
/* Adds EVIDENCE_STOPPED if the supervisor has confirmed that PostgreSQL has exited. */
void control_add_stopped(const struct pgctx *p, struct evidence *e);
