/* Starts the member's own server without background workers. See render.h and
 * common/model/held_work.h. Worker process. */
#include "common/config/load/dynamic.h"
#include "common/config/params.h"
#include "common/core/log.h"
#include "common/model/held_work.h"
#include "worker/postgres/config/render.h"

/* A custom bootstrap makes a copy, of which nothing is known before its server runs. */
bool render_holds_workers(const struct pgctx *p)
{
	return dynamic_bool(p->pg, HOLD_WORKERS_KEY, p->bootstrapping && p->custom_bootstrap);
}

/* max_worker_processes = 0 holds all workers. But a standby needs the value of its primary, and
 * keeps it after a promotion. pg_cron then finds no database with jobs; only its newest versions
 * have a switch. */
void render_add_holds(const struct pgctx *p, const json_t *params, struct host_cmd *postmaster)
{
	json_int_t workers = json_integer_value(params_get(params, "max_worker_processes"));
	if (render_holds_workers(p) || p->holds_subscriptions)
		host_cmd_arg(postmaster, "--max_logical_replication_workers=0");
	if (render_holds_workers(p) && workers > 0)
		host_cmd_arg(postmaster, "--cron.database_name=held_by_pgregent");
}

void render_log_detached(const PGresult *res)
{
	for (int i = 0; i < PQntuples(res); i++)
		log_warning(
			"detached a subscription from its slot, because it could skip rows subscription=%s slot=%s",
			PQgetvalue(res, i, 0), PQgetvalue(res, i, 1));
}
