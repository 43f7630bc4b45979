/* Liveness (V1 to V7): what must be true some time after the last fault, and at the end. */
#include <string.h>

#include "tests/sim/sim.h"
#include "tests/sim/checks/checks.h"

/* An excuse takes a violation back, so that the history goes on under the checks of safety. */
static void judge_recovery(struct sim *s, void (*check)(struct sim *s))
{
	bool ended = s->ended;
	if (s->checks.violated || s->checks.excuse)
		return;
	check(s);
	if (s->checks.violated && excused(s)) {
		s->checks.violated = false;
		s->ended = ended;
	}
}

static void check_leader_serves(struct sim *s)
{
	int leader = dcs_leader_node(s);
	if (leader < 0)
		violation(s, "V1", "no leader %" PRId64 " s after the heal",
			(s->now_ms - s->cfg.heal_ms) / 1000);
	else if (remote_stands_by(s))
		remote_check_alive(s, leader);
	else if (!pg_accepts_writes(s, leader))
		violation(s, "V1", "leader %s does not accept writes %" PRId64 " s after the heal",
			sim_name(leader), (s->now_ms - s->cfg.heal_ms) / 1000);
}

void check_alive(struct sim *s)
{
	s->checks.quiet = true;
	judge_recovery(s, check_leader_serves);
}

/* 4.5: what others take for the history of the cluster (D4, S9, S10) is that of its leader. */
static void check_history_at_end(struct sim *s, int leader)
{
	const struct cluster *c = &s->dcs.now.c;
	if (sim_config_now(s)->standby_cluster || s->nodes[leader].patroni)
		return; /* the history is the remote primary's */
	int64_t before = s->branches[s->nodes[leader].pg.branch].tli - 1;
	if (before > 0 &&
		(c->history_count == 0 || c->history[c->history_count - 1].timeline != before))
		violation(s, "S10", "/history does not name timeline %" PRId64 " of %s", before,
			sim_name(leader));
}

/* Rewound to the remote primary, which is gone with the WAL that this member needs to open. That is
 * an exception of docs/reference/guarantees.md. */
static bool rewind_source_is_lost(const struct sim *s, int node, int leader)
{
	const struct sim_pg *p = &s->nodes[node].pg, *l = &s->nodes[leader].pg;
	return s->cfg.remote && !s->nodes[SIM_REMOTE].on && p->lsn < p->needs_lsn &&
	       s->branches[p->branch].node < 0 &&
	       !branch_contains(s, l->branch, l->lsn, p->branch, p->needs_lsn);
}

static void check_all_have_recovered(struct sim *s)
{
	boot_check_end(s);
	late_check_end(s);
	ops_check_end(s);
	int leader = dcs_leader_node(s);
	if (s->checks.quiet_promotions || leader < 0) {
		violation(s, "QUIET", "the leader changed although nothing happened");
		return;
	}
	check_history_at_end(s, leader);
	bool waits_by_design = s->cfg.member_count == 1 && sim_config_now(s)->sync_strict;
	if (remote_stands_by(s))
		remote_check_alive(s, leader);
	else if (s->now_ms - s->checks.last_any_ack_ms > 5000 && !waits_by_design)
		violation(s, "V7", "no commit was acknowledged for %" PRId64 " s at the end",
			(s->now_ms - s->checks.last_any_ack_ms) / 1000);
	const struct cluster *c = &s->dcs.now.c;
	if (c->failover_present && !c->failover_scheduled && !c->failover_schedule_bad)
		violation(s, "V5", "a request from %s to %s is still there at the end",
			c->failover_leader, c->failover_candidate);
	if (s->checks.quiet_tasks > 2 * s->cfg.member_count)
		violation(s, "QUIET", "%u tasks started although nothing happened",
			s->checks.quiet_tasks);
	for (int i = 0; i < (int)s->cfg.member_count; i++)
		if (i != leader && !s->nodes[i].pg.streaming && s->nodes[i].on &&
			!rewind_source_is_lost(s, i, leader))
			violation(s, "V3", "%s does not stream at the end (phase %d)", sim_name(i),
				s->nodes[i].pg.phase);
}

void check_at_end(struct sim *s)
{
	if (s->cfg.only_halts)
		halt_check_kept(s, "S23");
	judge_recovery(s, check_all_have_recovered);
}
