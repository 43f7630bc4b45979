/* Chooses a standby's upstream, and decides when to check for divergence (rules F). */
#include "worker/ha/base/upstream.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/replica/replica.h"
#include "worker/ha/sync/sync.h"

/* Updates the reported role in maintenance mode, where a primary is not demoted. Returns false if
 * the caller should go on to rewind or follow the upstream (F3). */
static bool pause_follow(struct step *s, bool have_target)
{
	if (!s->unlocked && rewind_is_pending(s))
		return false;
	if (s->primary) {
		plan_set_role(s, PG_ROLE_PRIMARY);
		return plan_done(s, RULE_F3, "continue to run as primary without lock");
	}
	if (s->v->role != PG_ROLE_STANDBY_LEADER)
		plan_set_role(s, PG_ROLE_REPLICA);
	return !have_target && plan_done(s, RULE_F3, "no action. I am (%s)", s->v->name);
}

/* Makes the leader the upstream once the member in replicatefrom has been down for ttl (F2). */
void follow_remember(struct step *s)
{
	struct ha_memory *m = s->m;
	const struct ha_view *v = s->v;
	const char *named = upstream_named(s->c, s->leader, v->name, s->set->tags.replicatefrom);
	if (s->has_lock || str_eq(named, s->leader) || !upstream_is_down(s->c, named)) {
		m->follow.upstream_down_ms = 0;
		m->follow.upstream_left = false;
		return;
	}
	if (m->follow.upstream_down_ms == 0)
		m->follow.upstream_down_ms = v->now_ms;
	/* A new worker does not know the upstream. If PostgreSQL streams although the named member
	 * is down, the previous worker has already changed the upstream, so skip the wait. */
	bool left_before = !v->follow_known && v->sql->valid && v->sql->receiver_streaming;
	if (m->follow.upstream_left || s->unlocked || s->paused ||
		(!left_before && v->now_ms - m->follow.upstream_down_ms < s->set->ttl_ms))
		return;
	m->follow.upstream_left = true;
	plan_note(s, HA_LOG_WARNING,
		"PostgreSQL %s on %s, which replicatefrom names: following the leader "
		"until that changes rule=F2",
		upstream_is_broken(cluster_member_peek(s->c, named)) ? "cannot replicate"
								     : "is not running",
		named);
}

/* Chooses the upstream, or returns false if there is none. The leader is chosen if the member in
 * replicatefrom is gone, or if the replicatefrom tags form a loop (F2). */
static bool wanted_target(const struct step *s, char out[static LIMIT_NAME])
{
	const struct tags *t = &s->set->tags;
	const char *name = NULL;
	const char *named = upstream_named(s->c, s->leader, s->v->name, t->replicatefrom);
	out[0] = '\0';
	/* A possibly diverged member gets no upstream until it is compared with a leader (X43). */
	if (t->nostream || (s->m->rewind.twin && s->unlocked) || rewind_check_comes_first(s))
		return false;
	if (standby_target(s))
		name = HA_TARGET_REMOTE;
	else if (named[0] != '\0' && !s->m->follow.upstream_left)
		name = named;
	else if (!s->unlocked && s->leader[0] != '\0')
		name = s->leader;
	if (name == NULL || str_eq(name, s->v->name))
		return false;
	return str_copy(out, LIMIT_NAME, name);
}

/* A cascading standby is never synchronous, so only the leader is withheld (X282). */
static enum upstream_hold target_hold(const struct step *s, const char *target)
{
	return str_eq(target, s->leader) ? upstream_hold(s) : HOLD_NONE;
}

bool follow_target(const struct step *s, char out[static LIMIT_NAME])
{
	if (wanted_target(s, out) && target_hold(s, out) == HOLD_NONE)
		return true;
	out[0] = '\0';
	return false;
}

static const struct {
	enum rule rule;
	const char *demoted, *follow;
} follow_words[] = {
	[FOLLOW_NO_LOCK] = { RULE_E6,
		"demoting self because I do not have the lock and I was a leader", NULL },
	[FOLLOW_LOST_RACE] = { RULE_C3, "demoted self after trying and failing to obtain lock",
		"following new leader after trying and failing to obtain lock" },
	[FOLLOW_NOT_ALLOWED] = { RULE_C4,
		"demoting self because I am not allowed to become primary",
		"following a different leader because I am not allowed to promote" },
	[FOLLOW_NOT_HEALTHIEST] = { RULE_C5, "demoting self because i am not the healthiest node",
		"following a different leader because i am not the healthiest node" },
	[FOLLOW_STANDBY_LEADER] = { RULE_E4, "cannot be a real primary in standby cluster", NULL },
	[FOLLOW_STANDBY_PROMOTED] = { RULE_C2, "cannot be a real primary in standby cluster",
		"promoted self to a standby leader by acquiring session lock" },
};

static bool follow_reason(struct step *s, enum follow_why why)
{
	enum rule rule = follow_words[why].rule;
	if (follow_words[why].follow != NULL)
		return plan_done(s, rule, "%s", follow_words[why].follow);
	if (why == FOLLOW_STANDBY_LEADER && s->v->role == PG_ROLE_STANDBY_LEADER)
		return plan_done(s, rule, "no action. I am (%s), the standby leader with the lock",
			s->v->name);
	if (why == FOLLOW_STANDBY_LEADER)
		return plan_done(s, rule,
			"promoted self to a standby leader because i had the session lock");
	return plan_done(s, rule, "no action. I am (%s), a secondary, and following a %s (%s)",
		s->v->name, s->standby ? "standby leader" : "leader", s->leader);
}

/* Demotes a primary that does not hold the leader key, or is in a standby cluster (F4). */
static bool follow_demote(struct step *s, enum follow_why why)
{
	if (s->standby)
		return standby_demote(s, why == FOLLOW_NO_LOCK
						 ? "cannot be a real primary in a standby cluster"
						 : follow_words[why].demoted);
	plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
	return plan_done(s, follow_words[why].rule, "%s", follow_words[why].demoted);
}

/* Changes the upstream, by a reload or a restart. The new upstream may have another history, so a
 * check for divergence is due (F10). */
static void change_target(struct step *s, const char *target, enum pg_role role)
{
	struct ha_follow *to = plan_follow(s, s->v->recovery_needs_restart);
	to->role = role;
	bool fits = str_copy(to->target, LIMIT_NAME, target);
	INVARIANT(fits);
	rewind_trigger(s);
}

bool target_has_address(const struct step *s, const char *target)
{
	if (str_eq(target, HA_TARGET_REMOTE))
		return true;
	if (s->injected && str_eq(target, s->leader))
		return s->leader_conn_url[0] != '\0';
	const struct member *m = cluster_member_peek(s->c, target);
	return m != NULL && m->conn_url[0] != '\0';
}

void follow_while_starting(struct step *s)
{
	char target[LIMIT_NAME];
	if (s->standby && follow_target(s, target) &&
		(!s->v->follow_known || !str_eq(target, s->v->following)))
		change_target(s, target, PG_ROLE_STANDBY_LEADER);
}

/* Whether a timeline history file shows that the remote primary is on a newer timeline than the
 * standby leader. Returns true at most once per loop_wait, to limit the divergence checks (F5). */
static bool remote_moved_on(struct step *s)
{
	int64_t next = s->m->seen.leader_timeline + 1;
	if (!s->standby || s->m->seen.leader_timeline <= 0 || s->v->next_history_tli != next ||
		s->m->rewind.state == REWIND_CHECK)
		return false;
	if (s->m->rewind.next_checked_tli == next &&
		s->v->now_ms - s->m->rewind.next_checked_ms < s->set->loop_wait_ms)
		return false;
	s->m->rewind.next_checked_tli = next;
	s->m->rewind.next_checked_ms = s->v->now_ms;
	return true;
}

/* Whether a new worker must repeat the divergence check, whose result was lost with the previous
 * worker. Two promotions can choose the same timeline ID, so a standby that does not stream may
 * have diverged even though it has the leader's timeline ID (X43). */
static bool not_compared(const struct step *s)
{
	return s->m->rewind.state == REWIND_INITIAL && !s->v->follow_known && s->v->sql->valid &&
	       s->v->sql->in_recovery && !s->v->sql->receiver_streaming && my_timeline(s) > 1 &&
	       my_timeline(s) == s->m->seen.leader_timeline;
}

/* Whether to repeat the divergence check on a standby that was started after a crash and does not
 * stream. A check before the start has only the LSN in pg_control. The standby may since have
 * replayed local WAL past that LSN, and that WAL may have diverged (rule 6.3). */
static bool replayed_past_the_check(struct step *s)
{
	const struct ha_rewind_memory *r = &s->m->rewind;
	const struct pg_sql *f = s->v->sql;
	if (f->valid && f->receiver_streaming)
		rewind_check_confirmed(s);
	return r->checked_before_replay && r->state == REWIND_NOT_NEED && f->valid &&
	       !s->set->tags.nostream &&
	       s->v->now_ms - s->v->state_since_ms >= s->set->loop_wait_ms;
}

/* Returns true once after a standby cluster is promoted, so that the caller checks for divergence.
 * A rewind may have given this member WAL from the remote primary that the new primary lacks. */
static bool cluster_was_promoted(struct step *s)
{
	bool was_standby = s->m->rewind.in_standby_cluster;
	s->m->rewind.in_standby_cluster = s->standby;
	return was_standby && !s->standby;
}

/* Whether this replica must check for divergence, once per ttl, because the standby leader streams
 * but the replica does not. A rewind of the standby leader may have discarded WAL that the replica
 * has. Unless the leader's timeline ID has grown, nothing else triggers a check (F5). */
static bool left_behind(const struct step *s)
{
	const struct member *leader = cluster_leader_peek(s->c);
	enum ha_rewind_state state = s->m->rewind.state;
	if (!s->standby || s->has_lock || s->paused || s->set->tags.nostream || leader == NULL ||
		!s->v->sql->valid || s->v->sql->receiver_streaming)
		return false;
	return str_eq(leader->replication_state, "streaming") && state != REWIND_CHECK &&
	       state != REWIND_NEED && state != REWIND_FAILED &&
	       s->v->now_ms - s->m->rewind.checked_ms >= s->set->ttl_ms;
}

/* Whether PostgreSQL (14 or later) paused replay because a setting such as max_connections is
 * higher on the primary. The standby writes the primary's values to pg_control before it pauses. */
static bool paused_for_settings(const struct ha_view *v)
{
	const struct pg_control *k = &v->files->control;
	const struct pg_sql *f = v->sql;
	return f->server_version >= 140000 && v->files->valid && k->valid &&
	       (k->max_connections > f->limits.max_connections ||
		       k->max_prepared_xacts > f->limits.max_prepared_xacts ||
		       k->max_locks_per_xact > f->limits.max_locks_per_xact ||
		       k->max_worker_processes > f->limits.max_worker_processes ||
		       k->max_wal_senders > f->limits.max_wal_senders);
}

/* Resumes WAL replay if PostgreSQL paused it itself. A pause by a user is kept, because that user
 * may be rescuing dropped rows (F7). */
static void resume_replay(struct step *s)
{
	if (!s->v->sql->valid || s->paused)
		return;
	bool paused = s->v->sql->replay_paused;
	if (paused && paused_for_settings(s->v)) {
		plan_note(s, HA_LOG_INFO,
			"resuming WAL replay: PostgreSQL paused it because a setting is lower than "
			"on "
			"the primary, and will restart rule=F7");
		plan_add(s, HA_RESUME_REPLAY);
	} else if (paused && !s->m->wal.pause_logged) {
		plan_note(s, HA_LOG_INFO,
			"WAL replay is paused: if a user paused it, it stays paused until "
			"pg_wal_replay_resume(), a restart or a promotion rule=F7");
	}
	s->m->wal.pause_logged = paused;
}

static bool follow_as_standby(struct step *s, enum follow_why why, const char *target)
{
	enum upstream_hold hold = target[0] != '\0' ? target_hold(s, target) : HOLD_NONE;
	upstream_hold_step(s, hold);
	target = hold == HOLD_NONE ? target : "";
	/* In a standby cluster, a failover at the remote site can cause divergence (F5). */
	if (remote_moved_on(s) || left_behind(s))
		rewind_trigger(s);
	/* Check for divergence again if the last result is lost or may be outdated. */
	if (cluster_was_promoted(s) || not_compared(s) || replayed_past_the_check(s))
		rewind_trigger(s);
	if (rewind_step(s)) /* F6 */
		return true;
	resume_replay(s);
	/* The old upstream stays for that moment, because a change can need a restart. */
	if (hold == HOLD_UNCHECKED)
		return plan_done(s, RULE_X282,
			"not streaming from %s until it is known that this member has not diverged",
			s->leader);
	/* A starting standby keeps its old upstream while there is no new one, because the WAL that
	 * it needs may still come from there (X77). */
	if (s->starting && target[0] == '\0' && s->v->following[0] != '\0' &&
		!s->set->tags.nostream)
		return follow_reason(s, why);
	bool remote = str_eq(target, HA_TARGET_REMOTE);
	enum pg_role role =
		remote && s->has_lock ? PG_ROLE_STANDBY_LEADER : PG_ROLE_REPLICA; /* F8 */
	if (s->standby && role == PG_ROLE_REPLICA &&
		(target[0] == '\0' || !target_has_address(s, target)))
		return plan_done(s, RULE_F9, "continue following the old known standby leader");
	bool differs = !s->v->follow_known || !str_eq(s->v->following, target) ||
		       s->v->recovery_settings_differ;
	if (differs) {
		if (!remote &&
			upstream_is_circle(s->c, s->leader, s->v->name, s->set->tags.replicatefrom))
			plan_note(s, HA_LOG_WARNING,
				"replicatefrom forms a loop from %s through %s: following the "
				"leader rule=F2",
				s->v->name, s->set->tags.replicatefrom);
		change_target(s, target, role);
	} else {
		if (role == PG_ROLE_STANDBY_LEADER && s->v->role != role) {
			plan_set_role(s, role);
			struct ha_action *a = plan_add(s, HA_CALLBACK);
			a->callback.which = CB_ON_ROLE_CHANGE;
			a->callback.role = role;
		}
		if (s->m->wal.timeline > 0 && s->m->wal.timeline < s->m->seen.leader_timeline &&
			s->m->rewind.state != REWIND_CHECK &&
			(s->m->rewind.behind_checked_tli != s->m->seen.leader_timeline ||
				s->v->now_ms - s->m->rewind.behind_checked_ms >=
					s->set->loop_wait_ms)) {
			s->m->rewind.behind_checked_tli = s->m->seen.leader_timeline;
			s->m->rewind.behind_checked_ms = s->v->now_ms;
			rewind_trigger(s);
			if (rewind_step(s))
				return true;
		}
	}
	return follow_reason(s, why);
}

static bool follow_now(struct step *s, enum follow_why why)
{
	char target[LIMIT_NAME];
	bool have_target = wanted_target(s, target);
	if (s->paused || !s->primary)
		sync_keep_standby(s);
	if (s->paused) {
		if (pause_follow(s, have_target))
			return true;
	} else if (s->primary) {
		return follow_demote(s, why); /* F4 */
	}
	return follow_as_standby(s, why, have_target ? target : "");
}

/* Follows the upstream. A standby that has lost the leader race rereads the DCS first. The winner
 * often has the leader key by then, so the standby can follow the winner at once (F1). */
bool follow(struct step *s, enum follow_why why)
{
	bool leads = why == FOLLOW_STANDBY_LEADER || why == FOLLOW_STANDBY_PROMOTED;
	if (why == FOLLOW_NO_LOCK || leads || (s->primary && !s->paused))
		return follow_now(s, why);
	s->m->cycle.follow_why = (int)why;
	return plan_reread(s, STAGE_FOLLOW, follow_words[why].rule);
}

bool stage_follow(struct step *s)
{
	enum follow_why why = (enum follow_why)s->m->cycle.follow_why;
	INVARIANT((unsigned)why < sizeof(follow_words) / sizeof(follow_words[0]));
	if (s->r->outcome != HA_OUT_OK)
		return plan_done(s, RULE_J3, "DCS is not accessible");
	if (s->has_lock)
		return cycle_again(s);
	return follow_now(s, why);
}
