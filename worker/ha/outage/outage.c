/* An outage is a period in which this member holds the leader key but cannot accept commits. This
 * file times the outage, and makes the leader step down if it lasts too long (X98 to X100). */
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/switchover/demotion.h"
#include "worker/ha/sync/sync_state.h"

#define POLL_AGAIN_MS  2000 /* interval between polls for a member that can take over */
#define STOP_LOOK_MS   1000 /* how often to check whether the shutdown checkpoint is written */
#define STRICT_MEMBERS 2    /* synchronous_mode_strict needs a new leader and a standby for it */

static const char *const cause_words[] = {
	[OUTAGE_NONE] = "nothing is wrong",
	[OUTAGE_RECOVERY] = "WAL recovery has not finished",
	[OUTAGE_STOPPING] = "the shutdown of PostgreSQL has not finished",
	[OUTAGE_DOWN] = "PostgreSQL is not running",
	[OUTAGE_UNPROMOTED] = "the promotion has not finished",
	[OUTAGE_HUNG] = "PostgreSQL hangs",
	[OUTAGE_NO_STANDBY] = "commits wait for a synchronous standby",
	[OUTAGE_RECONNECT] = "the synchronous standbys have not reconnected",
};

/* Whether an operator ran pg_ctl stop on the primary: postmaster.pid no longer says "ready". */
static bool stopped_by_hand(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	return s->primary && s->v->sql->rejecting && s->v->state == PG_STATE_RUNNING && f->valid &&
	       f->open_pid == 0 && f->control.valid && f->control.state != PG_DB_IN_CRASH_RECOVERY;
}

/* Whether PostgreSQL cannot be queried, but a recent read of pg_control shows archive recovery. For
 * a server that cannot be queried, s->primary is true as soon as the promotion is requested. This
 * test shows that the promotion has not finished. */
bool still_in_recovery(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	return !s->v->sql->valid && f->valid && f->control.valid &&
	       f->control.state == PG_DB_IN_ARCHIVE_RECOVERY &&
	       s->v->now_ms - f->read_at_ms <= 2 * s->set->loop_wait_ms;
}

/* Returns why this leader accepts no commits. In case of doubt, returns OUTAGE_NONE. A primary may
 * still serve its clients although it is slow or has no free connection for the agent (V12). */
static enum ha_outage_cause cause_now(const struct step *s)
{
	const struct ha_view *v = s->v;
	if (!s->has_lock || s->paused || s->standby || s->m->bootstrap.running ||
		pgu_holds_back(v) || restore_holds_back(v))
		return OUTAGE_NONE;
	if (v->proc == PG_PROC_STOPPING || v->proc == PG_PROC_FENCING || stopped_by_hand(s))
		return OUTAGE_STOPPING;
	if (v->task == TASK_CRASH_RECOVERY || v->orphan_task == TASK_CRASH_RECOVERY)
		return OUTAGE_RECOVERY;
	if (!s->pg_there)
		return OUTAGE_DOWN;
	if (v->hung)
		return OUTAGE_HUNG;
	if (s->starting || v->sql->rejecting || promotion_replays(s))
		return OUTAGE_RECOVERY;
	if (!s->primary || still_in_recovery(s))
		return OUTAGE_UNPROMOTED;
	if (s->sync == SYNC_OFF || !v->sql->valid || !sync_lacks_standbys(s))
		return OUTAGE_NONE;
	if (s->set->sync_strict && s->m->sync.strict_warned)
		return OUTAGE_NO_STANDBY;
	/* After a start of PostgreSQL, commits wait for the synchronous standbys to reconnect
	 * (X97). This wait begins no outage, but continues one. Otherwise each start in a crash
	 * loop would end the outage and reset its timers. */
	return s->m->outage.cause != OUTAGE_NONE ? OUTAGE_RECONNECT : OUTAGE_NONE;
}

void outage_remember(struct step *s)
{
	const struct ha_view *v = s->v;
	struct ha_outage_memory *o = &s->m->outage;
	struct ha_leader_memory *l = &s->m->leader;
	enum ha_outage_cause cause = cause_now(s);
	bool works = cause == OUTAGE_NONE && (s->primary || v->sql->receiver_streaming);
	if (works && my_timeline(s) > l->gave_way_tli)
		l->gave_way_count = 0;
	if (cause == OUTAGE_NONE) {
		*o = (struct ha_outage_memory){ .cause = OUTAGE_NONE };
		return;
	}
	if (o->cause == OUTAGE_NONE)
		o->since_ms = v->now_ms;
	else if (o->unconfirmed)
		o->unconfirmed_ms += o->store_ok ? v->now_ms - o->counted_ms : 0;
	else if (o->cause == OUTAGE_RECOVERY)
		o->recovery_ms += v->now_ms - o->counted_ms;
	else
		o->waited_ms += v->now_ms - o->counted_ms;
	/* Count the wait for synchronous standbys to reconnect as recovery time too. A primary in a
	 * crash loop alternates between WAL recovery and this wait, and never steps down during the
	 * wait. If the recoveries are short, they alone would take long to reach the limit. */
	if (o->cause == OUTAGE_RECONNECT)
		o->recovery_ms += v->now_ms - o->counted_ms;
	/* Pause the outage timer while the lease is expired: no primary may run without a lease. */
	o->unconfirmed = v->lock == LOCK_UNCERTAIN && v->now_ms >= v->lease_until_ms && !s->primary;
	o->store_ok = v->store == STORE_OK;
	if (v->lock == LOCK_HELD)
		o->unconfirmed_ms = 0;
	o->cause = cause;
	o->counted_ms = v->now_ms;
	const struct pg_control *c = &v->files->control;
	bool shut_down = cause == OUTAGE_STOPPING && v->files->valid && c->valid &&
			 (c->state == PG_DB_SHUTDOWNED || c->state == PG_DB_SHUTDOWNED_IN_RECOVERY);
	if (!shut_down || o->shut_down_ms == 0)
		o->shut_down_ms = shut_down ? v->now_ms : 0;
}

/* Returns the time left until the leader must step down. The limit is primary_outage_timeout. For
 * WAL recovery, primary_start_timeout is added to the limit. The timers cover the whole outage:
 * neither another start of PostgreSQL nor another crash recovery resets them. */
static int64_t time_left_ms(const struct step *s)
{
	const struct ha_outage_memory *o = &s->m->outage;
	int64_t limit_ms = outage_doubled_ms(s, s->set->primary_outage_timeout_ms);
	if (o->cause != OUTAGE_RECOVERY)
		return limit_ms - o->waited_ms;
	int64_t start_ms = s->m->postgres.start_timeout_ms > s->set->primary_start_timeout_ms
				   ? s->m->postgres.start_timeout_ms
				   : s->set->primary_start_timeout_ms;
	return start_ms + limit_ms - o->recovery_ms;
}

static bool overdue(const struct step *s)
{
	return s->set->primary_outage_timeout_ms != 0 && time_left_ms(s) <= 0;
}

static int lasted_s(const struct step *s)
{
	return (int)((s->v->now_ms - s->m->outage.since_ms) / 1000);
}

/* Whether to stop renewing the leader key. When the lease expires because the DCS confirmed no
 * renewal, this member may not run a primary, and cannot tell which of two things has happened:
 * - The renewals arrive, but their responses are lost. More renewals would keep the key alive,
 *   and no other member could take over.
 * - The DCS was down. A renewal is then the fastest way to restore service.
 * So while the DCS can be read, the member alternates: it renews for retry_timeout, then pauses
 * long enough for the key to expire. While the DCS cannot be read, it does not renew (X100). */
bool outage_lets_key_expire(struct step *s)
{
	struct ha_outage_memory *o = &s->m->outage;
	int64_t try_ms = s->set->retry_timeout_ms;
	int64_t rest_ms =
		settings_dcs_lease_ms(s->set) + s->set->loop_wait_ms + s->set->retry_timeout_ms;
	if (o->cause == OUTAGE_NONE || s->v->lock != LOCK_UNCERTAIN ||
		s->set->primary_outage_timeout_ms == 0)
		return false;
	if (s->v->now_ms < s->v->lease_until_ms)
		plan_wake(s, s->v->lease_until_ms);
	bool rests = o->unconfirmed &&
		     (!o->store_ok || o->unconfirmed_ms % (try_ms + rest_ms) >= try_ms);
	if (rests && !o->rested)
		plan_note(s, HA_LOG_WARNING,
			"the lease has expired without a response from the DCS: no longer renewing the leader key rule=X100");
	o->rested |= rests;
	return rests;
}

bool outage_is_acted_on(const struct step *s)
{
	return s->m->outage.cause != OUTAGE_NONE && s->m->outage.cause != OUTAGE_RECONNECT;
}

static bool may_act(const struct step *s)
{
	return outage_is_acted_on(s) && s->v->lock == LOCK_HELD && s->v->store == STORE_OK &&
	       s->v->proc != PG_PROC_FENCING &&
	       (!s->v->request.shutdown || s->m->outage.cause == OUTAGE_STOPPING);
}

/* Whether to step down for a manual failover during the outage. If PostgreSQL can stop cleanly,
 * switchover.c handles the request instead (E-M, I5). /failover is ignored in the first seconds of
 * the outage, because it may still hold the request that has just made this member the leader. */
static bool failover_due(struct step *s)
{
	const struct ha_outage_memory *o = &s->m->outage;
	bool clean = s->v->task == TASK_NONE && (s->primary || s->starting) &&
		     o->cause != OUTAGE_HUNG && o->cause != OUTAGE_STOPPING;
	if (clean || !failover_is_manual(s))
		return false;
	int64_t at_ms = o->since_ms + (o->cause == OUTAGE_STOPPING ? demotion_patience_ms(s->set)
								   : s->set->loop_wait_ms);
	if (s->v->now_ms < at_ms)
		plan_wake(s, at_ms);
	return s->v->now_ms >= at_ms;
}

static bool may_be_standby(const struct member *m)
{
	return m != NULL && !m->tags.nosync && !m->tags.nostream;
}

/* Polls the members that might take over. Returns false without a poll if there is none, or only
 * one while commits wait for a standby in strict synchronous mode. Members missing from /sync are
 * polled too: this leader rewrites /sync before its own promotion, and may drop standbys that have
 * all its WAL. If the promotion stalls, those standbys can still take over (X95). */
static bool poll_members(struct step *s)
{
	struct ha_action *a;
	bool strict = s->m->outage.cause == OUTAGE_NO_STANDBY;
	poll_begin(s, POLL_OUTAGE, &a);
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (race_polls_member(s, m->name, m->api_url, m->tags.nofailover && !strict))
			plan_name(s, a, m->name);
	}
	if (a->name_count >= (strict ? STRICT_MEMBERS : 1))
		return plan_await(s, STAGE_POLL, AWAIT_PEERS, 2500, RULE_X98);
	s->plan->name_count = a->name_first;
	s->plan->count--;
	return false;
}

/* Whether the poll found a successor. If commits wait for a standby in strict synchronous mode, two
 * usable standbys must respond: the successor will need a synchronous standby too. */
static bool somebody_can_serve(struct step *s)
{
	unsigned standbys = 0;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		standbys += p->answered && p->in_recovery &&
			    may_be_standby(cluster_member_peek(s->c, p->name));
	}
	if (s->m->outage.cause == OUTAGE_NO_STANDBY && standbys < STRICT_MEMBERS)
		return false;
	return successor_exists(s, false);
}

/* Changes to an immediate shutdown if the postmaster still runs long after its shutdown checkpoint.
 * It is then only waiting for the archiver or a slow replica (X99). */
static bool end_finished_shutdown(struct step *s)
{
	const struct ha_outage_memory *o = &s->m->outage;
	if (o->cause == OUTAGE_STOPPING)
		plan_wake(s, s->v->now_ms + STOP_LOOK_MS);
	if (o->shut_down_ms == 0 || s->v->now_ms - o->shut_down_ms < demotion_patience_ms(s->set) ||
		s->set->primary_outage_timeout_ms == 0 || s->v->request.shutdown ||
		stop_is_ordered(s))
		return false;
	plan_stop_at_once(s);
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_X99,
		"the shutdown checkpoint was written %d seconds ago: no longer waiting for archive_command or for replicas",
		(int)((s->v->now_ms - o->shut_down_ms) / 1000));
}

/* Changes an overdue shutdown to an immediate one, and restarts the outage timer. The task that
 * ordered the shutdown, such as a restart, then continues. */
static bool cut_stop_short(struct step *s)
{
	s->m->outage.stop_cut = true;
	s->m->outage.waited_ms = 0;
	plan_stop_at_once(s);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X98,
		"no commit was possible for %d seconds, because %s: changing to an immediate shutdown",
		lasted_s(s), cause_words[OUTAGE_STOPPING]);
}

/* Plans an immediate demotion, which releases the leader key after PostgreSQL has exited (S2). If
 * no postmaster runs, a running pg_rewind, clone or demotion is left to finish, and the key is
 * released at once. */
void outage_step_down(struct step *s)
{
	enum ha_task task = s->v->task;
	bool spared = task == TASK_REWIND || task == TASK_CLONE || task == TASK_REINIT ||
		      task == TASK_DEMOTE || s->m->outage.gave_way;
	s->m->outage.gave_way = true;
	if (s->v->proc == PG_PROC_NONE && spared) {
		plan_release(s);
		return;
	}
	/* The demotion begins only after the current task has ended, and a task that is stopping
	 * PostgreSQL waits for the postmaster's exit. So force that exit now. */
	if (s->m->outage.cause == OUTAGE_HUNG)
		plan_add(s, HA_FENCE);
	else if (s->m->outage.cause == OUTAGE_STOPPING || s->v->proc == PG_PROC_STOPPING)
		plan_stop_at_once(s);
	if (task != TASK_DEMOTE || s->m->demote.mode != DEMOTE_IMMEDIATE)
		plan_demote(s, DEMOTE_IMMEDIATE)->task.demote.kill =
			s->m->outage.cause == OUTAGE_HUNG;
}

/* Steps down because the outage lasted too long, and skips the leader race for one ttl (D1). */
static bool give_way(struct step *s)
{
	if (switchover_removal_pending(s))
		return true;
	if (!s->m->outage.gave_way)
		outage_count_attempt(
			s, my_timeline(s) > 0 ? my_timeline(s) : cluster_timeline(s->c));
	race_stay_out(s, true);
	/* Set the timer to its limit, so a later cycle releases the key if the demotion hangs. */
	s->m->outage.waited_ms = outage_doubled_ms(s, s->set->primary_outage_timeout_ms);
	outage_step_down(s);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X98,
		"no commit was possible for %d seconds, because %s: demoting self so that another member takes over",
		lasted_s(s), cause_words[s->m->outage.cause]);
}

static void warn_once(struct step *s)
{
	if (!s->m->outage.warned && overdue(s))
		plan_note(s, HA_LOG_WARNING,
			"no commit was possible for %d seconds, because %s, and no other member can take over rule=X98",
			lasted_s(s), cause_words[s->m->outage.cause]);
	s->m->outage.warned |= overdue(s);
}

bool rule_outage(struct step *s)
{
	struct ha_outage_memory *o = &s->m->outage;
	if (!may_act(s))
		return false;
	if (end_finished_shutdown(s) || promotion_stopping(s))
		return true;
	/* After `pgregentctl stop` no member takes over, so a slow shutdown is not cut short. */
	if (s->stopped)
		return false;
	if (s->set->primary_outage_timeout_ms != 0 && !overdue(s))
		plan_wake(s, s->v->now_ms + time_left_ms(s));
	bool requested = failover_due(s);
	if (!requested && !overdue(s) && !promotion_stalled(s))
		return false;
	/* Poll at most once per HA cycle, or two rules could take turns polling for ever. */
	if (s->v->now_ms < o->polled_ms + POLL_AGAIN_MS || s->peer_count > 0) {
		int64_t at_ms = o->polled_ms + POLL_AGAIN_MS;
		plan_wake(s, at_ms > s->v->now_ms ? at_ms : s->v->now_ms + 1);
		return false;
	}
	o->polled_ms = s->v->now_ms;
	plan_wake(s, o->polled_ms + POLL_AGAIN_MS);
	if (requested ? successors_poll(s, POLL_OUTAGE_FAILOVER, false) : poll_members(s))
		return true;
	if (requested)
		failover_request_refuse(s);
	warn_once(s);
	return false;
}

bool outage_polled(struct step *s)
{
	struct ha_outage_memory *o = &s->m->outage;
	o->polled_ms = s->v->now_ms;
	if (!may_act(s) || poll_outdated(s) || (!overdue(s) && !promotion_stalled(s)))
		return cycle_again(s);
	if (promotion_hand_over(s))
		return true;
	if (!overdue(s) || !somebody_can_serve(s)) {
		warn_once(s);
		return cycle_again(s);
	}
	if (o->cause == OUTAGE_STOPPING && (!o->stop_cut || s->v->request.shutdown))
		return cut_stop_short(s);
	return give_way(s);
}

/* Steps down for a manual failover if the poll found a successor. The shutdown is immediate,
 * because the cause of the outage could block a clean shutdown. */
bool outage_failover_polled(struct step *s, bool possible)
{
	s->m->outage.polled_ms = s->v->now_ms;
	if (!may_act(s) || !failover_due(s) || poll_outdated(s))
		return cycle_again(s);
	if (!possible) {
		failover_request_refuse(s);
		return cycle_again(s);
	}
	if (s->v->request.shutdown)
		return cut_stop_short(s);
	outage_step_down(s);
	return plan_done(s, RULE_E_M, "manual failover: demoting myself");
}
