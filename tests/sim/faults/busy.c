/* A busy database, and what else keeps commits from waiting (world/commits.c). The argument of
 * FALSE_LSN is the distance in MB, and that of BULK_WRITE the size in kB. */
#include "tests/sim/sim.h"

void busy_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	struct sim_node *n = &s->nodes[f->hit];
	struct sim_pg *p = &n->pg;
	if (f->kind == FAULT_CHECKPOINTER_BUSY) {
		n->checkpointer_busy = begin;
	} else if (f->kind == FAULT_CHECKPOINTER_LATE) {
		n->checkpointer_late = begin;
		p->commits.starts_late &= begin;
	} else if (f->kind == FAULT_FALSE_LSN && p->phase == PGP_PRIMARY && p->ssn.names) {
		commits_false_report(
			s, f->hit, p->lsn + ((uint64_t)(f->arg ? f->arg : 8) << 20), true);
	} else if (f->kind == FAULT_BULK_WRITE && pg_accepts_writes(s, f->hit)) {
		p->replay_lsn = p->lsn += (uint64_t)(f->arg ? f->arg : 500) << 10;
		wal_send_all(s, f->hit);
	}
	if (!begin && p->phase != PGP_NONE)
		commits_reloaded(s, f->hit);
}

static void add(struct sim *s, struct sim_fault f)
{
	f.hit = -1;
	if (f.for_ms > s->cfg.heal_ms - f.at_ms)
		f.for_ms = s->cfg.heal_ms - f.at_ms;
	if (s->faults.count < SIM_FAULTS)
		s->faults.list[s->faults.count++] = f;
}

/* Each of these matters only if the leader or its standbys change meanwhile. */
void busy_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind events[] = { FAULT_NET_ISOLATE, FAULT_NET_ISOLATE,
		FAULT_NODE_OFF, FAULT_REPLICATION_CUT, FAULT_OP_SWITCHOVER_ANY, FAULT_PG_CRASH,
		FAULT_KILL_WORKER };
	struct rng r;
	if (seed < BUSY_SEEDS_FROM || seed > BUSY_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x62757379);
	if (sim_chance(&r, 500))
		s->faults.count = 0;
	for (unsigned n = 1 + (unsigned)rng_below(&r, 3); n; n--) {
		enum sim_fault_kind event = events[rng_below(&r, ARRAY_LEN(events))];
		int64_t at_ms = sim_range(&r, 40000, s->cfg.heal_ms - 150000);
		int8_t member = (int8_t)rng_below(&r, s->cfg.member_count);
		for (unsigned i = 0; i < s->cfg.member_count; i++) {
			if (sim_chance(&r, 400))
				add(s, (struct sim_fault){ .kind = FAULT_CHECKPOINTER_BUSY,
					       .at_ms = at_ms + sim_range(&r, -20000, 40000),
					       .for_ms = sim_range(&r, 2000, 40000),
					       .node = (int8_t)i });
		}
		add(s, (struct sim_fault){ .kind = event,
			       .at_ms = at_ms,
			       .for_ms = fault_is_instant(event) ? 0 : sim_range(&r, 5000, 70000),
			       .node = sim_chance(&r, 700) ? -1 : member });
		add(s, (struct sim_fault){ .kind = FAULT_BULK_WRITE,
			       .at_ms = at_ms + sim_range(&r, -100, 3000),
			       .node = -1 });
		if (sim_chance(&r, 300))
			add(s, (struct sim_fault){ .kind = FAULT_FALSE_LSN,
				       .at_ms = at_ms + sim_range(&r, -20000, 90000),
				       .node = -1,
				       .arg = sim_chance(&r, 200) ? 1000 : 8 });
	}
}
