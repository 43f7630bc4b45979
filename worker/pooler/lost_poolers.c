/* Ends the local server's sessions from a machine that ran a pooler and is lost, because their
 * transactions keep their locks. The evidence is the kernel's, not the DCS's: a pooler serves on
 * while its agent is stopped. One connection with keepalives is enough to show the loss, so a
 * session that has reset its own is ended too. Worker process. */
#include <stdio.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "worker/pooler/parts.h"

#define LOOK_MS	     2000
#define STATEMENT_MS 5000

/* A session that is younger than the silence shows that the machine has come back. */
static const char terminate_sql[] =
	"SELECT host(client_addr), count(*) FILTER (WHERE pg_terminate_backend(pid))"
	" FROM (SELECT pid, client_addr FROM pg_stat_activity"
	" WHERE backend_type = 'client backend' AND client_addr IN (SELECT client_addr"
	" FROM pg_stat_activity WHERE client_addr = ANY (string_to_array($1, ',')::inet[])"
	" GROUP BY 1 HAVING bool_or(usename = $2)"
	" AND max(backend_start) < now() - $3::interval)) AS lost GROUP BY client_addr";

/* False: no machine is silent, which costs no statement. */
static bool terminate_sessions(struct pooler *pl)
{
	struct lost_poolers *lost = &pl->lost;
	int64_t port;
	if (pl->set.section == NULL || pl->pg->state != PG_STATE_RUNNING ||
		!str_to_i64(pl->pg->local_port, &port))
		return false;
	json_auto_t *silent = silent_peers(pl, (int)port, 0);
	AUTO(buf) addresses = BUF_INIT(LIMIT_IPC_FRAME);
	const char *address;
	char silence[32];
	json_t *value;
	json_object_foreach(silent, address, value)
	{
		buf_addf(&addresses, "%s%s", addresses.len > 0 ? "," : "", address);
	}
	if (addresses.len == 0)
		return false;
	snprintf(
		silence, sizeof(silence), "%lld ms", (long long)silent_peers_limit_ms(&pl->g->set));
	pgctx_params_local(pl->pg, &lost->conn, DEFAULT_AS_TEXT(STATEMENT_MS));
	co_sql(&lost->co, &lost->conn, terminate_sql,
		(const char *const[]){ buf_str(&addresses), pl->set.user, silence }, 3,
		STATEMENT_MS);
	return true;
}

static void take_result(struct pooler *pl)
{
	const struct co *co = &pl->lost.co;
	int64_t count;
	if (!co->ok && !pl->lost.has_failed)
		log_warning("could not terminate the sessions of a lost pooler, retrying: %s",
			co->note);
	pl->lost.has_failed = !co->ok;
	for (int row = 0; co->ok && row < PQntuples(co->res); row++) {
		if (str_to_i64(PQgetvalue(co->res, row, 1), &count) && count > 0)
			event(pl->g, EVENT_POOLER_SESSIONS_TERMINATED, .count = count,
				.client = PQgetvalue(co->res, row, 0));
	}
	pgc_close(&pl->lost.conn);
}

static void run(struct co *co)
{
	struct pooler *pl = ((struct lost_poolers *)co)->pooler;
	CO_BEGIN(co);
	for (;;) {
		co_sleep(co, LOOK_MS);
		CO_WAIT(co);
		if (!terminate_sessions(pl))
			continue;
		CO_WAIT(co);
		take_result(pl);
	}
	CO_END(co);
}

void lost_poolers_start(struct pooler *pl)
{
	pl->lost.pooler = pl;
	pgc_init(&pl->lost.conn, &pl->g->loop, "lost poolers");
	co_start(&pl->lost.co, pl->pg->h, run, NULL, NULL);
}
