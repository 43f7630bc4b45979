/* The Consul transport below common/dcs/layer.h: one address, that of the local agent. Only the
 * table is exported to the rest; the other declarations are shared by the files of the backend. */
#pragma once
#include "common/core/rng.h"
#include "common/dcs/consul/response.h"
#include "common/dcs/consul/former_leader.h"
#include "common/dcs/layer.h"
#include "common/dcs/troubles.h"
#include "common/ext/http.h"

extern const struct dcs_ops dcs_consul;

#define CONSUL_TOKEN_MAX 512

struct consul;
struct consul_call;
struct consul_reading;
struct consul_service;

struct consul_answer {
	const struct consul_said *said;
	const json_t *body; /* NULL: none, or no JSON */
	int64_t index;	    /* X-Consul-Index */
	int64_t sent_at_ms; /* of the attempt that was answered */
	bool before;	    /* an earlier attempt may have been carried out */
	int64_t again_ms;   /* SAYS_DELAY: until then; 0 = Consul does not say */
};
typedef void (*consul_done_fn)(struct consul *c, const struct consul_answer *a, void *arg);

struct consul_ask {
	const char *method, *path; /* "/v1/..." with its query */
	json_t *take_body;	   /* NULL = none */
	const char *what;	   /* for the log: "reading from Consul" */
	int64_t deadline_ms;
	int64_t waits_ms; /* the server may think for so long before it answers */
	bool fresh;	  /* once, on a connection of its own */
	consul_done_fn fn;
	void *arg;
};

struct consul_session {
	char id[DCS_LEASE]; /* "" = none */
	int64_t ttl_ms, sent_at_ms;
};

struct consul {
	struct dcs_layer l;
	struct http *http;
	struct rng rng;
	/* settings */
	char scope[LIMIT_NAME];
	char prefix[3 *
		    LIMIT_NAME]; /* "service/batman/": that of the layer without its first "/" */
	char base[LIMIT_URL];	 /* "http://127.0.0.1:8500" */
	char token[CONSUL_TOKEN_MAX], dc[LIMIT_NAME];
	char cacert[LIMIT_PATH], cert[LIMIT_PATH], key[LIMIT_PATH];
	enum http_verify verify;
	json_t *checks; /* that my session depends on */
	/* what the server told */
	int64_t ttl_min_ms; /* of a session */
	int64_t newest;	    /* index of all: a later session has a higher one, or is of another
			       history */
	int64_t seen_index; /* of the scope, by the last read */
	struct consul_session spare;
	struct consul_former former;
	/* acquire.c */
	char node_session[DCS_LEASE];	 /* that holds the key of my node; "" = none yet */
	char node[256], lease_node[256]; /* of that session, and of my lease */
	int64_t node_used_ms;
	bool node_renewing;
	struct troubles troubles;
	struct consul_call *calls;
	/* the view */
	struct consul_reading *watching;
	struct loop_timer watch_timer;
	int64_t watch_index; /* as the server said it; 0 = all is to be read */
	int64_t watch_asked_ms;
	bool rights_proven; /* the token may read every key */
	bool read_failed;
	struct consul_service *service; /* NULL in a tool */
};

/* request.c: one request with its budget and repeats. */
struct consul_call *consul_call(struct consul *c, const struct consul_ask *ask);
void consul_cancel(struct consul_call *call); /* no answer */
void consul_calls_drop(struct consul *c);
/* "/v1/kv/", a name that is escaped, "?recurse=1"; false: too long. */
MUST_USE bool consul_path(
	const char *first, const char *name, const char *query, char *out, size_t len);

/* acquire.c: the leader key and that of the leader's node. */
/* ask: the steps that put the leader key on a session of mine, the last of them its lock. */
void consul_take(struct consul *c, const struct dcs_call *call, const struct consul_ask *ask);
json_t *consul_take_back(const struct consul *c); /* steps: the leader gives its key away */
void consul_take_keep(struct consul *c);	  /* a session of mine is being renewed */

/* As Patroni has it. Consul ends a session when twice its ttl has passed, so a lost member is gone
 * after the configured ttl; promised is one. */
#define CONSUL_NO_DELAY "0.001s"

/* session.c */
typedef void (*consul_session_fn)(
	struct consul *c, const struct consul_session *s, const struct consul_answer *a, void *arg);
/* A new session; with it comes the proof whether this is the Consul of before. s is NULL when there
 * is none. */
void consul_session_make(struct consul *c, int64_t deadline_ms, consul_session_fn fn, void *arg);
/* For use: that one, if it was made just for the proof, else a new one. */
void consul_session_take(struct consul *c, int64_t deadline_ms, consul_session_fn fn, void *arg);
void consul_renew(struct consul *c, const char *id, bool fresh, int64_t deadline_ms,
	consul_done_fn fn, void *arg);
void consul_begin_anew(struct consul *c, const char *why);

/* read.c: every key of the scope, and the proof that none is hidden. */
struct consul_view {
	struct dcs_kv *kvs; /* taken over by the receiver */
	unsigned count;
	int64_t index;	  /* as the server said it */
	int64_t known;	  /* ... of all that was known when it was asked for */
	int64_t revision; /* in the order of all that this process has seen and written */
	int64_t sent_at_ms;
};
/* v is NULL when it could not be read. */
typedef void (*consul_read_fn)(
	struct consul *c, struct consul_view *v, const struct consul_said *said, void *arg);
/* index: answered when something is newer, or after wait_ms; 0 = at once. */
struct consul_reading *consul_read(struct consul *c, int64_t index, int64_t wait_ms,
	int64_t deadline_ms, consul_read_fn fn, void *arg);
void consul_read_cancel(struct consul_reading *r);

/* watch.c */
void consul_watch(struct dcs *d, dcs_watch_fn fn, void *arg);
void consul_watch_stop(struct consul *c);
void consul_watch_restart(struct consul *c, const char *why);
void consul_watch_doubt(struct consul *c, const char *why);

/* open.c */
enum err_code consul_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err);
enum err_code consul_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err);
void consul_close(struct dcs *d);

/* service.c: this member as a service of the local agent. */
MUST_USE enum err_code consul_service_set(struct consul *c, const json_t *section, struct err *err);
/* The member key is about to be written. True: the service has to go before, and fn is called when
 * it has; a late answer of the agent holds nothing up for long. */
bool consul_service_member(struct consul *c, const char *member, void (*fn)(void *arg), void *arg);
void consul_service_again(struct consul *c); /* the agent may have forgotten it */
void consul_service_done(struct consul *c);

/* consul.c */
extern const struct dcs_transport consul_transport;
