/* Closes the sessions of the local server between their transactions, before a fast shutdown. A
 * smart shutdown refuses new sessions meanwhile, and this connection keeps it from finishing. See
 * control.h. Worker process. */
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/model/session_options.h"
#include "worker/postgres/operations/lifecycle/control.h"

#define SESSIONS_MS 5000
#define SQL_MS	    1000
#define POLL_MS	    3

/* A transaction that is older than the whole wait has had its time before. */
#define SESSIONS                                                                                   \
	" FROM pg_stat_activity WHERE backend_type = 'client backend' AND " NOT_OF_THE_AGENT       \
	" AND coalesce(xact_start > clock_timestamp() - interval '5 s', true)"

static const char list_sql[] = "SELECT pid" SESSIONS;
/* A session that has just logged in is about to send its first statement. */
static const char close_sql[] =
	"SELECT CASE WHEN state = 'idle' AND backend_start < clock_timestamp() - interval '200 ms'"
	" THEN pg_terminate_backend(pid) END" SESSIONS;

void sessions_close_step(struct co *co)
{
	struct seq_stop_part *part = (struct seq_stop_part *)co;
	struct pgctx *p = part->stop->p;
	CO_BEGIN(co);
	pgctx_params_local(p, &p->sql, "1000");
	co_sql(co, &p->sql, list_sql, NULL, 0, 2 * SQL_MS);
	CO_WAIT(co);
	if (!co->ok || co->cancelled || PQntuples(co->res) == 0)
		CO_RETURN(co, true, "no sessions");
	log_info("closing the sessions between their transactions count=%d", PQntuples(co->res));
	co_pg_stop(co, PG_STOP_SMART, 0);
	CO_WAIT(co);
	part->until_ms = clock_boot_ms() + SESSIONS_MS;
	while (co->ok && !co->cancelled && clock_boot_ms() < part->until_ms) {
		co_sleep(co, POLL_MS);
		CO_WAIT(co);
		co_sql(co, &p->sql, close_sql, NULL, 0, SQL_MS);
		CO_WAIT(co);
		if (co->ok && PQntuples(co->res) == 0)
			break;
	}
	CO_END(co);
}
