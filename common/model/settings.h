/* The settings that decisions rest on: plain values, already checked and adjusted. Made by
 * common/config/dynamic from the dynamic document and the local tree. Worker, files, api and
 * pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"
#include "common/model/cluster.h"
#include "common/model/rebuild_order.h"

struct pg_slot;

enum sync_mode { SYNC_OFF = 0, SYNC_PRIORITY, SYNC_QUORUM };
enum watchdog_mode { WATCHDOG_OFF = 0, WATCHDOG_AUTOMATIC, WATCHDOG_REQUIRED };

struct permanent_slot {
	char name[LIMIT_SLOT_NAME];
	bool logical;
	char database[LIMIT_SLOT_NAME], plugin[LIMIT_SLOT_NAME];
	char cluster_type[12]; /* "", "primary", "standby" */
};
struct ignore_slot {
	char name[LIMIT_SLOT_NAME], type[12], database[LIMIT_SLOT_NAME], plugin[LIMIT_SLOT_NAME];
};

struct settings {
	bool from_dcs;	    /* not from bootstrap.dcs or patroni.dynamic.json */
	bool managed;	    /* raft.managed: the cluster is one of pgregent init */
	bool of_chart;	    /* kubernetes.chart: it is one of the Helm chart */
	bool in_kubernetes; /* it has the section kubernetes, so the members are pods */
	/* kubernetes.chart.replicas: the number of pods; 0 = the chart is not used */
	int64_t chart_replicas;
	int64_t ttl_ms, loop_wait_ms, retry_timeout_ms;
	int64_t maximum_lag_on_failover; /* bytes */
	int64_t maximum_lag_on_syncnode; /* bytes; <= 0 off */
	int64_t minimum_timeline;	 /* the lowest ID that a promotion may give its timeline */
	int max_timelines_history;	 /* 0 = all */
	bool check_timeline;
	int64_t primary_start_timeout_ms; /* 0 = fail over at once */
	int64_t primary_stop_timeout_ms;  /* 0 = off; only while sync is on */
	int64_t primary_race_backoff_ms;
	int64_t primary_hang_timeout_ms;   /* 0 = a hung primary is left alone */
	int64_t primary_outage_timeout_ms; /* 0 = the leader key is kept without commits */
	int64_t service_check_interval_ms; /* 0 = no service checks */
	int64_t last_leader_timeout_ms;	   /* X81; 0 = off */
	int64_t stopped_leader_timeout_ms; /* the same after a planned stop (X290) */
	enum sync_mode
		sync_mode; /* as configured; a standby cluster ignores it (settings_sync_mode) */
	bool sync_strict;
	int sync_node_count; /* >= 1 */
	bool failsafe_mode;
	int64_t fast_failover_ms; /* the short lease; 0 = none */
	bool fast_failover_observes;
	/* With auto, settings_take_tuning() sets fast_failover_ms, `patient` and loop_wait_ms. */
	bool fast_failover_auto, patient;
	bool dcs_needs_each_voter;	 /* it is the embedded etcd, with fewer than three voters */
	int64_t configured_loop_wait_ms; /* 0 = loop_wait_ms is that */
	bool protect_commits;		 /* PostgreSQL loads the server module */
	bool pause, pause_enforce;
	/* pgregentctl stop was run for the whole cluster, and for this member by its name. */
	bool stopped_cluster, stopped_member;
	char stopped_leader[LIMIT_NAME]; /* who led when the cluster was stopped; "" = nobody */
	int64_t member_slots_ttl_ms;
	int64_t slot_wal_budget_bytes;	  /* X114; 0 = off */
	bool switchover_on_low_wal_space; /* X111 */
	bool use_slots;
	bool keep_logical_slots; /* also those that the configuration does not name */
	bool keep_slots; /* a setting of slots is invalid, so no slot is dropped for being unknown
			  */
	bool manage_standby_slots; /* as configured; see settings_manage_standby_slots */
	/* standby cluster */
	bool standby_cluster;
	int64_t site_promotion; /* see site.h */
	char standby_host[LIMIT_URL], standby_port[LIMIT_PORTS], standby_slot[LIMIT_SLOT_NAME];
	struct rebuild_order rebuild;
	struct system_major majors[REBUILD_SYSTEMS_MAX];
	/* Citus */
	bool citus;
	int citus_group; /* 0 = the coordinator */
	char citus_database[LIMIT_SLOT_NAME];
	/* rewind */
	bool use_pg_rewind, remove_on_rewind_failure, remove_on_diverged, reinit_broken;
	/* watchdog */
	enum watchdog_mode watchdog_mode;
	int64_t watchdog_margin_ms;	  /* -1: ttl / 2 */
	bool custom_bootstrap;		  /* bootstrap.method is not initdb */
	bool custom_stands_by;		  /* its result may be a standby until somebody ends that */
	bool have_bootstrap;		  /* local configuration has a bootstrap section */
	bool no_leader_methods;		  /* some replica method works without a leader (ha K3) */
	struct tags tags;		  /* of this member */
	struct permanent_slot *permanent; /* sorted by name; owned */
	unsigned permanent_count;
	unsigned permanent_omitted; /* entries beyond LIMIT_PERMANENT_SLOTS */
	struct ignore_slot *ignore; /* sorted by name, then by database; owned */
	unsigned ignore_count;
};

static inline bool settings_failed_rewind_removes(const struct settings *s)
{
	return s->remove_on_rewind_failure || (s->remove_on_diverged && !s->standby_cluster);
}

static inline enum sync_mode settings_sync_mode(const struct settings *s)
{
	return s->standby_cluster ? SYNC_OFF : s->sync_mode;
}
static inline bool settings_manage_standby_slots(const struct settings *s, int32_t major)
{
	return s->manage_standby_slots && s->use_slots && major >= 17;
}
/* The length of this member's lease in the DCS. */
static inline int64_t settings_dcs_lease_ms(const struct settings *s)
{
	return s->patient && s->ttl_ms < PATIENT_TTL_MS ? PATIENT_TTL_MS : s->ttl_ms;
}
static inline int64_t settings_configured_loop_wait_ms(const struct settings *s)
{
	return s->configured_loop_wait_ms != 0 ? s->configured_loop_wait_ms : s->loop_wait_ms;
}
/* The time after which the virtual IP and the pooler give a silent machine up, or 0. With auto they
 * do that only while the cluster has the short lease. */
static inline int64_t settings_silence_ms(const struct settings *s)
{
	return !s->fast_failover_auto || s->patient ? s->fast_failover_ms : 0;
}
/* Why the settings alone rule a short lease out, or NULL. */
const char *settings_short_lease_obstacle(const struct settings *s);
/* Derives the timings of fast_failover: auto. Returns whether one has changed. */
bool settings_take_tuning(struct settings *s, const struct lease_tuning *tuning);
void settings_sort_slots(struct settings *s);
/* NULL = none */
const struct permanent_slot *settings_permanent_peek(const struct settings *s, const char *name);
bool settings_has_logical_slot(const struct settings *s, const char *name);
/* Whether an entry of ignore_slots matches. */
bool settings_ignore_slot(const struct settings *s, const struct pg_slot *slot);
void settings_done(struct settings *s); /* frees the arrays */
/* The enforcers' own: so long before the end of the lease they kill PostgreSQL. */
int64_t settings_fence_margin_ms(int64_t ttl_ms);
