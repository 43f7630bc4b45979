/* The steps before and after the HA rules' part of the agent's shutdown. In a cluster of pgregent
 * init the member first waits for open transactions, and serves as usual meanwhile. At the end the
 * pooler's clients leave, before the virtual IP does. Worker process. */
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/session_options.h"
#include "worker/postgres/client/co_sql.h"
#include "worker/worker.h"

#define WAIT_MS 30000
#define SQL_MS	2000
#define POLL_MS 200
/* A transaction that has begun after the signal is waited for once it has this age. Shorter ones
 * finish when the server or the pooler is drained. */
#define LONG_MS 1000

/* On another member only the sessions from this machine are lost. A commit that waits for a standby
 * that long would wait in vain. */
static const char oldest_sql[] =
	"SELECT format('pid %s, user %s, database %s%s', pid, usename, datname,"
	" ', application ' || nullif(application_name, '')) FROM pg_stat_activity"
	" WHERE backend_type IN ('client backend', 'pg_cron') AND " NOT_OF_THE_AGENT
	" AND xact_start < clock_timestamp() - $1::int * interval '1 ms'"
	" AND wait_event IS DISTINCT FROM 'SyncRep'"
	" AND ($2::bool OR client_addr = inet_client_addr()) ORDER BY xact_start LIMIT 1";

static void begin_shutdown(struct co *co, void *arg)
{
	struct worker *w = arg;
	(void)co;
	for (unsigned i = 0; i < ARRAY_LEN(w->graceful.conns); i++)
		pgc_close(&w->graceful.conns[i]);
	w->graceful.waits_for[0] = '\0';
	w->shutdown_asked = true;
	pooler_shutdown(&w->pooler);
	citus_shutdown(w->server.citus);
	turn_want(&w->g, "shutdown");
}

/* The servers are those of the pools, and then the local one. Returns false if there is nothing to
 * ask at that place. */
static bool ask_server(struct graceful_stop *s)
{
	struct worker *w = s->worker;
	struct pgc *conn = &s->conns[s->server];
	bool local = s->server == POOL_COUNT;
	int64_t since_ms = clock_boot_ms() - s->began_ms;
	char age[24];
	if (local) {
		if (w->server.pg.state != PG_STATE_RUNNING)
			return false;
		pgctx_params_local(&w->server.pg, conn, "2000");
	} else {
		const struct pool *pool = &w->pooler.pools[s->server];
		const struct pool_server *to = &pool->route.server;
		if (pool->process.pid == 0 || !pool->route.usable ||
			str_eq(to->member, w->g.welcome.name) ||
			!pgctx_params_remote(
				&w->server.pg, conn, "superuser", "", to->host, to->port))
			return false;
	}
	snprintf(age, sizeof(age), "%d", (int)(since_ms < LONG_MS ? since_ms : LONG_MS));
	co_sql(&s->co, conn, oldest_sql, (const char *[]){ age, local ? "t" : "f" }, 2, SQL_MS);
	return true;
}

/* The supervisor takes any answer as a sign that the shutdown makes progress. */
static void report_wait(struct graceful_stop *s, const char *transaction)
{
	struct worker_base *g = &s->worker->g;
	bool first = s->waits_for[0] == '\0';
	utf8_copy(s->waits_for, sizeof(s->waits_for), transaction);
	utf8_repair(s->waits_for, '?');
	link_send(g, MSG_ANSWER, 0, &(struct msg_answer){ .code = ANSWER_OK }, NULL, 0, NULL, 0);
	if (!first)
		return;
	AUTO(buf) shown = BUF_INIT(2048);
	buf_add_shown(&shown, s->waits_for);
	log_info("waiting up to %d s for open transactions before the shutdown: %s", WAIT_MS / 1000,
		buf_str(&shown));
	turn_want(g, "shutdown");
}

/* A server that does not respond is not waited for. */
static void wait_step(struct co *co)
{
	struct graceful_stop *s = (struct graceful_stop *)co;
	CO_BEGIN(co);
	for (s->server = 0; s->server <= POOL_COUNT && !s->worker->g.set.pause; s->server++) {
		while (ask_server(s)) {
			CO_WAIT(co);
			if (!co->ok)
				log_info("could not look for open transactions: %s", co->note);
			if (!co->ok || PQntuples(co->res) == 0)
				break;
			report_wait(s, PQgetvalue(co->res, 0, 0));
			if (clock_boot_ms() >= s->began_ms + WAIT_MS) {
				log_warning(
					"a transaction is still open after %d s, and the shutdown ends it",
					WAIT_MS / 1000);
				CO_RETURN(co, true, "late");
			}
			co_sleep(co, POLL_MS);
			CO_WAIT(co);
		}
	}
	CO_END(co);
}

void graceful_stop_begin(struct worker *w)
{
	struct graceful_stop *s = &w->graceful;
	if (s->worker != NULL)
		return;
	log_info("shutdown requested");
	link_notify(&w->g, "STOPPING=1");
	s->worker = w;
	s->began_ms = clock_boot_ms();
	for (unsigned i = 0; i < ARRAY_LEN(s->conns); i++)
		pgc_init(&s->conns[i], &w->g.loop, "shutdown");
	if (json_is_true(json_path(w->g.tree, "raft.managed")))
		co_start(&s->co, &w->server.host, wait_step, begin_shutdown, w);
	else
		begin_shutdown(NULL, w);
}

void graceful_stop_follow(struct worker *w)
{
	if (w->pooler.drain.began_ms == 0)
		return;
	execute_shutdown_due(w);
	if (w->shutdown_begun && !vip_holds(&w->vip))
		pooler_drain_end(&w->pooler);
}
