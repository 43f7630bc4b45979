/* What an answer of etcd's API v2 means for the request that it was given to, and the nodes in it.
 * Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/ext/http.h"

enum etcd2_verdict {
	ETCD2_OK = 0,
	ETCD2_COMPARE,	 /* the key has another value or index, or is there already */
	ETCD2_ABSENT,	 /* there is no such key */
	ETCD2_CLEARED,	 /* a watch from an index that is too old */
	ETCD2_DENIED,	 /* a lasting no, the same from every member */
	ETCD2_NO_API,	 /* this etcd does not offer API v2 */
	ETCD2_ELSEWHERE, /* not this member, or not now: the next one, later this one again */
};

struct etcd2_said {
	enum etcd2_verdict verdict;
	bool undone;	  /* the request was certainly not carried out */
	const char *hint; /* what to do, or NULL; lives for ever */
	char text[160];	  /* the server's own words */
};

/* body: the answer as JSON, NULL when it is none or there was no answer. */
void etcd2_read_answer(const struct http_reply *r, const json_t *body, struct etcd2_said *out);

struct etcd2_node {
	const char *key, *value; /* borrowed; value never NULL */
	size_t value_len;
	int64_t created, modified;
	bool is_dir;
};
/* False: not a node. */
MUST_USE bool etcd2_read_node(const json_t *node, struct etcd2_node *out);
