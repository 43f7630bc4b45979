/* Handles the first start after a manual pg_upgrade. Patroni's documented procedure deletes only
 * /initialize, so /history and /sync still describe the old data and must be cleared (X94). */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/failsafe/failsafe.h"

#define CHECK_AGAIN_MS 1000

/* Whether /initialize is missing and the data directory is as pg_upgrade leaves it: a primary on
 * timeline 1, past every LSN in the DCS. The caller then clears /history, which keeps stale members
 * from leading. That would be unsafe if /initialize had been deleted without an upgrade. */
static bool upgraded(const struct step *s)
{
	const struct cluster *c = s->c;
	const struct pg_files *f = s->v->files;
	const struct pg_control *k = &f->control;
	if (c->init_present || c->history_count == 0 || !f->valid || !k->valid ||
		f->mark != PG_MARK_NONE || f->standby_signal || f->recovery_signal ||
		f->recovery_conf || f->backup_label)
		return false;
	bool primary = s->pg_there ? s->primary : k->state == PG_DB_SHUTDOWNED;
	return primary && k->checkpoint_tli == 1 && k->checkpoint_lsn > c->last_lsn &&
	       k->checkpoint_lsn > c->history[c->history_count - 1].lsn;
}

static const char *running_member(const struct step *s)
{
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (!str_eq(m->name, s->v->name) && str_eq(m->state, "running") && m->timeline > 1)
			return m->name;
	}
	return NULL;
}

static bool take_key(struct step *s)
{
	/* Wait while another member runs on the data from before pg_upgrade. That member could
	 * become leader and write the old system identifier to /initialize. */
	const char *other = running_member(s);
	if (other != NULL)
		return plan_stuck(s, RULE_X94,
			"not initializing the cluster with this data directory while %s runs on the old one: stop that member if this is a major upgrade",
			other);
	plan_add(s, HA_ACQUIRE);
	return plan_await(s, STAGE_MANUAL_UPGRADE, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X94);
}

/* Takes the leader key, deletes /sync, and then clears /history, one step per HA cycle. The leader
 * writes /initialize only afterwards (A6). upgraded() needs the old /history and a missing
 * /initialize, so this order lets a restarted worker finish the remaining steps (X94). */
bool rule_manual_upgrade(struct step *s)
{
	if (s->paused || s->standby || s->v->task != TASK_NONE || s->v->proc == PG_PROC_FENCING ||
		!upgraded(s))
		return false;
	if (s->unlocked)
		return take_key(s);
	if (!s->has_lock)
		return false;
	/* Skip the leader race if this member may lead, since no peer has the upgraded data. */
	leader_key_won(s, !is_nofailover(s) && !failsafe_excludes(s, s->v->name));
	bool sync = s->c->sync_leader[0] != '\0';
	if (sync)
		plan_add(s, HA_DELETE_SYNC)->cas.version = s->c->sync_version;
	else
		plan_add(s, HA_WRITE_HISTORY);
	plan_wake(s, s->v->now_ms + CHECK_AGAIN_MS);
	return plan_done(s, RULE_X94,
		"clearing %s of the old database system: /initialize is missing and the data directory was upgraded",
		sync ? "/sync" : "/history");
}

bool stage_manual_upgrade(struct step *s)
{
	if (s->r->outcome == HA_OUT_OK)
		return cycle_again(s);
	return plan_done(s, RULE_X94,
		"could not acquire the leader key to clear the keys of the old database system, trying again");
}
