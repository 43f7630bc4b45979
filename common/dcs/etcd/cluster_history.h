/* Is this answer from the etcd that we know? Two kinds are not. A member that fell behind or lost
 * its quorum tells old things; it must not be heard. And an etcd that was restored from a snapshot
 * or wiped begins its history anew, mostly with the same cluster id; it must be heard, or nobody
 * leads any more. Pure: no I/O, no clock.
 *
 * What tells them apart: reads and writes of keys need a quorum, so a stale member cannot answer
 * them. Their terms and revisions never go back within one history, for requests that were sent
 * after the higher ones had been seen. If they do, another history speaks. It is taken up when
 * every endpoint was asked since, none of them told of the old one, and several answers and some
 * time have passed. Until then nothing that it says counts. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

enum etcd_source {
	ETCD_FROM_KNOWN = 0, /* of the history that we know */
	ETCD_FROM_STALE,     /* of a member that is behind */
	ETCD_FROM_OTHER,     /* of another history, which is not taken up (yet) */
	ETCD_FROM_NEW,	     /* of another history, which is taken up with this answer */
};

struct etcd_history {
	char cluster_id[32]; /* "" = nothing known */
	int64_t term, revision;
	int64_t heard_ms; /* the last answer that a quorum stands behind */
	int64_t taken_ms; /* since when this is the known one, if there was another before */
	/* Another one, as long as nobody tells of the known one. */
	int64_t other_since_ms; /* 0 = none */
	unsigned other_count;
	uint32_t asked; /* endpoints that did not tell of the known one since then */
	/* The one before this may have had a leader whose lease lasts until then. */
	int64_t leader_until_ms;
	char told[200]; /* of the change, for the log */
};

struct etcd_header {
	const char *cluster_id; /* NULL: the answer has no header */
	int64_t term, revision;
};
/* An answer with a header came from an endpoint. by_quorum: only a member with a quorum can give
 * it.
 */
enum etcd_source etcd_history_hear(struct etcd_history *h, const struct etcd_header *a,
	bool by_quorum, int64_t sent_at_ms, int64_t now_ms, int64_t ttl_ms, unsigned endpoint,
	unsigned endpoint_count);
/* The same for an answer of API v3. */
enum etcd_source etcd_history_take(struct etcd_history *h, const json_t *body, bool by_quorum,
	int64_t sent_at_ms, int64_t now_ms, int64_t ttl_ms, unsigned endpoint,
	unsigned endpoint_count);
/* An endpoint gave no answer that counts. */
void etcd_history_silent(struct etcd_history *h, unsigned endpoint);
/* An answer that says that something is gone, from a member that has not seen what we have. */
bool etcd_history_behind(const struct etcd_history *h, const json_t *body, int64_t sent_at_ms);
/* The numbers of the endpoints changed: all must be asked again. */
void etcd_history_renumber(struct etcd_history *h);
