/* A standby cluster: its leader follows a remote member and never promotes. Pure. */
#include "worker/ha/step.h"

/* F2: the leader follows the remote member; without a leader everybody does, so that the race is
 * among equals. */
bool standby_target(const struct step *s)
{
	if (!s->standby)
		return false;
	return s->has_lock || (s->unlocked && !s->paused);
}

/* F4: this was a primary until the section was added. The key stays where it is: the node leads on
 * as standby leader. */
bool standby_demote(struct step *s, const char *reason)
{
	struct ha_action *a = plan_demote(s, DEMOTE_CLUSTER);
	a->task.force = s->v->task != TASK_NONE;
	a->task.demote.release_regardless = s->has_lock;
	if (s->has_lock)
		failover_names(s, a);
	return plan_done(s, RULE_F4, "%s", reason);
}

/* Neither a lease nor failsafe mode lets a primary write beside the remote primary (S16). The
 * leader key cannot be released now, so it expires (F4). */
bool standby_demote_cut_off(struct step *s)
{
	s->m->failsafe.again_ms = 0;
	s->m->failsafe.active_until_ms = 0;
	plan_demote(s, DEMOTE_OFFLINE);
	return plan_done(s, RULE_F4, "cannot be a real primary in a standby cluster");
}

/* While /sync of this cluster's last primary exists, only its members are elected after a promotion
 * of the cluster. So /failsafe must not lose one of them whose member key has expired (X93, D9). */
bool standby_keeps_failsafe(const struct step *s)
{
	for (unsigned i = 0; s->standby && i < s->c->failsafe_count; i++) {
		const char *name = s->c->failsafe[i].name;
		if (cluster_sync_matches(s->c, name) && !str_eq(name, s->v->name) &&
			cluster_member_peek(s->c, name) == NULL)
			return true;
	}
	return false;
}

/* /sync names the members that had every commit of this cluster's last primary. Once WAL comes from
 * the remote primary it is wrong, and after a promotion of the cluster it would keep the members
 * with the most WAL out of the leader race (X93). */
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
