/* What else a cluster from Spilo brings along: variables that have no effect here, the settings
 * that Spilo has stored in the DCS, and what Zalando's operator expects of a new cluster. */
#include <string.h>

#include "common/config/container/container_backup.h"
#include "common/config/load/env.h"
#include "common/config/params.h"
#include "common/config/value.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define ROLES_SCRIPT "/usr/local/lib/pgregent/spilo-roles"
#define NO_LOG_FILES "PostgreSQL's log goes to standard error, and is not shipped to S3"
#define NO_SWIFT     "Swift is not supported, so no WAL and no backup is stored there"
#define NO_THRESHOLD "a replica is cloned from the leader, and from a backup only if that fails"

/* A name that ends with "_" stands for all variables that begin with it. */
static const struct {
	const char *name, *consequence;
} ignored[] = {
	{ "CRONTAB", "the image has no cron, so these jobs do not run" },
	{ "LOG_S3_", NO_LOG_FILES },
	{ "LOG_SHIP_", NO_LOG_FILES },
	{ "LOG_BUCKET_", NO_LOG_FILES },
	{ "LOG_ENV_DIR", NO_LOG_FILES },
	{ "LOG_TMPDIR", NO_LOG_FILES },
	{ "LOG_GROUP_BY_DATE", NO_LOG_FILES },
	{ "PGLOG", NO_LOG_FILES },
	{ "PAM_OAUTH2", "the image has no such PAM module, so nobody can log in with a token" },
	{ "PGBOUNCER_CONFIGURATION", "PgBouncer is configured by the section pooler" },
	{ "PGBOUNCER_AUTHENTICATION", "PgBouncer is configured by the section pooler" },
	{ "PGBOUNCER_AUTH", "PgBouncer is configured by the section pooler" },
	{ "SPILO_PROVIDER", "the image does not query a cloud provider" },
	{ "EIP_ALLOCATION", "move addresses with a callback: CALLBACK_SCRIPT" },
	{ "AWS_LEADER_TAG_VALUE", "instances are not tagged; use patroni_aws as CALLBACK_SCRIPT" },
	{ "BGMON_LISTEN_IP", "the image does not have the extension bg_mon" },
	{ "ENABLE_PG_MON", "the image does not have the extension pg_mon" },
	{ "SSL_TEST_RELOAD", "PostgreSQL is always reloaded when its TLS files change" },
	{ "WAL_SWIFT_BUCKET", NO_SWIFT },
	{ "WALE_SWIFT_PREFIX", NO_SWIFT },
	{ "SWIFT_", NO_SWIFT },
	{ "WALE_BACKUP_THRESHOLD_MEGABYTES", NO_THRESHOLD },
	{ "WALE_BACKUP_THRESHOLD_PERCENTAGE", NO_THRESHOLD },
	{ "WALE_ENV_DIR", "there is no envdir; run " CONTAINER_BACKUP_SCRIPT " wal-g COMMAND" },
};

static bool is_value(const struct container *c, const char *name, bool value)
{
	const char *text = container_var(c->env, name);
	bool on;
	return text != NULL && value_parse_bool(text, &on) && on == value;
}

static void tell_ignored(struct container *c)
{
	for (char *const *e = c->env; *e != NULL; e++) {
		size_t len = strcspn(*e, "=");
		for (unsigned i = 0; i < ARRAY_LEN(ignored) && strlen(*e) > len + 1; i++) {
			const char *name = ignored[i].name;
			if (str_starts(*e, name) && (str_ends(name, "_") || strlen(name) == len))
				buf_addf(c->notes, "%.*s is ignored: %s\n", (int)len, *e,
					ignored[i].consequence);
		}
	}
}

/* These variables matter only with some values, or beside others. */
static void tell_conditional(struct container *c)
{
	static const char *const walg[] = { "USE_WALG", "USE_WALG_BACKUP", "USE_WALG_RESTORE" };
	for (unsigned i = 0; i < ARRAY_LEN(walg); i++) {
		if (is_value(c, walg[i], false))
			buf_addf(c->notes, "%s is ignored: WAL-G is always used, never WAL-E\n",
				walg[i]);
	}
	if (is_value(c, "WALG_BACKUP_FROM_REPLICA", true))
		buf_adds(c->notes,
			"WALG_BACKUP_FROM_REPLICA is ignored: the primary takes the backups\n");
	if (container_var(c->env, "USE_ADMIN") != NULL &&
		container_var(c->env, "PGPASSWORD_ADMIN") == NULL)
		buf_adds(c->notes, "USE_ADMIN has no effect without PGPASSWORD_ADMIN\n");
	if (container_var(c->env, "KUBERNETES_ROLE_LABEL") != NULL &&
		container_var(c->env, "DCS_ENABLE_KUBERNETES_API") == NULL)
		buf_adds(c->notes,
			"KUBERNETES_ROLE_LABEL is ignored without DCS_ENABLE_KUBERNETES_API: pods get no role label, so no Service follows the leader\n");
	if (is_value(c, "USE_OLD_LOCALES", true))
		container_wrong(c,
			"USE_OLD_LOCALES is true, and this image sorts text differently than Ubuntu 18.04, which corrupts indexes: stop all clients, start without the variable, and run REINDEX in each database");
}

bool container_under_operator(char *const *env)
{
	return container_var(env, "HUMAN_ROLE") != NULL;
}

void container_add_spilo(struct container *c)
{
	int64_t connections = c->host->memory_mb / 30;
	tell_ignored(c);
	tell_conditional(c);
	/* Zalando's operator crashes on a section postgresql without parameters. */
	env_set(c->tree, "bootstrap.dcs.postgresql.parameters", json_object());
	if (!container_under_operator(c->env))
		return;
	env_set(c->tree, "bootstrap.post_init", json_string(ROLES_SCRIPT));
	if (connections > 100)
		env_set(c->tree, "bootstrap.dcs.postgresql.parameters.max_connections",
			json_integer(connections < 1000 ? connections : 1000));
}

void container_fill_locale(json_t *tree, const json_t *base)
{
	json_t *options = json_path(tree, "bootstrap.initdb"), *option;
	size_t i;
	if (json_path(base, "bootstrap.post_init") == NULL || !json_is_array(options))
		return;
	json_array_foreach(options, i, option)
	{
		const char *name = json_is_object(option)
					   ? json_object_iter_key(json_object_iter(option))
					   : json_string_value(option);
		if (str_eq(name, "locale") || str_eq(name, "no-locale") ||
			(name != NULL && str_starts(name, "locale=")))
			return;
	}
	/* A copy, because the list may be shared with the source that it came from. */
	options = json_copy(options);
	json_array_foreach(json_path(base, "bootstrap.initdb"), i, option)
	{
		if (json_object_get(option, "locale") != NULL)
			json_array_append(options, option);
	}
	env_set(tree, "bootstrap.initdb", options);
}

/* ---- what Spilo has stored in the DCS ---- */

/* Spilo stores both values in each new cluster. Either may have been changed since. */
static bool made_by_spilo(const json_t *stored)
{
	const char *prefix = json_string_value(params_get(stored, "log_line_prefix"));
	return str_eq(prefix, "%t [%p]: [%l-1] %c %x %d %u %a %h ") ||
	       (str_eq(json_string_value(params_get(stored, "wal_level")), "hot_standby") &&
		       str_eq(json_string_value(params_get(stored, "archive_timeout")), "1800s"));
}

/* Spilo stores archive_mode in the DCS, and keeps the command in its local file. */
static void amend_archive(const json_t *stored, json_t *parameters, struct buf *notes)
{
	AUTO(buf) mode = BUF_INIT(64);
	bool on = false;
	if (params_get(stored, "archive_mode") == NULL ||
		params_get(parameters, "archive_mode") == NULL ||
		params_get(parameters, "archive_command") != NULL ||
		params_get(parameters, "archive_library") != NULL)
		return;
	params_text(params_get(parameters, "archive_mode"), &mode);
	if (!str_eq_nocase(buf_str(&mode), "always") &&
		(!value_parse_setting_bool(buf_str(&mode), &on) || !on))
		return;
	json_object_set_new(parameters, "archive_command", json_string("/bin/true"));
	buf_adds(notes,
		"WAL is not archived and no backup is taken: archive_mode is on without an archive, so archive_command is /bin/true\n");
}

/* The local configuration would override the dynamic one, where Spilo has these two. */
static void amend_own_archive(const json_t *stored, json_t *parameters)
{
	const char *command = json_string_value(params_get(parameters, "archive_command"));
	const char *mode = json_string_value(params_get(stored, "archive_mode"));
	if (command == NULL || !str_starts(command, CONTAINER_BACKUP_SCRIPT " "))
		return;
	if (params_get(parameters, "archive_timeout") == NULL)
		json_object_set_new(parameters, "archive_timeout", json_string("1800s"));
	if (mode != NULL && str_eq_nocase(mode, "always") &&
		str_eq(json_path_str(parameters, "archive_mode"), "on"))
		json_object_set_new(parameters, "archive_mode", json_string("always"));
}

json_t *container_amend_standby(const json_t *stored)
{
	json_t *standby = json_deep_copy(stored), *method;
	const char *restore = json_path_str(standby, "restore_command");
	size_t i;
	json_array_foreach(json_object_get(standby, "create_replica_methods"), i, method)
	{
		if (str_eq(json_string_value(method), "basebackup_fast_xlog"))
			json_string_set(method, "basebackup");
	}
	if (restore != NULL && str_starts(restore, "envdir ") &&
		strstr(restore, " /scripts/restore_command.sh ") != NULL)
		json_object_set_new(standby, "restore_command", json_string(STANDBY_RESTORE));
	return standby;
}

void container_amend(char *const *env, const json_t *dynamic, json_t *pg, struct buf *notes)
{
	const json_t *stored = json_path(dynamic, "postgresql.parameters");
	json_t *parameters = json_object_get(pg, "parameters");
	bool from_spilo = made_by_spilo(stored);
	/* Any other cluster may have its command in postgresql.base.conf. */
	if (from_spilo || container_under_operator(env))
		amend_archive(stored, parameters, notes);
	amend_own_archive(stored, parameters);
	container_amend_tls(env, from_spilo, parameters, notes);
	if (json_object_get(pg, STANDBY_METHOD) == NULL)
		json_object_set_new(pg, STANDBY_METHOD,
			json_pack("{s:s,s:b}", "command", CONTAINER_BACKUP_SCRIPT " standby-copy",
				"no_leader", 1));
	if (from_spilo && params_get(parameters, "shared_preload_libraries") == NULL)
		buf_adds(notes,
			"this cluster is from Spilo, and shared_preload_libraries is not set: pg_cron runs no jobs, and pg_stat_statements, timescaledb, pg_stat_kcache, pgextwlist, set_user, pg_auth_mon and bg_mon do not work\n");
}
