/* The service checks of a worker, as samples of the model's truth, and the faults that only they
 * can see: a volume that takes no file, and an address that takes no connection. */
#include <string.h>

#include "tests/sim/sim.h"
#include "worker/ha/outage/unfit_leader.h"

/* In every second seed of this range, and of those that --fresh makes. The corpus keeps its
 * meaning. */
#define SERVICE_FROM  1400000000
#define SERVICE_UNTIL 2000000000
#define FRESH_FROM    1796000000000000
#define INTERVAL_MS   5000
#define AGAIN_MS      2000

/* A machine that has lost its published address still connects to others, from its new one. */
static bool takes_connections(const struct sim *s, int from, int to)
{
	return s->nodes[to].on && !s->nodes[to].address_lost &&
	       (from == to || (net_open(s, from, to) && net_open(s, to, from) &&
				      !s->net.replication_cut[from][to] &&
				      !s->net.replication_cut[to][from]));
}

static struct sim_service sample(const struct sim *s, int node, const struct cluster *c)
{
	const struct sim_node *n = &s->nodes[node];
	const struct member *leader = cluster_leader_peek(c);
	int lead = member_reports_leading(leader) && strcmp(leader->state, "running") == 0
			   ? sim_index(leader->name)
			   : -1;
	struct sim_service v = { .generation = n->pg.generation };
	v.facts.fault = n->volume_fails ? SERVICE_FAULT_VOLUME : SERVICE_FAULT_NONE;
	v.facts.collation = n->other_collation && lead != node ? COLLATION_DIFFERS : COLLATION_FITS;
	v.facts.checksum_failures = n->checksum_failures;
	v.facts.own_address_fails = lead == node && n->address_lost;
	v.facts.own_address_passed_ms = lead == node && !n->address_lost ? node_clock(s, node) : 0;
	if (lead >= 0 && lead != node && unfit_counts_standby(&n->tags) &&
		!takes_connections(s, node, lead))
		v.cannot_reach = lead + 1;
	v.in_doubt = unfit_leader_is_in_doubt(c);
	for (unsigned i = 0; v.in_doubt && lead == node && i < c->member_count; i++)
		v.facts.reaches_a_member |=
			c->members[i].service == SERVICE_PASSED &&
			takes_connections(s, node, sim_index(c->members[i].name));
	v.report = n->volume_fails || v.facts.own_address_fails ? SERVICE_FAILED
		   : v.in_doubt && lead != node && !n->pg.frozen && !n->pg.hung
			   ? SERVICE_PASSED
			   : SERVICE_UNREPORTED;
	return v;
}

void service_tick(struct sim *s)
{
	for (int i = 0; s->cfg.service_checks && i < (int)s->cfg.member_count; i++) {
		struct sim_node *n = &s->nodes[i];
		struct sim_service *v = &n->w.service;
		if (!n->on || n->patroni || n->vm_paused || !n->procs[PROC_WORKER].alive ||
			n->procs[PROC_WORKER].frozen || !n->w.snap)
			continue;
		bool runs = n->pg.phase == PGP_PRIMARY || n->pg.phase == PGP_STANDBY;
		bool doubt_changed = v->in_doubt != unfit_leader_is_in_doubt(&n->w.snap->c);
		if (!runs || v->generation != n->pg.generation)
			*v = (struct sim_service){ .generation = n->pg.generation,
				.next_ms = s->now_ms + 1000 };
		bool awaited = v->facts.own_address_passed_ms != 0 &&
			       v->facts.own_address_passed_ms < n->w.memory.sync.alone_since_ms;
		if (!runs || n->w.task.kind != TASK_NONE ||
			(s->now_ms < v->next_ms && !doubt_changed && !awaited))
			continue;
		struct sim_service was = *v;
		*v = sample(s, i, &n->w.snap->c);
		v->next_ms = s->now_ms + (v->report || v->cannot_reach ? AGAIN_MS : INTERVAL_MS);
		if (awaited || v->report != was.report || v->cannot_reach != was.cannot_reach)
			node_turn_soon(s, i, 0);
	}
}

void service_describe_member(const struct sim_node *n, struct member *m)
{
	m->service = n->w.service.report;
	m->collation_differs = n->w.service.facts.collation == COLLATION_DIFFERS;
	m->checksum_failures = n->w.service.facts.checksum_failures;
	if (n->w.service.cannot_reach)
		sim_put(m->cannot_reach, sizeof(m->cannot_reach),
			sim_name(n->w.service.cannot_reach - 1));
}

void service_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	if (f->kind == FAULT_VOLUME_FAILS)
		s->nodes[f->hit].volume_fails = begin;
	else if (f->kind == FAULT_OTHER_COLLATION)
		s->nodes[f->hit].other_collation = begin;
	else if (f->kind == FAULT_CHECKSUM_FAILURES)
		s->nodes[f->hit].checksum_failures = begin;
	else
		s->nodes[f->hit].address_lost = begin;
}

void service_profile(struct sim *s, uint64_t seed)
{
	struct rng r;
	if (seed % 2 == 0 || seed < SERVICE_FROM || (seed >= SERVICE_UNTIL && seed < FRESH_FROM))
		return;
	s->cfg.service_checks = true;
	rng_seed(&r, seed ^ 0x9e3779b97f4a7c15u);
	for (unsigned n = 1 + (unsigned)rng_below(&r, 3); n && s->faults.count < SIM_FAULTS; n--)
		s->faults.list[s->faults.count++] = (struct sim_fault){ .hit = -1,
			.kind = sim_chance(&r, 500) ? FAULT_VOLUME_FAILS : FAULT_ADDRESS_LOST,
			.at_ms = sim_range(&r, 40000, s->cfg.heal_ms - 100000),
			.for_ms = sim_range(&r, 1000, 100000),
			.node = (int8_t)(sim_chance(&r, 700)
						 ? -1
						 : (int)rng_below(&r, s->cfg.member_count)) };
}
