/* The rules for taking over and losing the leader key, and for writing /initialize and /config. */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/lease/lease.h"

/* An HA cycle stops trying to take over the leader key once it has awaited this many requests. */
#define ADOPT_STAGES_MAX 6

/* Ends the HA cycle after a failed DCS request (J4). */
static bool dcs_error(struct step *s)
{
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_J4, "DCS is not accessible");
}

/* Waits for the first response from the DCS. Meanwhile the supervisor still fences a running
 * primary at the end of its lease (X0). */
bool rule_dcs_not_read(struct step *s)
{
	if (s->v->c_fresh || s->v->store == STORE_FAILING || failsafe_continues_without_snapshot(s))
		return false;
	if (s->v->request.shutdown && !s->pg_there)
		return false; /* A shutdown needs no DCS if PostgreSQL is stopped. */
	return plan_done(s, RULE_X0, "waiting for the first response from the DCS");
}

/* Whether the agent found its PostgreSQL already leading when it started, for instance under
 * Patroni. A leader key with this member's name then belongs to this node, although the agent did
 * not take it. Otherwise such a key may belong to another node with the same name. */
static bool led_before_the_agent(const struct step *s)
{
	bool leads = s->primary || (s->standby && s->paused && s->pg_there);
	return leads && s->v->first_lease && s->m->leader.held_ms == 0;
}

static bool rule_duplicate_name(struct step *s)
{
	if (!s->primary || s->paused || s->v->task != TASK_NONE)
		return plan_done(s, RULE_X83,
			"waiting for the leader key to expire: another process with the name %s took it and may still write",
			s->v->name);
	plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X83,
		"demoting self because another process with the name %s has the leader key",
		s->v->name);
}

/* Finishes the release that the stop of the previous agent could not deliver. Where taking a key
 * over gives it a new holder, this is not reached. With etcd v2 it does not, so a copy of this disk
 * could take over the same key, and no primary may run under it (X292, S1). */
static bool releases_ended_key(struct step *s)
{
	if (!s->v->key_ended || s->v->lock != LOCK_HELD || s->primary)
		return false;
	plan_release(s);
	return plan_done(s, RULE_X292, "releasing the leader key from before this agent's start");
}

/* If the leader key names this member, moves the key from the previous worker's lease to this
 * worker's. A key that another member's session holds is left alone. This rule runs early, because
 * later rules demote the primary if this worker does not hold the key (X2). */
bool rule_adopt_key(struct step *s)
{
	if (releases_ended_key(s))
		return true;
	if (s->v->lock != LOCK_NONE || s->v->store == STORE_FAILING ||
		!str_eq(s->c->leader, s->v->name) || !s->c->leader_present)
		return false;
	if (s->v->lock_busy) {
		/* The DCS watch already shows this member as the leader, but this worker's request
		 * to acquire the leader key has no response yet. */
		plan_hold_key(s, true);
		plan_wake(s, s->v->now_ms + 200);
		return plan_done(
			s, RULE_X2, "waiting for the DCS to confirm who holds the leader key");
	}
	if (fence_overdue(s))
		return plan_done(s, RULE_X4,
			"waiting for the killed PostgreSQL processes to exit; letting the leader key expire");
	const char *owner = cluster_held_by_other(s->c, s->v->name);
	if (owner != NULL) {
		plan_wake(s, s->v->now_ms + 1000);
		return plan_done(s, RULE_X2,
			"waiting for %s, whose session holds the leader key with this member's name",
			owner);
	}
	if (s->v->namesake && !led_before_the_agent(s))
		return rule_duplicate_name(s);
	if (s->m->leader.held_ms != 0 &&
		s->v->now_ms - s->m->leader.held_ms < settings_dcs_lease_ms(s->set)) {
		/* This worker has just released the leader key, but an outdated DCS snapshot still
		 * shows it. Adopting the key would undo the release. */
		if (s->m->cycle.stage_count == 0)
			return plan_reread(s, STAGE_CONFIRM_LOST, RULE_X2);
		plan_wake(s, s->v->now_ms + 1000);
		return plan_done(s, RULE_X2, "waiting for the released leader key to disappear");
	}
	if (s->m->cycle.stage_count >= ADOPT_STAGES_MAX)
		return plan_done(
			s, RULE_X2, "could not take over the leader key with this member's name");
	struct ha_action *a = plan_add(s, HA_ACQUIRE);
	a->acquire.adopt = true;
	a->acquire.version = s->c->leader_version;
	return plan_await(s, STAGE_ADOPT, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X2);
}

bool stage_adopt(struct step *s)
{
	switch (s->r->outcome) {
	case HA_OUT_OK: return cycle_again(s);
	case HA_OUT_CONFLICT: return plan_reread(s, STAGE_CONFIRM_LOST, RULE_X2);
	case HA_OUT_DENIED:
		return plan_done(
			s, RULE_X2, "could not take over the leader key with this member's name");
	case HA_OUT_NONE:
	case HA_OUT_UNKNOWN: break;
	}
	return dcs_error(s);
}

/* Reads the DCS again if the snapshot names another leader while this worker holds the key (X3).
 * PostgreSQL is demoted only if that read confirms the other leader (F4). */
bool rule_foreign_key(struct step *s)
{
	bool held = s->v->lock == LOCK_HELD || s->v->lock == LOCK_UNCERTAIN;
	if (!held || s->has_lock || s->m->cycle.stage_count > 0)
		return false;
	return plan_reread(s, STAGE_CONFIRM_LOST, RULE_X3);
}

bool stage_confirm_lost(struct step *s)
{
	if (s->r->outcome != HA_OUT_OK)
		return dcs_error(s);
	return cycle_again(s);
}

/* Whether to write a missing key now. Writes are loop_wait/4 apart. After a write, the key looks
 * missing until the DCS watch reports it, so every HA cycle until then would write it again. */
static bool key_write_due(struct step *s, bool missing, int64_t *written_ms)
{
	int64_t again_ms = *written_ms + s->set->loop_wait_ms / 4;
	if (missing && *written_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return false;
	}
	*written_ms = missing ? s->v->now_ms : 0;
	return missing;
}

/* The leader writes /initialize and /config if they are missing (A5 to A7). */
bool rule_keys(struct step *s)
{
	if (!s->has_lock || s->v->lock != LOCK_HELD)
		return false;
	/* A bootstrap writes /initialize itself, after it has created the database roles (L4). */
	bool init_missing = !cluster_init_valid(s->c) && strlen(s->v->system_id) >= 10 &&
			    !s->m->bootstrap.running && !bootstrap_unfinished(s);
	if (key_write_due(s, init_missing, &s->m->lease.init_written_ms))
		plan_add(s, HA_WRITE_INIT)->write_init.create = !s->c->init_present;
	/* Once /initialize is valid, remove the file that marks the bootstrap as unfinished. A
	 * later worker would otherwise treat the data directory as a failed bootstrap. */
	enum pg_mark mark = s->v->files->valid ? s->v->files->mark : PG_MARK_NONE;
	bool outdated = mark == PG_MARK_ROLES ||
			(mark == PG_MARK_BOOTSTRAP && s->primary && !s->m->bootstrap.running);
	if (cluster_init_valid(s->c) && outdated && s->v->task == TASK_NONE)
		plan_add(s, HA_CLEAR_MARK);
	if (key_write_due(s, !s->c->config_present, &s->m->lease.config_written_ms))
		plan_add(s, HA_WRITE_CONFIG);
	return false;
}

/* Whether the leader key was lost during a promotion that may still finish. The caller then stops
 * PostgreSQL, even in maintenance mode: the agent's own promotion must not create a second primary
 * (S1, S22). */
static bool promotion_lost_its_key(struct step *s)
{
	const struct ha_view *v = s->v;
	if (!s->pg_there || !v->promote_sent || s->primary || v->task != TASK_NONE)
		return false;
	/* In maintenance mode the supervisor does not fence, so check the lease's end here. */
	if (s->paused && v->gentle_at_ms != 0) {
		if (v->now_ms >= v->gentle_at_ms)
			return true;
		plan_wake(s, v->gentle_at_ms);
	}
	bool taken = !s->unlocked && !str_eq(s->leader, v->name);
	return v->lock == LOCK_LOST || (v->lock == LOCK_NONE && taken);
}

/* Stops a primary at once when the leader key is lost. It does not ask the DCS first, because
 * another member may hold the key already (X1, I2, S1). */
bool rule_lock_lost(struct step *s)
{
	if (promotion_lost_its_key(s)) {
		plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_X1,
			"stopping PostgreSQL: the lease has ended before the promotion finished");
	}
	if (s->v->lock != LOCK_LOST || !s->primary || s->v->task == TASK_DEMOTE)
		return false;
	if (s->paused) {
		if (!str_eq(s->c->leader, s->v->name))
			return false;
		return plan_done(s, RULE_E5,
			"continue to run as primary after failing to update leader lock in DCS");
	}
	if (s->v->task == TASK_NONE) {
		plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
		s->plan->log_level = HA_LOG_ERROR;
		if (s->starting)
			return plan_done(s, RULE_I2,
				"stopped PostgreSQL while starting up because leader key was lost");
		return plan_done(
			s, RULE_X1, "demoted self because failed to update leader lock in DCS");
	}
	return false; /* The rules for a running task handle the loss (H3, H4). */
}
