/* A member postpones some work during a switchover, to shorten the clients' wait. A write of its
 * member key, for example, would delay the switchover's DCS writes and start an HA cycle on every
 * member. This is only an optimization: no guarantee depends on it. Pure. */
#pragma once
#include "common/model/cluster.h"

#define POSTPONE_MS 300 /* how long work may be postponed in each phase of a switchover */
/* An HA cycle normally begins by querying PostgreSQL for its role and LSN. A candidate that is
 * taking the leader key may use the previous result instead, if it is younger than this. */
#define STATE_LASTS_MS 100

enum postpone_phase {
	POSTPONE_NONE,
	POSTPONE_PREPARING, /* the leader runs a CHECKPOINT and pauses the poolers */
	POSTPONE_CHANGING,  /* from the stop of the leader until the promotion has ended */
};

struct postpone_facts {
	const struct cluster *c;
	const char *name; /* this member's name */
	int64_t now_ms, wall_us;
	int64_t state_asked_ms; /* when PostgreSQL was last asked for its state */
	uint64_t standby_lsn;	/* LSN from that query; 0 = no result, or not a standby */
	bool demoting, promoting;
	bool awaits_leader_key; /* this member's attempt to take the leader key is in flight */
	bool stopping;		/* PostgreSQL is shutting down */
	bool idle_standby;	/* this member is a replica or was demoted, and runs no task */
	bool serves;		/* PostgreSQL runs as primary or standby leader */
	bool synchronous;
	bool urgent; /* the agent is shutting down, or the lease is lost */
};

struct postpone {
	int64_t request_version; /* DCS version of the switchover's /failover key */
	enum postpone_phase phase;
	int64_t until_ms; /* when the delay ends; 0 = nothing is postponed */
	char former_leader[LIMIT_NAME];
	/* What is postponed now: writing the member key, the HA cycle, querying PostgreSQL. */
	bool member_key, cycle, state_query;
};

void postpone_update(struct postpone *p, const struct postpone_facts *f);
