/* See backup.h. */
#include "common/config/sections/backup.h"

#include <stdio.h>
#include <string.h>

#include "common/config/load/local.h"
#include "common/config/load/setting.h"
#include "common/config/params.h"
#include "common/config/validate/program.h"
#include "common/config/value.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "common/model/backup_steps.h"
#include "common/model/restore.h"

#define NAME_SET "abcdefghijklmnopqrstuvwxyz0123456789-"

static void set_option(struct backup_repository *repo, const char *name, const char *value)
{
	if (value != NULL)
		json_object_set_new(repo->options, name, json_string(value));
}

static enum err_code read_endpoint(
	const json_t *s3, const char *at, struct backup_repository *out, struct err *err)
{
	const char *text = json_path_text(s3, "endpoint");
	char host[LIMIT_URL], port_text[16];
	int port;
	if (text == NULL)
		return err_set(err, ERR_INVAL, 0, "%s.s3.endpoint is not defined.", at);
	const char *address = str_starts(text, "https://") ? text + strlen("https://") : text;
	if (strchr(address, '/') != NULL ||
		!local_split_address(address, 443, host, sizeof(host), &port))
		return err_set(err, ERR_INVAL, 0,
			"%s.s3.endpoint \"%.200s\": HOST or HOST:PORT of a server with TLS is allowed",
			at, text);
	snprintf(port_text, sizeof(port_text), "%d", port);
	set_option(out, "repo1-s3-endpoint", host);
	set_option(out, "repo1-storage-port", port_text);
	return ERR_OK;
}

static enum err_code read_s3(const json_t *section, const char *at, const char *place,
	struct backup_repository *out, struct err *err)
{
	const json_t *s3 = json_object_get(section, "s3");
	const char *path = place + strcspn(place, "/");
	bool keys = json_path_text(s3, "access_key") != NULL &&
		    json_path_text(s3, "secret_key") != NULL;
	if (path == place)
		return err_set(err, ERR_INVAL, 0, "%s.repository names no bucket", at);
	if (!keys && json_path(section, "options.repo1-s3-key-type") == NULL)
		return err_set(err, ERR_INVAL, 0,
			"%s.s3.access_key and secret_key are not both defined.", at);
	set_option(out, "repo1-type", "s3");
	json_object_set_new(
		out->options, "repo1-s3-bucket", json_stringn(place, (size_t)(path - place)));
	set_option(out, "repo1-path", path[0] != '\0' ? path : "/");
	set_option(out, "repo1-s3-region", setting_text_peek(s3, "backup.s3.region"));
	set_option(out, "repo1-s3-key", json_path_text(s3, "access_key"));
	set_option(out, "repo1-s3-key-secret", json_path_text(s3, "secret_key"));
	set_option(out, "repo1-s3-uri-style", json_path_text(s3, "uri_style"));
	set_option(out, "repo1-storage-ca-file", json_path_text(s3, "ca_file"));
	return read_endpoint(s3, at, out, err);
}

static enum err_code read_options(
	const json_t *section, const char *at, struct backup_repository *out, struct err *err)
{
	static const char *const reserved[] = { "pg", "stanza", "config", "lock-path", "log-level-",
		"repo1-path", "repo2", "repo3", "repo4", "delta", "link-", "tablespace-", "type",
		"target", "db-include", "db-exclude", "recovery-option", "backup-standby" };
	const char *name;
	json_t *value;
	json_object_foreach(json_object_get(section, "options"), name, value)
	{
		char text[LIMIT_PATH];
		bool allowed = name[0] != '\0' && name[strspn(name, NAME_SET)] == '\0';
		if (!retention_passes_option(name, value))
			continue;
		for (unsigned i = 0; i < ARRAY_LEN(reserved); i++)
			allowed = allowed && !str_starts(name, reserved[i]);
		if (!allowed)
			return err_set(err, ERR_INVAL, 0,
				"%s.options \"%.80s\" is not allowed: it is not an option of pgBackRest, or the agent depends on its value",
				at, str_is_one_line(name) ? name : "");
		if (json_is_null(value) || !json_text(value, text, sizeof(text)))
			return err_set(err, ERR_INVAL, 0,
				"%s.options.%.80s: a number, a Boolean or one line is allowed", at,
				name);
		set_option(out, name,
			json_is_true(value)    ? "y"
			: json_is_false(value) ? "n"
					       : text);
	}
	/* The value is not shown, because it may be a secret. */
	json_object_foreach(out->options, name, value)
	{
		if (!str_is_one_line(json_string_value(value)))
			return err_set(err, ERR_INVAL, 0,
				"%s: the value for pgBackRest's %.80s has a control character", at,
				name);
	}
	return ERR_OK;
}

static enum err_code read_repository(
	const json_t *section, const char *at, struct backup_repository *out, struct err *err)
{
	const char *text = json_path_text(section, "repository");
	char place[LIMIT_PATH];
	if (text == NULL)
		return err_set(err, ERR_INVAL, 0, "%s.repository is not defined.", at);
	bool s3 = str_starts(text, "s3://");
	if (!str_copy(place, sizeof(place), s3 ? text + strlen("s3://") : text) ||
		(!s3 && place[0] != '/') || strstr(place, "//") != NULL || !str_is_one_line(text))
		return err_set(err, ERR_INVAL, 0,
			"%s.repository \"%.200s\": an absolute path or s3://BUCKET/PATH is allowed",
			at, str_is_one_line(text) ? text : "");
	if (strlen(place) > 1 && str_ends(place, "/"))
		place[strlen(place) - 1] = '\0';
	set_option(out, "repo1-path", place);
	enum err_code rc = s3 ? read_s3(section, at, place, out, err) : ERR_OK;
	if (json_path_text(section, "cipher_pass") != NULL) {
		set_option(out, "repo1-cipher-type", "aes-256-cbc");
		set_option(out, "repo1-cipher-pass", json_path_text(section, "cipher_pass"));
	}
	return rc == ERR_OK ? read_options(section, at, out, err) : rc;
}

static enum err_code read_stanza(
	const char *name, const char *at, struct backup_repository *out, struct err *err)
{
	if (name != NULL && name[0] != '\0' && name[0] != '-' &&
		name[strspn(name, NAME_SET "ABCDEFGHIJKLMNOPQRSTUVWXYZ_")] == '\0' &&
		!str_eq(name, "global") && str_copy(out->stanza, sizeof(out->stanza), name))
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"%s.stanza \"%.80s\": a name of letters, digits, - and _ is allowed, except global",
		at, name != NULL && str_is_one_line(name) ? name : "");
}

static enum err_code read_start(const json_t *section, int64_t *out_s, struct err *err)
{
	const json_t *value = json_object_get(section, "start_time");
	char text[64] = "";
	unsigned hour = 0, minute = 0;
	int end = 0;
	if (value == NULL || json_is_null(value))
		return ERR_OK;
	if (!json_text(value, text, sizeof(text)) ||
		sscanf(text, "%2u:%2u%n", &hour, &minute, &end) != 2 || text[end] != '\0' ||
		hour > 23 || minute > 59)
		return err_set(err, ERR_INVAL, 0,
			"backup.start_time \"%s\": HH:MM in UTC is allowed", text);
	*out_s = hour * 3600 + minute * 60;
	return ERR_OK;
}

static enum err_code read_schedule(const json_t *tree, struct backup_settings *out, struct err *err)
{
	AUTO(buf) unused = BUF_INIT(1024);
	const json_t *s = json_object_get(tree, "backup");
	enum err_code rc = read_start(s, &out->start_s, err);
	if (rc == ERR_OK)
		rc = setting_read_section(SCHEMA_IN_BACKUP, tree, out, err);
	/* A mistake in it must not stop archiving. deletion_in_doubt() reports it. */
	retention_read(s, &out->retention, &unused);
	return rc;
}

static bool same_stanza(const struct backup_repository *a, const struct backup_repository *b)
{
	static const char *const names[] = { "repo1-path", "repo1-s3-bucket", "repo1-s3-endpoint" };
	bool same = str_eq(a->stanza, b->stanza);
	for (unsigned i = 0; i < ARRAY_LEN(names); i++)
		same = same && str_eq(json_path_str(a->options, names[i]),
				       json_path_str(b->options, names[i]));
	return same;
}

static enum err_code read_source_choices(
	const json_t *section, struct backup_settings *out, struct err *err)
{
	const json_t *value = json_path(section, "bootstrap_from.settings");
	char word[64] = "merge";
	if (value != NULL && !json_is_null(value) && !json_text(value, word, sizeof(word)))
		word[0] = '\0';
	out->source_settings = str_eq(word, "original") ? SETTINGS_ORIGINAL
			       : str_eq(word, "own")	? SETTINGS_OWN
							: SETTINGS_MERGE;
	if (out->source_settings == SETTINGS_MERGE && !str_eq(word, "merge"))
		return err_set(err, ERR_INVAL, 0,
			"backup.bootstrap_from.settings \"%s\": merge, original or own is allowed",
			str_is_one_line(word) ? word : "");
	return ERR_OK;
}

static enum err_code read_source(const json_t *tree, struct backup_settings *out, struct err *err)
{
	static const char at[] = "backup.bootstrap_from";
	const json_t *from = json_path(tree, at);
	const char *to = setting_text_peek(from, "backup.bootstrap_from.to");
	const char *stanza = json_path_text(from, "stanza");
	const char *method = json_path_text(tree, "bootstrap.method");
	struct restore_target target;
	if (json_object_size(from) == 0)
		return ERR_OK;
	if (!json_is_object(json_object_get(tree, "bootstrap")) ||
		(method != NULL && !str_eq(method, "initdb")))
		return err_set(
			err, ERR_INVAL, 0, "%s needs a section bootstrap without a method", at);
	if (!str_copy(out->source_target, sizeof(out->source_target), to) ||
		!restore_target_parse(out->source_target, &target))
		return err_set(err, ERR_INVAL, 0,
			"%s.to \"%.80s\": latest, an LSN, a backup's label, or a time with its zone is allowed, such as 2031-01-01 03:00:00+01:00",
			at, to);
	if (read_source_choices(json_object_get(tree, "backup"), out, err) != ERR_OK)
		return err->code;
	bool elsewhere = json_object_get(from, "repository") != NULL;
	out->source.options = elsewhere ? json_object() : json_deep_copy(out->own.options);
	enum err_code rc = elsewhere ? read_repository(from, at, &out->source, err) : ERR_OK;
	if (rc == ERR_OK)
		rc = read_stanza(stanza != NULL ? stanza : out->own.stanza, at, &out->source, err);
	if (rc == ERR_OK && same_stanza(&out->own, &out->source))
		return err_set(err, ERR_INVAL, 0,
			"%s names the stanza %s, into which the new cluster would archive: set backup.stanza or backup.repository to another one",
			at, out->own.stanza);
	return rc;
}

const char *backup_rival_setting(const json_t *postgresql)
{
	static const char *const sets[] = { "parameters", "parameters_primary",
		"parameters_replica", "parameters_standby_leader" };
	for (unsigned i = 0; i < ARRAY_LEN(sets); i++) {
		const json_t *set = json_object_get(postgresql, sets[i]);
		const json_t *mode = params_get(set, "archive_mode");
		bool on = json_is_true(mode);
		if (json_truthy(params_get(set, "archive_command")))
			return "archive_command";
		if (json_truthy(params_get(set, "archive_library")))
			return "archive_library";
		if (json_is_string(mode) && !value_parse_bool(json_string_value(mode), &on))
			on = false;
		if (mode != NULL && !json_is_null(mode) && !on)
			return "archive_mode";
	}
	return NULL;
}

enum err_code backup_settings_read(const json_t *tree, struct backup_settings *out, struct err *err)
{
	const json_t *section = json_object_get(tree, "backup");
	const char *stanza = json_path_text(section, "stanza");
	const char *rival = backup_rival_setting(json_object_get(tree, "postgresql"));
	*out = (struct backup_settings){ .interval_s = 0 };
	if (json_object_size(section) == 0)
		return ERR_OK;
	if (rival != NULL)
		return err_set(err, ERR_INVAL, 0,
			"postgresql.parameters.%s is not allowed beside the section backup, which sets it: remove one of the two",
			rival);
	*out = (struct backup_settings){ .own.options = json_pack("{s:s,s:s,s:s,s:s}",
						 "repo1-bundle", "y", "compress-type", "zst",
						 "start-fast", "y", "process-max", "2") };
	enum err_code rc = read_schedule(tree, out, err);
	if (rc == ERR_OK)
		rc = read_repository(section, "backup", &out->own, err);
	if (rc == ERR_OK)
		rc = read_stanza(stanza != NULL ? stanza : json_path_str(tree, "scope"), "backup",
			&out->own, err);
	if (rc == ERR_OK)
		rc = read_source(tree, out, err);
	if (rc != ERR_OK)
		backup_settings_done(out);
	return rc;
}

void backup_settings_done(struct backup_settings *set)
{
	json_decref(set->own.options);
	json_decref(set->source.options);
	*set = (struct backup_settings){ .interval_s = 0 };
}

enum err_code backup_find_program(const char *named, char out[static LIMIT_PATH], struct err *err)
{
	if (named != NULL && (named[0] != '/' || !program_find(NULL, named, out, LIMIT_PATH)))
		return err_set(err, ERR_NOTFOUND, 0,
			"backup.program \"%.200s\" is not the absolute path of an executable file",
			named);
	if (named != NULL || program_find(NULL, "pgbackrest", out, LIMIT_PATH))
		return ERR_OK;
	return err_set(err, ERR_NOTFOUND, 0,
		"the section backup needs the program pgbackrest, which is not in PATH: install the package pgbackrest, or set backup.program");
}

json_t *backup_source_request(const struct backup_settings *set)
{
	return json_pack("{s:s,s:s,s:I,s:I,s:i}", REPO_FIELD_STANZA, set->source.stanza,
		SOURCE_FIELD_TARGET, set->source_target, SOURCE_FIELD_TIMELINE,
		(json_int_t)set->source_timeline, SOURCE_FIELD_VERSION,
		(json_int_t)set->source_version, SOURCE_FIELD_SETTINGS, (int)set->source_settings);
}

void backup_write_conf(const struct backup_repository *repo, const char *data_dir,
	const char *runtime_dir, struct buf *out)
{
	const char *name;
	json_t *value;
	buf_addf(out,
		"# Written by pgregent from its section backup. Changes are overwritten.\n"
		"[global]\nlock-path=%s/pgbackrest\nlog-level-file=off\nlog-level-console=off\n"
		"log-level-stderr=warn\n"
		"# The agent chooses the backups that expire.\n"
		"expire-auto=n\nrepo1-retention-full=" RETENTION_FOREVER "\n",
		runtime_dir);
	if (json_object_get(repo->options, "spool-path") == NULL)
		buf_addf(out, "spool-path=%s/pgbackrest-spool\n", runtime_dir);
	json_object_foreach(repo->options, name, value)
	{
		buf_addf(out, "%s=%s\n", name, json_string_value(value));
	}
	buf_addf(out, "\n[%s]\npg1-path=%s\n", repo->stanza, data_dir);
}

struct backup_repository backup_repository_misread(const struct backup_repository *repo)
{
	struct backup_repository misread = *repo;
	const char *typed = json_path_text(repo->options, "repo1-cipher-pass");
	json_auto_t *value = typed != NULL ? yaml_scalar(typed) : NULL;
	char text[64];
	misread.options = NULL;
	if ((json_is_number(value) || json_is_boolean(value)) &&
		json_text(value, text, sizeof(text)) && !str_eq(text, typed)) {
		misread.options = json_copy(repo->options);
		set_option(&misread, "repo1-cipher-pass", text);
	}
	return misread;
}

void backup_add_word(struct buf *command, const char *word, bool percent)
{
	bool plain = word[strspn(word, NAME_SET "ABCDEFGHIJKLMNOPQRSTUVWXYZ_/.=")] == '\0';
	buf_addf(command, "%s%s", command->len > 0 ? " " : "", plain ? "" : "'");
	for (const char *c = word; *c != '\0'; c++) {
		if (*c == '\'')
			buf_adds(command, "'\\''");
		else
			buf_addf(command, *c == '%' && percent ? "%c%c" : "%c", *c, *c);
	}
	buf_adds(command, plain ? "" : "'");
}
