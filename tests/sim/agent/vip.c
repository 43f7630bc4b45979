/* The virtual IP: the model of worker/vip, pgregent-vip and the kernel around the real rule of
 * vip_lease.c, and the checks of S30 and V30. */
#include "tests/sim/sim.h"
#include "worker/ha/lease/keeper_state.h"

#define RESPONSE_MS 2000 /* as in worker/vip/process.c */
#define START_MS    1000
#define TICK_MS	    500 /* the longest time between two calls of vip_check_served */
/* Of V30, as in docs/reference/virtual-ip.md. */
#define NOTICE_MS 10000
#define CHANGE_MS 15000 /* for a change of leader, if nothing else is wrong */

static bool is_present(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	int64_t now_ms = node_clock(s, node);
	bool timer_has_run = n->vip.timer_ms != 0 && now_ms >= n->vip.timer_ms;
	return n->on && now_ms < n->vip.kernel_ms && !timer_has_run;
}

/* The timer of pgregent-vip ends with it. */
static void end_timer(struct sim *s, int node)
{
	struct sim_vip_machine *m = &s->nodes[node].vip;
	m->kernel_ms = is_present(s, node) ? m->kernel_ms : 0;
	m->timer_ms = m->lifetime_max_ms = 0;
}

/* Only a process that exits by itself gives the address the whole time of its order. */
void vip_process_stops(struct sim *s, int node)
{
	struct sim_vip_machine *m = &s->nodes[node].vip;
	if (m->lifetime_max_ms != 0)
		m->kernel_ms = min64(
			m->kernel_ms, node_clock(s, node) + m->lifetime_max_ms * 3 / 4 +
					      sim_range(&s->rng, 0, m->lifetime_max_ms / 4 + 1000));
	end_timer(s, node);
}

void vip_worker_gone(struct sim *s, int node)
{
	end_timer(s, node);
	s->nodes[node].vip.hangs = false;
	s->nodes[node].vip.disturbed_ms = s->now_ms;
}

static bool is_disturbed(const struct sim_node *n)
{
	return !n->procs[PROC_WORKER].alive || n->procs[PROC_WORKER].frozen || n->vm_paused ||
	       n->vip.hangs || n->procs[PROC_SUP].frozen;
}

/* ---- S30 ---- */

/* The exceptions of docs/reference/guarantees.md. */
static bool overlap_is_excused(const struct sim *s, int other)
{
	const struct sim_node *n = &s->nodes[other];
	int64_t short_ms = sim_config_now(s)->fast_failover_ms;
	if (sim_config_now(s)->fast_failover_auto)
		short_ms = max64(worker_settings(s, other)->fast_failover_ms, tuned_leases_ms[0]);
	/* A new worker that has read of another holder has no reason to wait. */
	int holder = sim_index(worker_cluster(n)->vip.member);
	int64_t grace_ms = START_MS + (holder >= 0 && holder != other ? 0 : short_ms);
	bool was_disturbed = is_disturbed(n) || s->now_ms - n->vip.disturbed_ms <= grace_ms;
	return n->vm_paused || check_in_pause(s) || worker_settings(s, other)->pause ||
	       (short_ms != 0 && was_disturbed);
}

/* The probe does not count as a protection, because a partition defeats it. Returns whether the
 * probe finds the address in use. */
static bool check_alone(struct sim *s, int node)
{
	bool is_in_use = false;
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		if (i == node || !is_present(s, i))
			continue;
		if (!overlap_is_excused(s, i) &&
			!(is_present(s, node) && overlap_is_excused(s, node)))
			violation(s, "S30", "%s answers for the virtual IP, which %s has",
				sim_name(node), sim_name(i));
		is_in_use |= net_open(s, node, i) && net_open(s, i, node) &&
			     !s->nodes[i].vip.link_down && !s->nodes[i].vm_paused;
	}
	return is_in_use;
}

/* ---- pgregent-vip and the kernel ---- */

/* Returns whether it has failed. The kernel is as late as it can be in every second call. */
static bool set_address(struct sim *s, int node, int64_t until_ms)
{
	struct sim_vip_machine *m = &s->nodes[node].vip;
	int64_t now_ms = node_clock(s, node),
		lifetime_ms = vip_lifetime_s(until_ms - now_ms) * 1000;
	bool was_present = is_present(s, node);
	if (!was_present && m->link_down)
		return true;
	if (check_alone(s, node) && !was_present)
		return true;
	int64_t late_ms = 250 + lifetime_ms / 8 > 1000 ? 250 + lifetime_ms / 8 : 1000;
	late_ms = sim_chance(&s->rng, 500) ? late_ms : sim_range(&s->rng, 0, late_ms);
	m->kernel_ms = lifetime_ms > 0 ? now_ms + lifetime_ms + late_ms : 0;
	m->timer_ms = until_ms - VIP_MARGIN_MS / 2;
	if (!was_present)
		sim_log(s, node, "virtual IP added");
	return false;
}

static void carry_out(struct sim *s, int node, const struct vip_plan *plan)
{
	struct sim_node *n = &s->nodes[node];
	n->w.vip.order = plan->order;
	n->w.vip.ordered_ms = node_clock(s, node);
	if (n->vip.hangs)
		return;
	bool failed = plan->order == VIP_SET && set_address(s, node, plan->until_ms);
	if (plan->order == VIP_SET && !failed)
		n->vip.lifetime_max_ms = plan->lifetime_max_s * 1000LL;
	if (plan->order == VIP_ANNOUNCE && is_present(s, node))
		(void)check_alone(s, node);
	if (plan->order == VIP_REMOVE) {
		sim_log(s, node, "virtual IP removed");
		n->vip.kernel_ms = n->vip.timer_ms = 0;
	}
	failed |= plan->order != VIP_REMOVE && n->vip.link_down;
	/* Clients send to the machine that has announced the address last. */
	if (!failed && plan->order != VIP_ASK && is_present(s, node))
		s->vip.announced_by = node;
	sim_at_proc(s, s->now_ms + sim_range(&s->rng, 1, 5), EV_VIP_STATE, node, PROC_WORKER,
		++n->w.vip.serial, is_present(s, node) | failed << 1, NULL);
}

/* ---- the worker ---- */

static void lose_process(struct sim *s, int node)
{
	struct sim_vip_worker *w = &s->nodes[node].w.vip;
	vip_process_stops(s, node);
	vip_worker_gone(s, node);
	vip_take_process_loss(&w->lease, node_clock(s, node));
	w->order = 0;
	w->serial++;
	w->starts_ms = node_clock(s, node) + sim_range(&s->rng, 5, START_MS);
}

void vip_event(struct sim *s, const struct sim_event *ev)
{
	struct sim_vip_worker *w = &s->nodes[ev->node].w.vip;
	if (ev->a != w->serial)
		return;
	vip_take_state(&w->lease, w->order, ev->b & 1, ev->b & 2, node_clock(s, ev->node));
	w->order = 0;
}

static struct vip_facts facts_of(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	const struct sim_worker *w = &n->w;
	int leader = sim_index(worker_cluster(n)->leader);
	return (struct vip_facts){ .name = sim_name(node),
		.address = "10.0.0.10",
		.set = worker_settings(s, node),
		.c = worker_cluster(n),
		.keeper = &w->keeper,
		.arming = &w->short_lease.arming,
		.heartbeat = &w->short_lease.report,
		.has_read_dcs = w->snap != NULL,
		.dcs_fails = w->store_failing_ms != 0,
		.namesake = w->namesake,
		.failsafe_promise_ms =
			w->failsafe_last_ms != 0 ? w->failsafe_last_ms + w->failsafe_ttl_ms : 0,
		.follows_pooler = s->cfg.vip == SIM_VIP_POOLER,
		.pooler_runs = !n->vip.pooler_down,
		.pooler_reaches_primary = leader >= 0 && s->nodes[leader].pg.phase == PGP_PRIMARY &&
					  net_open(s, node, leader) && net_open(s, leader, node),
		.primary_runs = n->pg.phase == PGP_PRIMARY,
		.withdraws = w->request.shutdown,
		.takes_order = w->vip.order == 0 && node_clock(s, node) >= w->vip.starts_ms };
}

static void write_key(struct sim *s, int node, const struct vip_plan *plan)
{
	struct sim_op *op = store_op(s, node, DCS_SET_VIP);
	int64_t timeout_ms = plan->write_timeout_ms != 0
				     ? plan->write_timeout_ms
				     : worker_settings(s, node)->retry_timeout_ms;
	op->vip = plan->key;
	store_submit(s, node, op, (struct sim_request){ .use = plan->writes ? REQ_VIP : REQ_FIRE },
		node_clock(s, node) + timeout_ms, false);
}

void vip_follow(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_vip_worker *w = &n->w.vip;
	if (s->cfg.vip == SIM_VIP_NONE || !n->on || !n->procs[PROC_WORKER].alive)
		return;
	int64_t now_ms = node_clock(s, node);
	if (n->vip.holder_id == 0)
		n->vip.holder_id = (int64_t)n->procs[PROC_WORKER].incarnation << 8 | (node + 1);
	if (w->lease.holder_id == 0)
		w->lease.holder_id = n->vip.holder_id;
	if (w->order != 0 && now_ms >= w->ordered_ms + RESPONSE_MS)
		lose_process(s, node);
	enum vip_offer offer = w->lease.offer;
	struct vip_facts f = facts_of(s, node);
	struct vip_plan plan = vip_step(&w->lease, &f, now_ms);
	if (plan.order != 0)
		carry_out(s, node, &plan);
	if (plan.writes || plan.releases_for_other)
		write_key(s, node, &plan);
	if (offer != w->lease.offer)
		node_turn_soon(s, node, 0);
	int64_t wake_ms = w->order != 0		  ? w->ordered_ms + RESPONSE_MS
			  : w->starts_ms > now_ms ? w->starts_ms
						  : INT64_MAX;
	wake_ms = plan.wake_ms < wake_ms ? plan.wake_ms : wake_ms;
	if (wake_ms == INT64_MAX || (w->wake_ms > now_ms && w->wake_ms <= wake_ms))
		return;
	w->wake_ms = wake_ms > now_ms ? wake_ms : now_ms + 1;
	sim_at_proc(s, node_when(s, node, w->wake_ms), EV_VIP_TIMER, node, PROC_WORKER, 0, 0, NULL);
}

enum dcs_outcome vip_key_write(struct sim *s, struct sim_op *op)
{
	struct vip_key *key = &s->dcs.now.c.vip;
	if (key->version != op->vip.version)
		return DCS_CONFLICT;
	if (key->holder_id != op->vip.holder_id || key->released != op->vip.released)
		sim_log(s, op->node, "store: /vip %s", op->vip.released ? "released" : "taken");
	*key = op->vip;
	op->new_version = key->version = dcs_changed(s);
	return DCS_OK;
}

/* ---- V30 ---- */

static bool could_serve(const struct sim *s, int node, int primary)
{
	const struct sim_node *n = &s->nodes[node];
	if (!n->on || n->vip.link_down)
		return false;
	return s->cfg.vip == SIM_VIP_LEADER ? node == primary
					    : !n->vip.pooler_down && net_open(s, node, primary) &&
						      net_open(s, primary, node);
}

static bool could_take_over(const struct sim *s, int node, int primary)
{
	const struct sim_node *n = &s->nodes[node];
	const struct settings *set = sim_config_now(s);
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		const struct sim_node *o = &s->nodes[i];
		if (i != primary && o->vip.link_down &&
			o->tags.failover_priority > n->tags.failover_priority)
			return false;
	}
	return n->on && !n->vip.link_down && n->pg.streaming && !n->tags.nofailover &&
	       !set->pause &&
	       (settings_sync_mode(set) == SYNC_OFF ||
		       cluster_sync_is_voter(&s->dcs.now.c, sim_name(node)));
}

/* The bound is for members whose agents run, and reach the DCS and each other. */
static bool only_machines_fail(const struct sim *s)
{
	for (const struct sim_fault *f = s->faults.list; f < s->faults.list + s->faults.count;
		f++) {
		bool is_judged = f->kind == FAULT_NODE_OFF || f->kind == FAULT_LINK_DOWN ||
				 f->kind == FAULT_POOLER_DOWN || f->kind == FAULT_OP_PAUSE;
		if (f->hit >= 0 && f->for_ms != 0 && !is_judged)
			return false;
	}
	return s->cfg.loss_per_mille == 0 && s->cfg.unanswered_per_mille == 0;
}

static int64_t bound_ms(const struct sim *s, int primary)
{
	int64_t ttl_ms = 8000;
	for (unsigned i = 1; i <= s->settings_count; i++)
		ttl_ms = max64(ttl_ms, sim_longest_lease_ms(&s->settings[i]));
	int64_t give_way_ms = sim_config_now(s)->primary_outage_timeout_ms / 2
			      << s->nodes[primary].w.memory.leader.gave_way_count;
	return ttl_ms + NOTICE_MS + (s->cfg.vip == SIM_VIP_LEADER ? give_way_ms + CHANGE_MS : 0);
}

void vip_check_served(struct sim *s)
{
	struct sim_vip *v = &s->vip;
	int primary = dcs_leader_node(s), holder = v->announced_by;
	bool runs = primary >= 0 && pg_accepts_writes(s, primary), is_possible = false;
	if (s->cfg.vip == SIM_VIP_NONE)
		return;
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		if (is_disturbed(&s->nodes[i]))
			s->nodes[i].vip.disturbed_ms = s->now_ms + TICK_MS;
		is_possible |=
			runs &&
			(could_serve(s, i, primary) ||
				(s->cfg.vip == SIM_VIP_LEADER && could_take_over(s, i, primary)));
	}
	bool is_served = runs && is_present(s, holder) && could_serve(s, holder, primary);
	v->outage_ms += runs && v->was_served ? s->now_ms - v->looked_ms : 0;
	if (is_served) {
		v->longest_outage_ms = max64(v->longest_outage_ms, v->outage_ms);
		v->outage_ms = 0;
		v->moves += v->was_served && holder != v->served_by;
		v->served_by = holder;
		v->was_served = true;
	}
	if (is_served || !only_machines_fail(s))
		v->unserved_ms = 0;
	else if (is_possible)
		v->unserved_ms += s->now_ms - v->looked_ms;
	v->looked_ms = s->now_ms;
	if (is_possible && v->unserved_ms > bound_ms(s, primary))
		violation(s, "V30", "the virtual IP could have been served for %" PRId64 " ms",
			v->unserved_ms);
}

/* ---- faults and seeds ---- */

void vip_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	struct sim_node *n = &s->nodes[f->hit];
	if (f->kind == FAULT_LINK_DOWN) {
		n->vip.link_down = begin;
	} else if (f->kind == FAULT_POOLER_DOWN) {
		n->vip.pooler_down = begin;
	} else if (f->kind == FAULT_STOP_VIP && begin) {
		vip_process_stops(s, f->hit);
		n->vip.hangs = n->procs[PROC_WORKER].alive;
	} else if (f->kind == FAULT_KILL_VIP && n->procs[PROC_WORKER].alive) {
		lose_process(s, f->hit);
	}
	sim_at_proc(s, s->now_ms, EV_VIP_TIMER, f->hit, PROC_WORKER, 0, 0, NULL);
}

/* The further faults come in groups, and most hit the holder. Every second history has only faults
 * under which V30 is judged. */
void vip_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind kinds[] = { FAULT_LINK_DOWN, FAULT_POOLER_DOWN,
		FAULT_NODE_OFF, FAULT_OP_SWITCHOVER_ANY, FAULT_KILL_VIP, FAULT_KILL_WORKER,
		FAULT_LINK_DOWN, FAULT_STOP_VIP, FAULT_NET_ISOLATE, FAULT_NET_ISOLATE,
		FAULT_STORE_CUT, FAULT_STORE_DOWN, FAULT_STOP_WORKER, FAULT_KILL_SUPERVISOR,
		FAULT_OP_TTL };
	struct settings *set = &s->settings[1];
	struct rng r;
	if (seed < VIP_SEEDS_FROM || seed > VIP_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x766970);
	bool is_calm = seed % 2 == 0;
	s->cfg.vip = sim_chance(&r, 500) ? SIM_VIP_LEADER : SIM_VIP_POOLER;
	if (sim_chance(&r, 400)) {
		set->fast_failover_ms = 1000 + 500 * sim_range(&r, 0, 4);
		set->sync_mode = set->sync_mode == SYNC_OFF ? SYNC_QUORUM : set->sync_mode;
		set->failsafe_mode = false;
	}
	if (is_calm)
		s->faults.count = s->cfg.loss_per_mille = s->cfg.unanswered_per_mille = 0;
	int64_t at_ms = 0;
	for (unsigned i = 0; i < 9 && s->faults.count < SIM_FAULTS; i++) {
		enum sim_fault_kind kind = kinds[rng_below(&r, is_calm ? 6 : ARRAY_LEN(kinds))];
		at_ms = i % 3 == 0 ? sim_range(&r, 30000, s->cfg.heal_ms - 30000)
				   : at_ms + sim_range(&r, 0, 3000);
		s->faults.list[s->faults.count++] = (struct sim_fault){ .kind = kind,
			.at_ms = at_ms,
			.for_ms = fault_is_instant(kind)
					  ? 0
					  : sim_range(&r, 200, is_calm ? 120000 : 40000),
			.node = sim_chance(&r, 600) ? FAULT_ON_HOLDER
						    : (int8_t)rng_below(&r, s->cfg.member_count),
			.hit = -1,
			.arg = (uint32_t)rng_next(&r) };
	}
}
