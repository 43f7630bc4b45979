/* What the sequences of worker/postgres share: where PostgreSQL lives, how to reach it, its
 * in-memory role and state, the configuration that its files are made of. Owned by the worker; one
 * per process. What several sequences change is changed through the functions below; every other
 * field is written by one file, which is named. */
#pragma once
#include <jansson.h>

#include "common/model/pgstate.h"
#include "common/model/settings.h"
#include "worker/base/supervisor_client.h"
#include "worker/postgres/client/co_sql.h"
#include "worker/postgres/operations/lifecycle/wake.h"

/* Whom a standby follows. */
struct pg_target {
	enum { TARGET_NONE = 0, TARGET_MEMBER, TARGET_REMOTE } kind;
	char name[LIMIT_NAME];
	char host[LIMIT_URL]; /* may list several (remote) */
	char port[LIMIT_PORTS];
};

/* Where our own server is reached (address.c). */
struct pg_address {
	char listen[LIMIT_URL];		     /* the hosts it listens on */
	char tcp[LIMIT_URL], dir[LIMIT_URL]; /* for us: one of them, a directory of sockets */
	char port[16], url[LIMIT_URL];	     /* url: for others */
};

/* An external command whose progress is reported (worker/server/task/progress.h). */
struct long_job {
	enum long_job_kind { LONG_BASEBACKUP = 1, LONG_METHOD, LONG_REWIND, LONG_RECOVERY } kind;
	uint64_t id;		 /* for host_job_pid */
	struct pg_target source; /* of a base backup */
};

enum rules_file { RULES_HBA, RULES_IDENT, RULES_FILES };

struct rules_state {
	uint64_t hash;	   /* of the file that this worker wrote last; 0 = none */
	char refused[400]; /* why PostgreSQL does not accept the configured rules; "" = it does */
};

struct conninfo;

/* on_role_change is called when the role changes: nothing is left for the end of the start. */
enum pg_callback { CALLBACK_START = 0, CALLBACK_RESTART, CALLBACK_NONE };

struct pgctx {
	struct host *h;
	struct loop *loop;
	struct dns *names; /* for connections to a host name; borrowed */
	char name[LIMIT_NAME], scope[LIMIT_NAME];
	char data_dir[LIMIT_PATH], config_dir[LIMIT_PATH], bin_dir[LIMIT_PATH],
		database[LIMIT_NAME];
	char pgpass[LIMIT_PATH], conf_name[LIMIT_NAME]; /* "postgresql" */
	char *pass; /* passfile.c: what pgpass has for the walreceiver; owned; NULL = nothing */
	int64_t pass_kept_ms;
	/* address.c: in force, and what the next start of the server brings */
	struct pg_address address, configured;
	/* Called when the address or the major version changes: sessions need new parameters. */
	void (*on_address)(struct pgctx *p, void *arg);
	void *on_address_arg;
	/* where we connect to our own server: parts of address, as the configuration wants it */
	char local_host[LIMIT_URL], local_repl_host[LIMIT_URL], local_port[16];
	char conn_url[LIMIT_URL], proxy_url[LIMIT_URL];
	int32_t major; /* of the data directory, 0 = unknown */
	/* After a major upgrade: the version that a new replica gets, 0 = that of bin_dir; and the
	 * directory of the programs of each version, owned, NULL = all are in bin_dir. */
	int32_t cluster_major;
	json_t *programs;
	int32_t version;	  /* of the server's program, 150018; 0 = not asked yet */
	unsigned settings_serial; /* changes with the configuration */
	const json_t *pg; /* effective postgresql section; borrowed until the next configuration */
	const json_t *bootstrap; /* local bootstrap section; may be NULL */
	const json_t *standby;	 /* standby_cluster of the dynamic document; may be NULL */
	const struct settings *set;
	/* pgctx.c: in-memory state */
	enum pg_role role;
	enum pg_state state;
	int64_t state_since_ms;
	void (*on_change)(struct pgctx *p, void *arg);
	void *on_change_arg;
	/* connections of the sequences */
	struct pgc sql;	   /* local, any database work of a sequence */
	struct pgc remote; /* the leader */
	struct postmaster_wake wake;
	struct probe *probe;
	/* what was written last */
	struct pg_target target; /* of the last follow() */
	bool follow_known;
	char following[LIMIT_NAME];
	enum pg_role written_role; /* whose settings the files have; control.c */
	bool files_in_force;	   /* this worker has had the server read them; control.c */
	/* A difference of recovery settings that a reload should have ended: see
	 * pgctx_check_recovery. */
	uint64_t differs_sign, reloaded_sign;
	unsigned reload_tries;
	int64_t reloaded_ms;
	uint64_t alike_sign; /* with these there was no difference */
	int64_t alike_ms;
	uint64_t restarted_sign; /* the difference that the last restart was for; before 12 */
	json_t *recovery; /* recovery settings in force as we wrote them; owned; NULL = unknown */
	/* synchronous_standby_names as decided; used when managed. Until ssn_known it is what the
	 * file has: a new worker must not take back what the old one promised in /sync (S7). */
	bool ssn_known, ssn_managed;
	char ssn[LIMIT_SYNC_TEXT];
	/* The last time at which that setting may have been empty, and a time as of which the
	 * checkpointer is known to have read the configuration. */
	int64_t ssn_empty_ms, checkpointer_read_ms;
	bool hot_standby_feedback; /* forced on */
	/* standby_slots_apply.c: synchronized_standby_slots where it is managed. Until that file
	 * has decided, write_files.c keeps what postgresql.conf has. */
	bool standby_slots_known;
	char standby_slots[LIMIT_STANDBY_SLOTS];
	bool holds_subscriptions; /* the next start has no workers for them */
	bool restore_suspended;	  /* a standby gets no restore_command (X108) */
	/* restart pending: name -> {old_value, new_value}; owned, may be NULL */
	json_t *pending_restart;
	/* Settings that the server's program refuses: name -> {value as text, note}; NULL = not
	 * asked yet (worker/postgres/config/settings_check.h). tried_sign: which set of them it was
	 * asked about. */
	json_t *refused;
	uint64_t tried_sign;
	bool tried; /* the answer is about the settings of now */
	unsigned trial_count;
	uint64_t notes_hash; /* of what render_all had to say about the settings last */
	/* rules_files.c */
	struct rules_state rules[RULES_FILES];
	unsigned rules_trial_count;
	/* callbacks */
	bool rendering; /* a sequence writes the configuration files: one at a time */
	bool callbacks_called, bootstrapping;
	bool on_stop_called; /* callbacks.c: it was the last callback, on_reload aside */
	bool accept_due;     /* of the last start: nobody has seen it accept connections yet */
	/* recovery_conf of a custom bootstrap until the new cluster is whole; owned; NULL = none */
	json_t *custom_recovery;
	/* Bootstrapping by a command: its files, its recovery settings if it keeps them. */
	bool custom_bootstrap, keep_recovery;
	/* bootstrap.c: the store names the cluster; an earlier worker was making it. */
	bool published, recalled;
	bool found; /* worker/postgres/operations/lifecycle/previous_worker.c: what an earlier
		       worker left is known */
	uint64_t promoting_generation; /* of the postmaster whose on_role_change is due; 0 = none */
	enum pg_callback callback_pending; /* at the end of the next start */
	/* callbacks.c: those that run; on_reload has a lane of its own. */
	struct {
		uint64_t job, reload_job;
		void (*ended)(void *arg); /* told once, when none runs any more */
		void *ended_arg;
	} scripts;
	struct long_job long_job; /* the last one that was started; it may have ended */
	char sockets_told[sizeof(
		((struct co *)0)->note)]; /* worker/postgres/operations/lifecycle/socket_locks.c:
					     its last warning */
	bool promote_committed;
	/* As the HA rules knew when the task began (X255, X350). */
	bool own_wal, crash_recovered;
	/* What reset_check.c has found and not stored yet; 0 = nothing. A clone clears it. */
	uint64_t unsaved_reset_lsn;
	char last_error[480];
	/* What was told last, so that the same is not told again:
	 * worker/postgres/operations/wal/controldata_job.c, rewind.c. */
	uint32_t control_told_version;
	bool control_told_good;
	char rewind_told[2][300];
};

void pgctx_init(struct pgctx *p, struct host *h, struct loop *loop);
void pgctx_set_role(struct pgctx *p, enum pg_role role);
void pgctx_set_state(struct pgctx *p, enum pg_state state);
void pgctx_set_major(struct pgctx *p, int32_t major);
/* Whom its files make it follow; without one it is not known until the next follow(). */
void pgctx_set_target(struct pgctx *p, const struct pg_target *target);
void pgctx_set_follow_known(struct pgctx *p, bool known);
void pgctx_follow_nobody(struct pgctx *p); /* it was promoted */
/* From now on what was decided counts, not what the file has. */
/* Whether commits would wait on this standby if it were promoted now (X280). */
bool pgctx_commits_would_wait(const struct pgctx *p);
/* Call with synchronous_standby_names of each state query. */
void pgctx_observe_ssn(struct pgctx *p, const char *in_effect);
void pgctx_know_ssn(struct pgctx *p);
/* False: too long, the last one stays. */
MUST_USE bool pgctx_set_ssn(struct pgctx *p, bool managed, const char *ssn);
void pgctx_set_pending(struct pgctx *p, json_t *pending); /* takes it over; NULL = none */
void pgctx_set_bootstrapping(struct pgctx *p, bool on);
void pgctx_set_accept_due(struct pgctx *p, bool due);
void pgctx_set_callback(struct pgctx *p, enum pg_callback callback);
void pgctx_set_promote_committed(struct pgctx *p, bool committed);
void pgctx_set_own_wal(struct pgctx *p, bool own_wal, bool crash_recovered);
void pgctx_set_error(struct pgctx *p, const char *text);
/* source may be NULL. */
void pgctx_set_long_job(
	struct pgctx *p, enum long_job_kind kind, uint64_t id, const struct pg_target *source);
void pgctx_suspend_restore(struct pgctx *p, bool suspended);
void pgctx_set_cluster_major(struct pgctx *p, int32_t major);
void pgctx_set_programs(struct pgctx *p, json_t *programs);	       /* borrowed */
const char *pgctx_programs_peek(const struct pgctx *p, int32_t major); /* NULL = not found */
/* A program of PostgreSQL: bin_dir and bin_name applied. */
MUST_USE bool pgctx_program(const struct pgctx *p, const char *program, char *out, size_t len);
/* Connection parameters to our own server as superuser, statement_timeout in ms as text. */
void pgctx_params_local(const struct pgctx *p, struct pgc *conn, const char *statement_timeout);
/* The same for statements that hold passwords: the server writes nothing of them down. */
void pgctx_params_secret(const struct pgctx *p, struct pgc *conn);
/* As pgctx_params_secret, to that database; options are further " -c name=value". */
void pgctx_params_database(
	const struct pgctx *p, struct pgc *conn, const char *database, const char *options);
/* The same for replication commands, with that section's user. */
void pgctx_params_local_repl(const struct pgctx *p, struct pgc *conn);
/* As pgctx_params_local, to that database and without a statement_timeout. */
bool pgctx_params_local_in(const struct pgctx *p, struct pgc *conn, const char *database);
/* To another member as superuser (or `section`: "replication", "rewind"); hostaddr: its numeric
 * addresses, separated by commas. libpq goes on to the next when one refuses. */
bool pgctx_params_remote(const struct pgctx *p, struct pgc *conn, const char *section,
	const char *hostaddr, const char *host, const char *port);
/* postgresql.create_replica_methods, also under its older name. NULL = not set, or empty. */
const json_t *pgctx_replica_methods(const struct pgctx *p);
/* authentication.<section>.<key>, NULL = not set. */
const char *pgctx_auth(const struct pgctx *p, const char *section, const char *key);
/* All that it says of the connection: user, password, TLS and whatever else libpq knows. False: too
 * long. */
MUST_USE bool pgctx_auth_words(const struct pgctx *p, const char *section, struct conninfo *out);
/* Do the recovery settings that the target wants differ from those in force? Neither answer can be
 * given for ever by a comparison that is wrong:
 * - restart only when the server itself has marked a differing setting pending_restart. A server
 *   just started has no marks, and only another change of its files makes one;
 * - reload at most three times for the same settings in force and wanted. */
void pgctx_check_recovery(struct pgctx *p, const struct pg_sql *f, const struct pg_target *target,
	bool *out_differ, bool *out_restart);
/* A restart for the difference found last was begun (before 12: what a restart did not change is
 * not restarted for again). */
void pgctx_recovery_restarted(struct pgctx *p);
/* A reload for the difference found last was sent. */
void pgctx_recovery_reloaded(struct pgctx *p);
/* Of a list of hosts (remote) the one whose turn it is, with its port; one host stays. */
void pgctx_one_host(struct pg_target *target, unsigned turn);
/* "host" and "port" of a conn_url "postgres://h[:p]/db"; false = not understood. */
MUST_USE bool pgctx_parse_url(
	const char *url, char *host, size_t host_len, char *port, size_t port_len);
