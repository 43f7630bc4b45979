/* A new cluster: initdb, first start, roles. Worker process. */
#include "worker/postgres/operations/clone/bootstrap.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/client/sql_text.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/config/syncfs.h"
#include "worker/postgres/operations/lifecycle/control.h"

#define ACQUIRE_PAUSE_MS 200
#define BUSY_PAUSE_MS	 20
#define FILES_MS	 30000
#define SET_ASIDE_MS	 3600000
#define SYNC_MS		 3600000
#define DYNAMIC_FILE	 "patroni.dynamic.json"
#define INITDB_MS	 0 /* no limit: a slow disk may take long, and cancel ends it */

static void remove_path(struct co *co, const char *path)
{
	co_files(co, FILES_REMOVE, 0, 0, 0, path, strlen(path) + 1, FILES_MS);
}

void mark_data_dir(struct co *co, enum pg_mark mark)
{
	co_files(co, FILES_MARK, 0, 0, mark, NULL, 0, FILES_MS);
}

void mark_examined_dir(struct co *co, enum pg_mark mark, int64_t dir_token)
{
	co_files(co, FILES_MARK, 0, dir_token, mark, NULL, 0, FILES_MS);
}

bool bootstrap_may_set_aside(const struct pgctx *p, const char *why, struct err *err)
{
	struct evidence e = { 0 };
	control_add_stopped(p, &e);
	evidence_add(&e, EVIDENCE_UNFINISHED, clock_boot_ms(), "%s", why);
	return evidence_permits(&e, IRREVERSIBLE_SET_ASIDE, clock_boot_ms(), err);
}

void sync_data_files(struct co *co, const struct pgctx *p)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH];
	if (!syncfs_program(program, sizeof(program))) {
		co_wake(co, co_ticket(co), false, "could not find the program pgregent-files");
		return;
	}
	host_cmd_arg(&cmd, program);
	host_cmd_arg(&cmd, "--sync");
	host_cmd_arg(&cmd, p->data_dir);
	co_job(co, "sync", &cmd, JOB_DIES_WITH_US, SYNC_MS, 1000);
}

static void write_pwfile(struct seq_bootstrap *s, const char *password)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_CONNINFO * 2);
	buf_add(&tail, s->pwfile, strlen(s->pwfile) + 1);
	buf_addf(&tail, "%s\n", password);
	co_files(&s->co, FILES_WRITE_ATOMIC, 0600, 0, 0, tail.data, tail.len, FILES_MS);
}

static const char *method_command(const struct pgctx *p, const char **out_method)
{
	const char *method = json_path_text(p->bootstrap, "method");
	*out_method = method;
	if (method == NULL || strcmp(method, "initdb") == 0)
		return NULL;
	return json_path_str(json_object_get(p->bootstrap, method), "command");
}

/* What the method says of recovery: a reload meanwhile must not take it away. NULL: no method, or
 * the cluster is made. */
static void take_recovery(struct pgctx *p, const char *method)
{
	const json_t *section = method != NULL ? json_object_get(p->bootstrap, method) : NULL;
	json_t *conf = json_object_get(section, "recovery_conf");
	json_decref(p->custom_recovery);
	p->custom_recovery = json_is_object(conf) ? json_incref(conf) : NULL;
	p->custom_bootstrap = method != NULL;
	p->keep_recovery = p->custom_recovery == NULL &&
			   json_truthy(json_object_get(section, "keep_existing_recovery_conf"));
}

/* Started again as a standby, by somebody who did not know of the bootstrap. */
static bool stands_by(const struct pgctx *p, const struct pg_files *f)
{
	const char *signal = render_custom_signal(p);
	return f->standby_signal && !p->keep_recovery &&
	       (signal == NULL || strcmp(signal, "standby.signal") != 0);
}

void bootstrap_recall(struct pgctx *p, const struct pg_files *f)
{
	const char *method = NULL;
	if (f->mark != PG_MARK_ROLES || p->published || p->standby != NULL || p->bootstrapping)
		return;
	const char *command = method_command(p, &method);
	pgctx_set_bootstrapping(p, true);
	take_recovery(p, command != NULL ? method : NULL);
	p->recalled = !stands_by(p, f);
	if (!p->recalled) {
		pgctx_set_bootstrapping(p, false);
		take_recovery(p, NULL);
	}
}

void bootstrap_published(struct pgctx *p, bool published)
{
	p->published = published;
	if (!published || !p->recalled)
		return;
	p->recalled = false;
	pgctx_set_bootstrapping(p, false);
	take_recovery(p, NULL);
}

static void run_initdb(struct seq_bootstrap *s)
{
	struct pgctx *p = s->p;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	struct argv argv = ARGV_INIT;
	AUTO(buf) notes = BUF_INIT(LIMIT_CONNINFO);
	char program[LIMIT_PATH];
	const char *pwfile = pgctx_auth(p, "superuser", "password") != NULL ? s->pwfile : NULL;
	bool ok = pgctx_program(p, "initdb", program, sizeof(program)) &&
		  argv_initdb(&argv, program, p->data_dir, json_object_get(p->bootstrap, "initdb"),
			  pgctx_auth(p, "superuser", "username"), pwfile, &notes);
	render_log_notes(&notes);
	host_cmd_take(&cmd, &argv);
	if (ok)
		co_job(&s->co, "initdb", &cmd, JOB_LOG_OUTPUT | JOB_DATA_DIR, INITDB_MS, 1000);
	else
		co_wake(&s->co, co_ticket(&s->co), false,
			notes.len > 0 ? buf_str(&notes) : "path of initdb is too long");
}

static void run_method(struct seq_bootstrap *s, const char *method)
{
	struct pgctx *p = s->p;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	struct argv argv = ARGV_INIT;
	AUTO(buf) notes = BUF_INIT(LIMIT_CONNINFO);
	bool ok = argv_custom_bootstrap(
		&argv, json_object_get(p->bootstrap, method), p->scope, p->data_dir, &notes);
	host_cmd_take(&cmd, &argv);
	if (ok)
		co_job(&s->co, "bootstrap", &cmd, JOB_LOG_OUTPUT | JOB_DATA_DIR, 0, 10000);
	else
		co_wake(&s->co, co_ticket(&s->co), false, buf_str(&notes));
}

/* False: there is nothing to append. */
static bool append_hba(struct seq_bootstrap *s)
{
	AUTO(buf) lines = BUF_INIT(RENDER_TEXT_MAX);
	struct err err = ERR_INIT;
	if (render_first_rules(s->p, &lines, &err) != ERR_OK) {
		co_wake(&s->co, co_ticket(&s->co), false, err.text);
		return true;
	}
	if (lines.len == 0)
		return false;
	s->rules = (struct buf)BUF_INIT(RENDER_TEXT_MAX + 1);
	buf_addf(&s->rules, "\n%s", buf_str(&lines));
	s->put = (struct seq_put){ .text = &s->rules, .append = true };
	snprintf(s->put.path, sizeof(s->put.path), "%s/pg_hba.conf", s->p->config_dir);
	if (lines.failed || s->rules.failed)
		co_wake(&s->co, co_ticket(&s->co), false, "the lines are too long");
	else
		co_call(&s->co, &s->put.co, seq_put_step);
	return true;
}

static bool rules_are_bad(struct seq_bootstrap *s)
{
	AUTO(buf) lines = BUF_INIT(RENDER_TEXT_MAX);
	struct err err = ERR_INIT;
	if (render_first_rules(s->p, &lines, &err) == ERR_OK)
		return false;
	co_say(&s->co, "%s", err.text);
	return true;
}

static void backup_configs(struct co *co, const struct pgctx *p, enum files_op op)
{
	control_copy_configs(co, p->config_dir, op);
}

/* Files of a copy that would promote it at once, or make it recover in another way than we are
 * told. With recovery settings of its own that are kept, only the first; NULL after the last. */
static const char *left_behind(const struct pgctx *p, unsigned n)
{
	static const char *const names[] = { "promote", "recovery.conf", "recovery.signal",
		"standby.signal" };
	return n < (p->keep_recovery ? 1 : ARRAY_LEN(names)) ? names[n] : NULL;
}

void seq_bootstrap_step(struct co *co)
{
	struct seq_bootstrap *s = (struct seq_bootstrap *)co;
	struct pgctx *p = s->p;
	const char *method = NULL;
	const char *command = method_command(p, &method);
	const char *password = pgctx_auth(p, "superuser", "password");
	CO_BEGIN(co);
	pgctx_set_bootstrapping(p, true);
	take_recovery(p, command != NULL ? method : NULL);
	pgctx_set_role(p, PG_ROLE_UNINITIALIZED);
	pgctx_set_state(p, command != NULL ? PG_STATE_CUSTOM_BOOTSTRAP : PG_STATE_INITDB);
	if (!str_format(s->pwfile, sizeof(s->pwfile), "%s/initdb.pw", p->h->welcome.runtime_dir))
		CO_RETURN(co, false, "runtime directory path is too long");
	if (s->resume)
		goto made;
	if (rules_are_bad(s)) {
		log_error("could not bootstrap the cluster: %s", co->note);
		CO_RETURN(co, false, "%s", co->note);
	}
	if (co_job_adopt(co, command != NULL ? "bootstrap" : "initdb")) {
		CO_WAIT(co);
		goto ended;
	}
	if (s->set_aside) {
		struct err err = ERR_INIT;
		if (!bootstrap_may_set_aside(p, "the bootstrap was interrupted", &err))
			CO_RETURN(co, false, "%s", err.text);
		log_warning("renaming the data directory of an interrupted bootstrap to %s.failed",
			p->data_dir);
		co_files(
			co, FILES_RENAME_FAILED, 0, FILES_DIR_DISPOSABLE, 0, NULL, 0, SET_ASIDE_MS);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "could not rename the data directory: %s", co->note);
	}
	mark_examined_dir(co, PG_MARK_BOOTSTRAP, FILES_DIR_DISPOSABLE);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not mark the bootstrap as in progress: %s", co->note);
	if (command != NULL) {
		run_method(s, method);
		CO_WAIT(co);
	} else {
		if (password != NULL) {
			write_pwfile(s, password);
			CO_WAIT(co);
			if (!co->ok)
				CO_RETURN(co, false, "could not write the password file: %s",
					co->note);
		}
		run_initdb(s);
		CO_WAIT(co);
	}
ended:
	if (!co->ok) {
		pgctx_set_error(p, co->note);
		log_error(
			"%s failed: %s", command != NULL ? "custom bootstrap" : "initdb", co->note);
		pgctx_set_state(p, command != NULL ? PG_STATE_CUSTOM_BOOTSTRAP_FAILED
						   : PG_STATE_INITDB_FAILED);
	}
	if (command == NULL && password != NULL) {
		s->made = co->ok; /* remembered over the next wait */
		remove_path(co, s->pwfile);
		CO_WAIT(co);
		if (!s->made)
			CO_RETURN(co, false, "initdb failed: %s", p->last_error);
	} else if (!co->ok) {
		CO_RETURN(co, false, "bootstrap failed: %s", p->last_error);
	}
	if (command != NULL) {
		/* A copy of a member may have its configuration in the backups alone. */
		backup_configs(co, p, FILES_RESTORE_CONFIGS);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(
				co, false, "could not write the configuration files: %s", co->note);
		for (s->file = 0; left_behind(p, s->file) != NULL; s->file++) {
			remove_path(co, left_behind(p, s->file));
			CO_WAIT(co);
			if (!co->ok)
				CO_RETURN(co, false, "%s: %s", left_behind(p, s->file), co->note);
		}
	}
	if (!str_eq(p->config_dir, p->data_dir)) {
		/* What the configuration directory lacks is taken from the new cluster. */
		control_copy_configs(co, p->data_dir, FILES_BACKUP_CONFIGS);
		CO_WAIT(co);
		if (co->ok) {
			backup_configs(co, p, FILES_RESTORE_CONFIGS);
			CO_WAIT(co);
		}
		if (!co->ok)
			CO_RETURN(
				co, false, "could not write the configuration files: %s", co->note);
	}
	if (append_hba(s)) {
		CO_WAIT(co);
		buf_done(&s->rules);
		if (!co->ok)
			CO_RETURN(co, false, "pg_hba.conf: %s", co->note);
	}
	backup_configs(co, p, FILES_BACKUP_CONFIGS);
	CO_WAIT(co);
	sync_data_files(co, p);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not sync the new data directory: %s", co->note);
	/* From here on the directory is worth something: roles come next, and L4 removes the mark.
	 */
	mark_data_dir(co, PG_MARK_ROLES);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not update the data directory's progress marker: %s",
			co->note);
made:
	if (str_eq(method, REPOSITORY_METHOD)) {
		co_files(co, FILES_READ, 0, 0, 0, DYNAMIC_FILE, sizeof(DYNAMIC_FILE), FILES_MS);
		CO_WAIT(co);
		/* Without the original's pg_hba the new cluster might admit more clients. */
		if (!co->ok && co->sys_errno != ENOENT)
			CO_RETURN(co, false, "could not read " DYNAMIC_FILE ": %s", co->note);
		if (co->ok)
			s->settings_restored(buf_str(&co->data), co->data.len, s->arg);
	}
	/* PostgreSQL runs as a primary only under the lease: the key is taken before the first
	 * start. */
	/* Not at the first refusal: the key may be that of our own first life, which the keeper is
	 * taking over just now, or the answer was lost. After a ttl it is somebody else's. */
	s->acquire_until_ms = clock_boot_ms() + p->set->ttl_ms;
	for (;;) {
		s->acquire(co, co_ticket(co), s->arg);
		CO_WAIT(co);
		if (co->ok)
			break;
		if (co->cancelled || clock_boot_ms() >= s->acquire_until_ms)
			CO_RETURN(co, false, "could not acquire the leader key: %s", co->note);
		co_sleep(co, ACQUIRE_PAUSE_MS);
		CO_WAIT(co);
	}
	s->start = (struct seq_start){ .p = p,
		.role = PG_ROLE_PRIMARY,
		.bootstrap = command != NULL,
		/* An archive may take long to replay; the plan waits for its end (L2). */
		.timeout_ms = p->custom_recovery != NULL || p->keep_recovery
				      ? 0
				      : p->set->primary_start_timeout_ms,
		.lease_until_ms = s->lease_until(s->arg) };
	co_call(co, &s->start.co, seq_start_step);
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

/* ---- roles ---- */

static void role_sql(struct buf *b, const char *user, const char *password, const char *options)
{
	AUTO(buf) body = BUF_INIT(LIMIT_CONNINFO * 2);
	buf_adds(&body, "BEGIN SET local synchronous_commit = 'local'; PERFORM * FROM "
			"pg_catalog.pg_authid WHERE rolname = ");
	sql_add_literal(&body, user);
	for (int i = 0; i < 2; i++) {
		buf_adds(&body, i == 0 ? "; IF FOUND THEN ALTER ROLE " : "; ELSE CREATE ROLE ");
		sql_add_ident(&body, user);
		buf_addf(&body, " WITH %s LOGIN", options);
		if (password != NULL) {
			buf_adds(&body, " PASSWORD ");
			sql_add_literal(&body, password);
		}
	}
	buf_adds(&body, "; END IF; END;");
	buf_adds(b, "DO ");
	sql_add_literal(b, buf_str(&body));
	b->failed |= body.failed;
}

static const char grants_sql[] =
	"SET local synchronous_commit = 'local'; GRANT EXECUTE ON FUNCTION "
	"pg_catalog.pg_ls_dir(text, boolean, boolean), pg_catalog.pg_stat_file(text, boolean), "
	"pg_catalog.pg_read_binary_file(text), "
	"pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean) TO ";

#define USER_LAST 5

/* Statement number n of the list; false = no such. */
static bool user_sql(const struct pgctx *p, unsigned n, struct buf *b)
{
	const char *super = pgctx_auth(p, "superuser", "username"),
		   *rewind = pgctx_auth(p, "rewind", "username");
	const char *repl = pgctx_auth(p, "replication", "username");
	const char *admin = json_path_text(p->bootstrap, "admin.username");
	bool own_rewind = rewind != NULL && !str_eq(rewind, super) && p->major >= 11;
	switch (n) {
	case 0:
		if (super != NULL && pgctx_auth(p, "superuser", "password") != NULL)
			role_sql(b, super, pgctx_auth(p, "superuser", "password"), "SUPERUSER");
		return true;
	case 1: return true; /* the script */
	case 2:
		if (repl != NULL && !str_eq(repl, super))
			role_sql(b, repl, pgctx_auth(p, "replication", "password"), "REPLICATION");
		return true;
	case 3:
		if (own_rewind && !str_eq(rewind, repl))
			role_sql(b, rewind, pgctx_auth(p, "rewind", "password"), "");
		return true;
	case 4:
		if (own_rewind) {
			buf_adds(b, "BEGIN; ");
			buf_adds(b, grants_sql);
			sql_add_ident(b, rewind);
			buf_adds(b, "; COMMIT");
		}
		return true;
	case USER_LAST:
		if (admin != NULL)
			role_sql(b, admin, json_path_text(p->bootstrap, "admin.password"),
				"CREATEROLE CREATEDB");
		return true;
	default: return false;
	}
}

static const char *script_of(const struct pgctx *p)
{
	const char *t = json_path_text(p->bootstrap, "post_bootstrap");
	return t != NULL ? t : json_path_text(p->bootstrap, "post_init");
}

static void run_script(struct seq_post_bootstrap *s)
{
	struct pgctx *p = s->p;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	static struct conninfo c; /* large */
	AUTO(buf) where = BUF_INIT(LIMIT_CONNINFO);
	memset(&c, 0, sizeof(c));
	bool ok = control_split(&cmd, script_of(p)) && conninfo_set(&c, "dbname", p->database) &&
		  conninfo_set(&c, "user", pgctx_auth(p, "superuser", "username")) &&
		  conninfo_set(&c, "host", p->local_host[0] != '\0' ? p->local_host : NULL) &&
		  conninfo_set(&c, "port", p->local_port) &&
		  conninfo_set(&c, "krbsrvname", json_path_text(p->pg, "krbsrvname"));
	conninfo_format(&c, p->major, &where);
	host_cmd_arg(&cmd, buf_str(&where));
	host_cmd_env(&cmd, "PGPASSFILE", p->pgpass);
	host_cmd_env(&cmd, "PGOPTIONS", "-c synchronous_commit=local -c statement_timeout=0");
	/* In strict mode no application is admitted before the first standby streams. */
	if (p->set->protect_commits)
		host_cmd_env(&cmd, "PGAPPNAME", "pgregent post_bootstrap");
	if (ok)
		co_job(&s->co, "post_bootstrap", &cmd, JOB_LOG_OUTPUT | JOB_DIES_WITH_US, 0, 10000);
	else
		co_wake(&s->co, co_ticket(&s->co), false,
			"cannot be split into words, or its argument is too long");
}

static void write_passfile(struct seq_post_bootstrap *s)
{
	static struct conninfo c;
	struct pgctx *p = s->p;
	AUTO(buf) tail = BUF_INIT(LIMIT_CONNINFO * 2);
	memset(&c, 0, sizeof(c));
	bool ok = conninfo_set(&c, "host", p->local_host) &&
		  conninfo_set(&c, "port", p->local_port) &&
		  conninfo_set(&c, "user", pgctx_auth(p, "superuser", "username")) &&
		  conninfo_set(&c, "password", pgctx_auth(p, "superuser", "password"));
	buf_add(&tail, p->pgpass, strlen(p->pgpass) + 1);
	if (!ok || !conninfo_pgpass(&c, &tail))
		co_wake(&s->co, co_ticket(&s->co), false, "no password is configured");
	else
		co_files(&s->co, FILES_WRITE_ATOMIC, 0600, 0, 0, tail.data, tail.len, FILES_MS);
}

static void run_user(struct seq_post_bootstrap *s)
{
	AUTO(buf) sql = BUF_INIT(LIMIT_CONNINFO * 4);
	user_sql(s->p, s->user, &sql);
	pgctx_params_secret(s->p, &s->p->sql);
	if (sql.len == 0 || sql.failed)
		co_wake(&s->co, co_ticket(&s->co), !sql.failed, "statement is too long");
	else
		co_sql(&s->co, &s->p->sql, buf_str(&sql), NULL, 0, 30000);
}

/* ---- the end of a custom bootstrap ---- */

static void remove_config(struct co *co, const struct pgctx *p, const char *name)
{
	char path[LIMIT_PATH * 2];
	if (str_format(path, sizeof(path), "%s/%s", p->config_dir, name))
		remove_path(co, path);
	else
		co_wake(co, co_ticket(co), false, "path is too long");
}

/* pg_hba.conf held trust for us alone: the original comes back where we write none, the recovery
 * settings go. A moved hba_file, or hot_standby that was off, needs a restart. */
static void seq_own_step(struct co *co)
{
	struct seq_own *s = (struct seq_own *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	p->rules[RULES_HBA].hash = 0;
	remove_config(co, p, "pg_hba.conf");
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "pg_hba.conf: %s", co->note);
	backup_configs(co, p, FILES_RESTORE_CONFIGS);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not write the configuration files: %s", co->note);
	for (s->file = 0; left_behind(p, s->file) != NULL; s->file++) {
		remove_path(co, left_behind(p, s->file));
		CO_WAIT(co);
		if (!co->ok)
			log_warning("%s: %s", left_behind(p, s->file), co->note);
	}
	if (!render_file_moves(p, "pg_hba") && !s->hidden &&
		json_object_size(p->pending_restart) == 0) {
		s->u.reload = (struct seq_reload){ .p = p, .force = true, .no_callback = true };
		co_call(co, &s->u.reload.co, seq_reload_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
		if (json_object_size(p->pending_restart) == 0) {
			backup_configs(co, p, FILES_BACKUP_CONFIGS);
			CO_WAIT(co);
			CO_RETURN(co, true, "done");
		}
	}
	log_info("restarting PostgreSQL: the new cluster's settings differ from those of its "
		 "bootstrap");
	memset(&s->u, 0, sizeof(s->u));
	s->u.stop = (struct seq_stop){ .p = p, .mode = PG_STOP_FAST, .no_callback = true };
	co_call(co, &s->u.stop.co, seq_stop_step);
	CO_WAIT(co);
	s->u.renewal = (struct seq_renewal){ .overdue_lease_until = s->overdue_lease_until,
		.arg = s->arg };
	co_call(co, &s->u.renewal.co, seq_renewal_step);
	CO_WAIT(co);
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	memset(&s->u, 0, sizeof(s->u));
	s->u.start = (struct seq_start){ .p = p,
		.role = PG_ROLE_PRIMARY,
		.timeout_ms = p->set->primary_start_timeout_ms,
		.lease_until_ms = s->lease_until(s->arg) };
	co_call(co, &s->u.start.co, seq_start_step);
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

static void begin_post_bootstrap(struct seq_post_bootstrap *s)
{
	s->own.p = s->p;
	s->own.lease_until = s->lease_until;
	s->own.overdue_lease_until = s->overdue_lease_until;
	s->own.arg = s->arg;
	s->hold =
		(struct seq_hold_copy){ .p = s->p, .hold_workers = s->hold_workers, .arg = s->arg };
	if (json_object_get(s->p->bootstrap, "users") != NULL)
		log_error("bootstrap.users is not supported any more: nothing is created; use "
			  "post_bootstrap");
}

void seq_post_bootstrap_step(struct co *co)
{
	struct seq_post_bootstrap *s = (struct seq_post_bootstrap *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	begin_post_bootstrap(s);
	if (!p->found) {
		s->own.u.found = (struct seq_found){ .p = p };
		co_call(co, &s->own.u.found.co, seq_found_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	if (p->custom_bootstrap && render_holds_workers(p)) {
		co_call(co, &s->hold.co, seq_hold_copy_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	for (s->user = 0; s->user <= USER_LAST; s->user++) {
		if (s->user == 1 && script_of(p) != NULL) {
			write_passfile(s);
			CO_WAIT(co);
			/* An earlier worker's script may still run, or have ended unheard. */
			if (!co_job_adopt(co, "post_bootstrap"))
				run_script(s);
			CO_WAIT(co);
		} else if (s->user != 1) {
			/* By a reload that began before. */
			while (pgc_busy(&p->sql) && !co->cancelled) {
				co_sleep(co, BUSY_PAUSE_MS);
				CO_WAIT(co);
			}
			run_user(s);
			CO_WAIT(co);
		} else {
			continue;
		}
		if (!co->ok)
			CO_RETURN(co, false, "post_bootstrap: %s", co->note);
	}
	if (p->set->citus) {
		s->citus.p = p;
		co_call(co, &s->citus.co, seq_citus_bootstrap_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	s->custom = p->custom_bootstrap;
	s->own.hidden = render_hides(p) || render_holds_workers(p);
	p->recalled = false;
	pgctx_set_bootstrapping(p, false);
	take_recovery(p, NULL);
	if (!s->custom)
		CO_RETURN(co, true, "done");
	co_call(co, &s->own.co, seq_own_step);
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}
