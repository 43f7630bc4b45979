/* Liveness (V1 to V7): what must be true some time after the last fault, and at the end; and where
 * only an operator can help. */
#include <string.h>

#include "tests/sim/sim.h"
#include "tests/sim/sim_checks.h"

static bool voters_out_of_the_map(const struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	unsigned there = 0;
	for (unsigned i = 0; i < c->sync_voter_count; i++) {
		for (unsigned k = 0; k < c->failsafe_count; k++)
			there += strcmp(c->sync_voters[i], c->failsafe[k].name) == 0;
	}
	return c->failsafe_present && there < c->sync_voter_count;
}

/* No data, or pages that rest on WAL which only another site has, while nobody follows that any
 * more, or that site is gone. */
static bool nobody_consistent(const struct sim *s)
{
	for (unsigned i = 0; i < s->cfg.member_count; i++) {
		const struct sim_pg *p = &s->nodes[i].pg;
		bool fed = p->upstream == SIM_REMOTE && s->nodes[SIM_REMOTE].on;
		if (!p->dir_empty && (p->lsn >= p->needs_lsn || fed))
			return false;
	}
	return true;
}

/* What it needs may still come until its start takes too long (I3). */
static bool leader_still_starts(const struct sim *s, int leader)
{
	const struct sim_pg *p = &s->nodes[leader].pg;
	return p->phase == PGP_RECOVERY && p->looks &&
	       s->now_ms - p->started_ms < sim_config_now(s)->primary_start_timeout_ms;
}

/* With check_timeline a member that runs Patroni on an ended timeline does not lead, and one that
 * could lets it go first: its position is higher. */
static bool reference_waits(const struct sim *s)
{
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (s->nodes[i].patroni && sim_config_now(s)->check_timeline &&
			s->branches[s->nodes[i].pg.branch].tli < cluster_timeline(&s->dcs.now.c))
			return true;
	return false;
}

/* The members that could lead have lost their data, and the others are tagged nofailover (S13). */
static bool only_nofailover_left(const struct sim *s)
{
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (!s->nodes[i].pg.dir_empty && !s->nodes[i].tags.nofailover)
			return false;
	return true;
}

/* Every member was rewound to a remote primary on an earlier timeline than the cluster had reached,
 * and check_timeline forbids the promotion of such a member. */
static bool all_behind_the_history(const struct sim *s)
{
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (s->branches[s->nodes[i].pg.branch].tli >= cluster_timeline(&s->dcs.now.c))
			return false;
	return s->cfg.remote && sim_config_now(s)->check_timeline;
}

/* A standby cluster was promoted while it had no leader. The members that /sync names since before
 * its demotion have diverged from the remote primary, or were rewound and are now inconsistent or
 * too far behind. */
static bool no_synchronous_member_left(const struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	const struct settings *set = sim_config_now(s);
	if (!s->cfg.remote || set->standby_cluster || settings_sync_mode(set) == SYNC_OFF ||
		c->sync_leader[0] == '\0')
		return false;
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		const struct sim_pg *p = &s->nodes[i].pg;
		bool lags =
			p->lsn + (uint64_t)set->maximum_lag_on_failover < cluster_last_position(c);
		bool rewound = s->branches[p->branch].node < 0;
		bool unfit = s->nodes[i].tags.nofailover ||
			     s->nodes[i].w.memory.rewind.twin_of_remote ||
			     (rewound && (lags || p->lsn < p->needs_lsn));
		if (cluster_sync_matches(c, sim_name(i)) && !unfit)
			return false;
	}
	return true;
}

/* /failsafe names only members that cannot be opened, and no other member may lead (D9). */
static bool failsafe_members_inconsistent(const struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	for (unsigned i = 0; i < c->failsafe_count; i++) {
		const struct sim_pg *p = &s->nodes[sim_index(c->failsafe[i].name)].pg;
		if (p->lsn >= p->needs_lsn)
			return false;
	}
	return s->cfg.remote && c->failsafe_present && c->failsafe_count > 0;
}

/* A standby cluster was promoted while no member could follow the remote primary (X43). */
static bool all_diverged_from_the_remote(const struct sim *s)
{
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (!s->nodes[i].w.memory.rewind.twin_of_remote && !s->nodes[i].tags.nofailover)
			return false;
	return !remote_stands_by(s);
}

/* A failover by hand (no votes were asked for) to one that was lost before it was promoted, and
 * those who could outvote it are not in its map (D9): whoever ordered that has to say what is to be
 * lost. So has whoever promotes a cluster none of whose members can be opened. */
static bool left_to_the_operator(const struct sim *s)
{
	if (reference_waits(s) || only_nofailover_left(s) || all_behind_the_history(s) ||
		no_synchronous_member_left(s) || failsafe_members_inconsistent(s) ||
		all_diverged_from_the_remote(s))
		return true;
	return s->checks.won_by_hand >= 0 && settings_sync_mode(sim_config_now(s)) == SYNC_QUORUM &&
	       voters_out_of_the_map(s);
}

/* A new member began a cluster of its own when the store had lost the old one, and was faster than
 * its leader, which crashed: the others cannot join it (S12, A14). */
static bool another_cluster_won(const struct sim *s)
{
	int cluster = boot_sysid(s);
	for (unsigned i = 0; i < s->cfg.member_count && s->checks.store_lost && cluster; i++)
		if (s->nodes[i].pg.sysid && s->nodes[i].pg.sysid != cluster)
			return true;
	return false;
}

/* X43: on a timeline that has the number of the remote primary's, and began elsewhere. pg_rewind
 * sees no difference between them, so only a new copy helps. */
static bool twin_of_the_remote(const struct sim *s)
{
	int16_t theirs = s->nodes[SIM_REMOTE].pg.branch;
	for (unsigned i = 0; s->cfg.remote && i < s->cfg.member_count; i++) {
		int16_t own = s->nodes[i].pg.branch;
		if (own != theirs && s->branches[own].tli == s->branches[theirs].tli)
			return true;
	}
	return false;
}

/* X43 after a failover of the remote primary: every member with data has diverged under the ID of
 * one of its earlier timelines. That is a limit in docs/standby-clusters.md. */
static bool all_twins_of_an_earlier_remote(const struct sim *s)
{
	unsigned twins = 0;
	for (unsigned i = 0; s->cfg.remote && i < s->cfg.member_count; i++) {
		int16_t own = s->nodes[i].pg.branch, theirs = s->nodes[SIM_REMOTE].pg.branch;
		if (!s->nodes[i].pg.sysid)
			continue;
		while (theirs >= 0 && s->branches[theirs].tli > s->branches[own].tli)
			theirs = s->branches[theirs].parent;
		if (theirs < 0 || theirs == own || s->branches[theirs].tli != s->branches[own].tli)
			return false;
		twins++;
	}
	return twins > 0;
}

void check_alive(struct sim *s)
{
	int leader = dcs_leader_node(s);
	s->checks.quiet = true;
	s->checks.liveness_exempt |=
		nobody_consistent(s) || another_cluster_won(s) || twin_of_the_remote(s) ||
		(leader < 0 ? left_to_the_operator(s) : leader_still_starts(s, leader));
	if (s->checks.liveness_exempt)
		return;
	if (leader < 0)
		violation(s, "V1", "no leader %" PRId64 " s after the heal",
			(s->now_ms - s->cfg.heal_ms) / 1000);
	else if (remote_stands_by(s))
		remote_check_alive(s, leader);
	else if (!pg_accepts_writes(s, leader))
		violation(s, "V1", "leader %s does not accept writes %" PRId64 " s after the heal",
			sim_name(leader), (s->now_ms - s->cfg.heal_ms) / 1000);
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
 * an exception of docs/guarantees.md. */
static bool rewind_source_is_lost(const struct sim *s, int node, int leader)
{
	const struct sim_pg *p = &s->nodes[node].pg, *l = &s->nodes[leader].pg;
	return s->cfg.remote && !s->nodes[SIM_REMOTE].on && p->lsn < p->needs_lsn &&
	       s->branches[p->branch].node < 0 &&
	       !branch_contains(s, l->branch, l->lsn, p->branch, p->needs_lsn);
}

void check_at_end(struct sim *s)
{
	if (s->checks.violated || s->checks.liveness_exempt || twin_of_the_remote(s))
		return;
	boot_check_end(s);
	late_check_end(s);
	ops_check_end(s);
	int leader = dcs_leader_node(s);
	if (leader < 0 && all_twins_of_an_earlier_remote(s))
		return;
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
