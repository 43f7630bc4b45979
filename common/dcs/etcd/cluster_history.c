/* Which history of etcd an answer belongs to. See cluster_history.h. */
#include "common/dcs/etcd/cluster_history.h"

#include <stdio.h>

#include "common/core/str.h"
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/ext/json.h"

#define PROOF_COUNT  3	  /* answers of the other history */
#define PROOF_MAX_MS 1000 /* a leader's lease must outlive it */

static bool read_header(const json_t *body, struct etcd_header *out)
{
	const json_t *h = json_object_get(body, "header");
	if (h == NULL)
		h = json_path(body, "result.header");
	out->cluster_id = json_string_value(json_object_get(h, "cluster_id"));
	out->term = etcd_int(json_object_get(h, "raft_term"));
	out->revision = etcd_int(json_object_get(h, "revision"));
	return out->cluster_id != NULL && out->term != 0;
}

static void forget_other(struct etcd_history *h)
{
	h->other_since_ms = 0;
	h->other_count = 0;
	h->asked = 0;
}

static void learn(struct etcd_history *h, const struct etcd_header *a, int64_t now_ms)
{
	str_copy_or_empty(h->cluster_id, sizeof(h->cluster_id), a->cluster_id);
	h->term = a->term > h->term ? a->term : h->term;
	h->revision = a->revision > h->revision ? a->revision : h->revision;
	h->heard_ms = now_ms;
	forget_other(h);
}

static bool all_asked(const struct etcd_history *h, unsigned endpoint_count)
{
	uint32_t all = endpoint_count >= 32 ? UINT32_MAX : (1u << endpoint_count) - 1;
	return (h->asked & all) == all;
}

/* Until when somebody may lead who had the key in the old history: nobody renewed there after the
 * new one had begun to answer. */
static void take_up(
	struct etcd_history *h, const struct etcd_header *a, int64_t now_ms, int64_t ttl_ms)
{
	int64_t until_ms = h->other_since_ms + ttl_ms;
	(void)snprintf(h->told, sizeof(h->told),
		"cluster id %s, term %lld, revision %lld before; now %s, %lld, %lld", h->cluster_id,
		(long long)h->term, (long long)h->revision, a->cluster_id, (long long)a->term,
		(long long)a->revision);
	h->term = h->revision = 0;
	learn(h, a, now_ms);
	h->leader_until_ms = until_ms;
	h->taken_ms = now_ms;
}

enum etcd_source etcd_history_take(struct etcd_history *h, const json_t *body, bool by_quorum,
	int64_t sent_at_ms, int64_t now_ms, int64_t ttl_ms, unsigned endpoint,
	unsigned endpoint_count)
{
	struct etcd_header a;
	return read_header(body, &a) ? etcd_history_hear(h, &a, by_quorum, sent_at_ms, now_ms,
					       ttl_ms, endpoint, endpoint_count)
				     : ETCD_FROM_KNOWN;
}

enum etcd_source etcd_history_hear(struct etcd_history *h, const struct etcd_header *a,
	bool by_quorum, int64_t sent_at_ms, int64_t now_ms, int64_t ttl_ms, unsigned endpoint,
	unsigned endpoint_count)
{
	if (a->cluster_id == NULL)
		return ETCD_FROM_KNOWN;
	bool same_id = str_eq(a->cluster_id, h->cluster_id);
	/* Perhaps a late word of the history before this one. */
	if (h->taken_ms != 0 && sent_at_ms < h->taken_ms)
		return ETCD_FROM_STALE;
	if (!by_quorum) {
		/* It proves nothing, and must not speak for a history that is gone. */
		if (h->cluster_id[0] == '\0' || (same_id && a->term >= h->term))
			return ETCD_FROM_KNOWN;
		return ETCD_FROM_STALE;
	}
	/* What was sent before we saw the higher numbers may have overtaken them. */
	bool behind = a->term < h->term || a->revision < h->revision;
	if (h->cluster_id[0] == '\0' || (same_id && (!behind || sent_at_ms <= h->heard_ms))) {
		learn(h, a, now_ms);
		return ETCD_FROM_KNOWN;
	}
	if (h->other_since_ms == 0)
		h->other_since_ms = now_ms;
	h->other_count++;
	h->asked |= 1u << (endpoint % 32);
	int64_t proof_ms = ttl_ms / 20 < PROOF_MAX_MS ? ttl_ms / 20 : PROOF_MAX_MS;
	if (h->other_count < PROOF_COUNT || now_ms - h->other_since_ms < proof_ms ||
		!all_asked(h, endpoint_count))
		return ETCD_FROM_OTHER;
	take_up(h, a, now_ms, ttl_ms);
	return ETCD_FROM_NEW;
}

void etcd_history_silent(struct etcd_history *h, unsigned endpoint)
{
	if (h->other_since_ms != 0)
		h->asked |= 1u << (endpoint % 32);
}

bool etcd_history_behind(const struct etcd_history *h, const json_t *body, int64_t sent_at_ms)
{
	struct etcd_header a;
	return read_header(body, &a) && sent_at_ms > h->heard_ms && a.revision < h->revision;
}

void etcd_history_renumber(struct etcd_history *h)
{
	h->asked = 0;
}
