/* What only the local socket serves: what this agent is doing, and its upgrade in place. Worker
 * process. */
#include <inttypes.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/ext/json.h"
#include "worker/requests/parts.h"

void local_status(struct requests *rq, uint64_t id)
{
	static const char *const upgrades[] = { "none", "done", "rolled back" };
	int64_t now_ms = clock_boot_ms();
	int64_t left_ms = keeper_lease_until_ms(&rq->store->keeper) - now_ms;
	uint32_t upgrade =
		rq->g->welcome.upgrade < ARRAY_LEN(upgrades) ? rq->g->welcome.upgrade : 0;
	json_auto_t *o = json_pack("{s:s,s:s,s:s,s:s,s:s,s:s,s:I,s:I,s:s,s:I,s:I,s:s}", "scope",
		rq->g->welcome.scope, "name", rq->g->welcome.name, "role",
		pg_role_word(rq->server->pg.role), "state", pg_state_word(rq->server->pg.state),
		"task", ha_task_word(rq->server->task), "last_decision", rq->g->wake.decision,
		"lease_left_ms", (json_int_t)(left_ms > 0 ? left_ms : 0), "incarnation",
		(json_int_t)rq->g->welcome.incarnation, "version", PGREGENT_VERSION,
		"supervisor_pid", (json_int_t)getppid(), "supervisor_started_ms",
		(json_int_t)rq->g->welcome.started_ms, "upgrade", upgrades[upgrade]);
	AUTO_FREE char *text = o != NULL ? json_python(o) : NULL;
	requests_answer(rq, id, text != NULL ? 200 : 503, API_JSON, text != NULL ? text : "{}");
}

static void on_upgrade(struct host *h, const struct host_reply *r, void *arg)
{
	struct requests *rq = arg;
	(void)h;
	bool good = r->code == ANSWER_OK;
	log_line(good ? LOG_INFO : LOG_ERROR, "upgrade: %s", r->text);
	if (good)
		link_expect_exec(rq->g);
	requests_answer(rq, rq->upgrade_id,
		good			    ? 200
		: r->code == ANSWER_REFUSED ? 412
					    : 503,
		API_TEXT, r->text);
	rq->upgrade_id = 0;
}

void local_upgrade(struct requests *rq, uint64_t id)
{
	if (rq->upgrade_id != 0) {
		requests_answer(rq, id, 503, API_TEXT, "an upgrade is under way");
		return;
	}
	rq->upgrade_id = id;
	host_upgrade(&rq->server->host, on_upgrade, rq);
}
