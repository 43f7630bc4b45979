/* The subscriptions of a primary: their state, their lag, and why one is stuck. The query of
 * activity.c lists them. A member without subscriptions does no further work. Worker process. */
#pragma once
#include "common/status/catalogue.h"
#include "worker/base/coroutine.h"
#include "worker/explain/worker_watch.h"
#include "worker/postgres/client/connection.h"

#define SUBSCRIPTIONS_MAX "100" /* further ones are not watched */

/* The oldest such worker of the subscription `s`. Parallel apply workers have a leader_pid. With an
 * OID as its argument, the function would return only one worker. */
#define SUBSCRIPTION_WORKER_SQL(which)                                                             \
	"(SELECT json_build_object('pid', pid, 'wait', wait_event,"                                \
	" 'age_ms', (date_part('epoch', clock_timestamp() - backend_start) * 1000)::bigint,"       \
	" 'blocker', CASE WHEN wait_event_type = 'Lock' AND wait_event <> 'applytransaction'"      \
	" AND clock_timestamp() - last_msg_receipt_time > '30 s'"                                  \
	" THEN (pg_blocking_pids(pid))[1] END)"                                                    \
	" FROM pg_stat_get_subscription(NULL) w JOIN pg_stat_get_activity(NULL) p USING (pid)"     \
	" WHERE subid = s.oid AND " which                                                          \
	" AND to_jsonb(w)->>'leader_pid' IS NULL ORDER BY backend_start LIMIT 1)"

/* Every kind of worker commits with the subscription's own synchronous_commit, whatever its owner
 * or its database has. Those that can lose rows come first, so that the limit never hides them. */
#define SUBSCRIPTIONS_SQL                                                                          \
	"SELECT json_agg(json_build_object('oid', s.oid::bigint, 'name', subname,"                 \
	" 'database', (SELECT datname FROM pg_database WHERE oid = subdbid),"                      \
	" 'enabled', subenabled, 'synchronous_commit', level, 'weak', weak,"                       \
	" 'free_workers', current_setting('max_logical_replication_workers')::int"                 \
	" - (SELECT count(*) FROM pg_stat_get_subscription(NULL)),"                                \
	" 'lsn', (SELECT remote_lsn FROM pg_replication_origin_status"                             \
	" WHERE external_id = 'pg_' || s.oid),"                                                    \
	" 'worker', " SUBSCRIPTION_WORKER_SQL(                                                     \
		"relid IS NULL") "))"                                                              \
				 " FROM (SELECT *, count(*) FILTER (WHERE subenabled"              \
				 " AND level IN ('off', 'local')) OVER () AS weak FROM (SELECT "   \
				 "oid, subname, subdbid,"                                          \
				 " subenabled, CASE WHEN subsynccommit ~* '^(of|f|n|0)' THEN "     \
				 "'off'"                                                           \
				 " WHEN subsynccommit ~* '^(t|y|1)' THEN 'on' ELSE "               \
				 "lower(subsynccommit COLLATE \"C\") END"                          \
				 " AS level FROM pg_subscription) l ORDER BY NOT subenabled, "     \
				 "level NOT IN ('off', 'local'),"                                  \
				 " subname, subdbid LIMIT " SUBSCRIPTIONS_MAX ") s"

struct subscription {
	int64_t oid;
	struct worker_watch apply, copy;
	int64_t tables, tables_ready;	  /* -1 = not counted yet */
	int64_t errors, errors_when_well; /* PostgreSQL's count, from version 15 on */
	bool disables_on_error;
	int64_t checked_ms, searched_ms; /* the second is of the log */
	int64_t lag_bytes, lag_ms;	 /* 0 ms = the publisher has not told it */
	char logged_error[FIELD_TEXT_BYTES], publisher_error[FIELD_TEXT_BYTES];
};

struct subscriptions {
	json_t *listed;		  /* the rows of SUBSCRIPTIONS_SQL; owned; NULL = none */
	struct subscription *all; /* in the same order; owned */
	json_t *published;	  /* for the metrics; owned; NULL = none */
	uint64_t generation;
	int64_t requested_ms; /* of the last request for the status */

	/* subscription_check.c */
	struct co co;
	struct pgc conn;
	json_t *details; /* of the one that is being checked; owned */
	int64_t oid, began_ms;
	unsigned checked;
};

struct explain;

/* subscriptions.c */
void subscriptions_take(struct explain *ex, json_t *listed); /* borrowed; NULL = none */
/* NULL: it was dropped. out_row is its row in `listed`. */
struct subscription *subscriptions_find(
	const struct subscriptions *subs, int64_t oid, const json_t **out_row);
bool subscription_fails(const struct subscription *s, const json_t *row);
/* Takes the result of SUBSCRIPTION_WORKER_SQL. */
struct worker_sample subscription_worker_sample(const json_t *worker, int64_t at_ms);
json_t *subscriptions_describe(const struct explain *ex);
void subscriptions_publish(struct explain *ex);
void detect_subscriptions(struct explain *ex);

/* subscription_check.c */
void subscription_check_begin(struct explain *ex);
