/* What this member tells people: its conditions, the events that it observes, and its part of the
 * status document. It reads the other modules and changes none of their state, and no HA decision
 * depends on it. Worker process. */
#pragma once
#include "common/status/catalogue.h"
#include "worker/config/config.h"
#include "worker/explain/conditions.h"
#include "worker/explain/subscriptions.h"
#include "worker/fast_failover/fast_failover.h"
#include "worker/notify/notify.h"
#include "worker/peers/etcd_nodes.h"
#include "worker/peers/forecaster.h"
#include "worker/peers/reports.h"
#include "worker/requests/requests.h"
#include "worker/server/health/vip_check.h"
#include "worker/vip/vip.h"

#define EXPLAIN_WAITERS 4 /* pgregent-api has one request of each kind under way */

/* The state in which the last events were derived (changes.c). */
struct last_seen {
	uint64_t snapshot_serial; /* 0 = no snapshot yet */
	char leader[LIMIT_NAME];  /* the last one there was */
	bool unlocked;
	json_t *members; /* an object with their names as keys; owned */
	json_t *config;	 /* owned */
	int64_t history_timeline, failover_version;
	char sync_standbys[FIELD_TEXT_BYTES];
	int64_t pg_upgrade_id;
	enum pgu_phase pg_upgrade_phase;
	int64_t restore_id;
	enum restore_phase restore_phase;
	enum pg_role role;
	uint64_t exited_generation;
	/* The postmaster whose postmaster.pid was read, and the one that has lost that file. */
	uint64_t lock_file_generation, lock_file_lost_generation;
	bool supervisor_known, shutdown;
	int64_t fences, restarts[4];
};

/* Why this member did not take the free leader key (changes.c). */
struct race_notes {
	bool open;  /* there is no leader, or the outcome is not recorded yet */
	bool ended; /* another member has won */
	char reason[FIELD_TEXT_BYTES];
};

/* A sample of PostgreSQL's statistics that no HA decision needs (vitals.c). */
struct vitals {
	bool has_commit_module; /* PostgreSQL could load it */
	json_t *sample;		/* owned; NULL = none of the running postmaster */
	json_t *activity;	/* the same for the query of activity.c */
	int64_t sampled_ms, activity_ms, asked_ms;
	int64_t checkpointer_pid, crashed_ms, crashes; /* of backends, in close succession */
	uint64_t checkpointer_generation;
	struct rollbacks {
		json_t *few_ms; /* {database: when few of all its transactions were rollbacks};
				   owned */
		/* {database: [commits, rollbacks]} at counted_ms */
		json_t *counters;	   /* owned */
		char database[LIMIT_NAME]; /* it has unusually many; "" = none */
		int64_t counted_ms, count, transactions, span_ms;
	} rollbacks;
	struct commit_rate {
		int64_t began_ms, count;	  /* of the span in progress; began_ms 0 = none */
		int64_t last_count, last_span_ms; /* of the span before it; last_span_ms 0 = none */
	} commits;
	struct {
		char database[LIMIT_NAME]; /* INSERT statements add no rows to it; "" = none */
		char role[LIMIT_NAME];
		int64_t span_ms;
	} inserts;
	struct {
		char role[LIMIT_NAME]; /* it has opened no session with its new password; "" = none
					*/
		int64_t changed_ms, login_ms;
	} password;
	uint64_t generation;
	unsigned settings_serial;
	int64_t settings_changed_ms;
	bool runs, error_logged;
	bool failed;	    /* the last sample ended with an error of PostgreSQL, or a timeout */
	bool archiver_idle; /* it archived nothing between the last two samples */
	bool watched;	    /* a condition depends on the sample, so each cycle takes a new one */
};

/* Whether this node would come back after a reboot (start_check.c). */
struct start_check {
	json_t *result; /* as check_start.h describes it; owned; NULL = no run has ended yet */
	json_t *next;	/* the same of the run in progress */
	char file_error[FIELD_TEXT_BYTES]; /* of the agent's configuration; "" = none */
	bool passed;
	bool outdated; /* a file has changed since that result */
	bool due;      /* this run goes on even if no file has changed */
	unsigned settings_serial;
	uint64_t settings_hash;
	int64_t began_ms, ended_ms, retry_ms;
	struct co co;
	struct pgc conn;
};

/* The standing assessment of the cluster (verdict.c). */
struct verdict {
	json_t *summary; /* {"level", "writes", "failover"} for the metrics; owned; NULL = none yet
			  */
	bool due;
	int64_t made_ms;
	uint64_t snapshot_serial;
	struct loop_timer timer;
};

/* detect_postgres.c: the last search for another server on PostgreSQL's port. */
struct port_search {
	bool taken;
	char where[LIMIT_URL];
	int64_t looked_ms;
	uint64_t generation;
};

struct explain {
	struct worker_base *g;
	const struct store *store;
	struct server *server;
	const struct config *config;
	struct requests *requests;
	struct etcd_nodes *etcd_nodes;
	struct forecaster *forecaster;
	const struct vip *vip;
	struct vip_check *vip_check;
	struct port_search port;
	const struct fast_failover *fast_failover;
	struct notify *notify;
	const struct ha_view *view;	/* of the last decision */
	const char *shutdown_waits_for; /* a transaction; "" = none */

	struct conditions conditions;
	struct last_seen seen;
	struct race_notes race;
	struct vitals vitals;
	struct start_check start_check;
	struct subscriptions subscriptions;
	struct verdict verdict;
	char notes[FIELD_TEXT_BYTES];	   /* of the HA cycle in progress */
	char last_notes[FIELD_TEXT_BYTES]; /* of the last complete one */
	char rule[16];			   /* that ended it */
	int64_t namesake_since_ms; /* another process has the leader key in this member's name; 0 =
				      no */

	/* report.c */
	struct {
		uint64_t id; /* 0 = free */
		enum api_kind kind;
	} waiters[EXPLAIN_WAITERS];
	struct loop_timer report_timer;
	int64_t report_until_ms;
	struct peer_reports peer_reports;

	/* saved.c */
	enum saved_state {
		SAVED_UNREAD,
		SAVED_READING,
		SAVED_READING_COPY,
		SAVED_IDLE,
		SAVED_WRITING
	} saved;
	int64_t site_contact_before_s; /* the other site's last report before our promotion */
	bool rebooted;		       /* since the events were saved that this worker has read */
	bool save_failed;
	struct loop_timer save_timer;
};

/* explain.c */
void explain_start(struct explain *ex);
void explain_decided(struct explain *ex, const struct ha_plan *plan); /* after each decision */
void explain_update(struct explain *ex); /* derives events and conditions from the present state */
void explain_checked(void *explain);	 /* a service check has ended */

/* Checks the installed version of PostgreSQL, unless the last check is younger than this. */
void explain_check_installed(struct explain *ex, int64_t max_age_ms);

/* changes.c */
void changes_record(struct explain *ex);
void changes_decided(struct explain *ex, const struct ha_plan *plan);

/* detect_*.c: each calls condition_holds for what is the case now. */
void detect_site_order(struct explain *ex);
void detect_cluster(struct explain *ex);
#define CLOCK_SKEW_MAX "30 s"
void detect_clock(struct explain *ex);
void detect_postgres(struct explain *ex);
void detect_resources(struct explain *ex);
void detect_limits(struct explain *ex);
void detect_config(struct explain *ex);
void detect_service(struct explain *ex);
void detect_etcd_nodes(struct explain *ex);
void detect_citus(struct explain *ex);
void detect_pooler(struct explain *ex);
void detect_vip(struct explain *ex);
void detect_fast_failover(struct explain *ex);
bool detect_pg_upgrade(struct explain *ex); /* true: it is why PostgreSQL does not serve */
void pg_upgrade_changes(struct explain *ex, const struct cluster *c, bool first);
bool detect_restore(struct explain *ex); /* the same */
void restore_changes(struct explain *ex, const struct cluster *c, bool first);
void detect_site_follows(struct explain *ex);
bool detect_remote_replaced(struct explain *ex); /* true: it is why this standby gets no WAL */
json_t *site_replication_describe(const struct explain *ex);
void detect_held_work(struct explain *ex, const json_t *work);
json_t *held_work_describe(const struct explain *ex);
void detect_backup(struct explain *ex);
void detect_verification(struct explain *ex);
/* The state of a PostgreSQL from which the agent has no facts. */
const char *state_without_facts(const struct explain *ex);
/* The last decision without its rule, and what that rule advises. */
void decision_fields(const struct explain *ex, const char *decision,
	char text[static FIELD_TEXT_BYTES], struct fields *out);

/* vitals.c */
void vitals_follow(struct explain *ex); /* takes a sample if one is due */
void vitals_report_failure(const struct explain *ex, json_t *service_checks);
void vitals_ask(struct explain *ex);
bool explain_delays_replay(const struct server *srv); /* by recovery_min_apply_delay */
void detect_vitals(struct explain *ex);

/* start_check.c */
void start_check_follow(struct explain *ex);  /* after each HA cycle */
void start_check_refresh(struct explain *ex); /* on a request for the status */
json_t *start_check_describe(const struct explain *ex);
void detect_start_fault(struct explain *ex);

/* activity.c */
extern const char activity_query[];
void activity_take(struct explain *ex, json_t *sample); /* takes the reference; NULL = none */
void detect_activity(struct explain *ex);

/* load.c */
void load_count_commits(struct explain *ex, const json_t *before, const json_t *now);
json_t *load_describe(const struct explain *ex);

/* report.c. False: the request is of another kind. */
bool report_request(struct explain *ex, const struct ipc_msg *m);
void report_facts_arrived(struct explain *ex);
json_t *report_standing_status(const struct explain *ex); /* from the facts at hand */

/* verdict.c. Returns a new status document when an assessment was due, else NULL. */
json_t *verdict_follow(struct explain *ex);

/* saved.c: the journal and the conditions outlast this process in the runtime directory. */
void saved_load(struct explain *ex); /* when pgregent-files is connected */
void saved_follow(struct explain *ex);
