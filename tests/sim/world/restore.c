/* The model of the archive, and of the steps of a restore in pgregent-backup. A step that is killed
 * has changed nothing, except where the real one cannot be repeated. */
#include "tests/sim/sim.h"

#define DONE	    ((struct sim_op_result){ .outcome = STEP_OK })
#define FAILED(why) ((struct sim_op_result){ .outcome = STEP_FAILED, .error = (why) })

static void archive(struct sim *s, const struct sim_pg *p)
{
	uint64_t *archived = &s->ops.archived_lsn[p->branch];
	if (p->sysid == boot_sysid(s) && p->lsn > *archived)
		*archived = p->lsn;
}

void restore_archive(struct sim *s)
{
	for (int i = 0; i < (int)s->cfg.member_count; i++)
		if (pg_accepts_writes(s, i) && !s->nodes[i].pg.archive_ms)
			archive(s, &s->nodes[i].pg);
}

/* Each database system has an archive of its own. */
int16_t restore_newest_archived(const struct sim *s)
{
	int16_t newest = -1;
	for (int16_t b = 0; b < (int16_t)s->branch_count; b++) {
		int16_t root = b;
		while (s->branches[root].parent >= 0)
			root = s->branches[root].parent;
		int sysid = root ? s->branches[root].sysid : 1;
		if (s->ops.archived_lsn[b] && sysid == boot_sysid(s) &&
			(newest < 0 || s->branches[b].tli > s->branches[newest].tli))
			newest = b;
	}
	return newest;
}

static struct sim_op_result prepare(struct sim *s, int node, const struct sim_op_request *r)
{
	struct sim_op_node *o = &s->nodes[node].ops;
	if (o->copy.id == r->id)
		return DONE;
	o->copy.id = o->promoted_to = 0;
	o->promoting = false;
	if (r->undo && (o->aside.id != r->data_id || !o->aside.valid))
		return FAILED("this member does not have the data from before the restore");
	if (!r->undo && (s->nodes[node].clone_fails || s->ops.target.id != r->id))
		return FAILED("could not restore the backup");
	o->copy = r->undo ? o->aside : s->ops.target;
	o->copy.id = r->id;
	return DONE;
}

void restore_job_begins(struct sim *s, int node, struct sim_op_job *job)
{
	struct sim_op_node *o = &s->nodes[node].ops;
	if (job->step != RESTORE_STEP_PROMOTE || job->request.undo || o->promoted_to)
		return;
	if (o->promoting)
		job->result = FAILED("the end of the recovery was interrupted");
	o->promoting = true;
}

static bool extend_to_latest(struct sim *s, int node)
{
	struct sim_dir *copy = &s->nodes[node].ops.copy;
	const struct sim_pg *p = &s->nodes[node].pg;
	int16_t common;
	if (restore_newest_archived(s) != copy->branch ||
		(!p->dir_empty && pg_tli(s->branches, p) > s->branches[copy->branch].tli))
		return false;
	copy->lsn = s->ops.archived_lsn[copy->branch];
	uint64_t own = branch_common(s, p->branch, p->lsn, copy->branch, UINT64_MAX, &common);
	if (!p->dir_empty && common == copy->branch && own > copy->lsn)
		copy->lsn = own;
	return true;
}

static struct sim_op_result promote(struct sim *s, int node, const struct sim_op_request *r)
{
	struct sim_op_node *o = &s->nodes[node].ops;
	int16_t newest = restore_newest_archived(s);
	if (o->copy.id != r->id)
		return FAILED("the restored copy is gone");
	if (!o->promoted_to && s->nodes[node].pre_promote_fails)
		return FAILED("could not end the recovery");
	if (!o->promoted_to && r->latest && !extend_to_latest(s, node))
		return FAILED("the timeline has changed since the restore began");
	int64_t archived = newest >= 0 ? s->branches[newest].tli : 0;
	if (!o->promoted_to)
		o->promoted_to = (archived > r->taken_timeline ? archived : r->taken_timeline) + 1;
	return (struct sim_op_result){ .outcome = STEP_OK, .timeline = o->promoted_to };
}

static struct sim_op_result set_aside(struct sim *s, int node, const struct sim_op_request *r)
{
	struct sim_node *n = &s->nodes[node];
	if (n->pg.dir_empty)
		return DONE;
	if (n->ops.aside.id == r->data_id)
		return FAILED("the directory for the old data exists already");
	n->ops.aside = (struct sim_dir){ .id = r->data_id,
		.valid = !n->pg.damaged && !n->pg.wounded && n->pg.sysid == boot_sysid(s),
		.crashed = n->pg.control == PG_DB_IN_PRODUCTION,
		.branch = n->pg.branch,
		.lsn = n->pg.lsn };
	enum pg_mark mark = n->pg.mark; /* it is stored beside the data directory */
	boot_wipe(s, node);
	n->pg.mark = mark;
	return DONE;
}

static void put_in_place(struct sim *s, int node, int64_t data_id, bool standby)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_pg *p = &n->pg;
	p->dir_empty = p->damaged = false;
	p->sysid = boot_sysid(s);
	p->restore_mark = data_id;
	p->branch = s->ops.restored.branch;
	p->lsn = p->replay_lsn = s->ops.restored.lsn;
	p->needs_lsn = 0;
	p->heard_tli = 0;
	p->checkpoint_lsn = standby ? n->ops.copy.lsn : p->lsn - 120;
	p->checkpoint_tli = s->branches[standby ? n->ops.copy.branch : p->branch].tli;
	p->control = standby ? PG_DB_SHUTDOWNED_IN_RECOVERY : PG_DB_SHUTDOWNED;
	p->standby_signal = standby;
	n->ops.copy.id = 0;
}

static struct sim_op_result activate(struct sim *s, int node, const struct sim_op_request *r)
{
	struct sim_node *n = &s->nodes[node];
	const struct sim_dir *copy = &n->ops.copy;
	if (copy->id != r->data_id || n->ops.promoted_to != r->data_timeline || !n->pg.dir_empty)
		return FAILED("the restored copy is gone, or the data directory is not empty");
	INVARIANT(s->branch_count < SIM_BRANCHES);
	int16_t b = (int16_t)s->branch_count++;
	s->branches[b] = (struct sim_branch){ .parent = copy->branch,
		.node = (int8_t)node,
		.tli = r->data_timeline,
		.start_lsn = copy->lsn,
		.born_ms = s->now_ms };
	s->ops.restored = (struct sim_dir){ .id = r->data_id, .branch = b, .lsn = copy->lsn + 256 };
	put_in_place(s, node, r->data_id, false);
	if (r->data_id == s->dcs.now.c.restore.data_id)
		ops_data_in_place(s, node);
	return DONE;
}

/* The standby gets the WAL up to the new timeline from the archive. */
static struct sim_op_result follow(struct sim *s, int node, const struct sim_op_request *r)
{
	const struct sim_node *n = &s->nodes[node];
	const struct sim_dir *copy = &n->ops.copy, *restored = &s->ops.restored;
	if (copy->id != r->data_id || !n->pg.dir_empty)
		return FAILED("the restored copy is gone, or the data directory is not empty");
	if (restored->id != r->data_id || !s->ops.archived_lsn[restored->branch])
		return (struct sim_op_result){ STEP_TRY_AGAIN, .error = "not archived yet" };
	if (copy->crashed ||
		!branch_contains(s, restored->branch, restored->lsn, copy->branch, copy->lsn))
		return FAILED("the copy is not part of the history of the new timeline");
	put_in_place(s, node, r->data_id, true);
	return DONE;
}

struct sim_op_result restore_job_ends(struct sim *s, int node, const struct sim_op_job *job)
{
	switch ((enum restore_step)job->step) {
	case RESTORE_STEP_PREPARE: return prepare(s, node, &job->request);
	case RESTORE_STEP_PROMOTE: return promote(s, node, &job->request);
	case RESTORE_STEP_SET_ASIDE: return set_aside(s, node, &job->request);
	case RESTORE_STEP_ACTIVATE: return activate(s, node, &job->request);
	case RESTORE_STEP_FOLLOW: return follow(s, node, &job->request);
	case RESTORE_STEP_DISCARD_BESIDE:
	case RESTORE_STEP_DISCARD: s->nodes[node].ops.copy.id = 0; return DONE;
	case RESTORE_STEP_STOP:
	case RESTORE_STEP_KEYS:
	case RESTORE_STEP_COUNT: break;
	}
	return FAILED("this step is not a job");
}
