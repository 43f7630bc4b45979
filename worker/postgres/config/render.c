/* Configuration to bytes. Worker process. See render.h. */
#include "worker/postgres/config/render.h"

#include <string.h>
#include <strings.h>

#include "common/config/value.h"
#include "common/core/hash.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/commit_module.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/config/file_text.h"
#include "common/config/access/hba.h"
#include "worker/postgres/config/libraries.h"
#include "worker/postgres/config/parameters.h"
#include "worker/postgres/config/sync_names.h"
#include "worker/postgres/config/syncfs.h"

bool render_uses_base(const struct pgctx *p)
{
	const char *custom = json_path_str(p->pg, "custom_conf");
	return custom == NULL || custom[0] == '\0';
}

bool render_loads_commit_module(const struct pgctx *p)
{
	return commit_module_is_wanted(p->set->protect_commits, p->major);
}

void render_recovery_names(struct buf *out)
{
	params_recovery_names(out);
}

static const char *role_suffix(enum pg_role role)
{
	return role == PG_ROLE_PRIMARY || role == PG_ROLE_PROMOTED ? "primary"
	       : role == PG_ROLE_STANDBY_LEADER			   ? "standby_leader"
								   : "replica";
}

bool render_roles_differ(const struct pgctx *p, enum pg_role a, enum pg_role b)
{
	static const char *const keys[] = { "parameters", "pg_hba", "pg_ident" };
	bool differ = false;
	for (unsigned i = 0; a != b && i < ARRAY_LEN(keys); i++)
		differ |= conf_role_list(p->pg, keys[i], role_suffix(a)) !=
			  conf_role_list(p->pg, keys[i], role_suffix(b));
	return differ;
}

void render_log_notes(const struct buf *notes)
{
	const char *p = buf_str(notes);
	while (*p != '\0') {
		size_t n = strcspn(p, "\n");
		if (n > 0)
			log_warning("%.*s", (int)n, p);
		p += n + (p[n] == '\n');
	}
}

/* Only while the new cluster is made: what is left of a failed one must not reach a later server.
 */
static const json_t *custom_recovery(const struct pgctx *p)
{
	return p->bootstrapping ? p->custom_recovery : NULL;
}

bool render_keeps_recovery(const struct pgctx *p)
{
	return p->bootstrapping && p->keep_recovery;
}

static bool custom_bootstrap(const struct pgctx *p)
{
	return p->bootstrapping && p->custom_bootstrap;
}

/* Doubled slashes and "." say nothing. */
static const char *next_part(const char *path, size_t *out_len)
{
	for (;;) {
		path += strspn(path, "/");
		*out_len = strcspn(path, "/");
		if (*out_len != 1 || path[0] != '.')
			return path;
		path++;
	}
}

static bool same_path(const char *a, const char *b)
{
	size_t m, n;
	do {
		a = next_part(a, &m);
		b = next_part(b, &n);
		if (m != n || memcmp(a, b, n) != 0)
			return false;
		a += n;
		b += n;
	} while (n > 0);
	return true;
}

bool render_file_moves(const struct pgctx *p, const char *key)
{
	bool hba = strcmp(key, "pg_hba") == 0;
	const json_t *file =
		params_get(json_object_get(p->pg, "parameters"), hba ? "hba_file" : "ident_file");
	char own[LIMIT_PATH + 16];
	AUTO(buf) named = BUF_INIT(LIMIT_PATH * 2);
	if (!json_truthy(file) || !str_format(own, sizeof(own), "%s/%s.conf", p->config_dir, key))
		return false;
	const char *text = json_string_value(file);
	buf_addf(&named, "%s/%s", text == NULL || text[0] == '/' ? "" : p->config_dir,
		text != NULL ? text : "");
	return !same_path(buf_str(&named), own);
}

/* pg_hba and pg_ident of the role. */
static enum conf_lines render_lines(const struct pgctx *p, const char *key, enum pg_role role,
	struct buf *out, struct buf *notes)
{
	AUTO(buf) why = BUF_INIT(512);
	if (render_file_moves(p, key))
		return CONF_LINES_NONE; /* not ours to write */
	enum conf_lines lines =
		conf_write_lines(conf_role_list(p->pg, key, role_suffix(role)), true, out, &why);
	if (lines == CONF_LINES_BAD)
		buf_addf(notes, "postgresql.%s: %s; %s.conf is left unchanged\n", key,
			buf_str(&why), key);
	return lines;
}

enum err_code render_first_rules(const struct pgctx *p, struct buf *out, struct err *err)
{
	AUTO(buf) own = BUF_INIT(RENDER_TEXT_MAX);
	AUTO(buf) notes = BUF_INIT(1024);
	AUTO(buf) why = BUF_INIT(1024);
	enum conf_lines first =
		conf_write_lines(json_object_get(p->bootstrap, "pg_hba"), false, out, &why);
	if (first == CONF_LINES_BAD)
		return err_set(err, ERR_INVAL, 0, "bootstrap.pg_hba %s", buf_str(&why));
	enum conf_lines lines = render_lines(p, "pg_hba", PG_ROLE_PRIMARY, &own, &notes);
	if (lines == CONF_LINES_BAD)
		return err_set(err, ERR_INVAL, 0, "%.*s", (int)strcspn(buf_str(&notes), ";"),
			buf_str(&notes));
	if (lines == CONF_LINES)
		buf_reset(out);
	return ERR_OK;
}

/* While the script's copy is not ours yet, its own rules may not let us in, and let others in. */
static void bootstrap_hba(const struct pgctx *p, struct buf *out)
{
	static const char *const loopback[] = { "127.0.0.1", "::1" };
	/* A wildcard is no address that a connection comes from, and the name of an address may be
	 * another one than the name that led to it. */
	static const char *const one[] = { "samehost" };
	bool named = strcmp(p->local_host, "localhost") == 0;
	const char *repl = pgctx_auth(p, "replication", "username");
	conf_write_bootstrap_hba(repl != NULL ? repl : "all",
		pgctx_auth(p, "superuser", "username"), named ? loopback : one,
		p->local_host[0] == '/' || p->local_host[0] == '\0' ? 0
		: named						    ? ARRAY_LEN(loopback)
								    : 1,
		out);
}

static enum err_code want_recovery(const struct pgctx *p, const struct pg_target *t,
	const json_t *conf, struct recovery *out, struct err *err)
{
	struct recovery_env e = { .major = p->major,
		.name = p->name,
		.database = p->database,
		.krbsrvname = json_path_text(p->pg, "krbsrvname"),
		.auth = json_path(p->pg, "authentication.replication"),
		.conf = conf,
		.standby = p->standby,
		.use_slots = p->set->use_slots,
		.no_restore = p->restore_suspended,
		/* The first start after a copy names its source, whatever the tags say. */
		.nostream = p->set->tags.nostream && t->kind != TARGET_REMOTE,
		.from = RECOVERY_FROM_NONE };
	/* A remote cluster known by its archive alone has no host: nothing is streamed, but it is
	 * followed. */
	if (t->kind == TARGET_REMOTE || (t->kind != TARGET_NONE && t->host[0] != '\0')) {
		e.from = t->kind == TARGET_REMOTE ? RECOVERY_FROM_REMOTE : RECOVERY_FROM_MEMBER;
		e.from_name = t->name;
		e.host = t->host;
		e.port = t->port[0] != '\0' ? t->port : NULL;
		e.slot = p->set->standby_slot;
		e.no_slot = json_object_get(p->standby, "primary_slot_name") == NULL;
	}
	return recovery_want(&e, out, err);
}

/* What a primary keeps for its next life as a standby; it does no harm now. */
static bool primary_recovery(const json_t *conf, struct recovery *out)
{
	static const char *const keep[] = { "restore_command", "archive_cleanup_command",
		"recovery_end_command" };
	memset(out, 0, sizeof(*out));
	out->settings = json_object();
	bool ok = out->settings != NULL;
	for (unsigned i = 0; i < ARRAY_LEN(keep); i++) {
		json_t *v = params_get(conf, keep[i]);
		if (v != NULL)
			ok = ok && params_set_new(out->settings, keep[i], json_incref(v));
	}
	return ok;
}

static void params_env_of(
	const struct pgctx *p, enum pg_role role, char *overlay, size_t len, struct params_env *env)
{
	memset(env, 0, sizeof(*env));
	env->scope = p->scope;
	env->listen = json_path_str(p->pg, "listen");
	env->config_dir = p->config_dir;
	env->major = p->major;
	env->sync_mode = settings_sync_mode(p->set) != SYNC_OFF;
	env->sync_strict_primary =
		p->set->sync_strict && (role == PG_ROLE_PRIMARY || role == PG_ROLE_PROMOTED);
	env->ssn = p->ssn_managed ? p->ssn : NULL;
	if (str_format(overlay, len, "parameters_%s", role_suffix(role)))
		env->overlay = overlay;
	env->protect_commits = p->set->protect_commits;
	env->hold_workers = render_holds_workers(p);
	env->citus = p->set->citus;
	env->citus_host = p->local_host[0] != '\0' ? p->local_host : NULL;
	env->hot_standby_feedback = p->hot_standby_feedback;
	env->slot_wal_budget_mb = p->set->slot_wal_budget_bytes / (1024 * 1024);
	env->standby_slots =
		settings_manage_standby_slots(p->set, p->major) ? p->standby_slots : NULL;
}

int32_t render_version(const struct pgctx *p)
{
	return p->major != 0 && p->version / 10000 == p->major ? p->version : p->major * 10000 + 99;
}

/* Out with what PostgreSQL refuses: it would not start. A setting of ours has its default then. */
static bool leave_out(const struct pgctx *p, json_t *params, struct buf *notes)
{
	const char *name;
	json_t *row;
	bool ok = true;
	json_object_foreach(p->refused, name, row)
	{
		const json_t *value = params_get(params, name);
		AUTO(buf) text = BUF_INIT(65536);
		params_text(value, &text);
		if (value == NULL ||
			!str_eq(json_string_value(json_object_get(row, "value")), buf_str(&text)))
			continue;
		buf_addf(notes, "%s\n", json_string_value(json_object_get(row, "note")));
		ok = ok && params_preset(params, name);
	}
	return ok;
}

/* The settings of a role, and the recovery settings that stood among them. */
static enum err_code settle(struct pgctx *p, enum pg_role role, json_t **out_params,
	json_t **out_recovery, struct buf *notes, struct err *err)
{
	struct params_env env;
	char overlay[40];
	params_env_of(p, role, overlay, sizeof(overlay), &env);
	enum err_code rc = params_compute(p->pg, &env, out_params, out_recovery, notes, err);
	if (rc == ERR_OK && !leave_out(p, *out_params, notes))
		rc = err_set(err, ERR_NOMEM, 0, "parameters");
	return rc;
}

static enum err_code compute_params(
	const struct pgctx *p, enum pg_role role, int32_t major, json_t **out, struct err *err)
{
	struct params_env env;
	char overlay[40];
	json_t *recovery = NULL;
	AUTO(buf) notes = BUF_INIT(16384); /* told when the files are written */
	params_env_of(p, role, overlay, sizeof(overlay), &env);
	env.major = major;
	enum err_code rc = params_compute(p->pg, &env, out, &recovery, &notes, err);
	if (rc == ERR_OK && env.sync_mode)
		params_del(*out, "synchronous_standby_names");
	if (rc == ERR_OK && env.standby_slots != NULL)
		params_del(*out, "synchronized_standby_slots");
	json_decref(recovery);
	return rc;
}

enum err_code render_params(struct pgctx *p, enum pg_role role, json_t **out, struct err *err)
{
	return compute_params(p, role, p->major, out, err);
}

enum err_code render_params_for(const struct pgctx *p, int32_t major, json_t **out, struct err *err)
{
	return compute_params(p, p->role, major, out, err);
}

/* As written: what table A.2 drops or moves to a limit must not count as a difference. */
static bool as_written(const struct pgctx *p, struct recovery *r)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONNINFO * 4);
	AUTO(buf) note = BUF_INIT(1024);
	const char *key;
	json_t *v, *kept = json_object();
	bool ok = kept != NULL;
	json_object_foreach(r->settings, key, v)
	{
		buf_reset(&text);
		buf_reset(&note);
		if (params_check(key, v, render_version(p), true, &text, &note) == PARAM_KEEP)
			ok = ok && params_set_new(kept, key, json_string(buf_str(&text)));
	}
	json_decref(r->settings);
	r->settings = kept;
	conninfo_del(&r->conninfo, "password");
	conninfo_del(&r->conninfo, "passfile");
	return ok && !text.failed;
}

enum err_code render_recovery(
	struct pgctx *p, const struct pg_target *target, struct recovery *out, struct err *err)
{
	json_t *params = NULL, *recovery = NULL;
	AUTO(buf) notes = BUF_INIT(16384); /* told when the files are written */
	memset(out, 0, sizeof(*out));
	enum err_code rc = settle(p, p->role, &params, &recovery, &notes, err);
	if (rc == ERR_OK)
		rc = want_recovery(p, target, recovery, out, err);
	if (rc == ERR_OK && !as_written(p, out)) {
		recovery_done(out);
		rc = err_set(err, ERR_PARSE, 0, "recovery settings");
	}
	json_decref(params);
	json_decref(recovery);
	return rc;
}

static bool copy_upstream(const struct buf *conf, struct recovery *r)
{
	static const char *const names[] = { "primary_conninfo", "primary_slot_name" };
	char value[LIMIT_CONNINFO * 4];
	bool ok = true;
	for (size_t i = 0; ok && i < ARRAY_LEN(names); i++) {
		if (setting_of_conf(names[i], buf_str(conf), conf->len, value, sizeof(value)))
			ok = params_set_new(r->settings, names[i], json_string_nocheck(value));
	}
	return ok;
}

static enum err_code recovery_lines(struct pgctx *p, enum pg_role role,
	const struct pg_target *target, const struct buf *upstream_conf, const json_t *conf,
	struct render_texts *out, struct buf *lines, struct buf *notes, struct err *err)
{
	static struct recovery r; /* large */
	bool standby = role != PG_ROLE_PRIMARY && role != PG_ROLE_PROMOTED;
	enum err_code rc = ERR_OK;
	memset(&r, 0, sizeof(r));
	if (standby)
		rc = want_recovery(p, target, conf, &r, err);
	else if (custom_recovery(p) != NULL)
		rc = recovery_from_conf(custom_recovery(p), p->major, &r, err);
	else if (render_keeps_recovery(p) || p->major < 12)
		return ERR_OK;
	else if (!primary_recovery(conf, &r))
		rc = err_set(err, ERR_NOMEM, 0, "recovery settings");
	if (rc == ERR_OK && standby && upstream_conf != NULL && !copy_upstream(upstream_conf, &r))
		rc = err_set(err, ERR_NOMEM, 0, "recovery settings");
	if (rc == ERR_OK)
		recovery_write(&r, p->major, p->pgpass, lines, &out->pass, notes);
	recovery_done(&r);
	return rc;
}

static enum err_code write_main(struct pgctx *p, const json_t *params, const char *lines,
	struct buf *out, struct buf *notes, struct err *err)
{
	char base[LIMIT_NAME + 16], hba[LIMIT_PATH + 16], ident[LIMIT_PATH + 16];
	struct conf_env env = { .version = render_version(p),
		.include = base,
		.hba_file = hba,
		.ident_file = ident,
		.custom_bootstrap = custom_bootstrap(p),
		.tried = p->tried,
		.syncfs = syncfs_tells() };
	if (!str_format(base, sizeof(base), "%s.base.conf", p->conf_name) ||
		!str_format(hba, sizeof(hba), "%s/pg_hba.conf", p->config_dir) ||
		!str_format(ident, sizeof(ident), "%s/pg_ident.conf", p->config_dir))
		return err_set(err, ERR_LIMIT, 0, "configuration directory: path is too long");
	if (render_loads_commit_module(p) && !json_is_string(params_get(params, LIBRARIES_SETTING)))
		env.default_libraries = COMMIT_MODULE;
	if (!render_uses_base(p))
		env.include = json_path_str(p->pg, "custom_conf");
	return conf_write_main(&env, params, lines, out, notes)
		       ? ERR_OK
		       : err_set(err, ERR_LIMIT, 0, "postgresql.conf is too long");
}

void render_texts_done(struct render_texts *t)
{
	buf_done(&t->conf);
	buf_done(&t->hba);
	buf_done(&t->ident);
	buf_done(&t->pass);
	buf_done(&t->recovery);
}

/* Recovery from an archive or a primary ends at once where a setting is below what it was there. A
 * primary begins so when it is made of a backup; it has its own settings after a restart. */
static bool recovers(const struct pgctx *p, enum pg_role role, const struct pg_control *control)
{
	return control->valid && (role != PG_ROLE_PRIMARY || custom_bootstrap(p) ||
					 control->state == PG_DB_IN_ARCHIVE_RECOVERY ||
					 control->state == PG_DB_SHUTDOWNED_IN_RECOVERY);
}

/* Files are rendered at each start, reload and change of a standby: what is wrong with the settings
 * is said once, and again when it is something else. */
static void notes_changed(struct pgctx *p, const struct buf *notes)
{
	uint64_t hash = hash_add_str(HASH_START, buf_str(notes));
	if (hash != p->notes_hash)
		render_log_notes(notes);
	p->notes_hash = hash;
}

/* The rules of the configuration take the place of all that were there. Without one for ourselves
 * all goes well until the next login, which may be the next restart. */
static void check_hba(const struct pgctx *p, const struct buf *hba, struct buf *notes)
{
	const char *super = pgctx_auth(p, "superuser", "username");
	const char *repl = pgctx_auth(p, "replication", "username");
	if (hba->len == 0)
		return;
	if (repl != NULL && !hba_lets_in(buf_str(hba), repl, "replication"))
		buf_addf(notes,
			"postgresql.pg_hba has no rule \"host replication %s ...\": standbys will "
			"not "
			"be able to connect\n",
			repl);
	if (super != NULL && !hba_lets_in(buf_str(hba), super, p->database))
		buf_addf(notes,
			"postgresql.pg_hba has no rule for database %s and the superuser %s: the "
			"agent will not be able to log in\n",
			p->database, super);
}

/* Else a restart succeeds, is still pending afterwards, and nothing says why. */
static void tell_floor(json_t *diff)
{
	const char *name;
	json_t *change;
	json_object_foreach(diff, name, change)
	{
		log_info("%s stays at %s, not %s: a standby needs at least the primary's value. "
			 "Restart the leader first, then this member",
			name, json_path_str(change, "old_value"),
			json_path_str(change, "new_value"));
	}
}

enum err_code render_all(struct pgctx *p, enum pg_role role, const struct pg_target *target,
	const struct buf *upstream_conf, const struct pg_control *control, struct render_texts *out,
	struct err *err)
{
	json_t *params = NULL, *recovery = NULL, *diff = NULL;
	AUTO(buf) notes = BUF_INIT(16384);
	AUTO(buf) lines = BUF_INIT(LIMIT_CONNINFO * 8);
	enum err_code rc = settle(p, role, &params, &recovery, &notes, err);
	if (rc == ERR_OK && control != NULL && recovers(p, role, control))
		rc = params_floor(params, control, p->major, &diff, err);
	if (json_object_size(diff) > 0) {
		tell_floor(diff);
		pgctx_set_pending(p, json_incref(diff));
	}
	if (rc == ERR_OK)
		rc = recovery_lines(
			p, role, target, upstream_conf, recovery, out, &lines, &notes, err);
	/* Before 12 they are a file of their own, and no settings. */
	bool own_file = p->major < 12;
	if (rc == ERR_OK)
		rc = write_main(
			p, params, own_file ? "" : buf_str(&lines), &out->conf, &notes, err);
	if (own_file && lines.len > 0)
		buf_addf(&out->recovery, "%s%s", conf_header, buf_str(&lines));
	if (custom_bootstrap(p))
		bootstrap_hba(p, &out->hba);
	else
		render_lines(p, "pg_hba", role, &out->hba, &notes);
	if (!custom_bootstrap(p))
		check_hba(p, &out->hba, &notes);
	render_lines(p, "pg_ident", role, &out->ident, &notes);
	notes_changed(p, &notes);
	json_decref(params);
	json_decref(recovery);
	json_decref(diff);
	if (rc == ERR_OK && (out->conf.failed || out->hba.failed || out->ident.failed ||
				    out->pass.failed || out->recovery.failed || lines.failed))
		rc = err_set(err, ERR_LIMIT, 0, "a configuration file is too long");
	return rc;
}

static bool promotes_itself(const struct pgctx *p)
{
	const json_t *action = params_get(custom_recovery(p), "recovery_target_action");
	return json_is_string(action) && str_eq_nocase(json_string_value(action), "promote");
}

/* No target: nobody looks at the new cluster before its end. Open to readers, it would pause for
 * good where the old one had raised a limit after the backup. */
static bool recovers_to_end(const struct pgctx *p)
{
	const char *name;
	json_t *value;
	bool on;
	if (custom_recovery(p) == NULL)
		return false;
	json_object_foreach((json_t *)custom_recovery(p), name, value)
	{
		AUTO(buf) text = BUF_INIT(LIMIT_CONNINFO);
		params_text(value, &text);
		bool target = strncasecmp(name, "recovery_target", 15) == 0 &&
			      !str_eq_nocase(name, "recovery_target_timeline") &&
			      !str_eq_nocase(name, "recovery_target_inclusive") && text.len > 0;
		if (!json_is_null(value) &&
			(target || (str_eq_nocase(name, "standby_mode") &&
					   value_parse_setting_bool(buf_str(&text), &on) && on)))
			return false;
	}
	return true;
}

bool render_hides(const struct pgctx *p)
{
	return promotes_itself(p) || render_keeps_recovery(p) || recovers_to_end(p);
}

const char *render_custom_signal(const struct pgctx *p)
{
	if (custom_recovery(p) == NULL || p->major < 12)
		return NULL;
	struct recovery r = { .settings = (json_t *)custom_recovery(p) };
	return recovery_signal_file(&r, p->major);
}

enum err_code render_postmaster(struct pgctx *p, enum pg_role role,
	const struct pg_control *control, struct host_cmd *cmd, struct err *err)
{
	char program[LIMIT_PATH];
	json_t *params = NULL, *recovery = NULL, *diff = NULL;
	AUTO(buf) notes = BUF_INIT(16384);
	char conf[LIMIT_PATH * 2];
	struct argv argv = ARGV_INIT;
	if (!pgctx_program(p, "postgres", program, sizeof(program)) ||
		!str_format(conf, sizeof(conf), "%s/%s.conf", p->config_dir, p->conf_name))
		return err_set(err, ERR_LIMIT, 0, "path of postgres is too long");
	enum err_code rc = settle(p, role, &params, &recovery, &notes, err);
	if (rc == ERR_OK && recovers(p, role, control))
		rc = params_floor(params, control, p->major, &diff, err);
	/* A cluster that promotes itself at its target is not read before. */
	if (rc == ERR_OK && render_hides(p) &&
		!params_set_new(params, "hot_standby", json_string("off")))
		rc = err_set(err, ERR_NOMEM, 0, "command line");
	/* Only a hot standby needs the max_worker_processes of the server that wrote its WAL. */
	if (rc == ERR_OK && custom_bootstrap(p) && render_holds_workers(p) &&
		(render_hides(p) || custom_recovery(p) == NULL) &&
		!params_set_new(params, "max_worker_processes", json_integer(0)))
		rc = err_set(err, ERR_NOMEM, 0, "command line");
	if (rc == ERR_OK)
		argv_postmaster(&argv, program, p->data_dir, conf, params);
	host_cmd_take(cmd, &argv);
	render_add_holds(p, params, cmd);
	json_decref(params);
	json_decref(recovery);
	json_decref(diff);
	return rc;
}

enum err_code render_parameters(struct pgctx *p, json_t **out_params, struct err *err)
{
	json_t *recovery = NULL;
	AUTO(buf) notes = BUF_INIT(16384); /* These were logged when the files were written. */
	enum err_code rc = settle(p, p->role, out_params, &recovery, &notes, err);
	json_decref(recovery);
	return rc;
}
