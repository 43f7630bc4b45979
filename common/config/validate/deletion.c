/* See deletion.h. Pure. */
#include "common/config/validate/deletion.h"

#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/config/validate/fit.h"
#include "common/config/validate/near.h"
#include "common/config/quantity.h"
#include "common/config/sections/retention.h"
#include "common/config/show.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define KEYS_MAX 1000 /* of one map; the worker must not be held up by a huge document */
#define DYNAMIC	 VALIDATE_DYNAMIC "."

/* path is that of the table of settings. */
static bool is_invalid(const char *path, const json_t *value, struct buf *why)
{
	AUTO(buf) allowed = BUF_INIT(1024);
	const struct schema_row *row = schema_find(path);
	json_t *better = NULL;
	if (value == NULL || row == NULL)
		return false;
	bool bad = fit_value(row, value, &better, &allowed) == FIT_BAD;
	if (!bad && json_integer_value(better != NULL ? better : value) < 0) {
		buf_adds(&allowed, "a number from 0 on is allowed");
		bad = true;
	}
	json_decref(better);
	if (!bad)
		return false;
	buf_addf(why, "%s is ", path + (str_starts(path, DYNAMIC) ? strlen(DYNAMIC) : 0));
	/* A map that was written as one line may contain secrets. */
	if (row->type == SCHEMA_MAP)
		buf_adds(why, "invalid");
	else
		show_value(path, value, why);
	buf_addf(why, ": %s", buf_str(&allowed));
	return true;
}

/* A key of the section that is no setting. With `meant`, only one that resembles that setting. */
static bool has_stray_key(
	const char *section, const json_t *map, const char *meant, struct buf *why)
{
	unsigned budget = KEYS_MAX;
	const char *key;
	json_t *value;
	json_object_foreach((json_t *)map, key, value)
	{
		char path[NEAR_PATH];
		if (budget-- == 0)
			break;
		if ((meant != NULL && near_distance(key, meant, 2) > (strlen(meant) < 8 ? 1 : 2)) ||
			!str_format(path, sizeof(path), "%s%s", section, key) ||
			schema_find(path) != NULL)
			continue;
		buf_add_shown(why, path + (str_starts(path, DYNAMIC) ? strlen(DYNAMIC) : 0));
		buf_addf(why, " is not a setting%s",
			str_starts(path, DYNAMIC) ? " of the dynamic configuration" : "");
		return true;
	}
	return false;
}

/* Any unknown key of the section counts, because "keep" or "retention_days" resembles nothing. */
static bool backups_in_doubt(const json_t *local, const json_t *dynamic, struct buf *why)
{
	const json_t *section = json_object_get(local, "backup");
	struct retention retention;
	return !retention_read(section, &retention, why) ||
	       is_invalid("backup.options", json_object_get(section, "options"), why) ||
	       is_invalid("backup.interval", json_object_get(section, "interval"), why) ||
	       is_invalid("backup.full_interval", json_object_get(section, "full_interval"), why) ||
	       has_stray_key("backup.", section, NULL, why) ||
	       has_stray_key("backup.s3.", json_object_get(section, "s3"), "retention", why) ||
	       has_stray_key("", local, "retention", why) ||
	       has_stray_key("", local, "backup.retention", why) ||
	       has_stray_key(
		       DYNAMIC "backup.", json_object_get(dynamic, "backup"), "retention", why);
}

static bool slot_is_invalid(const char *name, const json_t *slot)
{
	const char *type = json_path_str(slot, "type");
	bool database = json_truthy(json_object_get(slot, "database"));
	bool plugin = json_truthy(json_object_get(slot, "plugin"));
	if (strlen(name) >= LIMIT_SLOT_NAME || !dynamic_slot_names_fit(slot) ||
		name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_")] != '\0')
		return true;
	if (!json_is_object(slot))
		return json_truthy(slot) && !json_is_number(slot);
	if (type == NULL)
		return database != plugin;
	return str_eq_nocase(type, "logical") ? !database || !plugin
					      : !str_eq_nocase(type, "physical");
}

static bool permanent_slots_in_doubt(const char *key, const json_t *dynamic, struct buf *why)
{
	const json_t *slots = json_object_get(dynamic, key);
	const char *name;
	json_t *slot;
	if (json_truthy(slots) && !json_is_object(slots)) {
		buf_addf(why, "%s is not a map of slot names", key);
		return true;
	}
	json_object_foreach((json_t *)slots, name, slot)
	{
		if (!slot_is_invalid(name, slot))
			continue;
		buf_addf(why, "%s.", key);
		buf_add_shown(why, name);
		buf_adds(why,
			" is invalid: a name of a-z, 0-9 and _ is allowed, with the type physical, or logical with database and plugin; each name has at most 63 bytes");
		return true;
	}
	return false;
}

static bool ignored_slots_in_doubt(const json_t *list, struct buf *why)
{
	bool bad = json_truthy(list) && !json_is_array(list);
	for (size_t i = 0; !bad && i < json_array_size(list); i++) {
		const json_t *entry = json_array_get(list, i), *type = json_path(entry, "type");
		bad = !json_is_object(entry) || !dynamic_slot_names_fit(entry) ||
		      (json_truthy(type) && !str_eq(json_string_value(type), "logical") &&
			      !str_eq(json_string_value(type), "physical"));
	}
	if (bad)
		buf_adds(why,
			"ignore_slots is invalid: a list of maps with name, type (physical or logical), database or plugin is allowed; each name has at most 63 bytes");
	return bad;
}

static bool slots_in_doubt(const json_t *dynamic, struct buf *why)
{
	static const char *const maps[] = { "slots", "permanent_slots",
		"permanent_replication_slots" };
	static const char *const keys[] = { "slots", "ignore_slots", "member_slots_ttl" };
	for (unsigned i = 0; i < ARRAY_LEN(maps); i++) {
		if (permanent_slots_in_doubt(maps[i], dynamic, why))
			return true;
	}
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		if (has_stray_key(DYNAMIC, dynamic, keys[i], why) ||
			has_stray_key(DYNAMIC "postgresql.", json_path(dynamic, "postgresql"),
				keys[i], why))
			return true;
	}
	return ignored_slots_in_doubt(json_object_get(dynamic, "ignore_slots"), why) ||
	       is_invalid(DYNAMIC "member_slots_ttl", json_path(dynamic, "member_slots_ttl"), why);
}

static bool data_dir_in_doubt(const json_t *local, const json_t *dynamic, struct buf *why)
{
	static const char *const paths[] = { "postgresql.remove_data_directory_on_rewind_failure",
		"postgresql.remove_data_directory_on_diverged_timelines",
		"postgresql.reinit_broken_replica" };
	for (unsigned i = 0; i < ARRAY_LEN(paths); i++) {
		const json_t *value = json_path(local, paths[i]);
		if (is_invalid(paths[i], value != NULL ? value : json_path(dynamic, paths[i]), why))
			return true;
	}
	return false;
}

static bool log_files_in_doubt(const json_t *log, struct buf *why)
{
	return json_truthy(json_object_get(log, "dir")) &&
	       (is_invalid("log.file_num", json_object_get(log, "file_num"), why) ||
		       is_invalid("log.file_size", json_object_get(log, "file_size"), why) ||
		       has_stray_key("log.", log, "file_num", why) ||
		       has_stray_key("log.", log, "file_size", why));
}

bool deletion_in_doubt(
	enum deletion what, const json_t *local, const json_t *dynamic, struct buf *why)
{
	switch (what) {
	case DELETION_BACKUPS: return backups_in_doubt(local, dynamic, why);
	case DELETION_SLOTS: return slots_in_doubt(dynamic, why);
	case DELETION_DATA_DIR: return data_dir_in_doubt(local, dynamic, why);
	case DELETION_LOG_FILES: return log_files_in_doubt(json_object_get(local, "log"), why);
	case DELETION_COUNT: break;
	}
	return false;
}

static void warn_if_short(struct validate *v, const json_t *local, const char *path, int64_t min_s)
{
	const json_t *value = json_path(local, path);
	char text[64];
	int64_t seconds;
	if (value != NULL && json_text(value, text, sizeof(text)) &&
		quantity_parse(text, "s", &seconds) && seconds > 0 && seconds < min_s)
		validate_warn(v, path,
			"is only %d s, because a number without a unit counts seconds; did you mean %dd or %dh?",
			(int)seconds, (int)seconds, (int)seconds);
}

void deletion_warn(struct validate *v, const json_t *local)
{
	warn_if_short(v, local, "backup.interval", BACKUP_INTERVAL_SHORT_S);
	warn_if_short(v, local, "backup.full_interval", BACKUP_FULL_INTERVAL_SHORT_S);
}
