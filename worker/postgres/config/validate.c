/* PostgreSQL's own settings in --validate-config. See validate.h. */
#include "worker/postgres/config/validate.h"

#include <string.h>

#include "common/config/validate/program.h"
#include "common/config/show.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/parameters.h"
#include "worker/postgres/config/settings_check.h"

#define OUTPUT_MAX     65536
#define ROUNDS_MAX     4
#define NEWEST_VERSION 190099 /* judged by this one when there is no program to ask */

/* ---- the program ---- */

static bool find_program(const json_t *tree, char *out, size_t len)
{
	const char *name = json_path_str(tree, "postgresql.bin_name.postgres");
	return program_find(json_path_str(tree, "postgresql.bin_dir"),
		name != NULL && name[0] != '\0' ? name : "postgres", out, len);
}

/* What the program refuses of these settings; false: it could not be asked. */
static bool ask(const char *program, const json_t *params, int32_t version, json_t *refused)
{
	const char *argv[] = { program, "-C", "server_version_num", "-D", "/",
		"--config-file=/dev/stdin", NULL };
	for (unsigned round = 0; round < ROUNDS_MAX; round++) {
		struct err err = ERR_INIT;
		AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
		AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
		trial_text(params, refused, version, &text);
		if (text.failed)
			return false;
		if (program_run(argv, buf_str(&text), PROGRAM_OPTIONAL_MS, &output, &err) == ERR_OK)
			return true;
		if (trial_read(buf_str(&output), buf_str(&text), params, version, refused) == 0)
			return false;
	}
	return false;
}

bool pg_validate_ask(const json_t *tree, const json_t *params, int32_t version, json_t *refused)
{
	char program[LIMIT_PATH];
	return find_program(tree, program, sizeof(program)) &&
	       ask(program, params, version, refused);
}

static int32_t version_of(const struct validate *v)
{
	char major[16];
	struct err err = ERR_INIT;
	const char *name = json_path_str(v->root, "postgresql.bin_name.postgres");
	if (program_version(json_path_str(v->root, "postgresql.bin_dir"),
		    name != NULL && name[0] != '\0' ? name : "postgres", PROGRAM_OPTIONAL_MS, major,
		    sizeof(major), &err) != ERR_OK)
		return NEWEST_VERSION;
	return program_version_number(major) + 99;
}

/* ---- findings ---- */

static void tell(struct validate *v, const char *path, const char *name, const json_t *value,
	const char *what, const char *why)
{
	char at[512];
	AUTO(buf) shown = BUF_INIT(4096);
	if (!str_format(at, sizeof(at), "%s.%s", path, name))
		return;
	show_value(at, value, &shown);
	validate_warn(v, at, "%s %s%s", buf_str(&shown), what, why);
}

/* Those that all members share count in the dynamic configuration alone. */
static void check_ours(
	struct validate *v, const char *path, const struct param_ours *o, const json_t *value)
{
	AUTO(buf) allowed = BUF_INIT(512);
	params_ours_allowed(o->name, &allowed);
	if (!params_ours_accepts(o->name, value))
		tell(v, path, o->name, value, "has no effect: allowed: ", buf_str(&allowed));
	else if (strcmp(path, VALIDATE_DYNAMIC ".postgresql.parameters") != 0)
		tell(v, path, o->name, value, "has no effect here: all members share it, see ",
			VALIDATE_DYNAMIC ".postgresql.parameters");
}

/* Without a program: what the table is sure of. */
static void judge(struct validate *v, const char *path, const char *name, const json_t *value,
	int32_t version, bool recovery, bool asked)
{
	AUTO(buf) text = BUF_INIT(65536);
	AUTO(buf) note = BUF_INIT(65536);
	enum param_verdict verdict = params_check(name, value, version, recovery, &text, &note);
	if (json_is_null(value))
		return;
	if (verdict == PARAM_KEEP && note.len > 0) {
		tell(v, path, name, value, "", params_reason(buf_str(&note)));
	} else if (verdict == PARAM_DROP && note.len > 0 && !asked) {
		tell(v, path, name, value, "has no effect: ", params_reason(buf_str(&note)));
	} else if (verdict == PARAM_ASK && !asked && !params_is_setting(name)) {
		buf_adds(&note, "no such setting is known");
		params_hint(name, version, &note);
		tell(v, path, name, value, "has no effect: ", buf_str(&note));
	}
}

static void check_parameters(struct validate *v, const char *path, const json_t *map)
{
	int32_t version = version_of(v);
	json_auto_t *rest = json_object(), *refused = json_object();
	const char *name;
	json_t *value;
	json_object_foreach((json_t *)map, name, value)
	{
		const struct param_ours *o = params_ours_find(name);
		if (o != NULL)
			check_ours(v, path, o, value);
		else if (params_is_recovery(name))
			judge(v, path, name, value, version, true, false);
		else if (!conf_name_ok(name))
			tell(v, path, name, value,
				"has no effect: ", "no setting can have this name");
		else
			json_object_set(rest, name, value);
	}
	bool asked = pg_validate_ask(v->root, rest, version, refused);
	json_object_foreach(rest, name, value)
	{
		const json_t *row = json_object_get(refused, name);
		if (row != NULL)
			tell(v, path, name, value, "has no effect: ",
				params_reason(json_string_value(json_object_get(row, "note"))));
		else
			judge(v, path, name, value, version, false, asked);
	}
}

static void check_recovery(struct validate *v, const char *path, const json_t *map)
{
	const char *name;
	json_t *value;
	int32_t version = version_of(v);
	json_object_foreach((json_t *)map, name, value)
	{
		if (params_is_recovery(name))
			judge(v, path, name, value, version, true, false);
		else
			tell(v, path, name, value,
				"has no effect: ", "it is not a recovery setting");
	}
}

/* Lists that a Patroni member checks, too, were judged by validate_texts. */
static void check_lines(
	struct validate *v, enum schema_pg what, const char *path, const json_t *value)
{
	const struct schema_row *row = schema_find(path);
	AUTO(buf) lines = BUF_INIT(LIMIT_CONFIG_FILE);
	AUTO(buf) why = BUF_INIT(1024);
	if (row == NULL || !row->extra ||
		conf_write_lines(value, false, &lines, &why) != CONF_LINES_BAD)
		return;
	if (what == SCHEMA_PG_HBA)
		validate_fail(v, path, NULL, "%s", buf_str(&why));
	else
		validate_warn(v, path, "has no effect: %s", buf_str(&why));
}

static void check_initdb(struct validate *v, const char *path, const json_t *value)
{
	struct argv argv = ARGV_INIT;
	AUTO(buf) notes = BUF_INIT(4096);
	if (!argv_initdb(&argv, "initdb", "/", value, NULL, NULL, &notes))
		validate_fail(v, path, NULL, "%.*s", (int)strcspn(buf_str(&notes), "\n"),
			buf_str(&notes));
	argv_done(&argv);
}

static void check(struct validate *v, enum schema_pg what, const char *path, const json_t *value)
{
	switch (what) {
	case SCHEMA_PG_PARAMETERS: check_parameters(v, path, value); break;
	case SCHEMA_PG_RECOVERY: check_recovery(v, path, value); break;
	case SCHEMA_PG_HBA:
	case SCHEMA_PG_IDENT: check_lines(v, what, path, value); break;
	case SCHEMA_PG_INITDB: check_initdb(v, path, value); break;
	case SCHEMA_PG_VALUE: /* judged with all parameters */
	case SCHEMA_PG_NONE: break;
	}
}

const struct validate_pg pg_validate = { .is_setting = params_is_setting, .check = check };
