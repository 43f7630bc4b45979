/* The permissions of this node's data directory, configuration and keys, and which certificates it
 * uses. Part of pgregentctl. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/config/agent_user.h"
#include "common/config/show.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/stores.h"
#include "ctl/access/view.h"
#include "ctl/commands/doctor/doctor.h"
#include "ctl/terminal/fail.h"

enum file_kind { FILE_CERTIFICATE, FILE_AUTHORITIES, FILE_KEY, FILE_POSTGRES_KEY };

struct tls_setting {
	const char *key;
	enum file_kind kind;
};

static unsigned mode_of(const struct stat *st)
{
	return st->st_mode & 0777;
}

/* An open mode does no harm in a directory that other users cannot enter. */
static bool others_reach(const char *path)
{
	AUTO_FREE char *real = realpath(path, NULL);
	struct stat st;
	for (char *slash; real != NULL && (slash = strrchr(real, '/')) != NULL && slash != real;) {
		*slash = '\0';
		if (stat(real, &st) == 0 && (st.st_mode & S_IXOTH) == 0)
			return false;
	}
	return true;
}

static void check_secret(
	struct doctor *d, const char *what, const char *path, const struct stat *st)
{
	if ((st->st_mode & S_IROTH) != 0 && others_reach(path))
		checks_found(d->doc, FINDING_SECRET_FILE_OPEN, d->node, "%s %s has mode %04o", what,
			path, mode_of(st));
}

static void could_not_read(struct doctor *d, const char *check, const char *path)
{
	checks_skipped(d->doc, d->node, check, "could not read %s: %s", path, strerror(errno));
}

static void check_data_directory(struct doctor *d)
{
	struct stat st;
	if (stat(d->data_dir, &st) < 0)
		could_not_read(d, "the data directory's mode", d->data_dir);
	else if ((st.st_mode & (S_IWGRP | S_IRWXO)) != 0)
		checks_found(d->doc, FINDING_DATA_DIR_MODE, d->node,
			"the data directory %s has mode %04o", d->data_dir, mode_of(&st));
}

static bool stat_configuration(const char *path, struct stat *out)
{
	AUTO_ROOT root = agent_user_reads(path, path);
	return stat(path, out) == 0;
}

/* Each file is judged by its own content, because the passwords may come from the environment. */
static void check_configuration(struct doctor *d)
{
	static const char check[] = "the configuration file's mode";
	struct err err = ERR_INIT;
	struct stat st;
	char path[LIMIT_PATH];
	if (d->config_file == NULL && d->facts == NULL)
		checks_skipped(d->doc, d->node, check, "the agent did not report the file's name");
	if (d->config_file == NULL || d->config_file[0] == '\0' ||
		!(d->c->store ? str_copy(path, sizeof(path), d->config_file)
			      : doctor_path(d, d->config_file, path)))
		return;
	if (!stat_configuration(path, &st)) {
		could_not_read(d, check, path);
		return;
	}
	struct local_config config = { .path = path };
	json_auto_t *files = local_files(&config, &err);
	if (files == NULL)
		checks_skipped(d->doc, d->node, check, "%s", err.text);
	for (size_t i = 0; i < json_array_size(files); i++) {
		const char *name = member_str(json_array_get(files, i), "name");
		const json_t *tree = json_object_get(json_array_get(files, i), "tree");
		json_auto_t *masked = show_without_secrets(tree);
		AUTO_ROOT root = agent_user_reads(path, name);
		if (stat(name, &st) < 0) {
			could_not_read(d, check, name);
			continue;
		}
		if (!json_equal(masked, tree))
			check_secret(d, "the configuration file with passwords", name, &st);
		if ((st.st_mode & S_IWOTH) != 0 && others_reach(name))
			checks_found(d->doc, FINDING_CONFIG_WRITABLE, d->node,
				"the configuration file %s has mode %04o", name, mode_of(&st));
	}
}

static void check_tls_file(
	struct doctor *d, const char *setting, const char *path, enum file_kind kind)
{
	struct stat st;
	if (stat(path, &st) < 0) {
		if (errno == ENOENT)
			checks_found(d->doc, FINDING_FILE_MISSING, d->node, "%s %s does not exist",
				setting, path);
		else
			could_not_read(d, setting, path);
		return;
	}
	mode_t refused = st.st_uid == 0 ? S_IWGRP | S_IXGRP | S_IRWXO : S_IRWXG | S_IRWXO;
	if (kind == FILE_POSTGRES_KEY && (st.st_mode & refused) != 0)
		checks_found(d->doc, FINDING_KEY_MODE_REFUSED, d->node, "%s %s has mode %04o",
			setting, path, mode_of(&st));
	else if (kind == FILE_KEY)
		check_secret(d, setting, path, &st);
	else if (kind != FILE_POSTGRES_KEY)
		doctor_check_certificate(d, setting, path, kind == FILE_AUTHORITIES);
}

static void check_section(struct doctor *d, const char *section)
{
	static const struct tls_setting settings[] = { { "certfile", FILE_CERTIFICATE },
		{ "cert", FILE_CERTIFICATE }, { "sslcert", FILE_CERTIFICATE },
		{ "cafile", FILE_AUTHORITIES }, { "cacert", FILE_AUTHORITIES },
		{ "sslrootcert", FILE_AUTHORITIES }, { "keyfile", FILE_KEY }, { "key", FILE_KEY },
		{ "sslkey", FILE_POSTGRES_KEY } };
	const json_t *values = json_path(d->tree, section);
	bool has_key = json_path_text(values, "keyfile") != NULL ||
		       json_path_text(values, "key") != NULL ||
		       json_path_text(values, "sslkey") != NULL;
	char setting[128], path[LIMIT_PATH];
	struct stat st;
	for (unsigned i = 0; i < ARRAY_LEN(settings); i++) {
		const char *name = json_path_text(values, settings[i].key);
		/* For libpq, "system" stands for the authorities of the operating system. */
		if (str_eq(name, "system") || !doctor_path(d, name, path))
			continue;
		put_format(setting, sizeof(setting), "%s.%s", section, settings[i].key);
		/* The agent has supplied the directory of a relative name. */
		AUTO_ROOT root = name[0] == '/' ? root_for_named(path) : (struct root_scope){ 0 };
		check_tls_file(d, setting, path, settings[i].kind);
		/* Without a key file, the key is in the certificate's file. */
		if (settings[i].kind == FILE_CERTIFICATE && !has_key &&
			!str_eq(settings[i].key, "sslcert") && stat(path, &st) == 0)
			check_secret(d, setting, path, &st);
	}
}

/* PostgreSQL's names start from the data directory. */
static void check_postgres_tls(struct doctor *d)
{
	static const struct tls_setting files[] = { { "ssl_cert_file", FILE_CERTIFICATE },
		{ "ssl_ca_file", FILE_AUTHORITIES }, { "ssl_key_file", FILE_POSTGRES_KEY } };
	const json_t *settings = json_object_get(d->facts, "settings");
	char path[2 * LIMIT_PATH];
	if (settings == NULL)
		checks_skipped(d->doc, d->node, "PostgreSQL's certificate and key",
			"PostgreSQL's settings could not be read");
	for (unsigned i = 0; i < ARRAY_LEN(files) && str_eq(member_str(settings, "ssl"), "on");
		i++) {
		const char *name = json_path_text(settings, files[i].key);
		if (name != NULL &&
			str_format(path, sizeof(path), "%s%s%s", name[0] == '/' ? "" : d->data_dir,
				name[0] == '/' ? "" : "/", name))
			check_tls_file(d, files[i].key, path, files[i].kind);
	}
}

void doctor_check_files(struct doctor *d)
{
	static const char *const sections[] = { "restapi", "ctl",
		"postgresql.authentication.superuser", "postgresql.authentication.replication",
		"postgresql.authentication.rewind" };
	const char *pgpass = json_path_text(d->facts, "pgpass");
	char path[LIMIT_PATH];
	struct stat st;
	check_data_directory(d);
	check_configuration(d);
	if (doctor_path(d, pgpass != NULL ? pgpass : json_path_text(d->tree, "postgresql.pgpass"),
		    path) &&
		stat(path, &st) == 0)
		check_secret(d, "the password file", path, &st);
	for (unsigned i = 0; i < ARRAY_LEN(sections); i++)
		check_section(d, sections[i]);
	for (unsigned i = 0; i < store_name_count; i++)
		check_section(d, store_names[i].name);
	check_postgres_tls(d);
}
