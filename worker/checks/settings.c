/* The checks of this member's own settings, and the facts that pgregentctl needs to check the files
 * of this node. See checks.h. Worker process. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/config/load/setting.h"
#include "common/config/sections/chart.h"
#include "common/config/validate/open_rest.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/applications.h"
#include "worker/checks/checks.h"
#include "worker/server/backup/backup.h"

#define LATENCY_SHARE 4 /* of retry_timeout */

/* Sizes are in the unit of pg_settings: kB, and blocks for shared_buffers. A rule of pg_hba.conf
 * that has a type is loaded even if it has an error, as a hostssl rule has while ssl is off.
 * remote_rules and roles are those that concern a client of the pooler on another machine. */
const char checks_settings_query[] =
	"SELECT pg_catalog.json_build_object('settings',"
	" (SELECT pg_catalog.json_object_agg(name, setting) FROM pg_catalog.pg_settings"
	" WHERE name IN ('fsync', 'full_page_writes', 'wal_log_hints', 'data_checksums',"
	" 'synchronous_commit', 'shared_buffers', 'block_size', 'huge_pages', 'work_mem',"
	" 'maintenance_work_mem', 'autovacuum_work_mem', 'autovacuum_max_workers',"
	" 'max_connections', 'ssl', 'ssl_cert_file', 'ssl_key_file', 'ssl_ca_file',"
	" 'idle_replication_slot_timeout', 'log_line_prefix', 'pg_stat_statements.max',"
	" 'cron.use_background_workers', 'cron.host')),"
	" 'hba', (SELECT pg_catalog.json_agg(r) FROM (SELECT line_number, error"
	" FROM pg_catalog.pg_hba_file_rules WHERE type IS NULL LIMIT 10) r),"
	" 'remote_rules', (SELECT pg_catalog.json_agg(r) FROM (SELECT line_number, type,"
	" auth_method = 'reject' AS rejects,"
	" 'all' = ANY (database) AND 'all' = ANY (user_name) AS everyone,"
	" address = 'all' OR netmask IN ('0.0.0.0', '::') AS anywhere,"
	" pg_catalog.concat_ws('/', address, netmask) AS network"
	" FROM pg_catalog.pg_hba_file_rules WHERE type NOT IN ('local', 'hostgssenc')"
	" AND database <> '{replication}' AND address NOT LIKE '127.%'"
	" AND address NOT IN ('::1', 'localhost') LIMIT 1000) r),"
	" 'databases', (SELECT pg_catalog.count(*) FROM pg_catalog.pg_database"
	" WHERE datallowconn AND NOT datistemplate),"
	" 'open_databases', (WITH apps AS (SELECT objoid FROM pg_catalog.pg_shdescription"
	" WHERE classoid = 'pg_catalog.pg_authid'::pg_catalog.regclass"
	" AND description LIKE '" APP_COMMENT "%') SELECT pg_catalog.json_agg(r) FROM"
	" (SELECT * FROM (SELECT datname AS database, (SELECT pg_catalog.pg_get_userbyid(objoid)"
	" FROM apps WHERE NOT pg_catalog.pg_has_role(objoid, datdba, 'MEMBER') LIMIT 1) AS other"
	" FROM pg_catalog.pg_database d WHERE datdba IN (TABLE apps) AND datallowconn"
	" AND datconnlimit <> 0 AND pg_catalog.has_database_privilege('public', d.oid, 'CONNECT')) "
	"o"
	" WHERE other IS NOT NULL ORDER BY 1 LIMIT 100) r),"
	" 'roles', (SELECT pg_catalog.count(*) FROM pg_catalog.pg_authid WHERE rolcanlogin"
	" AND rolpassword IS NOT NULL AND NOT rolsuper AND NOT rolreplication))";

/* A replica also gets the supervisor's state, which then says nothing about the device. */
static bool watchdog_opened(const struct server *srv)
{
	return srv->watchdog_wanted && srv->watchdog_known;
}

/* The supervisor opens the device, and only root starts this process as another user. */
static bool supervisor_is_another_user(void)
{
	return kill(getppid(), 0) < 0;
}

/* Only a leader opens the device, because that arms it. */
static void check_closed_watchdog(struct checks *ck, enum entry_id id)
{
	const char *device =
		setting_text_peek(json_object_get(ck->g->tree, "watchdog"), "watchdog.device");
	const char *self = ck->g->welcome.name;
	if (access(device, W_OK) == 0 || (errno == EACCES && supervisor_is_another_user()))
		checks_skipped(ck->doc, self, "watchdog", "only a leader opens the device");
	else
		checks_found(ck->doc, id, self, "the watchdog device %s %s", device,
			errno == ENOENT ? "does not exist"
					: "is not writable for the agent's user");
}

static void check_watchdog(struct checks *ck)
{
	const struct msg_watchdog_state *state = &ck->server->host.watchdog;
	enum watchdog_mode mode = ck->g->set.watchdog_mode;
	enum entry_id id =
		mode == WATCHDOG_REQUIRED ? CONDITION_WATCHDOG_UNUSABLE : FINDING_NO_WATCHDOG;
	const char *self = ck->g->welcome.name;
	/* The chart's pods cannot get a device. */
	if (mode != WATCHDOG_REQUIRED && chart_is_used(ck->g->tree))
		return;
	if (mode == WATCHDOG_OFF)
		checks_found(ck->doc, FINDING_NO_WATCHDOG, self, "watchdog.mode is off");
	else if (!watchdog_opened(ck->server))
		check_closed_watchdog(ck, id);
	else if (!state->usable)
		checks_found(ck->doc, id, self, "the watchdog cannot be used: %s",
			state->text[0] != '\0' ? state->text : "the device is not open");
}

static void check_dcs_latency(struct checks *ck)
{
	const struct store *st = ck->store;
	int64_t limit_ms = ck->g->set.retry_timeout_ms;
	if (st->latency_at_ms == 0 || store_failing(st, clock_boot_ms()))
		checks_skipped(ck->doc, ck->g->welcome.name, "DCS latency",
			"the DCS has not responded to a recent write");
	else if (st->latency_ms * LATENCY_SHARE > limit_ms)
		checks_found(ck->doc, CONDITION_DCS_SLOW, ck->g->welcome.name,
			"the last write to the DCS took %lld ms, and retry_timeout is %lld ms",
			(long long)st->latency_ms, (long long)limit_ms);
}

static void check_replication_settings(struct checks *ck)
{
	const struct settings *set = &ck->g->set;
	const json_t *pg = ck->server->pg.pg;
	const char *self = ck->g->welcome.name;
	if (!set->use_pg_rewind && !set->remove_on_diverged)
		checks_found(ck->doc, FINDING_REWIND_OFF, self, "use_pg_rewind is off");
	if (!set->use_slots && json_path_text(pg, "recovery_conf.restore_command") == NULL &&
		json_path_text(pg, "parameters.restore_command") == NULL &&
		!ck->server->probe.facts.has_restore_command)
		checks_found(ck->doc, FINDING_WAL_NOT_KEPT, self,
			"use_slots is off, and no restore_command is set");
	if (json_object_get(pg, "pg_hba_primary") != NULL ||
		json_object_get(pg, "pg_hba_replica") != NULL)
		checks_skipped(ck->doc, self, "pg_hba after a change of role",
			"the rules depend on the role, and logins test only those in effect");
}

void checks_of_agent(struct checks *ck)
{
	static const char *const variables[] = { "PGHOSTADDR", "PGSERVICE" };
	const char *self = ck->g->welcome.name;
	char directory[LIMIT_PATH];
	check_watchdog(ck);
	check_dcs_latency(ck);
	check_replication_settings(ck);
	checks_of_fast_failover(ck);
	if (backup_configured(ck->server) && ck->server->backup->set.verify_interval_s == 0)
		checks_found(ck->doc, FINDING_BACKUPS_NOT_VERIFIED, self,
			"backups are not verified by a restore, because backup.verify_interval is 0");
	if (rest_is_open(ck->g->tree))
		checks_found(ck->doc, FINDING_REST_OPEN, self,
			"the REST API listens on %s without authentication",
			json_path_str(ck->g->tree, "restapi.listen"));
	for (unsigned i = 0; i < ARRAY_LEN(variables); i++) {
		const char *value = getenv(variables[i]);
		if (value != NULL && value[0] != '\0')
			checks_found(ck->doc, FINDING_LIBPQ_ENVIRONMENT, self,
				"the agent's environment has %s", variables[i]);
	}
	json_object_set_new(ck->doc, "facts",
		json_pack("{s:s?,s:s?,s:s}", "directory", getcwd(directory, sizeof(directory)),
			"config_file", ck->config->local.path, "pgpass", ck->server->pg.pgpass));
}

static bool is_off(const json_t *settings, const char *name)
{
	return str_eq(json_path_str(settings, name), "off");
}

/* The parameter exists from PostgreSQL 18 on, and is in seconds. */
static void check_slot_idle_timeout(struct checks *ck, const json_t *settings)
{
	const char *text = json_path_str(settings, "idle_replication_slot_timeout");
	int64_t timeout_s, kept_s = ck->g->set.member_slots_ttl_ms / 1000;
	if (ck->g->set.use_slots && text != NULL && str_to_i64(text, &timeout_s) && timeout_s > 0 &&
		timeout_s < kept_s)
		checks_found(ck->doc, FINDING_SLOT_IDLE_TIMEOUT, ck->g->welcome.name,
			"idle_replication_slot_timeout is %lld s, and member_slots_ttl is %lld s",
			(long long)timeout_s, (long long)kept_s);
}

void checks_of_postgres(struct checks *ck, json_t *result)
{
	static const char *const needed[] = { "fsync", "full_page_writes" };
	json_t *settings = json_object_get(result, "settings");
	const json_t *hba = json_object_get(result, "hba");
	const char *self = ck->g->welcome.name;
	const char *commit = json_path_str(settings, "synchronous_commit");
	json_object_set(json_object_get(ck->doc, "facts"), "settings", settings);
	for (unsigned i = 0; i < ARRAY_LEN(needed); i++) {
		if (is_off(settings, needed[i]))
			checks_found(
				ck->doc, CONDITION_NOT_CRASH_SAFE, self, "%s is off", needed[i]);
	}
	if (ck->g->set.use_pg_rewind && is_off(settings, "wal_log_hints") &&
		is_off(settings, "data_checksums"))
		checks_found(ck->doc, FINDING_REWIND_IMPOSSIBLE, self,
			"use_pg_rewind is on, but wal_log_hints and data_checksums are off");
	if (settings_sync_mode(&ck->g->set) != SYNC_OFF &&
		(str_eq(commit, "off") || str_eq(commit, "local")))
		checks_found(ck->doc, CONDITION_COMMITS_NOT_SYNCHRONOUS, self,
			"synchronous_mode is on, but synchronous_commit is %s", commit);
	check_slot_idle_timeout(ck, settings);
	checks_of_defaults(ck, settings);
	checks_of_pooler(ck, result);
	checks_of_applications(ck, json_object_get(result, "open_databases"));
	for (size_t i = 0; i < json_array_size(hba); i++) {
		const json_t *row = json_array_get(hba, i);
		const char *error = json_path_str(row, "error");
		checks_found(ck->doc, CONDITION_HBA_INVALID, self, "line %lld of pg_hba.conf: %s",
			(long long)json_path_int(row, "line_number"),
			error != NULL ? error : "the line is not valid");
	}
}
