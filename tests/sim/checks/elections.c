/* Checks of who becomes the leader: the member that takes the leader key, is promoted or starts as
 * the primary has the commits, the timeline and the tags that the guarantees require. */
#include <string.h>

#include "tests/sim/sim.h"
#include "tests/sim/checks/checks.h"

/* What the operator ordered to be lost is not held against anybody. */
static void forget_acked(struct sim *s)
{
	for (unsigned i = 0; i < s->branch_count; i++)
		s->branches[i].acked_lsn = s->branches[i].acked_sync_lsn = 0;
}

static bool by_hand(const struct sim *s, int node)
{
	return s->checks.manual_candidate == node && s->now_ms - s->checks.manual_ms < 300000;
}

/* The member asked for the leader key on a manual failover that another request had just replaced.
 * Its read of the DCS may be retry_timeout old. */
static bool by_replaced_failover(const struct sim *s, int node)
{
	const struct sim_replaced_request *r = &s->checks.replaced;
	return r->at_ms && r->candidate == node && r->lossy &&
	       s->checks.raced_ms[node] - r->at_ms < sim_config_now(s)->retry_timeout_ms &&
	       s->now_ms - r->at_ms < 3 * sim_config_now(s)->retry_timeout_ms;
}

static bool by_word_of_the_operator(const struct sim *s, int node)
{
	return (by_hand(s, node) && s->checks.manual_lossy) || s->checks.won_by_hand == node;
}

/* The member of a manual failover has rewritten /sync and hands over before it was promoted. The
 * operator has given up the commits that this member lacks, but no others. */
void check_choice_passed_on(struct sim *s, int node)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	if (s->checks.won_by_hand != node || strcmp(s->dcs.now.c.sync_leader, sim_name(node)) != 0)
		return;
	for (int16_t i = 0; i < (int16_t)s->branch_count; i++) {
		uint64_t *acked = &s->branches[i].acked_sync_lsn;
		if (*acked && !branch_contains(s, p->branch, p->lsn, i, *acked))
			*acked = 0;
	}
}

static void check_nothing_lost(
	struct sim *s, int node, int16_t branch, uint64_t lsn, const char *how)
{
	for (int16_t i = 0; i < (int16_t)s->branch_count; i++) {
		uint64_t acked = s->branches[i].acked_sync_lsn;
		if (!acked || branch_contains(s, branch, lsn, i, acked))
			continue;
		if (s->checks.timeline_reused) { /* two histories under one number: see README.md */
			sim_coverage.lost_by_reuse++;
			forget_acked(s);
		} else
			violation(s, "S4",
				"%s %s at %" PRIX64 " without the acknowledged commit %" PRIX64
				" of timeline %" PRId64 " (%s)",
				sim_name(node), how, lsn, acked, s->branches[i].tli,
				sim_name(s->branches[i].node));
	}
}

/* S9: what is past the end of its timeline, as /history tells it, is a branch of its own and must
 * not lead. */
static void check_divergence(struct sim *s, int node, const struct sim_branch *b)
{
	const struct cluster *c = &s->dcs.now.c;
	/* A failover names its target whatever that one has; a switchover does not. */
	if (s->nodes[node].patroni)
		return; /* Patroni is not judged */
	if (check_in_pause(s) || by_word_of_the_operator(s, node))
		return;
	for (unsigned i = 0; i < c->history_count; i++)
		if (c->history[i].timeline == b->tli - 1 && b->start_lsn > c->history[i].lsn)
			violation(s, "S9",
				"%s is promoted at %" PRIX64 " although timeline %" PRId64
				" ended at %" PRIX64,
				sim_name(node), b->start_lsn, b->tli - 1, c->history[i].lsn);
}

/* S14: what /status said is what an automatic election may at most be behind, by
 * maximum_lag_on_failover. */
static void check_lag(struct sim *s, int node, const struct sim_branch *b)
{
	const struct settings *set = sim_config_now(s);
	const struct cluster *c = &s->dcs.now.c;
	if (s->nodes[node].patroni)
		return; /* Patroni is not judged */
	/* A member that won the key on a request keeps that exemption until a promotion (X73). */
	bool requested = s->checks.manual_ms > s->now_ms - 300000 ||
			 (s->checks.won_on_request == node &&
				 s->checks.won_on_request_tli == s->checks.max_tli);
	if (check_in_pause(s) || requested || !c->status_present)
		return;
	if (set->managed && (settings_sync_mode(set) != SYNC_OFF || !check_settled(s)))
		return; /* S4 judges what this promotion loses (X300). */
	/* The remote primary has given up that WAL, not this election. */
	for (int16_t i = b->parent; i >= 0; i = s->branches[i].parent)
		if (s->branches[i].node < 0 && s->branches[i].tli > c->last_lsn_timeline &&
			s->branches[i].start_lsn < c->last_lsn &&
			strcmp(c->last_lsn_standby, sim_name(node)) == 0)
			return;
	uint64_t last = cluster_last_position(c), lsn = b->start_lsn;
	if (last > lsn && last - lsn > (uint64_t)set->maximum_lag_on_failover)
		violation(s, "S14", "%s promoted at %" PRIX64 ", /status says %" PRIX64,
			sim_name(node), lsn, last);
}

/* S15: the key was given to this one by name, so it has everything that was acknowledged, whatever
 * the mode. */
static void check_handed_over(struct sim *s, int node, const struct sim_branch *b)
{
	bool handed = s->checks.handed_to == node && !check_in_pause(s) &&
		      !s->checks.timeline_reused && !s->checks.dir_lost && !s->nodes[node].patroni;
	s->checks.handed_to = -1;
	for (int16_t i = 0; handed && i < (int16_t)s->branch_count; i++) {
		uint64_t acked = s->branches[i].acked_lsn;
		if (i == s->checks.handed_branch && acked &&
			!branch_contains(s, b->parent, b->start_lsn, i, acked))
			violation(s, "S15",
				"%s is promoted at %" PRIX64 " by a switchover, without the "
				"acknowledged commit %" PRIX64,
				sim_name(node), b->start_lsn, acked);
	}
}

static bool somebody_is_reference(const struct sim *s)
{
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (s->nodes[i].patroni)
			return true;
	return false;
}

static bool has_twin(const struct sim *s, int16_t branch)
{
	bool found = false;
	for (int16_t i = 0; i < (int16_t)s->branch_count; i++)
		found |= i != branch && s->branches[i].tli == s->branches[branch].tli;
	return found;
}

void check_promoted(struct sim *s, int node, int16_t branch)
{
	const struct sim_branch *b = &s->branches[branch];
	const struct settings *set = sim_config_now(s);
	check_mix(s, (uint64_t)s->now_ms * 31 + (uint64_t)node);
	s->checks.quiet_promotions += s->checks.quiet;
	if (by_word_of_the_operator(s, node))
		forget_acked(s);
	/* A node that was suspended in the middle of a promotion ends it in the moment before its
	 * fence. What it would acknowledge then is S1. */
	const struct sim_node *n = &s->nodes[node];
	bool last_words =
		n->resumed_ms && s->now_ms - n->resumed_ms <= 150 && !dcs_lease_of(s, node);
	if (settings_sync_mode(set) != SYNC_OFF && !last_words)
		check_nothing_lost(s, node, b->parent, b->start_lsn, "is promoted");
	/* A new cluster has no promises of before. */
	if (s->checks.not_promised == node && !s->nodes[node].patroni && !n->pg.unpublished)
		violation(s, "S8",
			"%s is promoted although /sync named another leader and nobody else",
			sim_name(node));
	check_handed_over(s, node, b);
	if (!last_words) {
		check_lag(s, node, b);
		check_divergence(s, node, b);
	}
	remote_check_promoted(s, node);
	bool first = s->nodes[node].pg.pitr; /* nobody else has it */
	/* It had told the store of its number; the others have passed over it since. */
	bool passed_over = last_words && !has_twin(s, branch);
	if (b->tli <= s->checks.max_tli && !first && !passed_over) {
		/* S22: two histories under one number pass for one. A member that runs Patroni
		 * takes the next number that its own node has not heard of; the number of another
		 * site, or of a store that lost its keys, nobody here can know. */
		if (!somebody_is_reference(s) && !s->cfg.remote && !s->checks.store_lost)
			violation(s, "S22",
				"%s begins timeline %" PRId64 ", which was begun before",
				sim_name(node), b->tli);
		sim_coverage.timelines_reused++;
		s->checks.timeline_reused = true;
	}
	if (b->tli > s->checks.max_tli)
		s->checks.max_tli = b->tli;
	/* Elections are what the tag is about: one that had the key before it was tagged, and still
	 * has it, is promoted again after a crash or a fence like any other leader (B6, E4). */
	topo_check_promoted(
		s, node, by_hand(s, node) || check_in_pause(s) || s->nodes[node].patroni);
	bool old_tag = s->checks.key_since_ms - s->nodes[node].nofailover_ms > SETTLE_MS;
	if (s->nodes[node].tags.nofailover && old_tag && !s->nodes[node].patroni &&
		!by_hand(s, node) && !check_in_pause(s))
		violation(s, "S13", "%s is tagged nofailover and was promoted", sim_name(node));
	/* An interrupted bootstrap that goes on: nobody else has it, no client was there. */
	/* Or its key was refused by a revision that a stalled watch gave, and is repaired after it.
	 */
	bool own = (n->pg.unpublished || s->checks.store_lost ||
			   s->dcs.watch_stalled_ms[node] > s->now_ms) &&
		   !boot_sysid(s);
	if (s->nodes[node].pg.sysid != boot_sysid(s) && !own)
		violation(
			s, "S11", "%s belongs to another cluster and was promoted", sim_name(node));
}

void check_started_primary(struct sim *s, int node)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	check_mix(s, (uint64_t)s->now_ms * 37 + (uint64_t)node);
	/* Without the lease it is about to be fenced, and what it acknowledges is S1. */
	if (settings_sync_mode(sim_config_now(s)) != SYNC_OFF && !check_in_pause(s) &&
		dcs_lease_of(s, node))
		check_nothing_lost(s, node, p->branch, p->lsn, "starts as primary");
}

/* S10: the key makes a leader of a primary that runs. /history says that its timeline is left. */
static void check_old_timeline(struct sim *s, int node)
{
	const struct cluster *c = &s->dcs.now.c;
	int64_t tli = s->branches[s->nodes[node].pg.branch].tli;
	const struct settings *set = worker_settings(s, node);
	if (s->nodes[node].patroni)
		return; /* Patroni is not judged */
	if (!pg_accepts_writes(s, node) || (set && set->pause) || s->checks.timeline_reused)
		return;
	for (unsigned i = 0; i < c->history_count; i++)
		if (c->history[i].timeline >= tli)
			violation(s, "S10",
				"%s takes the key as a primary of timeline %" PRId64
				", which /history says has ended",
				sim_name(node), tli);
}

#define KEY_CHANGES_MAX	   8 /* in that time */
#define KEY_CHANGES_MAX_MS 5000

/* OSC: each owner of the key is a new fact, so the rules' own checker does not see it. */
static void check_key_changes(struct sim *s, int node)
{
	struct sim_checks *k = &s->checks;
	if (s->now_ms - k->key_changes_ms > KEY_CHANGES_MAX_MS) {
		k->key_changes_ms = s->now_ms;
		k->key_changes = 0;
	}
	if (++k->key_changes > KEY_CHANGES_MAX && !s->nodes[node].patroni)
		violation(s, "OSC", "the leader key was taken %u times within %" PRId64 " ms",
			k->key_changes, s->now_ms - k->key_changes_ms);
}

/* S8: without voters nobody but the last leader has what was acknowledged. With a quorum that one's
 * own vote tells that somebody else has it, too. */
static bool promised_to_another(const struct sim *s, int node)
{
	const struct cluster *c = &s->dcs.now.c;
	return settings_sync_mode(sim_config_now(s)) == SYNC_PRIORITY && check_settled(s) &&
	       c->sync_key_exists && c->sync_leader[0] != '\0' && c->sync_voter_count == 0 &&
	       strcmp(c->sync_leader, sim_name(node)) != 0 && !by_hand(s, node) &&
	       !by_replaced_failover(s, node);
}

void check_acquired(struct sim *s, int node, enum dcs_op_kind kind)
{
	rules_new_fact(s);
	check_mix(s, (uint64_t)s->now_ms * 41 + (uint64_t)node * 7 + kind);
	if (kind != DCS_ADOPT) {
		s->checks.key_since_ms = s->now_ms;
		/* The operator's choice stands in /sync until somebody has been promoted. */
		bool chosen = (s->checks.won_by_hand == node &&
				      s->checks.won_at_tli == s->checks.max_tli) ||
			      by_replaced_failover(s, node);
		s->checks.won_by_hand =
			chosen || (by_hand(s, node) && s->checks.manual_lossy) ? (int8_t)node : -1;
		s->checks.won_at_tli = s->checks.max_tli;
		if (s->dcs.now.c.failover_present) {
			s->checks.won_on_request = (int8_t)node;
			s->checks.won_on_request_tli = s->checks.max_tli;
		}
		s->checks.not_promised = promised_to_another(s, node) ? (int8_t)node : -1;
		check_old_timeline(s, node);
		check_key_changes(s, node);
	}
}
