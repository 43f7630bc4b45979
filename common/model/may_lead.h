/* What keeps one member from leading, whatever the other members do. The leader race, a
 * switchover, a leader that steps down, status and why all ask this function. They differ in where
 * they get the facts, and in the obstacles that they waive. docs/leader-race.md has the list. */
#pragma once
#include "common/model/cluster.h"
#include "common/model/settings.h"

struct candidate {
	const char *name;
	bool silent;	       /* its agent or its PostgreSQL does not respond */
	bool nofailover;       /* the tag */
	bool outside_failsafe; /* /failsafe applies, and does not name it */
	bool watchdog_failed;  /* it requires a watchdog, and has none that works */
	bool diverged;
	uint64_t lsn;
	uint64_t leader_lsn; /* the last leader's, as far as the two can be compared */
	int64_t timeline;    /* 0 = not known */
};

enum lead_obstacle {
	LEAD_SILENT = 1 << 0,
	LEAD_NOFAILOVER = 1 << 1,	/* D6 */
	LEAD_OUTSIDE_FAILSAFE = 1 << 2, /* D9 */
	LEAD_NO_WATCHDOG = 1 << 3,	/* D8 */
	LEAD_NOT_SYNCHRONOUS = 1 << 4,	/* D10 */
	/* In quorum mode /sync names only the last leader, so no other member can give a vote. */
	LEAD_NO_VOTERS = 1 << 5,
	LEAD_LAG = 1 << 6,	/* S14 */
	LEAD_DIVERGED = 1 << 7, /* S9 */
	/* These two apply with check_timeline. */
	LEAD_TIMELINE_UNKNOWN = 1 << 8,
	LEAD_TIMELINE_OLD = 1 << 9,

	/* What a member's response to a poll says directly. */
	LEAD_UNABLE = LEAD_SILENT | LEAD_NOFAILOVER | LEAD_NO_WATCHDOG,
	LEAD_TIMELINE = LEAD_TIMELINE_UNKNOWN | LEAD_TIMELINE_OLD,
};

/* Returns a set of enum lead_obstacle; 0 = the member may lead. */
unsigned lead_obstacles(
	const struct cluster *c, const struct settings *set, const struct candidate *m);
struct ha_peer;
/* The facts in a response to a poll. */
struct candidate candidate_of_peer(const struct ha_peer *p);
