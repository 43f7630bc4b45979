/* The etcd v3 transport, over the JSON gateway, below common/dcs/layer.h. Only the table is
 * exported to the rest; the other declarations are shared by the files of the backend. */
#pragma once
#include "common/core/rng.h"
#include "common/dcs/etcd/client.h"
#include "common/dcs/troubles.h"
#include "common/ext/b64.h"
#include "common/ext/http.h"

extern const struct dcs_ops dcs_etcd3;

#define ETCD_CURRENT	   DCS_ANYWHERE
#define ETCD_TOPOLOGY_TTLS 10 /* the members of the store are asked for once in so many ttl */
#define ETCD_MEMBERS	   "/cluster/member/list"
#define ETCD_KEEPALIVE	   "/lease/keepalive"

struct etcd3;
struct etcd_call;

/* What the server said. */
enum etcd_answer {
	ETCD_ANSWER_OK = 0,
	ETCD_ANSWER_LEASE_GONE, /* requested lease not found */
	ETCD_ANSWER_DENIED,	/* permission, bad request: a lasting refusal */
	ETCD_ANSWER_UNKNOWN,	/* no answer within the budget, or one that tells nothing */
	ETCD_ANSWER_TOO_LARGE,	/* unknown, and it would be so again */
	ETCD_ANSWER_LOGIN_OFF,	/* to a login: the server asks for none */
};
typedef void (*etcd_done_fn)(struct etcd3 *e, enum etcd_answer a, const json_t *body,
	int64_t sent_at_ms, const char *text, void *arg);

#define ETCD_TOKEN_MAX 2048 /* a signed one (JWT) by a key of 4096 bits has 800 */

struct etcd3 {
	struct dcs_layer l;
	struct http *http;
	struct rng rng;
	struct etcd_hosts hosts;
	unsigned answered_at; /* endpoint of the answer that is being delivered */
	bool maybe_before;    /* an earlier attempt of it may have been carried out */
	struct loop_timer topology_timer;
	int64_t topology_ms;
	bool topology_running, topology_refused;
	struct etcd_look *look; /* at what the store names; NULL = none under way */
	/* gateway */
	char api[12]; /* "/v3" once known, "" before */
	/* authentication */
	char username[LIMIT_NAME], password[LIMIT_NAME * 2];
	char token[ETCD_TOKEN_MAX], token_before[ETCD_TOKEN_MAX];
	int64_t token_ms; /* when it was fetched */
	bool auth_running, auth_off;
	struct etcd_call *auth_waiters;
	int64_t auth_failed_ms;
	char login_refused[300]; /* what the server said to the last login; "" = not refused */
	int64_t login_ms;	 /* the time that one login gets */
	unsigned login_shift;	 /* the next one begins at another endpoint */
	struct etcd_history history;
	struct etcd_client client;
	struct troubles troubles;
	int64_t doubtful_ms; /* since when answers may mean a wrong port; 0 = they do not */
	/* the reads that the stream begins with */
	bool paged;	 /* the view is read in pages, collected here; a broken read starts anew */
	bool large_told; /* that pages are needed; until one answer holds the view again */
	struct dcs_kv *page_kvs;
	unsigned page_count;
	char *page_from; /* base64 */
	int64_t page_revision;
};

/* request.c: one request with its login, until it is answered or its time is up. With an
 * endpoint: there first, on a connection of its own, and every endpoint at most once. */
void etcd_call(struct etcd3 *e, const char *path, json_t *take_body, int64_t deadline_ms,
	int endpoint, etcd_done_fn fn, void *arg);
void etcd_call_attempt(struct etcd_tries *t);
void etcd_call_give_up(struct etcd_tries *t, const char *why);
void etcd_http_request(struct etcd3 *e, struct http_request *req);

/* members.c */
void etcd_topology_start(struct etcd3 *e);
void etcd_refresh_topology(struct dcs_layer *l);
void etcd_look_drop(struct etcd3 *e);

/* open.c */
enum err_code etcd_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err);
enum err_code etcd_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err);
void etcd_close(struct dcs *d);

/* etcd3.c */
extern const struct dcs_transport etcd3_transport;
json_t *etcd_range_json(const struct etcd3 *e); /* every key below the prefix */

/* watch.c */
void etcd_watch(struct dcs *d, dcs_watch_fn fn, void *arg);
void etcd_watch_read(struct dcs_layer *l);
void etcd_watch_open(struct dcs_layer *l);
bool etcd_watch_take(struct dcs_layer *l, const char *line, size_t len);
void etcd_pages_drop(struct etcd3 *e);
/* Range answer to key-value array; returns the number, -1 without memory. */
int etcd_read_kvs(const struct etcd3 *e, const json_t *body, struct dcs_kv **out);
