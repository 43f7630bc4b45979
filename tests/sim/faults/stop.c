/* pgregentctl stop and start: the user's changes of the dynamic configuration, and their checks. */
#include "tests/sim/sim.h"

#define STOP_SEEDS_FROM 3000000000ull
#define STOP_SEEDS_TO	3099999999ull

/* arg: 0 starts the cluster, 1 stops it without a leader, and 2 + N stops it while N leads. */
static void edit_cluster(struct settings *set, uint32_t arg)
{
	set->stopped_cluster = arg != 0;
	sim_put(set->stopped_leader, sizeof(set->stopped_leader),
		arg > 1 ? sim_name((int)arg - 2) : "");
}

static void edit_nothing(struct settings *set, uint32_t arg)
{
	(void)set;
	(void)arg;
}

static void note_cluster_at_start(struct sim *s)
{
	int former = sim_index(sim_config_now(s)->stopped_leader);
	s->stop.was_down = dcs_leader_node(s) < 0;
	s->stop.was_complete = former >= 0 && s->nodes[former].pg.control == PG_DB_SHUTDOWNED;
	for (unsigned i = 0; i < s->cfg.member_count; i++) {
		s->stop.was_down &= s->nodes[i].pg.phase == PGP_NONE;
		s->stop.was_complete &=
			former >= 0 && s->nodes[i].pg.lsn >= s->nodes[former].pg.lsn;
	}
}

void stop_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	/* The start must find room for its version, whatever else changes the configuration. */
	if (begin && s->settings_count > SIM_SETTINGS / 3)
		return;
	if (f->kind == FAULT_OP_STOP) {
		if (!begin)
			note_cluster_at_start(s);
		faults_change_config(
			s, edit_cluster, begin ? (uint32_t)(2 + dcs_leader_node(s)) : 0);
		return;
	}
	if (!begin)
		s->stop.was_down = s->nodes[f->hit].pg.phase == PGP_NONE;
	faults_change_config(s, edit_nothing, 0);
	s->stop.members[s->settings_count] &= ~(1u << f->hit);
	s->stop.members[s->settings_count] |= (uint32_t)begin << f->hit;
}

bool stop_names(const struct sim *s, int node)
{
	return (s->stop.members[s->nodes[node].w.settings_version] & (1u << node)) != 0;
}

/* A member that knows of the stop starts no PostgreSQL, unless it is stopped by name and leads. */
void stop_check_plan(struct sim *s, int node, const struct ha_plan *plan)
{
	const struct sim_node *n = &s->nodes[node];
	bool holds = keeper_lock(&n->w.keeper, node_clock(s, node)) != LOCK_NONE;
	/* pgregentctl refuses a stop during these operations. If both meet, they go first. */
	if (worker_cluster(n)->restore.id != 0 || worker_cluster(n)->pg_upgrade.id != 0)
		return;
	if (n->pg.phase != PGP_NONE ||
		!(worker_settings(s, node)->stopped_cluster || (stop_names(s, node) && !holds)))
		return;
	for (unsigned i = 0; i < plan->count; i++) {
		const struct ha_action *a = &plan->actions[i];
		if (a->kind == HA_TASK_START && a->task.kind != TASK_DEMOTE)
			violation(s, "RULE", "%s is stopped, and begins: %s", sim_name(node),
				ha_task_word(a->task.kind));
	}
}

/* Each stop is close to another fault, so that both meet. */
void stop_profile(struct sim *s, uint64_t seed)
{
	struct rng r;
	if (seed < STOP_SEEDS_FROM || seed > STOP_SEEDS_TO)
		return;
	rng_seed(&r, seed ^ 0x73746f70);
	for (int kind = FAULT_OP_STOP; kind <= FAULT_OP_STOP_MEMBER && s->faults.count < SIM_FAULTS;
		kind++) {
		int64_t near_ms = s->faults.count > 0
					  ? s->faults.list[rng_below(&r, s->faults.count)].at_ms
					  : 60000;
		int64_t at_ms = near_ms + sim_range(&r, -10000, 4000);
		int64_t for_ms = sim_range(&r, 200, sim_chance(&r, 300) ? 3000 : 90000);
		s->faults.list[s->faults.count++] =
			(struct sim_fault){ .kind = (enum sim_fault_kind)kind,
				.at_ms = at_ms,
				.for_ms = for_ms,
				.node = (int8_t)rng_below(&r, s->cfg.member_count),
				.hit = -1 };
	}
}
