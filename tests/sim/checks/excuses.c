/* Where only an operator can help. A history is judged first; an excuse is looked for only after it
 * has failed to recover, and each run prints how often each one was used. */
#include <string.h>

#include "tests/sim/sim.h"
#include "tests/sim/checks/checks.h"

/* X43: its timeline has the ID of one of the remote primary's, and another history. */
static bool is_twin_of_remote(const struct sim *s, int node)
{
	int16_t own = s->nodes[node].pg.branch, theirs = s->nodes[SIM_REMOTE].pg.branch;
	while (theirs >= 0 && s->branches[theirs].tli > s->branches[own].tli)
		theirs = s->branches[theirs].parent;
	return s->cfg.remote && theirs >= 0 && theirs != own &&
	       s->branches[theirs].tli == s->branches[own].tli;
}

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
static bool leader_still_starts(const struct sim *s)
{
	if (dcs_leader_node(s) < 0)
		return false;
	const struct sim_pg *p = &s->nodes[dcs_leader_node(s)].pg;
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

/* A failover by hand (no votes were asked for) to one that was lost before it was promoted, and
 * those who could outvote it are not in its map (D9): whoever ordered that has to say what is to be
 * lost. */
static bool manual_failover_cut_short(const struct sim *s)
{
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
			return remote_stands_by(s) || dcs_leader_node(s) >= 0;
	}
	return false;
}

/* X43 after a failover of the remote primary: every member with data has diverged under the ID of
 * one of its earlier timelines. That is a limit in docs/by-hand/standby-clusters.md. */
static bool all_twins_of_an_earlier_remote(const struct sim *s)
{
	unsigned twins = 0;
	for (unsigned i = 0; i < s->cfg.member_count; i++) {
		if (!s->nodes[i].pg.sysid)
			continue;
		if (!is_twin_of_remote(s, (int)i))
			return false;
		twins++;
	}
	return twins > 0 && remote_stands_by(s);
}

static bool data_was_lost(const struct sim *s)
{
	return s->checks.data_may_be_lost;
}

static bool rewind_source_was_lost(const struct sim *s)
{
	return s->checks.rewind_source_lost;
}

static bool timeline_was_reused(const struct sim *s)
{
	return s->checks.timeline_reused;
}

/* The narrow ones come first, so that a broad one counts only what no other explains. */
static struct {
	const char *text;
	bool (*applies)(const struct sim *s);
	bool without_leader; /* it explains only that there is no leader */
	uint64_t count;
} excuses[] = {
	{ "no member has consistent data", nobody_consistent, false, 0 },
	{ "another cluster was bootstrapped in a lost DCS", another_cluster_won, false, 0 },
	{ "a member has the timeline ID of the remote primary", twin_of_the_remote, false, 0 },
	{ "the leader's start has not timed out yet", leader_still_starts, false, 0 },
	{ "a Patroni member on an old timeline is waited for", reference_waits, true, 0 },
	{ "only members with nofailover have data", only_nofailover_left, true, 0 },
	{ "the members of /failsafe are inconsistent", failsafe_members_inconsistent, true, 0 },
	{ "all members have an earlier timeline ID of the remote primary",
		all_twins_of_an_earlier_remote, true, 0 },
	{ "the target of a manual failover was lost", manual_failover_cut_short, true, 0 },
	{ "the source of a rewind was lost", rewind_source_was_lost, false, 0 },
	{ "a timeline ID was used twice", timeline_was_reused, false, 0 },
	{ "a data directory was lost, perhaps the only one with all commits", data_was_lost, false,
		0 },
};
static uint64_t histories, helped;

bool excused(struct sim *s)
{
	for (unsigned i = 0; !s->checks.excuse && i < ARRAY_LEN(excuses); i++) {
		if ((excuses[i].without_leader && dcs_leader_node(s) >= 0) ||
			!excuses[i].applies(s))
			continue;
		s->checks.excuse = excuses[i].text;
		sim_log(s, -1, "EXCUSED: %s", excuses[i].text);
	}
	return s->checks.excuse != NULL;
}

void excuses_count(const struct sim *s)
{
	histories++;
	helped += s->checks.advice_followed && s->checks.excuse == NULL;
	for (unsigned i = 0; i < ARRAY_LEN(excuses); i++)
		excuses[i].count += s->checks.excuse == excuses[i].text;
}

void excuses_print(void)
{
	uint64_t total = 0;
	for (unsigned i = 0; i < ARRAY_LEN(excuses); i++) {
		total += excuses[i].count;
		if (excuses[i].count)
			printf("excused %5" PRIu64 ": %s\n", excuses[i].count, excuses[i].text);
	}
	if (helped > 0)
		printf("%" PRIu64 " histories recovered after a reinit that a member had advised\n",
			helped);
	printf("%" PRIu64 " of %" PRIu64 " histories (%.1f %%) did not recover, and were excused\n",
		total, histories, histories ? 100.0 * (double)total / (double)histories : 0);
}
