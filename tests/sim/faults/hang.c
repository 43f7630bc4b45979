/* A PostgreSQL that answers nobody, each for a reason of its own, and what its worker sees of that:
 * the real rules of worker/ha/outage/pulse over looks at modelled processes. */
#include <string.h>

#include "tests/sim/sim.h"
#include "worker/ha/outage/pulse.h"

#define HANGS_FROM    102000000 /* in every second seed; those before keep their meaning */
#define FIRST_LOOK_MS 1000
#define DISK_MAY_MS   60000 /* a disk that stalls for less is waited for */

static bool deaf(const struct sim_pg *p)
{
	return p->phase != PGP_NONE && (p->frozen || p->hung);
}

/* Its clients are served, or it would serve them if it got a processor. */
static bool works(const struct sim_pg *p)
{
	return !p->frozen || p->still == STILL_BUSY;
}

static void look(struct sim *s, int node, int64_t now)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_hearing *h = &n->w.hearing;
	bool disk = n->pg.frozen && n->pg.still == STILL_DISK;
	struct pulse_look l = { .at_ms = now,
		.told = true,
		.processes = 10,
		.running = works(&n->pg),
		.waiting = disk,
		.stopped = n->pg.frozen && n->pg.still == STILL_STOPPED ? 10 : 0,
		.files_answered_ms = n->files_slow ? 0 : h->looked_ms,
		.files_waiting_ms = n->files_slow ? now - h->asked_ms : 0,
		.held = h->held };
	h->looked_ms = now;
	bool hung = h->pulse.hung, lasting = h->pulse.lasting;
	pulse_looked(&h->pulse, &l, h->asked_ms, worker_settings(s, node)->primary_hang_timeout_ms);
	if (h->pulse.hung != hung || h->pulse.lasting != lasting)
		node_turn_soon(s, node, 0);
}

/* One chain of looks for each worker: it begins when PostgreSQL falls silent. */
void hang_listen(struct sim *s, int node, bool new_worker)
{
	struct sim_node *n = &s->nodes[node];
	/* One that joins later has no worker yet, and no settings. */
	if (n->patroni || !deaf(&n->pg) || !n->procs[PROC_WORKER].alive || n->w.hearing.on)
		return;
	int64_t timeout = worker_settings(s, node)->primary_hang_timeout_ms;
	if (!timeout)
		return;
	n->w.hearing = (struct sim_hearing){
		.on = true, .held = !new_worker, .generation = n->pg.generation
	};
	sim_at_proc(s, s->now_ms + sim_range(&s->rng, 0, pulse_ask_every_ms(timeout)), EV_PULSE,
		node, PROC_WORKER, 0, 0, NULL);
}

void hang_event(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_hearing *h = &n->w.hearing;
	int64_t now = node_clock(s, node);
	if (!deaf(&n->pg) || h->generation != n->pg.generation ||
		!worker_settings(s, node)->primary_hang_timeout_ms) {
		memset(h, 0, sizeof(*h));
		node_turn_soon(s, node, 0);
		return;
	}
	if (!h->asked_ms)
		h->asked_ms = now;
	if (now - h->asked_ms >= FIRST_LOOK_MS)
		look(s, node, now);
	sim_at_proc(s, s->now_ms + (h->looked_ms ? PULSE_LOOK_MS : FIRST_LOOK_MS), EV_PULSE, node,
		PROC_WORKER, 0, 0, NULL);
}

void hang_view(const struct sim *s, int node, struct ha_view *v)
{
	const struct sim_hearing *h = &s->nodes[node].w.hearing;
	if (h->generation != s->nodes[node].pg.generation)
		return;
	v->silent_since_ms = h->pulse.lasting ? h->pulse.silent_ms : 0;
	v->hung = h->pulse.hung;
}

/* V12: nobody is killed for a silence that would have ended. The last look may be half a second
 * old. */
void hang_check_killed(struct sim *s, int node)
{
	struct sim_pg *p = &s->nodes[node].pg;
	if (strcmp(s->nodes[node].w.plan.rule, "X90") != 0 || s->now_ms < p->thawed_ms + 3000)
		return;
	bool disk = p->frozen && p->still == STILL_DISK &&
		    s->now_ms - p->still_ms < DISK_MAY_MS - PULSE_LOOK_MS;
	if (p->phase != PGP_NONE && (works(p) || disk))
		violation(s, "V12", "%s is killed as hung, and is not", sim_name(node));
}

void hang_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	struct sim_pg *p = &s->nodes[f->hit].pg;
	if (begin && p->phase != PGP_NONE && !p->frozen) {
		p->frozen = true;
		/* A moment between two stops is too short for an answer. */
		if (!p->thawed_ms || s->now_ms - p->thawed_ms >= 3000)
			p->still_ms = s->now_ms;
		p->still = f->kind == FAULT_PG_STALL	? STILL_DISK
			   : f->kind == FAULT_PG_LOCKED ? STILL_LOCKED
							: STILL_BUSY;
	} else if (!begin) {
		pg_thaw(s, f->hit);
	}
	pg_deaf(s, f->hit);
}

void hang_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind kinds[] = { FAULT_PG_FREEZE, FAULT_PG_FREEZE,
		FAULT_PG_LOCKED, FAULT_PG_STALL, FAULT_PG_BUSY, FAULT_PG_HANG };
	struct rng r;
	if (seed < HANGS_FROM || seed % 2)
		return;
	rng_seed(&r, seed ^ 0x2545f4914f6cdd1du);
	int64_t half = s->settings[1].ttl_ms / 2;
	s->settings[1].primary_hang_timeout_ms = half > 5000 ? half : 5000;
	for (unsigned n = 1 + (unsigned)rng_below(&r, 3); n && s->faults.count < SIM_FAULTS; n--)
		s->faults.list[s->faults.count++] = (struct sim_fault){ .hit = -1,
			.kind = kinds[rng_below(&r, sizeof(kinds) / sizeof(kinds[0]))],
			.at_ms = sim_range(&r, 40000, s->cfg.heal_ms - 100000),
			.for_ms = sim_range(&r, 1000, sim_chance(&r, 300) ? 200000 : 40000),
			.node = -1 };
}
