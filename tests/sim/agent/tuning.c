/* fast_failover: auto. The model of the worker around the real tuner, and the DCS key. */
#include "tests/sim/sim.h"

/* ---- the worker ---- */

bool tuning_take(struct sim *s, int node)
{
	struct sim_worker *w = &s->nodes[node].w;
	const struct settings *configured = sim_settings(s, (int64_t)w->settings_version);
	if (configured == NULL || !configured->fast_failover_auto)
		return false;
	if (w->short_lease.tuned_version != w->settings_version)
		w->short_lease.tuned = *configured;
	w->short_lease.tuned_version = w->settings_version;
	return settings_take_tuning(
		&w->short_lease.tuned, &worker_cluster(&s->nodes[node])->tuning);
}

int64_t tuning_follow(struct sim *s, int node, const struct short_lease_facts *f, int64_t now_ms)
{
	struct sim_worker *w = &s->nodes[node].w;
	struct tuner_plan plan;
	if (w->snap == NULL)
		return INT64_MAX;
	tuner_step(&w->short_lease.tuner, f, &w->short_lease.arming, now_ms, s->now_ms / 1000 + 1,
		&plan);
	if (plan.writes) {
		struct sim_op *op = store_op(s, node, DCS_SET_TUNING);
		op->tuning = plan.key;
		store_submit(s, node, op, (struct sim_request){ .use = REQ_FIRE },
			now_ms + f->set->retry_timeout_ms, false);
	}
	return plan.wake_ms;
}

/* ---- the DCS, faults and seeds ---- */

static int64_t put_key(struct sim *s, int node, const struct lease_tuning *value)
{
	struct lease_tuning *key = &s->dcs.now.c.tuning;
	*key = *value;
	sim_log(s, node, "store: /fast_failover %" PRId64 " ms, patient %d",
		lease_level_ms(lease_tuning_level(key)), key->patient);
	return key->version = dcs_changed(s);
}

enum dcs_outcome tuning_key_write(struct sim *s, struct sim_op *op)
{
	if (s->dcs.now.c.tuning.version != op->tuning.version)
		return DCS_CONFLICT;
	op->new_version = put_key(s, op->node, &op->tuning);
	return DCS_OK;
}

/* Days pass: the cluster remembers only one stall, which needs the level `arg`. */
void tuning_fault(struct sim *s, const struct sim_fault *f)
{
	struct lease_tuning value = { .patient = s->dcs.now.c.tuning.patient,
		.observed_s = QUIET_TIME_S };
	unsigned level = f->arg % (LEVEL_OFF + 1);
	if (level != 0)
		value.stalls[level] =
			(struct lease_stall){ .ms = 1000, .observed_s = QUIET_TIME_S };
	(void)put_key(s, -1, &value);
}

/* The value changes at any moment, and often while some member does not hear of that. */
void tuning_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind kinds[] = { FAULT_WATCH_STALL, FAULT_RETUNE,
		FAULT_VM_PAUSE, FAULT_STORE_CUT, FAULT_RETUNE, FAULT_NET_ISOLATE,
		FAULT_OP_SWITCHOVER_ANY, FAULT_RETUNE, FAULT_NET_ONE_WAY, FAULT_KILL_WORKER,
		FAULT_KILL_HEARTBEAT, FAULT_STORE_DOWN, FAULT_NODE_OFF };
	struct settings *set = &s->settings[1];
	struct rng r;
	if (seed < TUNING_SEEDS_FROM || seed > TUNING_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x6175746f);
	set->fast_failover_auto = true;
	set->sync_mode = set->sync_mode == SYNC_OFF ? SYNC_QUORUM : set->sync_mode;
	set->failsafe_mode = false;
	set->ttl_ms = set->last_leader_timeout_ms = 8000;
	set->loop_wait_ms = 1000;
	set->retry_timeout_ms = 3000;
	set->primary_outage_timeout_ms = sim_outage_timeout_ms(set);
	s->cfg.vip = seed % 3 == 0 ? SIM_VIP_LEADER : SIM_VIP_POOLER;
	int64_t at_ms = 0;
	for (unsigned i = 0; i < 20 && s->faults.count < SIM_FAULTS; i++) {
		enum sim_fault_kind kind =
			i % 4 == 0 ? FAULT_RETUNE : kinds[rng_below(&r, ARRAY_LEN(kinds))];
		at_ms = i % 4 == 0 ? sim_range(&r, 30000, s->cfg.heal_ms - 30000)
				   : at_ms + sim_range(&r, 0, 3000);
		int8_t targets[] = { -1, FAULT_ON_HOLDER,
			(int8_t)rng_below(&r, s->cfg.member_count) };
		s->faults.list[s->faults.count++] = (struct sim_fault){ .kind = kind,
			.at_ms = at_ms,
			.for_ms = fault_is_instant(kind) ? 0 : sim_range(&r, 200, 12000),
			.node = targets[rng_below(&r, ARRAY_LEN(targets))],
			.hit = -1,
			.arg = (uint32_t)rng_next(&r) };
	}
}
