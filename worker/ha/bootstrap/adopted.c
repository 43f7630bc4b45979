/* After pgregent init --adopt, starts the stopped server directly as the primary. The usual start
 * as a standby would empty its unlogged tables (X195). */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/sync/sync.h"

/* Whether this member is the only one with data, so that it needs no leader race and no new
 * timeline. Its data directory must be that of a cleanly stopped primary that no agent has ever
 * managed, and the DCS must show no trace of another leader. */
static bool is_only_copy(const struct step *s)
{
	const struct cluster *c = s->c;
	const struct pg_files *f = s->v->files;
	if (!s->v->never_managed || !f->valid || !f->control.valid ||
		f->control.state != PG_DB_SHUTDOWNED || f->mark != PG_MARK_NONE ||
		f->standby_signal || f->recovery_signal || f->recovery_conf || f->backup_label ||
		c->history_count > 0 || c->last_lsn > f->control.checkpoint_lsn ||
		cluster_known_timeline(c) > f->control.checkpoint_tli ||
		(c->sync_leader[0] != '\0' && !str_eq(c->sync_leader, s->v->name)))
		return false;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (!str_eq(c->members[i].name, s->v->name) &&
			!str_eq(c->members[i].role, pg_role_word(PG_ROLE_UNINITIALIZED)))
			return false;
	}
	return true;
}

/* Takes the leader key first, and then starts the adopted primary under its lease (X195). */
bool rule_adopted(struct step *s)
{
	if (!is_only_copy(s) || s->standby || s->paused || is_nofailover(s) ||
		s->set->watchdog_mode == WATCHDOG_REQUIRED || !(s->unlocked || s->has_lock))
		return false;
	if (start_failed_lately(s))
		return true;
	if (s->unlocked) {
		plan_add(s, HA_ACQUIRE);
		return plan_await(s, STAGE_ADOPTED, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X195);
	}
	if (!lease_is_usable(s))
		return plan_done(s, RULE_X195, "waiting for the leader lease to be confirmed");
	sync_start_strict(s);
	struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
	a->task.start.role = PG_ROLE_PRIMARY;
	a->task.timeout_ms = s->set->primary_start_timeout_ms;
	leader_key_won(s, true);
	start_is_awaited(s, true);
	return plan_done(s, RULE_X195, "starting the adopted server as the primary");
}

bool stage_adopted(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK)
		return cycle_again(s);
	return plan_done(s, RULE_X195,
		"could not acquire the leader key for the adopted server, trying again");
}
