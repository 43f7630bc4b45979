/* See exchange.h. Pure. */
#include "worker/programs/heartbeat/exchange.h"

#include <string.h>

#include "common/core/limits.h"

#define VOTING_MS 10000 /* a vote is repeated for this long, because datagrams get lost */

void exchange_init(struct exchange *x, uint64_t id)
{
	memset(x, 0, sizeof(*x));
	x->report.id = id;
}

static int voter_index(const struct short_lease *lease, uint64_t id)
{
	for (int i = 0; lease->epoch > 0 && i < SHORT_LEASE_VOTERS; i++) {
		if (lease->voters[i] == id)
			return i;
	}
	return -1;
}

static bool same_lease(const struct short_lease *a, const struct short_lease *b)
{
	return memcmp(a, b, sizeof(*a)) == 0;
}

static int64_t pace_ms(const struct exchange *x)
{
	return x->own.epoch != 0 ? x->own.lease_ms : x->pace_lease_ms;
}

/* The time in which this member did not ask, or asked less often, is no interruption. */
static void take_pace(struct exchange *x, int64_t before_ms)
{
	if (before_ms == 0 || pace_ms(x) < before_ms)
		x->answered_ms = 0;
}

void exchange_set_peers(
	struct exchange *x, const uint64_t *ids, unsigned count, int64_t pace_lease_ms)
{
	struct exchange before = *x;
	for (unsigned i = 0; i < HEARTBEAT_PEERS; i++) {
		uint64_t id = i < count ? ids[i] : 0;
		int known = heartbeat_peer_index(&before.report, id);
		x->report.peers[i] = known >= 0 ? before.report.peers[known]
						: (struct heartbeat_peer){ .id = id };
		x->last_request_ms[i] = known >= 0 ? before.last_request_ms[known] : 0;
		x->report.asked_ms[i] = known >= 0 ? before.report.asked_ms[known] : 0;
	}
	x->pace_lease_ms = pace_lease_ms;
	take_pace(x, pace_ms(&before));
}

void exchange_set_lease(struct exchange *x, const struct short_lease *lease)
{
	int64_t before_ms = pace_ms(x);
	x->own = *lease;
	take_pace(x, before_ms);
	x->first_request_ms = 0;
	/* A voter takes a second request of the same millisecond for a duplicate. */
	x->request_at_ms = x->requested_ms + 1;
	x->report.epoch = lease->epoch;
	memset(x->report.granted_ms, 0, sizeof(x->report.granted_ms));
}

static void send_to_all(const struct exchange *x, struct datagram d, struct exchange_output *out)
{
	d.from = x->report.id;
	for (unsigned i = 0; i < HEARTBEAT_PEERS && x->report.peers[i].id != 0; i++) {
		d.to = x->report.peers[i].id;
		out->datagrams[out->count++] = d;
	}
}

/* ---- as the leader ---- */

/* Counts the leases that would have expired since the previous answer of any peer. Each lease has
 * its own interval between requests, and a silence can begin at the end of that interval. */
static void observe(struct exchange *x, int64_t sent_at_ms, int64_t now_ms)
{
	int64_t silence_ms = now_ms - x->answered_ms - short_lease_interval_ms(pace_ms(x));
	for (unsigned i = 0; i < OBSERVED_LEASES; i++) {
		int64_t age_ms = silence_ms + short_lease_interval_ms(observed_leases_ms[i]);
		x->report.expiries[i] += age_ms > short_lease_usable_ms(observed_leases_ms[i]);
	}
	x->report.observed_ms += sent_at_ms - x->answered_ms;
}

static bool all_have_answered(const struct exchange *x)
{
	for (unsigned i = 0; i < HEARTBEAT_PEERS && x->report.peers[i].id != 0; i++) {
		if (x->report.peers[i].answered_ms < x->requested_ms)
			return false;
	}
	return true;
}

static void take_answer(struct exchange *x, struct heartbeat_peer *peer, const struct datagram *d,
	int64_t now_ms, struct exchange_output *out)
{
	if (pace_ms(x) == 0 || d->sent_at_ms > now_ms || d->sent_at_ms < peer->answered_ms)
		return;
	if (d->sent_at_ms > x->answered_ms) {
		/* A peer that is new has restarted, and the leader would have used the DCS. */
		if (x->answered_ms != 0 && peer->answered_ms != 0)
			observe(x, d->sent_at_ms, now_ms);
		x->answered_ms = d->sent_at_ms;
	}
	if (peer->answered_ms == 0 || now_ms - peer->answered_ms > short_lease_doubt_ms(pace_ms(x)))
		peer->steady_since_ms = now_ms;
	peer->answered_ms = d->sent_at_ms;
	/* While all peers answer, one report for each request is enough, and wakes the worker less.
	 */
	out->reports = x->lacked_answer || all_have_answered(x);
	int voter = voter_index(&x->own, d->from);
	if (voter < 0 || !same_lease(&d->lease, &x->own))
		return;
	x->report.granted_ms[voter] = out->granted_ms = d->sent_at_ms;
}

/* PostgreSQL is fenced by then. If only the answers are lost, further requests would keep the
 * voters from voting until the DCS lease ends. */
static bool has_expired(const struct exchange *x, int64_t now_ms)
{
	int64_t from_ms = x->first_request_ms;
	for (unsigned i = 0; i < SHORT_LEASE_VOTERS; i++)
		from_ms = x->report.granted_ms[i] > from_ms ? x->report.granted_ms[i] : from_ms;
	return now_ms >= from_ms + short_lease_usable_ms(x->own.lease_ms);
}

static void request(struct exchange *x, int64_t now_ms, struct exchange_output *out)
{
	static const struct short_lease no_lease;
	out->reports = x->lacked_answer = !all_have_answered(x);
	x->requested_ms = now_ms;
	if (x->first_request_ms == 0)
		x->first_request_ms = now_ms;
	x->request_at_ms = now_ms + short_lease_interval_ms(pace_ms(x));
	send_to_all(x,
		(struct datagram){ .kind = DATAGRAM_REQUEST,
			.leader = x->report.id,
			.lease = has_expired(x, now_ms) ? no_lease : x->own,
			.sent_at_ms = now_ms },
		out);
}

/* ---- as a voter ---- */

static bool promises(struct exchange *x, const struct datagram *d, int64_t now_ms)
{
	struct promise *p = &x->promise;
	if (voter_index(&d->lease, x->report.id) < 0 ||
		d->lease.lease_ms < LIMIT_SHORT_LEASE_MIN_MS ||
		d->lease.lease_ms > LIMIT_SHORT_LEASE_MAX_MS)
		return false;
	bool continues =
		p->until_ms != 0 && p->leader == d->from && same_lease(&p->lease, &d->lease);
	if (!continues && d->lease.epoch <= p->lease.epoch)
		return false;
	*p = (struct promise){
		.leader = d->from, .lease = d->lease, .until_ms = now_ms + d->lease.lease_ms
	};
	x->report.past_epoch = 0;
	return true;
}

static void take_request(struct exchange *x, int peer, const struct datagram *d, int64_t now_ms,
	struct exchange_output *out)
{
	/* A request that somebody repeats must not delay a vote. */
	if (d->sent_at_ms <= x->last_request_ms[peer])
		return;
	x->last_request_ms[peer] = d->sent_at_ms;
	x->report.asked_ms[peer] = now_ms;
	out->datagrams[out->count++] = (struct datagram){ .kind = DATAGRAM_ANSWER,
		.from = x->report.id,
		.to = d->from,
		.leader = d->from,
		.lease = promises(x, d, now_ms) ? d->lease : (struct short_lease){ 0 },
		.sent_at_ms = d->sent_at_ms };
}

static void count_vote(struct exchange *x, const struct datagram *d, struct exchange_output *out)
{
	struct tally *t = &x->tally;
	int voter = voter_index(&d->lease, d->from);
	if (voter < 0 || d->lease.epoch < t->lease.epoch)
		return;
	if (t->leader != d->leader || !same_lease(&t->lease, &d->lease))
		*t = (struct tally){ .leader = d->leader, .lease = d->lease };
	t->voted[voter] = true;
	for (unsigned i = 0; i < SHORT_LEASE_VOTERS; i++) {
		if (t->lease.voters[i] != 0 && !t->voted[i])
			return;
	}
	out->reports |= x->report.ended_epoch != t->lease.epoch;
	x->report.ended_epoch = t->lease.epoch;
	x->report.ended_leader = t->leader;
}

static void vote(struct exchange *x, int64_t now_ms, struct exchange_output *out)
{
	struct promise *p = &x->promise;
	struct datagram d = {
		.kind = DATAGRAM_VOTE, .from = x->report.id, .leader = p->leader, .lease = p->lease
	};
	if (p->until_ms != 0)
		p->last_vote_ms = now_ms + VOTING_MS;
	p->until_ms = 0;
	p->vote_at_ms = now_ms + short_lease_interval_ms(p->lease.lease_ms);
	if (now_ms >= p->last_vote_ms) {
		p->vote_at_ms = 0;
		x->report.past_epoch = p->lease.epoch;
	}
	send_to_all(x, d, out);
	count_vote(x, &d, out);
}

/* ---- events ---- */

static void clear(struct exchange_output *out)
{
	out->count = 0;
	out->granted_ms = 0;
	out->reports = false;
}

void exchange_receive(
	struct exchange *x, const struct datagram *d, int64_t now_ms, struct exchange_output *out)
{
	int peer = heartbeat_peer_index(&x->report, d->from);
	clear(out);
	x->report.made_ms = now_ms;
	if (peer < 0 || d->to != x->report.id)
		return;
	switch (d->kind) {
	case DATAGRAM_REQUEST: take_request(x, peer, d, now_ms, out); break;
	case DATAGRAM_ANSWER: take_answer(x, &x->report.peers[peer], d, now_ms, out); break;
	case DATAGRAM_VOTE: count_vote(x, d, out); break;
	}
}

static int64_t vote_due_ms(const struct promise *p)
{
	return p->until_ms != 0 ? p->until_ms : p->vote_at_ms != 0 ? p->vote_at_ms : INT64_MAX;
}

static int64_t request_due_ms(const struct exchange *x)
{
	return pace_ms(x) != 0 ? x->request_at_ms : INT64_MAX;
}

void exchange_tick(struct exchange *x, int64_t now_ms, struct exchange_output *out)
{
	clear(out);
	x->report.made_ms = now_ms;
	if (now_ms >= request_due_ms(x))
		request(x, now_ms, out);
	if (now_ms >= vote_due_ms(&x->promise))
		vote(x, now_ms, out);
}

int64_t exchange_next_ms(const struct exchange *x)
{
	int64_t request_ms = request_due_ms(x), vote_ms = vote_due_ms(&x->promise);
	return request_ms < vote_ms ? request_ms : vote_ms;
}
