/* WAL archive, replicas from a backup, and clones: the commands are those of docker/backup, which
 * reads the same variables and so has each secret from its environment, never as an argument. */
#include "common/config/container/container_backup.h"

#include <string.h>

#include "common/config/sections/citus.h"
#include "common/config/load/env.h"
#include "common/config/validate/program.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define SCRIPT		 CONTAINER_BACKUP_SCRIPT
#define DEFAULT_SCHEDULE "0 1 * * *"

/* Any of them asks for WAL-G. */
static const char *const walg[] = { "WALG_S3_PREFIX", "WALE_S3_PREFIX", "WAL_S3_BUCKET",
	"WALG_GS_PREFIX", "WALE_GS_PREFIX", "WAL_GS_BUCKET", "WAL_GCS_BUCKET", "WALG_AZ_PREFIX",
	"WALG_SSH_PREFIX", "WALG_FILE_PREFIX" };

static void need_program(struct container *c, const char *program, const char *variable)
{
	char path[LIMIT_PATH];
	if (!program_find(NULL, program, path, sizeof(path)))
		container_wrong(c,
			"%s is set, but this image has no %s: docs/by-hand/container.md says how to add it",
			variable, program);
}

static const char *first_set(const struct container *c, const char *prefix)
{
	char name[LIMIT_NAME];
	for (unsigned i = 0; i < ARRAY_LEN(walg); i++) {
		if (str_format(name, sizeof(name), "%s%s", prefix, walg[i]) &&
			container_var(c->env, name) != NULL)
			return walg[i];
	}
	return NULL;
}

/* NULL: no base backups are scheduled. */
static const char *schedule_text(const struct container *c)
{
	const char *text = container_var(c->env, "BACKUP_SCHEDULE");
	if (container_var(c->env, "PGBACKREST_STANZA") != NULL || first_set(c, "") == NULL ||
		str_eq(text, "off"))
		return NULL;
	return text != NULL ? text : DEFAULT_SCHEDULE;
}

bool container_schedule(char *const *env, struct cron *out)
{
	struct err err = ERR_INIT;
	const char *text = schedule_text(&(struct container){ .env = env });
	bool asked;
	return container_asked(env, &asked, &err) == ERR_OK && asked && text != NULL &&
	       cron_parse(text, out);
}

static void check_number(struct container *c, const char *name)
{
	const char *text = container_var(c->env, name);
	if (text != NULL && (strlen(text) > 6 || text[strspn(text, "0123456789")] != '\0'))
		container_wrong(c, "%s=%.40s: a number from 0 to 999999 is allowed", name, text);
}

static void check_schedule(struct container *c)
{
	static const char *const names[] = { "BACKUP_SCHEDULE", "BACKUP_NUM_TO_RETAIN" };
	const char *text = schedule_text(c);
	struct cron schedule;
	check_number(c, "WAL_RESTORE_TIMEOUT");
	if (text != NULL) {
		check_number(c, "BACKUP_NUM_TO_RETAIN");
		if (!cron_parse(text, &schedule))
			container_wrong(c,
				"BACKUP_SCHEDULE=%.80s: five fields as in a crontab (" DEFAULT_SCHEDULE
				"), or off, are allowed",
				text);
		return;
	}
	if (json_path(c->tree, "postgresql.backup") != NULL)
		buf_adds(c->notes, "WAL is archived, but no base backup is scheduled: run " SCRIPT
				   " base regularly\n");
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		text = container_var(c->env, names[i]);
		if (text != NULL && !str_eq(text, "off"))
			buf_addf(c->notes, "%s is ignored: no backups with WAL-G are scheduled\n",
				names[i]);
	}
}

static void add_archive(struct container *c)
{
	const char *variable = "PGBACKREST_STANZA", *program = "pgbackrest";
	if (container_var(c->env, variable) == NULL) {
		variable = first_set(c, "");
		program = "wal-g";
	}
	if (variable == NULL)
		return;
	need_program(c, program, variable);
	env_set(c->tree, "postgresql.parameters.archive_mode", json_string("on"));
	/* pgBackRest makes no backup where the command does not name it. */
	env_set(c->tree, "postgresql.parameters.archive_command",
		json_sprintf(SCRIPT " push \"%%p\" %s", program));
	env_set(c->tree, "postgresql.recovery_conf.restore_command",
		json_string(SCRIPT " fetch \"%f\" \"%p\""));
	/* Without a leader a replica can still be made, of the backup. */
	env_set(c->tree, "postgresql.create_replica_methods",
		json_pack("[s,s]", "basebackup", "backup"));
	env_set(c->tree, "postgresql.backup",
		json_pack("{s:s,s:b}", "command", SCRIPT " copy", "no_leader", 1));
}

enum err_code container_check_archive(char *const *env, const json_t *tree, struct err *err)
{
	const char *variable = first_set(&(struct container){ .env = env }, "");
	if (citus_group_of(tree) < 0 || variable == NULL || !str_ends(variable, "_BUCKET") ||
		container_var(env, "PGBACKREST_STANZA") != NULL ||
		container_var(env, "WAL_BUCKET_SCOPE_SUFFIX") != NULL)
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"%s: all Citus groups have the same scope, and would overwrite each other's WAL; set WAL_BUCKET_SCOPE_SUFFIX to another value for each group, -%d for example, or name the present archive in WALG_S3_PREFIX",
		variable, (int)citus_group_of(tree));
}

/* Time without a zone would mean another moment on each host. */
static bool has_zone(const char *time)
{
	return strlen(time) > 10 && strpbrk(time + 10, "+-Zz") != NULL;
}

static json_t *recovery(struct container *c)
{
	const char *time = container_var(c->env, "CLONE_TARGET_TIME"),
		   *line = container_var(c->env, "CLONE_TARGET_TIMELINE"),
		   *inclusive = container_var(c->env, "CLONE_TARGET_INCLUSIVE");
	bool pause = container_var(c->env, "USE_PAUSE_AT_RECOVERY_TARGET") != NULL;
	json_t *r =
		json_pack("{s:s,s:s,s:s}", "restore_command", SCRIPT " clone-fetch \"%f\" \"%p\"",
			"recovery_target_timeline", line != NULL ? line : "latest",
			"recovery_target_action", pause ? "pause" : "promote");
	if (time != NULL) {
		if (!has_zone(time))
			container_wrong(c,
				"CLONE_TARGET_TIME=%s: a time with its zone is allowed, 2031-01-01 03:00:00+01:00 for example",
				time);
		json_object_set_new(r, "recovery_target_time", json_string(time));
	}
	if (inclusive != NULL && str_eq_nocase(inclusive, "false"))
		json_object_set_new(r, "recovery_target_inclusive", json_false());
	return r;
}

/* Spilo warns and makes an empty cluster when something is missing; here the start ends. */
static void add_clone(struct container *c)
{
	static const char *const needed[] = { "CLONE_HOST", "CLONE_USER", "CLONE_PASSWORD" };
	const char *method = container_var(c->env, "CLONE_METHOD");
	if (method == NULL)
		return;
	json_t *section = json_pack("{s:s}", "command", SCRIPT " clone");
	env_set(c->tree, "bootstrap.method", json_string("clone"));
	env_set(c->tree, "bootstrap.clone", section);
	if (str_eq(method, "CLONE_WITH_BASEBACKUP")) {
		for (unsigned i = 0; i < ARRAY_LEN(needed); i++) {
			if (container_var(c->env, needed[i]) == NULL)
				container_wrong(c, "%s is not set, and CLONE_METHOD=%s needs it",
					needed[i], method);
		}
		return;
	}
	json_object_set_new(section, "recovery_conf", recovery(c));
	if (str_eq(method, "CLONE_WITH_PGBACKREST")) {
		if (container_var(c->env, "CLONE_PGBACKREST_STANZA") == NULL)
			container_wrong(c,
				"CLONE_PGBACKREST_STANZA is not set, and CLONE_METHOD=CLONE_WITH_PGBACKREST needs it");
		need_program(c, "pgbackrest", "CLONE_METHOD");
	} else if (str_eq(method, "CLONE_WITH_WALE") || str_eq(method, "CLONE_WITH_WALG")) {
		const char *place = first_set(c, "CLONE_");
		if (place == NULL || (str_ends(place, "_BUCKET") &&
					     container_var(c->env, "CLONE_SCOPE") == NULL))
			container_wrong(c,
				"CLONE_METHOD=%s needs the location of the backup: CLONE_WALG_S3_PREFIX for example, or CLONE_WAL_S3_BUCKET and CLONE_SCOPE",
				method);
		need_program(c, "wal-g", "CLONE_METHOD");
	} else {
		container_wrong(c,
			"CLONE_METHOD=%s: CLONE_WITH_WALG, CLONE_WITH_PGBACKREST or CLONE_WITH_BASEBACKUP is allowed",
			method);
	}
}

/* A standby cluster that restores from the archive of another one, with or without streaming. */
static void add_standby_archive(struct container *c)
{
	const char *place = first_set(c, "STANDBY_");
	char variable[LIMIT_NAME];
	/* Without its archive it would become a new cluster that takes writes. */
	if (container_var(c->env, "STANDBY_WAL_SWIFT_BUCKET") != NULL ||
		container_var(c->env, "STANDBY_WALE_SWIFT_PREFIX") != NULL)
		container_wrong(c,
			"STANDBY_WAL_SWIFT_BUCKET, STANDBY_WALE_SWIFT_PREFIX: Swift is not supported");
	if (place == NULL || !str_format(variable, sizeof(variable), "STANDBY_%s", place))
		return;
	if (str_ends(place, "_BUCKET") && container_var(c->env, "STANDBY_SCOPE") == NULL)
		container_wrong(c, "STANDBY_SCOPE is not set, and %s needs it", variable);
	/* An image without WAL-G can still stream. */
	if (container_var(c->env, "STANDBY_HOST") == NULL)
		need_program(c, "wal-g", variable);
	env_set(c->tree, "bootstrap.dcs.standby_cluster.restore_command",
		json_string(STANDBY_RESTORE));
	env_set(c->tree, "bootstrap.dcs.standby_cluster.create_replica_methods",
		json_pack("[s,s]", STANDBY_METHOD, "basebackup"));
}

void container_add_backup(struct container *c)
{
	add_standby_archive(c);
	add_archive(c);
	check_schedule(c);
	add_clone(c);
}
