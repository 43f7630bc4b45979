/* --launch and --validate-config. See oneshot.h. */
#include "common/model/defaults.h"
#include "worker/postgres/config/validate.h"
#include "worker/config/config.h"
#include "worker/oneshot/oneshot.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "common/config/sections/backup.h"
#include "common/config/container/container.h"
#include "common/config/load/dynamic.h"
#include "common/config/load/local.h"
#include "common/config/validate/program.h"
#include "common/config/validate/validate.h"
#include "common/config/sections/pooler.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/dcs/dcs.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "common/ext/tls_library.h"
#include "common/ext/yaml.h"

#define FINDINGS_MAX (1024 * 1024)
#define VERSION_MIN  100000 /* the agent's queries use the function names of version 10 */

/* With a key that is not its certificate's the REST API would never listen, and nobody would see a
 * primary. Only these short processes look: GnuTLS would stay in the memory of a worker. */
static enum err_code rest_key_refused(const json_t *tree, struct err *err)
{
	struct err why = ERR_INIT;
	const char *cert = json_path_text(tree, "restapi.certfile");
	const char *key = json_path_text(tree, "restapi.keyfile");
	const char *password = json_path_text(tree, "restapi.keyfile_password");
	if (cert == NULL ||
		tls_library_try_pair(cert, key != NULL ? key : cert, password, &why) != ERR_INVAL)
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"restapi.certfile %s%s%s: %s A certificate and its matching key are needed, and "
		"restapi.keyfile_password if the key is encrypted",
		cert, key != NULL ? ", restapi.keyfile " : "", key != NULL ? key : "", why.text);
}

/* A program that cannot be run is reported by other checks, or may be installed later. */
static enum err_code version_refused(const json_t *tree, struct err *err)
{
	struct err why = ERR_INIT;
	char major[16];
	const char *dir = json_path_text(tree, "postgresql.bin_dir");
	const char *name = json_path_text(tree, "postgresql.bin_name.postgres");
	if (program_version(dir, name != NULL ? name : "postgres", PROGRAM_OPTIONAL_MS, major,
		    sizeof(major), &why) != ERR_OK)
		return ERR_OK;
	int32_t version = program_version_number(major);
	if (version == 0 || version >= VERSION_MIN)
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"PostgreSQL %s in %s is too old: set postgresql.bin_dir to a supported version, 10 "
		"to 19",
		major, dir != NULL ? dir : "PATH");
}

int oneshot_launch(const char *path)
{
	struct err err = ERR_INIT;
	struct local_config c;
	char cwd[PATH_MAX], dir[LIMIT_PATH];
	enum err_code rc = local_load(&c, path, &err);
	if (rc == ERR_OK && c.base != NULL)
		rc = container_write_tls(environ, &err);
	if (rc == ERR_OK) {
		local_fit(&c, NULL); /* the worker tells the notes */
		rc = config_refused(&c, &err);
	}
	if (rc == ERR_OK)
		rc = rest_key_refused(c.tree, &err);
	if (rc == ERR_OK)
		rc = version_refused(c.tree, &err);
	if (rc != ERR_OK) {
		fprintf(stderr, "%s%s\n", buf_str(&c.notes), err.text);
		local_done(&c);
		return 1;
	}
	const char *data_dir = json_path_str(c.tree, "postgresql.data_dir");
	bool fits = data_dir[0] == '/'
			    ? str_copy(dir, sizeof(dir), data_dir)
			    : getcwd(cwd, sizeof(cwd)) != NULL &&
				      str_format(dir, sizeof(dir), "%s/%s", cwd, data_dir);
	if (!fits) {
		fprintf(stderr, "postgresql.data_dir %s: longer than %d bytes\n", data_dir,
			LIMIT_PATH - 1);
		local_done(&c);
		return 1;
	}
	const char *bin_dir = json_path_str(c.tree, "postgresql.bin_dir");
	if (c.base != NULL && (container_check_archive(environ, c.tree, &err) != ERR_OK ||
				      container_prepare(dir, bin_dir, &err) != ERR_OK)) {
		fprintf(stderr, "%s\n", err.text);
		local_done(&c);
		return 1;
	}
	char backend[16], others[200];
	if (dcs_choose(c.tree, backend, others, sizeof(others), &err) == ERR_OK &&
		str_eq(backend, "raft"))
		printf("store=raft\n"); /* the supervisor starts it */
	if (json_object_get(c.tree, "vip") != NULL ||
		json_is_true(json_path(c.tree, "raft.managed")))
		printf("vip=possible\n");
	printf("data_dir=%s\nscope=%s\nname=%s\n", dir, json_path_str(c.tree, "scope"),
		json_path_str(c.tree, "name"));
	local_done(&c);
	return fflush(stdout) == 0 ? 0 : 1;
}

/* What a start would warn about: the cached dynamic document and contradicting tags.
 */
static void warn(const struct local_config *c)
{
	struct err err = ERR_INIT;
	struct settings s = { 0 };
	char path[LIMIT_PATH];
	const char *dir = json_path_str(c->tree, "postgresql.data_dir");
	if (dir != NULL && str_format(path, sizeof(path), "%s/patroni.dynamic.json", dir) &&
		access(path, R_OK) == 0) {
		static const struct validate_options plain = { 0 };
		AUTO(buf) lines = BUF_INIT(FINDINGS_MAX);
		json_auto_t *doc = yaml_read_file(path, &err);
		if (doc != NULL)
			validate_keys(doc, VALIDATE_DYNAMIC, &plain, &lines);
		if (lines.len > 0)
			fprintf(stderr, "%s:\n%s", path, buf_str(&lines));
		if (doc == NULL || dynamic_settings(doc, c->tree, true, true, &s, &err) != ERR_OK)
			fprintf(stderr, "%s: %s\n", path, err.text);
		settings_done(&s);
	}
	dynamic_warn_tags(json_object_get(c->tree, "tags"));
}

static int print_tree(const json_t *tree)
{
	AUTO(buf) out = BUF_INIT(LIMIT_CONFIG_FILE);
	if (!yaml_write_wide(tree, 80, &out) || fwrite(out.data, 1, out.len, stdout) != out.len ||
		fflush(stdout) != 0) {
		fprintf(stderr, "could not print the configuration: %s\n", strerror(errno));
		return 1;
	}
	return 0;
}

static void tell_ignored_stores(const json_t *tree)
{
	struct err err = ERR_INIT;
	char backend[16], others[200];
	if (dcs_choose(tree, backend, others, sizeof(others), &err) == ERR_OK && others[0] != '\0')
		fprintf(stderr, DCS_SEVERAL "\n", backend, others);
}

/* A store reads its section when it is opened; nobody is asked, because the loop never runs. What
 * this machine lacks, the account of a pod for instance, is no fault of the file. */
static enum err_code section_refused(const json_t *tree, struct err *err)
{
	struct dcs_config cfg = { .ttl_ms = DEFAULT_TTL_S * 1000,
		.loop_wait_ms = DEFAULT_LOOP_WAIT_S * 1000,
		.retry_timeout_ms = DEFAULT_RETRY_TIMEOUT_S * 1000,
		.citus_group = -1 };
	const char *ns = json_path_str(tree, "namespace");
	char others[200];
	struct loop loop;
	struct http *http = NULL;
	struct dcs *dcs = NULL;
	if (dcs_choose(tree, cfg.backend, others, sizeof(others), err) != ERR_OK ||
		!json_text(json_object_get(tree, "name"), cfg.name, sizeof(cfg.name)) ||
		!json_text(json_object_get(tree, "scope"), cfg.scope, sizeof(cfg.scope)) ||
		!str_copy(cfg.namespace_, sizeof(cfg.namespace_),
			ns != NULL ? ns : DEFAULT_NAMESPACE))
		return ERR_OK; /* the other checks have a word for these */
	cfg.section = json_object_get(tree, cfg.backend);
	cfg.namespace_given = ns != NULL;
	loop_init(&loop);
	enum err_code rc = http_new(&http, &loop, err);
	if (rc == ERR_OK) {
		rc = dcs_open(&dcs, &cfg, &loop, http, err);
		if (rc == ERR_OK)
			dcs_close(dcs);
		http_free(http);
	}
	loop_done(&loop);
	return rc == ERR_INVAL || rc == ERR_LIMIT ? rc : ERR_OK;
}

/* Of a file that is missing or empty nothing more is to be said. */
static bool names_rest_files(const char *told)
{
	return strstr(told, "restapi.certfile") != NULL || strstr(told, "restapi.keyfile") != NULL;
}

/* An agent starts without PgBouncer's program, because PostgreSQL does not depend on it. */
static enum err_code pooler_refused(const json_t *tree, struct err *err)
{
	struct pooler_settings set;
	char program[LIMIT_PATH];
	enum err_code rc = pooler_settings_read(tree, &set, err);
	if (set.section != NULL)
		rc = pooler_find_program(tree, program, err);
	pooler_settings_done(&set);
	return rc;
}

/* The same holds for pgBackRest. */
static bool lacks_pgbackrest(const json_t *tree)
{
	char program[LIMIT_PATH];
	struct err err = ERR_INIT;
	if (json_object_size(json_object_get(tree, "backup")) == 0 ||
		backup_find_program(json_path_text(tree, "backup.program"), program, &err) ==
			ERR_OK)
		return false;
	fprintf(stderr, "%s\n", err.text);
	return true;
}

/* What the checks found, then what the start refuses all the same. */
static bool is_good(struct local_config *c, const struct options *o)
{
	struct err err = ERR_INIT;
	AUTO(buf) findings = BUF_INIT(FINDINGS_MAX);
	AUTO(buf) warnings = BUF_INIT(FINDINGS_MAX);
	struct validate_options how = {
		.ignore_listen_port = o->ignore_listen_port, .lines = c->lines, .pg = &pg_validate
	};
	unsigned count = validate_tree(c->tree, &how, &findings, &warnings);
	fputs(buf_str(&c->notes), stderr);
	fputs(buf_str(&warnings), stderr);
	fputs(buf_str(&findings), stderr);
	if (findings.failed)
		fprintf(stderr, "%u findings; more than can be shown\n", count);
	struct local_config fitted = *c;
	fitted.tree = json_deep_copy(c->tree);
	fitted.written = NULL;
	fitted.notes = (struct buf)BUF_INIT(FINDINGS_MAX); /* told above */
	local_fit(&fitted, NULL);
	tell_ignored_stores(fitted.tree);
	/* Findings say all that local_check does; the choice of the store is told in any case. */
	enum err_code rc = count == 0 ? config_refused(&fitted, &err)
				      : config_store_refused(fitted.tree, &err);
	if (count == 0 && rc == ERR_OK)
		rc = section_refused(fitted.tree, &err);
	if (rc != ERR_OK && rc != ERR_NOTFOUND)
		fprintf(stderr, "%s\n", err.text);
	if (!names_rest_files(buf_str(&findings)) && !names_rest_files(err.text) &&
		rest_key_refused(fitted.tree, &err) != ERR_OK) {
		fprintf(stderr, "%s\n", err.text);
		count++;
	}
	struct err pooler_err = ERR_INIT;
	if (pooler_refused(fitted.tree, &pooler_err) != ERR_OK) {
		if (strstr(buf_str(&findings), "pooler.") == NULL &&
			strstr(err.text, pooler_err.text) == NULL)
			fprintf(stderr, "%s\n", pooler_err.text);
		count++;
	}
	count += lacks_pgbackrest(fitted.tree);
	if (version_refused(fitted.tree, &err) != ERR_OK) {
		fprintf(stderr, "%s\n", err.text);
		count++;
	}
	json_decref(fitted.written);
	json_decref(fitted.tree);
	buf_done(&fitted.notes);
	return count == 0 && rc == ERR_OK;
}

enum err_code oneshot_load(
	const struct options *o, struct local_config *c, json_t **out_files, struct err *err)
{
	struct agent_user user;
	if (o->user != NULL && root_has_started_us()) {
		if (agent_user_named(o->user, &user, err) != ERR_OK)
			return err->code;
		if (!agent_user_choose(&user))
			return err_set(err, ERR_SYS, errno, "could not switch to user %s", o->user);
	}
	if (local_load_for_caller(c, o->config, err) != ERR_OK ||
		(out_files != NULL && (*out_files = local_files(c, err)) == NULL))
		return err->code;
	return root_give_up()
		       ? ERR_OK
		       : err_set(err, ERR_SYS, errno, "could not switch to the agent's user");
}

int oneshot_validate(const struct options *o)
{
	struct err err = ERR_INIT;
	struct local_config c = { .path = NULL };
	const char *user = agent_user_peek()->name;
	int status = 1;
	if (oneshot_load(o, &c, NULL, &err) != ERR_OK) {
		fprintf(stderr, "%s%s\n", err.text, root_hint());
	} else if (is_good(&c, o)) {
		warn(&c);
		status = o->print ? print_tree(c.tree) : 0;
	} else if (user[0] != '\0' && o->user == NULL && !str_eq(user, "postgres")) {
		fprintf(stderr,
			"Files were checked as the user %s; --user names the agent's user.\n",
			user);
	}
	local_done(&c);
	return status;
}
