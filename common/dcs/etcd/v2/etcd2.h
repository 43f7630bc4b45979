/* The transport for etcd's API v2, below common/dcs/layer.h. That API has neither leases nor
 * transactions: each key ends by itself, and a write is guarded by the index of its own key. A
 * lease of the layer is a word that this process alone knows; who holds the leader key is told by
 * the index at which it was changed last, never by its value (leader_key.c). Only the table is
 * exported to the rest; the other declarations are shared by the files of the backend. */
#pragma once
#include "common/core/rng.h"
#include "common/dcs/etcd/v2/response.h"
#include "common/dcs/etcd/client.h"
#include "common/dcs/troubles.h"

extern const struct dcs_ops dcs_etcd;

struct etcd2;

/* The answer to a request: never ELSEWHERE but for "nobody knows". */
struct etcd2_reply {
	enum etcd2_verdict verdict;
	const json_t *body; /* NULL = none */
	int64_t sent_at_ms; /* the attempt that was answered */
	int64_t index;	    /* of the store, as of this answer */
	bool before;	    /* an earlier attempt may have been carried out */
	int endpoint;
	const char *text;
};
typedef void (*etcd2_done_fn)(struct etcd2 *e, const struct etcd2_reply *r, void *arg);

/* What is known of the leader key while this process holds it. */
struct etcd2_holding {
	char lease[DCS_LEASE]; /* "" = it does not, as far as answers tell */
	int64_t created;       /* where the key was made; renewals keep that */
	int64_t taken;	       /* the version that the layer knows */
	int64_t index;	       /* the last change that is known; 0 = to be looked up */
	unsigned open;	       /* own changes upon that one whose end nobody knows */
};

struct etcd2 {
	struct dcs_layer l;
	struct http *http;
	struct rng rng;
	struct etcd_hosts hosts;
	char username[LIMIT_NAME], password[LIMIT_NAME * 2];
	struct etcd_history history;
	struct etcd_client client;
	struct troubles troubles;
	struct etcd2_soon *soon;
	struct etcd2_holding held;
	/* A creation of the leader key without a clear answer: under which lease, and after which
	 * index it must have come. */
	char claim[DCS_LEASE];
	int64_t claim_after, claim_until_ms;
	/* My member key as it was written last; it is written again before it ends. */
	char *member;
	int64_t member_ms;
	bool member_running;
	int64_t owed; /* the stream has to tell of a change of this index; 0 = of none */
	struct loop_timer owed_timer;
	/* the members of etcd */
	struct loop_timer machines_timer;
	int64_t apart_ms; /* by which their clocks differ; 0 = not to be told */
	bool refreshes;	  /* they are known to be 2.3 or newer: a key can be renewed unseen */
	struct etcd2_look *look;
};

/* request.c: one request, until it is answered or its time is up. key: below /v2/keys and the
 * prefix, "" = all of it; a path that begins with "/v2" stands for itself. query and body: NULL =
 * none. */
struct etcd2_request {
	const char *method, *key, *query;
	const char *body;
	int64_t deadline_ms;
	int endpoint; /* there first, on a connection of its own; or DCS_ANYWHERE */
	etcd2_done_fn fn;
	void *arg;
};
void etcd2_call(struct etcd2 *e, const struct etcd2_request *req);
void etcd2_call_attempt(struct etcd_tries *t);
void etcd2_call_give_up(struct etcd_tries *t, const char *why);
void etcd2_http_request(struct etcd2 *e, struct http_request *req);
MUST_USE bool etcd2_url(const struct etcd2 *e, const char *endpoint, const char *key,
	const char *query, struct buf *out);

/* leader_key.c: what the layer wants of the leader key. */
void etcd2_leader_write(struct etcd2 *e, const struct dcs_call *c, const char *guard,
	const char *lease, const struct dcs_way *way);
void etcd2_prove(struct dcs_layer *l, const char *lease, const struct dcs_way *way);
/* Session and version of the leader key as it was read. */
bool etcd2_leader_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING]);
void etcd2_leader_whose(const struct etcd2 *e, const struct etcd2_node *n, struct dcs_kv *kv);

/* etcd2.c */
extern const struct dcs_transport etcd2_transport;
void etcd2_answer_soon(struct etcd2 *e, enum dcs_reply reply, const char *lease, const char *text,
	const struct dcs_way *way);
enum dcs_reply etcd2_reply_of(enum etcd2_verdict verdict);

/* open.c */
enum err_code etcd2_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err);
enum err_code etcd2_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err);
void etcd2_close(struct dcs *d);

/* watch.c */
void etcd2_watch(struct dcs *d, dcs_watch_fn fn, void *arg);
void etcd2_watch_read(struct dcs_layer *l);
void etcd2_watch_open(struct dcs_layer *l);
bool etcd2_watch_take(struct dcs_layer *l, const char *line, size_t len);
/* A write of ours was answered: the stream has to tell of it, or it is dead. */
void etcd2_watch_owes(struct etcd2 *e, int64_t index);
/* All keys of an answer; -1 without memory. */
int etcd2_read_tree(const struct etcd2 *e, const json_t *body, struct dcs_kv **out);

/* members.c: where else etcd answers. */
void etcd2_machines_start(struct etcd2 *e);
void etcd2_machines_ask(struct dcs_layer *l);
void etcd2_machines_drop(struct etcd2 *e);
