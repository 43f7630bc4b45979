/* One snapshot of the cluster as the store describes it. Plain values; made by
 * common/dcs/decode, freed by cluster_free. A snapshot is immutable once made: readers borrow it
 * until the next one replaces it. Worker, files, api and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/model/forecast.h"
#include "common/model/lease_tuning.h"
#include "common/model/operation_lock.h"
#include "common/model/pg_upgrade.h"
#include "common/model/restore.h"
#include "common/model/service.h"
#include "common/model/short_lease.h"
#include "common/model/slot_state.h"
#include "common/model/vip_key.h"

/* Effective tags: the boolean, when given, beats the priority. */
struct tags {
	bool nofailover, noloadbalance, clonefrom, nosync, nostream;
	int failover_priority;		/* 0 when nofailover; default 1 */
	int sync_priority;		/* 0 when nosync; default 1 */
	char replicatefrom[LIMIT_NAME]; /* "" = none */
};

#define CAUSE_BYTES   128
#define REFUSAL_BYTES 400
/* A timeline that began with a promotion by hand, and where it left the cluster's (X255). */
struct stray_timeline {
	int64_t timeline; /* 0 = none */
	int64_t parent;
	uint64_t lsn; /* 0 = not known yet */
};

/* How PostgreSQL had ended before a start after which the member has not yet led or seen a live
 * leader (X290, X291). */
enum returning { RETURNING_NO = 0, RETURNING_FROM_STOP, RETURNING_FROM_CRASH };

/* What a member has read in the DCS that a restore or a wipe has since removed from it (X360). */
struct forgotten {
	int64_t timeline; /* this member is on it, and a leader had recorded it; 0 = none */
	enum {
		FORGOTTEN_NONE = 0,
		FORGOTTEN_LEADER,
		FORGOTTEN_STANDBY
	} sync; /* its part in /sync */
};

struct member {
	char name[LIMIT_NAME];
	char conn_url[LIMIT_URL], api_url[LIMIT_URL]; /* "" = none */
	char state[48], role[24], version[32], replication_state[160];
	char stepped_down[CAUSE_BYTES]; /* why it stops its primary, in its log's words; "" = not
					   given */
	uint64_t xlog_location, replay_lsn, receive_lsn; /* 0 = not given */
	int64_t timeline;				 /* 0 = not given */
	int64_t wal_room;	 /* bytes of WAL that its volume can still take; 0 = not given */
	int64_t machine;	 /* a hash of its pod's Kubernetes node; 0 = not known */
	bool checkpoint_pending; /* "checkpoint_after_promote": false is there */
	bool pause;
	bool change_pending;	    /* a restart would bring other settings or another version */
	bool start_fails;	    /* its PostgreSQL does not run, and the last start has failed */
	int64_t restart_at_wall_us; /* of its scheduled restart; 0 = none */
	/* The field "stopped" is there, so its agent obeys pgregentctl stop, and its value:
	 * PostgreSQL is down for that reason. */
	bool knows_stop, stopped;
	enum returning returning;
	struct forgotten forgotten;
	char streamed_from[LIMIT_NAME]; /* the last leader whose WAL its running standby received */
	bool is_pgregent;		/* the field "pgregent" is there: low ttl allowed */
	bool is_patroni; /* looks like a running Patroni: it has an address, and no such field */
	uint16_t pooler_port;	/* for writes, on the host of conn_url; 0 = none */
	bool has_commit_module; /* its PostgreSQL could load the module of protect_commits */
	bool has_pooler;    /* a PgBouncer of its agent runs, and is paused for a planned stop */
	bool has_heartbeat; /* it runs pgregent-heartbeat, which has this public key */
	uint8_t heartbeat_key[HEARTBEAT_KEY_BYTES];
	struct tags tags;
	/* The field "switchover_seen" is there, and its value: the member has read the switchover
	 * request in /failover, and can write to the DCS (X50). */
	bool reports_switchover, switchover_seen;
	enum service_report service;
	enum vip_offer vip_offer;
	struct forecast forecast;
	struct stray_timeline stray;
	bool collation_differs; /* it sorts text differently from the leader (X240) */
	bool wal_damaged;	/* it cannot replay what it has received (X352) */
	bool checksum_failures; /* its PostgreSQL has found damaged pages (X310) */
	bool lacks_software;	/* that a database needs (X310) */
	/* The member whose PostgreSQL takes no connection from this one. A standby checks only the
	 * leader, and the leader also checks the standbys. */
	char cannot_reach[LIMIT_NAME];
	bool slots_reported;	   /* logical_slots or slot_copies is there */
	struct slot_report *slots; /* their entries, sorted by name; owned by the cluster */
	unsigned slot_count;
	int64_t pg_upgrade_id; /* the major upgrade that the part is about; 0 = none */
	enum pgu_part pg_upgrade_part;
	int64_t restore_id; /* the same for a restore */
	enum restore_part restore_part;
	bool keeps_old_data; /* from before a restore */
	bool backup_runs;
	int64_t last_backup_s; /* of a leader: when its newest backup ended; 0 = not given */
	char session[48];      /* lease or session that owns the key; "" = none */
	int64_t version_no;    /* of the key, for write suppression */
	char *json;	       /* the value as stored; owned by the cluster */
};

struct slot_lsn {
	char name[LIMIT_SLOT_NAME];
	uint64_t lsn;
};

#define REASON_BYTES 200 /* of a row of /history; a longer one counts as none */
struct history_row {
	int64_t timeline;
	uint64_t lsn;
	char reason[REASON_BYTES];
	char time[48];		     /* "" = not given */
	char new_leader[LIMIT_NAME]; /* "" = not given */
};

struct failsafe_member {
	char name[LIMIT_NAME];
	char api_url[LIMIT_URL];
};

struct cluster_group {
	int id;
	struct cluster *cluster; /* owned; it has no groups itself */
};

#define REPOSITORY_PLACE_BYTES 200

/* The backup repository that the cluster has used. */
struct cluster_repository {
	int64_t version; /* of the key; 0 = it does not exist */
	char system_id[32];
	char place[REPOSITORY_PLACE_BYTES]; /* for messages; "" = none */
	char backup[RESTORE_LABEL_BYTES];   /* the last one; "" = none yet */
};

/* The leader in /sync if that key cannot be read. No member is then known to be synchronous. */
#define SYNC_LEADER_UNREADABLE "(unreadable)"

struct cluster {
	/* initialize */
	bool init_present;
	int64_t init_version;
	char init[32]; /* "" while bootstrap runs, else the system identifier */
	/* config */
	bool config_present, config_valid;
	bool config_unreadable; /* present, and larger than LIMIT_DCS_VALUE */
	int64_t config_version; /* modify version; 0 = no valid config */
	char *config_json;	/* owned; NULL when absent or not valid */
	/* What pgregentctl stop has written there. */
	bool stopped_cluster;
	char (*stopped_members)[LIMIT_NAME]; /* owned */
	unsigned stopped_count;
	/* leader */
	bool leader_present; /* the key exists; unlocked = !leader_present || leader[0] == 0 */
	char leader[LIMIT_NAME];
	char leader_session[48];
	unsigned epoch; /* counts how often the store began anew, restored or wiped: versions of two
			   epochs say nothing about each other */
	int64_t leader_version; /* of the holding: changes when somebody takes the key */
	/* status */
	bool status_present, status_unreadable;
	int64_t status_version; /* of status_json */
	uint64_t last_lsn;
	int64_t last_lsn_timeline; /* on which it lies; 0 = not told */
	/* The standby leader that wrote it; "" = a primary did. */
	char last_lsn_standby[LIMIT_NAME];
	/* The last member that ran a primary, or was about to promote; "" = not told. */
	char last_leader[LIMIT_NAME];
	bool last_leader_stopped; /* last_lsn is the shutdown checkpoint of its planned stop */
	bool last_leader_demoted; /* it is that of a switchover, so the leader's agent still runs */
	int64_t status_timeline;  /* highest number that a leader has taken (X80); 0 = not told */
	int64_t failsafe_ttl_ms;  /* the leader's ttl while failsafe mode is on (X13); 0 = not told
				   */
	struct slot_lsn *slots;	  /* sorted by name; owned */
	unsigned slot_count;
	char (*retain_slots)[LIMIT_SLOT_NAME]; /* owned */
	unsigned retain_count;
	char *status_json; /* as stored, for write suppression; owned, may be NULL */
	/* failover */
	bool failover_present; /* a non-empty request is there */
	bool failover_key_exists;
	int64_t failover_version;
	char failover_leader[LIMIT_NAME], failover_candidate[LIMIT_NAME];
	bool failover_scheduled, failover_schedule_bad; /* bad: no zone or unparsable */
	bool failover_allow_slot_loss, failover_terminates;
	char failover_refused[REFUSAL_BYTES]; /* why the leader removed the last request; or "" */
	char failover_cause[CAUSE_BYTES]; /* why the leader's agent has requested it; "" = a user
					     did */
	int64_t failover_at_wall_us;
	char failover_at[48]; /* as it stands in the store, for display */
	/* sync */
	bool sync_key_exists;
	int64_t sync_version;
	int64_t sync_revision;	      /* see struct dcs_kv */
	char sync_leader[LIMIT_NAME]; /* "" = not active */
	int sync_quorum;
	char (*sync_voters)[LIMIT_NAME]; /* sorted; owned */
	unsigned sync_voter_count;
	/* history */
	bool history_present, history_valid;
	struct history_row *history; /* ascending; owned */
	unsigned history_count;
	char *history_json;
	/* failsafe */
	bool failsafe_present;		  /* a map */
	struct failsafe_member *failsafe; /* owned */
	unsigned failsafe_count;
	int64_t failsafe_version; /* for compare-and-swap; 0 = no key */
	char *failsafe_json;
	struct pg_upgrade pg_upgrade;
	struct restore restore;
	struct operation_lock operation;
	struct cluster_repository repository;
	struct vip_key vip;
	struct lease_tuning tuning;
	/* members, sorted by name */
	struct member *members; /* owned */
	unsigned member_count;
	unsigned members_omitted; /* keys beyond LIMIT_MEMBERS, or with too long a name */
	char unreadable_key[LIMIT_NAME +
			    8]; /* the first key whose value is not understood, or "" */
	/* The Citus groups below these keys, by ascending number; owned. */
	struct cluster_group *groups;
	unsigned group_count;
	/* of the snapshot */
	int64_t revision;   /* of the newest change in it, which may be one of our own */
	int64_t whole_to;   /* nothing is missing up to this revision */
	int64_t read_at_ms; /* boot time just before it was asked for (or of the last proof that it
			       is current) */
};

/* Whether a name that is not among the members may still have a key. */
static inline bool cluster_has_too_many_members(const struct cluster *c)
{
	return c->members_omitted > 0 && c->member_count == LIMIT_MEMBERS;
}

static inline bool cluster_unlocked(const struct cluster *c)
{
	return !c->leader_present || c->leader[0] == '\0';
}

static inline bool cluster_switchover_due(const struct cluster *c, int64_t wall_us)
{
	return c->failover_present && c->failover_leader[0] != '\0' &&
	       (!c->failover_scheduled || c->failover_at_wall_us <= wall_us);
}

/* model/cluster.c */
/* The member other than `me` whose session holds the leader key, whatever name it bears; NULL =
 * there is none, or it cannot be told. */
const char *cluster_held_by_other(const struct cluster *c, const char *me);
const struct member *cluster_member_peek(
	const struct cluster *c, const char *name); /* NULL = none */
const struct member *cluster_leader_peek(
	const struct cluster *c); /* member entry of the leader, or NULL */
/* Its key gives the role of a primary or standby leader. m may be NULL. */
bool member_reports_leading(const struct member *m);
/* Whether only a manual failover, or not even that, can make this member the leader. */
static inline bool member_is_never_elected(const struct member *m)
{
	return m->tags.nofailover || m->collation_differs;
}
/* Whether this member could lead, but some queries would fail on it (X310). */
static inline bool member_is_impaired(const struct member *m)
{
	return m->checksum_failures || m->lacks_software || m->wal_damaged;
}
/* Whether a manual failover names this member. That request overrides some obstacles. */
static inline bool cluster_failover_names(const struct cluster *c, const char *name)
{
	return c->failover_present && c->failover_leader[0] == '\0' &&
	       strcmp(c->failover_candidate, name) == 0;
}
/* Whose replication slots are kept, and by whom: other names, other nostream or
 * replicatefrom tags. Positions and states may differ. */
bool cluster_members_differ(const struct cluster *a, const struct cluster *b);
/* Cluster timeline: last history row + 1; [] => 1; absent or broken => 0. */
int64_t cluster_timeline(const struct cluster *c);
/* How far the records go that the last leader wrote, without those that a later promotion gave up:
 * /status may still tell of them when that one was lost before it wrote there. */
uint64_t cluster_last_position(const struct cluster *c);
/* Whether this member wrote that LSN as a standby leader, and has since followed the remote primary
 * to a later timeline. If its LSN is lower now, the remote primary has given up the WAL between. */
bool cluster_position_superseded(const struct cluster *c, const char *name, int64_t timeline);
/* What /status says of numbers, unless it is far beyond all that histories and members show. */
int64_t cluster_status_timeline(const struct cluster *c);
/* The highest number that anybody is known to have given to a timeline; 0 = none. */
int64_t cluster_known_timeline(const struct cluster *c);
/* The same without `claim`, which stands in /status and was never used; 0 = there is none. */
int64_t cluster_taken_by_others(const struct cluster *c, int64_t claim);
bool cluster_init_valid(const struct cluster *c); /* at least 10 digits */
/* Name is sync leader or voter / voter; ASCII case does not count. */
bool cluster_sync_matches(const struct cluster *c, const char *name);
bool cluster_sync_is_voter(const struct cluster *c, const char *name);
struct cluster *cluster_new(void); /* empty; NULL without memory */
void cluster_free(struct cluster *c);
/* Two members may divide the same path in the DCS differently between namespace and scope, so only
 * the last part of each scope is compared. */
bool cluster_scope_same(const char *a, const char *b);
