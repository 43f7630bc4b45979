#include "worker/ha/lease/vip_lease.h"

#include <string.h>

#include "common/core/str.h"
#include "worker/ha/lease/keeper_state.h"

#define LIFETIME_MIN_S 5
#define WRITE_MS       250 /* of each lease, for the response of the DCS */
#define RENEWALS       4   /* in one lifetime of the address */
#define REST_PROMISES  20  /* after a promise has cost the address, as for the short lease */
#define DOUBLINGS_MAX  8
#define AGAIN_MS       200 /* after a write or a removal that failed */
/* The intervals in which the interface is checked: by the holder, which also announces the address
 * then, by other members, and while it is unusable. */
#define ANNOUNCE_MS 2000
#define CHECK_MS    5000
#define RECHECK_MS  1000
/* A fenced leader that resumes has the address for a moment, so the first refusals are retried
 * soon. */
#define EAGER_FOR_MS 2000
/* A move ends the clients' connections, so a short failure does not withdraw the offer. */
#define LINK_GRACE_MS	2000
#define POOLER_GRACE_MS 5000
/* The leader needs no DCS to keep the address, so it is the preferred holder. */
#define LEADER_FIRST_MS 2000
#define REGAIN_MS	3000 /* for a leader in maintenance mode to create its expired key again */

struct turn {
	struct vip_lease *l;
	const struct vip_facts *f;
	int64_t now_ms;
	struct vip_plan plan;
};

/* Returns whether at_ms has come, and otherwise has the caller woken then. */
static bool is_due(struct turn *t, int64_t at_ms)
{
	if (t->now_ms < at_ms)
		t->plan.wake_ms = min64(t->plan.wake_ms, at_ms);
	return t->now_ms >= at_ms;
}

/* It ends about when the leader key of a lost machine can expire at the earliest, so that the next
 * leader need not wait for it. */
static int64_t lease_ms_for(int64_t ttl_ms, int64_t loop_wait_ms)
{
	int64_t lifetime_s = (ttl_ms - min64(loop_wait_ms, ttl_ms / 3)) / 1000 - 1;
	return max64(lifetime_s, LIFETIME_MIN_S) * 1000 + VIP_MARGIN_MS + WRITE_MS;
}

int64_t vip_lease_ms(const struct settings *set)
{
	return lease_ms_for(set->ttl_ms, settings_configured_loop_wait_ms(set));
}

static int64_t renewal_ms(int64_t lease_ms)
{
	return (lease_ms - VIP_MARGIN_MS - WRITE_MS) / RENEWALS;
}

bool vip_has_address(const struct vip_lease *l, int64_t now_ms)
{
	return l->present && l->link_failed_ms == 0 && !l->set_failed &&
	       l->gone_ms > now_ms + VIP_MARGIN_MS;
}

/* ---- who should have the address ---- */

static bool leads_unfenced(const struct vip_facts *f)
{
	return f->keeper->paused && !f->keeper->pause_enforce && !cluster_unlocked(f->c) &&
	       !f->namesake && str_eq(f->c->leader, f->name);
}

/* A DCS outage in maintenance mode lets the leader key expire while the primary keeps running. The
 * address stays while that member creates the key again, unless another member takes it. */
static void observe_leader(struct turn *t)
{
	struct vip_lease *l = t->l;
	if (leads_unfenced(t->f))
		l->unfenced_until_ms = INT64_MAX;
	else if (!t->f->keeper->paused || !cluster_unlocked(t->f->c))
		l->unfenced_until_ms = 0;
	else if (l->unfenced_until_ms == INT64_MAX)
		l->unfenced_until_ms = t->now_ms + REGAIN_MS;
	if (l->leader_version != t->f->c->leader_version)
		l->leader_ms = t->now_ms;
	l->leader_version = t->f->c->leader_version;
}

static bool leads(struct turn *t)
{
	return !is_due(t, max64(keeper_lease_until_ms(t->f->keeper), t->l->unfenced_until_ms));
}

/* While no primary runs, the clients wait at this pooler as well as at any other. */
static bool pooler_serves(const struct vip_facts *f)
{
	const struct member *leader = cluster_leader_peek(f->c);
	bool primary_runs = member_reports_leading(leader) && str_eq(leader->state, "running");
	bool reaches_primary = f->pooler_reaches_primary && !f->pooler_is_refused;
	return !f->follows_pooler || (f->pooler_runs && (reaches_primary || !primary_runs));
}

/* If the leader's machine is lost, no pooler reaches it, but the member keys show that only later.
 * So the clients keep waiting at this pooler until that leader's key must have expired.
 * If the primary refuses all poolers, the others withdraw their offers long before the holder. So
 * the address stays with the clients that are still connected. */
static int64_t pooler_grace_ms(const struct vip_lease *l, const struct vip_facts *f)
{
	if (f->pooler_is_refused && !l->present)
		return POOLER_GRACE_MS;
	return POOLER_GRACE_MS + (f->pooler_runs ? settings_dcs_lease_ms(f->set) : 0);
}

/* An address that is in use does not withdraw the offer: every member would find the same. */
static void observe_offer(struct turn *t)
{
	struct vip_lease *l = t->l;
	const struct vip_facts *f = t->f;
	if (pooler_serves(f))
		l->pooler_failed_ms = 0;
	else if (l->pooler_failed_ms == 0)
		l->pooler_failed_ms = t->now_ms;
	bool link_fails = l->link_failed_ms != 0 && is_due(t, l->link_failed_ms + LINK_GRACE_MS);
	bool pooler_fails =
		l->pooler_failed_ms != 0 && is_due(t, l->pooler_failed_ms + pooler_grace_ms(l, f));
	if (link_fails || pooler_fails || f->listener == VIP_LISTENS_ELSEWHERE)
		l->offer = VIP_OFFER_FAILS;
	else if (f->withdraws || f->listener != VIP_LISTENS || !l->inspected)
		l->offer = VIP_OFFER_UNKNOWN;
	else if (l->link_failed_ms == 0 && l->pooler_failed_ms == 0)
		l->offer = VIP_OFFER_READY;
}

/* A leader of release 0.3.0 reports no offer, and takes the address whatever its state. */
static bool another_would_take(const struct vip_facts *f)
{
	const struct member *leader = cluster_leader_peek(f->c);
	for (const struct member *m = f->c->members; m < f->c->members + f->c->member_count; m++) {
		bool may_offer = m == leader && m->vip_offer == VIP_OFFER_UNKNOWN;
		if (!str_eq(m->name, f->name) && (m->vip_offer == VIP_OFFER_READY || may_offer))
			return true;
	}
	return false;
}

/* Whether this member should keep the address, if it has it. */
static bool is_of_use(struct turn *t)
{
	const struct vip_facts *f = t->f;
	if (f->withdraws || f->arming->expired)
		return false;
	if (f->follows_pooler)
		return t->l->offer != VIP_OFFER_FAILS || !another_would_take(f);
	/* A new worker needs a moment to take over the leader key. */
	return leads(t) || (keeper_busy(f->keeper) && t->l->gone_ms != 0);
}

/* ---- the key ---- */

static bool names_me(const struct vip_lease *l, const struct vip_key *key)
{
	return !key->released && key->holder_id == l->holder_id;
}

/* A DCS that has lost its keys no longer shows that the holder's lease was a patient one. */
static int64_t lease_of_missing_key_ms(const struct vip_facts *f)
{
	const struct settings *set = f->set;
	bool may_be_patient = set->fast_failover_auto && f->c->tuning.version == 0 &&
			      settings_short_lease_obstacle(set) == NULL;
	return may_be_patient ? lease_ms_for(max64(set->ttl_ms, PATIENT_TTL_MS), set->loop_wait_ms)
			      : 0;
}

static void observe_key(struct turn *t)
{
	struct vip_lease *l = t->l;
	const struct cluster *c = t->f->c;
	if (l->seen_ms != 0 && c->vip.version == l->seen_version && c->epoch == l->seen_epoch)
		return;
	l->seen_version = c->vip.version;
	l->seen_epoch = c->epoch;
	l->seen_ms = t->now_ms;
	l->seen_lease_ms = c->vip.lease_ms != 0
				   ? c->vip.lease_ms
				   : max64(l->seen_lease_ms, lease_of_missing_key_ms(t->f));
	if (c->vip.version > l->version && !names_me(l, &c->vip))
		l->version = 0;
}

/* The address on this machine proves that the key in this member's name is not a namesake's. If
 * the key has another holder, the address is removed at once. Without a key it expires before any
 * member creates one. */
static void adopt(struct turn *t)
{
	struct vip_lease *l = t->l;
	const struct vip_key *key = &t->f->c->vip;
	if (!l->inherited || l->adopted || key->version == 0)
		return;
	l->adopted = true;
	l->gone_ms = max64(l->gone_ms, t->now_ms + key->lease_ms);
	if (str_eq(key->member, t->f->name) && !key->released)
		l->holder_id = key->holder_id;
}

/* The other members release the key for a fenced leader, but only after they have deleted its
 * leader key. So the lease goes on if this member ends its short lease without losing that key. */
static void observe_fence(struct turn *t)
{
	struct vip_lease *l = t->l;
	bool is_fenced = t->f->arming->expired;
	if ((is_fenced || l->was_fenced) && t->f->keeper->phase != KEEPER_HOLDING) {
		l->until_ms = 0;
		l->sent_is_void = l->writing;
	}
	l->was_fenced = is_fenced;
}

/* A write without a response shows later in the key, and so does that of a previous worker, whose
 * address may still be here. A DCS that has lost its keys gets this one again, and the others wait
 * for a whole lease before they take a missing key. */
static bool key_is_mine(const struct vip_lease *l, const struct vip_key *key, int64_t now_ms)
{
	return l->version != 0 ||
	       (key->version != 0 ? l->inspected && names_me(l, key) : l->until_ms > now_ms);
}

/* The next holder waits for the release. So one that fails is repeated until the lease expires. */
static bool release_is_open(const struct vip_lease *l, int64_t now_ms)
{
	return !l->releasing || (l->failures > 0 && now_ms < l->release_by_ms);
}

bool vip_has_duties(const struct vip_lease *l, const struct vip_key *key, int64_t now_ms)
{
	return l->gone_ms != 0 || l->writing ||
	       (l->seen_ms != 0 && key_is_mine(l, key, now_ms) && release_is_open(l, now_ms));
}

/* A former leader may have kept the address for as long as this member's failsafe acknowledgement.
 */
static int64_t lease_end_ms(const struct turn *t)
{
	const struct vip_lease *l = t->l;
	const struct vip_facts *f = t->f;
	int64_t lease_ms = f->c->vip.lease_ms != 0 ? f->c->vip.lease_ms
						   : max64(vip_lease_ms(f->set), l->seen_lease_ms);
	int64_t promise_ms =
		vip_promise_is_over(f->c, f->heartbeat, l->seen_ms)
			? t->now_ms
			: vip_older_promise_ms(f->c, f->heartbeat, l->seen_ms, l->leader_ms);
	return max64(min64(l->seen_ms + lease_ms, promise_ms), f->failsafe_promise_ms);
}

/* The leader's promise is its epoch. */
static struct vip_terms wanted_terms(struct turn *t)
{
	const struct vip_facts *f = t->f;
	if (!f->follows_pooler || leads(t))
		return (struct vip_terms){ 0 };
	return vip_promise_wanted(
		&t->l->promise, f->set, f->c, f->heartbeat, t->now_ms, &t->plan.wake_ms);
}

/* The lease is as patient as that of the leader key, unless only its end could move the address
 * away from a lost replica. */
static int64_t wanted_lease_ms(struct turn *t, struct vip_terms terms)
{
	const struct settings *set = t->f->set;
	if (set->patient && (leads(t) || terms.watched_ms != 0 || set->fast_failover_ms == 0))
		return lease_ms_for(settings_dcs_lease_ms(set), set->loop_wait_ms);
	return vip_lease_ms(set);
}

/* etcd drops requests during its elections. So a write that a promise or a failover waits for must
 * leave time for a second one. The timeout doubles, because the DCS may only be slow. */
static int64_t write_timeout_ms(const struct turn *t, struct vip_terms terms)
{
	const struct vip_lease *l = t->l;
	bool is_plain_renewal = l->version != 0 && !l->releasing &&
				vip_terms_equal(terms, l->promise.extended) &&
				(terms.watched_ms != 0 || l->promise.until_ms == 0);
	int64_t short_ms = is_plain_renewal ? 0 : vip_promise_ms(t->f->set);
	int64_t timeout_ms = short_ms != 0 ? short_lease_usable_ms(short_ms) / 2 << l->failures : 0;
	return timeout_ms < t->f->set->retry_timeout_ms ? timeout_ms : 0;
}

/* A write may take effect without a response. So a shorter lease binds from now on, and it still
 * covers the lifetime that the address has. */
static void write_key(struct turn *t, bool releases)
{
	struct vip_lease *l = t->l;
	struct vip_terms terms = { 0 };
	if (!releases)
		terms = wanted_terms(t);
	int64_t lease_ms = wanted_lease_ms(t, terms);
	l->sent = (struct vip_key){ .version = l->version != 0 ? l->version : t->f->c->vip.version,
		.holder_id = l->holder_id,
		.lease_ms = max64(lease_ms, l->gone_ms - t->now_ms),
		.watcher = terms.watcher,
		.watched_ms = terms.watched_ms,
		.served = !releases && vip_has_address(l, t->now_ms),
		.released = releases,
		.epoch = t->f->arming->lease.epoch };
	str_copy_or_empty(l->sent.member, sizeof(l->sent.member), t->f->name);
	str_copy_or_empty(l->sent.address, sizeof(l->sent.address), t->f->address);
	l->writing = t->plan.writes = true;
	l->releasing = releases;
	l->sent_is_void = false;
	l->sent_ms = t->now_ms;
	l->sent_until_ms = t->now_ms + lease_ms;
	l->until_ms = min64(l->until_ms, l->sent_until_ms);
	t->plan.key = l->sent;
	t->plan.write_timeout_ms = write_timeout_ms(t, terms);
	vip_promise_sent(&l->promise, terms, t->now_ms);
}

void vip_take_outcome(struct vip_lease *l, int64_t version, int64_t now_ms)
{
	l->writing = false;
	l->version = l->releasing || l->sent_is_void ? 0 : version;
	l->write_ms = now_ms + AGAIN_MS;
	l->failures = version != 0 ? 0 : l->failures + (l->failures < DOUBLINGS_MAX);
	if (l->version == 0)
		return;
	l->until_ms = l->sent_until_ms;
	l->write_ms = l->sent_ms + renewal_ms(l->sent_until_ms - l->sent_ms);
	l->inherited = false;
	vip_promise_written(&l->promise, vip_terms_of(&l->sent), l->sent_ms);
}

/* It waits for the snapshot that has all writes of the fenced leader. A write that fails is not
 * repeated: the lease expires. */
static bool release_for_fenced_leader(struct turn *t)
{
	const struct cluster *c = t->f->c;
	if (t->l->fenced_epoch == 0 || c->leader_version == t->l->fenced_epoch)
		return false;
	t->plan.releases_for_other = c->vip.epoch == t->l->fenced_epoch && !c->vip.released;
	t->l->fenced_epoch = 0;
	t->plan.key = c->vip;
	t->plan.key.released = true;
	t->plan.key.served = false;
	return t->plan.releases_for_other;
}

/* ---- the address ---- */

/* Sends the order unless the last one is less than pause_ms old. */
static bool order(struct turn *t, enum vip_op op, int64_t pause_ms)
{
	if (!t->f->takes_order || t->plan.order != 0 || !is_due(t, t->l->ordered_ms + pause_ms))
		return false;
	t->plan.order = op;
	t->l->ordered_ms = t->now_ms;
	return true;
}

static void take_link(struct vip_lease *l, bool failed, int64_t now_ms)
{
	if (!failed || l->link_failed_ms == 0)
		l->link_failed_ms = failed ? now_ms : 0;
}

void vip_take_state(
	struct vip_lease *l, enum vip_op order, bool present, bool failed, int64_t now_ms)
{
	l->inherited = present && (l->inherited || !l->inspected);
	l->answered = l->inspected = true;
	l->present = present;
	l->must_ask = order == VIP_SET && failed;
	if (order == VIP_SET && failed && !l->set_failed)
		l->set_failed_ms = now_ms;
	if (order == VIP_SET)
		l->set_failed = failed;
	if (order == VIP_SET && !failed)
		l->gone_ms = l->set_until_ms;
	if (order == VIP_REMOVE && !failed) {
		l->gone_ms = l->set_until_ms = 0;
		l->set_failed = false;
	}
	if (order != VIP_REMOVE && !l->must_ask)
		take_link(l, failed, now_ms);
}

void vip_take_lapse(struct vip_lease *l)
{
	l->present = l->inherited = false;
	l->ordered_ms = 0;
}

void vip_take_process_loss(struct vip_lease *l, int64_t now_ms)
{
	l->answered = false;
	l->set_max_s = 0;
	take_link(l, true, now_ms);
}

/* Before it has read the DCS, a new worker must assume the shortest length that auto can choose. */
static int64_t inherited_promise_ms(const struct vip_facts *f)
{
	const struct settings *set = f->set;
	bool is_unknown = set->fast_failover_auto && !f->has_read_dcs &&
			  settings_short_lease_obstacle(set) == NULL;
	int64_t promise_ms = is_unknown ? tuned_leases_ms[0] : vip_promise_ms(set);
	int64_t written_ms = f->c->vip.watched_ms;
	return written_ms != 0 && (promise_ms == 0 || written_ms < promise_ms) ? written_ms
									       : promise_ms;
}

/* A new worker cannot know what the previous one has promised. A running primary shows that its
 * short lease has not expired. */
static bool promise_has_ended(struct turn *t)
{
	struct vip_lease *l = t->l;
	int64_t short_ms = inherited_promise_ms(t->f);
	if (l->inherited && short_ms != 0 && !t->f->primary_runs &&
		is_due(t, l->started_ms + short_lease_usable_ms(short_ms)))
		return true;
	if (l->promise.until_ms == 0 || !is_due(t, l->promise.until_ms))
		return false;
	l->promise.rest_until_ms = t->now_ms + REST_PROMISES * short_ms;
	return true;
}

static void remove_address(struct turn *t)
{
	if (order(t, VIP_REMOVE, t->l->removing ? AGAIN_MS : 0))
		t->l->removing = true;
}

/* The kernel counts whole seconds and removes the address a little late. With two thirds of the
 * short lease it is still gone before another member adds it. */
static unsigned lifetime_max_s(const struct turn *t)
{
	int64_t short_ms = t->f->arming->lease.lease_ms;
	if (short_ms == 0 && t->l->promise.until_ms != 0)
		short_ms = vip_promise_ms(t->f->set);
	return short_ms != 0 ? (unsigned)max64(short_ms * 2 / 3 / 1000, 1) : 0;
}

/* A patient lease does not lengthen the lifetime. If all processes of the agent die, the address
 * stays for that long, and keeps the next holder from adding it. */
static int64_t address_until_ms(struct turn *t)
{
	const struct vip_facts *f = t->f;
	int64_t lease_ms = vip_lease_ms(f->set), until_ms = 0, held_ms = t->l->until_ms;
	int64_t step_ms = t->now_ms - t->now_ms % renewal_ms(lease_ms);
	if (f->set->fast_failover_auto && held_ms > t->now_ms + lease_ms) {
		held_ms = step_ms + lease_ms;
		(void)is_due(t, step_ms + renewal_ms(lease_ms));
	}
	if (leads_unfenced(f) && f->dcs_fails)
		until_ms = step_ms + lease_ms;
	else if (keeper_in_failsafe(f->keeper))
		until_ms = keeper_lease_until_ms(f->keeper);
	bool has_had_address = t->l->gone_ms != 0 || t->l->inherited;
	return has_had_address ? max64(until_ms, held_ms) : held_ms;
}

/* The announcements correct the caches of clients that another machine has misled, or that missed
 * an earlier one. */
static void keep_address(struct turn *t)
{
	struct vip_lease *l = t->l;
	int64_t until_ms = address_until_ms(t);
	bool may_set = until_ms > t->now_ms + 2 * VIP_MARGIN_MS;
	/* A lifetime has whole seconds. */
	bool differs = until_ms < l->set_until_ms || until_ms >= l->set_until_ms + 1000 ||
		       lifetime_max_s(t) != l->set_max_s;
	bool retries = (!l->present || l->set_failed) && l->link_failed_ms == 0;
	if (l->must_ask) {
		(void)order(t, VIP_ASK, 0);
	} else if (may_set && (differs || retries)) {
		bool is_eager = l->set_failed && t->now_ms < l->set_failed_ms + EAGER_FOR_MS;
		if (!order(t, VIP_SET, differs ? 0 : is_eager ? AGAIN_MS / 2 : RECHECK_MS))
			return;
		l->set_until_ms = t->plan.until_ms = until_ms;
		l->set_max_s = t->plan.lifetime_max_s = lifetime_max_s(t);
		l->gone_ms = max64(l->gone_ms, until_ms);
	} else {
		(void)order(t, may_set ? VIP_ANNOUNCE : VIP_ASK,
			l->link_failed_ms != 0 ? RECHECK_MS : ANNOUNCE_MS);
	}
}

/* ---- the states ---- */

/* The other members learn at once that the address is served, and of another promise. */
static void hold(struct turn *t)
{
	struct vip_lease *l = t->l;
	if (!promise_has_ended(t))
		keep_address(t);
	else if (l->gone_ms != 0)
		remove_address(t);
	bool news = l->version != 0 &&
		    ((!l->sent.served && vip_has_address(l, t->now_ms)) ||
			    l->sent.epoch != t->f->arming->lease.epoch ||
			    !vip_terms_equal(vip_terms_of(&l->sent), wanted_terms(t)));
	if (!l->writing && (news || is_due(t, l->write_ms)))
		write_key(t, false);
}

static bool may_lead_again(const struct vip_facts *f)
{
	return f->arming->expired && f->keeper->phase == KEEPER_HOLDING && !f->withdraws;
}

static void release(struct turn *t)
{
	struct vip_lease *l = t->l;
	l->until_ms = 0;
	if (!l->releasing)
		l->release_by_ms = t->now_ms + t->f->c->vip.lease_ms;
	if (!l->writing && (!l->releasing || is_due(t, l->write_ms)))
		write_key(t, true);
}

/* Whether this member may write a key that is not its own, now. */
static bool key_is_free(struct turn *t)
{
	const struct vip_facts *f = t->f;
	const struct member *leader = cluster_leader_peek(f->c);
	if (leads(t))
		return f->c->vip.released || is_due(t, lease_end_ms(t));
	if (!f->c->vip.released || leader == NULL || t->l->offer != VIP_OFFER_READY ||
		!pooler_serves(f))
		return false;
	return leader->vip_offer == VIP_OFFER_FAILS ||
	       is_due(t, max64(t->l->seen_ms, t->l->leader_ms) + LEADER_FIRST_MS);
}

static void wait_for_lease(struct turn *t, bool wanted)
{
	struct vip_lease *l = t->l;
	const struct vip_facts *f = t->f;
	bool takes = wanted && l->answered && l->link_failed_ms == 0;
	bool passes_on =
		!takes && f->follows_pooler && l->offer == VIP_OFFER_FAILS && !f->c->vip.released;
	l->until_ms = 0;
	vip_promise_written(&l->promise, (struct vip_terms){ 0 }, 0);
	if (!l->writing && (takes || passes_on) && key_is_free(t) && is_due(t, l->write_ms))
		write_key(t, passes_on);
	(void)order(t, VIP_ASK, l->link_failed_ms != 0 ? RECHECK_MS : CHECK_MS);
}

/* A worker that starts in failsafe mode cannot read the key. The address on this machine shows that
 * the previous worker had the lease, and no other member ends that while failsafe mode lasts. */
static void step_without_key(struct turn *t)
{
	if (t->l->inherited && promise_has_ended(t))
		remove_address(t);
	else if (t->l->inherited && !t->f->withdraws)
		keep_address(t);
}

static void step_with_key(struct turn *t)
{
	struct vip_lease *l = t->l;
	observe_key(t);
	observe_leader(t);
	observe_offer(t);
	adopt(t);
	vip_promise_extend(&l->promise, t->f->set, t->f->heartbeat);
	observe_fence(t);
	if (release_for_fenced_leader(t)) {
		t->plan.wake_ms = t->now_ms;
		return;
	}
	bool wanted = is_of_use(t), is_mine = key_is_mine(l, &t->f->c->vip, t->now_ms);
	if (wanted && is_mine && (!l->releasing || is_due(t, l->write_ms))) {
		hold(t);
	} else if (l->gone_ms != 0) {
		remove_address(t);
	} else if (is_mine && may_lead_again(t->f)) {
		/* The lease is kept, so that the address can return with the primary. */
	} else if (is_mine && release_is_open(l, t->now_ms)) {
		release(t);
	} else {
		wait_for_lease(t, wanted);
	}
}

struct vip_plan vip_step(struct vip_lease *l, const struct vip_facts *f, int64_t now_ms)
{
	struct turn t = { .l = l, .f = f, .now_ms = now_ms, .plan.wake_ms = INT64_MAX };
	l->started_ms = l->started_ms != 0 ? l->started_ms : now_ms;
	l->removing &= l->gone_ms != 0 || l->inherited;
	if (!l->answered)
		(void)order(&t, VIP_ASK, 0);
	if (f->has_read_dcs)
		step_with_key(&t);
	else
		step_without_key(&t);
	return t.plan;
}
