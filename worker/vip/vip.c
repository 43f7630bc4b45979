/* The lease of the virtual IP. See vip.h. Worker process. */
#include "worker/vip/vip.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/rng.h"
#include "common/core/str.h"
#include "common/core/vip_contract.h"
#include "common/ext/json.h"
#include "worker/ha/lease/keeper_state.h"

#define LIFETIME_MIN_S 5
#define WRITE_MS       250 /* of each lease, for the response of the DCS */
#define RENEWALS       4   /* in one lifetime of the address */
#define AGAIN_MS       200 /* after a write or a removal that failed */
#define CHECK_MS       10000
#define RECHECK_MS     1000
#define UNSERVED_MS    5000
#define REGAIN_MS      3000 /* for a leader in maintenance mode to create its expired key again */

static void wake_by(int64_t *wake_ms, int64_t at_ms)
{
	*wake_ms = at_ms < *wake_ms ? at_ms : *wake_ms;
}

/* It ends about when the leader key of a lost machine can expire at the earliest, so that the next
 * leader need not wait for it. */
static int64_t lease_ms(const struct vip *v)
{
	const struct settings *set = &v->g->set;
	int64_t renewal_ms =
		set->loop_wait_ms < set->ttl_ms / 3 ? set->loop_wait_ms : set->ttl_ms / 3;
	int64_t lifetime_s = (set->ttl_ms - renewal_ms) / 1000 - 1;
	lifetime_s = lifetime_s > LIFETIME_MIN_S ? lifetime_s : LIFETIME_MIN_S;
	return lifetime_s * 1000 + VIP_MARGIN_MS + WRITE_MS;
}

static int64_t renewal_ms(const struct vip *v)
{
	return (lease_ms(v) - VIP_MARGIN_MS - WRITE_MS) / RENEWALS;
}

static bool has_address(const struct vip *v, int64_t now_ms)
{
	int64_t until_ms = v->store->fresh ? v->set_until_ms : v->kept_until_ms;
	return v->link.present && v->link.usable && until_ms > now_ms + VIP_MARGIN_MS;
}

/* ---- who should have the address ---- */

static bool leads_unfenced(const struct vip *v)
{
	return v->store->keeper.paused && !v->store->keeper.pause_enforce &&
	       !cluster_unlocked(v->store->c) && !v->store->namesake &&
	       str_eq(v->store->c->leader, v->g->welcome.name);
}

/* A DCS outage in maintenance mode lets the leader key expire while the primary keeps running. The
 * address stays while that member creates the key again, unless another member takes it. */
static void observe_leader(struct vip *v, int64_t now_ms)
{
	if (leads_unfenced(v))
		v->unfenced_until_ms = INT64_MAX;
	else if (!v->store->keeper.paused || !cluster_unlocked(v->store->c))
		v->unfenced_until_ms = 0;
	else if (v->unfenced_until_ms == INT64_MAX)
		v->unfenced_until_ms = now_ms + REGAIN_MS;
}

static bool leads(const struct vip *v, int64_t now_ms)
{
	return keeper_lease_until_ms(&v->store->keeper) > now_ms || v->unfenced_until_ms > now_ms;
}

/* While no primary runs, the clients wait at this pooler as well as at any other. */
static bool pooler_serves(struct vip *v, int64_t now_ms)
{
	const struct pool *pool = &v->pooler->pools[POOL_WRITE];
	const struct member *leader = cluster_leader_peek(v->store->c);
	bool primary_runs = member_reports_leading(leader) && str_eq(leader->state, "running");
	if (pool->process.pid != 0 && (pool->route.usable || !primary_runs))
		v->unserved_ms = 0;
	else if (v->unserved_ms == 0)
		v->unserved_ms = now_ms;
	return v->unserved_ms == 0 || now_ms - v->unserved_ms < UNSERVED_MS;
}

static bool settings_differ(const struct vip *v)
{
	return !str_eq(v->set.address, v->wanted.address) ||
	       !str_eq(v->set.interface, v->wanted.interface);
}

static bool wants_address(struct vip *v, int64_t now_ms)
{
	bool serves = v->wanted.follows_pooler && pooler_serves(v, now_ms) && v->link.usable;
	return !v->shutting_down && !settings_differ(v) && !v->arming->expired &&
	       (serves || leads(v, now_ms));
}

/* ---- the key ---- */

static void observe_key(struct vip *v, int64_t now_ms)
{
	const struct cluster *c = v->store->c;
	if (v->seen_ms != 0 && c->vip.version == v->seen_version && c->epoch == v->seen_epoch)
		return;
	v->seen_version = c->vip.version;
	v->seen_epoch = c->epoch;
	v->seen_ms = now_ms;
}

/* The address on this machine proves that the key in this member's name is not a namesake's. */
static void adopt(struct vip *v)
{
	const struct vip_key *key = &v->store->c->vip;
	v->may_adopt = false;
	if (!v->link.present || key->released || !str_eq(key->member, v->g->welcome.name))
		return;
	v->holder_id = key->holder_id;
	v->set_until_ms = clock_boot_ms();
}

/* A write without a response shows later in the key. A DCS that has lost its keys gets this one
 * again, and the others wait for a whole lease before they take a missing key. */
static bool key_is_mine(const struct vip *v, int64_t now_ms)
{
	const struct vip_key *key = &v->store->c->vip;
	if (v->version != 0)
		return true;
	return key->version != 0 ? !key->released && key->holder_id == v->holder_id
				 : v->until_ms > now_ms;
}

/* A former leader may have kept the address for as long as this member's failsafe promise. */
static int64_t key_free_ms(const struct vip *v)
{
	const struct store *st = v->store;
	const struct vip_key *key = &st->c->vip;
	int64_t free_ms = v->seen_ms + (key->lease_ms != 0 ? key->lease_ms : lease_ms(v));
	int64_t promise_ms = st->word_ms != 0 ? st->word_ms + st->word.ttl_ms : 0;
	return key->released ? 0 : free_ms > promise_ms ? free_ms : promise_ms;
}

static void on_written(const struct dcs_event *e, void *arg)
{
	struct vip *v = arg;
	bool holds = e->outcome == DCS_OK && !v->releasing;
	v->writing = false;
	v->version = holds ? e->version : 0;
	v->write_ms = holds ? v->sent_ms + renewal_ms(v) : clock_boot_ms() + AGAIN_MS;
	if (holds)
		v->until_ms = v->sent_ms + v->sent_lease_ms;
	if (v->releasing && v->on_released != NULL)
		v->on_released(v->on_released_arg);
}

/* The time makes each value different: Kubernetes ignores a write that changes nothing. */
static char *encode_key(const struct vip_key *key)
{
	json_auto_t *value = json_pack("{s:s,s:s,s:I,s:I,s:b,s:b,s:I,s:o*}", "member", key->member,
		"address", key->address, "id", (json_int_t)key->holder_id, "lease_ms",
		(json_int_t)key->lease_ms, "served", key->served, "released", key->released,
		"written", (json_int_t)(clock_wall_us() / 1000), "epoch",
		key->epoch != 0 ? json_integer(key->epoch) : NULL);
	return value != NULL ? json_compact(value) : NULL;
}

static void write_key(struct vip *v, bool releases, int64_t now_ms)
{
	int64_t version = v->version != 0 ? v->version : v->store->c->vip.version;
	v->told_served = !releases && has_address(v, now_ms);
	v->releasing = releases;
	v->sent_ms = now_ms;
	v->sent_lease_ms = lease_ms(v);
	v->write_ms = now_ms + AGAIN_MS;
	v->told_epoch = v->arming->lease.epoch;
	struct vip_key key = { .holder_id = v->holder_id,
		.lease_ms = v->sent_lease_ms,
		.served = v->told_served,
		.released = releases,
		.epoch = v->told_epoch };
	memcpy(key.member, v->g->welcome.name, sizeof(key.member));
	memcpy(key.address, v->set.address, sizeof(key.address));
	AUTO_FREE char *text = encode_key(&key);
	struct dcs_op op = { .kind = DCS_SET_VIP,
		.value = text,
		.when = version != 0 ? dcs_at(version) : DCS_ABSENT };
	v->writing = text != NULL;
	if (v->writing)
		dcs_submit(v->store->dcs, &op, on_written, v);
}

/* It waits for the snapshot that has all writes of the fenced leader. A write that fails is not
 * repeated: the lease expires. */
static void release_for_fenced_leader(struct vip *v)
{
	struct vip_key key = v->store->c->vip;
	if (v->fenced_epoch == 0 || v->store->c->leader_version == v->fenced_epoch)
		return;
	bool has_promised = key.epoch == v->fenced_epoch && !key.released;
	v->fenced_epoch = 0;
	key.released = true;
	key.served = false;
	AUTO_FREE char *text = has_promised ? encode_key(&key) : NULL;
	if (text != NULL)
		store_submit(v->store,
			&(struct dcs_op){
				.kind = DCS_SET_VIP, .value = text, .when = dcs_at(key.version) });
}

void vip_leader_fenced(struct vip *v, int64_t epoch)
{
	v->fenced_epoch = epoch;
}

/* ---- the steps ---- */

static int64_t address_until_ms(const struct vip *v, int64_t now_ms)
{
	const struct keeper *keeper = &v->store->keeper;
	int64_t until_ms = 0;
	if (leads_unfenced(v) && v->store->failing_ms != 0)
		until_ms = now_ms - now_ms % renewal_ms(v) + lease_ms(v);
	else if (keeper_in_failsafe(keeper))
		until_ms = keeper_lease_until_ms(keeper);
	return v->set_until_ms != 0 && until_ms > v->until_ms ? until_ms : v->until_ms;
}

/* The other members learn at once that the address is served. */
static void hold(struct vip *v, bool ready, int64_t now_ms, int64_t *wake_ms)
{
	int64_t until_ms = address_until_ms(v, now_ms);
	bool news = v->version != 0 && ((!v->told_served && has_address(v, now_ms)) ||
					       v->told_epoch != v->arming->lease.epoch);
	if (ready && until_ms > v->set_until_ms && until_ms > now_ms + 2 * VIP_MARGIN_MS) {
		v->set_until_ms = until_ms;
		vip_link_order(v, VIP_SET, until_ms);
	}
	if (!v->writing && (news || now_ms >= v->write_ms))
		write_key(v, false, now_ms);
	wake_by(wake_ms, v->writing ? now_ms + renewal_ms(v) : v->write_ms);
}

/* A release that fails is not repeated without end: the lease expires. */
static void give_up(struct vip *v, bool ready, int64_t now_ms, int64_t *wake_ms)
{
	if (v->set_until_ms != 0) {
		if (ready && (v->link.usable || now_ms >= v->link.ordered_ms + AGAIN_MS))
			vip_link_order(v, VIP_REMOVE, 0);
		wake_by(wake_ms, now_ms + AGAIN_MS);
	} else if (!v->writing) {
		v->until_ms = 0;
		write_key(v, true, now_ms);
	}
}

static bool must_release(const struct vip *v, int64_t now_ms)
{
	return key_is_mine(v, now_ms) && !v->releasing;
}

static void wait_for_lease(struct vip *v, bool takes, int64_t now_ms, int64_t *wake_ms)
{
	int64_t check_ms = v->link.ordered_ms + (v->link.usable ? CHECK_MS : RECHECK_MS);
	int64_t take_ms = key_free_ms(v) > v->write_ms ? key_free_ms(v) : v->write_ms;
	v->until_ms = 0;
	if (takes && v->link.usable && now_ms >= take_ms)
		write_key(v, false, now_ms);
	else if (now_ms >= check_ms)
		vip_link_order(v, VIP_ASK, 0);
	else
		wake_by(wake_ms,
			takes && v->link.usable && take_ms < check_ms ? take_ms : check_ms);
}

static void take_settings(struct vip *v)
{
	v->set = v->wanted;
	vip_link_close(v);
	v->link = (struct vip_link){ .connected = false };
	stale_page(v->g);
}

static void step(struct vip *v, int64_t now_ms, int64_t *wake_ms)
{
	bool ready = vip_link_ready(v, now_ms, wake_ms);
	if (ready && !v->link.answered) {
		vip_link_order(v, VIP_ASK, 0);
		return;
	}
	if (v->may_adopt && v->link.answered)
		adopt(v);
	/* A new worker needs a moment to take over the leader key. */
	bool adopting = keeper_busy(&v->store->keeper) && v->set_until_ms != 0;
	bool wants = wants_address(v, now_ms) || adopting;
	if (wants && key_is_mine(v, now_ms) && (!v->releasing || now_ms >= v->write_ms))
		hold(v, ready, now_ms, wake_ms);
	else if (v->set_until_ms != 0 || must_release(v, now_ms))
		give_up(v, ready, now_ms, wake_ms);
	else if (ready && !v->writing)
		wait_for_lease(v, wants && leads(v, now_ms), now_ms, wake_ms);
}

/* A worker that starts in failsafe mode cannot read the key. The address on this machine shows that
 * the previous worker had the lease, and no other member takes that while failsafe mode lasts. */
static void step_without_key(struct vip *v, int64_t now_ms, int64_t *wake_ms)
{
	const struct keeper *keeper = &v->store->keeper;
	int64_t until_ms = keeper_in_failsafe(keeper) ? keeper_lease_until_ms(keeper) : 0;
	if (v->shutting_down || !vip_link_ready(v, now_ms, wake_ms))
		return;
	if (!v->link.answered) {
		vip_link_order(v, VIP_ASK, 0);
	} else if (v->link.present && until_ms > v->kept_until_ms &&
		   until_ms > now_ms + 2 * VIP_MARGIN_MS) {
		v->kept_until_ms = until_ms;
		vip_link_order(v, VIP_SET, until_ms);
	}
}

/* The loop calls vip_follow after each of its turns. */
static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
}

bool vip_holds(const struct vip *v)
{
	return v->set_until_ms != 0 || v->writing ||
	       (v->seen_ms != 0 && must_release(v, clock_boot_ms()));
}

void vip_follow(struct vip *v)
{
	int64_t now_ms = clock_boot_ms(), wake_ms = INT64_MAX;
	if (settings_differ(v) && !vip_holds(v))
		take_settings(v);
	if (v->set.address[0] == '\0')
		return;
	if (v->store->fresh) {
		observe_key(v, now_ms);
		observe_leader(v, now_ms);
		release_for_fenced_leader(v);
		step(v, now_ms, &wake_ms);
	} else if (heir_stands(v->store)) {
		step_without_key(v, now_ms, &wake_ms);
	}
	if (v->link.op != 0)
		wake_by(&wake_ms, now_ms + RECHECK_MS);
	if (wake_ms != INT64_MAX)
		loop_timer_set(&v->g->loop, &v->timer, wake_ms, on_timer, v);
}

void vip_configure(struct vip *v)
{
	struct vip_settings set;
	struct err err = ERR_INIT;
	struct rng rng;
	if (v->holder_id == 0) {
		rng_seed_random(&rng);
		v->holder_id = 1 + (int64_t)rng_below(&rng, 1ULL << 52);
		v->may_adopt = true;
	}
	/* The agent has reported an invalid file already, and the last valid section stays. */
	if (vip_settings_read(v->g->tree, &set, &err) == ERR_OK)
		v->wanted = set;
}

void vip_shutdown(struct vip *v, void (*fn)(void *arg), void *arg)
{
	v->shutting_down = true;
	v->on_released = fn;
	v->on_released_arg = arg;
}

bool vip_is_served(const struct vip *v, int64_t now_ms)
{
	const struct vip_key *key = &v->store->c->vip;
	if (has_address(v, now_ms))
		return true;
	return key->served && str_eq(key->address, v->set.address) &&
	       now_ms - v->seen_ms < key->lease_ms - VIP_MARGIN_MS;
}

json_t *vip_describe(const struct vip *v)
{
	if (v->set.address[0] == '\0')
		return json_null();
	return json_pack("{s:s,s:o,s:s,s:b}", "address", v->set.address, "interface",
		json_string_or_null(v->link.interface), "follows",
		v->wanted.follows_pooler ? "pooler" : "leader", "held",
		has_address(v, clock_boot_ms()));
}
