/* The user who runs pgregentctl restore and pg-upgrade, with the refusals of worker/requests, and
 * the profile --operations. A request reaches the DCS at once, unless that is down. */
#include <string.h>

#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "tests/sim/sim.h"

#define ACTS_EVERY_MS	   500
#define UPGRADE_TIMEOUT_MS 60000

enum { TO_TIME = 0, TO_LATEST, TO_UNDO, TARGET_KINDS };

static void put_restore(struct sim *s, const struct restore *r)
{
	struct sim_op op = {
		.kind = DCS_SET_RESTORE, .node = -1, .restore = r, .version = r->version
	};
	dcs_apply(s, &op);
}

static void put_upgrade(struct sim *s, const struct pg_upgrade *u)
{
	struct sim_op op = {
		.kind = DCS_SET_PG_UPGRADE, .node = -1, .upgrade = u, .version = u->version
	};
	dcs_apply(s, &op);
}

static bool may_begin(const struct sim *s, const struct cluster *c)
{
	const struct pg_upgrade *u = pgu_peek(c);
	return !sim_config_now(s)->pause && !c->failover_present && cluster_init_valid(c) &&
	       !restore_runs(restore_peek(c)) && (!u || pgu_ended(u));
}

/* ---- restore ---- */

/* The member with the most WAL among those that have set the last primary's timeline aside. */
static int member_for_undo(const struct sim *s, const struct restore *last)
{
	int best = -1;
	for (int i = 0; last && last->data_id && i < (int)s->cfg.member_count; i++) {
		const struct sim_dir *d = &s->nodes[i].ops.aside;
		const struct sim_dir *b = best >= 0 ? &s->nodes[best].ops.aside : NULL;
		if (!s->dcs.member_present[i] || d->id != last->data_id || !d->valid)
			continue;
		int64_t tli = s->branches[d->branch].tli,
			best_tli = b ? s->branches[b->branch].tli : 0;
		if (!b || tli > best_tli || (tli == best_tli && d->lsn > b->lsn))
			best = i;
	}
	return best;
}

static void begin_restore(struct sim *s, const struct cluster *c, const struct sim_fault *f)
{
	static const char *const targets[TARGET_KINDS] = { "0/3000000", "latest", RESTORE_UNDO };
	const struct restore *last = restore_peek(c);
	unsigned to = f->arg % TARGET_KINDS;
	int member = to == TO_UNDO ? member_for_undo(s, last) : f->hit;
	restore_archive(s);
	int16_t branch = restore_newest_archived(s);
	if (!may_begin(s, c) || member < 0 || !s->dcs.member_present[member] || branch < 0)
		return;
	struct restore r = last ? *last : (struct restore){ .id = 0 };
	r.phase = RESTORE_PREPARING;
	r.version = c->restore.version;
	r.id = s->now_ms;
	r.timeline = s->branches[branch].tli;
	r.reason[0] = '\0';
	sim_put(r.system_id, sizeof(r.system_id), c->init);
	sim_put(r.member, sizeof(r.member), sim_name(member));
	sim_put(r.target, sizeof(r.target), targets[to]);
	uint64_t end = s->ops.archived_lsn[branch], start = s->branches[branch].start_lsn;
	uint64_t back = to == TO_TIME ? rng_below(&s->rng, 20000) : 0;
	s->ops.target = (struct sim_dir){ .id = r.id,
		.valid = true,
		.branch = branch,
		.lsn = end - start > back ? end - back : end };
	s->ops.confirm_ms = s->now_ms + f->for_ms;
	put_restore(s, &r);
}

static void confirm_restore(struct sim *s, const struct cluster *c)
{
	struct restore r = c->restore;
	const struct member *lead = cluster_member_peek(c, r.member);
	for (unsigned i = 0; i < c->member_count; i++)
		if (c->members[i].restore_id != r.id)
			return;
	if (!lead || lead->restore_part != RESTORE_PART_READY || sim_config_now(s)->pause ||
		c->failover_present)
		return;
	r.phase = RESTORE_SWITCHING;
	put_restore(s, &r);
}

/* ---- major upgrade ---- */

static void begin_upgrade(struct sim *s, const struct cluster *c, const struct sim_fault *f)
{
	int leader = dcs_leader_node(s);
	struct pg_upgrade u = { .phase = PGU_PREPARING,
		.version = c->pg_upgrade.version,
		.id = s->now_ms,
		.timeout_ms = UPGRADE_TIMEOUT_MS };
	if (!may_begin(s, c) || leader < 0 || !pg_accepts_writes(s, leader) ||
		s->nodes[leader].pg.sysid != boot_sysid(s))
		return;
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		if (!str_eq(m->state, "running"))
			return;
		if (f->arg % 4 != 3 && c->member_count > 2 && !m->tags.nofailover &&
			str_eq(m->replication_state, "streaming") && !str_eq(m->name, c->leader))
			sim_put(u.keep, sizeof(u.keep), m->name);
	}
	u.from = upgrade_major(s, boot_sysid(s));
	u.to = u.from + 1;
	sim_put(u.leader, sizeof(u.leader), c->leader);
	sim_put(u.old_system_id, sizeof(u.old_system_id), c->init);
	s->ops.finish_ms = s->now_ms + f->for_ms;
	put_upgrade(s, &u);
}

static bool has_part(const struct cluster *c, const char *name, enum pgu_part part)
{
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		if ((!name || str_eq(m->name, name)) && m->pg_upgrade_id == c->pg_upgrade.id &&
			m->pg_upgrade_part == part)
			return true;
	}
	return false;
}

/* The user accepts the loss that going back announces, but not that of a lost leader's commits. */
static void go_back(struct sim *s, const struct cluster *c)
{
	struct restore r = c->restore;
	struct pg_upgrade u = c->pg_upgrade;
	if (restore_runs(restore_peek(c))) {
		r.phase = RESTORE_ABORTED;
		put_restore(s, &r);
	} else if (u.phase == PGU_PREPARING ||
		   (u.phase == PGU_UPGRADING &&
			   (str_eq(c->leader, u.leader) || has_part(c, NULL, PGU_PART_REPLAYED)))) {
		u.phase = PGU_ABORTED;
		put_upgrade(s, &u);
	} else if (u.phase == PGU_UPGRADED && has_part(c, u.keep, PGU_PART_KEPT) &&
		   !sim_config_now(s)->pause) {
		u.phase = PGU_REVERTING;
		put_upgrade(s, &u);
	}
}

static void finish_upgrade(struct sim *s, const struct cluster *c)
{
	struct pg_upgrade u = c->pg_upgrade;
	int leader = dcs_leader_node(s);
	if (leader < 0 || !pg_accepts_writes(s, leader) ||
		s->nodes[leader].pg.sysid != ops_sysid(u.new_system_id))
		return;
	u.phase = PGU_FINISHING;
	put_upgrade(s, &u);
}

/* /pg_upgrade describes only the last attempt. A member that has been down since an earlier one
 * refuses to start, and the manual has the user remove its data directory. */
static void remove_forgotten_data(struct sim *s, const struct cluster *c)
{
	const struct pg_upgrade *u = &c->pg_upgrade;
	for (int i = 0; u->phase != PGU_NONE && i < (int)s->cfg.member_count; i++) {
		const struct sim_pg *p = &s->nodes[i].pg;
		bool known = p->sysid == ops_sysid(u->old_system_id) ||
			     p->sysid == ops_sysid(u->new_system_id);
		if (p->dir_empty || !p->sysid ||
			(known && (!p->linked || sim_index(u->leader) == i)))
			continue;
		sim_log(s, i, "operator: removes the data directory of an earlier version");
		pg_kill(s, i, EXIT_CLASS_SIGNAL, "data directory removed");
		boot_wipe(s, i);
	}
}

/* ---- when ---- */

void ops_user_acts(struct sim *s)
{
	struct sim_snapshot *snap = dcs_snapshot(s);
	const struct cluster *c = &snap->c;
	sim_at(s, s->now_ms + ACTS_EVERY_MS, EV_USER, -1, 0, 0, NULL);
	ops_check_often(s);
	if (s->healed)
		remove_forgotten_data(s, c);
	if (!s->dcs.down && restore_peek(c) && c->restore.phase == RESTORE_PREPARING &&
		(s->healed || s->now_ms >= s->ops.confirm_ms))
		confirm_restore(s, c);
	if (!s->dcs.down && c->pg_upgrade.phase == PGU_UPGRADED &&
		(s->healed || s->now_ms >= s->ops.finish_ms))
		finish_upgrade(s, c);
	snapshot_drop(s, snap);
}

void ops_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	if (!begin || s->dcs.down)
		return;
	if (!s->ops.used) {
		s->ops.used = true;
		/* A history that begins with a cluster has not written /initialize. */
		dcs_put_init(s, boot_sysid(s));
		sim_at(s, s->now_ms, EV_USER, -1, 0, 0, NULL);
	}
	struct sim_snapshot *snap = dcs_snapshot(s);
	if (f->kind == FAULT_OP_RESTORE)
		begin_restore(s, &snap->c, f);
	else if (f->kind == FAULT_OP_PG_UPGRADE)
		begin_upgrade(s, &snap->c, f);
	else
		go_back(s, &snap->c);
	snapshot_drop(s, snap);
}

/* ---- the profile ---- */

static void add(struct sim *s, struct sim_fault f)
{
	f.hit = -1;
	if (s->faults.count < SIM_FAULTS && f.at_ms < s->cfg.heal_ms)
		s->faults.list[s->faults.count++] = f;
}

/* An operation takes seconds, so the faults of the plain profile would rarely hit one. */
static void add_faults_during(struct sim *s, struct rng *r, int64_t from_ms)
{
	static const enum sim_fault_kind kinds[] = { FAULT_KILL_WORKER, FAULT_KILL_WORKER,
		FAULT_KILL_SUPERVISOR, FAULT_STOP_WORKER, FAULT_NODE_OFF, FAULT_NODE_OFF,
		FAULT_VM_PAUSE, FAULT_PG_CRASH, FAULT_PG_STUCK_STOP, FAULT_PG_LAG, FAULT_STORE_DOWN,
		FAULT_STORE_CUT, FAULT_STORE_NO_ANSWERS, FAULT_STORE_LOSSY, FAULT_NET_ISOLATE,
		FAULT_WATCH_STALL, FAULT_PRE_PROMOTE_FAILS, FAULT_CLONE_FAILS, FAULT_OP_PAUSE,
		FAULT_OP_SWITCHOVER_ANY, FAULT_OP_RESTART, FAULT_OP_SHUTDOWN, FAULT_OP_BACK,
		FAULT_OP_BACK };
	for (unsigned n = (unsigned)rng_below(r, 4); n; n--) {
		struct sim_fault f = { .kind = kinds[rng_below(r, ARRAY_LEN(kinds))] };
		f.at_ms = from_ms + sim_range(r, 0, 20000);
		f.node = sim_chance(r, 600) ? -1 : (int8_t)rng_below(r, s->cfg.member_count);
		f.arg = (uint32_t)rng_next(r);
		f.for_ms =
			fault_is_instant(f.kind) ? 0 : sim_range(r, 500, 2 * s->settings[1].ttl_ms);
		add(s, f);
	}
}

void ops_profile(struct sim *s, uint64_t seed)
{
	struct rng r;
	rng_seed(&r, seed ^ 0x3c6ef372fe94f82bu);
	s->cfg.heal_ms = 270000;
	s->cfg.duration_ms = 520000;
	for (unsigned i = 0; i < s->faults.count; i++)
		if (s->faults.list[i].at_ms >= s->cfg.heal_ms)
			s->faults.list[i].at_ms = -1;
	for (int64_t at_ms = sim_range(&r, 25000, 60000); at_ms < s->cfg.heal_ms;
		at_ms += sim_range(&r, 20000, 90000)) {
		bool restores = sim_chance(&r, 600);
		struct sim_fault f = { .kind = restores ? FAULT_OP_RESTORE : FAULT_OP_PG_UPGRADE,
			.at_ms = at_ms,
			.node = -1 };
		f.for_ms = sim_range(&r, 0, restores ? 10000 : 60000);
		f.arg = (uint32_t)rng_next(&r);
		add(s, f);
		add_faults_during(s, &r, at_ms);
		if (restores || !sim_chance(&r, 500))
			continue;
		int64_t back_ms = at_ms + sim_range(&r, 10000, 40000);
		add(s, (struct sim_fault){ .kind = FAULT_OP_BACK, .at_ms = back_ms, .node = -1 });
		add_faults_during(s, &r, back_ms - 5000);
	}
}
