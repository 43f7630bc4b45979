/* Checks of what must end within a bound: a leader without commits while another member could serve
 * (V16), and commits that no standby of /sync has acknowledged. They judge by the truth of the
 * model, not by the view of the rules. */
#include <string.h>

#include "tests/sim/sim.h"
#include "worker/ha/lease/keeper_state.h"

#define DOUBLINGS_MAX 10

static bool runs(const struct sim_node *n, enum sim_proc proc)
{
	return n->on && !n->vm_paused && n->procs[proc].alive && !n->procs[proc].frozen;
}

static bool clear_path(const struct sim *s, int a, int b)
{
	return net_open(s, a, b) && net_open(s, b, a) && !s->net.loss_per_mille[a] &&
	       !s->net.loss_per_mille[b] && !s->net.slow_ms[a] && !s->net.slow_ms[b];
}

/* The agent runs, and the DCS responds to it. */
static bool agent_works(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	return !n->patroni && runs(n, PROC_WORKER) && runs(n, PROC_SUP) && runs(n, PROC_API) &&
	       s->now_ms >= n->rules_stopped_ms && !s->dcs.down && clear_path(s, node, SIM_STORE) &&
	       s->now_ms >= s->dcs.watch_stalled_ms[node] &&
	       s->now_ms >= s->net.held[node].until_ms && !n->w.store_failing_ms;
}

static bool is_voter(const struct cluster *c, int node)
{
	return cluster_sync_is_voter(c, sim_name(node));
}

static bool healthy_standby(const struct sim *s, int leader, int node)
{
	const struct sim_node *n = &s->nodes[node];
	const struct sim_pg *p = &n->pg, *l = &s->nodes[leader].pg;
	const struct cluster *c = &s->dcs.now.c;
	uint64_t last = cluster_last_position(c);
	bool lags = last > p->lsn &&
		    last - p->lsn > (uint64_t)sim_config_now(s)->maximum_lag_on_failover;
	return agent_works(s, node) && clear_path(s, leader, node) &&
	       unkind_address_right(s, leader, node) && p->phase == PGP_STANDBY && !p->hung &&
	       !p->frozen && !unkind_wal_end_unknown(s, node) && !n->tags.nofailover &&
	       !n->w.shown_nofailover && !n->watchdog_broken && p->branch == l->branch && !lags &&
	       cluster_member_peek(c, sim_name(node)) != NULL;
}

static bool another_could_serve(const struct sim *s, int leader, bool commits_wait)
{
	const struct cluster *c = &s->dcs.now.c;
	const struct settings *set = sim_config_now(s);
	const struct sim_pg *l = &s->nodes[leader].pg;
	bool sync = settings_sync_mode(set) != SYNC_OFF && c->sync_leader[0] != '\0';
	bool unpromoted = (l->phase == PGP_STANDBY || l->phase == PGP_PROMOTING) && !l->hung &&
			  !l->frozen && !l->stop_mode && !s->nodes[leader].files_slow;
	unsigned healthy = 0, votes = 0, with_all_wal = 0;
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		if (i == leader || !healthy_standby(s, leader, i))
			continue;
		healthy++;
		votes += is_voter(c, i);
		with_all_wal += s->nodes[i].pg.lsn >= l->lsn;
	}
	if (c->failover_present || (commits_wait && set->sync_strict && healthy < 2))
		return false;
	return sync ? votes > (unsigned)c->sync_quorum || (unpromoted && with_all_wal) : healthy;
}

/* docs/reference/outages.md: a member's limit doubles each time it steps down, until it works again
 * on a later timeline. */
static void count_terms(struct sim *s, int leader)
{
	struct sim_checks *k = &s->checks;
	const struct settings *set = sim_config_now(s);
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		const struct sim_pg *p = &s->nodes[i].pg;
		int64_t tli = s->branches[p->branch].tli;
		bool commits = p->phase == PGP_PRIMARY && s->now_ms - k->last_any_ack_ms < 2000;
		if (k->serves_leader == i + 1 && leader != i) {
			k->terms[i].count += k->terms[i].count < DOUBLINGS_MAX;
			k->terms[i].tli = tli;
		}
		if (!agent_works(s, i) || p->hung || p->frozen || !(commits || p->streaming) ||
			tli <= k->terms[i].tli)
			k->terms[i].works_since_ms = s->now_ms;
		if (s->now_ms - k->terms[i].works_since_ms >
			set->loop_wait_ms + set->retry_timeout_ms)
			k->terms[i].count = 0;
	}
	k->serves_leader = leader + 1;
}

/* A cycle may pass before the outage is noticed, and the stop and the release take their time. */
static int64_t bound_ms(const struct sim *s, int leader)
{
	const struct settings *set = worker_settings(s, leader);
	int64_t limit_ms = set->primary_outage_timeout_ms << s->checks.terms[leader].count;
	return 2 * limit_ms + set->loop_wait_ms + 2 * set->retry_timeout_ms + 5000;
}

void check_serves(struct sim *s)
{
	struct sim_checks *k = &s->checks;
	int leader = dcs_leader_node(s);
	int64_t passed_ms = s->now_ms - k->serves_looked_ms;
	k->serves_looked_ms = s->now_ms;
	count_terms(s, leader);
	if (leader < 0 || !agent_works(s, leader)) {
		k->unserved_ms = 0;
		return;
	}
	const struct sim_node *n = &s->nodes[leader];
	const struct sim_pg *p = &n->pg;
	const struct settings *set = worker_settings(s, leader);
	bool primary = p->phase == PGP_PRIMARY && !p->stop_mode;
	bool commits_wait = primary && p->waiting_count && !p->hung && !p->frozen &&
			    s->now_ms - k->last_any_ack_ms > 2000;
	bool exempt = set->pause || set->standby_cluster || !set->primary_outage_timeout_ms ||
		      set != sim_config_now(s) || p->unpublished || p->doomed || n->reload_fails ||
		      keeper_lock(&n->w.keeper, node_clock(s, leader)) != LOCK_HELD ||
		      k->serves_incarnation != n->procs[PROC_WORKER].incarnation ||
		      k->serves_key_ms != k->key_since_ms;
	exempt |= ops_stop_writes(s, leader) || set->stopped_cluster;
	k->serves_incarnation = n->procs[PROC_WORKER].incarnation;
	k->serves_key_ms = k->key_since_ms;
	if (exempt || (primary && !commits_wait) || !another_could_serve(s, leader, commits_wait))
		k->unserved_ms = 0;
	else if ((p->phase != PGP_RECOVERY || p->stop_mode) &&
		 n->w.task.kind != TASK_CRASH_RECOVERY && n->orphan != TASK_CRASH_RECOVERY)
		k->unserved_ms += passed_ms;
	if (k->unserved_ms > bound_ms(s, leader))
		violation(s, "V16", "%s has held the leader key for %" PRId64 " s without a commit",
			sim_name(leader), k->unserved_ms / 1000);
}

/* Without strict mode and without a standby, the leader itself wants an empty setting, and /sync
 * promises nothing. An override with that same value changes nothing. */
static bool rightly_alone(const struct sim *s, int node)
{
	const struct cluster *c = &s->dcs.now.c;
	if (s->nodes[node].pg.impostor || sim_config_now(s)->sync_strict ||
		strcmp(c->sync_leader, sim_name(node)) != 0 || c->sync_voter_count > 0)
		return false;
	for (unsigned i = 0; i < s->cfg.member_count; i++) {
		const struct sim_node *n = &s->nodes[i];
		if (n->pg.streaming && n->pg.upstream == node && !n->tags.nosync)
			return false;
	}
	return true;
}

/* A stranger or an overridden setting has let this commit through. The leader has one HA cycle and
 * one reload to end that (docs/reference/guarantees.md). */
void check_untrusted_ack(struct sim *s, int node, uint64_t lsn)
{
	struct sim_node *n = &s->nodes[node];
	const struct settings *set = worker_settings(s, node);
	bool able = agent_works(s, node) && !n->pg.hung && !n->pg.stop_mode && !n->reload_fails &&
		    !n->checkpointer_busy && !set->pause && n->w.task.kind == TASK_NONE &&
		    !s->cfg.loss_per_mille && !s->cfg.unanswered_per_mille &&
		    dcs_leader_node(s) == node;
	if (!able || rightly_alone(s, node) || !n->pg.untrusted_ms ||
		s->now_ms - s->checks.untrusted_ms > 2000)
		n->pg.untrusted_ms = s->now_ms;
	s->checks.untrusted_ms = s->checks.last_any_ack_ms = s->now_ms;
	n->pg.untrusted_lsn = lsn;
	if (s->now_ms - n->pg.untrusted_ms > 3 * set->loop_wait_ms + 2 * PG_RELOAD_MAX_MS + 10000)
		violation(s, "S7", "%s still acknowledges commits that no standby of /sync has",
			sim_name(node));
}

/* Once the leader has emptied /sync, whoever it names again must have those commits too (S4). */
void check_trust_restored(struct sim *s, int node)
{
	struct sim_pg *p = &s->nodes[node].pg;
	struct sim_branch *b = &s->branches[p->branch];
	if (p->phase != PGP_PRIMARY)
		p->untrusted_lsn = 0;
	if (s->dcs.now.c.sync_voter_count == 0 && p->untrusted_lsn > b->acked_sync_lsn)
		b->acked_sync_lsn = p->untrusted_lsn;
}
