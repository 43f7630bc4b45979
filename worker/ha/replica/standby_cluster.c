/* The leader of a standby cluster follows the remote primary, and is never promoted. */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/replica/replica.h"

/* Whether this member follows the remote primary. The standby leader does, and without a leader all
 * members do, so that they reach the same LSN for the leader race (F2). */
bool standby_target(const struct step *s)
{
	if (!s->standby)
		return false;
	return s->has_lock || (s->unlocked && !s->paused);
}

/* Demotes the primary of a cluster that has become a standby cluster (F4). */
bool standby_demote(struct step *s, const char *reason)
{
	struct ha_action *a = plan_demote(s, DEMOTE_CLUSTER);
	a->task.force = s->v->task != TASK_NONE;
	a->task.demote.release_regardless = s->has_lock;
	if (s->has_lock)
		successors_name(s, a);
	return plan_done(s, RULE_F4, "%s", reason);
}

/* Deletes /sync once the standby leader follows the remote primary. A standby cluster does not
 * update that key, but after its promotion only the members named there could win the leader race.
 * Those may no longer be the members with the most WAL (X93). */
void standby_drop_sync(struct step *s)
{
	const struct ha_view *v = s->v;
	if (s->c->sync_leader[0] == '\0' || v->lock != LOCK_HELD || !v->sql->valid ||
		!v->follow_known || !str_eq(v->following, HA_TARGET_REMOTE))
		return;
	bool archive_only = s->set->standby_host[0] == '\0';
	if (!v->sql->receiver_streaming && !archive_only)
		return;
	plan_add(s, HA_DELETE_SYNC)->cas.version = s->c->sync_version;
	plan_note(s, HA_LOG_INFO, "deleting /sync: this is a standby cluster now rule=X93");
}
