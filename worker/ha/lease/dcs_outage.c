/* The rules while the DCS is unreachable (J). */
#include "worker/ha/failsafe/failsafe.h"
#include "worker/ha/lease/lease.h"
#include "worker/ha/postgres/postgres.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/sync/sync.h"

/* Demotes a primary that runs in a standby cluster while the DCS is unreachable. Neither a valid
 * lease nor failsafe mode prevents this, because only the remote primary may accept writes (S16).
 * The leader key cannot be released, so it is left to expire (F4). */
static bool standby_demote_cut_off(struct step *s)
{
	failsafe_deactivate(s);
	plan_demote(s, DEMOTE_OFFLINE);
	return plan_done(s, RULE_F4, "cannot be a real primary in a standby cluster");
}

static bool dcs_responds(const struct step *s)
{
	return s->v->store == STORE_OK && s->v->store_failing_since_ms == 0;
}

/* The lease can end even though the DCS responds, for example if the supervisor was frozen. */
static const char *why_lease_ends(const struct step *s)
{
	return dcs_responds(s)
		       ? "the lease is expiring and the supervisor has not confirmed a renewal"
		       : "DCS is not accessible and I was a leader";
}

static bool demote_without_dcs(struct step *s)
{
	const char *why = why_lease_ends(s);
	failsafe_deactivate(s);
	plan_note(s, HA_LOG_INFO, "demoting self because %s", why);
	plan_demote(s, DEMOTE_OFFLINE);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_J2, "demoted self because %s", why);
}

static bool lease_allows(const struct step *s)
{
	return s->v->lease_until_ms > 0 && s->v->now_ms < s->v->gentle_at_ms;
}

static bool dcs_fails(const struct step *s)
{
	if (s->v->store == STORE_FAILING)
		return true;
	/* After a failed bootstrap, an unconfirmed lease is no DCS outage, as PostgreSQL is down.
	 * An outage would end the HA cycle before the rule that deletes /initialize (L1). */
	if (s->v->lock != LOCK_UNCERTAIN || (s->m->bootstrap.running && !s->pg_there))
		return false;
	/* DCS reads work, but the renewal of the lease is unconfirmed. Treat that as a DCS outage
	 * once the lease is so near its end that the primary must be demoted. In failsafe mode do
	 * so earlier, to leave time for the failsafe requests. */
	int64_t ahead_ms = s->set->failsafe_mode ? FAILSAFE_ROUND_MS : 0;
	return s->v->now_ms >= s->v->gentle_at_ms - ahead_ms;
}

/* Whether a new worker must stop waiting for its first DCS read and send failsafe requests, because
 * the primary's lease is about to end. It then uses the copy of /failsafe that the previous worker
 * saved (X74). */
bool failsafe_continues_without_snapshot(struct step *s)
{
	if (!s->m->failsafe.lock_was_held || !s->set->failsafe_mode || !s->primary || s->paused ||
		s->v->lock != LOCK_UNCERTAIN)
		return false;
	int64_t at_ms = s->v->gentle_at_ms - FAILSAFE_ROUND_MS;
	if (at_ms > s->v->now_ms)
		plan_wake(s, at_ms);
	return dcs_fails(s);
}

static bool primary_cut_off(struct step *s)
{
	if (s->standby)
		return standby_demote_cut_off(s);
	sync_keep_strict(s);
	if (s->v->lock == LOCK_HELD && lease_allows(s)) {
		/* Only DCS reads fail. Lease renewals work, so the primary keeps running. */
		plan_wake(s, s->v->gentle_at_ms);
		return plan_done(s, RULE_J4, "DCS is not accessible");
	}
	if (failsafe_round(s))
		return true;
	bool wait = lease_allows(s) && !s->set->failsafe_mode;
	if (!wait)
		return demote_without_dcs(s);
	plan_wake(s, s->v->gentle_at_ms);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_J2, "DCS is not accessible, demotion in %d seconds",
		(int)((s->v->gentle_at_ms - s->v->now_ms + 999) / 1000));
}

/* Reads the unreachable DCS every loop_wait, to notice when it is back. There may be no other
 * request to show that: a primary in failsafe mode that has lost the leader key sends no renewals
 * (X54, V1). */
static void read_dcs_again(struct step *s)
{
	if (s->v->store != STORE_FAILING ||
		s->v->now_ms - s->m->lease.store_asked_ms < s->set->loop_wait_ms)
		return;
	s->m->lease.store_asked_ms = s->v->now_ms;
	plan_add(s, HA_REREAD); /* No need to wait: the response starts a new HA cycle. */
}

bool rule_dcs_unreachable(struct step *s)
{
	if (!dcs_fails(s))
		return false;
	read_dcs_again(s);
	switchover_removal_failed(s);
	sync_end_first_wait(s);
	s->plan->log_level = HA_LOG_ERROR;
	bool stopping = s->v->task == TASK_DEMOTE;
	if (!s->paused && s->primary && !stopping)
		return primary_cut_off(s);
	if (!s->paused && s->v->task == TASK_PROMOTE && !lease_allows(s)) {
		/* The lease is ending, and the promotion may finish at any moment (S3). */
		plan_demote(s, DEMOTE_OFFLINE);
		return plan_done(s, RULE_J2, "demoted self because %s", why_lease_ends(s));
	}
	s->plan->log_level = 0; /* Use the default level in case a standby is started below. */
	bool down = !s->pg_there && s->v->task == TASK_NONE && s->v->proc != PG_PROC_FENCING &&
		    !s->paused && !s->stopped;
	if (down && s->v->state == PG_STATE_RUNNING)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_CRASHED;
	/* After a demotion, start PostgreSQL as a standby, unless an interrupted pg_rewind has left
	 * the data directory inconsistent. That check needs only local files (X42). */
	if (down && s->v->files->valid && (rule_rewind_interrupted(s) || rule_after_demotion(s)))
		return true;
	s->plan->log_level = HA_LOG_ERROR;
	if (s->pg_there && s->v->task == TASK_NONE && s->set->failsafe_mode && !s->primary &&
		s->v->sql->valid)
		plan_add(s, HA_SYNC_SLOTS);
	if (s->v->store_forming && !s->pg_there) {
		s->plan->log_level = HA_LOG_INFO;
		return plan_done(s, RULE_X0,
			"waiting for the first response from the DCS, which needs its other nodes");
	}
	enum rule rule = s->pg_there ? RULE_J3 : RULE_J4;
	if (!dcs_responds(s))
		return plan_done(s, rule, "DCS is not accessible");
	/* The DCS responds. Either this worker is still moving the leader key to its own lease, or
	 * the supervisor has not confirmed the lease. */
	s->plan->log_level = HA_LOG_INFO;
	return plan_done(s, rule, "waiting for the lease to be confirmed");
}

bool stage_failsafe(struct step *s)
{
	if (!dcs_fails(s) || !s->primary || s->paused || s->standby || s->v->task == TASK_DEMOTE)
		return cycle_again(s);
	/* A failsafe round that has timed out counts as refused. */
	if (s->r->outcome == HA_OUT_OK && s->r->failsafe_ok)
		return failsafe_round_accepted(s);
	return failsafe_repeat_round(s) || demote_without_dcs(s);
}
