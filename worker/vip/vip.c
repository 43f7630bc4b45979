/* See vip.h. Worker process. */
#include "worker/vip/vip.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/minmax.h"
#include "common/core/rng.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define ID_FILE	      "vip-holder"
#define ID_FILE_BYTES 128

static bool settings_differ(const struct vip *v)
{
	return !str_eq(v->set.address, v->wanted.address) ||
	       !str_eq(v->set.interface, v->wanted.interface);
}

static const char *listen_setting(const struct vip *v)
{
	return v->wanted.follows_pooler ? "pooler.listen" : "postgresql.listen";
}

static enum vip_listener listener_of(const struct vip *v)
{
	if (!vip_reaches(&v->wanted, json_path_str(v->g->tree, listen_setting(v))))
		return VIP_LISTENS_ELSEWHERE;
	bool restart_due = json_object_get(v->pooler->pg->pending_restart, "listen_addresses");
	return restart_due && !v->wanted.follows_pooler ? VIP_LISTENS_AFTER_RESTART : VIP_LISTENS;
}

static struct vip_facts facts_of(const struct vip *v, bool primary_runs)
{
	const struct store *st = v->store;
	const struct pool *pool = &v->pooler->pools[POOL_WRITE];
	return (struct vip_facts){ .name = v->g->welcome.name,
		.address = v->set.address,
		.set = &v->g->set,
		.c = st->c,
		.keeper = &st->keeper,
		.arming = v->arming,
		.heartbeat = v->heartbeat,
		.has_read_dcs = st->fresh,
		.dcs_fails = st->failing_ms != 0,
		.namesake = st->namesake,
		.failsafe_promise_ms = st->word_ms != 0 ? st->word_ms + st->word.ttl_ms : 0,
		.follows_pooler = v->wanted.follows_pooler,
		/* A PgBouncer that fails at each start has a process ID for a moment. */
		.pooler_runs =
			pool->process.pid != 0 && pool->inspected && pool->failure[0] == '\0',
		.pooler_reaches_primary = pool->route.usable,
		.pooler_is_refused = pool->route.is_locked_out,
		.listener = listener_of(v),
		.primary_runs = primary_runs,
		.withdraws = v->shutting_down || settings_differ(v) };
}

/* ---- the key ---- */

static void on_written(const struct dcs_event *e, void *arg)
{
	struct vip *v = arg;
	vip_take_outcome(&v->lease, e->outcome == DCS_OK ? e->version : 0, clock_boot_ms());
	if (v->lease.releasing && v->on_released != NULL)
		v->on_released(v->on_released_arg);
}

/* The time makes each value different: Kubernetes ignores a write that changes nothing. */
static char *encode_key(const struct vip_key *key)
{
	json_auto_t *value = json_pack("{s:s,s:s,s:I,s:I,s:b,s:b,s:I,s:o*,s:o*,s:o*}", "member",
		key->member, "address", key->address, "id", (json_int_t)key->holder_id, "lease_ms",
		(json_int_t)key->lease_ms, "served", key->served, "released", key->released,
		"written", (json_int_t)(clock_wall_us() / 1000), "epoch",
		key->epoch != 0 ? json_integer(key->epoch) : NULL, "watcher",
		key->watcher != 0 ? json_integer(key->watcher) : NULL, "watched_ms",
		key->watched_ms != 0 ? json_integer(key->watched_ms) : NULL);
	return value != NULL ? json_compact(value) : NULL;
}

static void write_key(struct vip *v, const struct vip_plan *plan, int64_t now_ms)
{
	AUTO_FREE char *text = encode_key(&plan->key);
	struct dcs_op op = { .kind = DCS_SET_VIP,
		.value = text,
		.when = plan->key.version != 0 ? dcs_at(plan->key.version) : DCS_ABSENT,
		.deadline_ms = plan->write_timeout_ms != 0 ? now_ms + plan->write_timeout_ms : 0 };
	if (text != NULL && plan->writes)
		dcs_submit(v->store->dcs, &op, on_written, v);
	else if (text != NULL)
		store_submit(v->store, &op);
	else if (plan->writes)
		vip_take_outcome(&v->lease, 0, now_ms);
}

void vip_leader_fenced(struct vip *v, int64_t epoch)
{
	v->lease.fenced_epoch = epoch;
}

/* ---- each turn ---- */

/* The ID is kept until the machine boots, so that a new worker recognizes the key of the previous
 * one. A copy of the file on another machine has the wrong boot ID. Returns 0 if there is none. */
static int64_t saved_id(const struct vip *v)
{
	const char *boot_id = v->store->boot_id;
	size_t len = strlen(boot_id);
	struct err ignored = ERR_INIT;
	int64_t id = 0;
	AUTO(buf) text = BUF_INIT(ID_FILE_BYTES);
	bool is_valid =
		len > 0 &&
		runfile_read(v->g->welcome.runtime_dir, ID_FILE, &text, &ignored) == ERR_OK &&
		text.len > len && str_starts(buf_str(&text), boot_id) &&
		str_to_i64(buf_str(&text) + len + 1, &id);
	return is_valid && id > 0 ? id : 0;
}

/* The ID changes when the worker adopts the address and the key of an earlier release. */
static void save_id(struct vip *v)
{
	char line[ID_FILE_BYTES];
	struct err err = ERR_INIT;
	if (v->saved_id == v->lease.holder_id)
		return;
	v->saved_id = v->lease.holder_id;
	if (str_format(line, sizeof(line), "%s %lld", v->store->boot_id, (long long)v->saved_id) &&
		runfile_write(v->g->welcome.runtime_dir, ID_FILE, line, strlen(line), &err) !=
			ERR_OK)
		log_warning(
			"could not record this member's ID for the virtual IP, so the next worker may have to wait for the address: %s",
			err.text);
}

static void take_settings(struct vip *v)
{
	struct rng rng;
	rng_seed_random(&rng);
	v->saved_id = saved_id(v);
	v->set = v->wanted;
	vip_clients_forget(v);
	vip_link_close(v);
	v->link = (struct vip_link){ .connected = false };
	v->lease = (struct vip_lease){ .holder_id = v->saved_id != 0 ? v->saved_id
								     : 1 + (int64_t)rng_below(&rng,
										   1ULL << 52) };
	stale_page(v->g);
	stale_member(v->g);
}

/* The loop calls vip_follow after each of its turns. */
static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
}

bool vip_holds(const struct vip *v)
{
	return v->store->fresh && vip_has_duties(&v->lease, &v->store->c->vip, clock_boot_ms());
}

void vip_follow(struct vip *v, bool primary_runs)
{
	int64_t now_ms = clock_boot_ms(), wake_ms = INT64_MAX;
	if (settings_differ(v) && !vip_holds(v))
		take_settings(v);
	if (v->set.address[0] == '\0')
		return;
	struct vip_facts f = facts_of(v, primary_runs);
	enum vip_offer offer = v->lease.offer;
	f.takes_order = vip_link_ready(v, now_ms, &wake_ms);
	struct vip_plan plan = vip_step(&v->lease, &f, now_ms);
	save_id(v);
	if (plan.order != 0) {
		vip_link_order(v, &plan);
		(void)vip_link_ready(v, now_ms, &wake_ms);
	}
	if (plan.writes || plan.releases_for_other)
		write_key(v, &plan, now_ms);
	if (offer != v->lease.offer) {
		stale_member(v->g);
		turn_want(v->g, "virtual IP");
	}
	wake_ms = min64(min64(wake_ms, plan.wake_ms), vip_clients_follow(v, now_ms));
	if (wake_ms != INT64_MAX)
		loop_timer_set(&v->g->loop, &v->timer, wake_ms, on_timer, v);
}

void vip_configure(struct vip *v)
{
	struct vip_settings set;
	struct err err = ERR_INIT;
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

/* ---- for other modules ---- */

const char *vip_narrow_setting(const struct vip *v)
{
	return listener_of(v) != VIP_LISTENS ? listen_setting(v) : NULL;
}

bool vip_needs_other_leader(const struct vip *v)
{
	return v->lease.offer == VIP_OFFER_FAILS && !v->wanted.follows_pooler;
}

const struct vip_settings *vip_seen_from_outside(const struct vip *v)
{
	const struct vip_lease *l = &v->lease;
	bool is_outside = l->inspected && !l->present && l->link_failed_ms == 0;
	return is_outside && !v->shutting_down && !settings_differ(v) ? &v->wanted : NULL;
}

bool vip_is_served(const struct vip *v, int64_t now_ms)
{
	const struct vip_key *key = &v->store->c->vip;
	if (vip_has_address(&v->lease, now_ms))
		return v->lease.offer != VIP_OFFER_FAILS;
	const struct member *holder = cluster_member_peek(v->store->c, key->member);
	return key->served && str_eq(key->address, v->set.address) &&
	       (holder == NULL || holder->vip_offer != VIP_OFFER_FAILS) &&
	       now_ms - v->lease.seen_ms < key->lease_ms - VIP_MARGIN_MS;
}

json_t *vip_describe(const struct vip *v)
{
	if (v->set.address[0] == '\0')
		return json_null();
	return json_pack("{s:s,s:o,s:s,s:b,s:i}", "address", v->set.address, "interface",
		json_string_or_null(v->link.interface), "follows",
		v->wanted.follows_pooler ? "pooler" : "leader", "held",
		vip_has_address(&v->lease, clock_boot_ms()), "connections",
		(int)vip_clients_count(v));
}
