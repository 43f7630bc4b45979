/* Decides this member's next step in pgregentctl pg-upgrade. After a failure the cluster stays on
 * the old version, unless the phase "upgraded" was already written to /pg_upgrade. Pure. */
#include "worker/ha/cluster_ops/driver.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"

#define MEMBERS_MS 20000 /* time limit for all members to report that they are ready */
#define REPLAY_MS  30000 /* time limit for a replica to replay the WAL it has received */
#define PACK_MS	   60000 /* time limit for a replica to connect to the upgraded leader */

static enum pgu_part part_of(const struct step *s, const char *name)
{
	const struct member *m = cluster_member_peek(s->c, name);
	return m != NULL && m->pg_upgrade_id == s->c->pg_upgrade.id ? m->pg_upgrade_part
								    : PGU_PART_NONE;
}

/* ---- until the cluster switches to the new version (X130) ---- */

/* Whether all members report that they are ready for the upgrade. Aborts the upgrade if a member
 * lacks the new binaries, or has not reported within MEMBERS_MS after the leader's step "prepare".
 * That delay is long enough for a member's worker to restart. */
static bool members_ready(struct step *s)
{
	bool late =
		op_outcome(s, PGU_STEP_PREPARE) == STEP_OK &&
		s->v->now_ms - s->v->pg_upgrade.steps.of[PGU_STEP_PREPARE].ended_ms >= MEMBERS_MS;
	char text[PGU_TEXT_BYTES];
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const char *name = s->c->members[i].name;
		enum pgu_part part = part_of(s, name);
		if (part == PGU_PART_READY)
			continue;
		if (part == PGU_PART_NONE && !late)
			plan_wake(s, s->v->now_ms + OP_LOOK_MS / 4);
		else if (str_format(text, sizeof(text), "%s %s", name,
				 part == PGU_PART_NO_PROGRAMS
					 ? "does not have the programs of the new version"
					 : "has not responded: it may run an older release"))
			op_set_phase(s, PGU_ABORTED, text);
		return false;
	}
	return true;
}

static bool preparing(struct step *s, const struct pg_upgrade *u)
{
	bool mine = str_eq(u->leader, s->v->name);
	if (!s->has_lock || s->v->task != TASK_NONE)
		return false;
	if (op_outcome(s, PGU_STEP_STOP_LEADER) == STEP_OK)
		return op_waits(
			s, RULE_X130, "waiting for the DCS to show the shutdown checkpoint");
	if (!mine || s->paused || s->c->failover_present) {
		op_set_phase(s, PGU_ABORTED,
			!mine	    ? "the leader has changed"
			: s->paused ? "maintenance mode was turned on"
				    : "a switchover or failover was requested");
		return op_resume_primary(s, RULE_X131);
	}
	if (op_outcome(s, PGU_STEP_STOP_LEADER) != STEP_NOT_RUN ||
		(op_outcome(s, PGU_STEP_PREPARE) != STEP_NOT_RUN &&
			op_outcome(s, PGU_STEP_PREPARE) != STEP_OK)) {
		op_set_phase(s, PGU_ABORTED, s->v->pg_upgrade.steps.error);
		return op_resume_primary(s, RULE_X131);
	}
	if (!s->primary || !s->v->sql->valid || s->v->lock != LOCK_HELD || s->v->store != STORE_OK)
		return false;
	op_run_beside(s, PGU_STEP_PREPARE);
	if (!members_ready(s) || op_outcome(s, PGU_STEP_PREPARE) != STEP_OK)
		return false;
	op_keeps_primary_stopped(s);
	return op_run(s, PGU_STEP_STOP_LEADER, RULE_X130, "stopping PostgreSQL for pg_upgrade");
}

static bool aborts(struct step *s, const char *reason)
{
	op_set_phase(s, PGU_ABORTED, reason);
	return op_waits(s, RULE_X130, "going back to the old version");
}

/* The leader runs pg_upgrade, and then writes the phase "upgraded" or "aborted". If the lease
 * expires meanwhile, the supervisor kills pg_upgrade and the servers that it has started. */
static bool upgrading_leader(struct step *s, const struct pg_upgrade *u)
{
	const struct pgu_facts *f = &s->v->pg_upgrade;
	if (s->v->store == STORE_FAILING)
		return op_waits(s, RULE_X130, "waiting for the DCS");
	if (s->pg_there && !f->runs)
		return aborts(s, "PostgreSQL was started again on the leader");
	if (!s->has_lock || s->paused)
		return aborts(s, s->paused ? "maintenance mode was turned on"
					   : "the leader has lost the leader key");
	op_keeps_primary_stopped(s);
	if (f->runs && u->timeout_ms != 0 &&
		s->v->now_ms - s->v->proc_started_at_ms >= u->timeout_ms)
		return aborts(s, "pg_upgrade has not finished within --timeout");
	if (s->v->proc != PG_PROC_NONE || s->v->task != TASK_NONE || s->v->lock != LOCK_HELD)
		return plan_done(s, RULE_X130, "major upgrade: pg_upgrade is running");
	if (s->v->orphan_job)
		return op_waits(s, RULE_X130, "waiting for a step of the previous worker");
	if (op_outcome(s, PGU_STEP_RUN) == STEP_NOT_RUN)
		return op_run(s, PGU_STEP_RUN, RULE_X130, "starting pg_upgrade");
	if (op_outcome(s, PGU_STEP_RUN) != STEP_OK)
		return aborts(s, f->steps.error);
	if (f->new_system_id[0] == '\0')
		return aborts(s, "pg_upgrade did not report the new system identifier");
	if (u->keep[0] != '\0' && part_of(s, u->keep) != PGU_PART_REPLAYED) {
		if (s->v->now_ms - f->steps.of[PGU_STEP_RUN].ended_ms >= REPLAY_MS / 3)
			return aborts(s,
				"the replica that was to stay on the old version has not replayed the shutdown checkpoint");
		plan_wake(s, s->v->now_ms + 4 * OP_LOOK_SOON_MS);
		return op_waits(s, RULE_X130, "waiting for the kept replica to replay all WAL");
	}
	op_set_phase(s, PGU_UPGRADED, "");
	return op_waits(s, RULE_X131, "making the new version the cluster");
}

/* Handles a replica while the leader runs pg_upgrade. If the leader is lost, the replica aborts the
 * upgrade, which allows a failover on the old version. It does so only if it has received the
 * primary's shutdown checkpoint, because the failover could otherwise lose commits. */
static bool upgrading_replica(struct step *s, const struct pg_upgrade *u)
{
	bool complete = s->v->sql->valid && my_position(s) > u->checkpoint;
	if (str_eq(s->leader, u->leader)) {
		if (pgu_part_of(s->v) != PGU_PART_REPLAYED)
			plan_wake(s,
				s->v->now_ms + (op_phase_older(s, OP_LOOK_SOON_FOR_MS) ? OP_LOOK_MS
										       : 200));
		return false;
	}
	if (!s->has_lock && (!s->pg_there || s->v->task != TASK_NONE))
		return false;
	if (complete || s->has_lock)
		return aborts(s, "the leader was lost while it ran pg_upgrade");
	return plan_stuck(s, RULE_X130,
		"major upgrade: not taking the leader key without the shutdown checkpoint of %s; pgregentctl pg-upgrade --back allows it",
		u->leader);
}

/* ---- after the decision for the new or the old version (X131 to X133) ---- */

/* Takes the leader key, and makes /sync, /history, /status and /initialize match this member's
 * data. There is no leader race, because no other member has data of this major version yet. */
static bool rewrite_keys(struct step *s, enum rule rule)
{
	if (op_step_aside(s, rule, false) || op_needs_leader_key(s, rule, true))
		return true;
	if (op_outcome(s, PGU_STEP_KEYS) == STEP_OK)
		return op_waits(s, rule, "waiting for the DCS to show the new /initialize");
	op_lead_other_data(s);
	return op_run(s, PGU_STEP_KEYS, rule, "rewriting /sync, /history, /status and /initialize");
}

static bool reverting(struct step *s, const struct pg_upgrade *u, enum pgu_data data)
{
	bool mine = str_eq(u->keep, s->v->name);
	if (mine && data != PGU_DATA_OLD && s->v->files->valid)
		op_set_phase(s, PGU_UPGRADED, "the kept replica no longer has the old data");
	else if (!mine && cluster_member_peek(s->c, u->keep) == NULL)
		op_set_phase(s, PGU_UPGRADED, "the kept replica left before it took over");
	/* A replica on the new version keeps streaming until the primary has stopped. If pg-upgrade
	 * --back fails, this replica may have to lead, and then needs every commit. */
	if (!mine && !s->has_lock && !s->unlocked && s->pg_there && !s->primary)
		return op_waits(s, RULE_X133, "waiting for the primary to stop");
	if (op_step_aside(s, RULE_X133, !mine))
		return true;
	if (!mine || data != PGU_DATA_OLD)
		return op_waits(s, RULE_X133, "waiting for the kept replica to take over");
	if (op_needs_leader_key(s, RULE_X133, true))
		return true;
	leader_key_won(s, true);
	race_is_over(s);
	op_set_phase(s, PGU_REVERTED, "");
	return op_waits(s, RULE_X133, "making the old version the cluster");
}

static bool still_replays(const struct step *s, const struct pg_upgrade *u)
{
	const struct pg_sql *f = s->v->sql;
	return s->pg_there && f->valid && f->in_recovery && !f->replay_paused &&
	       f->replay_lsn <= u->checkpoint && my_position(s) > u->checkpoint &&
	       !op_phase_older(s, REPLAY_MS);
}

/* Whether to try to build this replica's new data directory from hard links to its old files,
 * instead of a clone. pgregent-pgupgrade makes the final check, from pg_control. */
static bool may_link(const struct step *s, const struct pg_upgrade *u, enum pgu_data data)
{
	return data == PGU_DATA_OLD && u->phase != PGU_FINISHED &&
	       s->v->files->mark == PG_MARK_NONE && !op_gave_up(s, PGU_STEP_FOLLOW, PACK_MS);
}

/* Once the leader runs, as a primary or a standby leader, replaces this member's data with data of
 * the cluster's major version. The new data is hard-linked from the old files if possible, and
 * otherwise cloned. */
static bool catch_up(struct step *s, const struct pg_upgrade *u, enum pgu_data data)
{
	const struct member *leader = s->unlocked ? NULL : cluster_leader_peek(s->c);
	enum rule rule = pgu_is_new(u) ? RULE_X132 : RULE_X133;
	if (pgu_keeps(s->c, s->v->name))
		return plan_done(s, rule,
			"major upgrade: staying stopped on PostgreSQL %d until pgregentctl pg-upgrade --finish or --back",
			(int)u->from);
	if (s->paused)
		return plan_stuck(
			s, rule, "major upgrade: not replacing the data in maintenance mode");
	if (leader == NULL || !member_reports_leading(leader) ||
		!str_eq(leader->state, "running") || s->v->store == STORE_FAILING ||
		(pgu_is_new(u) && !pgu_ended(u) && part_of(s, leader->name) != PGU_PART_NEW))
		return op_waits(s, rule, "waiting for the leader to accept connections");
	if (pgu_is_new(u) && !s->v->pg_upgrade.programs_found)
		return plan_stuck(s, rule,
			"major upgrade: PostgreSQL %d was not found: install it, then run pgregentctl reload",
			(int)u->to);
	op_forget_data(s);
	plan_set_role(s, PG_ROLE_REPLICA);
	if (may_link(s, u, data))
		return op_run(
			s, PGU_STEP_FOLLOW, rule, "linking the data files into the new version");
	if (op_outcome(s, PGU_STEP_DISCARD) == STEP_NOT_RUN)
		return op_run(s, PGU_STEP_DISCARD, rule, "removing the unused data directory");
	int64_t again_ms = s->m->bootstrap.clone_failed_ms + s->set->loop_wait_ms;
	if (s->m->bootstrap.clone_failed_ms != 0 && s->v->now_ms < again_ms)
		return op_waits(s, rule, "waiting to repeat the base backup");
	struct ha_action *a = plan_task(s, TASK_REINIT);
	a->task.clone.cause = REINIT_ORDERED;
	a->task.clone.from_leader = true;
	memcpy(a->task.clone.source, leader->name, LIMIT_NAME);
	return plan_done(s, rule, "major upgrade: taking a new base backup from %s", leader->name);
}

static bool any_member_is_old(const struct step *s)
{
	for (unsigned i = 0; i < s->c->member_count; i++) {
		enum pgu_part part = part_of(s, s->c->members[i].name);
		if (part == PGU_PART_OLD || part == PGU_PART_KEPT)
			return true;
	}
	return false;
}

static bool afterwards(struct step *s, const struct pg_upgrade *u)
{
	bool serves = s->has_lock && s->primary && s->v->sql->valid;
	if (s->v->task != TASK_NONE || s->v->orphan_job)
		return false;
	if (op_resume_primary(s, RULE_X131))
		return true;
	/* Poll for a standby that can be made synchronous, because the start of streaming triggers
	 * no HA cycle. The upgrade has cleared /sync, and with synchronous_mode_strict commits
	 * block until there is a synchronous standby again. */
	if (serves && s->sync != SYNC_OFF && s->c->sync_voter_count == 0 &&
		u->phase == PGU_UPGRADED && !op_phase_older(s, PACK_MS))
		plan_wake(s, s->v->now_ms + 2 * OP_LOOK_SOON_MS);
	if (pgu_is_new(u) && !pgu_ended(u) && s->v->sql->valid)
		op_run_beside(s, PGU_STEP_UNLINK);
	if (serves && pgu_is_new(u) && !u->analyzed)
		op_run_beside(s, PGU_STEP_ANALYZE);
	if (serves && u->phase == PGU_FINISHING && !any_member_is_old(s))
		op_set_phase(s, PGU_FINISHED, u->reason);
	if (pgu_ended(u) && s->v->sql->valid)
		op_run_beside(s, PGU_STEP_CLEAN);
	return false;
}

static bool settled(struct step *s, const struct pg_upgrade *u, enum pgu_data data)
{
	bool is_new = pgu_is_new(u);
	enum rule rule = is_new ? RULE_X131 : RULE_X133;
	bool right = data == (is_new ? PGU_DATA_NEW : PGU_DATA_OLD);
	bool founder = is_new ? data == PGU_DATA_LINKED : right && str_eq(u->keep, s->v->name);
	bool keys_due = str_eq(s->c->init, is_new ? u->old_system_id : u->new_system_id) &&
			cluster_init_valid(s->c);
	bool reinit =
		s->v->task == TASK_REINIT || (s->v->request.reinit && !pgu_keeps(s->c, s->v->name));
	if (!keys_due && (right || data == PGU_DATA_NONE || reinit))
		return right && afterwards(s, u);
	if (keys_due && founder)
		return rewrite_keys(s, rule);
	if (is_new && data == PGU_DATA_OLD && still_replays(s, u))
		return op_waits(s, RULE_X132, "waiting until the shutdown checkpoint is replayed");
	bool release =
		keys_due || data != PGU_DATA_LINKED || op_outcome(s, PGU_STEP_UNDO) == STEP_FAILED;
	if (op_step_aside(s, is_new && !founder ? RULE_X132 : rule, release))
		return true;
	if (keys_due)
		return op_waits(s, rule, "waiting for the new /initialize");
	if (data != PGU_DATA_LINKED)
		return catch_up(s, u, data);
	return is_new ? op_run(s, PGU_STEP_ACTIVATE, rule, "exchanging the data directories")
		      : op_run(s, PGU_STEP_UNDO, RULE_X130, "restoring the old data directory");
}

/* Whether this replica was kept on the old version (--keep), but the DCS has lost the record of the
 * upgrade. It must not start: it could lead without the commits made on the new version. */
static bool kept_but_forgotten(const struct step *s, const struct pg_upgrade *u)
{
	int64_t id = s->v->pg_upgrade.kept_id;
	bool known = u != NULL && u->id == id && (pgu_is_new(u) || u->phase == PGU_REVERTED);
	known |= u != NULL && pgu_data_of(s->v, u) == PGU_DATA_EARLIER;
	return id != 0 && !known && s->v->c_fresh && !s->pg_there && s->v->task == TASK_NONE &&
	       !s->v->request.reinit;
}

bool rule_pg_upgrade(struct step *s)
{
	const struct pg_upgrade *u = pgu_peek(s->c);
	const struct pgu_facts *f = &s->v->pg_upgrade;
	op_enter(s, &pgu_kind, &f->steps);
	if (f->runs && s->v->c_fresh && (u == NULL || u->phase != PGU_UPGRADING)) {
		plan_add(s, HA_STOP_PG)->stop.mode = PG_STOP_KILL;
		plan_wake(s, s->v->now_ms + OP_LOOK_MS);
		return plan_done(s, RULE_X130, "major upgrade: killing pg_upgrade");
	}
	if (f->runs && u == NULL)
		return op_waits(s, RULE_X130, "waiting for the DCS");
	if (f->programs_pending && !s->pg_there && s->v->task == TASK_NONE)
		return op_waits(s, RULE_X130, "looking for the programs of PostgreSQL");
	if (kept_but_forgotten(s, u))
		return plan_stuck(s, RULE_X132,
			"not starting the data from before a major upgrade that the DCS no longer has: run pgregentctl reinit, or remove " PGU_KEPT_FILE
			" to use this data");
	if (u == NULL || pgu_is_overruled(s->v, u))
		return false;
	if ((u->phase == PGU_PREPARING || u->phase == PGU_UPGRADING) &&
		pgu_data_of(s->v, u) == PGU_DATA_EARLIER)
		return op_waits(s, RULE_X132,
			"this data is from before an earlier upgrade, and is replaced after the present one");
	if (u->phase == PGU_PREPARING)
		return preparing(s, u);
	if (u->phase == PGU_UPGRADING)
		return str_eq(u->leader, s->v->name) ? upgrading_leader(s, u)
						     : upgrading_replica(s, u);
	if (s->v->task == TASK_PG_UPGRADE)
		return plan_done(s, RULE_X131, "major upgrade: %s",
			s->pg_there ? "waiting for PostgreSQL to stop" : "a step is in progress");
	if (!s->v->files->valid && !s->pg_there)
		return plan_done(s, RULE_X5, "waiting for the state of the data directory");
	enum pgu_data data = pgu_data_of(s->v, u);
	return u->phase == PGU_REVERTING ? reverting(s, u, data) : settled(s, u, data);
}
