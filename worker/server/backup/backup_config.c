/* Turns the section `backup` into settings for PostgreSQL, files in the runtime directory, and
 * requests to pgregent-backup. The repository's secrets are written only to files that no other
 * user can read. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/params.h"
#include "common/config/secrets.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/dcs/restore_key.h"
#include "common/ext/json.h"
#include "common/model/restore_steps.h"
#include "worker/postgres/config/syncfs.h"
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/server/backup/backup.h"
#include "worker/server/task/progress.h"

#define ARCHIVE_TIMEOUT "60s"
#define COMMAND_MAX	(8 * LIMIT_PATH)
#define CONF_MAX	(256 * 1024)
#define GRACE_MS	5000

static void own_program(char out[static LIMIT_PATH + 16])
{
	char files[LIMIT_PATH] = "";
	const char *slash = syncfs_program(files, sizeof(files)) ? strrchr(files, '/') : NULL;
	snprintf(out, LIMIT_PATH + 16, "%.*s/pgregent-backup",
		slash != NULL ? (int)(slash - files) : 0, files);
}

/* ---- PostgreSQL's settings ---- */

static json_t *step_command(const struct server *srv, const char *step, const char *placeholders)
{
	AUTO(buf) command = BUF_INIT(COMMAND_MAX);
	char program[LIMIT_PATH + 16];
	own_program(program);
	backup_add_word(&command, program, placeholders[0] != '\0');
	backup_add_word(&command, step, false);
	backup_add_word(&command, srv->g->welcome.runtime_dir, placeholders[0] != '\0');
	buf_adds(&command, placeholders);
	return json_string(buf_str(&command));
}

static json_t *method(const struct server *srv, const char *step)
{
	return json_pack("{s:o,s:b}", "command", step_command(srv, step, ""), "no_params", true);
}

/* Replaces pg[key] by a copy that may be changed. The original may be shared with other
 * settings. */
static json_t *own_map(json_t *pg, const char *key)
{
	json_t *map = json_object_get(pg, key);
	json_object_set_new(pg, key, json_is_object(map) ? json_copy(map) : json_object());
	return json_object_get(pg, key);
}

/* Whether postgresql.basebackup sets waldir or tablespace-mapping. A clone from the repository
 * would ignore these options. */
static bool basebackup_places_files(const json_t *pg)
{
	json_auto_t *wrapped = json_pack("[O?]", json_object_get(pg, "basebackup"));
	AUTO_FREE char *text = json_compact(wrapped);
	return text == NULL || strstr(text, "waldir") != NULL || strstr(text, "mapping") != NULL;
}

static void add_settings(struct server *srv, json_t *pg)
{
	json_t *parameters = own_map(pg, "parameters"), *recovery = own_map(pg, "recovery_conf");
	bool ok = params_set_new(parameters, "archive_mode", json_string("on")) &&
		  params_set_new(parameters, "archive_command",
			  step_command(srv, BACKUP_PUSH_STEP, " \"%p\""));
	if (params_get(parameters, "archive_timeout") == NULL)
		ok = ok &&
		     params_set_new(parameters, "archive_timeout", json_string(ARCHIVE_TIMEOUT));
	if (params_get(recovery, "restore_command") == NULL &&
		params_get(parameters, "restore_command") == NULL)
		ok = ok && params_set_new(recovery, "restore_command",
				   step_command(srv, BACKUP_JOB_FETCH, " %f \"%p\""));
	if (!ok)
		log_error("could not apply the section backup: out of memory");
	srv->backup->clones = json_array_size(json_object_get(pg, "create_replica_methods")) == 0 &&
			      json_array_size(json_object_get(pg, "create_replica_method")) == 0 &&
			      !basebackup_places_files(pg);
	if (!srv->backup->clones)
		return;
	json_object_set_new(
		pg, "create_replica_methods", json_pack("[s,s]", REPOSITORY_METHOD, "basebackup"));
	json_object_set_new(pg, REPOSITORY_METHOD, method(srv, BACKUP_JOB_CLONE));
}

/* A change of archive_mode would need a restart when the backups begin. */
static void discard_archive(json_t *pg)
{
	json_t *parameters = own_map(pg, "parameters");
	if (!params_set_new(parameters, "archive_mode", json_string("on")) ||
		!params_set_new(parameters, "archive_command", json_string("true")))
		log_error("could not apply the section backup: out of memory");
}

void backup_configure(struct server *srv, json_t *postgresql)
{
	struct backup *b = srv->backup;
	struct backup_settings set;
	struct err err = ERR_INIT;
	if (b == NULL)
		return;
	/* If the section `backup` is invalid, keep its old settings. The reload logs the error. */
	if (backup_settings_read(srv->g->tree, &set, &err) == ERR_OK) {
		if (set.hold) {
			json_decref(set.own.options);
			set.own.options = NULL;
		}
		backup_repository_changes(srv, &set.own);
		backup_settings_done(&b->set);
		b->set = set;
	}
	backup_script_configure(srv);
	json_decref(b->bootstrap);
	b->bootstrap = NULL;
	b->clones = b->files_written = false;
	b->rival = backup_configured(srv) ? backup_rival_setting(postgresql) : NULL;
	if (backup_configured(srv) && b->rival == NULL)
		add_settings(srv, postgresql);
	else if (b->set.hold && backup_rival_setting(postgresql) == NULL)
		discard_archive(postgresql);
	if (b->set.source.options == NULL)
		return;
	b->bootstrap = json_copy(json_object_get(srv->g->tree, "bootstrap"));
	json_object_set_new(b->bootstrap, "method", json_string(REPOSITORY_METHOD));
	json_object_set_new(b->bootstrap, REPOSITORY_METHOD, method(srv, BACKUP_JOB_BOOTSTRAP));
}

const json_t *backup_bootstrap_peek(const struct server *srv)
{
	return srv->backup != NULL && srv->backup->bootstrap != NULL
		       ? srv->backup->bootstrap
		       : json_object_get(srv->g->tree, "bootstrap");
}

/* ---- requests ---- */

/* Returns the parameters that the temporary PostgreSQL, which recovers a backup, takes over from
 * the cluster. In a restore that server is promoted, and its WAL becomes part of the cluster's
 * history. So it needs the cluster's values of settings such as wal_log_hints. */
static json_t *replay_settings(const struct pgctx *p)
{
	static const char *const names[] = { "wal_level", "wal_log_hints", "track_commit_timestamp",
		"max_connections", "max_locks_per_transaction", "max_prepared_transactions",
		"max_replication_slots", "max_wal_senders", "shared_preload_libraries",
		"dynamic_library_path" };
	json_t *settings = json_object();
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		const json_t *value = params_get(json_object_get(p->pg, "parameters"), names[i]);
		AUTO(buf) text = BUF_INIT(LIMIT_CONNINFO);
		if (value == NULL || json_is_null(value))
			continue;
		params_text(value, &text);
		json_object_set_new(settings, names[i], json_string(buf_str(&text)));
	}
	return settings;
}

static json_t *repository_of(
	const struct server *srv, const struct backup_repository *repo, const char *file)
{
	if (repo->options == NULL)
		return json_object();
	const char *dir = srv->g->welcome.runtime_dir;
	json_auto_t *misread = backup_repository_misread(repo).options;
	return json_pack("{s:s++,s:s,s:o*}", REPO_FIELD_CONFIG, dir, "/", file, REPO_FIELD_STANZA,
		repo->stanza, REPO_FIELD_MISREAD_CONFIG,
		misread != NULL ? json_sprintf("%s/%s" BACKUP_MISREAD_SUFFIX, dir, file) : NULL);
}

static int64_t leader_timeline(const struct server *srv)
{
	const struct member *leader = cluster_leader_peek(srv->store->c);
	return backup_is_primary(srv) ? srv->probe.facts.timeline
	       : leader != NULL	      ? leader->timeline
				      : 0;
}

/* Builds the part of a pgregent-backup request that all steps share. It contains no secrets. */
static json_t *request_of(const struct server *srv)
{
	const struct backup_settings *set = &srv->backup->set;
	const struct cluster *c = srv->store->c;
	char postgres[LIMIT_PATH];
	const char *superuser = pgctx_auth(&srv->pg, "superuser", "username");
	json_t *source = repository_of(srv, &set->source, "pgbackrest-source.conf");
	json_object_update_new(source, backup_source_request(set));
	json_t *request = json_pack("{s:s,s:s,s:s?,s:s,s:o,s:o,s:s,s:I,s:I,s:I,s:I,s:o,s:s}",
		STEP_REQUEST_DATA_DIR, srv->pg.data_dir, STEP_REQUEST_RUNTIME_DIR,
		srv->g->welcome.runtime_dir, BACKUP_REQUEST_PROGRAM,
		json_path_text(srv->g->tree, "backup.program"), BACKUP_REQUEST_POSTGRES,
		pgctx_program(&srv->pg, "postgres", postgres, sizeof(postgres)) ? postgres : "",
		BACKUP_REQUEST_OWN, repository_of(srv, &set->own, "pgbackrest.conf"),
		BACKUP_REQUEST_SOURCE, source, BACKUP_REQUEST_SYSTEM_ID,
		c != NULL && cluster_init_valid(c) ? c->init : "", BACKUP_REQUEST_TIMELINE,
		(json_int_t)(c != NULL ? leader_timeline(srv) : 0), BACKUP_REQUEST_TAKEN_TIMELINE,
		(json_int_t)(c != NULL ? cluster_known_timeline(c) : 0), BACKUP_REQUEST_TIMEOUT_S,
		(json_int_t)set->timeout_s, BACKUP_REQUEST_FETCH_TIMEOUT_S,
		(json_int_t)set->fetch_timeout_s, BACKUP_REQUEST_SETTINGS,
		replay_settings(&srv->pg), BACKUP_REQUEST_SUPERUSER,
		superuser != NULL ? superuser : "");
	json_object_set_new(request, BACKUP_REQUEST_MEMBER, json_string(srv->g->welcome.name));
	json_object_set_new(
		request, BACKUP_REQUEST_STANDBY_CLUSTER, json_boolean(srv->g->set.standby_cluster));
	backup_repository_describe(srv, request);
	return request;
}

static bool write_file(struct server *srv, const char *name, const char *text)
{
	struct err err = ERR_INIT;
	if (text != NULL && runfile_write(srv->g->welcome.runtime_dir, name, text, strlen(text),
				    &err) == ERR_OK)
		return true;
	turn_note(
		srv->g, LOG_ERROR, "could not write %s for the section backup: %s", name, err.text);
	return false;
}

static bool write_conf(struct server *srv, const struct backup_repository *repo, const char *name)
{
	AUTO(buf) conf = BUF_INIT(CONF_MAX);
	if (repo->options == NULL)
		return true;
	backup_write_conf(repo, srv->pg.data_dir, srv->g->welcome.runtime_dir, &conf);
	return write_file(srv, name, conf.failed ? NULL : buf_str(&conf));
}

/* See worker/programs/backup/passphrase.c. */
static bool write_confs(struct server *srv, const struct backup_repository *repo, const char *name)
{
	struct backup_repository misread = backup_repository_misread(repo);
	json_auto_t *options = misread.options;
	char other[LIMIT_NAME], link[LIMIT_PATH + LIMIT_NAME];
	snprintf(other, sizeof(other), "%s" BACKUP_MISREAD_SUFFIX, name);
	snprintf(
		link, sizeof(link), "%s/%s" BACKUP_OPENS_SUFFIX, srv->g->welcome.runtime_dir, name);
	bool written = write_conf(srv, repo, name) && write_conf(srv, &misread, other);
	if (options != NULL && !srv->backup->files_written)
		unlink(link);
	return written;
}

json_t *backup_write_repository(
	struct server *srv, const struct backup_repository *repo, const char *name)
{
	return write_confs(srv, repo, name) ? repository_of(srv, repo, name) : NULL;
}

/* Writes this member's settings to settings.json. The leader saves them in the repository. A
 * bootstrap from a backup merges them with the saved settings of the original cluster. */
static bool write_settings(struct server *srv)
{
	const json_t *tree = srv->g->tree;
	json_auto_t *doc = saved_settings_describe(
		tree, srv->g->dynamic, json_object_get(srv->pg.pg, "parameters"));
	json_object_set_new(doc, OWN_SETTINGS_FIELD_CONFIG_DIR, json_string(srv->pg.config_dir));
	if (json_is_true(json_path(tree, "raft.managed")))
		json_object_set(
			doc, OWN_SETTINGS_FIELD_STATE_DIR, json_path(tree, "raft.data_dir"));
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	return write_file(srv, OWN_SETTINGS_FILE, text);
}

void backup_write_files(struct server *srv)
{
	struct backup *b = srv->backup;
	if (b == NULL || (!backup_configured(srv) && b->set.source.options == NULL))
		return;
	json_auto_t *request = request_of(srv);
	AUTO_FREE char *text = request != NULL ? json_compact(request) : NULL;
	b->files_written = write_confs(srv, &b->set.own, "pgbackrest.conf") &&
			   write_confs(srv, &b->set.source, "pgbackrest-source.conf") &&
			   write_file(srv, BACKUP_REQUEST_FILE, text) && write_settings(srv);
}

bool backup_prepare_clone(struct server *srv)
{
	const struct cluster *c = srv->store->c;
	const struct member *leader = cluster_leader_peek(c);
	if (!backup_configured(srv) || !srv->backup->clones ||
		host_job_there(&srv->host, REPOSITORY_METHOD))
		return true;
	backup_write_files(srv);
	/* Do not clone a member that /sync lists from the repository. A failover assumes that such
	 * a member has all acknowledged commits, but the latest may not be archived yet (S4). */
	return leader != NULL && leader->last_backup_s != 0 &&
	       !cluster_sync_matches(c, srv->pg.name);
}

/* See worker/programs/backup/fetch.c. */
void backup_pause_fetch(struct server *srv, bool pause)
{
	char path[LIMIT_PATH + 16];
	if (!backup_configured(srv))
		return;
	snprintf(path, sizeof(path), "%s/" BACKUP_FETCH_PAUSED_FILE, srv->g->welcome.runtime_dir);
	srv->backup->fetch_paused = pause && write_file(srv, BACKUP_FETCH_PAUSED_FILE, "");
	if (!pause)
		unlink(path);
}

void backup_hurry_fetch(struct server *srv)
{
	if (backup_configured(srv))
		write_file(srv, BACKUP_FETCH_HURRIED_FILE, "");
}

static json_t *agent_passwords(const struct pgctx *p)
{
	static const char *const sections[] = { "rewind", "replication", "superuser" };
	json_t *passwords = json_object();
	for (unsigned i = 0; i < ARRAY_LEN(sections); i++) {
		const char *role = pgctx_auth(p, sections[i], "username");
		const char *password = pgctx_auth(p, sections[i], "password");
		if (role != NULL && password != NULL)
			json_object_set_new(passwords, role, json_string(password));
	}
	return passwords;
}

void backup_command(struct server *srv, const char *step, const struct restore *restore,
	const json_t *options, struct host_cmd *out)
{
	const struct pgctx *p = &srv->pg;
	const struct pg_upgrade *u = pgu_peek(srv->store->c);
	char program[LIMIT_PATH + 16];
	own_program(program);
	host_cmd_arg(out, program);
	host_cmd_arg(out, step);
	progress_expect_job(srv);
	json_t *local = step_connection(p, "superuser", p->local_host, p->local_port);
	json_object_set_new(local, "application_name", json_string("pgregent backup"));
	json_auto_t *request = request_of(srv);
	json_object_update_new(request,
		json_pack("{s:o,s:b,s:o?,s:o?,s:O?}", STEP_REQUEST_LOCAL, local,
			BACKUP_REQUEST_PRIMARY, backup_is_primary(srv), STEP_REQUEST_UPGRADE,
			u != NULL ? pgu_encode(u) : NULL, RESTORE_FIELD_RESTORE,
			restore != NULL ? restore_encode(restore) : NULL, STEP_REQUEST_OPTIONS,
			options));
	if (str_eq(step, RESTORE_JOB_PROMOTE) || str_eq(step, RESTORE_JOB_ACTIVATE))
		json_object_set_new(request, BACKUP_REQUEST_PASSWORDS, agent_passwords(p));
	AUTO_FREE char *text = request != NULL ? json_compact(request) : NULL;
	host_cmd_env(out, BACKUP_REQUEST_VARIABLE, text != NULL ? text : "");
}

/* pgregent-backup enforces its own timeouts. This longer one lets the supervisor kill a hung
 * job. */
int64_t backup_job_timeout_ms(const struct server *srv)
{
	return (3 * srv->backup->set.timeout_s + 3600) * 1000;
}

uint64_t backup_job_with_grace(struct server *srv, const char *step, const struct restore *restore,
	const json_t *options, uint32_t grace_ms, host_fn fn, void *arg)
{
	struct host_cmd cmd = HOST_CMD_INIT;
	char name[32];
	if (backup_scripted(srv) &&
		(str_eq(step, BACKUP_JOB_BACKUP) || str_eq(step, BACKUP_JOB_MAINTAIN)))
		return backup_script_job(srv, step, fn, arg);
	snprintf(name, sizeof(name), BACKUP_JOB_NAME("%s"), step);
	backup_command(srv, step, restore, options, &cmd);
	uint64_t job = host_job(&srv->host, name, &cmd, "/", JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
		backup_job_timeout_ms(srv), grace_ms, fn, arg);
	host_cmd_done(&cmd);
	/* fn is called even if the job could not be started. So do not return 0, which callers take
	 * to mean that no job is pending. */
	return job != 0 ? job : UINT64_MAX;
}

uint64_t backup_job(struct server *srv, const char *step, const struct restore *restore,
	const json_t *options, host_fn fn, void *arg)
{
	return backup_job_with_grace(srv, step, restore, options, GRACE_MS, fn, arg);
}

/* Reads and deletes the file that doc names as its "response_file". False if there is none. */
static bool take_response_file(const struct server *srv, const json_t *doc, struct buf *out)
{
	const char *name = json_path_text(doc, BACKUP_FIELD_RESPONSE_FILE);
	const char *dir = srv->g->welcome.runtime_dir;
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	if (name == NULL || strchr(name, '/') != NULL)
		return false;
	bool ok = runfile_read(dir, name, out, &err) == ERR_OK;
	if (str_format(path, sizeof(path), "%s/%s", dir, name))
		unlink(path);
	return ok;
}

/* If doc names a "response_file", frees doc and returns that file's JSON. Otherwise returns doc. */
static json_t *whole_response(const struct server *srv, json_t *doc)
{
	AUTO(buf) text = BUF_INIT(LIMIT_API_ANSWER);
	json_t *whole = take_response_file(srv, doc, &text) ? json_read_str(buf_str(&text)) : NULL;
	if (whole == NULL)
		return doc;
	json_decref(doc);
	return whole;
}

bool backup_long_response(const struct server *srv, const char *output, size_t len, struct buf *out)
{
	json_auto_t *doc = step_response("pgregent-backup", output, len, "");
	return json_is_true(json_object_get(doc, BACKUP_FIELD_RESPONSE_OK)) &&
	       take_response_file(srv, doc, out);
}

json_t *backup_response(
	const struct server *srv, const char *output, size_t len, const char *errors)
{
	AUTO(buf) masked = BUF_INIT(LIMIT_JOB_OUTPUT);
	json_t *doc = step_response(
		backup_scripted(srv) ? "WAL-G" : "pgregent-backup", output, len, errors);
	doc = whole_response(srv, doc);
	const char *error = json_path_str(doc, STEP_FIELD_ERROR);
	secrets_mask(srv->g->tree, error != NULL ? error : "out of memory", &masked);
	json_object_set_new(doc, STEP_FIELD_ERROR, json_string(buf_str(&masked)));
	return doc;
}
