/* One HA turn: gather facts, decide (ha_step), carry out, wait for what was asked.
 * Event-driven first, loop_wait second. Worker process. Nothing is decided here but when to ask. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/ha/lease/keeper_state.h"
#include "worker/server/observe.h"
#include "worker/server/task/progress.h"
#include "worker/server/task/task.h"
#include "worker/store/keeper.h"
#include "worker/worker.h"

/* Facts that are not in by then are decided without; the rules know how old what they see is. */
#define GATHER_SQL_MS                                                                              \
	2500 /* the fact query's own limit is a little higher: a hung server is no news twice */
#define GATHER_FILES_MS 1000
#define SHARED_PART	20 /* of a loop_wait: so much earlier or later may a cycle begin */

static void arm(struct worker *w)
{
	int64_t at_ms = w->g.wake.next_run_ms;
	if (w->mem.cycle.awaiting != AWAIT_NONE)
		at_ms = w->mem.cycle.await_deadline_ms != 0 ? w->mem.cycle.await_deadline_ms
							    : at_ms;
	if (w->g.wake.gathering)
		at_ms = w->gather_until_ms;
	wake_at(&w->g, at_ms);
}

/* Events may make a member decide very often; the log stays readable (worker/base/decision_log.h).
 * What is left out is there at level DEBUG. */
static void log_plan(struct worker *w)
{
	const struct ha_plan *p = &w->plan;
	int64_t now_ms = clock_boot_ms();
	for (unsigned i = 0; i < p->note_count; i++)
		turn_note(&w->g, (enum log_level)p->note_level[i], "%s", p->notes[i]);
	if (p->reason[0] == '\0')
		return;
	const char *owner = cluster_unlocked(w->store.c) ? "None" : w->store.c->leader;
	bool said =
		declog_decision(&w->g.wake.declog, owner, p->reason, now_ms, w->g.set.loop_wait_ms);
	if (w->store.fresh)
		log_line(said ? LOG_INFO : LOG_DEBUG, "Lock owner: %s; I am %s", owner,
			w->g.welcome.name);
	int level = p->log_level != 0 ? p->log_level : (int)LOG_INFO;
	log_line(said ? (enum log_level)level : LOG_DEBUG, "%s", p->reason);
	wake_decided(&w->g, p->reason);
}

/* What costs at rest is to wake up: one that the keeper needs anyway is shared. Where both have the
 * same beat one early cycle brings them together for good; else only a renewal nearby counts. */
static int64_t shared_ms(const struct worker *w, int64_t next_ms, int64_t now_ms)
{
	int64_t loop_ms = w->g.set.loop_wait_ms, near_ms = loop_ms / SHARED_PART;
	int64_t every_ms = keeper_renew_interval_ms(&w->store.keeper),
		at_ms = w->store.keeper.renew_at_ms;
	if (at_ms == 0 || every_ms <= 0)
		return next_ms;
	int64_t last_ms = next_ms + near_ms;
	if (at_ms < last_ms)
		at_ms += (last_ms - at_ms) / every_ms * every_ms;
	int64_t early_ms = loop_ms % every_ms == 0 ? loop_ms : near_ms;
	bool fits = at_ms > now_ms && at_ms >= next_ms - early_ms && at_ms <= last_ms;
	return fits ? at_ms : next_ms;
}

/* A cycle has ended: when is the next? */
static void plan_next(struct worker *w)
{
	int64_t now_ms = clock_boot_ms();
	int64_t next_ms = w->g.wake.next_run_ms + w->g.set.loop_wait_ms;
	if (next_ms <= now_ms || next_ms > now_ms + w->g.set.loop_wait_ms)
		next_ms = now_ms + w->g.set.loop_wait_ms;
	next_ms = shared_ms(w, next_ms, now_ms);
	if (w->plan.next_run_ms != 0 && w->plan.next_run_ms < next_ms)
		next_ms = w->plan.next_run_ms > now_ms ? w->plan.next_run_ms : now_ms;
	wake_plan(&w->g, next_ms);
}

static void decide(struct worker *w)
{
	bool begins = w->mem.cycle.awaiting == AWAIT_NONE;
	if (begins)
		w->view_at_ms = clock_boot_ms();
	view_build(w);
	struct ha_result result = wake_take(&w->g);
	if (w->view.task_ended != TASK_NONE)
		task_told(&w->server);
	ha_step(&w->view, &w->mem, &result, &w->plan);
	wake_await(&w->g, w->mem.cycle.awaiting);
	log_plan(w);
	heir_leave(&w->store, &w->view, &w->mem.failsafe);
	struct keeper_event verdict = {
		.kind = KEEPER_VERDICT, .verdict = w->plan.verdict, .at_ms = w->view_at_ms
	};
	keeper_event(&w->store, &verdict);
	if (w->plan.await == AWAIT_NONE)
		wake_stands(&w->g, w->plan.waits ? w->plan.reason : "");
	execute_plan(w);
	progress_follow(&w->server);
	explain_decided(&w->explain, &w->plan);
	if (w->plan.await == AWAIT_NONE) {
		plan_next(w);
		forecaster_decided(&w->forecaster);
		stale_page(&w->g);
	}
}

/* Ask for facts, or decide when they are in. */
static void advance(struct worker *w)
{
	int64_t now_ms = clock_boot_ms();
	/* A new worker may have its view of the store before a busy supervisor tells what runs. */
	if (!w->store.dcs || !w->server.host.told || w->g.wake.gathering)
		return;
	if (w->mem.cycle.awaiting != AWAIT_NONE && !w->g.wake.result.present) {
		if (w->mem.cycle.await_deadline_ms == 0 ||
			now_ms < w->mem.cycle.await_deadline_ms) {
			arm(w);
			return;
		}
		/* An awaited time has come; anything else has gone unanswered. */
		bool time = w->mem.cycle.awaiting == AWAIT_TIME;
		turn_result(
			&w->g, (struct ha_result){ .outcome = time ? HA_OUT_OK : HA_OUT_UNKNOWN });
		keeper_await(&w->store, KEEPER_OP_NONE);
	} else if (w->mem.cycle.awaiting == AWAIT_NONE && !w->g.wake.wanted &&
		   now_ms < w->g.wake.next_run_ms) {
		arm(w);
		return;
	}
	if (!w->g.wake.facts_in && !postponed_state_query(w)) {
		if (w->mem.cycle.awaiting == AWAIT_NONE && postponed_cycle(w))
			return;
		wake_gather(&w->g);
		observe_ask(&w->server);
		w->gather_until_ms = now_ms + (w->g.wake.sql_due ? GATHER_SQL_MS : GATHER_FILES_MS);
		if (w->g.wake.sql_due || w->g.wake.files_due) {
			arm(w);
			return;
		}
		wake_gathered(&w->g);
	}
	decide(w);
	arm(w);
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	struct worker *w = arg;
	if (w->g.wake.gathering && clock_boot_ms() >= w->gather_until_ms)
		wake_gathered(&w->g);
	advance(w);
}

void turn_init(struct worker *w)
{
	wake_init(&w->g, on_timer, w);
}

void turn_start(struct worker *w)
{
	wake_plan(&w->g, clock_boot_ms());
	turn_want(&w->g, "start");
}
