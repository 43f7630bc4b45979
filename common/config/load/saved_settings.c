/* See saved_settings.h. */
#include "common/config/load/saved_settings.h"

#include <string.h>

#include "common/config/params.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/held_work.h"

#define NAMES_MAX 4096
/* A cluster of pgregent init has such rules for its members, who have no password. */
#define MEMBER_RULE " cert map=pgregent"

static bool is_rule_list(const char *key)
{
	return str_starts(key, "pg_hba") || str_starts(key, "pg_ident");
}

/* ---- describing ---- */

static void add_other_keys(
	const json_t *section, const char *prefix, const char *const *usual, json_t *out)
{
	const char *key;
	json_t *value;
	json_object_foreach((json_t *)section, key, value)
	{
		if (!str_among(key, usual) && !is_rule_list(key) && json_truthy(value))
			json_array_append_new(out, json_sprintf("%s%s", prefix, key));
	}
}

static json_t *file_part(const json_t *postgresql, const json_t *parameters)
{
	json_t *file = json_object(), *value;
	const char *key;
	json_object_foreach((json_t *)postgresql, key, value)
	{
		if (is_rule_list(key))
			json_object_set(file, key, value);
	}
	json_object_foreach(json_object_get(postgresql, "parameters"), key, value)
	{
		/* The file has no effect on those that must be the same on all members. */
		if (json_same(value, params_get(parameters, key)))
			json_object_set(json_map_at(file, "parameters"), key, value);
	}
	return file;
}

json_t *saved_settings_describe(const json_t *tree, const json_t *dynamic, const json_t *parameters)
{
	static const char *const top[] = { "scope", "name", "raft", "log", "restapi", "ctl",
		"postgresql", "backup", "bootstrap", NULL };
	static const char *const below[] = { "listen", "connect_address", "bin_dir", "data_dir",
		"pgpass", "use_unix_socket", "authentication", "parameters", "default_parameters",
		NULL };
	static const char *const of_schedule[] = { "interval", "full_interval", "start_time",
		"retention", "max_age", "timeout", "fetch_timeout", "verify_interval", NULL };
	const json_t *postgresql = json_object_get(tree, "postgresql");
	json_t *others = json_array(), *schedule = json_object(), *value;
	const char *key;
	add_other_keys(tree, "", top, others);
	add_other_keys(postgresql, "postgresql.", below, others);
	json_object_foreach(json_object_get(tree, "backup"), key, value)
	{
		if (str_among(key, of_schedule))
			json_object_set(schedule, key, value);
	}
	return json_pack("{s:O?,s:O*,s:o,s:o,s:o,s:s?}", "dynamic", dynamic, "first_rules",
		json_path(tree, "bootstrap.pg_hba"), "file", file_part(postgresql, parameters),
		"other_keys", others, "schedule", schedule, "superuser",
		json_path_str(postgresql, "authentication.superuser.username"));
}

/* ---- restoring ---- */

static void add_name(struct buf *names, const char *prefix, const char *name)
{
	buf_addf(names, "%s%s%s", names->len > 0 ? ", " : "", prefix, name);
}

static void omit(json_t *omitted, struct buf *names, const char *why)
{
	if (names->len > 0)
		json_array_append_new(omitted, json_sprintf("%s: %s", buf_str(names), why));
	buf_reset(names);
}

static void drop(json_t *map, const char *prefix, const char *const *keys, struct buf *names)
{
	for (; *keys != NULL; keys++) {
		if (json_truthy(params_get(map, *keys)))
			add_name(names, prefix, *keys);
		params_del(map, *keys);
	}
}

/* The new cluster may be a copy beside the original, and must not act in its place. */
static void drop_foreign(json_t *dynamic, json_t *omitted)
{
	static const char *const sets[] = { "parameters", "parameters_primary",
		"parameters_replica", "parameters_standby_leader" };
	AUTO(buf) names = BUF_INIT(NAMES_MAX);
	json_t *postgresql = json_object_get(dynamic, "postgresql");
	json_object_del(postgresql, HOLD_WORKERS_KEY);
	drop(dynamic, "", (const char *[]){ "pause", "standby_cluster", "site_promotion", NULL },
		&names);
	omit(omitted, &names, "the new cluster starts with a primary, and not paused");
	drop(dynamic, "", (const char *[]){ "stopped_cluster", "stopped_members", NULL }, &names);
	omit(omitted, &names, "all members of the new cluster start");
	drop(dynamic, "",
		(const char *[]){ "slots", "permanent_slots", "permanent_replication_slots", NULL },
		&names);
	omit(omitted, &names, "a new slot of the same name would hide a gap from its consumer");
	for (unsigned i = 0; i < ARRAY_LEN(sets); i++)
		drop(json_object_get(postgresql, sets[i]), "",
			(const char *[]){ "archive_mode", "archive_command", "archive_library",
				"restore_command", NULL },
			&names);
	drop(postgresql, "postgresql.",
		(const char *[]){
			"recovery_conf", "create_replica_methods", "create_replica_method", NULL },
		&names);
	omit(omitted, &names, "may lead to the original's archive");
	drop(postgresql, "postgresql.",
		(const char *[]){ "callbacks", "pre_promote", "before_stop", "bin_dir", NULL },
		&names);
	omit(omitted, &names, "programs of the original's machines");
}

static bool is_of_machine(const char *name, const json_t *value)
{
	return (json_is_string(value) && strchr(json_string_value(value), '/') != NULL &&
		       !str_ends(name, "timezone") && !str_eq(name, "TimeZone") &&
		       !str_ends(name, "_libraries")) ||
	       str_eq(name, "ssl") || str_ends(name, "_file") || str_eq(name, "port") ||
	       str_eq(name, "listen_addresses") || str_eq(name, "cluster_name");
}

/* Nodes that join get only the dynamic configuration, so the leader's file is moved there. */
static void take_file(json_t *postgresql, const json_t *saved, const json_t *own,
	bool with_parameters, json_t *omitted)
{
	AUTO(buf) names = BUF_INIT(NAMES_MAX);
	const char *key;
	json_t *value;
	size_t i;
	json_object_foreach(json_object_get(saved, "file"), key, value)
	{
		if (is_rule_list(key))
			json_object_set_new(postgresql, key, json_deep_copy(value));
	}
	json_object_foreach(json_path(saved, "file.parameters"), key, value)
	{
		if (params_get(json_path(own, "file.parameters"), key) == NULL &&
			(!with_parameters || is_of_machine(key, value) ||
				!params_set_new(json_map_at(postgresql, "parameters"), key,
					json_incref(value))))
			add_name(&names, "postgresql.parameters.", key);
	}
	json_array_foreach(json_object_get(saved, "other_keys"), i, value)
	{
		bool has = !json_is_string(value);
		const json_t *own_keys = json_object_get(own, "other_keys");
		for (size_t k = 0; k < json_array_size(own_keys); k++)
			has = has || json_equal(json_array_get(own_keys, k), value);
		if (!has)
			add_name(&names, "", json_string_value(value));
	}
	omit(omitted, &names, "set in the configuration file of the original's leader");
}

static json_t *rules_of_text(const char *text)
{
	AUTO(buf) rule = BUF_INIT(strlen(text) + 2);
	json_t *rules = json_array();
	for (const char *p = text; *(p += strspn(p, " \t\r\n")) != '\0'; p += strcspn(p, "\n")) {
		size_t len = strcspn(p, "\r\n");
		bool continued = p[len - 1] == '\\';
		buf_addf(&rule, "%.*s%s", (int)len - continued, p, continued ? " " : "");
		if (continued)
			continue;
		if (buf_str(&rule)[0] != '#')
			json_array_append_new(rules, json_string(buf_str(&rule)));
		buf_reset(&rule);
	}
	return rules;
}

/* Of a backup alone, only the file shows whether the leader's own rules took precedence. */
static void take_rule_file(json_t *postgresql, const json_t *saved, const char *key,
	const char *file, enum settings_choice choice)
{
	const char *text =
		json_string_value(json_object_get(json_object_get(saved, "files"), file));
	bool listed = json_array_size(json_object_get(postgresql, key)) > 0;
	if (text != NULL &&
		(listed ? json_object_get(saved, "file") == NULL : choice == SETTINGS_ORIGINAL))
		json_object_set_new(postgresql, key, rules_of_text(text));
}

static json_t *member_rules(const json_t *rules)
{
	json_t *found = json_array(), *rule;
	size_t i;
	json_array_foreach(rules, i, rule)
	{
		if (json_is_string(rule) && strstr(json_string_value(rule), MEMBER_RULE) != NULL)
			json_array_append(found, rule);
	}
	return found;
}

/* The members of the original logged in with passwords, which the new ones do not have. */
static void admit_members(json_t *postgresql, const json_t *own, json_t *omitted)
{
	const char *key, *superuser = json_path_str(own, "superuser");
	json_auto_t *first = member_rules(json_path(own, "dynamic.postgresql.pg_hba"));
	json_t *rules;
	if (json_array_size(first) == 0 || superuser == NULL)
		return;
	json_array_append_new(first, json_sprintf("local all %s peer", superuser));
	json_object_foreach(postgresql, key, rules)
	{
		const json_t *more = str_starts(key, "pg_hba")
					     ? first
					     : json_path(own, "dynamic.postgresql.pg_ident");
		for (size_t i = 0; is_rule_list(key) && i < json_array_size(more); i++)
			json_array_insert(rules, i, json_array_get(more, i));
	}
	json_array_append_new(omitted,
		json_sprintf(
			"logins of %s with a password over TLS or the Unix socket: rules for the new nodes come first in pg_hba",
			superuser));
}

/* Takes the reference of upper. */
static json_t *laid_over(json_t *upper, const json_t *lower)
{
	json_t *both = json_is_object(lower) ? json_deep_copy(lower) : json_object();
	json_object_update_recursive(both, upper);
	json_decref(upper);
	return both;
}

json_t *saved_settings_restore(
	const json_t *saved, const json_t *own, enum settings_choice choice, json_t *omitted)
{
	const json_t *initial = json_object_get(own, "dynamic");
	json_t *dynamic = laid_over(NULL, json_object_get(saved, "dynamic"));
	json_t *postgresql = json_map_at(dynamic, "postgresql");
	take_file(postgresql, saved, own, choice == SETTINGS_ORIGINAL, omitted);
	take_rule_file(postgresql, saved, "pg_hba", "pg_hba.conf", choice);
	take_rule_file(postgresql, saved, "pg_ident", "pg_ident.conf", choice);
	drop_foreign(dynamic, omitted);
	if (choice != SETTINGS_ORIGINAL) {
		json_auto_t *original = dynamic;
		json_array_extend(
			json_object_get(postgresql, "pg_hba"), json_object_get(own, "first_rules"));
		return laid_over(json_deep_copy(initial), original);
	}
	json_auto_t *known = member_rules(json_object_get(postgresql, "pg_hba"));
	if (json_array_size(known) > 0)
		return dynamic;
	admit_members(postgresql, own, omitted);
	return laid_over(dynamic, initial);
}
