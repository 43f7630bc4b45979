/* The stop of the local server, which tells early when pg_control says "shut down". Worker process.
 * See control.h. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/operations/lifecycle/control.h"

#define STOP_SOON_MS	  2
#define STOP_SOON_FOR_MS  500
#define BUSY_MAX_MS	  3000
#define CHECKPOINT_MAX_MS 3600000

void control_add_stopped(const struct pgctx *p, struct evidence *e)
{
	if (control_gone(p))
		evidence_add(e, EVIDENCE_STOPPED, clock_boot_ms(), "no postmaster");
}

static void on_control(struct seq_stop *s)
{
	const struct pg_control *c = &s->control.files.control;
	if (!c->valid || c->state != PG_DB_SHUTDOWNED || s->shutdown_seen)
		return;
	s->shutdown_seen = true;
	s->shutdown = *c;
	if (!control_gone(s->p) && s->on_shutdown != NULL)
		s->on_shutdown(s, c->checkpoint_lsn, s->arg);
}

/* The answer of files; true: pg_controldata has to be asked as well. */
static bool take_files(struct seq_stop *s)
{
	s->control.p = s->p;
	memset(&s->control.files, 0, sizeof(s->control.files));
	if (s->co.ok && s->co.data.len == sizeof(s->control.files))
		memcpy(&s->control.files, s->co.data.data, sizeof(s->control.files));
	return control_job_due(&s->control.files);
}

/* Whoever waits for "shut down" in pg_control waits for the next leader: a server with nothing left
 * to write says so within milliseconds, and ends much later. */
static bool expects_shutdown_soon(const struct seq_stop *s)
{
	return s->on_shutdown != NULL && !s->shutdown_seen &&
	       clock_boot_ms() - s->ordered_ms < STOP_SOON_FOR_MS;
}

/* When is pg_control read again? */
static int64_t next_look_ms(const struct seq_stop *s)
{
	return clock_boot_ms() + (!s->ordered			    ? 1000
					 : expects_shutdown_soon(s) ? STOP_SOON_MS
								    : 100);
}

static void watch_walsenders(struct seq_stop *s)
{
	const struct pg_control *c = &s->control.files.control;
	bool written = c->valid &&
		       (c->state == PG_DB_SHUTDOWNED || c->state == PG_DB_SHUTDOWNED_IN_RECOVERY);
	if (!s->ordered || s->mode != PG_STOP_FAST)
		return;
	if (expects_shutdown_soon(s) && c->valid && c->state == PG_DB_IN_PRODUCTION)
		walsenders_wake_checkpointer(&s->walsenders, s->p->h->pg.pid);
	walsenders_terminate_stalled(
		&s->walsenders, s->p->h->pg.pid, s->ordered_ms, written, clock_boot_ms());
}

static bool checkpoint_wanted(const struct seq_stop *s)
{
	return s->checkpoint && s->mode < PG_STOP_IMMEDIATE && s->p->state != PG_STATE_STARTING;
}

static int64_t checkpoint_ms(const struct seq_stop *s)
{
	return s->checkpoint_ms != 0 ? s->checkpoint_ms
	       : s->timeout_ms != 0  ? s->timeout_ms
				     : CHECKPOINT_MAX_MS;
}

/* A stop after a checkpoint has little left to write: the outage is shorter. */
static void checkpoint_step(struct co *co)
{
	struct seq_stop_part *c = (struct seq_stop_part *)co;
	struct pgctx *p = c->stop->p;
	CO_BEGIN(co);
	/* The statement that writes WAL for a switchover may still use the connection. */
	c->until_ms = clock_boot_ms() + BUSY_MAX_MS;
	while (pgc_busy(&p->sql) && clock_boot_ms() < c->until_ms && !co->cancelled) {
		co_sleep(co, STOP_SOON_MS);
		CO_WAIT(co);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	pgctx_params_local(p, &p->sql, "0");
	co_sql(co, &p->sql, p->major >= 19 ? "CHECKPOINT (FLUSH_UNLOGGED)" : "CHECKPOINT", NULL, 0,
		checkpoint_ms(c->stop));
	CO_WAIT(co);
	if (!co->ok)
		log_warning("could not run a checkpoint before the shutdown: %s", co->note);
	/* The statement still occupies the connection, which the next task needs. */
	if (co->cancelled)
		pgc_close(&p->sql);
	CO_END(co);
}

static bool abandons(struct seq_stop *s)
{
	s->abandoned = ((s->abandonable && s->co.cancelled) || s->refused) && !control_gone(s->p);
	return s->abandoned;
}

/* While commits are still accepted: the CHECKPOINT, the pause of the poolers, before_stop. */
static void prepare_step(struct co *co)
{
	struct seq_stop *s = ((struct seq_stop_part *)co)->stop;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	if (checkpoint_wanted(s) && !co->cancelled) {
		s->before = (struct seq_stop_part){ .stop = s };
		co_call(co, &s->before.co, checkpoint_step);
		CO_WAIT(co);
	}
	if (s->drain != NULL && s->mode < PG_STOP_IMMEDIATE && !co->cancelled) {
		s->drain(co, s->arg);
		CO_WAIT(co);
		s->refused = !co->ok && !co->cancelled;
	}
	if (abandons(s))
		CO_RETURN(co, false, "cancelled");
	pgctx_set_state(p, PG_STATE_STOPPING);
	if (control_hook(p, "before_stop") != NULL && s->mode < PG_STOP_IMMEDIATE) {
		control_hook_start(co, "before_stop", control_hook(p, "before_stop"),
			s->script_ms != 0 ? s->script_ms : p->set->ttl_ms);
		CO_WAIT(co);
		if (!co->ok)
			log_warning("before_stop: %s", co->note);
	}
	if (s->closes_sessions && s->mode == PG_STOP_FAST && !co->cancelled) {
		s->before = (struct seq_stop_part){ .stop = s };
		co_call(co, &s->before.co, sessions_close_step);
		CO_WAIT(co);
	}
	CO_END(co);
}

void seq_stop_step(struct co *co)
{
	struct seq_stop *s = (struct seq_stop *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->shutdown_seen = false;
	if (control_gone(p)) {
		pgctx_set_state(p, PG_STATE_STOPPED);
		CO_RETURN(co, true, "not running");
	}
	s->prepare = (struct seq_stop_part){ .stop = s };
	co_call(co, &s->prepare.co, prepare_step);
	CO_WAIT(co);
	if (abandons(s))
		CO_RETURN(co, false, "cancelled");
	pgctx_set_state(p, PG_STATE_STOPPING);
	/* The connections of our own would hold back a smart stop. */
	pgc_close(&p->sql);
	s->ordered = false;
	s->walsenders = (struct walsenders){ .end_archiver = s->skip_archive_backlog,
		.citus = p->set->citus };
	while (!control_gone(p)) {
		/* A supervisor that was stopped refuses what has become too old meanwhile: nobody
		 * stops PostgreSQL then unless the order is given again. */
		if (!s->ordered) {
			co_pg_stop(co, s->mode, s->timeout_ms);
			CO_WAIT(co);
			s->ordered = co->ok;
			s->ordered_ms = clock_boot_ms();
			if (control_gone(p))
				break;
			if (!s->ordered)
				log_warning(
					"could not request the shutdown of PostgreSQL: %s; trying again",
					co->note);
		}
		co_files(co, FILES_PROBE, 0, 0, 0, NULL, 0, 1000);
		CO_WAIT(co);
		if (take_files(s)) {
			co_call(co, &s->control.co, seq_control_step);
			CO_WAIT(co);
		}
		on_control(s);
		if (control_gone(p))
			break;
		watch_walsenders(s);
		co_wait_pg(co, next_look_ms(s));
		CO_WAIT(co);
	}
	/* The last word of pg_control, for whoever asked for it. */
	if (!s->shutdown_seen) {
		co_files(co, FILES_PROBE, 0, 0, 0, NULL, 0, 5000);
		CO_WAIT(co);
		if (take_files(s)) {
			co_call(co, &s->control.co, seq_control_step);
			CO_WAIT(co);
		}
		on_control(s);
	}
	pgctx_set_state(p, PG_STATE_STOPPED);
	if (!s->no_callback || co->cancelled)
		control_callback(p, "on_stop", p->role);
	CO_END(co);
}
