/* With fast_failover, a replica that holds the virtual IP promises to remove it soon after it has
 * lost both the DCS and the leader. So the leader need not wait for the lease of a lost holder. The
 * answers of the leader's heartbeat process, the watcher, extend the promise without a write to the
 * DCS. tests/model/README.md describes the protocol. This code does no I/O and reads no clock. */
#pragma once
#include "common/model/settings.h"

/* As in struct vip_key. Zeros are no promise. */
struct vip_terms {
	int64_t watcher, watched_ms;
};

/* The holder's state. A new worker begins with zeros. */
struct vip_promise {
	int64_t until_ms;	   /* when the address must be removed; 0 = there is no promise */
	struct vip_terms extended; /* the terms on which answers extend until_ms */
	int64_t written_ms;	   /* when the write with those terms was sent */
	int64_t rest_until_ms;	   /* it makes no promise before this time */
};

static inline bool vip_terms_equal(struct vip_terms a, struct vip_terms b)
{
	return a.watcher == b.watcher && a.watched_ms == b.watched_ms;
}

static inline struct vip_terms vip_terms_of(const struct vip_key *key)
{
	return (struct vip_terms){ key->watcher, key->watched_ms };
}

/* The length of a promise that is made now, or 0. */
int64_t vip_promise_ms(const struct settings *set);

/* ---- as the holder ---- */

/* What the next write should promise. Lowers *wake_ms to the time at which that may change. */
struct vip_terms vip_promise_wanted(const struct vip_promise *p, const struct settings *set,
	const struct cluster *c, const struct heartbeat_report *report, int64_t now_ms,
	int64_t *wake_ms);
void vip_promise_sent(struct vip_promise *p, struct vip_terms terms, int64_t now_ms);
void vip_promise_written(struct vip_promise *p, struct vip_terms terms, int64_t sent_ms);
/* Call this in each step, before until_ms is read. */
void vip_promise_extend(
	struct vip_promise *p, const struct settings *set, const struct heartbeat_report *report);

/* ---- as the leader ---- */

/* Whether the holder must have removed the address. seen_ms: since when the key is unchanged. */
bool vip_promise_is_over(
	const struct cluster *c, const struct heartbeat_report *report, int64_t seen_ms);
/* The same for a holder of an earlier release: the time at which its promise is over, or INT64_MAX.
 * leader_ms: since when this member leads. */
int64_t vip_older_promise_ms(const struct cluster *c, const struct heartbeat_report *report,
	int64_t seen_ms, int64_t leader_ms);
