/* Carries out pgregentctl reinit --from-remote (X271, X272). One member copies the remote primary
 * and becomes the standby leader. The others keep their data until then, and copy that member. Each
 * step follows from the order, the DCS keys and the data directory, so a new worker goes on. */
#include "worker/ha/replica/replica.h"

#define RETRY_MS   10000
#define DIVERGED_S (24 * 3600)
#define LOOK_MS	   500

enum data { DATA_NONE, DATA_OLD, DATA_NEW, DATA_FOREIGN };

/* A base backup begins with a checkpoint, so a copy that was made after the order is not before it.
 */
static enum data data_of(const struct ha_view *v, const struct ha_memory *m)
{
	const struct rebuild_order *o = &v->set->rebuild;
	const struct pg_files *f = v->files;
	const struct pg_sql *sql = v->sql;
	if (!f->dir_exists || (f->dir_readable && f->dir_empty) || f->mark == PG_MARK_REPLACING ||
		f->mark == PG_MARK_COPYING)
		return DATA_NONE;
	if (rebuild_replaces(o, v->system_id))
		return DATA_OLD;
	if (!str_eq(v->system_id, o->system_id) || !f->control.valid)
		return DATA_FOREIGN;
	/* Diverged data that pg_rewind cannot repair may be at any LSN. The order stays in the
	 * configuration, and must not delete what diverges much later. */
	if (m->timeline.diverged && m->timeline.told && v->wall_us / 1000000 - o->at_s < DIVERGED_S)
		return DATA_OLD;
	bool caught_up = sql->valid && sql->receiver_streaming &&
			 !rebuild_is_before(o, sql->timeline, sql->replay_lsn);
	return !caught_up && rebuild_is_before(
				     o, pg_control_timeline(&f->control), f->control.checkpoint_lsn)
		       ? DATA_OLD
		       : DATA_NEW;
}

bool ha_rebuild_is_done(const struct ha_view *v, const struct ha_memory *m)
{
	return v->set != NULL && v->files->valid && v->task == TASK_NONE &&
	       v->set->rebuild.system_id[0] != '\0' && data_of(v, m) == DATA_NEW;
}

/* Whether /initialize or /status still describes the old data. */
static bool keys_are_old(const struct step *s, const struct rebuild_order *o)
{
	return rebuild_replaces(o, s->c->init) ||
	       (s->c->last_lsn_timeline != 0 &&
		       rebuild_is_before(o, s->c->last_lsn_timeline, s->c->last_lsn));
}

/* There is no leader race, because the LSNs of the old data may be higher. /status is written
 * before /initialize: after a change of the database system, nothing else shows that it is
 * outdated. */
static bool lead_with_new_data(struct step *s)
{
	bool other_system = rebuild_replaces(&s->set->rebuild, s->c->init);
	if (!s->pg_there || (!other_system && !s->unlocked && !s->has_lock))
		return false;
	if (!s->v->sql->valid || !s->v->sql->receiver_streaming || s->starting) {
		plan_wake(s, s->v->now_ms + LOOK_MS);
		return other_system &&
		       plan_done(s, RULE_X272,
			       "waiting until the new copy streams from the remote primary");
	}
	if (s->unlocked) {
		plan_add(s, HA_ACQUIRE);
		return plan_await(
			s, STAGE_REBUILD_ACQUIRE, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X272);
	}
	plan_wake(s, s->v->now_ms + LOOK_MS);
	if (!s->has_lock || s->v->lock != LOCK_HELD)
		return plan_done(
			s, RULE_X272, "waiting for the leader key, to lead with the new copy");
	leader_key_won(s, true);
	race_is_over(s);
	if (other_system && str_eq(s->c->last_lsn_standby, s->v->name) &&
		s->c->last_lsn_timeline == my_timeline(s) && s->c->last_lsn <= my_position(s)) {
		struct ha_action *a = plan_add(s, HA_WRITE_INIT);
		a->write_init.version = s->c->init_version;
		a->write_init.leader_only = true;
	}
	return plan_done(s, RULE_X272, "rewriting /status and /initialize for the new copy");
}

bool stage_rebuild_acquire(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK)
		return cycle_again(s);
	return plan_done(s, RULE_X272, "could not acquire the leader key, trying again");
}

static bool copy_from(struct step *s, const char *source)
{
	int64_t again_ms = s->m->bootstrap.clone_failed_ms + RETRY_MS;
	if (s->m->bootstrap.clone_failed_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return plan_done(s, RULE_X271,
			"the base backup has failed, trying again in %d seconds",
			(int)((again_ms - s->v->now_ms + 999) / 1000));
	}
	old_data_forget(s);
	struct ha_action *a = plan_task(s, TASK_REINIT);
	a->task.clone.cause = REINIT_REBUILD;
	a->task.clone.from_leader = true;
	a->task.timeout_ms = s->set->retry_timeout_ms;
	bool fits = str_copy(a->task.clone.source, LIMIT_NAME, source);
	INVARIANT(fits);
	return plan_done(s, RULE_X271, "reinit --from-remote: taking a new base backup from %s",
		str_eq(source, HA_TARGET_REMOTE) ? "the remote primary" : source);
}

static bool replace_old_data(struct step *s, const struct rebuild_order *o)
{
	const struct member *leader = s->unlocked ? NULL : cluster_leader_peek(s->c);
	bool first = str_eq(o->first, s->v->name), old_keys = keys_are_old(s, o);
	if (s->v->rebuild_obstacle != NULL && (first || !s->has_lock))
		return plan_stuck(s, RULE_X271, "reinit --from-remote keeps the old data: %s",
			s->v->rebuild_obstacle);
	plan_wake(s, s->v->now_ms + LOOK_MS);
	if (s->has_lock) {
		plan_set_role(s, PG_ROLE_REPLICA);
		plan_release(s);
		return plan_done(s, RULE_X271, "reinit --from-remote: released the leader key");
	}
	if (!old_keys && leader != NULL && !str_eq(leader->name, s->v->name) &&
		member_reports_leading(leader) && str_eq(leader->state, "running"))
		return copy_from(s, leader->name);
	if (first && s->unlocked)
		return copy_from(s, HA_TARGET_REMOTE);
	/* This server's LSN could keep a member with the new data from winning the leader race. */
	if (!old_keys && s->unlocked && s->pg_there)
		plan_stop_at_once(s);
	return plan_done(s, RULE_X271,
		"reinit --from-remote: keeping the old data until a member leads with the new");
}

static bool order_applies(const struct step *s)
{
	return s->standby && s->set->rebuild.system_id[0] != '\0' && !s->paused && !s->primary &&
	       cluster_init_valid(s->c) && !s->v->orphan_job && s->v->proc != PG_PROC_FENCING;
}

/* The start of the old data may never end, as after a rewind whose WAL the remote primary lacks. */
bool rebuild_cancels_start(struct step *s)
{
	enum ha_task task = s->v->task;
	bool start = task == TASK_RESTART_AFTER_FAILURE || task == TASK_FOLLOW_AFTER_DEMOTION ||
		     task == TASK_CHANGE_CONNINFO || task == TASK_RESTART;
	if (!start || !s->starting || s->v->proc != PG_PROC_RUNNING || !order_applies(s) ||
		!s->v->files->valid || data_of(s->v, s->m) != DATA_OLD)
		return false;
	plan_add(s, HA_TASK_CANCEL);
	return plan_done(
		s, RULE_X271, "reinit --from-remote: no longer waiting for the old data to start");
}

bool rule_rebuild(struct step *s)
{
	const struct rebuild_order *o = &s->set->rebuild;
	if (!order_applies(s))
		return false;
	if (!s->v->files->valid)
		return !s->has_lock &&
		       plan_done(s, RULE_X5, "waiting for the state of the data directory");
	switch (data_of(s->v, s->m)) {
	case DATA_OLD: return replace_old_data(s, o);
	case DATA_NEW: return keys_are_old(s, o) && lead_with_new_data(s);
	case DATA_NONE:
		return str_eq(o->first, s->v->name) && s->unlocked && keys_are_old(s, o) &&
		       replace_old_data(s, o);
	case DATA_FOREIGN: break;
	}
	return false;
}
