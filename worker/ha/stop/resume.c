/* After pgregentctl start, starts the former leader directly as the primary. The usual start as a
 * standby would empty its unlogged tables, and begin a new timeline (X203). Pure. */
#include "worker/ha/failsafe/failsafe.h"
#include "worker/ha/stop/stop.h"

static bool stopped_cleanly_as_primary(const struct pg_files *f)
{
	return f->valid && f->control.valid && f->control.state == PG_DB_SHUTDOWNED &&
	       f->mark == PG_MARK_NONE && !f->standby_signal && !f->recovery_signal &&
	       !f->recovery_conf && !f->backup_label;
}

/* Whether the DCS proves that no other member has led since this member's shutdown checkpoint.
 * pgregent writes the new timeline ID to /status before every promotion (X80). Patroni does not, so
 * there is no proof if any member runs Patroni. */
static bool nobody_has_led_since(const struct step *s)
{
	const struct cluster *c = s->c;
	const struct pg_control *control = &s->v->files->control;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (c->members[i].is_patroni)
			return false;
	}
	/* last_lsn_timeline is 0 until the cluster's first promotion writes it to /status. */
	return c->last_lsn == control->checkpoint_lsn &&
	       (c->last_lsn_timeline == 0 || c->last_lsn_timeline == control->checkpoint_tli) &&
	       cluster_known_timeline(c) <= control->checkpoint_tli &&
	       (c->sync_leader[0] == '\0' || str_eq(c->sync_leader, s->v->name));
}

/* Whether this member led before pgregentctl stop, and may start directly as the primary. Otherwise
 * it takes the usual way through the leader race. */
static bool may_resume(const struct step *s)
{
	if (!str_eq(s->m->stop.leader, s->v->name) || s->m->stop.resume_tried || s->stopped ||
		s->pg_there || s->v->task != TASK_NONE || !(s->unlocked || s->has_lock))
		return false;
	if (s->standby || site_superseded(s) || s->paused || is_nofailover(s) ||
		s->c->failover_present || s->set->watchdog_mode == WATCHDOG_REQUIRED ||
		failsafe_excludes(s, s->v->name))
		return false;
	return stopped_cleanly_as_primary(s->v->files) && nobody_has_led_since(s);
}

/* Takes the leader key, then rereads the DCS in case another member led since the last read. */
bool rule_resume_leader(struct step *s)
{
	if (!may_resume(s))
		return false;
	if (site_awaited(s))
		return true;
	if (s->has_lock)
		return plan_reread(s, STAGE_RESUME_READ, RULE_X203);
	plan_add(s, HA_ACQUIRE);
	return plan_await(s, STAGE_RESUME_ACQUIRE, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X203);
}

bool stage_resume_acquire(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK)
		return cycle_again(s);
	return plan_done(s, RULE_X203, "could not acquire the leader key, trying again");
}

bool stage_resume_read(struct step *s)
{
	if (!may_resume(s) || !s->has_lock)
		return cycle_again(s);
	if (s->r->outcome != HA_OUT_OK || s->v->lock != LOCK_HELD)
		return plan_done(s, RULE_X203, "waiting for the leader lease to be confirmed");
	/* Block commits until a later HA cycle sets the real synchronous_standby_names, by starting
	 * with a name that matches no standby. /sync may still list standbys from before the stop.
	 * A failover to one of them could lose a commit that had not waited for it (S4). */
	if (s->sync != SYNC_OFF)
		plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){ .managed = true,
			.quorum = s->sync == SYNC_QUORUM,
			.n = 1,
			.placeholder = true };
	struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
	a->task.start.role = PG_ROLE_PRIMARY;
	a->task.timeout_ms = s->set->primary_start_timeout_ms;
	s->m->stop.resume_tried = true;
	leader_key_won(s, true);
	race_is_over(s);
	start_is_awaited(s, true);
	demotion_forget(s);
	rewind_forget(s);
	return plan_done(s, RULE_X203, "starting as the primary again after pgregentctl start");
}
