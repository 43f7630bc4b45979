/* init --adopt: reads a running PostgreSQL's settings into the new configuration, and gives the
 * server the roles that the members need. No table is touched. pgregent-setup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "common/model/managed.h"
#include "common/model/session_options.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

#define RESTART_FILE                                                                               \
	"adopt-restart" /* the adopted server must be stopped before the agent starts */
#define EMPTY_CONF "# pgregent init --adopt moved the settings to: pgregentctl show-config\n"

/* The agent puts these on the command line, so they must move from postgresql.auto.conf to the
 * dynamic configuration. */
#define MOVED_SETTINGS                                                                             \
	"('max_connections', 'max_locks_per_transaction', 'max_prepared_transactions',"            \
	" 'max_worker_processes', 'track_commit_timestamp', 'max_wal_senders',"                    \
	" 'max_replication_slots', 'wal_level')"
#define ALTERED "FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf'"

static const char facts_sql[] =
	"SELECT json_build_object('standby', pg_is_in_recovery(), 'settings',"
	" (SELECT json_object_agg(name, setting) FROM pg_settings),"
	" 'slots', (SELECT json_agg(slot_name) FROM pg_replication_slots WHERE NOT temporary),"
	" 'tls_by_alter_system', (SELECT min(name) FROM pg_file_settings"
	"  WHERE sourcefile LIKE '%/postgresql.auto.conf' AND name ~* "
	"'^ssl(_(cert|key|ca)_file)?$'),"
	" 'moved', (SELECT json_agg(lower(name)) " ALTERED " AND lower(name) IN " MOVED_SETTINGS
	"),"
	" 'altered', (SELECT string_agg(name, ', ') " ALTERED
	" AND lower(name) NOT IN " MOVED_SETTINGS "),"
	/* Left out are the settings that belong to one machine, and those that the agent sets. */
	" 'parameters', (SELECT json_object_agg(name, setting) FROM ("
	"  SELECT lower(name) AS name, setting, seqno FROM pg_file_settings"
	"  WHERE name IS NOT NULL AND sourcefile NOT LIKE '%/postgresql.auto.conf'"
	"  AND lower(name) !~ '^(data_directory|(hba|ident|external_pid)_file|listen_addresses|port"
	"|cluster_name|unix_socket_directories|stats_temp_directory|hot_standby|ssl|ssl_.*_file"
	"|primary_conninfo|primary_slot_name|restore_command|recovery_.*)$'"
	"  UNION ALL SELECT name, setting, 2147483646 FROM pg_settings WHERE name IN"
	"  ('max_connections', 'max_locks_per_transaction', 'max_prepared_transactions',"
	"  'max_worker_processes', 'track_commit_timestamp')"
	"  OR (name IN ('max_wal_senders', 'max_replication_slots') AND length(setting) > 1)"
	"  OR (name = 'wal_level' AND setting = 'logical')"
	"  UNION ALL SELECT lower(name), setting, 2147483647 " ALTERED
	" AND lower(name) IN " MOVED_SETTINGS " ORDER BY 3) p"
	"  WHERE (name, setting) <> ('wal_level', 'minimal')"
	"  AND NOT (name IN ('max_wal_senders', 'max_replication_slots') AND length(setting) = "
	"1)))";

/* A role with CREATEROLE may have created one of these roles first, to get its privileges. */
static const char roles_sql[] =
	"DO $$ DECLARE taken text := (SELECT format('%s is a member of %s', member::regrole,"
	" roleid::regrole) FROM pg_auth_members JOIN pg_roles m ON m.oid = member"
	" WHERE NOT m.rolsuper AND pg_get_userbyid(roleid) IN ('" REPLICATION_ROLE
	"', '" REWIND_ROLE "', '" ADMIN_ROLE "') LIMIT 1);"
	" BEGIN IF taken IS NOT NULL THEN"
	"  RAISE 'the role %, which is for the agent alone: drop or rename that role', taken; END "
	"IF;"
	" IF to_regrole('" REPLICATION_ROLE "') IS NULL THEN"
	"  CREATE ROLE " REPLICATION_ROLE " LOGIN REPLICATION; END IF;"
	" IF to_regrole('" REWIND_ROLE "') IS NULL THEN CREATE ROLE " REWIND_ROLE " LOGIN; END IF;"
	" IF to_regrole('" ADMIN_ROLE "') IS NULL THEN"
	"  CREATE ROLE " ADMIN_ROLE " LOGIN SUPERUSER; END IF;"
	" END $$; GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean),"
	" pg_stat_file(text, boolean), pg_read_binary_file(text),"
	" pg_read_binary_file(text, bigint, bigint, boolean) TO " REWIND_ROLE;

/* Connects as the agent will. *out, if given, is the first value of the result, which is JSON. */
static enum err_code query(const struct setup *s, const char *sql, json_t **out, struct err *err)
{
	char port[16];
	snprintf(port, sizeof(port), "%d", s->o.port);
	const struct sql_word words[] = { { "host", s->reached_at[0] != '\0' ? s->reached_at
									     : s->socket_dir },
		{ "port", port }, { "user", s->user }, { "dbname", "postgres" },
		{ "client_encoding", "UTF8" },
		{ "options", SESSION_OPTIONS " -c statement_timeout=30s" }, { 0 } };
	PGconn *conn = sql_open(NULL, words);
	bool by_password = PQconnectionUsedPassword(conn);
	PGresult *result = by_password ? NULL : sql_run(conn, sql, SQL_SHORT_MS);
	const char *why = by_password ? "pg_hba.conf asks for a password" : sql_error(conn);
	enum err_code rc = ERR_OK;
	if (PQresultStatus(result) != (out != NULL ? PGRES_TUPLES_OK : PGRES_COMMAND_OK))
		rc = err_set(err, ERR_STATE, 0,
			"--adopt needs a running server that the superuser %s reaches without a password, at --socket-dir %s and --port %d: %.*s",
			s->user, s->socket_dir, s->o.port, (int)strcspn(why, "\n"), why);
	else if (out != NULL && (*out = json_read(PQgetvalue(result, 0, 0),
					 (size_t)PQgetlength(result, 0, 0), err)) == NULL)
		rc = err->code;
	PQclear(result);
	PQfinish(conn);
	return rc;
}

static const char *setting(const struct setup *s, const char *name)
{
	const char *value =
		json_string_value(json_object_get(json_object_get(s->adopted, "settings"), name));
	return value != NULL ? value : "";
}

static enum err_code read_file(const char *path, struct buf *out, struct err *err)
{
	return private_read("", path + (path[0] == '/'), out, err);
}

/* The rules of pg_hba.conf or pg_ident.conf go into the dynamic configuration. */
static enum err_code take_rules(struct setup *s, const char *file, const char *key, struct err *err)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	json_t *lines = json_array();
	json_object_set_new(s->adopted, key, lines);
	enum err_code rc = read_file(setting(s, file), &text, err);
	if (rc != ERR_OK)
		return rc == ERR_NOTFOUND ? ERR_OK : rc;
	for (const char *p = buf_str(&text); *p != '\0'; p += strcspn(p, "\n")) {
		p += strspn(p, " \t\r\n");
		size_t len = strcspn(p, "\r\n");
		if (len == 0 || *p == '#')
			continue;
		if (str_starts(p, "include") || p[len - 1] == '\\' ||
			memmem(p, len, " @", 2) != NULL || memmem(p, len, "\t@", 2) != NULL ||
			memmem(p, len, ",@", 2) != NULL ||
			json_array_append_new(lines, json_stringn(p, len)) < 0)
			return err_set(err, ERR_STATE, 0,
				"%s includes another file, continues a line or is not UTF-8, so its rules cannot be given to the other nodes: write each rule on one line there",
				setting(s, file));
	}
	return ERR_OK;
}

static bool in_data_dir(const struct setup *s, const char *file, const char *name)
{
	char usual[LIMIT_PATH + 32];
	snprintf(usual, sizeof(usual), "%s/%s", s->data_dir, name);
	return str_eq(setting(s, file), usual);
}

/* Returns whether the server listens on this node's address already. */
static bool choose_listen(struct setup *s)
{
	AUTO(buf) hosts = BUF_INIT(LIMIT_URL);
	bool listens = false;
	for (const char *p = setting(s, "listen_addresses"); *(p += strspn(p, ", ")) != '\0';) {
		char host[LIMIT_URL];
		int len = (int)strcspn(p, ", ");
		snprintf(host, sizeof(host), "%.*s", len, p);
		listens |= str_eq(host, "*") || str_eq(host, s->host) ||
			   str_eq(host, strchr(s->host, ':') != NULL ? "::" : "0.0.0.0");
		buf_addf(&hosts, "%s%s", hosts.len > 0 ? "," : "", host);
		p += len;
	}
	if (!listens)
		buf_addf(&hosts, "%s%s", hosts.len > 0 ? "," : "", s->host);
	snprintf(s->listen, sizeof(s->listen), "%s:%d", buf_str(&hosts), s->o.port);
	return listens;
}

static const char *restart_reason(struct setup *s)
{
	bool listens = choose_listen(s);
	if (!in_data_dir(s, "config_file", "postgresql.conf") ||
		!in_data_dir(s, "hba_file", "pg_hba.conf") ||
		!in_data_dir(s, "ident_file", "pg_ident.conf"))
		return "its configuration files are outside of the data directory";
	if (!listens)
		return "it does not listen on this node's address";
	if (str_eq(setting(s, "max_wal_senders"), "0") ||
		str_eq(setting(s, "max_replication_slots"), "0"))
		return "it does not allow replication";
	return NULL;
}

/* Debian would start the server at the next boot, as a primary that no agent controls. */
static enum err_code check_debian(const struct setup *s, struct err *err)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	const char *conf = setting(s, "config_file"), *slash = strrchr(conf, '/');
	char path[LIMIT_PATH];
	snprintf(path, sizeof(path), "%.*s/start.conf", slash != NULL ? (int)(slash - conf) : 0,
		conf);
	buf_adds(&text, "\n");
	if (read_file(path, &text, NULL) == ERR_OK && strstr(buf_str(&text), "\nauto") != NULL)
		return err_set(err, ERR_STATE, 0,
			"Debian starts this server at boot, which only the agent may do from now on: run sed -i s/^auto/manual/ %s",
			path);
	return ERR_OK;
}

static enum err_code check_server(struct setup *s, struct err *err)
{
	AUTO(buf) conf = BUF_INIT(PRIVATE_FILE_MAX);
	const char *certificate = setting(s, "ssl_cert_file"), *restart = restart_reason(s);
	if (json_is_true(json_object_get(s->adopted, "standby")))
		return err_set(err, ERR_STATE, 0, "this server is a standby: adopt its primary");
	if (private_exists(s->data_dir, "patroni.dynamic.json"))
		return err_set(err, ERR_STATE, 0,
			"Patroni or pgregent manages this server already: see docs/by-hand/migrate.md");
	if (setting(s, "synchronous_standby_names")[0] != '\0')
		return err_set(err, ERR_STATE, 0,
			"this server has synchronous_standby_names, which the agent must manage: reset it");
	if (str_eq(setting(s, "ssl"), "on") && !s->o.replace_certificate &&
		(strstr(certificate, "snakeoil") == NULL || setting(s, "ssl_ca_file")[0] != '\0'))
		return err_set(err, ERR_STATE, 0,
			"the cluster's certificate would replace %s, and clients that verify it or log in by certificate would fail: --replace-certificate allows that",
			certificate);
	const char *rival = json_path_str(s->adopted, "tls_by_alter_system");
	if (rival != NULL)
		return err_set(err, ERR_STATE, 0,
			"%s is set in postgresql.auto.conf, which would override the cluster's TLS settings: run ALTER SYSTEM RESET %s, without a reload",
			rival, rival);
	bool has_conf = private_read(s->data_dir, "postgresql.conf", &conf, NULL) == ERR_OK;
	if (!in_data_dir(s, "config_file", "postgresql.conf") && has_conf &&
		!str_eq(buf_str(&conf), EMPTY_CONF))
		return err_set(err, ERR_STATE, 0,
			"%s/postgresql.conf is not in use, and would be from now on: move it away",
			s->data_dir);
	if (check_debian(s, err) != ERR_OK)
		return err->code;
	if (restart != NULL && !s->o.restart)
		return err_set(err, ERR_STATE, 0,
			"the server must be restarted once, because %s: --restart allows that",
			restart);
	json_object_set_new(s->adopted, "restart", json_boolean(restart != NULL));
	return ERR_OK;
}

enum err_code adopt_inspect(struct setup *s, struct err *err)
{
	int64_t version = 0;
	if (query(s, facts_sql, &s->adopted, err) != ERR_OK)
		return err->code;
	snprintf(s->data_dir, sizeof(s->data_dir), "%s", setting(s, "data_directory"));
	if (!str_to_i64(setting(s, "server_version_num"), &version) || version < 110000)
		return err_set(err, ERR_STATE, 0, "--adopt needs PostgreSQL 11 or later");
	AUTO_FREE char *given = s->o.data_dir != NULL ? realpath(s->o.data_dir, NULL) : NULL;
	AUTO_FREE char *found = realpath(s->data_dir, NULL);
	if (s->o.data_dir != NULL && !str_eq(given, found))
		return err_set(err, ERR_STATE, 0,
			"the server on port %d has the data directory %s, not %s: check --port",
			s->o.port, s->data_dir, s->o.data_dir);
	if (layout_check_unit(s->data_dir, (int)(version / 10000), err) != ERR_OK ||
		check_server(s, err) != ERR_OK ||
		take_rules(s, "hba_file", "pg_hba", err) != ERR_OK ||
		take_rules(s, "ident_file", "pg_ident", err) != ERR_OK)
		return err->code;
	return machine_postgres(s, (int)(version / 10000), err);
}

static enum err_code keep_copy(
	const struct setup *s, const char *file, const char *name, struct err *err)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	enum err_code rc = private_read("", setting(s, file) + 1, &text, err);
	return rc == ERR_OK	    ? private_write(s->state_dir, name, buf_str(&text), NULL, err)
	       : rc == ERR_NOTFOUND ? ERR_OK
				    : rc;
}

/* The names are among MOVED_SETTINGS. The configuration file has their values by now. */
enum err_code adopt_reset_moved(const struct setup *s, struct err *err)
{
	const json_t *moved = json_object_get(s->adopted, "moved");
	for (size_t i = 0; i < json_array_size(moved); i++) {
		char sql[100];
		snprintf(sql, sizeof(sql), "ALTER SYSTEM RESET %s",
			json_string_value(json_array_get(moved, i)));
		if (query(s, sql, NULL, err) != ERR_OK)
			return err->code;
	}
	return ERR_OK;
}

enum err_code adopt_prepare(struct setup *s, struct err *err)
{
	bool restart = json_is_true(json_object_get(s->adopted, "restart"));
	if (query(s, roles_sql, NULL, err) != ERR_OK)
		return err->code;
	enum err_code rc = keep_copy(s, "hba_file", "pg_hba.conf.adopted", err);
	if (rc == ERR_OK)
		rc = keep_copy(s, "ident_file", "pg_ident.conf.adopted", err);
	if (rc == ERR_OK && !in_data_dir(s, "config_file", "postgresql.conf"))
		rc = private_write(s->data_dir, "postgresql.conf", EMPTY_CONF, NULL, err);
	private_remove(s->state_dir, RESTART_FILE);
	private_remove(s->state_dir, MANAGED_ADOPTING_FILE);
	if (rc == ERR_OK)
		rc = private_write(s->state_dir, restart ? RESTART_FILE : MANAGED_ADOPTING_FILE, "",
			NULL, err);
	if (rc != ERR_OK)
		return rc;
	snprintf(s->reached_at, sizeof(s->reached_at), "%s", s->socket_dir);
	snprintf(s->socket_dir, sizeof(s->socket_dir), "%s", setting(s, "unix_socket_directories"));
	printf("Adopting %s. Only the agent may start this server from now on: disable its old service.\n",
		s->data_dir);
	printf("Unlogged tables are not replicated: a switchover, a failover or a restart of the agent empties them.\n");
	if (json_path_str(s->adopted, "altered") != NULL)
		printf("These settings of ALTER SYSTEM take precedence over pgregentctl edit-config: %s\n",
			json_path_str(s->adopted, "altered"));
	if (!restart)
		printf("Restart it once with pgregentctl restart, so that all settings take effect.\n");
	return ERR_OK;
}

enum err_code adopt_finish(const struct setup *s, struct err *err)
{
	char pg_ctl[LIMIT_PATH + 16];
	const char *bin_dir = json_path_str(s->tree, "postgresql.bin_dir");
	char *data_dir = (char *)json_path_str(s->tree, "postgresql.data_dir");
	if (!private_exists(s->state_dir, RESTART_FILE) || bin_dir == NULL || data_dir == NULL)
		return ERR_OK;
	snprintf(pg_ctl, sizeof(pg_ctl), "%s/pg_ctl", bin_dir);
	char *status[] = { pg_ctl, "status", "-D", data_dir, NULL };
	char *stop[] = { pg_ctl, "stop", "-m", "fast", "-t", "3600", "-D", data_dir, NULL };
	if (node_store_pid(s) == 0 && run_as_user(status, NULL) == 0) {
		printf(s->o.no_start
				? "Stopping PostgreSQL. It stays down until you start the agent.\n"
				: "Stopping PostgreSQL; the agent starts it again.\n");
		if (run_as_user(stop, NULL) != 0)
			return err_set(err, ERR_STATE, 0,
				"could not stop the server in %s: stop it, and repeat this command",
				data_dir);
	}
	private_remove(s->state_dir, RESTART_FILE);
	return ERR_OK;
}
