/* Conditions of the agent's and PostgreSQL's configuration. Worker process. */
#include <string.h>

#include "common/config/validate/fallback.h"
#include "common/ext/json.h"
#include "common/status/server_version.h"
#include "worker/explain/explain.h"
#include "worker/postgres/client/conninfo.h"
#include "worker/server/installed.h"

static void detect_pending_restart(struct explain *ex)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const char *name;
	json_t *change;
	json_object_foreach(ex->server->pg.pending_restart, name, change)
	{
		const char *old = json_path_str(change, "old_value");
		const char *new = json_path_str(change, "new_value");
		buf_addf(&text, "%s%s from %s to %s", text.len > 0 ? ", " : "", name,
			old != NULL ? old : "?", new != NULL ? new : "?");
	}
	if (text.len > 0)
		condition_holds(
			&ex->conditions, CONDITION_RESTART_PENDING, .setting = buf_str(&text));
	if (ex->requests->scheduled.set)
		condition_holds(&ex->conditions, CONDITION_RESTART_SCHEDULED,
			.at = ex->requests->scheduled.schedule);
}

static void detect_update(struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct rolling_reservation *rolling = &ex->requests->rolling;
	int32_t installed = installed_version(ex->server);
	char next[SERVER_VERSION_BYTES], running[SERVER_VERSION_BYTES];
	if (f->valid && installed != 0 && installed != f->server_version)
		conditions_hold(&ex->conditions,
			installed / 10000 == f->server_version / 10000
				? CONDITION_UPDATE_PENDING
				: CONDITION_OTHER_MAJOR_INSTALLED,
			&(struct fields){ .setting = server_version_text(installed, next),
				.previous = server_version_text(f->server_version, running) });
	if (rolling->owner[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_ROLLING_RESTART,
			.process = rolling->owner, .operation = rolling->step);
}

/* detect_backup() reports the expiry of backups. */
static void detect_suspended_deletion(struct explain *ex)
{
	static const char *const operations[DELETION_COUNT] = {
		[DELETION_SLOTS] = "no replication slot is dropped",
		[DELETION_DATA_DIR] = "the data directory is never reinitialized automatically",
		[DELETION_LOG_FILES] = "the log file is not rotated",
	};
	for (unsigned i = 0; i < DELETION_COUNT; i++) {
		if (operations[i] == NULL || ex->config->doubts[i][0] == '\0')
			continue;
		condition_holds(&ex->conditions, CONDITION_DELETION_SUSPENDED,
			.operation = operations[i], .reason = ex->config->doubts[i]);
		return;
	}
}

/* A connection parameter that libpq does not know is left out, and with it its protection. */
static bool find_omitted_parameter(const struct pgctx *pg, struct buf *out)
{
	static const char *const sections[] = { "superuser", "replication", "rewind" };
	static const char *const keys[] = { "channel_binding", "gssencmode", "require_auth",
		"sslcrldir", "ssl_min_protocol_version", "sslcertmode" };
	static const char *const harmless[] = { "prefer", "allow", "disable", NULL };
	for (unsigned i = 0; i < ARRAY_LEN(sections) * ARRAY_LEN(keys); i++) {
		const char *section = sections[i / ARRAY_LEN(keys)],
			   *key = keys[i % ARRAY_LEN(keys)];
		const char *value = pgctx_auth(pg, section, key);
		bool too_new = str_eq(section, "replication") && pg->major != 0 &&
			       conninfo_word_from(key) > pg->major;
		if (value == NULL || str_among(value, harmless) || (!too_new && pgc_knows(key)))
			continue;
		buf_addf(out,
			"postgresql.authentication.%s.%s needs PostgreSQL and libpq %d, so connections are made without it",
			section, key, conninfo_word_from(key));
		return true;
	}
	return false;
}

/* Without the section, automatic is only the default, and most machines have no device. */
static bool find_unused_watchdog(const struct explain *ex, struct buf *out)
{
	const struct server *srv = ex->server;
	if (ex->g->set.watchdog_mode != WATCHDOG_AUTOMATIC || !srv->watchdog_wanted ||
		!srv->watchdog_known || srv->host.watchdog.usable ||
		json_object_size(json_object_get(ex->config->local.written, "watchdog")) == 0)
		return false;
	buf_addf(out, "watchdog.mode is automatic, and this member leads without a watchdog: %.*s",
		(int)sizeof(srv->host.watchdog.text), srv->host.watchdog.text);
	return true;
}

static void detect_fallback(struct explain *ex)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	buf_adds(&text, ex->config->fallback);
	if (text.len > 0 || find_omitted_parameter(&ex->server->pg, &text) ||
		find_unused_watchdog(ex, &text) ||
		fallback_find_adjusted(ex->config->dynamic, &ex->g->set, &text))
		condition_holds(
			&ex->conditions, CONDITION_GUARANTEE_WEAKENED, .reason = buf_str(&text));
}

static void detect_refused_rules(struct explain *ex)
{
	const struct rules_state *rules = ex->server->pg.rules;
	enum rules_file file = rules[RULES_HBA].refused[0] != '\0' ? RULES_HBA : RULES_IDENT;
	if (rules[file].refused[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_HBA_NOT_APPLIED,
			.setting = file == RULES_HBA ? "pg_hba" : "pg_ident",
			.reason = rules[file].refused);
}

void detect_config(struct explain *ex)
{
	const struct config *cf = ex->config;
	void *refused = json_object_iter(ex->server->pg.refused);
	detect_pending_restart(ex);
	detect_update(ex);
	detect_suspended_deletion(ex);
	detect_fallback(ex);
	detect_refused_rules(ex);
	if (refused != NULL)
		condition_holds(&ex->conditions, CONDITION_SETTING_REJECTED,
			.setting = json_object_iter_key(refused),
			.reason = json_path_str(json_object_iter_value(refused), "note"));
	if (json_path_text(ex->g->tree, "raft.overridden") != NULL)
		condition_holds(&ex->conditions, CONDITION_SHARED_SETTING_OVERRIDDEN,
			.setting = json_path_text(ex->g->tree, "raft.overridden"));
	if (json_path_text(ex->g->tree, "raft.certificate_unused") != NULL)
		condition_holds(&ex->conditions, CONDITION_SERVER_CERTIFICATE_UNUSED,
			.reason = json_path_text(ex->g->tree, "raft.certificate_unused"));
	const char *file_error =
		cf->file_error[0] != '\0' ? cf->file_error : ex->start_check.file_error;
	if (file_error[0] != '\0')
		condition_holds(
			&ex->conditions, CONDITION_CONFIG_FILE_INVALID, .reason = file_error);
	if (cf->told.keys != NULL && cf->told.keys[0] != '\0')
		condition_holds(
			&ex->conditions, CONDITION_DYNAMIC_CONFIG_IGNORED, .reason = cf->told.keys);
}
