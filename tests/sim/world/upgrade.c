/* The model of pg_upgrade --link, which the supervisor runs in place of a postmaster, and of the
 * other steps of pgregent-pgupgrade. */
#include "common/core/ipc/supervisor_contract.h"
#include "tests/sim/sim.h"

#define DONE	    ((struct sim_op_result){ .outcome = STEP_OK })
#define FAILED(why) ((struct sim_op_result){ .outcome = STEP_FAILED, .error = (why) })
#define AGAIN(why)  ((struct sim_op_result){ .outcome = STEP_TRY_AGAIN, .error = (why) })

int upgrade_major(const struct sim *s, int sysid)
{
	return SIM_OLDEST_MAJOR + (sysid < SIM_SYSIDS ? s->ops.upgrades[sysid] : 0);
}

/* ---- pg_upgrade ---- */

static void go_on_in(struct sim *s, int node, int64_t ms)
{
	sim_at(s, s->now_ms + ms, EV_PG_UPGRADE, node, ++s->nodes[node].ops.upgrade_serial, 0,
		NULL);
}

/* It cannot run twice on one new directory, so a second start only exits. */
void upgrade_spawn(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_pg *p = &n->pg;
	bool first = n->ops.new_dir_id && !n->ops.upgrade_began;
	marks_check_spawn(s, node);
	p->generation = n->sup.guard.generation;
	p->kind = PG_START_PRIMARY;
	p->phase = PGP_RECOVERY;
	p->started_ms = p->phase_ms = s->now_ms;
	p->stop_mode = 0;
	p->hung = p->frozen = p->stuck = false;
	p->upgrading = n->ops.upgrade_began = true;
	sim_log(s, node, "pg_upgrade starts");
	if (!first || p->control != PG_DB_SHUTDOWNED ||
		p->checkpoint_lsn != s->dcs.now.c.pg_upgrade.checkpoint) {
		pg_kill(s, node, EXIT_CLASS_CODE, "pg_upgrade has nothing to do");
		return;
	}
	/* It starts the old server, which writes WAL that no standby gets. */
	p->control = PG_DB_IN_PRODUCTION;
	p->lsn += 512;
	go_on_in(s, node, sim_range(&s->rng, 200, 6000));
}

void upgrade_goes_on(struct sim *s, int node, uint32_t serial)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_pg *p = &n->pg;
	if (serial != n->ops.upgrade_serial || !p->upgrading || p->phase != PGP_RECOVERY ||
		p->stop_mode)
		return;
	if (n->vm_paused || p->frozen) {
		go_on_in(s, node, 200);
	} else if (!p->linked) {
		p->checkpoint_lsn = p->lsn;
		p->replay_lsn = p->lsn += 120;
		p->control = PG_DB_SHUTDOWNED;
		p->linked = true;
		sim_log(s, node, "pg_upgrade links the files");
		go_on_in(s, node, sim_range(&s->rng, 100, 3000));
	} else if (n->pre_promote_fails) {
		pg_kill(s, node, EXIT_CLASS_CODE, "pg_upgrade has failed");
	} else {
		n->ops.upgraded_sysid = ++s->sysids;
		INVARIANT(s->sysids < SIM_SYSIDS);
		s->ops.upgrades[s->sysids] = s->ops.upgrades[p->sysid] + 1;
		pg_kill(s, node, EXIT_CLASS_CODE, "pg_upgrade has finished");
	}
}

/* ---- the other steps ---- */

static void exchange(struct sim *s, int node, const struct sim_dir *dir, int sysid, bool standby)
{
	struct sim_pg *p = &s->nodes[node].pg;
	p->sysid = sysid;
	p->linked = false;
	p->kept_id = 0;
	p->branch = dir->branch;
	p->lsn = p->replay_lsn = dir->lsn;
	p->checkpoint_lsn = p->lsn - 120;
	p->checkpoint_tli = 1;
	p->needs_lsn = 0;
	p->heard_tli = 0;
	p->control = standby ? PG_DB_SHUTDOWNED_IN_RECOVERY : PG_DB_SHUTDOWNED;
	p->standby_signal = standby;
}

static struct sim_op_result activate(struct sim *s, int node, const struct sim_op_request *r)
{
	struct sim_node *n = &s->nodes[node];
	if (n->pg.sysid == r->new_sysid)
		return DONE;
	if (n->ops.upgraded_sysid != r->new_sysid || n->pg.dir_empty)
		return FAILED("the upgraded data directory is gone");
	INVARIANT(s->branch_count < SIM_BRANCHES);
	int16_t b = (int16_t)s->branch_count++;
	s->branches[b] = (struct sim_branch){ .parent = -1,
		.node = (int8_t)node,
		.sysid = r->new_sysid,
		.tli = 1,
		.born_ms = s->now_ms };
	struct sim_dir dir = { .id = r->id, .branch = b, .lsn = (n->pg.lsn | 0xffffff) + 0x100 };
	exchange(s, node, &dir, r->new_sysid, false);
	/* The node may have been suspended until another upgrade had begun. */
	if (r->id == s->dcs.now.c.pg_upgrade.id && pgu_is_new(&s->dcs.now.c.pg_upgrade)) {
		s->ops.upgraded = dir;
		ops_data_in_place(s, node);
	}
	return DONE;
}

static struct sim_op_result follow(struct sim *s, int node, const struct sim_op_request *r)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	int leader = dcs_leader_node(s);
	if (p->sysid == r->new_sysid)
		return DONE;
	if (p->dir_empty || p->control != PG_DB_SHUTDOWNED_IN_RECOVERY ||
		p->replay_lsn <= r->checkpoint || pg_tli(s->branches, p) != r->timeline)
		return FAILED("pg_control does not show the shutdown checkpoint");
	if (leader < 0 || !pg_accepts_writes(s, leader) || !net_open(s, node, leader) ||
		!net_open(s, leader, node) || s->nodes[leader].pg.sysid != r->new_sysid)
		return AGAIN("could not connect to the leader");
	exchange(s, node, &s->ops.upgraded, r->new_sysid, true);
	return DONE;
}

static struct sim_op_result discard(struct sim_node *n)
{
	if (n->ops.new_dir_id && (n->pg.dir_empty || n->pg.damaged || n->pg.linked))
		return FAILED("the data directory has no valid pg_control");
	n->ops.new_dir_id = n->ops.upgraded_sysid = 0;
	return DONE;
}

struct sim_op_result upgrade_job_ends(struct sim *s, int node, const struct sim_op_job *job)
{
	struct sim_node *n = &s->nodes[node];
	switch ((enum pgu_step)job->step) {
	case PGU_STEP_PREPARE:
		if (!pg_accepts_writes(s, node) || n->clone_fails)
			return FAILED("could not make the new data directory");
		n->ops.new_dir_id = job->request.id;
		n->ops.upgrade_began = false;
		n->ops.upgraded_sysid = 0;
		return DONE;
	case PGU_STEP_RUN:
		if (!n->ops.upgraded_sysid)
			return FAILED("pg_upgrade has not finished");
		return (struct sim_op_result){ .outcome = STEP_OK, .sysid = n->ops.upgraded_sysid };
	case PGU_STEP_UNDO:
		if (n->pg.linked && !n->ops.new_dir_id)
			return FAILED("the new data directory is missing");
		n->pg.linked = false;
		return DONE;
	case PGU_STEP_ANALYZE: return pg_accepts_writes(s, node) ? DONE : AGAIN("no connection");
	case PGU_STEP_UNLINK: return DONE;
	case PGU_STEP_ACTIVATE: return activate(s, node, &job->request);
	case PGU_STEP_FOLLOW: return follow(s, node, &job->request);
	case PGU_STEP_CLEAN:
	case PGU_STEP_DISCARD: return discard(n);
	case PGU_STEP_STOP_LEADER:
	case PGU_STEP_KEYS:
	case PGU_STEP_STOP:
	case PGU_STEP_COUNT: break;
	}
	return FAILED("this step is not a job");
}
