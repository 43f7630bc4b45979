/* Where the programs of a major version are. A directory counts only if its postgres reports that
 * version. Part of pgregent-pgupgrade. */
#include <string.h>

#include "common/config/validate/program.h"
#include "common/ext/json.h"
#include "common/model/private_server.h"
#include "worker/programs/pg_upgrade/upgrade.h"

static bool has_version(const char *dir, int major, struct path *out)
{
	char version[32];
	struct err err = ERR_INIT;
	if (!program_find(dir, "postgres", out->s, sizeof(out->s)) ||
		program_version(dir, "postgres", PROGRAM_REQUIRED_MS, version, sizeof(version),
			&err) != ERR_OK ||
		program_version_number(version) != major * 10000)
		return false;
	*strrchr(out->s, '/') = '\0';
	return true;
}

/* /opt/pg15/bin suggests /opt/pg18/bin: any number of two digits in the path may be the version. */
static bool beside(const char *dir, int major, struct path *out)
{
	static const char digits[] = "0123456789";
	for (const char *at = dir; *(at += strcspn(at, digits)) != '\0'; at += strspn(at, digits)) {
		if (strspn(at, digits) == 2 &&
			has_version(path_of("%.*s%d%s", (int)(at - dir), dir, major, at + 2).s,
				major, out))
			return true;
	}
	return false;
}

bool programs_find(const struct job *j, int major, struct path *out)
{
	/* Debian, Red Hat, SUSE, Alpine. */
	static const char *const usual[] = { "/usr/lib/postgresql/%d/bin", "/usr/pgsql-%d/bin",
		"/usr/lib/postgresql%d/bin", "/usr/libexec/postgresql%d" };
	AUTO(buf) noted = BUF_INIT(LIMIT_PATH);
	if (files_read(path_of("%s/" PGU_BIN_DIR_FILE, j->data.s).s, &noted) && noted.len > 0)
		noted.data[strcspn(noted.data, "\n")] = '\0';
	const char *const known[] = { request_text(j, PGU_REQUEST_BIN_DIR),
		major == j->u.to ? j->u.new_bin_dir : j->u.old_bin_dir, buf_str(&noted) };
	for (unsigned i = 0; i < ARRAY_LEN(known); i++) {
		/* An empty bin_dir means PATH. */
		if ((i == 0 || known[i][0] != '\0') && has_version(known[i], major, out))
			return true;
	}
	for (unsigned i = 0; i < ARRAY_LEN(known); i++) {
		if (beside(known[i], major, out))
			return true;
	}
	for (unsigned i = 0; i < ARRAY_LEN(usual); i++) {
		if (has_version(path_of(usual[i], major).s, major, out))
			return true;
	}
	return false;
}

void programs_need(struct job *j)
{
	static const char *const names[] = { "initdb", "pg_upgrade", "pg_ctl", "pg_controldata",
		"pg_resetwal", "pg_dump", "pg_dumpall", "pg_restore", "psql", "vacuumdb",
		"pg_basebackup", "pg_rewind" };
	struct path program;
	bool old = programs_find(j, j->u.from, &j->old_bin);
	if (!old || !programs_find(j, j->u.to, &j->new_bin))
		fail("could not find the programs of PostgreSQL %d: install them, or name their directory with %s",
			old ? j->u.to : j->u.from, old ? "--bin-dir" : "postgresql.bin_dir");
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		if (!program_find(j->new_bin.s, names[i], program.s, sizeof(program.s)))
			fail("%s has no program %s", j->new_bin.s, names[i]);
	}
}

void step_locate(struct job *j)
{
	const int majors[] = { data_major(j->data.s), j->u.from, j->u.to,
		(int)option_number(j, PGU_OPTION_MAJOR) };
	json_t *found = json_object();
	json_object_set_new(j->response, PGU_FIELD_PROGRAMS, found);
	for (unsigned i = 0; i < ARRAY_LEN(majors); i++) {
		struct path key = path_of("%d", majors[i]), dir;
		if (majors[i] != 0 && json_object_get(found, key.s) == NULL &&
			programs_find(j, majors[i], &dir))
			json_object_set_new(found, key.s, json_string(dir.s));
	}
}

struct path private_server_options(int major)
{
	struct private_settings s =
		private_server_settings((struct private_server){ .major = major });
	struct path options = { "" };
	for (unsigned i = 0; i < s.count; i++)
		options = path_of("%s -c %s", options.s, s.list[i]);
	return options;
}
