/* The obstacles that keep a member from leading, even if no other member is a better candidate.
 * docs/reference/leader-race.md explains them. lead_obstacles() is called for the leader race, a
 * switchover, a step-down, `pgregentctl status` and `pgregentctl why`. Each caller fills struct
 * candidate from its own data, and may ignore some obstacles. */
#pragma once
#include "common/model/cluster.h"
#include "common/model/settings.h"

struct candidate {
	const char *name;
	bool silent; /* its agent or its PostgreSQL does not respond */
	bool nofailover;
	bool outside_failsafe; /* only members in /failsafe may lead, and this one is not listed */
	bool watchdog_failed;  /* it requires a watchdog, and has none that works */
	bool diverged;
	bool collation_differs;
	bool trusts_sync; /* see lead_trusts_sync() */
	uint64_t lsn;
	/* The last leader's LSN, against which the lag is measured. If the cluster has left that
	 * leader's timeline, the LSN is capped at the timeline switch. */
	uint64_t leader_lsn;
	int64_t timeline; /* 0 = not known */
};

enum lead_obstacle {
	LEAD_SILENT = 1 << 0,
	LEAD_NOFAILOVER = 1 << 1,	/* the tag nofailover (D6) */
	LEAD_OUTSIDE_FAILSAFE = 1 << 2, /* not listed in /failsafe (D9) */
	LEAD_NO_WATCHDOG = 1 << 3,	/* a required watchdog does not work (D8) */
	LEAD_NOT_SYNCHRONOUS = 1 << 4,	/* not listed in /sync (D10) */
	/* Quorum mode is on, and /sync lists the last leader but no synchronous standby. */
	LEAD_NO_VOTERS = 1 << 5,
	LEAD_LAG = 1 << 6,	/* over maximum_lag_on_failover (S14) */
	LEAD_DIVERGED = 1 << 7, /* on a diverged timeline (S9) */
	/* The two timeline obstacles apply only with check_timeline. */
	LEAD_TIMELINE_UNKNOWN = 1 << 8,
	LEAD_TIMELINE_OLD = 1 << 9,
	LEAD_COLLATION = 1 << 10, /* it sorts text differently from the leader (X240) */

	/* The obstacles that follow from the member's own status response, or the lack of one. */
	LEAD_UNABLE = LEAD_SILENT | LEAD_NOFAILOVER | LEAD_NO_WATCHDOG,
	LEAD_TIMELINE = LEAD_TIMELINE_UNKNOWN | LEAD_TIMELINE_OLD,
};

/* Returns a set of enum lead_obstacle; 0 = the member may lead. */
unsigned lead_obstacles(
	const struct cluster *c, const struct settings *set, const struct candidate *m);
/* Returns LEAD_NOT_SYNCHRONOUS or LEAD_NO_VOTERS if /sync keeps this member from leading, else 0.
 */
unsigned lead_sync_obstacle(const struct cluster *c, const struct settings *set, const char *name);
/* Whether a switchover to this member is refused, because it has checksum failures, and the leader
 * or a member that could be elected has none (X310). */
bool lead_yields_to_sound_member(const struct cluster *c, const char *name);
struct pg_sql;
/* Whether lag is ignored where /sync shows that no acknowledged commit is lost (X300). Only
 * clusters of pgregent init and of the Helm chart depart from Patroni in this. own: the state of
 * the local server. */
bool lead_trusts_sync(const struct settings *set, const struct pg_sql *own);
struct ha_peer;
/* Builds a candidate from a member's response to a poll, and from its member key. */
struct candidate candidate_of_peer(const struct cluster *c, const struct ha_peer *p);
