/* Where etcd is, the same for its two interfaces: configured endpoints, SRV records, TLS, and how a
 * budget is shared out over several endpoints. Worker and ctl. */
#pragma once
#include "common/core/rng.h"
#include "common/dcs/dcs.h"
#include "common/ext/http.h"

#define ETCD_ENDPOINTS_MAX 32

struct etcd_hosts {
	struct http *http;
	struct rng *rng;
	void (*found)(void *arg); /* the first endpoints are there */
	void *arg;
	bool closing;
	char protocol[8];
	char user[LIMIT_NAME], password[LIMIT_NAME * 2]; /* from the url option */
	char cacert[LIMIT_PATH], cert[LIMIT_PATH], key[LIMIT_PATH];
	bool fixed;		       /* use_proxies: no discovery */
	char srv[256], srv_suffix[64]; /* endpoints by SRV records; "" = not */
	struct etcd_search *search;    /* under way; NULL = none */
	int64_t searched_ms;
	bool srv_told; /* that nothing was found */
	/* "http://host:port". None before the first SRV records are there: calls wait. */
	char list[ETCD_ENDPOINTS_MAX][LIMIT_URL];
	char seeds[ETCD_ENDPOINTS_MAX][LIMIT_URL];
	unsigned count, seed_count, current;
};

/* endpoints.c. word: of the section, for messages. */
MUST_USE enum err_code etcd_hosts_set(
	struct etcd_hosts *h, const json_t *section, const char *word, struct err *err);
void etcd_hosts_add(char (*list)[LIMIT_URL], unsigned *count, const char *url);
void etcd_hosts_next(struct etcd_hosts *h);
/* etcd could not be asked where else it is: what was configured is tried again, too. */
void etcd_hosts_reseed(struct etcd_hosts *h);
static inline const char *etcd_hosts_current(const struct etcd_hosts *h)
{
	return h->list[h->current % h->count];
}
/* Share of one attempt when so much of the budget is left. */
int64_t etcd_hosts_share_ms(const struct etcd_hosts *h, int64_t left_ms, bool one_try);
int64_t etcd_int(const json_t *v); /* number or text; 0 when neither */
/* A scalar by its text: a password of digits is a number in YAML. */
MUST_USE enum err_code etcd_text(char *dst, size_t len, const json_t *section, const char *word,
	const char *key, struct err *err);

/* srv.c */
MUST_USE enum err_code etcd_search_set(
	struct etcd_hosts *h, const json_t *section, const char *word, struct err *err);
int64_t etcd_search_next_ms(const struct etcd_hosts *h); /* not before; 0: any time */
void etcd_search_start(struct etcd_hosts *h);		 /* unless one runs or has just ended */
void etcd_search_drop(struct etcd_hosts *h);
