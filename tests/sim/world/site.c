/* A linked site that is promoted without a demotion of this one, and demoted at the end of the
 * fault. It cannot be reached for the first `arg` seconds. Only its reports are modelled. */
#include "tests/sim/sim.h"

#define RESPONSE_MS 100
#define ROUND_MS    5000 /* pgregent-store asks this often, and waits this long */
#define STOP_MS	    2000

void site_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	s->site = (struct sim_site){ .promoted = begin,
		.was_down = true,
		.promoted_ms = s->now_ms,
		.reachable_ms = s->now_ms + (begin ? 1000 * (int64_t)f->arg : 0) };
	for (int i = 0; i < (int)s->cfg.member_count; i++)
		s->site.was_down &= !s->nodes[i].on || !pg_accepts_writes(s, i);
}

static bool is_linked(const struct sim *s)
{
	for (unsigned i = 0; i < s->faults.count; i++) {
		if (s->faults.list[i].kind == FAULT_SITE_PROMOTED)
			return true;
	}
	return false;
}

static int64_t answer_due_in_ms(struct sim *s, int node)
{
	int64_t waited_ms = node_clock(s, node) - s->nodes[node].w.memory.site.asked_ms;
	return (s->now_ms >= s->site.reachable_ms ? RESPONSE_MS : ROUND_MS) - waited_ms;
}

/* The regular round comes as late as it can, so that only a request brings earlier news. */
void site_view(struct sim *s, int node, struct ha_view *v)
{
	const struct ha_site_memory *m = &s->nodes[node].w.memory.site;
	if (!is_linked(s))
		return;
	bool answered = m->asked_ms != 0 && answer_due_in_ms(s, node) <= 0;
	int64_t asked_ms = s->now_ms - (v->now_ms - m->asked_ms);
	bool heard = s->now_ms >= s->site.reachable_ms + ROUND_MS ||
		     (answered && asked_ms >= s->site.reachable_ms);
	v->site = (struct other_site){ .linked = true,
		.name = "site2",
		.responds = s->now_ms >= s->site.reachable_ms,
		.order = { .known = true, .primary = s->site.promoted && heard, .promotion = 1 },
		.answered_ms = answered ? m->asked_ms : 0 };
}

void site_after_step(struct sim *s, int node)
{
	const struct ha_site_memory *m = &s->nodes[node].w.memory.site;
	if (m->asked_ms != 0 && m->answered_ms == 0 && answer_due_in_ms(s, node) > 0)
		node_turn_soon(s, node, answer_due_in_ms(s, node));
}

void site_check_ack(struct sim *s, int node)
{
	const struct sim_site *site = &s->site;
	if (!site->promoted)
		return;
	if (site->was_down && site->reachable_ms == site->promoted_ms)
		violation(s, "RULE", "%s began to write without asking the other site",
			sim_name(node));
	else if (s->now_ms >
		 site->reachable_ms + ROUND_MS + sim_config_now(s)->loop_wait_ms + STOP_MS)
		violation(s, "RULE", "%s writes although the other site was promoted",
			sim_name(node));
}
