/* How the supervisor ends. Supervisor only. See ending.h. */
#include "supervisor/ending.h"

#include "common/core/log.h"
#include "common/core/ipc/supervisor_contract.h"
#include "supervisor/sup.h"

#define WORKER_MS   30000 /* without progress: no stop ordered, no job running, nothing said */
#define WORKER_DIES 3	  /* workers that may die while they shut down */
#define STOP_MS	    60000 /* our own fast stop; then immediate, then the fence */
#define HELPERS_MS  3000  /* SIGTERM to SIGKILL of helpers */
#define STORE_MS    3000  /* more for the store, which is needed until the others are gone */

static void send_order(struct sup *s, uint32_t kind)
{
	struct msg_order o = { .kind = kind, .deadline_ms = s->now_ms + WORKER_MS };
	helper_send(s, HELPER_WORKER, MSG_ORDER, 0, &o, NULL, 0, NULL, 0);
}

void ending_reload(struct sup *s)
{
	log_info("reload requested: forwarding it to the worker");
	if (s->end.phase == END_NO)
		send_order(s, ORDER_RELOAD);
}

void ending_begin(struct sup *s, const char *why)
{
	if (s->end.phase != END_NO) {
		log_info("%s: already shutting down", why);
		return;
	}
	log_info("shutdown: %s", why);
	notify_send(&s->notify, "STOPPING=1");
	s->end.phase = END_ORDERED;
	s->end.progress_ms = s->now_ms;
	s->end.worker_restarts = s->helpers[HELPER_WORKER].restarts;
	if (s->helpers[HELPER_WORKER].state == HELPER_READY)
		ending_tell_worker(s);
	sup_publish(s);
}

void ending_tell_worker(struct sup *s)
{
	if (s->end.phase == END_ORDERED)
		send_order(s, ORDER_SHUTDOWN);
}

void ending_progress(struct sup *s)
{
	s->end.progress_ms = s->now_ms;
}

static void stop_postgres(struct sup *s, const char *why)
{
	s->end.phase = END_POSTGRES;
	jobs_cancel_all(s);
	if (s->guard.pm_state != PG_PROC_NONE && !s->end.leave_postgres)
		postmaster_stop_self(s, PG_STOP_FAST, STOP_MS, why);
}

void ending_worker_done(struct sup *s, const struct msg_shutdown_done *m)
{
	if (s->end.phase > END_ORDERED)
		return;
	log_info("worker finished its shutdown leave_postgres=%u exit_code=%u", m->leave_postgres,
		m->exit_code);
	if (s->end.phase == END_NO)
		notify_send(&s->notify, "STOPPING=1");
	s->end.exit_code = m->exit_code <= 255 ? (int)m->exit_code : 1;
	/* Left alone only where nobody would miss an enforcer: in pause, or a standby; or where
	 * another agent is one, and ours has changed nothing yet. */
	bool harmless = s->want.fence_at_ms == INT64_MAX ||
			(s->guard.policy == POLICY_PAUSED && s->guard.short_epoch == 0) ||
			(s->guard.kind == PG_START_STANDBY && !s->guard.promote_sent) ||
			(m->leave_postgres == LEAVE_AS_FOUND && s->pm.foreign && s->pm.as_found);
	if (m->leave_postgres != 0 && !harmless)
		log_warning("not leaving PostgreSQL running: it may accept writes, and no process "
			    "would enforce the lease");
	s->end.leave_postgres = m->leave_postgres != 0 && harmless;
	stop_postgres(s, "the worker exited without stopping it");
}

/* The worker is at it while it has ordered a stop, or runs a job (before_stop), or has said
 * something lately. */
static bool worker_gave_up(const struct sup *s, int64_t now_ms)
{
	if (s->helpers[HELPER_WORKER].restarts - s->end.worker_restarts >= WORKER_DIES)
		return true;
	bool busy = s->guard.pm_state == PG_PROC_STOPPING || jobs_running(&s->jobs) > 0;
	return !busy && now_ms >= s->end.progress_ms + WORKER_MS;
}

static void end_helpers(struct sup *s, int64_t now_ms)
{
	s->end.phase = END_HELPERS;
	s->end.until_ms = now_ms + HELPERS_MS;
}

void ending_tick(struct sup *s, int64_t now_ms)
{
	if (s->end.phase == END_ORDERED && worker_gave_up(s, now_ms))
		stop_postgres(s, "the worker did not finish the shutdown in time");
	if (s->guard.pm_state == PG_PROC_STOPPING || jobs_running(&s->jobs) > 0)
		s->end.progress_ms = now_ms;
	bool postgres_done = s->guard.pm_state == PG_PROC_NONE || s->end.leave_postgres;
	if (s->end.phase == END_POSTGRES && postgres_done && jobs_running(&s->jobs) == 0)
		end_helpers(s, now_ms);
	bool poolers_gone = s->end.phase == END_HELPERS && poolers_end(s);
	/* Helpers first: one that sees both enforcers gone kills PostgreSQL, which may be left
	 * running. */
	if (s->end.phase == END_HELPERS && helpers_end(s, s->end.until_ms, now_ms) &&
		kept_end(s, s->end.until_ms + STORE_MS, now_ms) && poolers_gone) {
		s->end.phase = END_DEADMAN;
		s->end.until_ms = now_ms + HELPERS_MS;
		deadlink_end(s);
	}
	if (s->end.phase != END_DEADMAN || !deadlink_gone(s))
		return;
	/* What is left running must not be killed by the kernel when the last holder closes the
	 * pipe. */
	if (s->pm.pid != 0 && s->end.leave_postgres)
		postmaster_release(s);
	s->end.phase = END_DONE;
}

int64_t ending_next_ms(const struct sup *s)
{
	switch (s->end.phase) {
	case END_ORDERED:
		return s->now_ms + 1000; /* each look at a stop or job counts as progress */
	case END_HELPERS:
	case END_DEADMAN: return s->now_ms < s->end.until_ms ? s->end.until_ms : s->now_ms + 100;
	default: return INT64_MAX;
	}
}
