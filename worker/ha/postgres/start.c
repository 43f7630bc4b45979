/* Decides how PostgreSQL is started after a crash (rules B) or a demotion (rule 4.2). */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/postgres/postgres.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/replica/replica.h"
#include "worker/ha/sync/sync.h"

#define RELEASE_AGAIN_MS 1000
/* How long a demoted member delays its own start while the new leader is being promoted. */
#define SUCCESSOR_MS 1000 /* after a switchover */
#define PROMOTION_MS 5000 /* after any other demotion */

/* Starts PostgreSQL as a standby of `target`, and marks any demotion as finished (B8). */
static bool start_in_recovery(struct step *s, enum ha_task task, enum pg_role role,
	const char *target, int64_t timeout_ms)
{
	struct ha_action *a = plan_task(s, task);
	a->task.start.role = role;
	a->task.timeout_ms = timeout_ms;
	bool fits = str_copy(a->task.start.target, LIMIT_NAME, target);
	INVARIANT(fits);
	demotion_forget(s);
	return true;
}

/* Starts PostgreSQL as a standby, even if the DCS is unreachable. A replica or a standby leader is
 * first checked for divergence (B6 to B8). */
bool recover_as_standby(struct step *s)
{
	char target[LIMIT_NAME] = "";
	enum pg_role role = PG_ROLE_REPLICA;
	enum rule rule = RULE_B8;
	const char *reason = "starting as a secondary";
	if (s->has_lock && !s->standby) {
		/* The leader starts as a standby, and a later HA cycle promotes it (B6). */
		rewind_forget(s);
		rule = RULE_B6;
		reason = "starting as readonly because i had the session lock";
	} else {
		if (rewind_check_wanted(s))
			rewind_trigger(s);
		if (lost_wal_delays_start(s) || rewind_step(s) || repair_before_start(s) ||
			start_failed_lately(s))
			return true;
		if (s->has_lock) {
			role = PG_ROLE_STANDBY_LEADER;
			reason = "starting as a standby leader because i had the session lock";
		} else if (s->standby && s->unlocked) {
			reason =
				"trying to follow a remote member because standby cluster is unhealthy";
		}
		if (s->standby && s->unlocked) {
			bool fits = str_copy(target, sizeof(target), HA_TARGET_REMOTE);
			INVARIANT(fits);
		} else if (!follow_target(s, target)) {
			target[0] = '\0';
		}
		sync_prepare_standby(s);
	}
	s->m->postgres.recovering = true;
	/* Only the leader's start is limited by primary_start_timeout (I3). */
	start_in_recovery(s, TASK_RESTART_AFTER_FAILURE, role, target,
		s->has_lock ? s->set->primary_start_timeout_ms : 0);
	return plan_done(s, rule, "%s", reason);
}

/* Starts a crashed primary again if it holds the leader key and timeout_ms is not 0. Otherwise
 * prepares a start as a standby (B2 to B5). */
static bool recover(struct step *s, int64_t timeout_ms)
{
	const struct pg_files *f = s->v->files;
	const struct pg_control *k = &f->control;
	bool stopped_as_primary =
		k->valid &&
		(k->state == PG_DB_IN_PRODUCTION || k->state == PG_DB_IN_CRASH_RECOVERY ||
			k->state == PG_DB_SHUTDOWNING || k->state == PG_DB_SHUTDOWNED);
	bool crashed = s->v->state == PG_STATE_CRASHED || s->v->state == PG_STATE_RUNNING ||
		       s->v->state == PG_STATE_STARTING;
	if (timeout_ms > 0 && stopped_as_primary && crashed && s->v->role == PG_ROLE_PRIMARY &&
		!f->standby_signal && !f->recovery_signal && !s->standby &&
		s->v->lock == LOCK_HELD && !site_superseded(s)) {
		if (site_awaited(s))
			return true;
		sync_start_strict(s);
		struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
		a->task.start.role = PG_ROLE_PRIMARY;
		a->task.flushed_lsn = lost_wal_recorded_lsn(s, pg_control_timeline(k));
		a->task.timeout_ms = timeout_ms;
		s->m->postgres.recovering = true;
		return plan_done(s, RULE_B2, "starting primary after failure");
	}
	if (s->v->watchdog_armed)
		plan_add(s, HA_WATCHDOG_OFF);
	if (pg_control_shows_crash(&s->v->files->control)) {
		if (pg_files_are_unstarted_copy(f))
			plan_note(s, HA_LOG_INFO,
				"Skipping single-user crash recovery because backup_label exists rule=B4");
		else if (plan_crash_recovery(s))
			return true;
	}
	return plan_reread(s, STAGE_RECOVER, RULE_B5);
}

bool crashed_polled(struct step *s, bool possible)
{
	if (!possible)
		return recover(s, 0);
	if (switchover_removal_pending(s))
		return true;
	plan_note(s, HA_LOG_INFO, "Primary crashed. Failing over.");
	plan_add(s, HA_WATCHDOG_OFF);
	/* Run on_stop here, because a demotion skips it if PostgreSQL is already down. */
	plan_on_stop(s);
	plan_demote(s, DEMOTE_IMMEDIATE);
	return plan_done(s, RULE_B1, "stopped PostgreSQL to fail over after a crash");
}

bool rule_crashed(struct step *s)
{
	if (!s->has_lock || !lease_is_usable(s))
		return recover(s, 0);
	if (s->set->primary_start_timeout_ms == 0) {
		if (successors_poll(s, POLL_CRASHED, false))
			return true;
		return recover(s, 0);
	}
	return recover(s, s->set->primary_start_timeout_ms);
}

/* Cancels a switchover after the shutdown, and starts PostgreSQL as the primary again. No standby
 * received the shutdown checkpoint, so the candidate might lack acknowledged commits (X6, S15). */
static bool undo_switchover(struct step *s)
{
	if (s->c->failover_present) {
		struct ha_action *a = plan_add(s, HA_CLEAR_FAILOVER);
		a->cas.version = s->c->failover_version;
	}
	sync_start_strict(s);
	struct ha_action *a = plan_task(s, TASK_START_PRIMARY);
	a->task.start.role = PG_ROLE_PRIMARY;
	a->task.timeout_ms = s->set->primary_start_timeout_ms;
	s->m->postgres.recovering = true;
	demotion_forget(s);
	failover_request_undone(s);
	rewind_forget(s);
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_X6,
		"%s: no member received the shutdown checkpoint, continuing as the leader",
		failover_request_name(s));
}

/* Whether to undo a switchover after the shutdown, because the standbys may lack commits. The
 * leader releases its key once a candidate confirms the shutdown checkpoint, so a key that is still
 * held means that none did. A manual failover is never undone, because it accepts the loss of
 * commits. Nor is a switchover in a standby cluster, which has no commits of its own. */
static bool switchover_failed(const struct step *s)
{
	const struct pg_control *k = &s->v->files->control;
	/* If a slow shutdown was changed to an immediate one, PostgreSQL did not wait for its WAL
	 * to be sent. With asynchronous replication the standbys may then lack commits, so undo the
	 * switchover even without a clean shutdown in pg_control (X98). */
	bool cut = s->m->outage.stop_cut && !s->sync_active && !s->v->files->standby_signal &&
		   !s->v->files->recovery_conf;
	return lease_is_usable(s) && !s->standby && !site_superseded(s) && !failover_is_manual(s) &&
	       k->valid && (k->state == PG_DB_SHUTDOWNED || cut);
}

/* Delays the start until the new leader is promoted, because the divergence check needs its new
 * timeline. A standby started earlier might have to stop again for pg_rewind. A switchover causes
 * no divergence, and skips this wait. */
static bool waits_for_promotion(struct step *s)
{
	char source[LIMIT_NAME];
	int64_t until_ms = s->m->demote.ended_ms + PROMOTION_MS;
	if (s->m->demote.mode == DEMOTE_GRACEFUL || s->m->rewind.state != REWIND_CHECK ||
		!rewind_allowed(s) || rewind_source_is_primary(s) || !rewind_source(s, source) ||
		s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(
		s, RULE_4_2, "waiting until %s is promoted, to check for divergence", source);
}

/* After a switchover, briefly delays the old leader's start, which could slow the promotion on a
 * shared machine or disk. Synchronous mode skips the delay: commits may need this standby. */
static bool lets_successor_go_first(struct step *s)
{
	int64_t until_ms = s->m->demote.ended_ms + SUCCESSOR_MS;
	if (s->m->demote.mode != DEMOTE_GRACEFUL || s->sync != SYNC_OFF || s->has_lock ||
		rewind_source_is_primary(s) || s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(s, RULE_4_2, "waiting until %s is promoted", s->leader);
}

/* Finishes a demotion: releases the leader key if still held, then starts a standby (rule 4.2). */
bool rule_after_demotion(struct step *s)
{
	enum ha_demote_mode mode = s->m->demote.mode;
	if (mode == 0 || mode == DEMOTE_SHUTDOWN)
		return false;
	/* Keep PostgreSQL stopped after a failed bootstrap. A bootstrap from a backup begins in
	 * recovery, so a restarted worker could mistake a running standby for a bootstrap that is
	 * still in progress (X30). */
	if (s->m->bootstrap.running && !s->m->bootstrap.publish_tried &&
		s->m->bootstrap.result == TASK_RESULT_FALSE) {
		s->plan->verdict = VERDICT_DROP;
		return plan_done(s, RULE_X30,
			"the bootstrap has failed, waiting for the DCS to release the leader key");
	}
	if (s->m->demote.ended_ms == 0)
		s->m->demote.ended_ms = s->v->now_ms;
	bool releases = mode == DEMOTE_GRACEFUL || mode == DEMOTE_IMMEDIATE;
	if (mode == DEMOTE_GRACEFUL && switchover_failed(s))
		return undo_switchover(s);
	if (releases && s->has_lock) {
		/* The key is still held after the demotion. Repeat the release only once a second,
		 * to leave the DCS time to respond (X7, X48). */
		int64_t again_ms = s->m->demote.release_again_ms;
		s->plan->verdict = VERDICT_DROP;
		if (again_ms != 0 && s->v->now_ms < again_ms) {
			plan_wake(s, again_ms);
			return plan_done(s, RULE_X7, "waiting for the leader key to expire");
		}
		if (switchover_removal_pending(s))
			return true;
		plan_add(s, HA_RELEASE);
		release_waits(s, RELEASE_AGAIN_MS);
		return plan_done(s, RULE_X7, "released leader key after demotion");
	}
	bool leads = s->standby && s->has_lock;
	if (mode == DEMOTE_OFFLINE || s->v->store == STORE_FAILING) {
		if (s->v->watchdog_armed)
			plan_add(s, HA_WATCHDOG_OFF);
		sync_prepare_standby(s);
		/* The leader is unknown without the DCS, so start without an upstream. In a standby
		 * cluster, the remote primary can still be the upstream. */
		start_in_recovery(s, TASK_FOLLOW_AFTER_DEMOTION,
			leads ? PG_ROLE_STANDBY_LEADER : PG_ROLE_REPLICA,
			standby_target(s) ? HA_TARGET_REMOTE : "", 0);
		return plan_done(s, RULE_4_2, "starting after demotion");
	}
	int64_t until_ms = s->m->demote.ended_ms + 2000;
	if (releases && s->unlocked && s->v->now_ms < until_ms) {
		/* Wait up to two seconds for another member to take the leader key, so that
		 * PostgreSQL starts with the new leader as its upstream. */
		plan_wake(s, until_ms);
		return plan_done(s, RULE_4_2, "waiting for a new leader after demotion");
	}
	if (pg_control_shows_crash(&s->v->files->control) && s->v->can_rewind &&
		!pg_files_are_unstarted_copy(s->v->files) && plan_crash_recovery(s))
		return true;
	if (lost_wal_delays_start(s) || rewind_step(s) || waits_for_promotion(s) ||
		lets_successor_go_first(s))
		return true;
	char target[LIMIT_NAME];
	if (!follow_target(s, target))
		target[0] = '\0';
	sync_prepare_standby(s);
	start_in_recovery(s, TASK_FOLLOW_AFTER_DEMOTION,
		leads ? PG_ROLE_STANDBY_LEADER : PG_ROLE_REPLICA, target, 0);
	return plan_done(s, RULE_4_2, "starting after demotion");
}
