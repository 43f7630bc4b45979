/* The policy of a store, apart from how its server is spoken to: when a lease is needed and a new
 * one is taken, which conditions a write carries, what an answer proves. A thin backend begins its
 * struct with struct dcs_layer and fills a struct dcs_transport; the layer does the rest. Worker
 * and ctl.
 *
 * A lease stands for whatever the store has for "this process lives": an etcd lease, a session. */
#pragma once
#include "common/dcs/dcs.h"
#include "common/dcs/view.h"

#define DCS_LEASE    48
#define DCS_ANYWHERE (-1) /* the endpoint that is in use */
/* The same, but it may take all the time. For a renewal, whose retries go to the other endpoints.
 */
#define DCS_IN_USE (-2)

struct dcs_layer;
struct dcs_task;

enum dcs_reply {
	DCS_REPLY_OK = 0,
	DCS_REPLY_COMPARE, /* a condition did not hold; nothing was written */
	DCS_REPLY_GONE,	   /* the lease does not exist */
	DCS_REPLY_DENIED,  /* a lasting refusal */
	DCS_REPLY_UNKNOWN, /* no answer within the budget, or one that tells nothing */
};

struct dcs_said {
	enum dcs_reply reply;
	int64_t sent_at_ms; /* the attempt that was answered */
	int64_t version;    /* of the key: as written, or as it was found */
	int64_t ttl_ms;	    /* of a lease: promised from sent_at_ms on */
	int64_t again_ms;   /* DENIED although the key is free: not before that time */
	const char *lease;  /* a new one */
	struct cluster *cluster;
	bool before;  /* an earlier attempt of the same request may have been carried out */
	bool absent;  /* COMPARE of a proof: nobody has the leader key */
	bool renewed; /* this very request made the leader key live anew, from sent_at_ms on */
	int endpoint;
	int64_t reign; /* of the server's leader that answered, counts up; 0 = not told */
	const char *text;
};
/* Called exactly once for each request, later, from the loop; also when the transport is closed. */
typedef void (*dcs_said_fn)(struct dcs_layer *l, const struct dcs_said *said, void *arg);

struct dcs_way {
	int endpoint; /* there first, on a connection of its own; or DCS_ANYWHERE */
	int64_t deadline_ms;
	dcs_said_fn fn;
	void *arg;
};

struct dcs_transport {
	const char *word; /* in the log: "etcd" */
	/* No transaction covers the leader key and another one: guard is given for the leader key
	 * alone, and other keys are written as leader at the version that is known. */
	bool no_txn;
	/* keep and prove may each need a TLS handshake, and prove only reads. In a renewal, prove
	 * then gets as much time as keep had. A dead endpoint fails at keep, so it costs no more.
	 */
	bool prove_has_own_time;
	/* With no_txn: the leader key and this one lie in one object, so that guard counts for it,
	 * too. NULL: there is none. */
	bool (*with_leader)(const char *key);
	void (*grant)(struct dcs_layer *l, const struct dcs_way *way);
	void (*keep)(struct dcs_layer *l, const char *lease, const struct dcs_way *way);
	/* One write, in one step with its conditions. guard: only while that lease holds the leader
	 * key; lease: that the key goes with; NULL = none. */
	void (*write)(struct dcs_layer *l, const struct dcs_call *call, const char *guard,
		const char *lease, const struct dcs_way *way);
	/* Does the lease hold the leader key, as of now? OK or COMPARE. */
	void (*prove)(struct dcs_layer *l, const char *lease, const struct dcs_way *way);
	void (*read)(struct dcs_layer *l, const struct dcs_way *way);
	void (*clear)(struct dcs_layer *l, const struct dcs_way *way);
	/* Where a renewal goes; other: not where the one before it went. */
	int (*route)(struct dcs_layer *l, bool other);
	void (*drop)(struct dcs_layer *l); /* answers every request that is under way */
	/* Something says that the view may be old, or that its source may be dead. */
	void (*view_old)(struct dcs_layer *l, const char *why);
	void (*view_doubt)(struct dcs_layer *l, const char *why);
};

struct dcs_layer {
	struct dcs_base base;
	const struct dcs_transport *transport;
	struct loop *loop;
	char name[LIMIT_NAME], prefix[3 * LIMIT_NAME];
	int64_t ttl_ms, loop_wait_ms, retry_timeout_ms;
	bool is_ctl, closing;
	bool short_lived; /* of one command: it neither discovers servers nor repairs its view */
	bool all_groups;  /* the prefix is that of a whole Citus cluster */
	/* my lease */
	char lease[DCS_LEASE]; /* "" = none */
	int64_t lease_ttl_ms, lease_used_ms;
	char leader_lease[DCS_LEASE]; /* that the leader key may hang on when it is mine; "" = none
				       */
	bool lease_granting;
	bool lease_outdated; /* it was asked for with another ttl than is in force */
	struct dcs_task *lease_waiters;
	struct loop_timer lease_timer;
	int64_t held_until_ms; /* the leader key was proven mine, with a lease until then */
	/* The store began anew, from a backup or empty: whoever led before may do so until then,
	 * and my lease is one of before. */
	int64_t former_until_ms;
	bool lease_doubtful;
	struct dcs_view view;
	struct dcs_task *tasks;
	uint64_t next_id;
};

/* One operation under way. */
struct dcs_task {
	struct dcs_task *next, **prev_next, *next_waiter;
	struct dcs_layer *l;
	uint64_t id;
	struct dcs_op op;
	struct dcs_call call;
	char *value;
	struct dcs_call second_call; /* what call.also points to */
	char *status;
	dcs_done_fn fn;
	void *arg;
	int64_t sent_at_ms;	       /* of the keepalive that counts */
	int64_t granted_ttl_ms, reign; /* as that answer had them */
	char lease[DCS_LEASE];	       /* that the operation used */
	int64_t keep_budget_ms;	       /* the time that the keepalive had; 0 = none was sent */
	int endpoint;
	bool retried;
	bool moving, moved; /* RENEW after a change of ttl: the key moves to the new lease */
	bool creates;	    /* RENEW in a store that began anew: the key is put back */
	bool asked_lease;   /* whether it really is gone */
	bool looking; /* a compare failed after an attempt without an answer: is the key mine? */
	struct loop_timer timer;
};

/* layer.c */
MUST_USE enum err_code layer_init(struct dcs_layer *l, const struct dcs_transport *transport,
	const struct dcs_config *cfg, struct loop *loop, struct err *err);
void layer_timings(struct dcs_layer *l, const struct dcs_config *cfg);
void layer_start(struct dcs_layer *l); /* the backend is whole */
uint64_t layer_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg);
void layer_done(struct dcs_layer *l); /* every operation gets its answer */
const char *layer_session(struct dcs *d);
bool layer_owns(struct dcs *d, const char *session);
bool layer_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING]);
/* The server is another one than before: restored from a backup, or wiped. */
void layer_store_anew(struct dcs_layer *l, int64_t former_until_ms);

/* Between layer.c and lease.c: a task goes on, or ends and is freed. */
void task_run(struct dcs_task *t);
void task_finish(struct dcs_task *t, enum dcs_outcome outcome, const char *text,
	const struct dcs_said *said);
void task_finish_gone(struct dcs_task *t, const char *text);
bool layer_may_create(const struct dcs_layer *l);
struct dcs_way task_way(struct dcs_task *t, dcs_said_fn fn);

/* lease.c: the task goes on with a new lease, or with mine kept alive. */
void lease_grant(struct dcs_task *t);
void lease_anew(struct dcs_task *t);
void lease_keep(struct dcs_task *t);
void lease_drop(struct dcs_layer *l, const char *id); /* the store has none of that name */
void lease_forget(struct dcs_layer *l);
void lease_retire(struct dcs_layer *l);
void lease_on_timer(struct loop *loop, void *arg);
