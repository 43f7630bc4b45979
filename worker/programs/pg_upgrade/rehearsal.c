/* Starting the scratch cluster with the settings, the certificates, pg_hba.conf and pg_ident.conf
 * that the new version will get. It must not disturb the running server. Part of
 * pgregent-pgupgrade. */
#include <stdlib.h>
#include <string.h>

#include "common/ext/json.h"
#include "common/model/commit_module.h"
#include "worker/programs/pg_upgrade/check.h"

#define CONFIG_MAX (256 * 1024)

/* These take precedence over the real settings, whose values have been checked before. The running
 * server has the memory, the huge pages, the port, the log files and the archive. */
static const char *const private_settings[][2] = { { "port", PRIVATE_PORT },
	{ "shared_buffers", "128MB" }, { "huge_pages", "off" },
	{ "min_dynamic_shared_memory", "0" }, { "archive_mode", "off" }, { "fsync", "off" },
	{ "synchronous_commit", "off" }, { "full_page_writes", "off" }, { "wal_keep_size", "0" },
	{ "logging_collector", "off" }, { "log_destination", "stderr" }, { "log_line_prefix", "" },
	{ "log_min_messages", "warning" }, { "log_error_verbosity", "default" },
	{ "log_statement", "none" }, { "log_min_duration_statement", "-1" },
	{ "lc_messages", "C" } };

/* PostgreSQL finds these from its data directory. */
static const char *const relative_files[] = { "ssl_cert_file", "ssl_key_file", "ssl_ca_file",
	"ssl_crl_file", "ssl_crl_dir", "ssl_dh_params_file" };

static struct path real_config(const struct check *k)
{
	return path_of("%s/real.conf", k->dir.s);
}

/* False: the new version refuses the file, and output has its messages. */
static bool read_setting(const struct check *k, const char *name, struct buf *output)
{
	struct path option = path_of("--config-file=%s", real_config(k).s);
	struct path dir = path_of("--data-directory=%s", k->scratch.s);
	const char *const argv[] = { "postgres", "-C", name, "-D", k->scratch.s, option.s, dir.s,
		"--lc-messages=C", "--log-line-prefix=", "--log-min-messages=warning", NULL };
	return process_run(k->j, k->j->new_bin.s, argv, output);
}

static bool is_accepted(const struct check *k, const char *text, struct buf *output)
{
	files_write(real_config(k).s, text);
	return read_setting(k, "port", output);
}

/* ---- the settings ---- */

/* The agent leaves out a parameter that PostgreSQL refuses, so the server starts without it. */
static void add_parameters(struct check *k, struct buf *conf)
{
	json_t *parameters = option_value(k->j, PGU_OPTION_PARAMETERS), *value;
	AUTO(buf) all = BUF_INIT(CONFIG_MAX);
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	const char *name;
	json_object_foreach(parameters, name, value)
	{
		cluster_add_setting(&all, name, json_string_value(value));
	}
	bool accepted = is_accepted(k, buf_str(&all), &output);
	json_object_foreach(parameters, name, value)
	{
		AUTO(buf) line = BUF_INIT(CONFIG_MAX);
		cluster_add_setting(&line, name, json_string_value(value));
		if (accepted || is_accepted(k, buf_str(&line), &output)) {
			buf_adds(conf, buf_str(&line));
			continue;
		}
		const char *cause = strstr(buf_str(&output), ":  ");
		cause = cause != NULL ? cause + strlen(":  ") : buf_str(&output);
		const char *place = strstr(cause, " in file \"");
		size_t len = strcspn(cause, "\n");
		report(k, LEVEL_WARNING,
			"parameter %s will have no effect, because PostgreSQL %d refuses it: %.*s",
			name, (int)k->j->u.to,
			(int)(place != NULL && (size_t)(place - cause) < len
					? (size_t)(place - cause)
					: len),
			cause);
	}
}

/* The order is that of the file that the agent writes, followed by ALTER SYSTEM's. */
static bool write_real_config(struct check *k)
{
	const struct job *j = k->j;
	const char *dir = request_text(j, PGU_REQUEST_CONFIG_DIR);
	const char *custom = option_text(j, PGU_OPTION_CUSTOM_CONF);
	AUTO(buf) conf = BUF_INIT(CONFIG_MAX);
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path base = custom[0] == '/'    ? path_of("%s", custom)
			   : custom[0] != '\0' ? path_of("%s/%s", dir, custom)
					       : path_of("%s/%s.base.conf", dir,
							 request_text(j, PGU_REQUEST_CONF_NAME));
	cluster_add_setting(&conf, "include_if_exists", base.s);
	cluster_add_setting(&conf, "hba_file", path_of("%s/pg_hba.conf", dir).s);
	cluster_add_setting(&conf, "ident_file", path_of("%s/pg_ident.conf", dir).s);
	add_parameters(k, &conf);
	cluster_add_setting(
		&conf, "include_if_exists", path_of("%s/postgresql.auto.conf", j->data.s).s);
	if (conf.failed)
		fail("the settings are longer than %d bytes", CONFIG_MAX);
	if (is_accepted(k, buf_str(&conf), &output))
		return true;
	report(k, LEVEL_ERROR, "PostgreSQL %d refuses a configuration file: %s", (int)j->u.to,
		output_end(&output));
	return false;
}

/* Warnings about the file come before the value. */
static const char *real_value(const struct check *k, const char *name, struct buf *output)
{
	if (!read_setting(k, name, output) || output->len == 0)
		fail("could not read the setting %s: %s", name, output_end(output));
	output->data[--output->len] = '\0';
	const char *line = strrchr(output->data, '\n');
	return line != NULL ? line + 1 : output->data;
}

static void add_private_settings(const struct check *k, struct buf *conf)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	for (unsigned i = 0; i < ARRAY_LEN(private_settings); i++)
		cluster_add_setting(conf, private_settings[i][0], private_settings[i][1]);
	cluster_add_setting(conf, "unix_socket_directories", k->j->sockets.s);
	cluster_add_setting(conf, "external_pid_file", path_of("%s/server.pid", k->dir.s).s);
	/* The agent adds the module to the libraries of the files. */
	if (option_flag(k->j, PGU_OPTION_COMMIT_MODULE)) {
		const char *own = real_value(k, "shared_preload_libraries", &output);
		cluster_add_setting(conf, "shared_preload_libraries",
			path_of("%s%s" COMMIT_MODULE, own, own[0] != '\0' ? "," : "").s);
	}
	if (!str_eq(real_value(k, "ssl", &output), "on"))
		return;
	for (unsigned i = 0; i < ARRAY_LEN(relative_files); i++) {
		const char *file = real_value(k, relative_files[i], &output);
		if (file[0] != '\0' && file[0] != '/')
			cluster_add_setting(
				conf, relative_files[i], path_of("%s/%s", k->j->data.s, file).s);
	}
	const char *command = real_value(k, "ssl_passphrase_command", &output);
	if (command[0] != '\0')
		cluster_add_setting(conf, "ssl_passphrase_command",
			path_of("cd '%s' && %s", k->j->data.s, command).s);
}

/* ---- the server ---- */

/* cluster_create() has made sure that the paths need no escaping. */
static bool pg_ctl(const struct check *k, const char *action, bool real, struct buf *output)
{
	struct path log = path_of("%s/server.log", k->dir.s);
	struct path options = real ? path_of("-c config_file='%s' -c data_directory='%s'",
					     real_config(k).s, k->scratch.s)
				   : path_of("-c fsync=off");
	struct path private = private_server_options(k->j->u.to);
	const char *const argv[] = { "pg_ctl", action, "--wait", "--timeout=600", "--pgdata",
		k->scratch.s, "--log", log.s, "--options", options.s, "--options", private.s,
		NULL };
	if (str_eq(action, "start"))
		files_remove(log.s);
	if (process_run(k->j, k->j->new_bin.s, argv, output))
		return true;
	if (files_exist(log.s))
		files_read_end(log.s, output);
	return false;
}

void rehearsal_stop(struct check *k)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	if (!pg_ctl(k, "stop", false, &output))
		fail("could not stop PostgreSQL %d: %s", (int)k->j->u.to, output_end(&output));
}

/* The real rules may not admit this program, so a second start replaces them. */
static bool start_with_real_config(struct check *k, const char *auto_conf)
{
	AUTO(buf) conf = BUF_INIT(CONFIG_MAX);
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	files_write(auto_conf, "");
	if (!write_real_config(k))
		return false;
	add_private_settings(k, &conf);
	files_write(auto_conf, buf_str(&conf));
	if (pg_ctl(k, "start", true, &output)) {
		rehearsal_stop(k);
		cluster_add_setting(&conf, "hba_file", path_of("%s/pg_hba.conf", k->scratch.s).s);
		files_write(auto_conf, buf_str(&conf));
		if (pg_ctl(k, "start", true, &output))
			return true;
	}
	report(k, LEVEL_ERROR, "PostgreSQL %d does not start with this member's configuration: %s",
		(int)k->j->u.to, output_end(&output));
	return false;
}

/* A server starts in spite of an error in this file, and then refuses the logins that need it. */
static void check_ident(struct check *k, PGconn *scratch)
{
	PGresult *rows =
		sql_rows(scratch, "SELECT line_number, error, current_setting('ident_file') "
				  "FROM pg_ident_file_mappings WHERE error IS NOT NULL");
	for (int i = 0; i < PQntuples(rows); i++)
		report(k, LEVEL_ERROR, "PostgreSQL %d refuses line %s of %s: %s", (int)k->j->u.to,
			PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 2), PQgetvalue(rows, i, 1));
	PQclear(rows);
}

/* Before 18 max_replication_slots was the limit. With too few the server does not start. */
static void check_origins(struct check *k, PGconn *scratch)
{
	if (k->j->u.from >= 18 || k->j->u.to < 18)
		return;
	PGconn *old = sql_connect(k->local, NULL);
	int64_t limit = sql_number(scratch, "SHOW max_active_replication_origins");
	int64_t needed = sql_number(old, "SELECT count(*) FROM pg_subscription");
	int64_t before = sql_number(old, "SHOW max_replication_slots");
	PQfinish(old);
	if (needed > limit || (needed > 0 && before > limit))
		report(k, needed > limit ? LEVEL_ERROR : LEVEL_WARNING,
			"there are %lld subscriptions, and PostgreSQL %d limits them and their table copies to %lld: run pgregentctl edit-config -p max_active_replication_origins=%lld, which takes effect with the upgrade",
			(long long)needed, (int)k->j->u.to, (long long)limit,
			(long long)(before > needed ? before : needed));
}

/* After an error the server starts with the few settings of pg_upgrade, for the other checks. */
void rehearsal_start(struct check *k)
{
	struct path auto_conf = path_of("%s/postgresql.auto.conf", k->scratch.s);
	AUTO(buf) few = BUF_INIT(CONFIG_MAX);
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	if (!files_read(auto_conf.s, &few))
		fail("could not read %s", auto_conf.s);
	if (start_with_real_config(k, auto_conf.s)) {
		PGconn *scratch = sql_try_connect(k->scratch_words, NULL);
		if (PQstatus(scratch) != CONNECTION_OK)
			fail("PostgreSQL %d accepts no login with this member's configuration: %s",
				(int)k->j->u.to, PQerrorMessage(scratch));
		check_ident(k, scratch);
		check_origins(k, scratch);
		PQfinish(scratch);
		return;
	}
	files_write(auto_conf.s, buf_str(&few));
	if (!pg_ctl(k, "start", false, &output))
		fail("could not start PostgreSQL %d with this member's shared_preload_libraries: %s",
			(int)k->j->u.to, output_end(&output));
}
