/* The section `backup` on this member: PostgreSQL's settings for it, the stanza, the schedule, and
 * this member's part of a restore. All work is done by jobs of the program pgregent-backup, so none
 * of it can delay the HA cycle. Worker process. */
#pragma once
#include "common/config/backup.h"
#include "common/model/cron.h"
#include "common/model/restore.h"
#include "worker/postgres/operations/control.h"
#include "worker/server/step_program.h"

#define BACKUP_TEXT_BYTES 480
#define BACKUP_SCRIPT_JOB "wal-g backup-push"

/* A backup or a verification: one of each runs at a time. */
struct backup_run {
	struct backup *b;
	uint64_t job;	/* 0 = none runs */
	int64_t id;	/* wall clock of its start in milliseconds */
	json_t *result; /* of that one, once it has ended; owned */
	int64_t began_ms;
	char error[BACKUP_TEXT_BYTES]; /* of the last one that has ended */
};

struct backup {
	struct server *srv;
	struct backup_settings set;
	/* backup_config.c */
	json_t *bootstrap;  /* the section with our method; owned; NULL = as in the file */
	const char *rival;  /* a dynamic setting that keeps archiving from us; NULL = none */
	bool clones;	    /* the repository is the first replica method */
	bool files_written; /* in the runtime directory */
	bool fetch_paused;
	const char *retention_doubt; /* the mistake that suspends expiry; "" = none; borrowed */
	/* backup.c: what the repository had when it was last read */
	struct {
		uint64_t job;
		bool as_primary, known;
		int64_t timeline, began_ms, next_ms, pause_ms;
		uint64_t generation;
		unsigned settings_serial;
		int64_t leader_last_s; /* in the leader's member key before the reading began */
		int64_t last_s, last_start_s;
		bool lacks_backup; /* of the leader */
		char error[BACKUP_TEXT_BYTES], rival[BACKUP_TEXT_BYTES];
		char lost[BACKUP_TEXT_BYTES];	 /* what it lacks of the remembered repository */
		char label[RESTORE_LABEL_BYTES]; /* of the newest backup of any version */
		char damaged[BACKUP_TEXT_BYTES]; /* files of the last backup */
	} seen;
	struct backup_run backup, verify;
	int64_t retry_ms, retry_pause_ms; /* of the schedule, after a failure */
	uint64_t cancelled_job;
	json_t *taken; /* the result of the backup while its expiry runs; owned */
	char expiry_error[BACKUP_TEXT_BYTES];
	struct verification *verification; /* verification.h */
	/* backup_repository.c */
	struct {
		int64_t replaced_version; /* of /repository, whose content the user has given up */
		int64_t next_ms;	  /* of a write */
		char label_in_files[RESTORE_LABEL_BYTES];
	} key;
	/* backup_script.c */
	struct {
		bool on;
		struct cron schedule;
		int64_t minute, due_s, max_age_s; /* the last two are computed once a minute */
		int64_t timeline;		  /* of the last backup that was started */
	} script;
	/* restore.c */
	struct restore_work *restore;
};

static inline bool backup_configured(const struct server *srv)
{
	return srv->backup != NULL && srv->backup->set.own.options != NULL;
}

static inline bool backup_scripted(const struct server *srv)
{
	return srv->backup != NULL && srv->backup->script.on;
}

/* backup_script.c */
void backup_script_configure(struct server *srv);
bool backup_script_due(struct backup *b);
uint64_t backup_script_job(struct server *srv, const char *step, host_fn fn, void *arg);

/* backup_repository.c */
void backup_repository_describe(const struct server *srv, json_t *request); /* adds to it */
void backup_repository_follow(struct server *srv);
void backup_repository_replaced(struct server *srv); /* by the user's command */
/* Why the agent's archive_command has failed. Adds nothing if another one is in effect. */
void backup_push_error(const struct server *srv, struct buf *out);

/* backup_config.c */
/* Reads the section, and adds what it needs to the effective section postgresql. */
void backup_configure(struct server *srv, json_t *postgresql);
const json_t *backup_bootstrap_peek(const struct server *srv); /* the section bootstrap */
void backup_write_files(struct server *srv);
/* False: a new replica takes a base backup without trying the repository. */
bool backup_prepare_clone(struct server *srv);
void backup_pause_fetch(struct server *srv, bool pause);
/* restore and options may be NULL. */
void backup_command(struct server *srv, const char *step, const struct restore *restore,
	const json_t *options, struct host_cmd *out);
int64_t backup_job_timeout_ms(const struct server *srv);
/* A job beside the HA cycle. */
uint64_t backup_job(struct server *srv, const char *step, const struct restore *restore,
	const json_t *options, host_fn fn, void *arg);
/* grace_ms: for the job to end after it is cancelled. */
uint64_t backup_job_with_grace(struct server *srv, const char *step, const struct restore *restore,
	const json_t *options, uint32_t grace_ms, host_fn fn, void *arg);
/* As step_response, without secrets. */
json_t *backup_response(
	const struct server *srv, const char *output, size_t len, const char *errors);

/* backup.c */
struct backup *backup_new(struct server *srv); /* NULL = no memory */
bool backup_is_primary(const struct server *srv);
void backup_follow(struct server *srv); /* after each iteration of the event loop */
/* type NULL: as the schedule would choose. Returns the run, which may be an earlier one. */
const struct backup_run *backup_start(struct server *srv, const char *type);
void backup_run_begin(struct backup_run *run, uint64_t job);
void backup_suspend_expiry(struct server *srv, const char *why); /* "" = resume; borrowed */
void backup_read_soon(struct server *srv); /* there is reason to doubt the last reading */
void backup_describe(const struct server *srv, bool for_key, json_t *out);

/* cluster_ops/restore.c */
struct restore_work *restore_work_new(struct server *srv);
const struct restore_facts *restore_facts_peek(struct server *srv); /* before each decision */
void restore_snapshot(struct server *srv);			    /* there is a new one */
void restore_look_again(struct server *srv);			    /* the files have changed */
int64_t restore_clone_begins(struct server *srv);		    /* the mark for it; 0 = none */
void restore_set_phase(struct server *srv, const struct ha_action *a);
void restore_run_beside(struct server *srv, enum restore_step step);
const json_t *restore_result_peek(const struct server *srv); /* of the preparation; may be NULL */
const char *restore_kept_peek(const struct server *srv);     /* where old data is; NULL = none */
/* Compare-and-swap on r->version. */
void restore_write(struct server *srv, const struct restore *r, dcs_done_fn fn, void *arg);
struct co *restore_task_prepare(struct server *srv, enum restore_step step);
