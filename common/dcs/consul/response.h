/* What an answer of Consul means. Its errors are plain text, and the status alone tells little: a
 * lost session is a 500, a failed condition and a missing right are both a 409. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/dcs/decode.h"
#include "common/ext/http.h"

enum consul_verdict {
	CONSUL_SAYS_OK = 0,
	CONSUL_SAYS_NONE,    /* there is no such key, or no such session */
	CONSUL_SAYS_NO,	     /* a condition did not hold: nothing was written */
	CONSUL_SAYS_GONE,    /* the session of a write does not exist */
	CONSUL_SAYS_DELAY,   /* nobody holds the key, and nobody may for a while */
	CONSUL_SAYS_SHORT,   /* a session has to live longer: min_ttl_ms */
	CONSUL_SAYS_REFUSED, /* a lasting refusal */
	CONSUL_SAYS_AGAIN,   /* no answer, or one that tells nothing */
};

struct consul_said {
	enum consul_verdict verdict;
	bool undone;	  /* the request was certainly not carried out */
	const char *hint; /* what to do; NULL: nothing to say */
	int64_t min_ttl_ms;
	char text[240]; /* the server's own words */
};

#define CONSUL_TTL_MIN_MS 10000 /* of a session, unless the server says otherwise */

/* path: of the request, or its URL. body: of r, when it is JSON. */
void consul_read_answer(
	const char *path, const struct http_reply *r, const json_t *body, struct consul_said *out);
/* "1m30s", "15.0s", "500ms"; 0: not understood. */
int64_t consul_duration_ms(const char *text);
int64_t consul_index(const struct http_reply *r); /* X-Consul-Index; 0 = none */
/* Of the last key that a transaction has touched, which is the one that it was for; 0 = none. */
int64_t consul_txn_version(const json_t *body);
/* Every step failed because there is no such key. */
bool consul_txn_absent(const json_t *body);
/* A listing to keys and values; the number of them, or -1 without memory. */
int consul_read_kvs(const json_t *body, const char *prefix, struct dcs_kv **out);
