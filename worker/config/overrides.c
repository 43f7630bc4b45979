/* Which keys of the dynamic configuration this member's own configuration overrides, and where that
 * is written. Worker process. The result is public, so it has no values. */
#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/config/params.h"
#include "common/config/sections/chart.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/config/config.h"

static const json_t *value_in(const json_t *tree, const char *key, const char *parameter)
{
	const json_t *value = json_object_get(json_object_get(tree, "postgresql"), key);
	return parameter != NULL ? params_get(value, parameter) : value;
}

/* The layers are those of common/config/load/local.c, from the top. */
static json_t *source_of(const struct local_config *c, const char *key, const char *parameter)
{
	if (chart_is_used(c->tree)) {
		const char *value = chart_value_of(key, parameter);
		bool of_env = value_in(c->over, key, parameter) != NULL ||
			      value_in(c->env, key, parameter) != NULL;
		if (of_env || value != NULL)
			return json_string(of_env ? "the chart's value env" : value);
	}
	if (value_in(c->over, key, parameter) != NULL)
		return json_string("the variable SPILO_CONFIGURATION or PATRONI_CONFIGURATION");
	if (value_in(c->env, key, parameter) != NULL)
		return json_string("a variable PATRONI_POSTGRESQL_* of its environment");
	json_auto_t *path = json_sprintf("postgresql.%s%s%s", key, parameter != NULL ? "." : "",
		parameter != NULL ? parameter : "");
	bool in_file = path != NULL && json_object_get(c->lines, json_string_value(path)) != NULL;
	if (!in_file && value_in(c->base, key, parameter) != NULL)
		return json_string("the container's settings, from its variables and limits");
	return c->path[0] != '\0' ? json_sprintf("its configuration %s", c->path)
				  : json_string("the variable PATRONI_CONFIGURATION");
}

static void add(json_t *out, const struct local_config *c, const char *key, const char *parameter)
{
	json_auto_t *source = source_of(c, key, parameter);
	if (source == NULL)
		return;
	if (json_object_get(out, json_string_value(source)) == NULL)
		json_object_set_new(out, json_string_value(source), json_array());
	json_array_append_new(json_object_get(out, json_string_value(source)),
		json_sprintf("%s%s%s", key, parameter != NULL ? "." : "",
			parameter != NULL ? parameter : ""));
}

json_t *config_overrides(const struct local_config *c)
{
	json_t *out = json_object(), *value, *unused;
	const char *key, *name;
	json_object_foreach(json_object_get(c->tree, "postgresql"), key, value)
	{
		if (!str_starts(key, "parameters")) {
			if (!str_eq(key, "use_slots") && !dynamic_is_local_only(key))
				add(out, c, key, NULL);
			continue;
		}
		json_object_foreach(value, name, unused)
		{
			if (!dynamic_is_shared(name))
				add(out, c, key, name);
		}
	}
	return out;
}
