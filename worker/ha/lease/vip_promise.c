/* Both sides of the promise of a replica that holds the virtual IP. */
#include "worker/ha/lease/vip_promise.h"

#include "common/core/minmax.h"

/* JSON has no unsigned numbers. */
static int64_t watcher_of(uint64_t heartbeat_id)
{
	return (int64_t)(heartbeat_id & INT64_MAX);
}

/* The index of that member in report->peers, or -1. m may be NULL. */
static int index_of(const struct member *m, const struct heartbeat_report *report)
{
	return m != NULL && m->has_heartbeat
		       ? heartbeat_peer_index(report, heartbeat_id(m->heartbeat_key))
		       : -1;
}

int64_t vip_promise_ms(const struct settings *set)
{
	return set->pause || set->failsafe_mode ? 0 : settings_silence_ms(set);
}

/* ---- as the holder ---- */

/* A promise is withdrawn as soon as the watcher is in doubt, which leaves half of its length for
 * the write. So is one that answers no longer extend, and the next write then makes a new one. */
struct vip_terms vip_promise_wanted(const struct vip_promise *p, const struct settings *set,
	const struct cluster *c, const struct heartbeat_report *report, int64_t now_ms,
	int64_t *wake_ms)
{
	static const struct vip_terms none;
	int leader = index_of(cluster_leader_peek(c), report);
	if (vip_promise_ms(set) == 0 || leader < 0 || now_ms < p->rest_until_ms)
		return none;
	const struct heartbeat_peer *peer = &report->peers[leader];
	struct vip_terms terms = { watcher_of(peer->id), vip_promise_ms(set) };
	int64_t doubt_at_ms = peer->answered_ms + short_lease_doubt_ms(terms.watched_ms);
	bool had_gap = vip_terms_equal(terms, p->extended) && peer->steady_since_ms > p->written_ms;
	if (peer->answered_ms == 0 || now_ms >= doubt_at_ms || had_gap)
		return none;
	*wake_ms = min64(*wake_ms, doubt_at_ms);
	return terms;
}

/* A write may take effect without a response, so its promise binds from now on. Until the response
 * the key may have the old terms or the new ones, and no answer extends both. */
void vip_promise_sent(struct vip_promise *p, struct vip_terms terms, int64_t now_ms)
{
	if (terms.watched_ms == 0)
		return;
	int64_t until_ms = now_ms + short_lease_usable_ms(terms.watched_ms);
	p->until_ms = p->until_ms != 0 ? min64(p->until_ms, until_ms) : until_ms;
	if (!vip_terms_equal(terms, p->extended))
		p->extended = (struct vip_terms){ 0 };
}

void vip_promise_written(struct vip_promise *p, struct vip_terms terms, int64_t sent_ms)
{
	p->until_ms = terms.watched_ms != 0 ? sent_ms + short_lease_usable_ms(terms.watched_ms) : 0;
	p->extended = terms;
	p->written_ms = sent_ms;
}

/* After a gap in the answers the leader may have taken the address, so a later answer extends
 * nothing. pgregent-heartbeat judges gaps by the length in effect, which must be the promised one.
 */
void vip_promise_extend(
	struct vip_promise *p, const struct settings *set, const struct heartbeat_report *report)
{
	if (p->extended.watched_ms != settings_silence_ms(set))
		p->extended = (struct vip_terms){ 0 };
	for (unsigned i = 0; p->extended.watched_ms != 0 && i < HEARTBEAT_PEERS; i++) {
		const struct heartbeat_peer *peer = &report->peers[i];
		if (peer->answered_ms != 0 && watcher_of(peer->id) == p->extended.watcher &&
			peer->steady_since_ms <= p->written_ms)
			p->until_ms = max64(p->until_ms,
				peer->answered_ms + short_lease_usable_ms(p->extended.watched_ms));
	}
}

/* ---- as the leader ---- */

/* The silence is measured up to the time of the report. The heartbeat process may have answered the
 * holder since then. */
bool vip_promise_is_over(
	const struct cluster *c, const struct heartbeat_report *report, int64_t seen_ms)
{
	const struct vip_key *key = &c->vip;
	int holder = index_of(cluster_member_peek(c, key->member), report);
	return key->watched_ms != 0 && report->id != 0 && key->watcher == watcher_of(report->id) &&
	       holder >= 0 && report->asked_ms[holder] != 0 &&
	       report->made_ms >= max64(seen_ms, report->asked_ms[holder]) + key->watched_ms;
}

/* Only writes extend such a promise. It is used only if the holder's heartbeat is silent too, so
 * that a new worker or an election in the DCS moves nothing. */
int64_t vip_older_promise_ms(const struct cluster *c, const struct heartbeat_report *report,
	int64_t seen_ms, int64_t leader_ms)
{
	int holder = index_of(cluster_member_peek(c, c->vip.member), report);
	int64_t heard_ms = max64(holder >= 0 ? report->peers[holder].answered_ms : 0, leader_ms);
	return c->vip.short_ms != 0
		       ? max64(seen_ms + c->vip.short_ms, heard_ms + c->vip.short_ms / 2)
		       : INT64_MAX;
}
