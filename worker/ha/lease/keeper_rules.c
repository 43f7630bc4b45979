/* The lease manager (see keeper_rules.h). A lease starts when its renewal is sent, not when the DCS
 * responds. The key is released only after the supervisor has accepted the end of the lease. */
#include "worker/ha/lease/keeper_rules.h"

#include <string.h>

#include "common/core/invariant.h"
#include "worker/ha/lease/keeper_state.h"

static struct keeper_action *add(struct keeper_plan *plan, enum keeper_action_kind kind)
{
	INVARIANT(plan->count < KEEPER_ACTIONS_MAX);
	struct keeper_action *a = &plan->actions[plan->count++];
	*a = (struct keeper_action){ .kind = kind };
	return a;
}

static void wake(struct keeper_plan *plan)
{
	for (unsigned i = 0; i < plan->count; i++)
		if (plan->actions[i].kind == KEEPER_WAKE)
			return;
	add(plan, KEEPER_WAKE);
}

/* Reports the lease to the supervisor. sent_at_ms is when the renewal was sent. It is raised to the
 * value in the previous report if needed, because the supervisor refuses an earlier time. */
static void report(struct keeper *k, struct keeper_plan *plan, int64_t sent_at_ms, int64_t until_ms,
	int64_t now_ms)
{
	struct keeper_action *a = add(plan, KEEPER_REPORT);
	k->last_sent_at_ms = max64(k->last_sent_at_ms, sent_at_ms);
	k->report_sent_at_ms = k->last_sent_at_ms;
	k->report_until_ms = until_ms;
	k->report_made_ms = now_ms;
	k->report_policy = keeper_policy(k);
	k->supervisor_has_none = false;
	a->seq = ++k->seq;
	a->sent_at_ms = k->report_sent_at_ms;
	a->lease_until_ms = until_ms;
	a->ttl_ms = keeper_in_failsafe(k) ? k->ttl_ms : k->lease_ttl_ms;
	a->policy = k->report_policy;
	a->pause_enforce = k->pause_enforce;
}

static void take_pause(struct keeper *k)
{
	k->paused = k->next_paused;
	k->pause_enforce = k->next_pause_enforce;
	k->resume_at_ms = 0;
}

/* Reports a changed fencing policy to the supervisor, without waiting for a lease renewal. */
static void report_pause(struct keeper *k, struct keeper_plan *plan, int64_t now_ms)
{
	if (keeper_policy(k) != k->report_policy && k->phase != KEEPER_ZEROING)
		report(k, plan, k->report_sent_at_ms ? k->report_sent_at_ms : now_ms,
			keeper_lease_until_ms(k), now_ms);
}

/* Applies a change of maintenance mode, which turns fencing off or on. */
static void set_pause(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	bool was_free = k->paused && !k->pause_enforce;
	bool is_free = ev->paused && !ev->pause_enforce;
	k->next_paused = ev->paused;
	k->next_pause_enforce = ev->pause_enforce;
	/* Keep fencing off until a query confirms that this standby is in recovery. Without a lease
	 * or a recent confirmation, the supervisor would kill it as a possible primary. The wait is
	 * limited, because an unresponsive server must be fenced. */
	if (was_free && !is_free && ev->unproven && keeper_lease_until_ms(k) <= now_ms) {
		if (k->resume_at_ms)
			return;
		k->resume_at_ms = now_ms + max64(k->ttl_ms / 4, 500);
		add(plan, KEEPER_PROVE);
		return;
	}
	take_pause(k);
	report_pause(k, plan, now_ms);
}

static void done(struct keeper *k, struct keeper_plan *plan, enum ha_outcome outcome)
{
	if (k->pending == KEEPER_OP_NONE)
		return;
	struct keeper_action *a = add(plan, KEEPER_DONE);
	a->op = k->pending;
	a->outcome = outcome;
	a->version = k->key_version;
	k->pending = KEEPER_OP_NONE;
}

static void send_op(struct keeper *k, struct keeper_plan *plan, enum keeper_op op, bool other,
	int64_t deadline_ms)
{
	struct keeper_action *a = add(plan, KEEPER_SEND);
	a->op = op;
	a->epoch = k->epoch;
	a->other = other;
	a->deadline_ms = deadline_ms;
	if (op == KEEPER_OP_ADOPT)
		a->version = k->adopt_version;
	if (op == KEEPER_OP_RELEASE || op == KEEPER_OP_REWRITE)
		a->version = k->key_version;
}

static void new_epoch(struct keeper *k)
{
	k->epoch++;
	k->open = 0;
	k->unanswered_since_ms = k->resend_at_ms = k->renew_at_ms = k->reread_until_ms = 0;
}

/* Handles the loss of the leader key. Another member may promote, so the end of the lease is
 * reported to the supervisor at once. The exception is a primary whose failsafe acknowledgements
 * are still valid, because they allow it to run without the key. */
static void lose(struct keeper *k, struct keeper_plan *plan, int64_t now_ms)
{
	bool told = k->lease_until_ms || k->acked_until_ms;
	new_epoch(k);
	k->phase = KEEPER_IDLE;
	k->lease_until_ms = 0;
	k->key_version = 0;
	done(k, plan, HA_OUT_CONFLICT);
	if (k->failsafe_until_ms <= now_ms) {
		k->failsafe_until_ms = 0;
		k->lost = told;
		if (told)
			report(k, plan, now_ms, 0, now_ms);
	}
	wake(plan);
}

/* Tries once to recreate a leader key that was deleted before its lease ended, by a user or by etcd
 * 3.4 after its leader froze. This avoids a failover, as the other members do not take a free key
 * while they see a running primary. If the attempt fails or times out, the key is lost. */
static void regain_or_lose(struct keeper *k, struct keeper_plan *plan, bool read, int64_t now_ms)
{
	int64_t until_ms = now_ms + min64(k->ttl_ms / 10, KEEPER_REGAIN_MS);
	if (!keeper_may_regain(k, now_ms, until_ms)) {
		lose(k, plan, now_ms);
		return;
	}
	new_epoch(k);
	k->phase = KEEPER_REGAINING;
	k->key_version = 0;
	k->regain_until_ms = until_ms;
	k->regain_reads = read;
	if (read)
		/* The DCS may have been unreachable. Check that no other member was promoted
		 * meanwhile (S10). */
		add(plan, KEEPER_READ)->deadline_ms = until_ms;
	else
		send_op(k, plan, KEEPER_OP_ACQUIRE, false, until_ms);
}

static void hold(struct keeper *k, int64_t version)
{
	k->phase = KEEPER_HOLDING;
	k->lost = false;
	if (version)
		k->key_version = version;
}

/* Extends the lease after the DCS has confirmed a request. The lease counts from when that request
 * was sent. A newer request replaces the lease even with a shorter one, because ttl may just have
 * been lowered. */
static void extend(
	struct keeper *k, struct keeper_plan *plan, const struct keeper_event *ev, int64_t now_ms)
{
	if (ev->sent_at_ms < k->lease_sent_ms)
		return;
	int64_t ttl = ev->lease_ttl_ms > 0 ? min64(ev->lease_ttl_ms, k->ttl_ms) : k->ttl_ms;
	k->lease_sent_ms = ev->sent_at_ms;
	k->lease_ttl_ms = ttl;
	k->lease_until_ms = ev->sent_at_ms + ttl;
	k->failsafe_until_ms = 0;
	k->unanswered_since_ms = k->resend_at_ms = 0;
	k->renew_at_ms = ev->sent_at_ms + keeper_renew_interval_ms(k);
	if (k->resume_at_ms)
		take_pause(k); /* Fencing can resume now, because there is a valid lease. */
	report(k, plan, ev->sent_at_ms, k->lease_until_ms, now_ms);
}

/* Sends a lease renewal. `other` marks the retry of a renewal that has no response. It goes to the
 * next DCS endpoint, as the last one may be frozen or in an election. Retries have a short timeout
 * and no backoff, because the lease is running out. Regular renewals continue between them with a
 * longer timeout, so that a slow DCS can still respond. */
static void renew(struct keeper *k, struct keeper_plan *plan, bool other, int64_t now_ms)
{
	int64_t gap = k->unanswered_since_ms ? min64(keeper_first_gap_ms(k), KEEPER_REPEAT_MS)
					     : keeper_first_gap_ms(k);
	/* A longer ttl gives a slow DCS more time, as long as places are left for the retries. */
	int64_t limit = max64(k->retry_timeout_ms, KEEPER_OPEN_SLOW * keeper_renew_interval_ms(k));
	int64_t budget = max64(min64(k->ttl_ms / 6, limit), 500);
	if (other || !k->unanswered_since_ms || !k->resend_at_ms) {
		k->resend_at_ms = now_ms + gap;
		k->resend_busy_ms = k->busy_ms;
	}
	if (!other)
		k->renew_at_ms = now_ms + keeper_renew_interval_ms(k);
	if (k->open >= KEEPER_OPEN_MAX - (other ? KEEPER_OPEN_REGULAR : 0))
		return;
	k->open++;
	if (!k->unanswered_since_ms)
		k->unanswered_since_ms = now_ms;
	send_op(k, plan, k->phase == KEEPER_ADOPTING ? KEEPER_OP_ADOPT : KEEPER_OP_RENEW, other,
		now_ms + (other ? min64(budget, KEEPER_REPEAT_BUDGET_MS) : budget));
}

/* Records the outcome of a release of the leader key. A release without a response may still delete
 * the key's current revision later. So this worker relies on the key again only after
 * KEEPER_OP_ADOPT has given it a new revision. */
static void give_up(struct keeper *k, enum ha_outcome outcome)
{
	bool open_end = outcome != HA_OUT_OK && outcome != HA_OUT_CONFLICT;
	k->given_up_version = open_end ? k->key_version : 0;
	k->released_version = outcome == HA_OUT_OK ? k->key_version : 0;
	k->refused_version = outcome == HA_OUT_CONFLICT ? k->key_version : 0;
}

/* Stops relying on the leader key, even if its release failed. */
static void end_release(struct keeper *k, struct keeper_plan *plan, enum ha_outcome outcome)
{
	give_up(k, outcome);
	k->phase = KEEPER_IDLE;
	k->lost = false;
	done(k, plan, outcome);
	k->key_version = 0;
	new_epoch(k);
}

/* The DCS refuses a release if a write of this worker has overtaken it: the move to a lease with a
 * new ttl, or KEEPER_OP_REWRITE. An exiting agent would leave the key until it expires, so the DCS
 * is read to find the new revision (X24). */
static void on_release_answer(
	struct keeper *k, enum ha_outcome outcome, struct keeper_plan *plan, int64_t now_ms)
{
	if (outcome != HA_OUT_CONFLICT || !k->releases_held_key) {
		end_release(k, plan, outcome);
		return;
	}
	k->reread_until_ms = min64(now_ms + KEEPER_REREAD_MS, k->pending_deadline_ms);
	add(plan, KEEPER_READ)->deadline_ms = k->reread_until_ms;
}

/* Repeats a refused release if the key is on this worker's lease at a later revision. That is safe,
 * because the supervisor has no lease, and this worker has not requested the key since. */
static void on_snapshot_after_refusal(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan)
{
	if (ev->leader_is_me && ev->leader_version == k->key_version)
		return; /* The snapshot may be older than the refusal. */
	if (!ev->leader_is_me || !ev->session_is_mine || ev->leader_version < k->key_version) {
		end_release(k, plan, HA_OUT_CONFLICT);
		return;
	}
	k->reread_until_ms = 0;
	k->key_version = ev->leader_version;
	send_op(k, plan, KEEPER_OP_RELEASE, false, k->pending_deadline_ms);
}

static void tick(struct keeper *k, struct keeper_plan *plan, int64_t now_ms)
{
	if (k->reread_until_ms && now_ms >= k->reread_until_ms)
		end_release(k, plan, HA_OUT_CONFLICT);
	if (k->pending && now_ms >= k->pending_deadline_ms) {
		if (k->phase == KEEPER_RELEASING)
			give_up(k, HA_OUT_UNKNOWN);
		if (k->phase == KEEPER_RELEASING || k->phase == KEEPER_ACQUIRING)
			k->phase = KEEPER_IDLE;
		else if (k->phase == KEEPER_ZEROING)
			k->phase = KEEPER_IDLE; /* No release was sent: let the key expire. */
		if (k->phase == KEEPER_IDLE)
			new_epoch(k);
		done(k, plan, HA_OUT_UNKNOWN);
		wake(plan);
	}
	if (k->phase == KEEPER_REGAINING && now_ms >= k->regain_until_ms)
		lose(k, plan, now_ms);
	if (k->resume_at_ms && now_ms >= k->resume_at_ms) {
		take_pause(k);
		report_pause(k, plan, now_ms);
	}
	if (keeper_report_open(k) && now_ms >= k->report_made_ms + KEEPER_ACK_WAIT_MS)
		report(k, plan, k->report_sent_at_ms, k->report_until_ms, now_ms);
	if (!keeper_may_renew(k, now_ms))
		return;
	if (keeper_may_resend(k, now_ms) && now_ms >= keeper_resend_due_ms(k))
		renew(k, plan, true, now_ms);
	else if (now_ms >= k->renew_at_ms)
		renew(k, plan, false, now_ms);
}

/* Applies a new ttl. A shorter ttl is passed to the DCS only after the supervisor has accepted the
 * shorter lease. Otherwise the key could expire before the supervisor fences PostgreSQL. */
static void set_ttl(struct keeper *k, int64_t ttl_ms, struct keeper_plan *plan, int64_t now_ms)
{
	k->ttl_ms = ttl_ms;
	if (ttl_ms == k->store_ttl_ms && !k->ttl_seq)
		return;
	k->lease_ttl_ms = min64(k->lease_ttl_ms, ttl_ms);
	if (k->lease_until_ms > now_ms + ttl_ms) {
		k->lease_until_ms = now_ms + ttl_ms;
		if (k->phase != KEEPER_ZEROING)
			report(k, plan, now_ms, keeper_lease_until_ms(k), now_ms);
		k->ttl_seq = k->seq;
	}
	if (k->ttl_seq)
		return; /* on_ack() passes the ttl to the DCS. */
	k->store_ttl_ms = ttl_ms;
	add(plan, KEEPER_SET_TTL)->ttl_ms = ttl_ms;
}

static void on_config(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	set_ttl(k, ev->ttl_ms, plan, now_ms);
	k->loop_wait_ms = ev->loop_wait_ms;
	k->retry_timeout_ms = ev->retry_timeout_ms;
	if (k->renew_at_ms > now_ms + keeper_renew_interval_ms(k))
		k->renew_at_ms = now_ms + keeper_renew_interval_ms(k);
	set_pause(k, ev, plan, now_ms);
}

static void on_snapshot_while_holding(struct keeper *k, const struct keeper_event *ev,
	struct keeper_plan *plan, bool promoted_since, int64_t now_ms)
{
	/* Treat the leader key as deleted or lost only if the DCS snapshot is newer than this
	 * worker's last write of the key. */
	if (ev->no_leader && ev->revision > k->key_version && k->key_version && !promoted_since)
		regain_or_lose(k, plan, false, now_ms);
	else if (!ev->session_is_mine && ev->revision > k->key_version)
		lose(k, plan, now_ms);
	else if (ev->session_is_mine && !k->key_version)
		/* This worker does not know its leader key's revision yet, so copy it from the
		 * snapshot. A release must name the revision to delete, or it could arrive late and
		 * delete a newer leader key (S2). */
		k->key_version = ev->leader_version;
	else if (ev->session_is_mine && k->rewrites_sent)
		/* A KEEPER_OP_REWRITE without a response may have given the key a new revision. */
		k->key_version = max64(k->key_version, ev->leader_version);
}

static void on_snapshot(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	if (ev->session_is_mine)
		k->timeline = ev->timeline;
	bool promoted_since = ev->timeline > k->timeline && k->timeline != 0;
	if (k->reread_until_ms)
		on_snapshot_after_refusal(k, ev, plan);
	switch (k->phase) {
	case KEEPER_START:
	case KEEPER_IDLE:
		/* Ignore an outdated snapshot that still shows the released leader key. */
		if (k->released_version && ev->leader_version == k->released_version)
			break;
		if (!ev->leader_is_me) {
			/* This member is not the leader, so end the previous worker's lease. */
			if (k->phase == KEEPER_START && k->lease_until_ms)
				lose(k, plan, now_ms);
			k->phase = KEEPER_IDLE;
		} else if (ev->session_is_mine && ev->leader_version != k->given_up_version) {
			/* The leader key is attached to this worker's lease. So an earlier request
			 * for the key succeeded, although no response arrived. Renew now to confirm
			 * the lease. */
			hold(k, ev->leader_version);
			k->renew_at_ms = now_ms;
		} else if (!ev->namesake) {
			k->phase = KEEPER_ADOPTING;
			k->adopt_version = ev->leader_version;
			k->renew_at_ms = now_ms;
		}
		break;
	case KEEPER_ADOPTING:
		if (!ev->leader_is_me || (ev->namesake && ev->other_holder)) {
			lose(k, plan, now_ms);
		} else if (ev->session_is_mine && ev->leader_version != k->given_up_version) {
			hold(k, ev->leader_version);
			k->renew_at_ms = now_ms;
		} else {
			k->adopt_version = ev->leader_version;
		}
		break;
	case KEEPER_HOLDING: on_snapshot_while_holding(k, ev, plan, promoted_since, now_ms); break;
	case KEEPER_REGAINING:
		if ((!ev->no_leader && !ev->leader_is_me) || promoted_since) {
			lose(k, plan, now_ms);
		} else if (ev->no_leader && k->regain_reads) {
			k->regain_reads = false;
			send_op(k, plan, KEEPER_OP_ACQUIRE, false, k->regain_until_ms);
		}
		break;
	case KEEPER_ACQUIRING:
	case KEEPER_ZEROING:
	case KEEPER_RELEASING: break;
	}
}

static void refuse(struct keeper_plan *plan, enum keeper_op op)
{
	struct keeper_action *a = add(plan, KEEPER_DONE);
	a->op = op;
	a->outcome = HA_OUT_CONFLICT;
}

static void on_command(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	bool adopt = ev->kind == KEEPER_ACQUIRE && ev->leader_version != 0;
	if (adopt && (k->phase == KEEPER_ZEROING || k->phase == KEEPER_RELEASING)) {
		refuse(plan, KEEPER_OP_ADOPT);
		return;
	}
	if (ev->kind == KEEPER_RELEASE && k->phase == KEEPER_ADOPTING && !k->ttl_seq &&
		k->refused_version != 0 && k->adopt_version == k->refused_version) {
		/* The DCS has already refused to delete this revision of the leader key. Only the
		 * session that holds the key may delete it, so move the key to this worker's
		 * session first. */
		refuse(plan, KEEPER_OP_RELEASE);
		renew(k, plan, false, now_ms);
		return;
	}
	if ((adopt || ev->kind == KEEPER_TAKE) && k->phase == KEEPER_HOLDING) {
		/* The key is held already. Renew it, and report success when the supervisor has
		 * acknowledged that renewal. */
		k->pending = adopt ? KEEPER_OP_ADOPT : KEEPER_OP_TAKE;
		k->pending_deadline_ms = ev->deadline_ms;
		k->renew_at_ms = now_ms;
		return;
	}
	enum keeper_op op = adopt			 ? KEEPER_OP_ADOPT
			    : ev->kind == KEEPER_ACQUIRE ? KEEPER_OP_ACQUIRE
			    : ev->kind == KEEPER_TAKE	 ? KEEPER_OP_TAKE
							 : KEEPER_OP_RELEASE;
	if (k->pending)
		/* Abandon the pending request. A later DCS read shows whether it succeeded. */
		done(k, plan, HA_OUT_UNKNOWN);
	new_epoch(k);
	k->pending = op;
	k->pending_deadline_ms = ev->deadline_ms;
	if (op == KEEPER_OP_RELEASE) {
		/* Release the revision that the DCS shows, without first moving the key to this
		 * worker's lease. The key may be left over from a release that got no response. A
		 * move before each retry would renew it, so it might never expire (X48). */
		if (k->phase == KEEPER_ADOPTING && k->key_version == 0)
			k->key_version = k->adopt_version;
		k->releases_held_key = k->phase == KEEPER_HOLDING;
		k->phase = KEEPER_ZEROING;
		k->lease_until_ms = k->failsafe_until_ms = 0;
		report(k, plan, now_ms, 0, now_ms);
		return;
	}
	if (op == KEEPER_OP_ADOPT) {
		k->phase = KEEPER_ADOPTING;
		k->adopt_version = ev->leader_version;
		k->verdict = VERDICT_HOLD; /* The HA rules have asked for the key. */
		k->verdict_at_ms = now_ms;
		return;
	}
	k->phase = KEEPER_ACQUIRING;
	k->released_version = 0; /* The new key may reuse the revision of the released one. */
	/* Create the leader key only if it does not exist, even for KEEPER_TAKE after a bootstrap.
	 * An overwrite could arrive late and take the key from a later leader (X64, S3). */
	send_op(k, plan, KEEPER_OP_ACQUIRE, false, ev->deadline_ms);
}

static void on_renew_answer(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	if (k->open)
		k->open--;
	switch (ev->outcome) {
	case HA_OUT_OK:
		/* Ignore the revision in an out-of-order response: it may be outdated. */
		hold(k, ev->sent_at_ms < k->lease_sent_ms && k->key_version ? 0 : ev->version);
		extend(k, plan, ev, now_ms);
		break;
	case HA_OUT_CONFLICT:
		if (ev->op == KEEPER_OP_ADOPT && !ev->lease_gone && k->phase == KEEPER_HOLDING) {
			/* The compare-and-swap probably failed because an earlier attempt has moved
			 * the leader key to this worker's lease. Renew to check. */
			k->renew_at_ms = now_ms;
			break;
		}
		if (ev->op == KEEPER_OP_ADOPT && !ev->lease_gone) {
			/* The compare-and-swap may have failed because an earlier attempt has moved
			 * the leader key to this worker's lease. Renew to check. But give up if a
			 * release of the key got no response: it may yet delete the key. */
			k->phase = k->given_up_version ? KEEPER_IDLE : KEEPER_HOLDING;
			k->key_version = 0;
			k->renew_at_ms = now_ms;
			if (k->phase == KEEPER_IDLE)
				done(k, plan, HA_OUT_CONFLICT);
			break;
		}
		if (ev->lease_gone && k->phase == KEEPER_HOLDING)
			regain_or_lose(k, plan, keeper_lock(k, now_ms) != LOCK_HELD, now_ms);
		else
			lose(k, plan, now_ms);
		break;
	case HA_OUT_DENIED:
	case HA_OUT_UNKNOWN:
	case HA_OUT_NONE:
		if (ev->lease_gone)
			lose(k, plan, now_ms);
		break; /* The lease is not extended. The timer sends the next renewal. */
	}
}

static void rewrite(struct keeper *k, struct keeper_plan *plan, int64_t now_ms)
{
	if (k->phase != KEEPER_HOLDING || !k->key_version || !keeper_may_renew(k, now_ms))
		return;
	k->rewrites_sent++;
	send_op(k, plan, KEEPER_OP_REWRITE, k->rewrites_sent > k->rewrites + 1,
		now_ms + KEEPER_REPEAT_BUDGET_MS);
}

/* Handles the response to a write that gives the held leader key a new revision. After a success,
 * outstanding renewals are ignored, because they may report the previous revision. A failure
 * changes nothing: the next renewal or snapshot shows who has the key. */
static void on_rewrite_answer(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	if (ev->outcome != HA_OUT_OK || k->phase != KEEPER_HOLDING)
		return;
	new_epoch(k);
	k->rewrites = k->rewrites_sent;
	hold(k, ev->version);
	extend(k, plan, ev, now_ms);
}

static void on_command_answer(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	if (ev->op == KEEPER_OP_RELEASE) {
		on_release_answer(k, ev->outcome, plan, now_ms);
		return;
	}
	switch (ev->outcome) {
	case HA_OUT_OK:
		hold(k, ev->version);
		extend(k, plan, ev, now_ms); /* on_ack() will report the success. */
		break;
	case HA_OUT_CONFLICT:
	case HA_OUT_DENIED:
	case HA_OUT_UNKNOWN:
	case HA_OUT_NONE:
		if (k->phase == KEEPER_REGAINING) {
			lose(k, plan, now_ms);
			break;
		}
		k->phase = KEEPER_IDLE;
		new_epoch(k);
		done(k, plan, ev->outcome == HA_OUT_NONE ? HA_OUT_UNKNOWN : ev->outcome);
		break;
	}
}

static void on_ack(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	if (ev->seq != k->seq)
		return;
	k->ack_seq = ev->seq;
	if (!ev->accepted) {
		/* The supervisor refused the lease, for example after a clock jump. Renew soon. */
		k->acked_until_ms = 0;
		if (k->phase == KEEPER_HOLDING)
			k->renew_at_ms = min64(k->renew_at_ms, now_ms + keeper_first_gap_ms(k));
		wake(plan);
		return;
	}
	k->acked_until_ms = k->report_until_ms;
	k->supervisor_has_none = k->report_until_ms == 0;
	if (k->ttl_seq) {
		k->ttl_seq = 0;
		k->store_ttl_ms = k->ttl_ms;
		add(plan, KEEPER_SET_TTL)->ttl_ms = k->ttl_ms;
	}
	if (k->lost && k->report_until_ms == 0)
		k->lost = false;
	if (k->phase == KEEPER_ZEROING && k->report_until_ms == 0) {
		if (k->key_version != 0) {
			k->phase = KEEPER_RELEASING;
			send_op(k, plan, KEEPER_OP_RELEASE, false, k->pending_deadline_ms);
			return;
		}
		/* The leader key's revision is unknown, so let the key expire. A release without a
		 * revision could arrive late and delete a key that this member acquires later (X24,
		 * S2). Do not call wake(): the HA cycle would request the release again, in a tight
		 * loop. */
		k->phase = KEEPER_IDLE;
		new_epoch(k);
		done(k, plan, HA_OUT_UNKNOWN);
	} else if (k->phase == KEEPER_HOLDING && k->pending) {
		done(k, plan, HA_OUT_OK);
	}
}

static void on_failsafe(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	if (k->phase == KEEPER_ZEROING || k->phase == KEEPER_RELEASING ||
		ev->at_ms < k->failsafe_sent_ms)
		return;
	k->failsafe_sent_ms = ev->at_ms;
	k->failsafe_until_ms = ev->at_ms + k->ttl_ms;
	if (keeper_in_failsafe(k))
		report(k, plan, ev->at_ms, k->failsafe_until_ms, now_ms);
	else
		k->failsafe_until_ms = 0; /* The failsafe round does not outlast the DCS lease. */
}

static void on_supervisor(
	struct keeper *k, const struct keeper_event *ev, struct keeper_plan *plan, int64_t now_ms)
{
	bool back = ev->alive && k->supervisor_silent;
	k->supervisor_silent = !ev->alive;
	if (back && k->phase == KEEPER_HOLDING) {
		k->acked_until_ms = 0;
		k->renew_at_ms = now_ms;
		report(k, plan, k->report_sent_at_ms, k->report_until_ms, now_ms);
	}
}

void keeper_step(
	struct keeper *k, const struct keeper_event *ev, int64_t now_ms, struct keeper_plan *plan)
{
	plan->count = 0;
	k->busy_ms = ev->busy_ms;
	switch (ev->kind) {
	case KEEPER_TICK: break;
	case KEEPER_CONFIG: on_config(k, ev, plan, now_ms); break;
	case KEEPER_VERDICT:
		k->verdict = ev->verdict;
		k->verdict_at_ms = ev->at_ms;
		break;
	case KEEPER_SNAPSHOT: on_snapshot(k, ev, plan, now_ms); break;
	case KEEPER_ACQUIRE:
	case KEEPER_TAKE:
	case KEEPER_RELEASE: on_command(k, ev, plan, now_ms); break;
	case KEEPER_ANSWER:
		if (ev->epoch != k->epoch)
			break;
		if (ev->op == KEEPER_OP_RENEW || ev->op == KEEPER_OP_ADOPT)
			on_renew_answer(k, ev, plan, now_ms);
		else if (ev->op == KEEPER_OP_REWRITE)
			on_rewrite_answer(k, ev, plan, now_ms);
		else
			on_command_answer(k, ev, plan, now_ms);
		break;
	case KEEPER_ACK: on_ack(k, ev, plan, now_ms); break;
	case KEEPER_FAILSAFE: on_failsafe(k, ev, plan, now_ms); break;
	case KEEPER_SUPERVISOR: on_supervisor(k, ev, plan, now_ms); break;
	case KEEPER_DOUBT:
		if (k->phase == KEEPER_HOLDING)
			k->renew_at_ms = now_ms;
		break;
	case KEEPER_REWRITE: rewrite(k, plan, now_ms); break;
	case KEEPER_ARMED: k->armed = ev->armed; break;
	case KEEPER_PROOF:
		if (k->resume_at_ms) {
			take_pause(k);
			report_pause(k, plan, now_ms);
		}
		break;
	}
	tick(k, plan, now_ms);
}
