/* The lease manager's initial state, and the functions that only read its state. */
#include "worker/ha/lease/keeper_state.h"

#include "common/model/defaults.h"

void keeper_init(struct keeper *k, uint64_t lease_seq, int64_t inherited_until_ms, int64_t now_ms)
{
	*k = (struct keeper){
		.phase = KEEPER_START,
		.seq = lease_seq,
		.ack_seq = lease_seq,
		.ttl_ms = DEFAULT_TTL_S * 1000,
		.loop_wait_ms = DEFAULT_LOOP_WAIT_S * 1000,
		.retry_timeout_ms = DEFAULT_RETRY_TIMEOUT_S * 1000,
		/* Keep the previous worker's leader key until the first HA cycle has run. */
		.verdict = VERDICT_HOLD,
		.verdict_at_ms = now_ms,
		.lease_until_ms = inherited_until_ms,
		.acked_until_ms = inherited_until_ms,
		.supervisor_has_none = inherited_until_ms == 0,
	};
	k->lease_ttl_ms = k->ttl_ms;
}

bool keeper_verdict_holds(const struct keeper *k, int64_t now_ms)
{
	return k->verdict == VERDICT_HOLD &&
	       now_ms - k->verdict_at_ms <= 2 * k->loop_wait_ms + k->retry_timeout_ms;
}

int64_t keeper_gentle_of(int64_t lease_until_ms, int64_t ttl_ms)
{
	return lease_until_ms - settings_fence_margin_ms(ttl_ms) - ttl_ms / 6;
}

bool keeper_in_failsafe(const struct keeper *k)
{
	return k->failsafe_until_ms > k->lease_until_ms;
}

bool keeper_busy(const struct keeper *k)
{
	return k->phase == KEEPER_ACQUIRING || k->phase == KEEPER_ADOPTING ||
	       k->phase == KEEPER_REGAINING;
}

enum keeper_key keeper_key_of(const struct keeper *k, int64_t now_ms)
{
	enum ha_lock lock = keeper_lock(k, now_ms);
	if (lock == LOCK_HELD)
		return KEEPER_KEY_MINE;
	/* The caller must wait, because a new request for the leader key would cancel the one in
	 * progress, such as the move of the key to this worker's lease. */
	if (lock == LOCK_UNCERTAIN || keeper_busy(k) || k->phase == KEEPER_ZEROING ||
		k->phase == KEEPER_RELEASING)
		return KEEPER_KEY_WAIT;
	return KEEPER_KEY_ASK;
}

int64_t keeper_lease_until_ms(const struct keeper *k)
{
	return max64(k->lease_until_ms, k->failsafe_until_ms);
}

int64_t keeper_gentle_ms(const struct keeper *k)
{
	int64_t until = keeper_lease_until_ms(k);
	return until ? keeper_gentle_of(until, keeper_in_failsafe(k) ? k->ttl_ms : k->lease_ttl_ms)
		     : 0;
}

/* The interval is based on the lease that the DCS guarantees, which may be shorter than ttl. */
int64_t keeper_renew_interval_ms(const struct keeper *k)
{
	return min64(k->lease_ttl_ms / 3, k->loop_wait_ms);
}

int64_t keeper_first_gap_ms(const struct keeper *k)
{
	return max64(min64(k->ttl_ms / 20, 300), 1);
}

uint32_t keeper_policy(const struct keeper *k)
{
	if (k->paused && !k->pause_enforce)
		return POLICY_PAUSED;
	return keeper_in_failsafe(k) ? POLICY_FAILSAFE : POLICY_ENFORCE;
}

bool keeper_may_renew(const struct keeper *k, int64_t now_ms)
{
	if (k->phase != KEEPER_HOLDING && k->phase != KEEPER_ADOPTING)
		return false;
	/* In KEEPER_ADOPTING, a renewal moves the leader key from the previous worker's DCS lease
	 * to this worker's. If ttl was lowered, wait until the supervisor has accepted the shorter
	 * lease. The moved key could otherwise expire before the supervisor fences PostgreSQL. */
	if (k->phase == KEEPER_ADOPTING && k->ttl_seq)
		return false;
	return keeper_verdict_holds(k, now_ms) && !k->supervisor_silent;
}

bool keeper_may_regain(const struct keeper *k, int64_t now_ms, int64_t until_ms)
{
	int64_t lease_until_ms = min64(k->lease_until_ms, k->acked_until_ms);
	bool lasts = lease_until_ms > now_ms &&
		     until_ms < keeper_gentle_of(lease_until_ms, k->lease_ttl_ms);
	return lasts && !keeper_in_failsafe(k) && !k->paused && !k->supervisor_silent &&
	       !k->pending && !k->armed && keeper_verdict_holds(k, now_ms);
}

/* Whether to retry a renewal that has no response. Retries stop when the primary's demotion is due,
 * except in KEEPER_ADOPTING. In that phase a new worker is still trying to move the leader key from
 * the previous worker's DCS lease to its own. */
bool keeper_may_resend(const struct keeper *k, int64_t now_ms)
{
	int64_t gentle = keeper_gentle_ms(k);
	return k->unanswered_since_ms && k->resend_at_ms &&
	       (!gentle || now_ms < gentle || k->phase == KEEPER_ADOPTING);
}

/* Returns when to retry a renewal that has no response. Time in which the worker was busy postpones
 * the retry: each retry opens a new connection, and the TLS handshakes could leave no time to read
 * a response. The limit of ttl/10 ensures that a worker that is never idle still retries. */
int64_t keeper_resend_due_ms(const struct keeper *k)
{
	return k->resend_at_ms + min64(k->busy_ms - k->resend_busy_ms, k->ttl_ms / 10);
}

/* Whether to send the last lease report to the supervisor again. Any report is repeated until the
 * supervisor responds. A report that the lease has ended (the leader key is lost or about to be
 * released) is repeated until it is accepted, because the supervisor refuses it while PostgreSQL
 * may still write. */
bool keeper_report_open(const struct keeper *k)
{
	bool zero_wanted = k->phase == KEEPER_ZEROING || k->lost;
	return (k->ack_seq != k->seq || zero_wanted) && !k->supervisor_silent;
}

int64_t keeper_next_ms(const struct keeper *k, int64_t now_ms)
{
	int64_t next = INT64_MAX;
	if (k->pending)
		next = min64(next, k->pending_deadline_ms);
	if (k->phase == KEEPER_REGAINING)
		next = min64(next, k->regain_until_ms);
	if (k->reread_until_ms)
		next = min64(next, k->reread_until_ms);
	if (k->resume_at_ms)
		next = min64(next, k->resume_at_ms);
	if (keeper_report_open(k))
		next = min64(next, k->report_made_ms + KEEPER_ACK_WAIT_MS);
	if (keeper_may_renew(k, now_ms)) {
		next = min64(next, k->renew_at_ms);
		if (keeper_may_resend(k, now_ms))
			next = min64(next, keeper_resend_due_ms(k));
	}
	return max64(next, now_ms + 1);
}

enum ha_lock keeper_lock(const struct keeper *k, int64_t now_ms)
{
	switch (k->phase) {
	case KEEPER_START:
	case KEEPER_ADOPTING:
		return keeper_lease_until_ms(k) > now_ms || k->phase == KEEPER_ADOPTING
			       ? LOCK_UNCERTAIN
			       : LOCK_NONE;
	case KEEPER_HOLDING: {
		bool late = k->unanswered_since_ms &&
			    now_ms - k->unanswered_since_ms > 3 * keeper_first_gap_ms(k);
		if (k->acked_until_ms > now_ms && k->lease_until_ms > now_ms && !late)
			return LOCK_HELD;
		return LOCK_UNCERTAIN;
	}
	case KEEPER_REGAINING: return LOCK_UNCERTAIN;
	case KEEPER_IDLE: return k->lost ? LOCK_LOST : LOCK_NONE;
	case KEEPER_ACQUIRING:
	case KEEPER_ZEROING:
	case KEEPER_RELEASING: return LOCK_NONE;
	}
	return LOCK_NONE;
}

bool keeper_lease_is_over(const struct keeper *k, int64_t now_ms)
{
	return keeper_lease_until_ms(k) <= now_ms && k->acked_until_ms <= now_ms;
}
