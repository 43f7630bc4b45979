/* Handles a manual failover that arrives while the leader runs a task, such as a restart, or while
 * its PostgreSQL is down (E-M). Outside maintenance mode and standby clusters, outage.c handles the
 * request instead if the leader accepts no commits. */
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/switchover/demotion.h"
#include "worker/ha/switchover/switchover.h"

/* Minimum time between two polls. It lets the DCS finish deleting a refused /failover request. */
#define POLL_AGAIN_MS 2000

static bool runs(const struct step *s)
{
	return s->v->proc == PG_PROC_RUNNING && !s->starting && !s->v->hung;
}

/* Whether the running demotion is graceful, as in a switchover, and not itself a manual failover.
 * While PostgreSQL still runs, a manual failover interrupts only a demotion of this kind. The other
 * kinds stop PostgreSQL soon anyway, unless before_stop is slow. */
static bool demotes_for_switchover(const struct step *s)
{
	return s->m->demote.mode == DEMOTE_GRACEFUL && !s->m->demote.for_failover;
}

/* Whether a manual failover is held up by a task, or because PostgreSQL is down. Otherwise the
 * ordinary rules handle the request (E, I). */
static bool request_waits(const struct step *s)
{
	const struct ha_view *v = s->v;
	if (!failover_is_manual(s) || !s->has_lock || outage_is_acted_on(s) ||
		s->m->bootstrap.running || v->request.shutdown || v->proc == PG_PROC_FENCING ||
		(s->paused && !s->primary) || pgu_holds_back(v) || restore_holds_back(v))
		return false;
	if (v->task == TASK_DEMOTE && runs(s))
		return demotes_for_switchover(s);
	return v->task != TASK_NONE || !s->pg_there;
}

/* How long a manual failover waits for the current task. A restart or demotion that has not begun
 * its stop is cancelled at once. Other tasks get time to finish, so that the stop can be clean. */
static int64_t patience_ms(const struct step *s)
{
	enum ha_task task = s->v->task;
	if (s->v->proc == PG_PROC_STOPPING)
		return demotion_patience_ms(s->set);
	bool prepares_stop =
		task == TASK_RESTART || task == TASK_DEMOTE || task == TASK_CHANGE_CONNINFO;
	return prepares_stop && runs(s) ? 0 : s->set->loop_wait_ms;
}

static bool request_due(struct step *s)
{
	struct ha_stall_memory *m = &s->m->stall;
	if (!request_waits(s)) {
		m->busy_since_ms = 0;
		return false;
	}
	if (m->busy_since_ms == 0)
		m->busy_since_ms = s->v->now_ms;
	int64_t at_ms = m->busy_since_ms + patience_ms(s);
	if (s->v->now_ms < at_ms)
		plan_wake(s, at_ms);
	return s->v->now_ms >= at_ms && s->v->lock == LOCK_HELD && s->v->store == STORE_OK;
}

bool rule_failover_interrupts(struct step *s)
{
	struct ha_stall_memory *m = &s->m->stall;
	if (!request_due(s))
		return false;
	if (s->v->now_ms < m->busy_polled_ms + POLL_AGAIN_MS) {
		plan_wake(s, m->busy_polled_ms + POLL_AGAIN_MS);
		return false;
	}
	m->busy_polled_ms = s->v->now_ms;
	if (successors_poll(s, POLL_BUSY_FAILOVER, false))
		return true;
	failover_request_refuse(s);
	return false;
}

/* Steps down for the manual failover, or deletes /failover if the poll found no successor. */
bool failover_interrupt_polled(struct step *s, bool possible)
{
	struct ha_memory *m = s->m;
	m->stall.busy_polled_ms = s->v->now_ms;
	if (!request_due(s) || poll_outdated(s))
		return cycle_again(s);
	if (!possible) {
		failover_request_refuse(s);
		return cycle_again(s);
	}
	/* Stop expecting a start, or a cancelled restart would count as a failed start (A11). */
	start_is_awaited(s, false);
	m->stall.busy_since_ms = 0;
	if (runs(s))
		return switchover_demote(s);
	outage_step_down(s);
	return plan_done(s, RULE_E_M, "manual failover: demoting myself");
}
