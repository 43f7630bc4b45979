/* The store, as the worker and ctl see it: submit an operation, get its outcome as an event. One
 * table of functions per backend; asynchronous, on the owner's loop, each operation within its
 * budget. Outcomes are four and never mixed: a write that had no answer may have happened.
 *
 * What every backend promises:
 *
 * - DCS_OK was committed, and a read that is sent after it sees it.
 * - DCS_CONFLICT is proof: a condition did not hold. What the server cannot say is DCS_UNKNOWN.
 * - The leader key is held by a session, or by its own record where a store has no sessions. Its
 *   value proves nothing: a late request of a dead process would match it.
 * - A renewal counts from when it was sent, for as long as the store promises. It may take twice
 *   its budget if the store has responded to its keepalive.
 * - The callback of an operation is called exactly once, from the loop.
 *
 * What whoever uses a store must not assume, because some store does not have it:
 *
 * - Versions of two keys cannot be compared, and a store may count from 0, or begin again with a
 *   key that is created anew. Here a version is positive, and larger than the revision of every
 *   view that did not show it; a store that has no such numbers gets them from versions.h.
 * - The record of the leader may change with each renewal or status. Its version here is that of
 *   the holding: it changes when somebody takes the key, and only then.
 * - There may be no session, or one that is shorter than the configured ttl. lease_ttl_ms says
 *   what was promised; renewals and the demotion go by that.
 * - A key that nobody holds may be refused for a while after its holder was lost. again_ms says
 *   when to ask again.
 * - Two keys may lie in objects that no transaction covers. There a write "as leader" is guarded
 *   by the version of its own key: whoever leads by then has written it, or sees what came.
 * - No key may ever go by itself. Then the readers judge: one that was not renewed for its ttl,
 *   by the clock of the reader and counted from when it saw the last change, is free (record.h). */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/core/err.h"
#include "common/core/loop.h"
#include "common/model/cluster.h"

struct http; /* common/ext/http.h */

enum dcs_outcome {
	DCS_OK = 0,   /* committed */
	DCS_CONFLICT, /* definite no: a compare failed, somebody else owns it */
	DCS_DENIED,   /* definite refusal by the server: permission, bad request */
	DCS_UNKNOWN,  /* no answer, or an unknown server error: it may have happened */
};

enum dcs_op_kind {
	DCS_READ = 0, /* fresh linearizable read of the whole tree -> event.cluster */
	DCS_ACQUIRE,  /* create leader = me with my lease */
	DCS_RENEW,    /* the lease is kept alive, and the key is proven mine after that was sent */
	DCS_ADOPT,    /* move the leader key, as it was read, to my new lease: a new worker's first
			 step */
	DCS_RELEASE,  /* delete the leader key if my lease holds it; UNKNOWN counts as released */
	DCS_TOUCH_MEMBER, /* members/{me} := .value under my lease */
	DCS_INIT_RACE,	  /* create initialize = "" */
	DCS_INIT_SET,
	DCS_INIT_CANCEL, /* delete initialize */
	DCS_SET_CONFIG,
	DCS_SET_STATUS,
	DCS_SET_FAILSAFE,
	DCS_SET_HISTORY,
	DCS_SET_FAILOVER,
	DCS_SET_SYNC,
	DCS_DELETE_SYNC,
	DCS_SET_PG_UPGRADE,
	DCS_SET_RESTORE,
	DCS_SET_OPERATION,
	DCS_SET_REPOSITORY,
	DCS_SET_VIP,
	DCS_SET_TUNING, /* only where dcs_writes_two() holds, as for the short lease */
	/* Delete the leader key of the member .value at its version, and that member's key. Only
	 * where dcs_writes_two() holds. The view learns of it from the watch, so it is complete. */
	DCS_REVOKE,
	DCS_DELETE_CLUSTER, /* ctl remove: every key below the prefix */
	DCS_OP_COUNT,
};
const char *dcs_op_name(enum dcs_op_kind kind);

enum dcs_act {
	DCS_ACT_READ = 0, /* every key below the prefix */
	DCS_ACT_PUT,
	DCS_ACT_DELETE,
	DCS_ACT_PROVE, /* the key is held by my lease, as of now */
	DCS_ACT_CLEAR, /* delete every key below the prefix */
};

/* What must hold of the key for a write to happen. */
struct dcs_when {
	enum { DCS_WHEN_ANY = 0, DCS_WHEN_ABSENT, DCS_WHEN_AT } is;
	int64_t version; /* AT: as struct cluster had it */
};
#define DCS_ANY	   ((struct dcs_when){ .is = DCS_WHEN_ANY })
#define DCS_ABSENT ((struct dcs_when){ .is = DCS_WHEN_ABSENT })
static inline struct dcs_when dcs_at(int64_t version)
{
	return (struct dcs_when){ .is = DCS_WHEN_AT, .version = version };
}
/* In struct cluster 0 stands for a key that was not there when it was read: whatever has come since
 * is written over. */
static inline struct dcs_when dcs_when_read(int64_t version)
{
	return version != 0 ? dcs_at(version) : DCS_ANY;
}

struct dcs_op {
	enum dcs_op_kind kind;
	const char *value; /* copied at submit; NULL where the kind has none */
	struct dcs_when when;
	bool leader_only; /* only while my lease holds the leader key */
	/* Only if nobody has written the key since this process read or wrote it last: then a
	 * request that was on its way for long changes nothing any more. */
	bool if_unchanged;
	bool other_endpoint; /* RENEW or REVOKE again: not where the previous one went, and on a
				connection of its own */
	bool leads; /* this process may lead right now, by its lease or a failsafe round: nobody
		       else does */
	int64_t deadline_ms; /* budget end; 0 = now + retry_timeout */
	/* ACQUIRE, RELEASE: a value for /status, written in the same transaction if the store can
	 * (dcs_writes_two) and status_when holds. Otherwise the leader key is written alone. Copied
	 * at submit; NULL = none. */
	const char *status;
	struct dcs_when status_when;
};

/* What an operation does to which key: the backends build their calls from it. */
struct dcs_call {
	enum dcs_act act;
	char key[LIMIT_NAME + 16]; /* below the prefix */
	const char *value;	   /* of a PUT: never NULL */
	struct dcs_when when;
	bool as_leader; /* only while my lease holds the leader key */
	bool leased;	/* the key ends with my lease, so that lease must live */
	/* of the leader key that is put on my lease */
	bool leads;	  /* as in struct dcs_op, or by what the store has answered */
	int64_t lease_ms; /* no renewal of mine counts for longer */
	/* A write of another key: both writes happen, or neither. NULL = none. */
	const struct dcs_call *also;
};
/* member: my name. The strings of op and member are borrowed. */
void dcs_call_of(const struct dcs_op *op, const char *member, struct dcs_call *out);

struct dcs_event {
	uint64_t id; /* as returned by dcs_submit */
	enum dcs_op_kind kind;
	enum dcs_outcome outcome;
	int64_t sent_at_ms;   /* just before the (last counting) request was sent */
	int64_t lease_ttl_ms; /* RENEW, ACQUIRE, ADOPT with OK: what the store promises, at most the
				 ttl in force */
	int64_t version;      /* new version of the written key on OK */
	int64_t again_ms;     /* DENIED although nobody holds the key: it may be given from then on.
				 dcs_submit has asked again as long as the deadline let it */
	bool lease_gone;      /* the store says that our lease does not exist any more */
	bool status_written;  /* with OK: dcs_op.status is known to be committed */
	struct cluster *cluster; /* DCS_READ with OK: the receiver takes it over and frees it */
	char text[200];		 /* for the log when not OK */
};

/* The watched view changed (a new snapshot), or is (not) current any more. */
struct dcs_watch_event {
	bool current;		 /* the watch is alive and the snapshot whole */
	struct cluster *cluster; /* taken over by the receiver; NULL when only `current` changed */
	bool leader_changed, config_changed, status_changed, failover_changed, sync_changed,
		members_changed;
};

typedef void (*dcs_done_fn)(const struct dcs_event *ev, void *arg);
typedef void (*dcs_watch_fn)(const struct dcs_watch_event *ev, void *arg);

struct dcs_config {
	const json_t *section; /* the backend's section of the local tree (borrowed during open and
				  reconfigure) */
	char backend[16];      /* "etcd3", ... */
	char name[LIMIT_NAME], scope[LIMIT_NAME], namespace_[LIMIT_NAME];
	bool namespace_given; /* by the configuration; else it is the usual one */
	int64_t ttl_ms, loop_wait_ms, retry_timeout_ms;
	bool is_ctl;	 /* linearizable plain reads; no lease, no watch */
	bool in_agent;	 /* with is_ctl: a second client of the worker */
	int citus_group; /* -1 = none */
};
/* As citus_group, with is_ctl: a DCS_READ returns every group in cluster.groups. */
#define DCS_ALL_GROUPS (-2)

#define DCS_HOLDING 64

struct dcs; /* one open store; the backend's own struct begins with struct dcs_base */

struct dcs_ops {
	const char *name;
	const char *missing; /* why this build lacks the backend; then no function is set */
	bool writes_two;     /* it carries out dcs_call.also */
	enum err_code (*open)(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
		struct http *http, struct err *err);
	/* ttl, loop_wait, retry_timeout, credentials changed. */
	enum err_code (*reconfigure)(struct dcs *d, const struct dcs_config *cfg, struct err *err);
	uint64_t (*submit)(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg);
	void (*watch)(struct dcs *d, dcs_watch_fn fn, void *arg); /* start (NULL: stop) */
	/* What identifies my lease or session in struct cluster ("" = none yet). */
	const char *(*session)(struct dcs *d);
	/* A leader key of that session is held by this process (after a change of ttl it may still
	 * be under the old one). */
	bool (*owns)(struct dcs *d, const char *session);
	/* What names the present holding of the leader key for every process that reads it, also a
	 * later one. False: the store tells nodes of one name apart, so a key that has my name in
	 * the view is mine. */
	bool (*holding)(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING]);
	void (*close)(struct dcs *d);
};

/* Look-up by name; NULL = not built in. Only the table is exported by a backend. */
const struct dcs_ops *dcs_backend(const char *name);
/* The section to use: the first of common/model/stores.h that is there. ERR_NOTFOUND: none.
 * Several: *out_others lists the rest for a warning. */
MUST_USE enum err_code dcs_choose(const json_t *local_tree, char out_backend[static 16],
	char *out_others, size_t others_len, struct err *err);
#define DCS_SEVERAL "several DCS sections in the configuration: %s is used, not %s"
/* The stores of this version: "etcd3, ...". */
void dcs_list(char *out, size_t len);
/* Can this version use the store? Else the reason and what to do. */
MUST_USE enum err_code dcs_known(const char *backend, struct err *err);

MUST_USE enum err_code dcs_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err);
enum err_code dcs_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err);
/* Copies what it needs; fn is called exactly once, later, from the loop, also on close (UNKNOWN).
 * Never 0. */
uint64_t dcs_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg);
void dcs_watch(struct dcs *d, dcs_watch_fn fn, void *arg);
const char *dcs_session(struct dcs *d);
bool dcs_owns(struct dcs *d, const char *session);
bool dcs_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING]);
bool dcs_writes_two(struct dcs *d);
void dcs_close(struct dcs *d);

struct dcs_base {
	const struct dcs_ops *ops;
	/* of dcs_open, for what is the same with every backend */
	struct loop *loop;
	int64_t retry_timeout_ms;
	struct dcs_wanted *wanted; /* again.c */
};

/* Below which all keys of a cluster lie: "/service/batman/"; out at least 3 * LIMIT_NAME. */
MUST_USE enum err_code dcs_prefix(
	const struct dcs_config *cfg, char *out, size_t out_len, struct err *err);
