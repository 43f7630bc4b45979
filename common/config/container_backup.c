/* WAL archive, replicas from a backup, and clones: the commands are those of docker/backup, which
 * reads the same variables and so has each secret from its environment, never as an argument. */
#include "common/config/container_backup.h"

#include <string.h>

#include "common/config/env.h"
#include "common/config/program.h"
#include "common/core/str.h"

#define SCRIPT "/usr/local/lib/pgregent/backup"

/* Any of them asks for WAL-G. */
static const char *const walg[] = { "WALG_S3_PREFIX", "WALE_S3_PREFIX", "WAL_S3_BUCKET",
	"WALG_GS_PREFIX", "WALE_GS_PREFIX", "WAL_GS_BUCKET", "WAL_GCS_BUCKET", "WALG_AZ_PREFIX",
	"WALG_SSH_PREFIX", "WALG_FILE_PREFIX" };

static void need_program(struct container *c, const char *program, const char *variable)
{
	char path[LIMIT_PATH];
	if (!program_find(NULL, program, path, sizeof(path)))
		container_wrong(c,
			"%s is set, but this image has no %s: docs/container.md says "
			"how to add it",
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
	env_set(c->tree, "postgresql.parameters.archive_timeout", json_string("1800s"));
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
				"CLONE_TARGET_TIME=%s: a time with its zone is allowed, "
				"2031-01-01 03:00:00+01:00 for example",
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
			container_wrong(c, "CLONE_PGBACKREST_STANZA is not set, and "
					   "CLONE_METHOD=CLONE_WITH_PGBACKREST needs it");
		need_program(c, "pgbackrest", "CLONE_METHOD");
	} else if (str_eq(method, "CLONE_WITH_WALE") || str_eq(method, "CLONE_WITH_WALG")) {
		const char *place = first_set(c, "CLONE_");
		if (place == NULL || (str_ends(place, "_BUCKET") &&
					     container_var(c->env, "CLONE_SCOPE") == NULL))
			container_wrong(c,
				"CLONE_METHOD=%s needs the location of the backup: "
				"CLONE_WALG_S3_PREFIX for example, or CLONE_WAL_S3_BUCKET and "
				"CLONE_SCOPE",
				method);
		need_program(c, "wal-g", "CLONE_METHOD");
	} else {
		container_wrong(c,
			"CLONE_METHOD=%s: CLONE_WITH_WALG, CLONE_WITH_PGBACKREST or "
			"CLONE_WITH_BASEBACKUP is allowed",
			method);
	}
}

/* It would have become a new cluster that takes writes, beside the one that it was to follow. */
static void check_standby(struct container *c)
{
	const char *place = first_set(c, "STANDBY_");
	if (place != NULL && container_var(c->env, "STANDBY_HOST") == NULL)
		container_wrong(c,
			"STANDBY_%s is set without STANDBY_HOST: for a standby cluster that only "
			"restores from an archive, set bootstrap.dcs.standby_cluster in "
			"SPILO_CONFIGURATION instead",
			place);
}

void container_add_backup(struct container *c)
{
	check_standby(c);
	add_archive(c);
	add_clone(c);
}
