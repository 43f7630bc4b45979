/* Planned stops of whole machines and of the DCS, as by docker compose down or a reboot of all, and
 * the check that they lose no acknowledged commit (S23). */
#include "tests/sim/sim.h"

#define ROUND_MS 190000

void halt_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	if (f->kind == FAULT_HALT) {
		s->nodes[f->hit].halts |= begin;
		s->nodes[f->hit].stays_off = begin;
		halt_tick(s);
		return;
	}
	s->dcs.down = begin;
	if (!begin)
		dcs_leader_change(s); /* A DCS that starts gives every lease its full time again. */
}

/* A machine goes off when its agent has finished, and is started only after that. */
void halt_tick(struct sim *s)
{
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		struct sim_node *n = &s->nodes[i];
		if (!n->halts)
			continue;
		if (n->on && !n->w.request.shutdown) {
			n->w.request.shutdown = true;
			n->shutdown_done = false;
			node_turn_soon(s, i, 1);
		} else if (n->shutdown_done) {
			node_power(s, i, false);
		}
		if (!n->on && !n->stays_off) {
			n->halts = false;
			node_power(s, i, true);
		}
	}
}

/* The model of put_last_leader() in worker/server/keys.c. */
void halt_put_last_leader(const struct sim *s, struct sim_op *op, bool shut_down)
{
	const struct sim_node *n = &s->nodes[op->node];
	if (n->patroni || worker_settings(s, op->node)->standby_cluster)
		return;
	bool wrote = shut_down || n->pg.phase == PGP_PRIMARY;
	sim_put(op->last_leader, LIMIT_NAME,
		wrote ? sim_name(op->node) : worker_cluster(n)->last_leader);
	/* A server that is stopped before the end of its promotion writes no shutdown checkpoint.
	 * The real pg_control then says "shut down in recovery", but that of the model does not. */
	bool checkpoint = shut_down && !n->pg.standby_signal;
	op->last_leader_stopped = checkpoint && n->w.memory.demote.mode == DEMOTE_SHUTDOWN;
	op->last_leader_demoted = checkpoint && !op->last_leader_stopped;
}

/* The model of worker/server/stop_record.c. The record is never removed here, so every later start
 * is also one from a disk that was rolled back. */
void halt_record_stop(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	if (n->w.memory.request.shutdown_seen && !worker_settings(s, node)->pause &&
		n->sup.guard.pm_state == PG_PROC_NONE && n->lineage[0] != '\0' &&
		(n->w.task.kind == TASK_NONE || n->w.task.kind == TASK_DEMOTE) &&
		keeper_lease_is_over(&n->w.keeper, node_clock(s, node)))
		memcpy(n->ended_session, n->lineage, sizeof(n->ended_session));
}

void halt_check_kept(struct sim *s, const char *promise)
{
	int leader = dcs_leader_node(s);
	for (int16_t i = 0; leader >= 0 && i < (int16_t)s->branch_count; i++) {
		const struct sim_pg *p = &s->nodes[leader].pg;
		uint64_t acked = s->branches[i].acked_lsn;
		if (acked && !branch_contains(s, p->branch, p->lsn, i, acked))
			violation(s, promise,
				"%s leads at the end without the acknowledged commit %" PRIX64
				" of timeline %" PRId64,
				sim_name(leader), acked, s->branches[i].tli);
	}
}

static void add(struct sim *s, enum sim_fault_kind kind, int node, int64_t at_ms, int64_t until_ms)
{
	s->faults.list[s->faults.count++] = (struct sim_fault){ .kind = kind,
		.at_ms = at_ms,
		.for_ms = until_ms - at_ms,
		.node = (int8_t)node,
		.hit = -1 };
}

/* Most machines stop within one span, in any order, and start within another. */
static void plan_round(struct sim *s, struct rng *r, int64_t at_ms)
{
	static const int64_t stop_spans[] = { 300, 2000, 8000, 30000 };
	static const int64_t start_spans[] = { 500, 10000, 100000, 100000 };
	int64_t stops_ms = stop_spans[rng_below(r, ARRAY_LEN(stop_spans))];
	int64_t starts_ms = start_spans[rng_below(r, ARRAY_LEN(start_spans))];
	int64_t back_ms = at_ms + stops_ms + sim_range(r, 1000, 40000);
	bool all = sim_chance(r, 700);
	for (int i = -1; i < (int)s->cfg.member_count; i++) {
		if (!sim_chance(r, i < 0 ? 600 : all ? 1000 : 500))
			continue;
		int64_t from_ms = at_ms + sim_range(r, 0, stops_ms);
		int64_t until_ms = back_ms + sim_range(r, 0, starts_ms);
		add(s, i < 0 ? FAULT_STORE_HALT : FAULT_HALT, i < 0 ? 0 : i, from_ms, until_ms);
	}
}

/* Nothing fails in these histories, so they may lose nothing, whatever the mode. */
void halt_profile(struct sim *s, uint64_t seed)
{
	struct rng r;
	if (seed < HALT_SEEDS_FROM || seed > HALT_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x68616c74);
	s->cfg.only_halts = true;
	s->cfg.loss_per_mille = s->cfg.dup_per_mille = s->cfg.unanswered_per_mille = 0;
	if (sim_chance(&r, 500))
		s->settings[1].sync_mode = SYNC_OFF;
	s->faults.count = 0;
	plan_round(s, &r, 40000);
	plan_round(s, &r, 40000 + ROUND_MS);
}
