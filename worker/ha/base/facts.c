/* Facts about this member and the cluster that many HA rules use. */
#include "worker/ha/base/app_name.h"
#include "worker/ha/base/base.h"

/* Whether a postmaster exists and is not being fenced. Fencing has its own rule, which delays any
 * start until all processes have exited (X4). */
static bool postmaster_there(const struct ha_view *v)
{
	return v->proc == PG_PROC_STARTING || v->proc == PG_PROC_RUNNING ||
	       v->proc == PG_PROC_STOPPING;
}

/* Whether PostgreSQL is a primary. A server that does not respond counts as a primary if that was
 * its last role, it was told to promote, or pg_control says "in production". */
static bool taken_for_primary(const struct ha_view *v)
{
	if (!postmaster_there(v))
		return false;
	if (v->sql->valid)
		return !v->sql->in_recovery;
	if (v->role == PG_ROLE_PRIMARY || v->role == PG_ROLE_PROMOTED || v->promote_sent)
		return true;
	return v->files->valid && v->files->control.valid &&
	       v->files->control.state == PG_DB_IN_PRODUCTION && !v->files->standby_signal &&
	       !v->files->recovery_signal;
}

/* Whether this member acknowledged another primary's failsafe request less than one ttl ago, and so
 * treats that primary as the leader. The ttl is the one in the request. The primary cannot read the
 * DCS, so it relies on the acknowledgement even if ttl or failsafe_mode has changed there (X23). */
bool failsafe_acknowledged(const struct step *s)
{
	const struct ha_view *v = s->v;
	return v->failsafe_leader[0] != '\0' && !str_eq(v->failsafe_leader, v->name) &&
	       v->now_ms - v->failsafe_last_ms < v->failsafe_ttl_ms;
}

static void assume_failsafe_leader(struct step *s)
{
	const struct ha_view *v = s->v;
	if (!failsafe_acknowledged(s))
		return;
	s->injected = true;
	s->unlocked = false;
	memcpy(s->leader, v->failsafe_leader, sizeof(s->leader));
	s->leader_conn_url = v->failsafe_conn_url;
}

void step_init(struct step *s, const struct ha_view *v, struct ha_memory *m,
	const struct ha_result *r, struct ha_plan *plan)
{
	memset(s, 0, sizeof(*s));
	s->v = v;
	s->set = v->set;
	s->c = v->c;
	s->r = r;
	s->m = m;
	s->plan = plan;
	s->leader_conn_url = "";
	s->paused = v->set->pause;
	s->standby = v->set->standby_cluster;
	s->sync = settings_sync_mode(v->set);
	s->sync_active = s->sync != SYNC_OFF && v->c->sync_leader[0] != '\0';
	/* Keep the rules of quorum mode while the quorum in /sync is above 0, even if
	 * synchronous_mode has changed. That number says how many of the listed standbys may lack
	 * an acknowledged commit, so being listed is not enough to lead (X28). */
	s->quorum_active = s->sync_active && (s->sync == SYNC_QUORUM || v->c->sync_quorum > 0);
	s->pg_there = postmaster_there(v);
	s->primary = taken_for_primary(v);
	s->starting = s->pg_there &&
		      (v->state == PG_STATE_STARTING || v->state == PG_STATE_BOOTSTRAP_STARTING);
	s->unlocked = cluster_unlocked(v->c);
	bool held = v->lock == LOCK_HELD || v->lock == LOCK_UNCERTAIN;
	if (!s->unlocked) {
		memcpy(s->leader, v->c->leader, sizeof(s->leader));
		const struct member *leader = cluster_leader_peek(v->c);
		if (leader != NULL)
			s->leader_conn_url = leader->conn_url;
		s->has_lock = held && str_eq(s->leader, v->name);
	} else if (held) {
		/* This member has just taken the leader key; the DCS snapshot predates that. */
		s->has_lock = true;
		s->unlocked = false;
		memcpy(s->leader, v->name, sizeof(s->leader));
	} else {
		assume_failsafe_leader(s);
	}
	/* If pgregentctl stop names only this member, it has no effect while the member is the
	 * leader or a primary, because stopping it would cause a failover. */
	s->stopped =
		v->set->stopped_cluster || (v->set->stopped_member && !s->has_lock && !s->primary);
}

bool stop_is_ordered(const struct step *s)
{
	return s->m->postgres.stop_ordered_ms != 0 &&
	       s->m->postgres.stop_generation == s->v->generation &&
	       s->v->now_ms - s->m->postgres.stop_ordered_ms < s->set->retry_timeout_ms;
}

uint64_t my_position(const struct step *s)
{
	return s->v->sql->valid ? pg_sql_position(s->v->sql) : 0;
}

int64_t my_timeline(const struct step *s)
{
	return s->v->sql->valid ? s->v->sql->timeline : 0;
}

bool sender_is(const struct step *s, const struct pg_walsender *w, const char *member)
{
	char name[128];
	if (!app_name(member, s->v->sql->server_version, name))
		return false;
	name[APP_NAME_SHOWN_MAX] = '\0';
	return str_eq_nocase(w->application_name, name);
}

bool is_nofailover(const struct step *s)
{
	return s->set->tags.nofailover;
}

bool rewind_allowed(const struct step *s)
{
	return s->v->can_rewind || s->set->remove_on_diverged;
}

bool lease_is_usable(const struct step *s)
{
	if (!s->has_lock)
		return false;
	return s->v->lock == LOCK_HELD ||
	       (s->v->lock == LOCK_UNCERTAIN && s->v->now_ms < s->v->gentle_at_ms);
}

/* Whether killed PostgreSQL processes have still not exited after one ttl. The leader key is then
 * left to expire: it may be released only after they have exited (S2), and renewing it would block
 * a failover (V2). The expiry is safe, because a process with a pending SIGKILL never responds to a
 * client again (S1). */
bool fence_overdue(const struct step *s)
{
	return s->v->proc == PG_PROC_FENCING && s->m->postgres.fencing_ms != 0 &&
	       s->v->now_ms - s->m->postgres.fencing_ms >= s->set->ttl_ms;
}

/* Whether this member has won the leader key, but stage_acquire() has not run yet. While this is
 * true, keep what s->m records about the previous leader, because stage_acquire() needs it. */
bool leader_key_just_won(const struct step *s)
{
	return s->r->present && s->m->cycle.stage == STAGE_ACQUIRE && s->has_lock;
}

const char *ha_task_word(enum ha_task task)
{
	static const char *const words[TASK_COUNT] = {
		[TASK_NONE] = "nothing",
		[TASK_BOOTSTRAP] = "bootstrap",
		[TASK_BOOTSTRAP_STANDBY_LEADER] = "bootstrap_standby_leader",
		[TASK_CLONE] = "bootstrap from a member",
		[TASK_POST_BOOTSTRAP] = "post_bootstrap",
		[TASK_CRASH_RECOVERY] = "doing crash recovery in a single user mode",
		[TASK_REWIND] = "running pg_rewind",
		[TASK_REINIT] = "reinitialize",
		[TASK_START_PRIMARY] = "starting primary after failure",
		[TASK_RESTART_AFTER_FAILURE] = "restarting after failure",
		[TASK_CHANGE_CONNINFO] = "changing primary_conninfo and restarting",
		[TASK_PROMOTE] = "promote",
		[TASK_DEMOTE] = "demote",
		[TASK_FOLLOW_AFTER_DEMOTION] = "starting after demotion",
		[TASK_RESTART] = "restart",
		[TASK_COPY_SLOTS] = "copy_logical_slots",
		[TASK_REWIND_CHECK] = "checking for divergence",
		[TASK_TRIAL_START] = "trial start",
		[TASK_PG_UPGRADE] = "major upgrade",
		[TASK_RESTORE] = "restore",
	};
	INVARIANT((unsigned)task < TASK_COUNT);
	return words[task];
}

bool rewind_is_pending(const struct step *s)
{
	enum ha_rewind_state state = s->m->rewind.state;
	return (state == REWIND_CHECK || state == REWIND_NEED) && rewind_allowed(s);
}
