/* The checker: its state, and the safety of each commit, task, promotion order and release.
 * checks/elections.c checks who becomes the leader, and checks/alive.c liveness after the heal. */
#include "tests/sim/checks/checks.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/core/margin.h"
#include "tests/sim/sim.h"
#include "worker/ha/lease/keeper_state.h"

void check_init(struct sim *s)
{
	memset(&s->checks, 0, sizeof(s->checks));
	for (int i = 0; i < SIM_NODES; i++)
		s->checks.last_ack_ms[i] = -1;
	s->checks.manual_candidate = s->checks.handed_to = -1;
	s->checks.won_by_hand = s->checks.won_on_request = s->checks.not_promised = -1;
	s->checks.manual_ms = s->checks.pause_ended_ms = INT64_MIN / 4;
	s->checks.pause_began_ms = INT64_MIN / 4;
	s->checks.mode_changed_ms = s->checks.sync_changed_ms = INT64_MIN / 4;
	const struct settings *set = sim_settings(s, s->settings_count);
	s->checks.mode = set ? settings_sync_mode(set) : SYNC_OFF;
	s->checks.strict = set && set->sync_strict;
	s->checks.max_tli = 1;
	s->checks.trace_hash = 1469598103934665603u;
}

void violation(struct sim *s, const char *what, const char *fmt, ...)
{
	if (s->checks.violated)
		return;
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(s->checks.text, sizeof(s->checks.text), fmt, ap);
	va_end(ap);
	s->checks.violated = true;
	s->checks.at_ms = s->now_ms;
	snprintf(s->checks.what, sizeof(s->checks.what), "%s", what);
	s->ended = true;
	sim_log(s, -1, "VIOLATION %s: %s", what, s->checks.text);
}

void check_mix(struct sim *s, uint64_t v)
{
	s->checks.trace_hash = (s->checks.trace_hash ^ v) * 1099511628211u;
}

/* Pause is outside the promise, and so is the moment in which it ends. */
bool check_in_pause(const struct sim *s)
{
	const struct settings *set = sim_config_now(s);
	return (set && set->pause) || s->now_ms - s->checks.pause_ended_ms < SETTLE_MS;
}

/* ... as far as this node has heard of it. */
static bool node_in_pause(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	if (check_in_pause(s) || worker_settings(s, node)->pause ||
		n->sup.guard.policy == POLICY_PAUSED)
		n->last_paused_ms = s->now_ms;
	return n->last_paused_ms && s->now_ms - n->last_paused_ms < SETTLE_MS;
}

bool check_settled(const struct sim *s)
{
	return s->now_ms - s->checks.sync_changed_ms > SETTLE_MS && !check_in_pause(s);
}

static bool lease_or_failsafe(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	/* What was under way when a suspended node went on is answered before anybody can act. */
	if (dcs_lease_of(s, node) || (n->resumed_ms && s->now_ms - n->resumed_ms <= 150))
		return true;
	return n->failsafe_round_ms >= 0 &&
	       s->now_ms <= n->failsafe_round_ms + n->failsafe_round_ttl_ms;
}

static unsigned bits(uint32_t v)
{
	return (unsigned)__builtin_popcount(v);
}

static uint32_t voters(const struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	uint32_t mask = 0;
	for (unsigned i = 0; i < c->sync_voter_count; i++)
		mask |= 1u << sim_index(c->sync_voters[i]);
	return mask;
}

/* S7: what is acknowledged now is on enough of those who may be elected: any quorum + 1 of leader
 * and voters meet any n of the names. Without a quorum that is the priority rule (voters within the
 * names, all of them must confirm). It goes by what /sync says, not by the mode of the moment,
 * because that is how those who are elected read it (X28). */
static void check_sync_promise(struct sim *s, int node, bool waited)
{
	const struct settings *set = sim_config_now(s);
	const struct cluster *c = &s->dcs.now.c;
	const struct sim_ssn *n = &s->nodes[node].pg.ssn;
	uint32_t v = voters(s), me = 1u << node;
	if (!check_settled(s) || settings_sync_mode(set) == SYNC_OFF ||
		strcmp(c->sync_leader, sim_name(node)) != 0 || !v)
		return;
	if (!waited) {
		violation(s, "S7", "%s acknowledges alone while /sync names voters %02x",
			sim_name(node), v);
		return;
	}
	if (bits(v | me | n->names) > (unsigned)(c->sync_quorum + n->n + 1))
		violation(s, "S7", "promise of %s: voters %02x q=%d, names %02x n=%d",
			sim_name(node), v, c->sync_quorum, n->names, n->n);
}

/* S6 begins when the mode has reached PostgreSQL. The store is the only way to the agent, and a
 * setting the only way to PostgreSQL: one that cannot be told yet goes on as before, and what it
 * acknowledges alone nobody was promised. After that the worker has one ttl: if it is frozen or
 * killed, the lease ends by then; and a reload may take seconds. */
static bool strict_in_force(struct sim *s, int node)
{
	const struct settings *set = sim_config_now(s);
	struct sim_node *n = &s->nodes[node];
	int64_t changed_ms = s->checks.mode_changed_ms;
	int64_t since_ms = n->config_behind_ms > changed_ms ? n->config_behind_ms : changed_ms;
	/* deaf before it could be told */
	bool deaf = n->pg.deaf_since_ms && since_ms + set->ttl_ms > n->pg.deaf_since_ms;
	/* ... or being stopped, which hangs: it takes no new session */
	deaf |= n->pg.stuck && n->pg.stop_mode;
	if (worker_settings(s, node) != set || deaf)
		n->config_behind_ms = since_ms = s->now_ms;
	/* ... and one that was starting when it came is told when it is up. */
	if (since_ms >= n->pg.started_ms && n->pg.phase_ms > since_ms)
		since_ms = n->pg.phase_ms;
	return settings_sync_mode(set) != SYNC_OFF && set->sync_strict && !check_in_pause(s) &&
	       s->now_ms - since_ms > set->ttl_ms + PG_RELOAD_MAX_MS;
}

static int64_t longest_ttl_ms(const struct sim *s)
{
	int64_t ttl = 0;
	for (unsigned v = 1; v <= s->settings_count; v++)
		if (sim_longest_lease_ms(&s->settings[v]) > ttl)
			ttl = sim_longest_lease_ms(&s->settings[v]);
	return ttl;
}

/* The store took back what it had promised. Who can hear of it knows at once; who is cut off, slow
 * or down just then goes on as the store said. Until then only another's key counts, and for the
 * latter not even that. */
static bool word_broken(const struct sim *s, bool *out_deaf)
{
	int64_t at = s->dcs.revoked_ms;
	*out_deaf = false;
	if (!at)
		return false;
	int64_t ttl = longest_ttl_ms(s);
	bool calm = !s->cfg.loss_per_mille && !s->cfg.unanswered_per_mille;
	for (unsigned i = 0; i < s->faults.count && calm; i++) {
		const struct sim_fault *f = &s->faults.list[i];
		bool it = f->kind == FAULT_STORE_REVOKES || f->kind == FAULT_STORE_LOST;
		calm = it || f->at_ms < 0 || f->at_ms > s->now_ms ||
		       f->at_ms + f->for_ms < at - 5000;
	}
	/* A member whose supervisor was not running then had no worker that could hear of it. */
	for (unsigned i = 0; i < s->cfg.member_count; i++) {
		const struct sim_process *sup = &s->nodes[i].procs[PROC_SUP];
		bool missed = sup->started_ms > at && pg_accepts_writes(s, (int)i);
		calm &= !s->nodes[i].on || (sup->alive && !missed);
	}
	*out_deaf = !calm && s->now_ms - at <= ttl;
	/* /failsafe kept others from the race; a primary that stands on it cannot know. */
	for (unsigned i = 0; i < s->cfg.member_count && s->checks.store_lost; i++) {
		const struct sim_node *n = &s->nodes[i];
		*out_deaf |= n->failsafe_round_ms > 0 &&
			     s->now_ms <= n->failsafe_round_ms + n->failsafe_round_ttl_ms;
	}
	/* It asks once for the key that has vanished (KEEPER_REGAINING), and stops within 150 ms
	 * when it hears that another has it. */
	int64_t regain_ms = ttl / 10 < KEEPER_REGAIN_MS ? ttl / 10 : KEEPER_REGAIN_MS;
	if (s->dcs.now.c.leader_present && s->dcs.leader_since_ms >= at)
		return *out_deaf || s->now_ms - s->dcs.leader_since_ms <= 150;
	return *out_deaf || s->now_ms - at <= regain_ms + 150;
}

/* Nobody can tell a machine that is off from one that is out of sight, and goes on until its lease
 * is over: also not the one that begins in its place with its name (X83). */
void check_node_off(struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	const struct guard *g = &n->sup.guard;
	int64_t until_ms = g->lease_until_ms - fence_margin_ms(g->ttl_ms);
	if (g->short_epoch != 0)
		until_ms = guard_lease_fence_ms(g);
	/* Alone in failsafe mode it would go on for ever: there is nobody to ask. */
	bool alone = keeper_in_failsafe(&n->w.keeper) && worker_cluster(n)->failsafe_count <= 1;
	/* The lease from its last such round stays when the DCS answers again. */
	alone |= s->dcs.now.c.failsafe_count == 1 && n->failsafe_round_ms > 0 &&
		 s->now_ms <= n->failsafe_round_ms + n->failsafe_round_ttl_ms;
	bool writes = n->pg.phase == PGP_PRIMARY && !n->patroni && !node_in_pause(s, node) &&
		      until_ms > node_clock(s, node) && !alone;
	/* Kubernetes tells machines of one name apart, and this one is the same. */
	writes &= !traits_has(s, TRAIT_READERS);
	s->checks.unseen_until_ms[node] = writes ? node_when(s, node, until_ms) : 0;
}

static void check_unseen(struct sim *s, int node)
{
	/* A machine that is out of sight cannot hear that the DCS has taken its lease back. */
	int64_t excused_ms = s->dcs.revoked_ms ? s->dcs.revoked_ms + longest_ttl_ms(s) : 0;
	for (unsigned i = 0; i < s->cfg.member_count; i++) {
		if (s->now_ms < s->checks.unseen_until_ms[i] && s->now_ms > excused_ms)
			violation(s, "S1",
				"%s acknowledges a commit while the machine that was %s may still "
				"write",
				sim_name(node), sim_name((int)i));
	}
}

void check_ack(struct sim *s, int node, uint64_t lsn, bool sync)
{
	struct sim_pg *p = &s->nodes[node].pg;
	struct sim_branch *b = &s->branches[p->branch];
	struct sim_checks *k = &s->checks;
	s->acks++;
	remote_check_ack(s, node);
	site_check_ack(s, node);
	if (!p->first_ack_ms)
		p->first_ack_ms = s->now_ms;
	bool paused = node_in_pause(s, node);
	bool thawed = s->nodes[node].resumed_ms && s->now_ms - s->nodes[node].resumed_ms <= 150;
	bool deaf, revoked = word_broken(s, &deaf);
	if (!paused && !revoked && !s->nodes[node].patroni && !lease_or_failsafe(s, node))
		violation(s, "S1", "%s acknowledges a commit without the lease (key: %s)",
			sim_name(node), sim_name(dcs_leader_node(s)));
	for (unsigned i = 0; i < s->cfg.member_count && !paused && !thawed && !deaf; i++)
		if ((int)i != node && k->last_ack_ms[i] >= p->first_ack_ms &&
			!s->nodes[i].patroni && !s->nodes[node].patroni)
			violation(s, "S1", "%s and %s acknowledge commits at the same time",
				sim_name(node), sim_name((int)i));
	if (!paused && !thawed && !revoked && !s->nodes[node].patroni)
		check_unseen(s, node);
	if (k->last_any_ack_ms && s->now_ms - k->last_any_ack_ms > k->longest_outage_ms)
		k->longest_outage_ms = s->now_ms - k->last_any_ack_ms;
	if (paused)
		k->last_any_ack_ms = s->now_ms;
	if (deaf) { /* two may have written; from its end on it is judged anew */
		p->first_ack_ms = s->now_ms + 1;
		return;
	}
	if (thawed || paused)
		return; /* the last words of a thawed node, or what pause does not promise */
	k->last_ack_ms[node] = k->last_any_ack_ms = p->last_ack_ms = s->now_ms;
	if (lsn > b->acked_lsn)
		b->acked_lsn = lsn;
	/* What a store that lost /sync does not know, nobody who is elected can. */
	bool known = !k->store_lost || s->dcs.now.c.sync_key_exists;
	if (sync && known && lsn > b->acked_sync_lsn &&
		settings_sync_mode(sim_config_now(s)) != SYNC_OFF)
		b->acked_sync_lsn = lsn;
	ops_check_ack(s, node);
	check_sync_promise(s, node, sync);
	if (!sync && strict_in_force(s, node))
		violation(s, "S6", "%s acknowledges alone in strict mode", sim_name(node));
}

/* S17: in pause (as this worker knows it) nothing is begun but what somebody asked for. What is
 * asked of one node may go on at another (a switchover), and takes its time. A key that was asked
 * for before it may come in it, and whoever was demoted or may need pg_rewind joins (A16). */
void check_task(struct sim *s, int node, const struct ha_action *a)
{
	static const bool by_itself[TASK_COUNT] = { [TASK_POST_BOOTSTRAP] = true,
		[TASK_CHANGE_CONNINFO] = true,
		[TASK_COPY_SLOTS] = true,
		[TASK_REWIND_CHECK] = true };
	const struct sim_node *n = &s->nodes[node];
	static const bool rejoining[TASK_COUNT] = { [TASK_DEMOTE] = true,
		[TASK_REWIND_CHECK] = true,
		[TASK_CRASH_RECOVERY] = true,
		[TASK_REWIND] = true,
		[TASK_FOLLOW_AFTER_DEMOTION] = true };
	enum ha_task previous = s->checks.last_task[node];
	s->checks.last_task[node] = a->task.kind;
	bool joins = a->task.kind == TASK_DEMOTE || a->task.kind == TASK_REWIND ||
		     a->task.kind == TASK_FOLLOW_AFTER_DEMOTION ||
		     (rejoining[previous] && a->task.kind != TASK_PROMOTE &&
			     a->task.kind != TASK_START_PRIMARY);
	bool asked = s->now_ms - s->checks.manual_ms < 300000 ||
		     (s->checks.hand_ms[node] && s->now_ms - s->checks.hand_ms[node] < 300000);
	int64_t retry_ms = worker_settings(s, node)->retry_timeout_ms;
	/* With the answers of a slow store for the key, and for /sync after it. */
	bool raced = a->task.kind == TASK_PROMOTE && s->checks.raced_ms[node] &&
		     s->now_ms - s->checks.raced_ms[node] < 3 * retry_ms;
	/* Or it has had the key since before, and /sync took several tries. */
	raced = raced || (a->task.kind == TASK_PROMOTE && dcs_leader_node(s) == node &&
				 s->checks.key_since_ms <= s->checks.pause_began_ms);
	bool late = raced || s->now_ms - s->checks.pause_began_ms < retry_ms;
	/* X41: what an earlier worker began runs on. */
	bool goes_on = n->orphan == a->task.kind;
	/* So does a restore or a major upgrade, until the primary that it has stopped runs again.
	 */
	bool resumes = previous == TASK_RESTORE || previous == TASK_PG_UPGRADE;
	goes_on |= a->task.kind == TASK_RESTORE || a->task.kind == TASK_PG_UPGRADE ||
		   (a->task.kind == TASK_START_PRIMARY && resumes);
	if (n->patroni || !worker_settings(s, node)->pause || by_itself[a->task.kind] || asked ||
		late || joins || goes_on)
		return;
	violation(s, "S17", "%s begins in pause: %s", sim_name(node), ha_task_word(a->task.kind));
}

void check_promote_signal(struct sim *s, int node)
{
	bool deaf;
	if (!node_in_pause(s, node) && !dcs_lease_of(s, node) && !s->nodes[node].patroni &&
		!word_broken(s, &deaf))
		violation(s, "S3", "%s promotes without the lease (key: %s)", sim_name(node),
			sim_name(dcs_leader_node(s)));
}

void check_release(struct sim *s, int node)
{
	const struct cluster *c = &s->dcs.now.c;
	bool mine = c->failover_present && strcmp(c->failover_leader, sim_name(node)) == 0 &&
		    !s->nodes[node].patroni;
	check_choice_passed_on(s, node);
	s->checks.handed_branch = s->nodes[node].pg.branch;
	s->checks.handed_to = mine ? (int8_t)sim_index(c->failover_candidate) : -1;
	if (pg_accepts_writes(s, node) && !node_in_pause(s, node) && !s->nodes[node].patroni)
		violation(s, "S2", "%s released the key while PostgreSQL accepts writes",
			sim_name(node));
}

void check_plan(struct sim *s, int node, const struct ha_plan *plan)
{
	rules_decided(s, node, plan);
	stop_check_plan(s, node, plan);
	for (unsigned i = 0; i < plan->count; i++) {
		check_mix(s, plan->actions[i].kind);
		if (plan->actions[i].kind == HA_TASK_START &&
			plan->actions[i].task.kind != TASK_COPY_SLOTS)
			s->checks.quiet_tasks += s->checks.quiet;
	}
	for (unsigned i = 0; i < plan->note_count; i++)
		sim_log(s, node, "  %s", plan->notes[i]);
	if (plan->await == AWAIT_NONE || plan->count)
		sim_log(s, node, "[%s] %s%s", plan->rule, plan->reason,
			plan->verdict == VERDICT_DROP ? " (drop)"
			: plan->await		      ? "..."
						      : "");
}

void check_config_changed(struct sim *s)
{
	const struct settings *set = sim_config_now(s);
	rules_new_fact(s);
	enum sync_mode mode = settings_sync_mode(set);
	if (mode != s->checks.mode || set->sync_strict != s->checks.strict)
		s->checks.mode_changed_ms = s->now_ms;
	if (s->checks.paused && !set->pause)
		s->checks.pause_ended_ms = s->now_ms;
	if (!s->checks.paused && set->pause)
		s->checks.pause_began_ms = s->now_ms;
	s->checks.paused = set->pause;
	/* Switched off or on: what the old mode promised is gone with /sync. Between its kinds
	 * nothing is forgotten. */
	if ((mode == SYNC_OFF) != (s->checks.mode == SYNC_OFF)) {
		s->checks.sync_changed_ms = s->now_ms;
		for (unsigned i = 0; i < s->branch_count; i++)
			s->branches[i].acked_sync_lsn = 0;
	}
	s->checks.mode = mode;
	s->checks.strict = set->sync_strict;
}

void check_manual(struct sim *s, int leader, int candidate)
{
	s->checks.replaced = (struct sim_replaced_request){ .candidate = s->checks.manual_candidate,
		.lossy = s->checks.manual_lossy,
		.at_ms = s->now_ms - s->checks.manual_ms < 300000 ? s->now_ms : 0 };
	s->checks.manual_candidate = candidate;
	s->checks.manual_ms = s->now_ms;
	s->checks.manual_lossy = leader < 0;
}

void check_sync_written(struct sim *s)
{
	int leader = dcs_leader_node(s);
	if (leader < 0)
		return;
	check_mix(s, (uint64_t)leader * 43 + (uint64_t)s->dcs.now.c.sync_quorum);
	check_trust_restored(s, leader);
}

void check_exit(struct sim *s, int node, int code)
{
	int cluster = boot_sysid(s);
	/* After the DCS was lost, a standby's agent exits until the primary's has written
	 * /initialize. */
	if (s->checks.store_lost && s->nodes[node].pg.standby_signal)
		return;
	if (code != 0 && cluster && s->nodes[node].pg.sysid == cluster && !check_in_pause(s))
		violation(s, "EXIT", "the worker of %s gave up with status %d: %s", sim_name(node),
			code, s->nodes[node].w.plan.reason);
}
