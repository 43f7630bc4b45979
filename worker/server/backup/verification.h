/* Verification of the backups by a real restore: when it is due, which member runs it, and what is
 * known of the results. docs/reference/backup.md describes the behaviour. The results are stored in
 * the repository; member keys only say who is available and who has just finished. Two members that
 * start at once waste some work, and harm nothing. Worker process. */
#pragma once
#include "common/model/verification.h"
#include "worker/server/backup/backup.h"

/* A member's availability for a verification, as published in its member key. */
enum verify_offer { OFFER_NONE = 0, OFFER_AVAILABLE, OFFER_RUNNING, OFFER_RETRIES_LATER };

struct verification {
	struct server *srv;
	/* The one running job; 0 = none. A manual verification is tracked in
	 * srv->backup->verify. */
	uint64_t job;
	enum { VERIFY_JOB_STATE, VERIFY_JOB_RUN, VERIFY_JOB_CLEAN } job_kind;
	bool job_cancelled;
	uint64_t cancelled_manual; /* the job of the last manual verification that was cancelled */
	int64_t began_ms;
	bool seen_section;
	int64_t clean_at_ms; /* when to remove a leftover scratch copy; 0 = there is none */
	int64_t calm_at_ms;  /* earliest start of the next automatic verification */
	int64_t retry_at_ms, retry_pause_ms;
	enum verify_offer offer;
	/* The verification results in the repository, as read by pgregent-backup verify-state. They
	 * are read again when last_backup_s, settings_serial or system_id changes. */
	struct {
		json_t *doc; /* owned; NULL = not known */
		bool current, failed;
		int64_t next_ms, pause_ms, last_backup_s;
		unsigned settings_serial;
		char system_id[32];
	} record;
	/* A cache of the field "verification" of every member key. It is rebuilt when a member key
	 * changes. */
	struct {
		uint64_t versions, ended;
		enum verify_offer offers[LIMIT_MEMBERS];
	} keys;
	/* The last run on this member that was not cancelled. */
	struct {
		enum { RUN_GOOD = 0, RUN_FAILED, RUN_IMPOSSIBLE, RUN_POSTPONED } verdict;
		int64_t ended_wall_ms, ended_ms, took_ms;
		char error[BACKUP_TEXT_BYTES];
	} last;
};

/* How far a user's command that is in progress restricts verification on this member. */
enum verify_demand {
	DEMAND_NONE = 0,
	DEMAND_QUIET,  /* no automatic verification */
	DEMAND_NO_JOB, /* no automatic job at all: an agent upgrade waits for all jobs to end */
};

struct verification *verification_new(struct server *srv); /* NULL = no memory */
/* Starts and cancels verification jobs. Called after each iteration of the event loop. */
void verification_follow(struct server *srv, enum verify_demand demand);
/* Starts a manual verification (pgregentctl backup verify), or returns the running one. */
const struct backup_run *verification_start(struct server *srv);
/* Cancels a running automatic verification, and delays the next one by ttl. */
void verification_give_way(struct server *srv);

/* verification_state.c */
void verification_read_keys(struct verification *v);
bool verification_is_my_turn(const struct verification *v);
bool verification_is_due(const struct verification *v);
/* If a verification is overdue, returns the time since the last successful verification. If no
 * verification has ever succeeded, the time counts from the oldest backup. Returns 0 if no
 * verification is overdue. */
int64_t verification_overdue_ms(const struct verification *v);
int64_t verification_recorded(const struct verification *v, const char *key);
void verification_describe_in_key(const struct server *srv, json_t *out);
void verification_describe_metrics(const struct server *srv, json_t *out);
json_t *verification_report(const struct server *srv); /* null if nothing is known */
