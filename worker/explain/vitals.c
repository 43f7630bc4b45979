/* A query for what goes wrong in PostgreSQL without affecting the HA rules: the archiver, waiting
 * commits, errors in its files. It shares the connection of the health checks, which fall back to
 * the HA cycle's query while it runs. Worker process. */
#include "common/config/sections/backup.h"
#include "common/core/clock.h"
#include "common/ext/json.h"
#include "common/model/commit_module.h"
#include "common/model/held_work.h"
#include "worker/explain/explain.h"
#include "worker/server/backup/archive_queue.h"
#include "worker/server/backup/expiry.h"

#define QUERY_MS	 3000
#define OVERDUE_MS	 30000 /* a sample outlasts timeouts for so long after the next was due */
#define INTERVAL_CYCLES	 6
#define RELOAD_CYCLES	 3 /* the files are written and read some time after the change */
#define CLIENTS_PERCENT	 95
#define REPLAY_LAG_BYTES (128LL * 1024 * 1024) /* seconds of replay on ordinary hardware */

/* pg_file_settings also reports a valid value that needs a restart as an error. The value of a
 * string setting is left out, because it may be a secret. A long statement also ends with a short
 * wait for the standbys, so a commit counts as waiting only if a second reading shows it too. */
static const char query[] =
	"WITH a AS (SELECT pid, datid, usesysid, backend_type, client_addr, query_start, "
	"wait_event, application_name,"
	" wait_event_type FROM pg_catalog.pg_stat_get_activity(NULL)),"
	" commits AS (SELECT pid FROM a WHERE wait_event = 'SyncRep'"
	" AND pg_catalog.clock_timestamp() - query_start > '1 s'),"
	" files AS (SELECT * FROM pg_catalog.pg_file_settings)"
	" SELECT pg_catalog.json_build_object("
	"'clients', (SELECT pg_catalog.count(*) FROM a WHERE backend_type = 'client backend'),"
	"'holder', (SELECT pg_catalog.json_build_object("
	"'role', pg_catalog.pg_get_userbyid(usesysid),"
	" 'database', (SELECT datname FROM pg_catalog.pg_database WHERE oid = datid),"
	" 'client', COALESCE(pg_catalog.host(client_addr), 'a local socket'), 'count', n)"
	" FROM (SELECT usesysid, datid, client_addr, pg_catalog.count(*) AS n FROM a"
	" WHERE backend_type = 'client backend' GROUP BY 1, 2, 3 ORDER BY n DESC, 1 LIMIT 1) most),"
	"'client_limit', pg_catalog.current_setting('max_connections')::int"
	" - COALESCE(pg_catalog.current_setting('reserved_connections', true)::int, 0)"
	" - pg_catalog.current_setting('superuser_reserved_connections')::int,"
	"'waiting_commits', CASE WHEN NOT EXISTS (TABLE commits) THEN 0"
	" WHEN pg_catalog.pg_sleep(0.1) IS NOT NULL THEN (SELECT pg_catalog.count(*)"
	" FROM pg_catalog.pg_stat_get_activity(NULL)"
	" WHERE wait_event = 'SyncRep' AND pid IN (TABLE commits)) END,"
	"'replay_wait', (SELECT wait_event_type || ':' || wait_event FROM a"
	" WHERE backend_type = 'startup' AND (wait_event_type = 'Lock'"
	" OR wait_event_type LIKE 'Buffer%' OR wait_event LIKE 'RecoveryConflict%')),"
	"'unsafe', (SELECT n FROM pg_catalog.unnest('{fsync,full_page_writes}'::text[]) n"
	" WHERE pg_catalog.current_setting(n) = 'off' LIMIT 1),"
	"'standby_delay', pg_catalog.current_setting('max_standby_streaming_delay'),"
	"'read_only', COALESCE((SELECT pg_catalog.split_part(s, '=', 2)"
	" FROM pg_catalog.pg_db_role_setting, pg_catalog.unnest(setconfig) s"
	" WHERE setrole = 0 AND setdatabase = 0 AND s ~* '^default_transaction_read_only='),"
	" (SELECT setting FROM files WHERE applied"
	" AND pg_catalog.lower(name) = 'default_transaction_read_only' LIMIT 1)) ~* '^(on|t|y|1)',"
	"'clock_ahead', (SELECT pg_catalog.json_build_object('name', name) FROM ("
	"SELECT application_name AS name, (pg_catalog.to_json(w) ->> 'reply_time')::timestamptz"
	" - pg_catalog.clock_timestamp() AS lead FROM pg_catalog.pg_stat_get_wal_senders() w"
	" JOIN a USING (pid) WHERE a.datid IS NULL OR a.datid = 0 UNION ALL"
	" SELECT 'its upstream server', last_msg_send_time - last_msg_receipt_time"
	" FROM pg_catalog.pg_stat_get_wal_receiver()) c"
	" WHERE lead > '" CLOCK_SKEW_MAX "' LIMIT 1),"
	"'background_work', pg_catalog.json_build_object('held', " WORKERS_HELD_SQL ","
	" 'libraries', " WORKER_LIBRARIES_SQL ", 'detached', (SELECT pg_catalog.count(*)"
	" FROM pg_catalog.pg_subscription WHERE subslotname IS NULL),"
	" 'subscriptions', (SELECT COALESCE(pg_catalog.json_agg(s), '[]') FROM ("
	"SELECT subname AS name, datname AS database, subslotname AS slot FROM "
	"pg_catalog.pg_subscription"
	" JOIN pg_catalog.pg_database d ON d.oid = subdbid ORDER BY 3 NULLS FIRST, 1 LIMIT 20) s)),"
	"'archive_rival', " BACKUP_RIVAL_SQL ","
	"'archive', (SELECT pg_catalog.json_build_object("
	"'mode', pg_catalog.current_setting('archive_mode'), 'count', archived_count,"
	"'last_wal', last_archived_wal, 'last_time', last_archived_time,"
	"'failed_wal', CASE WHEN last_failed_time > COALESCE(last_archived_time, '-infinity')"
	" THEN last_failed_wal END) FROM pg_catalog.pg_stat_archiver),"
	"'hba', (SELECT pg_catalog.json_build_object('line', line_number, 'error', error)"
	" FROM pg_catalog.pg_hba_file_rules WHERE type IS NULL LIMIT 1),"
	"'altered', (SELECT pg_catalog.json_agg(DISTINCT 'parameters.' || name) FROM files"
	" WHERE sourcefile LIKE '%/postgresql.auto.conf' AND name IS NOT NULL),"
	"'setting', (SELECT pg_catalog.json_build_object('error', error, 'place',"
	" pg_catalog.concat(f.name, (SELECT ' = ' || pg_catalog.quote_literal(f.setting)"
	" FROM pg_catalog.pg_settings s WHERE s.vartype <> 'string'"
	" AND pg_catalog.lower(s.name) = pg_catalog.lower(f.name)),"
	" CASE WHEN f.name IS NOT NULL THEN ' in ' END, f.sourcefile, ' line ', f.sourceline))"
	" FROM files f WHERE error IS NOT NULL AND NOT EXISTS (SELECT"
	" FROM pg_catalog.pg_settings s WHERE s.context = 'postmaster'"
	" AND pg_catalog.lower(s.name) = pg_catalog.lower(f.name)) AND f.sourcefile IS NOT NULL"
	" LIMIT 1))";

/* A query of its own, because it fails for a directory that PostgreSQL cannot read. */
static const char module_query[] =
	"SELECT FROM pg_catalog.pg_config c, pg_catalog.unnest(pg_catalog.string_to_array("
	"pg_catalog.current_setting('dynamic_library_path'), ':')) d WHERE c.name = 'PKGLIBDIR'"
	" AND (pg_catalog.pg_stat_file(pg_catalog.replace(d, '$libdir', c.setting)"
	" || '/" COMMIT_MODULE ".so', true)).size > 0";

static json_t *sample_of(
	struct vitals *v, enum pgc_failure f, const PGresult *res, const char *text)
{
	if (f == PGC_STATEMENT && !v->error_logged)
		log_warning(
			"could not read the statistics and file errors of PostgreSQL: %s", text);
	v->error_logged |= f == PGC_STATEMENT;
	v->failed |= f == PGC_STATEMENT || f == PGC_TIMEOUT;
	return f == PGC_OK && PQntuples(res) == 1 ? json_read_repaired(PQgetvalue(res, 0, 0))
						  : NULL;
}

static void end_sampling(struct explain *ex)
{
	ex->vitals.runs = false;
	explain_checked(ex);
}

/* A timeout on a busy server disproves nothing that the last sample of that server has shown. */
static bool keeps_last_sample(const struct explain *ex, const struct pgc *c, enum pgc_failure f)
{
	const struct vitals *v = &ex->vitals;
	bool timed_out = f == PGC_TIMEOUT || (f == PGC_STATEMENT && str_eq(c->sqlstate, "57014"));
	return timed_out && v->activity != NULL && v->checkpointer_generation == v->generation &&
	       clock_boot_ms() - v->activity_ms <
		       INTERVAL_CYCLES * ex->g->set.loop_wait_ms + OVERDUE_MS;
}

static void on_module(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct explain *ex = arg;
	(void)c;
	(void)text;
	if (f == PGC_OK && ex->vitals.has_commit_module != (PQntuples(res) > 0)) {
		ex->vitals.has_commit_module = PQntuples(res) > 0;
		stale_member(ex->g);
	}
	end_sampling(ex);
}

static void on_activity(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct explain *ex = arg;
	if (keeps_last_sample(ex, c, f)) {
		end_sampling(ex);
		return;
	}
	json_t *activity = sample_of(&ex->vitals, f, res, text);
	bool goes_on = activity != NULL && ex->server->pg.major >= COMMIT_MODULE_MAJOR_MIN;
	ex->vitals.error_logged &= activity == NULL;
	ex->vitals.failed &= activity == NULL;
	activity_take(ex, activity);
	if (!goes_on || pgc_exec_prepared(c, "module", module_query, clock_boot_ms() + QUERY_MS,
				on_module, ex, NULL) != ERR_OK)
		end_sampling(ex);
}

static void on_result(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct explain *ex = arg;
	struct vitals *v = &ex->vitals;
	if (keeps_last_sample(ex, c, f)) {
		end_sampling(ex);
		return;
	}
	json_t *sample = sample_of(v, f, res, text);
	v->archiver_idle =
		v->sample != NULL && sample != NULL &&
		json_path_int(sample, "archive.count") == json_path_int(v->sample, "archive.count");
	json_decref(v->sample);
	v->sample = sample;
	v->sampled_ms = v->asked_ms;
	archive_queue_unblock(ex->server, json_path_str(sample, "archive.failed_wal"));
	if (sample == NULL ||
		pgc_exec_prepared(c, "activity", activity_query, clock_boot_ms() + QUERY_MS,
			on_activity, ex, NULL) != ERR_OK) {
		activity_take(ex, NULL);
		end_sampling(ex);
	}
}

void vitals_ask(struct explain *ex)
{
	struct vitals *v = &ex->vitals;
	struct pgc *conn = &ex->requests->status.conn;
	int64_t now_ms = clock_boot_ms();
	if (v->runs || !ex->server->probe.facts.valid || conn->state != PGC_IDLE ||
		ex->server->task != TASK_NONE)
		return;
	v->runs = pgc_exec_prepared(
			  conn, "vitals", query, now_ms + QUERY_MS, on_result, ex, NULL) == ERR_OK;
	v->asked_ms = now_ms;
	v->generation = ex->server->host.pg.generation;
}

void vitals_follow(struct explain *ex)
{
	struct vitals *v = &ex->vitals;
	int64_t now_ms = clock_boot_ms(), loop_ms = ex->g->set.loop_wait_ms;
	if (v->settings_serial != ex->server->pg.settings_serial) {
		v->settings_serial = ex->server->pg.settings_serial;
		v->settings_changed_ms = now_ms;
	}
	bool closely = v->watched || now_ms - v->settings_changed_ms < RELOAD_CYCLES * loop_ms ||
		       v->generation != ex->server->host.pg.generation ||
		       v->asked_ms < ex->server->probe.facts.connected_at_ms;
	if (now_ms - v->asked_ms >= (closely ? 0 : (INTERVAL_CYCLES - 1) * loop_ms) + loop_ms / 2)
		vitals_ask(ex);
}

/* Without a sample the conditions that limit writes cannot be found, so their absence proves
 * nothing. PostgreSQL's message stays in the log, because it can quote a setting. */
void vitals_report_failure(const struct explain *ex, json_t *service_checks)
{
	if (ex->vitals.failed && json_is_object(service_checks))
		json_object_set_new(service_checks, "statistics",
			json_pack("{s:s,s:n,s:s}", "result", "unknown", "age_ms", "reason",
				"the query for locks and settings has failed or timed out"));
}

static void detect_archiving(struct explain *ex, const json_t *sample)
{
	const char *mode = json_path_str(sample, "archive.mode");
	const char *failed = json_path_str(sample, "archive.failed_wal");
	int64_t waiting = ex->server->disk.space.unarchived;
	if (waiting == 0 || !(str_eq(mode, "always") ||
				    (str_eq(mode, "on") && !ex->server->probe.facts.in_recovery)))
		return;
	AUTO(buf) cause = BUF_INIT(LIMIT_JOB_OUTPUT);
	if (failed != NULL) {
		backup_push_error(ex->server, &cause);
		expiry_note_error(ex->server, buf_str(&cause));
		backup_read_soon(ex->server);
	}
	/* PostgreSQL counts no failure if the command is not found, hangs, or is empty. */
	if (failed != NULL)
		condition_holds(&ex->conditions, CONDITION_ARCHIVING_FAILS, .segment = failed,
			.reason = buf_str(&cause), .count = waiting);
	else if (ex->vitals.archiver_idle)
		condition_holds(&ex->conditions, CONDITION_ARCHIVING_STALLS, .count = waiting);
}

/* Adds the role, database and address that have the most sessions. */
static void hold_with_holder(
	struct conditions *cs, enum entry_id id, const json_t *sample, struct fields values)
{
	values.role = json_path_str(sample, "holder.role");
	values.database = json_path_str(sample, "holder.database");
	values.client = json_path_str(sample, "holder.client");
	conditions_hold(cs, id, &values);
}

static void detect_primary(struct explain *ex, const json_t *sample)
{
	struct conditions *cs = &ex->conditions;
	if (json_path_int(sample, "waiting_commits") > 0 &&
		ex->g->mem->outage.cause != OUTAGE_NO_STANDBY)
		condition_holds(cs, CONDITION_COMMITS_WAIT,
			.count = json_path_int(sample, "waiting_commits"),
			.setting = ex->server->probe.facts.synchronous_standby_names);
	if (json_path_int(sample, "clients") >= json_path_int(sample, "client_limit"))
		hold_with_holder(cs, CONDITION_CLIENTS_REFUSED, sample,
			(struct fields){ .count = json_path_int(sample, "holder.count") });
	if (json_is_true(json_object_get(sample, "read_only")))
		condition_holds(cs, CONDITION_PRIMARY_READ_ONLY, .count = 0);
}

static void detect_replay(struct explain *ex, const json_t *sample)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	int64_t bytes = (int64_t)(pg_sql_position(f) - f->replay_lsn);
	if (json_path_str(sample, "replay_wait") != NULL)
		condition_holds(&ex->conditions, CONDITION_REPLAY_BLOCKED,
			.reason = json_path_str(sample, "replay_wait"), .bytes = bytes,
			.setting = json_path_str(sample, "standby_delay"));
	else if (bytes > REPLAY_LAG_BYTES && !f->replay_paused &&
		 !explain_delays_replay(ex->server))
		condition_holds(&ex->conditions, CONDITION_REPLAY_LAGS, .bytes = bytes,
			.limit_bytes = REPLAY_LAG_BYTES);
}

void detect_vitals(struct explain *ex)
{
	struct conditions *cs = &ex->conditions;
	const struct pg_sql *f = &ex->server->probe.facts;
	const json_t *sample = ex->vitals.sample, *hba = json_object_get(sample, "hba");
	unsigned holds_before = cs->holds;
	if (sample == NULL || !f->valid || ex->vitals.generation != ex->server->host.pg.generation)
		return;
	/* A condition has lasted for its delay only if a later sample still shows it. */
	cs->observed_ms = ex->vitals.sampled_ms;
	detect_archiving(ex, sample);
	if (!f->in_recovery)
		detect_primary(ex, sample);
	else
		detect_replay(ex, sample);
	if (json_path_int(sample, "clients") * 100 >=
		json_path_int(sample, "client_limit") * CLIENTS_PERCENT)
		hold_with_holder(cs, CONDITION_CONNECTIONS_NEARLY_EXHAUSTED, sample,
			(struct fields){ .count = json_path_int(sample, "clients"),
				.limit = json_path_int(sample, "client_limit") });
	if (json_is_object(hba))
		condition_holds(cs, CONDITION_HBA_INVALID, .count = json_path_int(hba, "line"),
			.reason = json_path_str(hba, "error") != NULL ? json_path_str(hba, "error")
								      : "the line is not valid");
	if (json_is_object(json_object_get(sample, "setting")))
		condition_holds(cs, CONDITION_SETTINGS_FILE_INVALID,
			.setting = json_path_str(sample, "setting.place"),
			.reason = json_path_str(sample, "setting.error"));
	ex->vitals.watched = cs->holds != holds_before;
	detect_held_work(ex, json_object_get(sample, "background_work"));
	if (json_path_str(sample, "unsafe") != NULL)
		condition_holds(
			cs, CONDITION_NOT_CRASH_SAFE, .setting = json_path_str(sample, "unsafe"));
	cs->observed_ms = ex->vitals.activity_ms;
	detect_activity(ex);
}
