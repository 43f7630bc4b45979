/* Verification of the backups by a real restore: when it is due, which member runs it, and what is
 * known of the results. docs/backup.md describes the behaviour. The results are stored in the
 * repository; member keys only say who is available and who has just finished. Two members that
 * start at once waste some work, and harm nothing. Worker process. */
#pragma once
#include "worker/server/backup/backup.h"

/* What a member offers in its member key. */
enum verify_offer { OFFER_NONE = 0, OFFER_AVAILABLE, OFFER_RUNNING, OFFER_RETRIES_LATER };

struct verification {
	struct server *srv;
	/* Apart from the run of a user (backup.verify), there is one job at a time. */
	uint64_t job;
	enum { VERIFY_JOB_STATE, VERIFY_JOB_RUN, VERIFY_JOB_CLEAN } job_kind;
	bool job_cancelled;
	int64_t began_ms;
	bool seen_section;
	int64_t clean_at_ms; /* a copy may be left; 0 = none is */
	int64_t calm_at_ms;  /* no automatic run begins before */
	int64_t retry_at_ms, retry_pause_ms;
	enum verify_offer offer;
	/* The response of the step verify-state, and what it was read for. */
	struct {
		json_t *doc; /* owned; NULL = not known */
		bool current, failed;
		int64_t next_ms, pause_ms, last_backup_s;
		unsigned settings_serial;
		char system_id[32];
	} record;
	/* The member keys, parsed when one has changed. */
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

/* What the operator's commands need of this member at present. */
enum verify_demand {
	DEMAND_NONE = 0,
	DEMAND_QUIET,  /* no automatic verification */
	DEMAND_NO_JOB, /* the supervisor is about to be replaced, and waits for all jobs */
};

struct verification *verification_new(struct server *srv); /* NULL = no memory */
/* After each iteration of the event loop. */
void verification_follow(struct server *srv, enum verify_demand demand);
/* For pgregentctl backup verify. Returns the run, which may be an earlier one. */
const struct backup_run *verification_start(struct server *srv);
void verification_give_way(struct server *srv); /* an automatic run is cancelled, and waits */

/* verification_state.c */
void verification_read_keys(struct verification *v);
bool verification_is_my_turn(const struct verification *v);
bool verification_is_due(const struct verification *v);
/* For how long no restore has succeeded; 0 unless that is longer than allowed. */
int64_t verification_overdue_ms(const struct verification *v);
int64_t verification_recorded(const struct verification *v, const char *key);
void verification_describe_in_key(const struct server *srv, json_t *out);
void verification_describe_metrics(const struct server *srv, json_t *out);
json_t *verification_report(const struct server *srv); /* null if nothing is known */
