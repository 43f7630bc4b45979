/* The section backup of a new node: from the options of init, or from the node that admits it.
 * pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/config/load/local.h"
#include "common/config/validate/deletion.h"
#include "common/core/child.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "worker/programs/setup/setup.h"

#define ENCRYPTED "Salted__" /* begins each file of an encrypted repository */
#define SHARE_MS  20000	     /* enough for an automount */

/* A call into a share that hangs never returns, so another process makes the first one. Its result
 * does not matter. It may outlive SIGKILL, so it is not awaited, and gets no pipe of the caller. */
static enum err_code check_responds(const char *path, struct err *err)
{
	AUTO_FD nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);
	struct child c = { .argv = (const char *[]){ "test", "-w", path, NULL },
		.output = nowhere,
		.errors_to_output = true };
	if (nowhere < 0 || child_start(&c, NULL) != ERR_OK || child_wait(&c, SHARE_MS))
		return ERR_OK;
	kill(c.pid, SIGKILL);
	return err_set(err, ERR_TIMEOUT, 0,
		"%s has not responded within %d s: check the mount and its server, and run the command again",
		path, SHARE_MS / 1000);
}

/* Such a mistake would give unencrypted backups. Returns NULL if there is none. */
static const char *passphrase_mistake(const json_t *tree)
{
	if (json_object_get(tree, "cipher_pass") != NULL ||
		json_path(tree, "backup.s3.cipher_pass") != NULL)
		return "cipher_pass is misplaced: indent it like backup.repository";
	if (json_object_get(json_object_get(tree, "backup"), "cipher_pass") != NULL &&
		json_path_text(tree, "backup.cipher_pass") == NULL)
		return "backup.cipher_pass has no value: put the passphrase in quotes, or remove the key for unencrypted backups";
	return NULL;
}

/* A repository with keys comes in a file, because other users can read a command line. */
static json_t *read_section(const char *option, const char *where, struct err *err)
{
	struct stat st;
	if (check_responds(where, err) != ERR_OK)
		return NULL;
	AUTO_ROOT root = root_for_path(ROOT_READS_INPUT, where);
	if (stat(where, &st) != 0 || !S_ISREG(st.st_mode)) {
		json_t *section = where[0] == '/' ? json_pack("{s:s}", "repository", where) : NULL;
		if (section == NULL)
			err_set(err, ERR_INVAL, 0,
				"--%s %s: allowed are the absolute path of a directory, and a YAML file with the section backup",
				option, where);
		return section;
	}
	json_auto_t *tree = yaml_read_file_source(
		where, &(struct yaml_source){ .text_keys = local_text_keys }, err);
	json_t *section = json_object_get(tree, "backup");
	if (passphrase_mistake(tree) != NULL) {
		err_set(err, ERR_INVAL, 0, "--%s %s: %s", option, where, passphrase_mistake(tree));
		return NULL;
	}
	if (tree != NULL && json_path_text(section, "repository") == NULL)
		err_set(err, ERR_INVAL, 0, "--%s %s: the file has no backup.repository", option,
			where);
	json_object_del(section, "bootstrap_from");
	return json_path_text(section, "repository") != NULL ? json_incref(section) : NULL;
}

json_t *backup_section_read(const char *where, struct err *err)
{
	return read_section("backup", where, err);
}

/* The new cluster needs a stanza that no cluster has used, also if it has the original's name. */
static json_t *new_stanza(const char *scope, bool unique)
{
	char name[LIMIT_NAME], stamp[32] = "";
	time_t now = time(NULL);
	struct tm utc;
	if (unique && gmtime_r(&now, &utc) != NULL)
		strftime(stamp, sizeof(stamp), "-%Y%m%d-%H%M%S", &utc);
	snprintf(name, sizeof(name), "%.*s%s", (int)(sizeof(name) - strlen(stamp) - 1), scope,
		stamp);
	for (char *dot = strchr(name, '.'); dot != NULL; dot = strchr(dot, '.'))
		*dot = '_';
	return json_string(name);
}

static json_t *source_of(const struct setup *s, const json_t *original, struct err *err)
{
	static const char *const of_repository[] = { "repository", "s3", "cipher_pass", "options" };
	const char *stanza =
		s->o.from_stanza != NULL ? s->o.from_stanza : json_path_text(original, "stanza");
	json_t *source = json_pack("{s:s,s:s,s:s*,s:s*,s:s}", "stanza",
		stanza != NULL ? stanza : s->node.scope, "to", s->o.to != NULL ? s->o.to : "latest",
		"version", s->o.from_version, "timeline", s->o.timeline, "settings", "original");
	if (source == NULL)
		err_set(err, ERR_INVAL, 0,
			"--from-stanza, --from-version, --timeline and --to must be UTF-8");
	for (unsigned i = 0; s->o.backup != NULL && i < ARRAY_LEN(of_repository); i++) {
		json_t *value = json_object_get(original, of_repository[i]);
		if (value != NULL)
			json_object_set(source, of_repository[i], value);
	}
	return source;
}

/* A repository on S3 is checked by the agent, which reports a fault as a condition. */
enum err_code backup_check_machine(const struct setup *s, const json_t *section, struct err *err)
{
	const char *repository = json_path_text(section, "repository");
	char program[LIMIT_PATH];
	if (repository == NULL)
		return ERR_OK;
	if (repository[0] == '/' && check_responds(repository, err) != ERR_OK)
		return err->code;
	if (repository[0] == '/' && access(repository, W_OK | X_OK) < 0)
		return err_set(err, ERR_SYS, 0,
			"%s cannot write to the backup repository %s (%s): all nodes must share that directory",
			s->user, repository, strerror(errno));
	return backup_find_program(json_path_text(section, "program"), program, err);
}

/* NULL: the repository is on S3, or there is none. */
static const char *directory_of(const struct backup_repository *repository)
{
	return json_object_get(repository->options, "repo1-type") == NULL
		       ? json_path_str(repository->options, "repo1-path")
		       : NULL;
}

/* For a directory there are plainer messages than pgBackRest's. */
static enum err_code check_source(
	const struct setup *s, const struct backup_repository *source, struct err *err)
{
	char path[LIMIT_PATH + 2 * LIMIT_NAME], start[sizeof(ENCRYPTED)] = "";
	if (directory_of(source) == NULL)
		return ERR_OK;
	snprintf(path, sizeof(path), "%s/backup/%s/backup.info", directory_of(source),
		source->stanza);
	if (check_responds(path, err) != ERR_OK)
		return err->code;
	if (access(path, R_OK) < 0)
		return err_set(err, ERR_SYS, 0,
			"%s cannot read %s (%s): --from-stanza names the original in its repository",
			s->user, path, strerror(errno));
	AUTO_FD fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0 || read(fd, start, sizeof(start) - 1) <= 0)
		return ERR_OK;
	bool encrypted = str_eq(start, ENCRYPTED);
	if (encrypted == (json_object_get(source->options, "repo1-cipher-pass") != NULL))
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0, "the stanza %s is %s", source->stanza,
		encrypted ? "encrypted: give --from-backup a YAML file with backup.cipher_pass"
			  : "not encrypted: remove backup.cipher_pass");
}

/* pgBackRest would refuse the WAL of the new cluster, and pg_wal would fill. An adopted server may
 * go on with its own stanza. */
static enum err_code check_stanza_is_free(
	const struct setup *s, const struct backup_repository *own, struct err *err)
{
	char path[LIMIT_PATH + 2 * LIMIT_NAME];
	if (s->o.adopt || directory_of(own) == NULL)
		return ERR_OK;
	snprintf(path, sizeof(path), "%s/backup/%s/backup.info", directory_of(own), own->stanza);
	if (check_responds(path, err) != ERR_OK)
		return err->code;
	if (access(path, F_OK) < 0)
		return ERR_OK;
	return err_set(err, ERR_CONFLICT, 0,
		"the repository %s has the stanza %s of another cluster: restore that with --from-backup, or give another --cluster or backup.stanza",
		directory_of(own), own->stanza);
}

static enum err_code check_section(struct setup *s, struct err *err)
{
	const char *rival = backup_rival_setting(s->adopted);
	if (rival != NULL)
		return err_set(err, ERR_CONFLICT, 0,
			"the configuration of the running server sets %s, which --backup must set: remove that setting, or leave out --backup",
			rival);
	struct backup_settings set;
	json_auto_t *tree = json_pack("{s:O,s:{}}", "backup", s->backup, "bootstrap");
	AUTO(buf) why = BUF_INIT(LIMIT_CONFIG_FILE);
	if (deletion_in_doubt(DELETION_BACKUPS, tree, NULL, &why))
		return err_set(err, ERR_INVAL, 0, "%s", buf_str(&why));
	enum err_code rc = backup_settings_read(tree, &set, err);
	if (rc == ERR_OK)
		rc = check_source(s, &set.source, err);
	if (rc == ERR_OK)
		rc = check_stanza_is_free(s, &set.own, err);
	if (rc == ERR_OK)
		rc = backup_check_machine(s, s->backup, err);
	if (rc == ERR_OK && set.source.options != NULL)
		rc = original_inspect(s, &set, err);
	backup_settings_done(&set);
	return rc;
}

enum err_code backup_check_first(struct setup *s, json_t *section, bool own_stanza, struct err *err)
{
	struct backup_settings set;
	json_auto_t *dynamic = dynamic_configuration(s);
	json_auto_t *tree = json_pack("{s:s,s:O}", "scope", s->node.scope, "backup", section);
	const char *rival = backup_rival_setting(json_object_get(dynamic, "postgresql"));
	if (rival == NULL)
		rival = backup_rival_setting(json_object_get(s->tree, "postgresql"));
	if (rival != NULL)
		return err_set(err, ERR_CONFLICT, 0,
			"the cluster's configuration sets %s, which --backup must set: remove that setting first",
			rival);
	enum err_code rc = backup_settings_read(tree, &set, err);
	if (rc == ERR_OK && !own_stanza &&
		(rc = check_stanza_is_free(s, &set.own, err)) == ERR_CONFLICT)
		rc = err_set(err, ERR_CONFLICT, 0,
			"the repository has the stanza %s of another cluster: also give backup.stanza=NAME",
			set.own.stanza);
	backup_settings_done(&set);
	return rc;
}

/* Only the first node's file names the original. Its agent would not start with that stanza. */
enum err_code backup_check_not_original(
	const struct setup *s, const json_t *section, struct err *err)
{
	const json_t *from = json_path(s->tree, "backup.bootstrap_from");
	const char *repository = json_path_text(from, "repository");
	const char *stanza = json_path_text(section, "stanza");
	if (from == NULL ||
		!str_eq(stanza != NULL ? stanza : s->node.scope, json_path_str(from, "stanza")) ||
		(repository != NULL && !str_eq(repository, json_path_str(section, "repository"))))
		return ERR_OK;
	return err_set(err, ERR_CONFLICT, 0,
		"the stanza %s is that of the cluster from which this one was restored: leave it out, or also give backup.stanza=NAME",
		json_path_str(from, "stanza"));
}

/* The same file may serve for --from-backup and --backup, and then names the original's stanza. */
static bool names_same_stanza(const json_t *a, const json_t *b)
{
	return json_equal(json_object_get(a, "stanza"), json_object_get(b, "stanza")) &&
	       json_equal(json_object_get(a, "repository"), json_object_get(b, "repository"));
}

enum err_code backup_section_make(struct setup *s, struct err *err)
{
	const struct options *o = &s->o;
	json_auto_t *original = NULL;
	if (o->from_backup != NULL &&
		(original = read_section("from-backup", o->from_backup, err)) == NULL)
		return err->code;
	if (o->backup != NULL && (s->backup = read_section("backup", o->backup, err)) == NULL)
		return err->code;
	if (s->backup == NULL && original == NULL)
		return ERR_OK;
	if (s->backup == NULL) {
		s->backup = json_deep_copy(original);
		json_object_set_new(s->backup, "hold", json_true());
	}
	if (names_same_stanza(s->backup, original))
		json_object_del(s->backup, "stanza");
	if (json_path_text(s->backup, "stanza") == NULL)
		json_object_set_new(
			s->backup, "stanza", new_stanza(s->node.scope, original != NULL));
	if (original != NULL &&
		json_object_set_new(s->backup, "bootstrap_from", source_of(s, original, err)) != 0)
		return err->code;
	if (check_section(s, err) != ERR_OK)
		return err->code;
	if (json_object_get(s->backup, "verify_interval") == NULL)
		json_object_set_new(s->backup, "verify_interval", json_string("7d"));
	return ERR_OK;
}
