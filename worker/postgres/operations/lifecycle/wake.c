/* See wake.h. */
#include "worker/postgres/operations/lifecycle/wake.h"

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/postgres/pgctx.h"

#define FIRST_VERSION_WITHOUT_RACE 16
#define ANSWER_MS		   1000

/* The old walreceiver exits within milliseconds, and later on a busy machine. */
static const int64_t delays_ms[] = { 500, 2000 };

static void wake_later(struct pgctx *p);

/* The attempt has woken the postmaster, whatever its result. */
static void on_answer(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	(void)f, (void)res, (void)text, (void)arg;
	pgc_close(c);
}

static void on_due(struct loop *l, void *arg)
{
	struct pgctx *p = arg;
	struct pgc *conn = &p->wake.conn;
	struct err err = ERR_INIT;
	(void)l;
	if (p->state != PG_STATE_RUNNING || p->h->pg.state != PG_PROC_RUNNING || pgc_busy(conn))
		return;
	pgctx_params_local(p, conn, "1000");
	if (pgc_exec(conn, "SELECT 'wake the postmaster'", NULL, 0, clock_boot_ms() + ANSWER_MS,
		    on_answer, NULL, &err) != ERR_OK)
		log_debug("could not wake the postmaster: %s", err.text);
	p->wake.count++;
	wake_later(p);
}

static void wake_later(struct pgctx *p)
{
	if (p->wake.count < ARRAY_LEN(delays_ms))
		loop_timer_set(p->loop, &p->wake.timer, clock_boot_ms() + delays_ms[p->wake.count],
			on_due, p);
}

void wake_for_walreceiver(struct pgctx *p)
{
	if (p->major >= FIRST_VERSION_WITHOUT_RACE || p->target.host[0] == '\0')
		return;
	p->wake.count = 0;
	wake_later(p);
}
