/* See overrides.h. */
#include "ctl/commands/edit_config/overrides.h"

#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/gather.h"

/* The keys below postgresql that a member can override, with each parameter as one key. */
static json_t *changed_keys(const json_t *patch)
{
	json_t *keys = json_array(), *value, *unused;
	const char *key, *name;
	json_object_foreach(json_object_get(patch, "postgresql"), key, value)
	{
		if (!str_starts(key, "parameters")) {
			if (!str_eq(key, "use_slots") && !dynamic_is_local_only(key))
				json_array_append_new(keys, json_string(key));
			continue;
		}
		json_object_foreach(value, name, unused)
		{
			if (!dynamic_is_shared(name))
				json_array_append_new(keys, json_sprintf("%s.%s", key, name));
		}
	}
	return keys;
}

/* A member's key for one role, such as pg_hba_primary, also overrides the key for all roles. */
static bool covers(const char *own, const char *changed)
{
	static const char *const roles[] = { "", "_primary", "_replica", "_standby_leader" };
	size_t len = strcspn(changed, ".");
	if (own == NULL || strncmp(own, changed, len) != 0)
		return false;
	for (unsigned i = 0; i < ARRAY_LEN(roles); i++) {
		if (str_starts(own + len, roles[i]) &&
			str_eq_nocase(own + len + strlen(roles[i]), changed + len))
			return true;
	}
	return false;
}

/* Members with the same source share a line. */
static void add_sources(const json_t *member, const char *key, json_t *names_by_source)
{
	const char *source;
	json_t *own;
	json_object_foreach(json_object_get(member, "overrides"), source, own)
	{
		size_t i = 0;
		while (i < json_array_size(own) &&
			!covers(json_string_value(json_array_get(own, i)), key))
			i++;
		if (i == json_array_size(own))
			continue;
		const char *others = json_string_value(json_object_get(names_by_source, source));
		json_object_set_new(names_by_source, source,
			json_sprintf("%s%s%s", others != NULL ? others : "",
				others != NULL ? ", " : "", json_path_or_empty(member, "name")));
	}
}

static void warn_of_key(const json_t *members, const char *key, struct buf *out)
{
	json_auto_t *names_by_source = json_object();
	const char *source;
	json_t *names;
	for (size_t i = 0; i < json_array_size(members); i++)
		add_sources(json_array_get(members, i), key, names_by_source);
	json_object_foreach(names_by_source, source, names)
	{
		buf_addf(out, "this change of postgresql.%s has no effect on ", key);
		buf_add_shown(out, json_string_value(names));
		buf_adds(out, ": it is overridden by ");
		buf_add_shown(out, source);
		buf_adds(out, ". Change or remove it there\n");
	}
}

void overrides_warn(struct ctl *c, const char *scope, const json_t *patch, struct buf *out)
{
	AUTO(buf) unknown = BUF_INIT(LIMIT_CONFIG_FILE);
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	json_auto_t *keys = changed_keys(patch);
	if (json_array_size(keys) == 0)
		return;
	json_auto_t *status = gather_try_status(c, scope, &error);
	const json_t *members = json_object_get(status, "members");
	for (size_t i = 0; i < json_array_size(keys); i++)
		warn_of_key(members, json_string_value(json_array_get(keys, i)), out);
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *member = json_array_get(members, i);
		if (json_object_get(member, "overrides") != NULL)
			continue;
		buf_adds(&unknown, unknown.len > 0 ? ", " : "");
		buf_add_shown(&unknown, json_path_or_empty(member, "name"));
	}
	if (status == NULL || unknown.len > 0)
		buf_addf(out,
			"could not check whether the own configuration of %s overrides this change\n",
			status == NULL ? "a member" : buf_str(&unknown));
}
