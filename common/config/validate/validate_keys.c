/* Every key of a document against the table. See validate.h. */
#include <string.h>

#include "common/config/validate/auth_lines.h"
#include "common/config/validate/change.h"
#include "common/config/validate/checks.h"
#include "common/config/validate/deletion.h"
#include "common/config/load/dynamic.h"
#include "common/config/validate/fit.h"
#include "common/config/validate/near.h"
#include "common/config/validate/pairs.h"
#include "common/config/show.h"
#include "common/config/validate/validate.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define PATH_BYTES 256
/* Anybody who may write to the store can put a million keys there; the lease does not wait for a
 * walk over them. */
#define KEYS_MAX    20000
#define UNKNOWN_MAX 100

/* ---- values ---- */

static void misfit(struct validate *v, const char *path, const struct schema_row *row,
	const json_t *value, const json_t *instead, const struct buf *allowed)
{
	AUTO(buf) shown = BUF_INIT(4096), used = BUF_INIT(4096);
	show_value(path, value, &shown);
	if (instead != NULL)
		show_value(path, instead, &used);
	validate_warn(v, path, "%s: %s; %s%s", buf_str(&shown), buf_str(allowed),
		instead != NULL ? "it is treated as "
		: row->guards	? "it allows no client"
				: "it has no effect",
		buf_str(&used));
}

/* No type of the table describes these values, and a wrong one means asynchronous replication. */
static void synchronous_mode(struct validate *v, const char *path, const json_t *value)
{
	AUTO(buf) shown = BUF_INIT(4096);
	if (json_is_null(value) || dynamic_sync_mode_valid(value))
		return;
	show_value(path, value, &shown);
	validate_warn(v, path,
		"%s: allowed are on, off and quorum; it is treated as off, so replication is "
		"asynchronous (strict mode is synchronous_mode: on with synchronous_mode_strict: "
		"true)",
		buf_str(&shown));
}

/* A start only warns, because bootstrap.dcs is not used once the cluster exists. */
static void first_dynamic_size(struct validate *v, const char *path, const json_t *value)
{
	struct err err = ERR_INIT;
	if (!json_is_object(value) || change_check_size(NULL, value, &err) == ERR_OK)
		return;
	if (v->whole)
		validate_fail(v, path, NULL, "%s", err.text);
	else
		validate_warn(v, path, "is too large: %s", err.text);
}

/* Tags are published as they stand in the file. */
static bool published(const char *path)
{
	return str_starts(path, "tags.");
}

/* The store gets the first dynamic configuration as it was written. */
static bool stored(const char *path)
{
	return str_starts(path, VALIDATE_DYNAMIC ".");
}

/* The value that stands there now; NULL: none, and key is gone with it. */
static json_t *fit(struct validate *v, const char *path, const struct schema_row *row, json_t *map,
	const char *key)
{
	AUTO(buf) allowed = BUF_INIT(1024);
	json_t *value = json_object_get(map, key), *better = NULL;
	enum fit how = fit_value(row, value, &better, &allowed);
	/* dynamic_bool() takes the default for a word that it does not know. */
	bool defaults = stored(path) && row->type == SCHEMA_BOOL && json_is_string(value) &&
			(!str_starts(path, VALIDATE_DYNAMIC ".postgresql.") ||
				str_ends(path, ".use_pg_rewind") ||
				(row->field.in == SCHEMA_IN_SETTINGS && !row->deletes));
	if (how == FIT_BAD && (row->extra || !v->whole))
		misfit(v, path, row, value, defaults ? NULL : better, &allowed);
	if (!v->fit || stored(path) || how == FIT_OK || (how == FIT_BETTER && published(path))) {
		json_decref(better);
		return value;
	}
	if (how == FIT_BAD && better == NULL && row->guards)
		return value; /* who reads it sees that a guard was wanted */
	if (better != NULL)
		json_object_set_new(map, key, better);
	else
		json_object_del(map, key);
	return better;
}

/* ---- keys without a row ---- */

/* An alias repeats it elsewhere, or it comes from a variable: PATRONI_X_HOST makes a section x of
 * any name. */
static bool is_for_others(const struct validate *v, const char *path)
{
	const json_t *lines = v->options->lines, *line = json_object_get(lines, path);
	const char *text = json_string_value(line);
	if (lines == NULL || v->base[0] != '\0')
		return false;
	return line == NULL ? strchr(path, '.') == NULL
			    : json_integer_value(line) < 0 || (text != NULL && text[0] == '-');
}

/* postgresql.<method>: any list may name it, also that of a standby cluster. */
static bool is_replica_method(const struct validate *v, const char *name)
{
	const json_t *dcs = v->base[0] != '\0' ? v->root : json_path(v->root, VALIDATE_DYNAMIC);
	const json_t *sections[] = { json_object_get(v->root, "postgresql"),
		json_object_get(dcs, "postgresql"), json_object_get(dcs, "standby_cluster") };
	for (unsigned i = 0; i < ARRAY_LEN(sections); i++) {
		if (json_names(json_object_get(sections[i], "create_replica_methods"), name) ||
			json_names(json_object_get(sections[i], "create_replica_method"), name))
			return true;
	}
	return false;
}

static bool in_postgresql(const char *section)
{
	return strcmp(section, "postgresql") == 0 ||
	       strcmp(section, VALIDATE_DYNAMIC ".postgresql") == 0;
}

/* A section of the user's own choice: a method, or something for another program. */
static bool is_own(struct validate *v, const char *section, const char *key, const char *path,
	const json_t *value)
{
	if (strcmp(section, "bootstrap") == 0 &&
		str_eq(json_path_str(v->root, "bootstrap.method"), key)) {
		char at[PATH_BYTES];
		const json_t *recovery = json_object_get(value, "recovery_conf");
		if (recovery != NULL && v->options->pg != NULL && v->options->pg->check != NULL &&
			str_format(at, sizeof(at), "%s.recovery_conf", path))
			v->options->pg->check(v, SCHEMA_PG_RECOVERY, at, recovery);
		return true;
	}
	if (in_postgresql(section) && is_replica_method(v, key))
		return true;
	return section[0] == '\0' && (str_starts(key, "x-") || key[0] == '.' || key[0] == '_');
}

/* A setting of PostgreSQL at the wrong place. Those that all members must share count in the
 * dynamic configuration alone. */
static bool setting_place(
	const struct validate *v, const char *section, const char *key, char out[static NEAR_PATH])
{
	char shared[PATH_BYTES];
	const struct validate_pg *pg = v->options->pg;
	bool here = in_postgresql(section) || strcmp(section, VALIDATE_DYNAMIC) == 0 ||
		    strcmp(section, "bootstrap") == 0 || section[0] == '\0';
	if (!here || !str_format(shared, sizeof(shared), "%s.postgresql.parameters.%s",
			     VALIDATE_DYNAMIC, key))
		return false;
	bool ours = dynamic_is_shared(key);
	if (!ours && (pg == NULL || pg->is_setting == NULL || !pg->is_setting(key)))
		return false;
	bool local = !ours && !str_starts(section, "bootstrap");
	return str_format(out, NEAR_PATH, "%spostgresql.parameters.%s",
		local ? "" : VALIDATE_DYNAMIC ".", key);
}

/* A proposal as the reader of this document needs it. */
static const char *named_here(const struct validate *v, const char *path, const char **out_where)
{
	size_t n = strlen(v->base);
	bool inside = n > 0 && strncmp(path, v->base, n) == 0 && path[n] == '.';
	*out_where = n > 0 && !inside ? " in the configuration files of the members" : "";
	return inside ? path + n + 1 : path;
}

static void unknown(struct validate *v, const char *section, const char *key, const char *path,
	const json_t *value)
{
	char nearest[NEAR_PATH];
	const char *where = "";
	bool sure = true;
	if (v->unknown == UNKNOWN_MAX || is_for_others(v, path) ||
		is_own(v, section, key, path, value))
		return;
	v->unknown++;
	bool near =
		setting_place(v, section, key, nearest) || near_find(section, key, nearest, &sure);
	/* People keep facts about the cluster among the dynamic settings. */
	if (strcmp(section, VALIDATE_DYNAMIC) == 0 && !(near && sure))
		return;
	if (near) {
		const char *shown = named_here(v, nearest, &where);
		validate_warn(v, path, "has no effect; did you mean %s%s?", shown, where);
	} else if (strcmp(section, "bootstrap") == 0 && json_object_get(value, "command") != NULL) {
		validate_warn(v, path, "has no effect: bootstrap.method does not name it");
	} else if (in_postgresql(section) && json_is_object(value)) {
		validate_warn(
			v, path, "has no effect unless postgresql.create_replica_methods names it");
	} else {
		validate_warn(v, path, "has no effect: unknown setting");
	}
}

/* Any tag is allowed, but a member with "nofailver" would lead against its owner's will. */
static void own_tag(struct validate *v, const char *key, const char *path)
{
	char nearest[NEAR_PATH];
	bool sure;
	if (v->unknown == UNKNOWN_MAX || !near_find("tags", key, nearest, &sure) ||
		!published(nearest))
		return;
	/* "clone" is not short for "clonefrom" here. */
	if (near_distance(key, schema_last_key(nearest), 2) > 2)
		return;
	v->unknown++;
	validate_warn(v, path, "has no effect; did you mean %s?", nearest);
}

/* ---- methods ---- */

/* Who wanted a backup restored would get an empty cluster without a word. */
static void bootstrap_method(
	struct validate *v, const char *path, const json_t *map, const char *name)
{
	if (name != NULL && name[0] != '\0' && !str_eq(name, "initdb") &&
		json_path_str(json_object_get(map, name), "command") == NULL)
		validate_warn(v, path,
			"has no effect without bootstrap.%s.command: initdb creates a new cluster",
			name);
}

/* A method without a section is the name of a program, so only the built-in one can be misspelled.
 */
static void replica_methods(
	struct validate *v, const char *path, const json_t *map, const json_t *list)
{
	const json_t *local = json_object_get(v->root, "postgresql");
	for (size_t i = 0; i < json_array_size(list) && v->unknown < UNKNOWN_MAX && v->budget > 0;
		i++) {
		const char *name = json_string_value(json_array_get(list, i));
		v->budget--;
		if (name == NULL || str_eq(name, "basebackup") ||
			near_distance(name, "basebackup", 3) > 3 ||
			json_object_get(map, name) != NULL || json_object_get(local, name) != NULL)
			continue;
		v->unknown++;
		validate_warn(
			v, path, "names %s, which has no section; did you mean basebackup?", name);
	}
}

/* ---- walk ---- */

static void walk(struct validate *v, const char *path, bool open, json_t *map);

static void member(struct validate *v, const char *path, const struct schema_row *row, json_t *map,
	const char *key)
{
	const struct validate_pg *pg = v->options->pg;
	json_t *value = fit(v, path, row, map, key), *item;
	size_t i;
	if (value != NULL && v->whole && row->extra && row->check != NULL)
		row->check(v, path, value, row);
	if (value != NULL && !v->whole && str_eq(path, VALIDATE_DYNAMIC ".synchronous_mode"))
		synchronous_mode(v, path, value);
	if (!v->whole && !v->options->partial &&
		str_eq(path, VALIDATE_DYNAMIC ".synchronous_mode_strict") && json_is_true(value) &&
		json_object_get(map, "synchronous_mode") == NULL)
		validate_warn(v, path, "has no effect without synchronous_mode");
	if (value != NULL && !v->whole && row->check == check_port_list)
		check_port_list(v, path, value, row);
	if (row->pg == SCHEMA_PG_HBA || row->pg == SCHEMA_PG_IDENT)
		auth_lines_check(v, row->pg, path, value);
	if (str_eq(path, VALIDATE_DYNAMIC))
		first_dynamic_size(v, path, value);
	if (value != NULL && row->pg != SCHEMA_PG_NONE && pg != NULL && pg->check != NULL)
		pg->check(v, row->pg, path, value);
	if (str_eq(path, "bootstrap.method"))
		bootstrap_method(v, path, map, json_string_value(value));
	/* The section of a method may stand in the file, which the dynamic configuration does not
	 * see. The key may have gone with a value that does not fit. */
	if (str_eq(schema_last_key(path), "create_replica_methods") && v->base[0] == '\0')
		replica_methods(v, path, map, value);
	if (row->type == SCHEMA_SECTION && row->pg == SCHEMA_PG_NONE && json_is_object(value))
		walk(v, path, row->open, value);
	/* A list of sections: ignore_slots. */
	char at[PATH_BYTES];
	const struct schema_row *each =
		json_is_array(value) && str_format(at, sizeof(at), "%s.0", path) ? schema_find(at)
										 : NULL;
	if (each == NULL || each->type != SCHEMA_SECTION)
		return;
	json_array_foreach(value, i, item)
	{
		if (v->budget > 0 && str_format(at, sizeof(at), "%s.%zu", path, i))
			walk(v, at, each->open, item);
	}
}

/* As deep as the table: what has no row of type SECTION is not entered. */
static void walk(struct validate *v, const char *path, bool open, json_t *map)
{
	const char *key;
	json_t *value;
	void *tmp;
	json_object_foreach_safe(map, tmp, key, value)
	{
		char at[PATH_BYTES];
		if (v->budget == 0)
			return;
		v->budget--;
		if (!str_format(at, sizeof(at), "%s%s%s", path, path[0] != '\0' ? "." : "", key))
			continue;
		const struct schema_row *row = schema_find(at);
		if (row != NULL)
			member(v, at, row, map, key);
		else if (!open)
			unknown(v, path, key, at, value);
		else if (str_eq(path, "tags"))
			own_tag(v, key, at);
	}
}

void validate_walk(struct validate *v, json_t *root)
{
	v->budget = KEYS_MAX;
	walk(v, v->base, false, root);
	if (v->base[0] != '\0')
		return;
	pairs_check(v, root);
	deletion_warn(v, root);
}
