/* The decisions within a demotion: how PostgreSQL is stopped, and when the leader key is released.
 * The worker and the simulator carry them out. Pure.
 *
 * After the shutdown checkpoint PostgreSQL writes no more WAL, but it may archive for minutes. So
 * the key is released as soon as a candidate has that checkpoint (V11). If no candidate gets it,
 * only a switchover (S15) or a demotion to a standby cluster keeps the key. */
#pragma once
#include "common/model/ha_action.h"

struct demotion {
	enum ha_demote_mode mode;
	bool release_regardless, kill, awaits_all;
	bool interrupts;	 /* the demotion cancels any running task */
	unsigned candidates;	 /* number of members that may take over */
	uint64_t checkpoint_lsn; /* where the shutdown checkpoint begins; 0 = not known */
	int64_t ordered_ms;	 /* when PostgreSQL was told to stop */
	int64_t shut_down_ms;	 /* when the checkpoint was seen, or the stop ended without one */
	int64_t exited_ms;	 /* when the postmaster was first seen gone; 0 = it runs */
	uint64_t best_lsn;	 /* LSN of the most advanced candidate */
	int64_t progress_ms;	 /* when best_lsn last grew; shut_down_ms at first */
	bool confirmed;		 /* a candidate has the checkpoint */
	bool refuted;		 /* no candidate has the checkpoint, and none can still get it */
};

struct demotion_stop {
	enum pg_stop_mode mode;
	bool checkpoint;       /* run a CHECKPOINT first, while writes are still accepted */
	int64_t checkpoint_ms; /* how long to wait for the CHECKPOINT; 0 = the default */
	int64_t script_ms;     /* how long before_stop may run; 0 = ttl */
	bool planned;	       /* the stop is planned, so the poolers are paused first */
	bool abandonable;      /* if cancelled before the shutdown, PostgreSQL keeps running */
	int64_t timeout_ms;    /* time limit after which the shutdown is forced; 0 = none */
	bool releases_early;   /* the key may be released before the postmaster has exited */
	bool restarts_here;    /* a start follows, so the stop skips the WAL archive backlog */
};

enum demotion_next {
	DEMOTION_ASK,	  /* poll the candidates, and decide again at demotion_look_ms() */
	DEMOTION_RELEASE, /* write the last LSN to /status, then release the leader key */
	DEMOTION_KEEP,	  /* keep the key, and stop a postmaster that still runs */
};

struct demotion demotion_of(const struct ha_task_args *args, unsigned candidates);
struct demotion_stop demotion_stop_of(const struct demotion *d, const struct settings *set);
/* Returns the time limit of three waits:
 * - A manual failover waits for before_stop.
 * - A manual failover waits for a shutdown that is already in progress.
 * - A leader waits for the postmaster to exit after the shutdown checkpoint. */
int64_t demotion_patience_ms(const struct settings *set);
bool demotion_releases(const struct demotion *d);
void demotion_shut_down(struct demotion *d, uint64_t lsn, int64_t ordered_ms, int64_t now_ms);
/* Records the responses received so far to a poll that was sent at asked_ms. */
void demotion_heard(struct demotion *d, const struct ha_peer *peers, unsigned count,
	int64_t asked_ms, int64_t now_ms);
enum demotion_next demotion_next(struct demotion *d, bool exited, bool cancelled, int64_t now_ms);
/* The time of the next poll, and the time at which the wait for the candidates ends. */
int64_t demotion_look_ms(const struct demotion *d, int64_t now_ms);
int64_t demotion_deadline_ms(const struct demotion *d);
