/* What a restore and a major upgrade guarantee. The checks judge by the truth of the model: each
 * decision loses no more than the command has announced, replaced data never acknowledges a commit
 * again, an abort ends with a serving primary, and every operation ends. */
#include <string.h>

#include "common/core/str.h"
#include "tests/sim/sim.h"

static uint64_t restore_phases[RESTORE_PHASE_COUNT], upgrade_phases[PGU_PHASE_COUNT];

/* What the user has given up binds no later leader. */
static void decide(struct sim *s)
{
	for (unsigned i = 0; i < s->branch_count; i++)
		s->branches[i].acked_lsn = s->branches[i].acked_sync_lsn = 0;
	s->ops.decided = true;
	s->ops.root = -1;
	s->checks.handed_to = s->checks.not_promised = -1;
}

static void check_decider(struct sim *s, int node, const char *what)
{
	for (int i = 0; i < (int)s->cfg.member_count && !check_in_pause(s); i++)
		if (pg_accepts_writes(s, i) && dcs_lease_of(s, i))
			violation(s, "S1", "%s decides for %s while %s accepts writes",
				sim_name(node), what, sim_name(i));
}

/* ---- restore ---- */

/* The command announces the loss of what is neither in the archive nor in that member's pg_wal. */
static void check_latest(struct sim *s, int node)
{
	const struct sim_dir *copy = &s->nodes[node].ops.copy;
	const struct sim_pg *p = &s->nodes[node].pg;
	const struct sim_branch *b = &s->branches[copy->branch];
	uint64_t due = s->ops.archived_lsn[copy->branch];
	if (!p->dir_empty && p->branch == copy->branch && p->lsn > due)
		due = p->lsn;
	if (copy->lsn < (b->acked_lsn < due ? b->acked_lsn : due) ||
		restore_newest_archived(s) != copy->branch)
		violation(s, "S4", "the restore to latest on %s lacks acknowledged commits",
			sim_name(node));
}

static void restore_written(struct sim *s, int node, const struct restore *r)
{
	restore_phases[r->phase]++;
	sim_log(s, node, "store: /restore %s to %s by %s %s", restore_phase_word(r->phase),
		r->target, r->member, r->reason);
	if (r->phase != RESTORE_RESTORED)
		return;
	check_decider(s, node, "the restored data");
	if (str_eq(r->target, "latest") && !check_in_pause(s))
		check_latest(s, node);
	if (r->data_timeline <= s->checks.max_tli && !check_in_pause(s))
		violation(s, "S22",
			"the restore begins timeline %" PRId64 ", which was begun before",
			r->data_timeline);
	decide(s);
}

/* The rules can know that this restore will fail, so they must not disconnect the clients. */
void ops_check_stop(struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	const struct restore *r = &worker_cluster(n)->restore;
	if (r->phase != RESTORE_SWITCHING || !pg_accepts_writes(s, node) || n->pg.hung ||
		!str_eq(worker_cluster(n)->leader, sim_name(node)) ||
		keeper_lock(&n->w.keeper, node_clock(s, node)) != LOCK_HELD)
		return;
	bool overtaken = sim_index(r->member) != node || pg_tli(s->branches, &n->pg) > r->timeline;
	if (worker_settings(s, node)->pause || (str_eq(r->target, "latest") && overtaken))
		violation(s, "RULE", "%s stops its primary for a restore that cannot succeed",
			sim_name(node));
}

/* ---- major upgrade ---- */

static void upgrade_decided(struct sim *s, int node, const struct pg_upgrade *u)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	uint64_t acked = s->branches[p->branch].acked_lsn;
	check_decider(s, node, "the new version");
	if (s->nodes[node].ops.upgraded_sysid != ops_sysid(u->new_system_id) ||
		acked > u->checkpoint)
		violation(s, "S4", "%s decides for a new version that lacks acknowledged commits",
			sim_name(node));
	s->ops.before_upgrade.branch = p->branch;
	s->ops.before_upgrade.acked_lsn = acked;
	s->ops.before_upgrade.max_tli = s->checks.max_tli;
	decide(s);
	s->checks.max_tli = 1;
}

/* Going back loses the commits of the new version, and no others. */
static void revert_decided(struct sim *s, int node)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	int16_t branch = s->ops.before_upgrade.branch;
	uint64_t acked = s->ops.before_upgrade.acked_lsn;
	check_decider(s, node, "the old version");
	if (!p->dir_empty && !branch_contains(s, p->branch, p->lsn, branch, acked))
		violation(s, "S4", "%s goes back without the commits from before the upgrade",
			sim_name(node));
	decide(s);
	s->ops.root = branch;
	s->branches[branch].acked_lsn = s->branches[branch].acked_sync_lsn = acked;
	s->checks.max_tli = s->ops.before_upgrade.max_tli;
}

static void upgrade_written(struct sim *s, int node, enum pgu_phase was, const struct pg_upgrade *u)
{
	upgrade_phases[u->phase] += u->phase != was;
	sim_log(s, node, "store: /pg_upgrade %s by %s keep=%s %s", pgu_phase_word(u->phase),
		u->leader, u->keep, u->reason);
	if (was == PGU_UPGRADING && u->phase == PGU_UPGRADED)
		upgrade_decided(s, node, u);
	else if (was == PGU_REVERTING && u->phase == PGU_REVERTED)
		revert_decided(s, node);
	/* An abort lets the replicas race, so one of them must have all commits (X130). */
	bool by_replica = node >= 0 && !str_eq(u->leader, sim_name(node)) && !dcs_lease_of(s, node);
	if (was == PGU_UPGRADING && u->phase == PGU_ABORTED && by_replica &&
		s->nodes[node].pg.lsn <= u->checkpoint)
		violation(s, "S4", "%s aborts the upgrade without the shutdown checkpoint",
			sim_name(node));
}

/* ---- both ---- */

enum dcs_outcome ops_key_write(struct sim *s, struct sim_op *op)
{
	struct cluster *c = &s->dcs.now.c;
	enum pgu_phase was = c->pg_upgrade.phase;
	if (op->version != (op->restore ? c->restore.version : c->pg_upgrade.version))
		return DCS_CONFLICT;
	op->new_version = dcs_changed(s);
	s->ops.changed_ms = s->now_ms;
	rules_new_fact(s);
	if (op->restore) {
		c->restore = *op->restore;
		c->restore.version = op->new_version;
		restore_written(s, op->node, &c->restore);
	} else {
		c->pg_upgrade = *op->upgrade;
		c->pg_upgrade.version = op->new_version;
		upgrade_written(s, op->node, was, &c->pg_upgrade);
	}
	return DCS_OK;
}

void ops_data_in_place(struct sim *s, int node)
{
	s->ops.root = s->nodes[node].pg.branch;
	s->checks.max_tli = s->branches[s->ops.root].tli;
	s->checks.not_promised = -1;
}

static bool has_cluster_data(const struct sim *s, int node)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	return !s->ops.decided || (s->ops.root >= 0 && !p->dir_empty &&
					  branch_contains(s, p->branch, p->lsn, s->ops.root, 0));
}

void ops_check_ack(struct sim *s, int node)
{
	if (!has_cluster_data(s, node))
		violation(s, "S11", "%s acknowledges a commit with data that was replaced",
			sim_name(node));
}

bool ops_stop_writes(const struct sim *s, int leader)
{
	const struct cluster *c = &s->dcs.now.c;
	const struct restore *r = restore_peek(c);
	return (r && r->phase == RESTORE_SWITCHING) || c->pg_upgrade.phase == PGU_UPGRADING ||
	       c->pg_upgrade.phase == PGU_REVERTING || !has_cluster_data(s, leader) ||
	       s->nodes[leader].w.task.kind == TASK_PG_UPGRADE;
}

static bool fault_lasts(const struct sim *s)
{
	for (unsigned i = 0; i < s->faults.count; i++) {
		const struct sim_fault *f = &s->faults.list[i];
		bool user = f->kind >= FAULT_OP_RESTORE;
		if (!user && f->at_ms >= 0 && f->at_ms <= s->now_ms && !s->healed &&
			s->now_ms <= f->at_ms + f->for_ms + 1000)
			return true;
	}
	return false;
}

/* After an abort, some member accepts writes within the time of a failover without any fault. */
static void check_abort(struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	const struct settings *set = sim_config_now(s);
	bool aborted = c->restore.id > c->pg_upgrade.id ? c->restore.phase == RESTORE_ABORTED
							: c->pg_upgrade.phase == PGU_ABORTED;
	bool waits = aborted && !fault_lasts(s) && s->checks.last_any_ack_ms < s->ops.changed_ms &&
		     !sim_recovery_goes_on(s);
	for (int i = 0; i < (int)s->cfg.member_count; i++)
		waits &= !pg_accepts_writes(s, i);
	if (!waits || !s->ops.unserved_ms)
		s->ops.unserved_ms = waits ? s->now_ms : 0;
	else if (s->now_ms - s->ops.unserved_ms > sim_liveness_bound_ms(s) + set->ttl_ms &&
		 !excused(s))
		violation(s, "V1", "no primary %" PRId64 " s after an abort",
			(s->now_ms - s->ops.changed_ms) / 1000);
}

void ops_check_often(struct sim *s)
{
	check_abort(s);
	for (int i = 0; i < (int)s->cfg.member_count; i++)
		if (!has_cluster_data(s, i))
			s->ops.replacing_ms = s->now_ms;
}

static bool key_unfinished(const struct cluster *c)
{
	return restore_runs(restore_peek(c)) ||
	       (c->pg_upgrade.phase != PGU_NONE && !pgu_ended(&c->pg_upgrade));
}

/* The replicas follow after the last phase. */
bool ops_unfinished(const struct sim *s)
{
	int64_t last_ms =
		s->ops.changed_ms > s->ops.replacing_ms ? s->ops.changed_ms : s->ops.replacing_ms;
	return s->ops.used && (key_unfinished(&s->dcs.now.c) || s->now_ms - last_ms < SETTLE_MS);
}

void ops_check_end(struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	if (key_unfinished(c))
		violation(s, "V1", "an operation has not ended: restore %s, major upgrade %s",
			restore_phase_word(c->restore.phase), pgu_phase_word(c->pg_upgrade.phase));
	for (int i = 0; i < (int)s->cfg.member_count; i++)
		if (!has_cluster_data(s, i))
			violation(s, "V3", "%s has data that was replaced at the end", sim_name(i));
}

const char *ops_last_phase(const struct sim *s)
{
	const struct cluster *c = &s->dcs.now.c;
	return c->restore.id > c->pg_upgrade.id ? restore_phase_word(c->restore.phase)
						: pgu_phase_word(c->pg_upgrade.phase);
}

void ops_print(void)
{
	printf("restores:");
	for (enum restore_phase p = RESTORE_PREPARING; p < RESTORE_PHASE_COUNT; p++)
		printf(" %s=%" PRIu64, restore_phase_word(p), restore_phases[p]);
	printf("; major upgrades:");
	for (enum pgu_phase p = PGU_PREPARING; p < PGU_PHASE_COUNT; p++)
		printf(" %s=%" PRIu64, pgu_phase_word(p), upgrade_phases[p]);
	printf("\n");
}
