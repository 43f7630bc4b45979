/* The model of worker/peers/forecaster.c around the real ha_forecast(), the histories that try it,
 * and the check that compares the published answers with what follows the loss of a leader. */
#include <string.h>

#include "common/model/ha_forecast.h"
#include "common/model/may_lead.h"
#include "tests/sim/sim.h"

/* Longer than the interval of the polls, an HA cycle and the expiry of a member key together. */
#define CALM_MS 65000

static struct forecast_work work;
static struct forecast_poll last_poll;

/* ---- the members ---- */

static bool reaches(const struct sim *s, int from, int to)
{
	const struct sim_node *n = &s->nodes[to];
	return net_open(s, from, to) && net_open(s, to, from) &&
	       unkind_address_right(s, from, to) && n->on && !n->vm_paused &&
	       n->procs[PROC_API].alive && !n->procs[PROC_API].frozen;
}

/* A poll takes no time here. */
static void poll_now(struct sim *s, int node, const struct ha_view *v)
{
	last_poll.count = work.name_count;
	last_poll.asked_ms = v->now_ms;
	last_poll.members_hash = ha_forecast_members_hash(v->c, v->name);
	for (unsigned i = 0; i < last_poll.count; i++) {
		int peer = sim_index(work.names[i]);
		last_poll.peers[i] = (struct ha_peer){ .answered = false };
		sim_put(last_poll.peers[i].name, LIMIT_NAME, work.names[i]);
		if (reaches(s, node, peer))
			peer_status(s, peer, &last_poll.peers[i]);
	}
}

void forecast_describe_member(struct sim *s, int node, struct ha_view *v, struct member *m)
{
	struct sim_worker *w = &s->nodes[node].w;
	struct sim_forecaster *fc = &w->forecaster;
	if (!s->cfg.forecasts)
		return;
	last_poll.count = fc->count;
	last_poll.asked_ms = fc->asked_ms;
	last_poll.members_hash = fc->members_hash;
	memcpy(last_poll.peers, fc->peers, sizeof(fc->peers));
	ha_forecast(v, &w->memory, &last_poll, &work, &fc->result);
	if (ha_forecast_poll_is_due(v, &last_poll, &work, false)) {
		poll_now(s, node, v);
		fc->count = last_poll.count;
		fc->asked_ms = last_poll.asked_ms;
		fc->members_hash = last_poll.members_hash;
		memcpy(fc->peers, last_poll.peers, sizeof(fc->peers));
		ha_forecast(v, &w->memory, &last_poll, &work, &fc->result);
	}
	m->forecast = fc->result;
	if (m->forecast.answer == FORECAST_NONE)
		m->forecast.answer = FORECAST_UNKNOWN;
}

uint64_t forecast_hash(const struct forecast *f)
{
	return ((uint64_t)f->sync_hash * 31 + (uint8_t)f->leader[0]) * 1000003 +
	       (uint64_t)f->obstacles * 8 + (uint64_t)f->holds_back * 4 + f->answer;
}

/* ---- the histories ---- */

/* Cuts a member off from those in the mask `arg`, but not from the leader, which notices nothing.
 */
void forecast_cut_standbys(struct sim *s, struct sim_fault *f, bool begin)
{
	if (begin)
		f->other = (int8_t)dcs_leader_node(s);
	for (int i = 0; i < SIM_NODES && f->hit != f->other; i++) {
		if (i == f->hit || i == f->other || (f->arg & (1u << i)) == 0)
			continue;
		net_cut(s, f->hit, i, begin);
		net_cut(s, i, f->hit, begin);
	}
}

/* An odd seed keeps its random faults. An even one gets up to three faults that last, and loses its
 * leader when the members have had time to notice them. */
void forecast_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind kinds[] = { FAULT_STANDBYS_CUT, FAULT_STANDBYS_CUT,
		FAULT_STANDBYS_CUT, FAULT_NET_SPLIT, FAULT_NET_ONE_WAY, FAULT_STORE_CUT,
		FAULT_STORE_NO_ANSWERS, FAULT_NODE_OFF, FAULT_PG_LAG, FAULT_PG_HANG,
		FAULT_PG_FREEZE, FAULT_REPLAY_PAUSED, FAULT_REPLICATION_CUT, FAULT_OP_NOFAILOVER,
		FAULT_OP_SWITCHOVER_ANY, FAULT_WATCHDOG_BROKEN, FAULT_WATCH_STALL };
	struct rng r;
	if (seed < FORECAST_SEEDS_FROM || seed > FORECAST_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x666f7265);
	s->cfg.forecasts = true;
	s->settings[1].managed = sim_chance(&r, 500);
	if (seed % 2 == 1)
		return;
	s->cfg.loss_per_mille = s->cfg.unanswered_per_mille = 0;
	s->faults.count = (unsigned)rng_below(&r, 4);
	for (unsigned i = 0; i < s->faults.count; i++) {
		enum sim_fault_kind kind = kinds[rng_below(&r, ARRAY_LEN(kinds))];
		int64_t at_ms = sim_range(&r, 40000, 100000);
		s->faults.list[i] = (struct sim_fault){ .kind = kind,
			.at_ms = at_ms,
			.for_ms = fault_is_instant(kind) ? 0 : s->cfg.heal_ms - at_ms - 1000,
			.node = (int8_t)rng_below(&r, s->cfg.member_count),
			.hit = -1,
			.other = -1,
			.arg = (uint32_t)rng_below(&r, 1u << 30) };
	}
	int64_t at_ms = sim_range(&r, 170000, 200000);
	s->faults.list[s->faults.count++] = (struct sim_fault){ .kind = FAULT_NODE_OFF,
		.at_ms = at_ms,
		.for_ms = s->cfg.heal_ms - at_ms - 1000,
		.node = -1,
		.hit = -1,
		.other = -1 };
}

/* ---- the check ---- */

static const struct forecast *published(const struct sim *s, int node)
{
	return s->dcs.member_present[node] ? &s->dcs.now.members[node].forecast : NULL;
}

/* An answer cannot foresee another fault, so one ends the comparison. Lost messages are faults that
 * come at any time. */
void check_forecast_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	struct sim_forecast_check *k = &s->checks.forecast;
	const struct settings *set = sim_config_now(s);
	bool calm =
		s->now_ms - k->fault_ms >= CALM_MS && s->now_ms - s->checks.key_since_ms >= CALM_MS;
	*k = (struct sim_forecast_check){ .fault_ms = s->now_ms, .lost = f->hit };
	for (unsigned i = 0; i < SIM_ENDS; i++)
		calm &= s->net.loss_per_mille[i] == 0 && s->net.slow_ms[i] == 0;
	if (!s->cfg.forecasts || !calm || !begin || f->kind != FAULT_NODE_OFF ||
		f->hit != dcs_leader_node(s) || set->pause || s->dcs.down ||
		s->dcs.now.c.failover_present || s->cfg.loss_per_mille ||
		s->cfg.unanswered_per_mille)
		return;
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		const struct forecast *p = published(s, i);
		enum forecast_answer answer =
			p != NULL ? forecast_answer_now(p, &s->dcs.now.c) : FORECAST_NONE;
		k->yes |= answer == FORECAST_YES ? 1u << i : 0;
		/* WAL that is on its way can still end a lag. */
		k->no |= answer == FORECAST_NO && p->obstacles != LEAD_LAG ? 1u << i : 0;
		k->held_back |= answer == FORECAST_NO && p->holds_back;
	}
	k->until_ms = s->now_ms + sim_liveness_bound_ms(s) + 2 * set->ttl_ms;
	sim_log(s, f->hit, "forecasts: yes %x, no %x%s", k->yes, k->no,
		k->held_back ? ", held back" : "");
}

/* The leader may have written its LSN in the moment before it was lost. */
static bool lag_has_grown(const struct sim *s)
{
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		const struct forecast *p = published(s, i);
		if ((s->checks.forecast.yes & (1u << i)) && (p == NULL || p->obstacles != LEAD_LAG))
			return false;
	}
	return true;
}

void check_forecast(struct sim *s)
{
	struct sim_forecast_check *k = &s->checks.forecast;
	int leader = dcs_leader_node(s);
	bool replaced = leader >= 0 && leader != k->lost;
	if (k->until_ms == 0 || s->healed || (!replaced && s->now_ms < k->until_ms))
		return;
	bool promised = k->yes != 0 && !k->held_back;
	k->until_ms = 0;
	sim_coverage.forecasts_judged++;
	sim_coverage.forecasts_without_leader += !replaced;
	if (replaced && (k->no & (1u << leader)))
		violation(s, "X301", "%s has taken over, although its forecast was no",
			sim_name(leader));
	if (!replaced && promised && !lag_has_grown(s))
		violation(s, "X301",
			"no member has taken over from %s, although a forecast was yes",
			sim_name(k->lost));
}
