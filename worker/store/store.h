/* The room of the store: the view of the cluster, what is written to it, and the leader key
 * (keeper.c). Others read this struct and change nothing in it; they call. Worker process. */
#pragma once
#include "common/dcs/dcs.h"
#include "common/model/ha_view.h"
#include "worker/base/base.h"
#include "worker/ha/lease/keeper_rules.h"
#include "worker/store/failsafe_word.h"

/* What is reported upwards. */
struct store_events {
	void (*view)(void *arg);     /* a new view is there: settings may have changed with it */
	void (*settled)(void *arg);  /* ... and the keeper knows it, too */
	void (*unproven)(void *arg); /* the keeper waits for a proof that this is a standby */
	void (*write_tested)(void *arg); /* the write of store_test_write() has ended */
};

/* The number of a new timeline, on its way to /status. */
struct store_claim {
	char *value; /* owned */
	uint64_t id; /* of its write */
	int64_t deadline_ms;
	bool beside_a_write, waits;
	dcs_done_fn fn;
	void *arg;
};

#define LINEAGE_LINE_BYTES (LIMIT_NAME + 192)

/* A value for /status that waits for the next write of the leader key. */
struct store_key_status {
	char *value; /* owned; NULL = none */
	struct dcs_when when;
	enum keeper_op op;
	void (*written)(void *arg); /* may be NULL */
	void *arg;
};

struct store {
	struct worker_base *g;
	const struct store_events *up;
	void *arg;

	/* the view */
	struct dcs *dcs;
	char backend[16];
	struct cluster *c; /* last snapshot; never NULL */
	uint64_t serial;   /* of snapshots */
	bool fresh;	   /* it was read by this worker */
	bool watch_current, watch_lags, reading;
	char lineage[192]; /* lineage.c: the holding of the leader key that was this node's last */
	/* The holding that the stop record names, "" = none; and whether the key still is that. */
	char ended_holding[LINEAGE_LINE_BYTES];
	bool key_ended;
	char boot_id[64], holder[DCS_HOLDING]; /* the latter as of the last view */
	bool namesake;	    /* another process of my name has the leader key, or had it */
	bool wants_members; /* no leader, or a switchover runs: member keys matter at once */
	int64_t last_seen_s;
	/* Who leads while the store is away, as he said to us. */
	struct failsafe_word word;
	int64_t word_ms; /* it counts from then on; 0 = there was none */

	/* does it answer? */
	struct loop_timer timer, status_timer;
	int64_t failing_ms; /* first unanswered operation in a row; 0 = answers */
	int64_t ok_ms;	    /* last time that an operation was answered, or the watch alive */
	uint32_t refused;   /* kinds of operations, a bit each, whose refusal was told */
	int64_t refused_ms; /* the last refusal that a failover would meet too; 0 = none */
	int64_t patient_ms; /* until then the built-in store may wait for its other nodes */
	int64_t latency_ms, latency_at_ms; /* of the last write or renewal, and when it ended */
	bool silent;			   /* told that there is no answer */
	char words[400]; /* the last of them, for who asks on this machine; "" = all is well */

	/* writes */
	int64_t mended_version; /* of the leader key, whose value somebody else wrote */
	bool status_running;
	char *status_next; /* what is written after it; owned */
	struct store_claim claim;
	struct store_key_status key_status;
	char *position;	     /* the last one of a leader, until it is written; owned */
	bool position_waits; /* for a newer view, to be written again */
	unsigned position_tries;
	uint64_t position_serial; /* of the view when it was sent */
	void (*on_position)(void *arg);
	void *on_position_arg;
	bool touch_running, touch_again; /* the member key is written; it has changed meanwhile */
	bool write_test_due;		 /* the member key is written although it has not changed */
	int64_t write_test_ms;
	void (*on_touched)(void *arg);
	void *on_touched_arg;
	bool failover_running;
	int64_t failover_version, failover_unknown_ms; /* of the last write without an answer */

	/* keeper.c */
	struct keeper keeper;
	struct loop_timer keeper_timer;
	int64_t unacked_since_ms;
	bool sup_silent;
	bool keeper_configured;
	int64_t ttl_ms; /* what the store was told; a shorter one follows the supervisor's */
	enum keeper_op awaited_op; /* the turn waits for the end of this one */
	void (*on_keeper_done)(enum keeper_op op, enum ha_outcome outcome, void *arg);
	void *on_keeper_done_arg;

	char *heir; /* heir.c: what the page has for the next worker; owned */
};

MUST_USE enum err_code store_start(struct store *st, struct err *err);
void store_reconfigure(struct store *st);
/* For a second client of the same DCS, which has no lease and reads other Citus groups. */
void store_reader_config(struct store *st, int citus_group, struct dcs_config *out);
void store_reread(struct store *st); /* the turn awaits it */
/* Decides whose the leader key of the snapshot is, and tells the lease manager. */
void store_judge_leader_key(struct store *st);
/* An answer of the store that somebody read for himself; dropped when the watch has a newer one. */
void store_take_read(struct store *st, struct cluster *c);
bool store_is_newer(const struct store *st, const struct cluster *read); /* so it would drop it */
void store_take_word(struct store *st, const struct failsafe_word *word);
void store_want_members(struct store *st, bool want);
/* The built-in store has not answered yet, and its other nodes may still be started. */
bool store_forming(const struct store *st, int64_t now_ms);
bool store_failing(const struct store *st, int64_t now_ms); /* for longer than retry_timeout */
/* Whether the DCS refuses this member's requests. A refusal of a request that is not repeated
 * counts for one ttl. */
bool store_refuses(const struct store *st, int64_t now_ms);
/* An idle member writes nothing, and would not notice that the DCS refuses writes. This writes its
 * member key again, unless that was tested in the last seconds. */
void store_test_write(struct store *st);
int64_t store_seen_s(struct store *st); /* wall clock of the last sign of it */

void store_answered(struct store *st, enum dcs_outcome outcome); /* for the failing-since clock */
void store_complain(struct store *st, const struct dcs_event *e);
void store_submit(struct store *st, const struct dcs_op *op); /* fire and forget, logged */
void store_status(struct store *st, const char *value);	      /* one at a time, the newest last */
/* As store_status, but at once, and in place of what still waits. fn is told, unless a later claim
 * has taken its place. */
void store_claim(
	struct store *st, const char *value, int64_t deadline_ms, dcs_done_fn fn, void *arg);
void store_touch(struct store *st, const char *value); /* the member key, one at a time */
void store_failover(struct store *st, const char *value, int64_t version); /* the same */
/* /status with the last position of a leader, before it gives the key away. */
void store_position(struct store *st, const char *value);
/* As store_position, but in the transaction of the release that is asked for next. Only where
 * dcs_writes_two() holds. */
void store_position_with_release(struct store *st, const char *value);
/* As store_claim, but in the transaction of the acquire that is asked for next. If the DCS has
 * committed the value, written is called before the turn learns that the key is held. */
void store_claim_with_acquire(
	struct store *st, const char *value, void (*written)(void *arg), void *arg);
void store_key_status_drop(struct store *st);
void store_position_again(struct store *st); /* a new view is there */
/* Told once, when that has ended; NULL: nobody waits any more. */
void store_on_position(struct store *st, void (*fn)(void *arg), void *arg);
/* Told each time that no write of the member key is under way any more. */
void store_on_touched(struct store *st, void (*fn)(void *arg), void *arg);

/* ---- heir.c: what a worker leaves for the next one ---- */

void heir_leave(struct store *st, const struct ha_view *v, const struct ha_failsafe_memory *m);
/* From the page of the worker before; m learns what it had promised. */
void heir_take(struct store *st, struct ha_failsafe_memory *m, const struct shm *page);
bool heir_stands(const struct store *st); /* something was taken, and the store not read yet */
/* For heir.c: what is known as long as the store says nothing. Takes the list. */
void store_inherit(struct store *st, struct failsafe_member *take, unsigned count, int64_t version);
void store_inherit_seen(struct store *st, int64_t seen_s);
