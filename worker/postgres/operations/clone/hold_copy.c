/* What a new cluster of a custom bootstrap must not do in its original's place. Its server runs
 * with its workers held meanwhile. Worker process. */
#include "common/core/log.h"
#include "common/model/held_work.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/operations/clone/bootstrap.h"

#define BUSY_PAUSE_MS 20
#define STATEMENT_MS  30000

static void run(struct seq_hold_copy *s, const char *statement)
{
	pgctx_params_local(s->p, &s->p->sql, "0");
	co_sql(&s->co, &s->p->sql, statement, NULL, 0, STATEMENT_MS);
}

void seq_hold_copy_step(struct co *co)
{
	struct seq_hold_copy *s = (struct seq_hold_copy *)co;
	CO_BEGIN(co);
	while (pgc_busy(&s->p->sql) && !co->cancelled) {
		co_sleep(co, BUSY_PAUSE_MS);
		CO_WAIT(co);
	}
	run(s, DETACH_SUBSCRIPTIONS_SQL("true"));
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not detach the subscriptions: %s", co->note);
	render_log_detached(co->res);
	run(s, "SELECT CASE WHEN " DATA_WAS_USED_SQL " THEN " WORKER_LIBRARIES_SQL " END");
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1)
		CO_RETURN(co, false, "could not read shared_preload_libraries: %s", co->note);
	if (!PQgetisnull(co->res, 0, 0)) {
		log_warning(
			"holding the background workers of this copy until postgresql." HOLD_WORKERS_KEY
			" is removed libraries=%s",
			PQgetvalue(co->res, 0, 0));
		s->hold_workers(s->arg);
	}
	CO_RETURN(co, true, "done");
	CO_END(co);
}
