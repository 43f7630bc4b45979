/* One simulated cluster: its configuration, its nodes, the store, the network, the faults, the
 * checker's memory. */
#pragma once
#include <inttypes.h>
#include <stdio.h>

#include "common/core/invariant.h"
#include "common/model/defaults.h"
#include "tests/sim/checks/checks.h"
#include "tests/sim/world/dcs.h"
#include "tests/sim/faults/faults.h"
#include "tests/sim/world/net.h"
#include "tests/sim/agent/node.h"
#include "tests/sim/world/pg.h"
#include "tests/sim/engine/words.h"

enum sim_kind {
	/* store */
	EV_OP_ARRIVES = 1, /* ptr op; a: copy number */
	EV_OP_ANSWER,	   /* ptr op, at the worker */
	EV_OP_DEADLINE,	   /* a: request id, at the worker */
	EV_SESSION,	   /* a: session: may have run out */
	EV_WATCH_SEND,	   /* a: node */
	EV_WATCH,	   /* ptr snapshot, at the worker */
	/* local messages */
	EV_SUP_MSG,    /* ptr sim_message, worker -> supervisor */
	EV_WORKER_MSG, /* ptr sim_message, supervisor -> worker */
	EV_DM_MSG,     /* ptr sim_message, supervisor <-> dead-man */
	EV_GUARD_TICK, /* a: wake_at (local) */
	EV_PEER_PING,  /* supervisor or dead-man: say that you live */
	EV_KILLED,     /* b: generation; SIGKILL reached everything */
	EV_PROVEN,
	EV_PROC_START,	/* a: proc */
	EV_PROC_SILENT, /* a: proc; a stopped helper is noticed */
	/* worker */
	EV_TURN, /* a: not before this turn number */
	EV_KEEPER,
	EV_AWAIT,	 /* deadline of an awaited operation; a: serial */
	EV_PEER_REQUEST, /* ptr sim_message, at api of the peer */
	EV_PEER_ANSWER,	 /* ptr sim_message, at the worker */
	EV_TASK,	 /* a: task serial */
	EV_EXEC,	 /* go on with the plan */
	EV_PROOF,	 /* prove once more that this is a standby */
	EV_PULSE,	 /* ask and look at a PostgreSQL that is silent */
	/* PostgreSQL */
	EV_PG_PHASE,	/* a: generation; b: phase to enter */
	EV_PG_WAL,	/* at the standby; a: lsn; b: generation of the sender */
	EV_PG_FEEDBACK, /* at the primary; a: lsn; b: standby */
	EV_PG_RELOAD,	/* what stands in the file counts from now on */
	EV_PG_TICK,	/* connect, notice broken links */
	EV_PG_EXIT,	/* a: generation; b: exit class; the supervisor sees it */
	/* outside */
	EV_REMOTE, /* a: 0 = its clients write, 1 = it is promoted */
	EV_CLIENT,
	EV_FAULT, /* a: index; b: 1 begins, 0 ends */
	EV_HEAL,
	EV_CHECK,
	EV_END,
	EV_WAL_END,	 /* the scan of pg_wal has finished */
	EV_KEEP_SESSION, /* at the worker; a: since when nobody did */
	/* restores and major upgrades */
	EV_USER,	 /* the user confirms or finishes one */
	EV_JOB_ENDS,	 /* a: slot; b: serial */
	EV_JOB_REPORTED, /* at the worker; a: slot */
	EV_PG_UPGRADE,	 /* the next stage of pg_upgrade; a: serial */
	/* fast_failover */
	EV_DATAGRAM,	     /* ptr sim_message, at pgregent-heartbeat */
	EV_HEARTBEAT_TICK,   /* a: its time (local) */
	EV_HEARTBEAT_REPORT, /* at the worker */
	EV_SHORT_LEASE,	     /* at the worker: a time of its rules has come */
	EV_GRANT,	     /* at the supervisor; a: epoch; b: when the request was sent */
	/* the virtual IP, at the worker */
	EV_VIP_STATE, /* a: serial of the order; b: 1 = present, 2 = failed */
	EV_VIP_TIMER,
};

struct sim_config {
	unsigned member_count;
	bool only_halts; /* there are planned stops, and no other faults */
	bool mixed_clocks, has_watchdog;
	bool logical_slots;    /* every standby has to copy some */
	bool remote;	       /* another site is there: it leads us, or is led */
	bool backup;	       /* one is taken now and then */
	bool archiving;	       /* a cluster that is demoted keeps its leader */
	bool empty;	       /* begins without a cluster: somebody has to make one */
	unsigned store_traits; /* enum sim_trait */
	bool service_checks;
	bool forecasts;						   /* the members publish them */
	enum { SIM_VIP_NONE, SIM_VIP_LEADER, SIM_VIP_POOLER } vip; /* what it follows */
	bool quick_reloads; /* no reload of PostgreSQL takes seconds */
	bool short_copies;  /* what is rewound is consistent only with WAL of its leader */
	bool unkind;	    /* faults/unkind.c */
	int64_t duration_ms, heal_ms;
	unsigned loss_per_mille, dup_per_mille, unanswered_per_mille;
	int64_t net_delay_ms;
};

#define SIM_SETTINGS 16 /* versions of the dynamic configuration in one history */

struct sim_stop {
	uint32_t members[SIM_SETTINGS]; /* stopped_members by version, a bit for each */
	/* At the last start: all that was to stop was down, and all standbys had the leader's WAL.
	 */
	bool was_down, was_complete;
};

/* What the clients of the virtual IP see. */
struct sim_vip {
	int announced_by, served_by;
	unsigned moves;
	bool was_served;
	int64_t looked_ms;
	int64_t outage_ms, longest_outage_ms; /* only while a primary runs */
	int64_t unserved_ms;		      /* only while a member could have served */
};

struct sim_site {
	bool promoted;
	bool was_down; /* no member accepted writes at that moment */
	int64_t promoted_ms, reachable_ms;
};

struct sim {
	uint64_t seed;
	int64_t now_ms;
	bool trace, record, ended;
	struct rng rng; /* of the run; the plan of faults has its own */
	struct sim_queue queue;
	struct arena arena;
	struct sim_config cfg;
	struct settings settings[SIM_SETTINGS]; /* by version; 0 unused */
	unsigned settings_count;
	struct sim_dcs dcs;
	struct sim_net net;
	struct sim_node nodes[SIM_ENDS]; /* members; SIM_REMOTE and SIM_BACKUP have no processes */
	struct sim_branch branches[SIM_BRANCHES];
	unsigned branch_count;
	uint64_t next_generation;
	int sysids; /* given to clusters so far */
	struct sim_faults faults;
	struct sim_checks checks;
	struct sim_ops ops;
	struct sim_stop stop;
	struct sim_vip vip;
	struct sim_site site;
	bool healed;
	uint64_t events, turns, commits, acks, promotions, revocations;
};

/* engine/run.c */
void sim_build(struct sim *s, uint64_t seed, const struct sim_fault_mask *drop);
void sim_drop_faults(struct sim *s, const struct sim_fault_mask *drop);
void sim_run(struct sim *s);
void sim_free(struct sim *s);
void sim_at(struct sim *s, int64_t at_ms, enum sim_kind kind, int node, int64_t a, int64_t b,
	void *ptr);
void sim_at_proc(struct sim *s, int64_t at_ms, enum sim_kind kind, int node, enum sim_proc proc,
	int64_t a, int64_t b, void *ptr);
const struct settings *sim_settings(const struct sim *s, int64_t version); /* NULL = none */
const struct settings *sim_config_now(const struct sim *s);
int64_t sim_liveness_bound_ms(const struct sim *s);
bool sim_recovery_goes_on(const struct sim *s);

/* faults/boot.c: empty clusters, members that are removed */
void boot_empty(struct sim *s);
void boot_profile(struct sim *s, uint64_t seed);
void boot_wipe(struct sim *s, int node);
void boot_whole(struct sim *s, int node); /* a directory that was a cluster before */
void boot_upgrade(struct sim *s);
void boot_task(struct sim *s, int node);
void boot_fault(struct sim *s, const struct sim_fault *f, bool begin);
void boot_heal(struct sim *s);
void boot_rename_failed(struct sim *s, int node);
int boot_sysid(const struct sim *s); /* of the cluster as /initialize says; 0 = none */
void boot_check_end(struct sim *s);

/* faults/topology.c: members that differ */
void topo_profile(struct sim *s, uint64_t seed);
void topo_fault(struct sim *s, const struct sim_fault *f, bool begin);
void topo_heal(struct sim *s);
bool topo_absent(const struct sim *s, int node); /* joins later */
void topo_view(const struct sim *s, int node, struct ha_view *v);
void topo_peer(const struct sim *s, int node, struct ha_peer *p);
int topo_watchdog_arm(struct sim *s, int node);
void topo_watchdog_off(struct sim *s, int node);
void topo_copy_slots(struct sim *s, int node);
bool topo_twin(const struct sim *s, int node, int leader);
void topo_check_promoted(struct sim *s, int node, bool ordered);

/* faults/late.c: what comes late, or is asked for later; a store that lost everything */
void late_profile(struct sim *s, uint64_t seed);
void late_fault(struct sim *s, const struct sim_fault *f, bool begin);
void late_heal(struct sim *s);
bool late_unanswered(struct sim *s, int node);
int64_t late_wall_us(const struct sim *s, int node);
void late_check_published(struct sim *s, int node, int sysid);
void late_check_end(struct sim *s);

/* faults/hang.c: a PostgreSQL that answers nobody */
void service_profile(struct sim *s, uint64_t seed);
void service_fault(struct sim *s, const struct sim_fault *f, bool begin);
void service_tick(struct sim *s);
void hang_profile(struct sim *s, uint64_t seed);
void hang_fault(struct sim *s, const struct sim_fault *f, bool begin);

/* world/site.c: a linked site that is promoted */
void site_fault(struct sim *s, const struct sim_fault *f, bool begin);
void site_view(struct sim *s, int node, struct ha_view *v);
void site_after_step(struct sim *s, int node);
void site_check_ack(struct sim *s, int node);

/* faults/halt.c */
#define HALT_SEEDS_FROM 5100000000ull
#define HALT_SEEDS_TO	5199999999ull
void halt_profile(struct sim *s, uint64_t seed);
void halt_fault(struct sim *s, const struct sim_fault *f, bool begin);
void halt_put_last_leader(const struct sim *s, struct sim_op *op, bool shut_down);
void halt_record_stop(struct sim *s, int node);
void halt_tick(struct sim *s);
void halt_check_kept(struct sim *s, const char *promise);

/* faults/stop.c: pgregentctl stop and start */
void stop_profile(struct sim *s, uint64_t seed);
void stop_fault(struct sim *s, const struct sim_fault *f, bool begin);
bool stop_names(const struct sim *s, int node); /* in the settings that its worker knows */
void stop_check_plan(struct sim *s, int node, const struct ha_plan *plan);

/* agent/short_lease.c: fast_failover */
#define SHORT_LEASE_SEEDS_FROM 3100000000ull
#define SHORT_LEASE_SEEDS_TO   3199999999ull
void short_lease_profile(struct sim *s, uint64_t seed);
void short_lease_fault(struct sim *s, const struct sim_fault *f, bool begin);
void short_lease_follow(struct sim *s, int node); /* after each event of its worker */
void short_lease_take_report(struct sim *s, int node);
void short_lease_describe_member(const struct sim_node *n, struct member *m);
enum dcs_outcome short_lease_revoke(struct sim *s, const struct sim_op *op);
/* agent/tuning.c: fast_failover: auto */
#define TUNING_SEEDS_FROM 6300000000ull
#define TUNING_SEEDS_TO	  6399999999ull
void tuning_profile(struct sim *s, uint64_t seed);
void tuning_fault(struct sim *s, const struct sim_fault *f);
bool tuning_take(struct sim *s, int node); /* whether the worker's timings have changed */
int64_t tuning_follow(struct sim *s, int node, const struct short_lease_facts *f, int64_t now_ms);
enum dcs_outcome tuning_key_write(struct sim *s, struct sim_op *op);
/* The longest DCS lease that a member may hold under these settings. */
static inline int64_t sim_longest_lease_ms(const struct settings *set)
{
	return set->fast_failover_auto && set->ttl_ms < PATIENT_TTL_MS ? PATIENT_TTL_MS
								       : set->ttl_ms;
}
void heartbeat_start(struct sim *s, int node);
void heartbeat_event(struct sim *s, const struct sim_event *ev);

/* agent/forecast.c: what the standbys say of a failover */
#define FORECAST_SEEDS_FROM 5200000000ull
#define FORECAST_SEEDS_TO   5299999999ull
void forecast_profile(struct sim *s, uint64_t seed);
void forecast_cut_standbys(struct sim *s, struct sim_fault *f, bool begin);
void forecast_describe_member(struct sim *s, int node, struct ha_view *v, struct member *m);
uint64_t forecast_hash(const struct forecast *f);
void check_forecast_fault(struct sim *s, const struct sim_fault *f, bool begin); /* before it */
void check_forecast(struct sim *s); /* several times a second */

/* agent/vip.c: the virtual IP */
#define VIP_SEEDS_FROM 3750000000ull
#define VIP_SEEDS_TO   3799999999ull
void vip_profile(struct sim *s, uint64_t seed);
void vip_fault(struct sim *s, const struct sim_fault *f, bool begin);
void vip_follow(struct sim *s, int node); /* after each event of its worker */
void vip_event(struct sim *s, const struct sim_event *ev);
void vip_process_stops(struct sim *s, int node);
void vip_worker_gone(struct sim *s, int node);
enum dcs_outcome vip_key_write(struct sim *s, struct sim_op *op);
void vip_check_served(struct sim *s); /* several times a second */

/* faults/unkind.c: steps that never end, connections that linger, facts that are not true */
void unkind_profile(struct sim *s, uint64_t seed);
void unkind_fault(struct sim *s, const struct sim_fault *f, bool begin);
void unkind_view(struct sim *s, int node, struct ha_view *v, struct pg_sql *sql);
void unkind_started(struct sim *s, int node, uint64_t replayed_before);
void unkind_put_address(struct member *m, unsigned address);
void unkind_write_upstream(struct sim *s, int node, int upstream);
bool unkind_address_right(const struct sim *s, int from, int to);
bool unkind_link_open(const struct sim *s, int from, int to); /* for replication */
bool unkind_lingers(struct sim *s, int primary, int standby);
bool unkind_senders_hold_exit(const struct sim *s, int node);
bool unkind_wal_end_unknown(const struct sim *s, int node);

/* world/remote.c: the remote primary of a standby cluster, backups */
void remote_profile(struct sim *s, uint64_t seed);
void remote_begin(struct sim *s);
void remote_event(struct sim *s, const struct sim_event *ev);
void remote_fault(struct sim *s, const struct sim_fault *f, bool begin);
void remote_heal(struct sim *s);
int remote_target(const char *name); /* of a member, or HA_TARGET_REMOTE */
void remote_check_ack(struct sim *s, int node);
void remote_check_promoted(struct sim *s, int node);
bool remote_stands_by(const struct sim *s);
void remote_check_alive(struct sim *s, int leader);

/* agent/patroni.c: members that run Patroni's rules */
void patroni_profile(struct sim *s, uint64_t seed);
void patroni_start(struct sim *s, int node);
void patroni_event(struct sim *s, const struct sim_event *ev);
void patroni_answer(struct sim *s, int node, struct sim_request req, enum ha_outcome outcome,
	const struct sim_op *op);
void patroni_polled(struct sim *s, int node);

/* Timeline of a replay; costs nothing when it is off. */
#define sim_log(s, node, ...)                                                                      \
	do {                                                                                       \
		if ((s)->trace || (s)->record)                                                     \
			sim_print(s, node, __VA_ARGS__);                                           \
	} while (0)
__attribute__((format(printf, 3, 4))) void sim_print(
	const struct sim *s, int node, const char *fmt, ...);
/* engine/trace.c: what is recorded is told member by member. */
void trace_begin(struct sim *s);
void trace_end(struct sim *s);
void trace_free(void);
static inline int64_t sim_outage_timeout_ms(const struct settings *set)
{
	int64_t least_ms = DEFAULT_OUTAGE_TIMEOUT_MIN_S * 1000;
	return set->ttl_ms > least_ms ? set->ttl_ms : least_ms;
}
static inline const char *sim_name(int node)
{
	static const char *const names[] = { "a", "b", "c", "d", "e", "f", "g" };
	return node >= 0 && node < SIM_NODES ? names[node]
	       : node == SIM_REMOTE	     ? "remote"
	       : node == SIM_BACKUP	     ? "backup"
					     : "-";
}
static inline int sim_index(const char *name)
{
	return name[0] >= 'a' && name[0] < 'a' + SIM_NODES && name[1] == '\0' ? name[0] - 'a' : -1;
}
