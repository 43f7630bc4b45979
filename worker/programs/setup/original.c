/* init --from-backup: what the repository has of the original, and what the new cluster will lack.
 * pgregent-backup reads the repository, so every kind of it is checked alike. pgregent-setup. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/config/load/saved_settings.h"
#include "common/config/secrets.h"
#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/backup_steps.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/setup/setup.h"

#define TEXT_MAX (2 * 1024 * 1024)

static bool find_reader(char out[static LIMIT_PATH])
{
	char self[LIMIT_PATH] = "";
	const char *slash =
		readlink("/proc/self/exe", self, sizeof(self) - 1) > 0 ? strrchr(self, '/') : NULL;
	return slash != NULL &&
	       str_format(out, LIMIT_PATH, "%.*s/pgregent-backup", (int)(slash - self), self);
}

/* pgBackRest's configuration has keys, and a refusal must leave no file. So it is in memory. */
static bool add_conf(json_t *source, const char *key, const struct backup_repository *repo, int fd)
{
	AUTO(buf) conf = BUF_INIT(TEXT_MAX);
	if (repo->options == NULL)
		return true;
	backup_write_conf(repo, "/nonexistent", "/nonexistent", &conf);
	return fd >= 0 && write(fd, conf.data, conf.len) == (ssize_t)conf.len &&
	       json_object_set_new(source, key, json_sprintf("/proc/self/fd/%d", fd)) == 0;
}

static enum err_code run_reader(
	struct setup *s, const struct backup_settings *set, struct buf *out, struct err *err)
{
	AUTO_FD fd = memfd_create("pgbackrest.conf", 0);
	AUTO_FD misread_fd = memfd_create("pgbackrest.conf" BACKUP_MISREAD_SUFFIX, 0);
	char program[LIMIT_PATH];
	json_auto_t *source = backup_source_request(set);
	struct backup_repository misread = backup_repository_misread(&set->source);
	bool prepared = add_conf(source, REPO_FIELD_CONFIG, &set->source, fd) &&
			add_conf(source, REPO_FIELD_MISREAD_CONFIG, &misread, misread_fd);
	json_decref(misread.options);
	if (!prepared || !find_reader(program))
		return err_set(err, ERR_SYS, errno, "could not prepare to read the repository");
	json_auto_t *request = json_pack("{s:s,s:s?,s:O}", STEP_REQUEST_DATA_DIR, "/nonexistent",
		BACKUP_REQUEST_PROGRAM, json_path_text(s->backup, "program"), BACKUP_REQUEST_SOURCE,
		source);
	AUTO_FREE char *text = json_compact(request);
	if (text == NULL || setenv(BACKUP_REQUEST_VARIABLE, text, 1) < 0)
		return err_set(err, ERR_NOMEM, 0, "out of memory");
	int status = run_as_user((char *[]){ program, BACKUP_JOB_INSPECT, NULL }, out);
	unsetenv(BACKUP_REQUEST_VARIABLE);
	return status == 0 ? ERR_OK
			   : err_set(err, ERR_STATE, 0,
				     "could not read the repository: %s ended with status %d",
				     program, status);
}

static enum err_code check_found(const struct setup *s, const char *stanza, struct err *err)
{
	AUTO(buf) masked = BUF_INIT(4096);
	AUTO(buf) others = BUF_INIT(TEXT_MAX);
	json_auto_t *tree = json_pack("{s:O}", "backup", s->backup);
	const char *later = json_path_str(s->original, INSPECT_FIELD_LATER_STANZA);
	const char *superuser =
		json_path_str(s->original, FIELD_IN(INSPECT_FIELD_SETTINGS, "superuser"));
	/* A cluster that was itself made from this repository archives under a stanza of its own.
	 */
	if (later != NULL && s->o.from_stanza == NULL)
		return err_set(err, ERR_CONFLICT, 0,
			"the repository has the stanza %s, and the later stanza %s of a cluster that was restored from it: choose one with --from-stanza",
			stanza, later);
	const char *name;
	json_t *text;
	json_object_foreach(json_object_get(s->original, INSPECT_FIELD_OTHER_STANZAS), name, text)
	{
		buf_addf(&others, "%s. ", json_string_value(text));
	}
	if (others.len > 0 && s->o.from_stanza == NULL)
		return err_set(err, ERR_CONFLICT, 0, "choose a stanza with --from-stanza: %.*s",
			(int)others.len - 2, buf_str(&others));
	if (!str_eq(json_path_str(s->original, STEP_FIELD_OUTCOME), STEP_OUTCOME_OK)) {
		secrets_mask(tree, json_path_or_empty(s->original, STEP_FIELD_ERROR), &masked);
		return err_set(err, ERR_STATE, 0, "--from-backup: %s", buf_str(&masked));
	}
	if (superuser != NULL && !str_eq(superuser, s->user))
		return err_set(err, ERR_CONFLICT, 0,
			"the original's superuser is %s, and this node's would be %s: run this as root with --user %s",
			superuser, s->user, superuser);
	return ERR_OK;
}

/* The original's file may have had a mistake, which its agent had not applied. */
static void take_schedule(struct setup *s)
{
	struct backup_settings set;
	struct err err = ERR_INIT;
	json_auto_t *tree = json_pack("{s:o,s:{}}", "backup", json_copy(s->backup), "bootstrap");
	json_t *section = json_object_get(tree, "backup");
	json_object_update_missing(
		section, json_path(s->original, FIELD_IN(INSPECT_FIELD_SETTINGS, "schedule")));
	if (backup_settings_read(tree, &set, &err) == ERR_OK)
		json_object_update(s->backup, section);
	else
		printf("The original's backup schedule is not restored: %s\n", err.text);
	backup_settings_done(&set);
}

enum err_code original_inspect(struct setup *s, const struct backup_settings *set, struct err *err)
{
	AUTO(buf) output = BUF_INIT(TEXT_MAX);
	if (run_reader(s, set, &output, err) != ERR_OK ||
		(s->original = json_read(buf_str(&output), output.len, err)) == NULL ||
		check_found(s, set->source.stanza, err) != ERR_OK)
		return err->code;
	take_schedule(s);
	return ERR_OK;
}

enum err_code original_find_postgres(struct setup *s, struct err *err)
{
	int major = (int)json_path_int(s->original, INSPECT_FIELD_MAJOR);
	const char *stanza = json_path_str(s->backup, "bootstrap_from.stanza");
	enum err_code rc = machine_postgres(s, major, err);
	const json_t *dynamic = json_path(s->original, FIELD_IN(INSPECT_FIELD_SETTINGS, "dynamic"));
	if (rc == ERR_OK && machine_check_commit_module(s, dynamic, err) != ERR_OK)
		return err->code;
	if (rc == ERR_OK)
		return software_check_libraries(
			s, json_path(dynamic, "postgresql.parameters"), err);
	if (rc != ERR_NOTFOUND)
		return rc;
	if (s->o.bin_dir != NULL && s->major != 0)
		return err_set(err, rc, 0,
			"the stanza %s is of PostgreSQL %d, and %s has %d: give the programs of that version with --bin-dir",
			stanza, major, s->bin_dir, s->major);
	return err_set(err, rc, 0,
		"the stanza %s is of PostgreSQL %d, which is not %s: install it, or name its programs with --bin-dir",
		stanza, major, s->o.bin_dir != NULL ? "in --bin-dir" : "installed");
}

static const char *time_text(const json_t *seconds)
{
	static char text[40];
	clock_iso8601(json_integer_value(seconds) * 1000000, text, sizeof(text));
	snprintf(text + strlen("2031-01-02T14:30:00"), 8, "+00:00");
	text[strlen("2031-01-02")] = ' ';
	return text;
}

static void print_omitted_settings(const struct setup *s, const json_t *saved)
{
	json_auto_t *omitted = json_array();
	json_auto_t *own = saved_settings_describe(s->tree, json_path(s->tree, "bootstrap.dcs"),
		json_path(s->tree, "postgresql.parameters"));
	json_decref(saved_settings_restore(saved, own, SETTINGS_ORIGINAL, omitted));
	for (size_t i = 0; i < json_array_size(omitted); i++) {
		AUTO(buf) shown = BUF_INIT(8192);
		buf_add_shown(&shown, json_string_value(json_array_get(omitted, i)));
		printf("  - %s\n", buf_str(&shown));
	}
}

/* The slot is the only trace of a linked site that all releases have saved. */
static void print_lost_link(const json_t *saved)
{
	json_auto_t *of_site = site_slot();
	const char *name;
	json_t *slot;
	json_object_foreach(json_path(saved, "dynamic.slots"), name, slot)
	{
		if (str_starts(name, SITE_SLOT_PREFIX) && str_is_slot_name(name) &&
			json_equal(slot, of_site))
			printf("WARNING: the original is linked to the site %s, and this cluster is not. "
			       "If it replaces the original, NOTHING PREVENTS A PRIMARY AT BOTH SITES: stop that site, and create it again with init --standby-of.\n",
				name + strlen(SITE_SLOT_PREFIX));
	}
}

static void print_held(const struct setup *s)
{
	printf("Held, because the original may still run; pgregentctl status names what applies:\n"
	       "  - subscriptions are detached from their slots, and must be created again\n"
	       "  - pg_cron and other background workers; to release them, run pgregentctl "
	       "edit-config -s postgresql.hold_workers=null, and pgregentctl restart --rolling "
	       "--all\n");
	if (json_is_true(json_object_get(s->backup, "hold")))
		printf("  - BACKUPS; to archive into the original's repository, run pgregent set backup.hold=false, and for another one pgregent set --backup DIRECTORY\n");
}

void original_print(const struct setup *s)
{
	const json_t *saved = json_object_get(s->original, INSPECT_FIELD_SETTINGS);
	const json_t *warnings = json_object_get(s->original, INSPECT_FIELD_WARNINGS);
	printf("It is restored from the stanza %s: PostgreSQL %d, backup %s.\n",
		json_path_str(s->backup, "bootstrap_from.stanza"), s->major,
		json_path_str(s->original, INSPECT_FIELD_BACKUP));
	for (size_t i = 0; i < json_array_size(warnings); i++)
		printf("WARNING: %s.\n", json_string_value(json_array_get(warnings, i)));
	print_lost_link(saved);
	if (saved != NULL)
		printf("It gets the original's settings and pg_hba as of %s.\n",
			time_text(json_object_get(saved, "saved")));
	bool same_authority = authority_is_original(s);
	if (same_authority)
		printf("It keeps the original's postgres-ca.crt.\n");
	print_held(s);
	printf("Not restored:\n");
	if (str_eq(json_path_str(s->backup, "bootstrap_from.to"), "latest"))
		printf("  - commits that were not archived; the last WAL file is of %s\n",
			time_text(json_object_get(s->original, INSPECT_FIELD_ARCHIVED)));
	printf("  - the rows of unlogged tables, and replication slots\n");
	if (saved != NULL)
		print_omitted_settings(s, saved);
	else
		printf("  - changes of settings and pg_hba after that backup, and the original's configuration files; the agent logs the settings that it leaves out\n");
	if (!same_authority && (s->o.authority == NULL || json_path(saved, "authority") != NULL))
		printf("  - the original's certificate authority: give applications the new %s/postgres-ca.crt\n",
			s->state_dir);
	printf("  - the other nodes, and rest-ca.crt\n");
}
