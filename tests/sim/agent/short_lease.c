/* fast_failover: the model of pgregent-heartbeat and of worker/fast_failover around the real
 * exchange, arming and revocation. */
#include <string.h>

#include "common/core/minmax.h"
#include "tests/sim/sim.h"

#define SILENT_MS 5000 /* as in worker/fast_failover/process.c */
#define REPORT_MS 2000

static bool is_set(const struct settings *set)
{
	return set->fast_failover_ms != 0 || set->fast_failover_auto;
}

/* The ID of a process names its node. */
static int node_of(uint64_t id)
{
	return (int)(id & 0xff) - 1;
}

/* ---- pgregent-heartbeat ---- */

static void send_datagram(struct sim *s, int node, const struct datagram *d)
{
	int copies = 1 + (s->cfg.dup_per_mille && sim_chance(&s->rng, s->cfg.dup_per_mille));
	for (int copy = 0; copy < copies; copy++) {
		int64_t delay = net_delay(s, node, node_of(d->to));
		if (delay < 0)
			continue;
		struct sim_message *m = arena_take(&s->arena, ARENA_MESSAGE, sizeof(*m));
		m->datagram = *d;
		delay += copy ? sim_range(&s->rng, 1, 5000) : 0;
		sim_at_proc(
			s, s->now_ms + delay, EV_DATAGRAM, node_of(d->to), PROC_HEARTBEAT, 0, 0, m);
	}
}

static void carry_out(struct sim *s, int node, const struct exchange_output *out)
{
	struct sim_heartbeat *h = &s->nodes[node].heartbeat;
	if (out->granted_ms != 0)
		sim_at_proc(s, s->now_ms, EV_GRANT, node, PROC_SUP, h->exchange.own.epoch,
			out->granted_ms, NULL);
	for (unsigned i = 0; i < out->count; i++)
		send_datagram(s, node, &out->datagrams[i]);
	if (out->reports || node_clock(s, node) >= h->report_at_ms) {
		h->report_at_ms = node_clock(s, node) + REPORT_MS;
		h->reported = h->exchange.report;
		sim_at_proc(s, s->now_ms, EV_HEARTBEAT_REPORT, node, PROC_WORKER, 0, 0, NULL);
	}
}

static void tick_soon(struct sim *s, int node, int64_t at_ms)
{
	struct sim_heartbeat *h = &s->nodes[node].heartbeat;
	if (h->tick_ms != 0 && h->tick_ms <= at_ms)
		return;
	h->tick_ms = at_ms;
	sim_at_proc(s, node_when(s, node, at_ms), EV_HEARTBEAT_TICK, node, PROC_HEARTBEAT, at_ms, 0,
		NULL);
}

void heartbeat_start(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	memset(&n->heartbeat, 0, sizeof(n->heartbeat));
	exchange_init(&n->heartbeat.exchange,
		(uint64_t)n->procs[PROC_HEARTBEAT].incarnation << 8 | (uint64_t)(node + 1));
	tick_soon(s, node, node_clock(s, node));
}

void heartbeat_event(struct sim *s, const struct sim_event *ev)
{
	struct sim_heartbeat *h = &s->nodes[ev->node].heartbeat;
	struct exchange_output out;
	if (ev->kind == EV_DATAGRAM) {
		const struct sim_message *m = ev->ptr;
		exchange_receive(&h->exchange, &m->datagram, node_clock(s, ev->node), &out);
		arena_give(&s->arena, ARENA_MESSAGE, ev->ptr);
	} else if (ev->a == h->tick_ms) {
		h->tick_ms = 0;
		exchange_tick(&h->exchange, node_clock(s, ev->node), &out);
	} else {
		return;
	}
	carry_out(s, ev->node, &out);
	int64_t next_ms = exchange_next_ms(&h->exchange), now_ms = node_clock(s, ev->node);
	next_ms = next_ms < h->report_at_ms ? next_ms : h->report_at_ms;
	tick_soon(s, ev->node, next_ms > now_ms ? next_ms : now_ms + 1);
}

/* ---- the worker ---- */

static bool is_connected(const struct sim_node *n)
{
	return n->procs[PROC_HEARTBEAT].alive &&
	       n->w.short_lease.report.id == n->heartbeat.exchange.report.id;
}

static void follow_process(struct sim *s, int node, int64_t now_ms)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_short_lease *sl = &n->w.short_lease;
	if (is_connected(n) && now_ms >= sl->heard_ms + SILENT_MS)
		node_kill(s, node, PROC_HEARTBEAT);
	if (!is_connected(n) && sl->report.id != 0) {
		sl->report = (struct heartbeat_report){ .id = 0 };
		node_turn_soon(s, node, 0);
	}
	if (!n->procs[PROC_HEARTBEAT].alive && now_ms >= sl->start_at_ms) {
		sl->start_at_ms = now_ms + 1000;
		sim_at(s, s->now_ms + sim_range(&s->rng, 5, 50), EV_PROC_START, node,
			PROC_HEARTBEAT, 0, NULL);
	}
}

/* A stopped process reads these orders only later, but then before it sends anything. */
static void send_roster(struct sim *s, int node, const struct short_lease_facts *f, int64_t now_ms)
{
	struct sim_node *n = &s->nodes[node];
	uint64_t ids[SIM_NODES],
		hash = (uint64_t)arming_pace_ms(f, now_ms) ^ n->w.short_lease.report.id << 32;
	unsigned count = 0;
	for (unsigned i = 0; i < f->c->member_count; i++) {
		const struct member *m = &f->c->members[i];
		if (m->has_heartbeat && sim_index(m->name) != node) {
			ids[count] = heartbeat_id(m->heartbeat_key);
			hash = hash * 1099511628211u + ids[count++];
		}
	}
	if (!is_connected(n) || n->w.snap == NULL || hash == n->w.short_lease.roster_hash)
		return;
	n->w.short_lease.roster_hash = hash;
	exchange_set_peers(&n->heartbeat.exchange, ids, count, arming_pace_ms(f, now_ms));
	tick_soon(s, node, now_ms);
}

static int64_t follow_arming(
	struct sim *s, int node, const struct short_lease_facts *f, int64_t now_ms)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_short_lease *sl = &n->w.short_lease;
	struct arming_plan plan = arming_step(&sl->arming, f, now_ms);
	if (plan.tells_supervisor) {
		struct sim_message *m = arena_take(&s->arena, ARENA_MESSAGE, sizeof(*m));
		*m = (struct sim_message){ .kind = SM_SHORT_LEASE, .id = ++sl->order_id };
		m->datagram.lease = sl->arming.lease;
		sim_log(s, node, "short lease: epoch %" PRId64, sl->arming.lease.epoch);
		sim_at_proc(s, s->now_ms, EV_SUP_MSG, node, PROC_SUP, 0, 0, m);
		worker_keeper(s, node,
			(struct keeper_event){
				.kind = KEEPER_ARMED, .armed = sl->arming.lease.epoch != 0 });
	}
	if (plan.tells_heartbeat && is_connected(n)) {
		exchange_set_lease(&n->heartbeat.exchange, &sl->arming.lease);
		tick_soon(s, node, now_ms);
	}
	if (plan.rewrites_key)
		worker_keeper(s, node, (struct keeper_event){ .kind = KEEPER_REWRITE });
	if (plan.expired_lease_ms != 0)
		tuner_take_expiry(&sl->tuner, plan.expired_lease_ms, plan.stall_ms);
	return plan.wake_ms;
}

void short_lease_follow(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_short_lease *sl = &n->w.short_lease;
	struct short_lease_facts f = { .name = sim_name(node),
		.set = worker_settings(s, node),
		.c = worker_cluster(n),
		.keeper = &n->w.keeper,
		.heartbeat = &sl->report,
		.dcs_can_revoke = s->cfg.store_traits == 0,
		.primary_serves = n->pg.phase == PGP_PRIMARY && n->w.task.kind == TASK_NONE };
	int64_t now_ms = node_clock(s, node), delete_ms;
	if (!is_set(f.set) || !n->on || !n->procs[PROC_WORKER].alive)
		return;
	follow_process(s, node, now_ms);
	int64_t wake_ms = follow_arming(s, node, &f, now_ms);
	bool was_sent = sl->revocation.delete_at_ms != 0 && sl->revocation.freed_ms == 0;
	bool is_due = revocation_step(&sl->revocation, &f, now_ms, &delete_ms);
	if (was_sent && sl->revocation.freed_ms != 0)
		n->w.vip.lease.fenced_epoch = sl->revocation.version;
	if (is_due) {
		struct sim_op *op = store_op(s, node, DCS_REVOKE);
		op->version = sl->revocation.version;
		store_submit(
			s, node, op, (struct sim_request){ .use = REQ_FIRE }, now_ms + 1000, false);
	}
	send_roster(s, node, &f, now_ms);
	wake_ms = min64(min64(wake_ms, delete_ms), tuning_follow(s, node, &f, now_ms));
	if (wake_ms == INT64_MAX || (sl->wake_ms > now_ms && sl->wake_ms <= wake_ms))
		return;
	sl->wake_ms = wake_ms > now_ms ? wake_ms : now_ms + 1;
	sim_at_proc(
		s, node_when(s, node, sl->wake_ms), EV_SHORT_LEASE, node, PROC_WORKER, 0, 0, NULL);
}

void short_lease_take_report(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	if (n->w.short_lease.report.id != n->heartbeat.reported.id)
		node_turn_soon(s, node, 0);
	n->w.short_lease.report = n->heartbeat.reported;
	n->w.short_lease.heard_ms = node_clock(s, node);
}

void short_lease_describe_member(const struct sim_node *n, struct member *m)
{
	uint64_t id = n->w.short_lease.report.id;
	m->has_heartbeat = id != 0;
	for (unsigned i = 0; i < sizeof(id); i++)
		m->heartbeat_key[i] = (uint8_t)(id >> (56 - 8 * i));
}

/* ---- the DCS, faults and seeds ---- */

enum dcs_outcome short_lease_revoke(struct sim *s, const struct sim_op *op)
{
	const struct cluster *c = &s->dcs.now.c;
	int leader = sim_index(c->leader);
	if (!c->leader_present || c->leader_version != op->version)
		return DCS_CONFLICT;
	const struct sim_node *n = &s->nodes[leader];
	bool was_suspended = n->vm_paused || (n->resumed_ms && s->now_ms - n->resumed_ms <= 150);
	bool is_killed = n->pg.doomed;
	if (n->on && n->pg.phase == PGP_PRIMARY && !was_suspended && !is_killed)
		violation(s, "S2", "%s deleted the key of %s, whose primary runs",
			sim_name(op->node), sim_name(leader));
	sim_log(s, op->node, "store: the short lease of %s has ended", sim_name(leader));
	s->revocations++;
	dcs_member_gone(s, leader);
	dcs_set_leader(s, -1, 0);
	return DCS_OK;
}

void short_lease_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	if (f->kind == FAULT_STOP_HEARTBEAT) {
		node_freeze(s, f->hit, PROC_HEARTBEAT, begin);
		return;
	}
	node_kill(s, f->hit, PROC_HEARTBEAT);
	sim_at_proc(s, s->now_ms, EV_SHORT_LEASE, f->hit, PROC_WORKER, 0, 0, NULL);
}

/* The further faults last about as long as the lease, and come close to another fault. */
void short_lease_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind kinds[] = { FAULT_KILL_HEARTBEAT, FAULT_STOP_HEARTBEAT,
		FAULT_NET_ISOLATE, FAULT_NET_ISOLATE, FAULT_NET_ONE_WAY, FAULT_NET_SPLIT,
		FAULT_STORE_CUT, FAULT_STORE_NO_ANSWERS, FAULT_KILL_WORKER, FAULT_STOP_SUPERVISOR };
	struct settings *set = &s->settings[1];
	struct rng r;
	if (seed < SHORT_LEASE_SEEDS_FROM || seed > SHORT_LEASE_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x66617374);
	set->fast_failover_ms = 1000 + 500 * sim_range(&r, 0, 4);
	set->sync_mode = set->sync_mode == SYNC_OFF ? SYNC_QUORUM : set->sync_mode;
	set->failsafe_mode &= sim_chance(&r, 200);
	int64_t at_ms = 0;
	for (unsigned i = 0; i < 12 && s->faults.count < SIM_FAULTS / 2; i++) {
		enum sim_fault_kind kind = kinds[rng_below(&r, ARRAY_LEN(kinds))];
		at_ms = i % 3 == 0 ? sim_range(&r, 30000, s->cfg.heal_ms - 30000)
				   : at_ms + sim_range(&r, 0, set->fast_failover_ms);
		s->faults.list[s->faults.count++] = (struct sim_fault){ .kind = kind,
			.at_ms = at_ms,
			.for_ms = fault_is_instant(kind)
					  ? 0
					  : sim_range(&r, 200, 3 * set->fast_failover_ms),
			.node = sim_chance(&r, 650) ? -1
						    : (int8_t)rng_below(&r, s->cfg.member_count),
			.hit = -1,
			.arg = (uint32_t)rng_next(&r) };
	}
}
