/* What the list of subscriptions lacks: the state of their tables, which each database keeps for
 * itself, their lag, which only the publisher knows, and their errors, which are only in the log. A
 * run follows a sample, and checks a bounded number of subscriptions in turn. Worker process. */
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"
#include "worker/oneshot/check_subscription.h"
#include "worker/postgres/client/co_sql.h"
#include "worker/postgres/config/syncfs.h"

#define SQL_MS	     5000
#define JOB_MS	     12000
#define GRACE_MS     200
#define PER_RUN	     8
#define URGENT_MS    1000 /* between two checks of one that fails or copies, or on request */
#define LOG_MS	     4000 /* PostgreSQL tries again every 5 s */
#define QUIET_CYCLES 5

#define DETAILS_SQL(errors)                                                                        \
	"SELECT json_build_object('conninfo', subconninfo, 'slot', subslotname, 'enabled', "       \
	"subenabled,"                                                                              \
	" 'disables_on_error', to_jsonb(s)->'subdisableonerr', 'needs_password',"                  \
	" to_jsonb(s)->>'subpasswordrequired' = 'true'"                                            \
	" AND NOT (SELECT rolsuper FROM pg_roles WHERE oid = subowner),"                           \
	" 'has_workers', current_setting('max_logical_replication_workers') <> '0',"               \
	" 'log_file', pg_current_logfile(), 'errors', " errors ","                                 \
	" 'tables', (SELECT json_build_object('all', count(*), 'ready', count(*) FILTER"           \
	" (WHERE srsubstate IN ('s', 'r'))) FROM pg_subscription_rel WHERE srsubid = s.oid),"      \
	" 'worker', " SUBSCRIPTION_WORKER_SQL(                                                     \
		"relid IS NOT NULL") ")"                                                           \
				     " FROM pg_subscription s WHERE s.oid = $1::oid"

static const char details_sql[] = DETAILS_SQL("NULL");
static const char details_15_sql[] =
	DETAILS_SQL("(SELECT to_jsonb(e) FROM pg_stat_get_subscription_stats(s.oid) e)");

static bool is_wanted(const struct explain *ex)
{
	const struct server *srv = ex->server;
	return srv->probe.facts.valid && !srv->probe.facts.in_recovery && srv->task == TASK_NONE &&
	       ex->subscriptions.generation == srv->host.pg.generation &&
	       !ex->view->request.shutdown && ex->requests->upgrade_id == 0;
}

/* Chooses the one that has waited longest among those that are due. */
static bool choose_next(struct explain *ex)
{
	struct subscriptions *subs = &ex->subscriptions;
	const struct subscription *next = NULL;
	for (size_t i = 0; i < json_array_size(subs->listed); i++) {
		const struct subscription *s = &subs->all[i];
		const json_t *row = json_array_get(subs->listed, i);
		bool urgent = subs->requested_ms > s->checked_ms ||
			      (json_is_true(json_object_get(row, "enabled")) &&
				      (subscription_fails(s, row) || s->tables_ready != s->tables));
		if ((s->checked_ms == 0 ||
			    subs->began_ms - s->checked_ms >=
				    (urgent ? URGENT_MS
					    : QUIET_CYCLES * ex->g->set.loop_wait_ms)) &&
			(next == NULL || s->checked_ms < next->checked_ms))
			next = s;
	}
	subs->oid = next != NULL ? next->oid : 0;
	return next != NULL && subs->checked++ < PER_RUN && is_wanted(ex);
}

static void ask_details(struct explain *ex, struct subscription *s, const json_t *row)
{
	struct subscriptions *subs = &ex->subscriptions;
	char oid[24];
	snprintf(oid, sizeof(oid), "%" PRId64, s->oid);
	s->checked_ms = clock_boot_ms();
	pgctx_params_database(&ex->server->pg, &subs->conn, json_path_or_empty(row, "database"),
		" -c statement_timeout=4000 -c client_min_messages=error -c client_encoding=UTF8");
	co_sql(&subs->co, &subs->conn, ex->server->pg.major >= 15 ? details_15_sql : details_sql,
		(const char *[]){ oid }, 1, SQL_MS);
}

static void take_details(struct subscription *s, const json_t *row, const json_t *details)
{
	/* Version 19 has renamed the second counter. */
	int64_t copy_errors = json_path_int(details, "errors.sync_error_count") +
			      json_path_int(details, "errors.sync_table_error_count");
	struct worker_sample copy =
		subscription_worker_sample(json_object_get(details, "worker"), s->checked_ms);
	bool enabled = json_is_true(json_object_get(row, "enabled"));
	s->tables = json_path_int(details, "tables.all");
	s->tables_ready = json_path_int(details, "tables.ready");
	/* One without a slot cannot be enabled, and has a condition of its own. */
	s->disables_on_error = json_is_true(json_object_get(details, "disables_on_error")) &&
			       json_path_str(details, "slot") != NULL;
	s->errors = json_path_int(details, "errors.apply_error_count") + copy_errors;
	copy.progress = (uint64_t)s->tables_ready;
	copy.errors = copy_errors;
	if (enabled && s->tables_ready < s->tables && s->apply.failing_since_ms == 0)
		worker_watch_take(&s->copy, &copy);
	else
		s->copy = (struct worker_watch){ 0 };
	if (json_is_true(json_object_get(details, "enabled")) || s->errors < s->errors_when_well)
		s->errors_when_well = s->errors;
	if (!subscription_fails(s, row))
		s->logged_error[0] = '\0';
}

static void run_job(struct subscriptions *subs, json_t *request_taken)
{
	json_auto_t *request = request_taken;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char libexec[LIMIT_PATH] = "";
	if (syncfs_program(libexec, sizeof(libexec)))
		*strrchr(libexec, '/') = '\0';
	json_object_set(
		request, SUBSCRIPTION_REQUEST_CONNINFO, json_object_get(subs->details, "conninfo"));
	AUTO_FREE char *text = json_compact(request);
	host_cmd_argf(&cmd, "%s/pgregent-worker", libexec);
	host_cmd_arg(&cmd, CHECK_SUBSCRIPTION_OPTION);
	host_cmd_env(&cmd, CHECK_SUBSCRIPTION_REQUEST, text != NULL ? text : "");
	co_job(&subs->co, "subscription check", &cmd,
		JOB_KEEP_STDOUT | JOB_DIES_WITH_US | JOB_ROUTINE, JOB_MS, GRACE_MS);
}

/* The log has no database in a worker's lines, so two that fail under one name cannot be told
 * apart. */
static bool has_failing_namesake(const struct subscriptions *subs, const json_t *row)
{
	for (size_t i = 0; i < json_array_size(subs->listed); i++) {
		const json_t *other = json_array_get(subs->listed, i);
		if (other != row && subscription_fails(&subs->all[i], other) &&
			json_equal(json_object_get(other, "name"), json_object_get(row, "name")))
			return true;
	}
	return false;
}

static bool ask_log(struct explain *ex, struct subscription *s, const json_t *row)
{
	struct subscriptions *subs = &ex->subscriptions;
	const char *file = json_path_str(subs->details, "log_file");
	if (!subscription_fails(s, row) || has_failing_namesake(subs, row)) {
		s->logged_error[0] = '\0';
		return false;
	}
	if (s->checked_ms - s->searched_ms < LOG_MS)
		return false;
	s->searched_ms = s->checked_ms;
	json_t *path = file == NULL ? json_sprintf("/proc/%d/fd/2", (int)ex->server->host.pg.pid)
		       : file[0] == '/' ? json_string(file)
					: json_sprintf("%s/%s", ex->server->pg.data_dir, file);
	run_job(subs, json_pack("{s:O,s:b,s:o}", SUBSCRIPTION_REQUEST_NAME,
			      json_object_get(row, "name"), SUBSCRIPTION_REQUEST_COPIES,
			      s->copy.failing_since_ms != 0, SUBSCRIPTION_REQUEST_LOG_FILE, path));
	return true;
}

/* The agent contacts no publisher that PostgreSQL itself would not contact. */
static bool ask_publisher(struct subscriptions *subs)
{
	const json_t *details = subs->details;
	if (!json_is_true(json_object_get(details, "enabled")) ||
		!json_is_true(json_object_get(details, "has_workers")) ||
		json_path_str(details, "conninfo") == NULL)
		return false;
	run_job(subs, json_pack("{s:O,s:O}", SUBSCRIPTION_REQUEST_SLOT,
			      json_object_get(details, "slot"), SUBSCRIPTION_REQUEST_NEEDS_PASSWORD,
			      json_object_get(details, "needs_password")));
	return true;
}

/* An error stays while the failure lasts, also after its line has left the end of the log. */
static void take_log(struct subscription *s, const struct co *co)
{
	json_auto_t *result = co->ok ? json_read_str(buf_str(&co->data)) : NULL;
	if (s != NULL && json_path_str(result, SUBSCRIPTION_FIELD_ERROR) != NULL)
		utf8_copy(s->logged_error, sizeof(s->logged_error),
			json_path_str(result, SUBSCRIPTION_FIELD_ERROR));
}

static void take_publisher(struct subscription *s, const struct co *co)
{
	json_auto_t *result = co->ok ? json_read_str(buf_str(&co->data)) : NULL;
	if (s == NULL)
		return;
	s->lag_bytes = json_path_int(result, SUBSCRIPTION_FIELD_LAG_BYTES);
	s->lag_ms =
		json_object_get(result, SUBSCRIPTION_FIELD_LAG_BYTES) != NULL ? clock_boot_ms() : 0;
	utf8_copy(s->publisher_error, sizeof(s->publisher_error),
		json_path_or_empty(result, SUBSCRIPTION_FIELD_ERROR));
}

/* Each sample replaces the list, so the subscription is looked up again after each wait. */
static void run_step(struct co *co)
{
	struct explain *ex =
		(struct explain *)(void *)((char *)co - offsetof(struct explain, subscriptions.co));
	struct subscriptions *subs = &ex->subscriptions;
	const json_t *row = NULL;
	struct subscription *s = subscriptions_find(subs, subs->oid, &row);
	CO_BEGIN(co);
	do {
		s = subscriptions_find(subs, subs->oid, &row);
		ask_details(ex, s, row);
		CO_WAIT(co);
		json_decref(subs->details);
		subs->details = co->ok && PQntuples(co->res) == 1
					? json_read_repaired(PQgetvalue(co->res, 0, 0))
					: NULL;
		pgc_close(&subs->conn);
		if (s == NULL || subs->details == NULL)
			continue;
		take_details(s, row, subs->details);
		if (ask_log(ex, s, row)) {
			CO_WAIT(co);
			take_log(s, co);
		}
		if (is_wanted(ex) && ask_publisher(subs)) {
			CO_WAIT(co);
			take_publisher(s, co);
		}
	} while (choose_next(ex));
	CO_END(co);
}

static void on_run(struct co *co, void *arg)
{
	struct explain *ex = arg;
	(void)co;
	json_decref(ex->subscriptions.details);
	ex->subscriptions.details = NULL;
	explain_checked(ex);
}

void subscription_check_begin(struct explain *ex)
{
	struct subscriptions *subs = &ex->subscriptions;
	if (subs->listed == NULL || co_busy(&subs->co))
		return;
	if (subs->began_ms == 0)
		pgc_init(&subs->conn, &ex->g->loop, "service check");
	subs->began_ms = clock_boot_ms();
	subs->checked = 0;
	if (choose_next(ex))
		co_start(&subs->co, &ex->server->host, run_step, on_run, ex);
}
