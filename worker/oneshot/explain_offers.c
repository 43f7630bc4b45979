/* The values that each source gives to each key, for --explain-config. See explain_config.h. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/load/dynamic.h"
#include "common/config/load/env.h"
#include "common/config/load/shared.h"
#include "common/config/show.h"
#include "common/core/str.h"
#include "common/dcs/dcs.h"
#include "common/ext/json.h"
#include "common/model/stores.h"
#include "worker/oneshot/explain_config.h"
#include "worker/postgres/config/parameters.h"

#define KEY_MAX 1024
#define DYNAMIC VALIDATE_DYNAMIC "."

/* ---- the table ---- */

/* PostgreSQL does not distinguish case in the names of parameters. */
static void fold_parameter(char *key)
{
	char *section = strstr(key, "postgresql.parameters");
	char *name = section != NULL ? strchr(section + strlen("postgresql."), '.') : NULL;
	for (; name != NULL && *name != '\0'; name++)
		*name = (char)tolower((unsigned char)*name);
}

/* The readers of YAML and JSON bound the depth. A secret map stays whole, so it is masked whole. */
void offers_flatten(const char *prefix, const json_t *tree, json_t *out)
{
	const char *name;
	json_t *value;
	json_object_foreach((json_t *)tree, name, value)
	{
		AUTO_FREE char *key = NULL;
		if (asprintf(&key, "%s%s.", prefix, name) < 0) {
			key = NULL;
		} else if (json_object_size(value) > 0 && !show_is_secret(name)) {
			offers_flatten(key, value, out);
		} else if (!json_is_object(value) || show_is_secret(name) ||
			   str_ends(prefix, "slots.")) {
			key[strlen(key) - 1] = '\0';
			fold_parameter(key);
			json_object_set(out, key, value);
		}
	}
}

json_t *offers_add(struct explanation *x, const char *key, const json_t *value, const char *source)
{
	if (json_object_get(x->offers, key) == NULL)
		json_object_set_new(x->offers, key, json_array());
	json_t *list = json_object_get(x->offers, key);
	json_t *offer = json_pack("{s:O,s:s}", "value", value, "source", source);
	return json_array_append_new(list, offer) == 0 ? offer : NULL;
}

void offers_ignore(json_t *offer, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	if (json_object_get(offer, "ignored") == NULL)
		json_object_set_new(offer, "ignored", json_vsprintf(fmt, ap));
	va_end(ap);
}

json_t *offers_winner(const struct explanation *x, const char *key)
{
	const json_t *list = json_object_get(x->offers, key);
	for (size_t i = json_array_size(list); i-- > 0;) {
		json_t *offer = json_array_get(list, i);
		if (json_object_get(offer, "rejected") != NULL)
			break;
		if (json_object_get(offer, "ignored") == NULL)
			return offer;
	}
	return NULL;
}

void offers_reject(const struct explanation *x, const char *key, const char *reason)
{
	json_t *offer = offers_winner(x, key);
	if (json_is_null(json_object_get(offer, "value")))
		return;
	offers_ignore(offer, "%s", reason);
	json_object_set_new(offer, "rejected", json_true());
}

/* ---- which offers count ---- */

/* A section such as postgresql.pgbackrest has no row in the table of settings. */
static bool is_method(const struct explanation *x, const char *path)
{
	const char *name = schema_last_key(path);
	if (str_starts(path, "bootstrap.") && !str_starts(path, DYNAMIC))
		return json_names(json_path(x->local.tree, "bootstrap.method"), name);
	return strstr(path, "postgresql.") != NULL &&
	       (json_names(json_object_get(x->postgresql, "create_replica_methods"), name) ||
		       json_names(json_object_get(x->postgresql, "create_replica_method"), name) ||
		       json_names(json_path(x->dynamic, "standby_cluster.create_replica_methods"),
			       name));
}

/* Does the agent read this key? base: "" or DYNAMIC. */
static bool is_setting(const struct explanation *x, const char *base, const char *key)
{
	char path[KEY_MAX];
	for (size_t n = strcspn(key, ".");; n += 1 + strcspn(key + n + 1, ".")) {
		if (!str_format(path, sizeof(path), "%s%.*s", base, (int)n, key))
			return false;
		const struct schema_row *row = schema_find(path);
		if (row == NULL)
			return is_method(x, path);
		if (key[n] == '\0' || row->type != SCHEMA_SECTION || row->open)
			return true;
	}
}

static void judge_dynamic(struct explanation *x, const char *key, json_t *offer)
{
	AUTO(buf) allowed = BUF_INIT(512);
	char section[KEY_MAX] = "";
	if (!is_setting(x, DYNAMIC, key)) {
		offers_ignore(offer, is_setting(x, "", key)
					     ? "only a member's own configuration may set it"
					     : "no such setting");
	} else if (str_starts(key, OFFERS_PARAMETERS)) {
		const char *name = key + strlen(OFFERS_PARAMETERS);
		params_ours_allowed(name, &allowed);
		if (params_ours_find(name) != NULL &&
			!params_ours_accepts(name, json_object_get(offer, "value")))
			offers_ignore(offer, "allowed: %s", buf_str(&allowed));
	} else if (str_starts(key, "postgresql.")) {
		/* Only parameters are merged by name. */
		size_t n = strlen("postgresql.") + strcspn(key + strlen("postgresql."), ".");
		if (key[n] == '.' && str_copy_n(section, sizeof(section), key, n) &&
			json_path(x->local.tree, section) != NULL)
			offers_ignore(
				offer, "the member's own %s replaces the whole section", section);
	}
}

static void judge_local(struct explanation *x, const char *key, json_t *offer)
{
	struct err err = ERR_INIT;
	char backend[16], others[200];
	const char *name =
		str_starts(key, OFFERS_PARAMETERS) ? key + strlen(OFFERS_PARAMETERS) : "";
	if (str_eq(name, "port") || str_eq(name, "listen_addresses"))
		offers_ignore(offer, "postgresql.listen sets it");
	else if (str_eq(name, "cluster_name"))
		offers_ignore(offer, "scope sets it");
	else if (dynamic_is_shared(name) ||
		 (!is_setting(x, "", key) && is_setting(x, DYNAMIC, key)))
		offers_ignore(offer, "only the dynamic configuration may set it");
	else if (!is_setting(x, "", key))
		offers_ignore(offer, "no such setting");
	if (dcs_choose(x->local.tree, backend, others, sizeof(others), &err) != ERR_OK)
		return;
	for (unsigned i = 0; i < store_name_count; i++) {
		const char *store = store_names[i].name;
		if (!str_eq(store, backend) && str_starts(key, store) &&
			key[strlen(store)] == '.' && !str_starts(key, "zookeeper.exhibitor."))
			offers_ignore(offer, "the DCS is %s", backend);
	}
}

/* ---- sources ---- */

static void add_dynamic(
	struct explanation *x, const char *key, const json_t *value, const char *source)
{
	char renamed[KEY_MAX];
	bool old = (str_eq(key, "master_start_timeout") || str_eq(key, "master_stop_timeout")) &&
		   str_format(renamed, sizeof(renamed), "primary%s", key + strlen("master"));
	json_auto_t *text = json_sprintf("%s%s%s", source, old ? ", as " : "", old ? key : "");
	json_t *offer = offers_add(x, old ? renamed : key, value, json_string_value(text));
	if (old && json_object_get(x->dynamic, renamed) != NULL)
		offers_ignore(offer, "%s is set, too", renamed);
	judge_dynamic(x, key, offer);
}

/* The line of a key, or of the nearest section that has one: a key may come from an alias. */
static long long line_of(const json_t *lines, const char *key)
{
	char path[KEY_MAX];
	if (!str_copy(path, sizeof(path), key))
		return 0;
	char *dot;
	while (json_object_get(lines, path) == NULL && (dot = strrchr(path, '.')) != NULL)
		*dot = '\0';
	return llabs(json_integer_value(json_object_get(lines, path)));
}

/* layer: {"name", "tree", "lines"?, "ignored"?}. first_dynamic: only the keys below bootstrap.dcs;
 * otherwise all others. */
static void add_layer(struct explanation *x, const json_t *layer, bool first_dynamic)
{
	json_auto_t *values = json_object(), *lines = json_object();
	const char *key, *name = json_path_str(layer, "name"),
			 *ignored = json_path_str(layer, "ignored");
	json_t *value;
	offers_flatten("", json_object_get(layer, "tree"), values);
	offers_flatten("", json_object_get(layer, "lines"), lines);
	json_object_foreach(values, key, value)
	{
		/* Such top-level keys hold anchors, or data of other programs. */
		if (str_starts(key, DYNAMIC) != first_dynamic || str_starts(key, "x-") ||
			key[0] == '.' || key[0] == '_')
			continue;
		long long line = line_of(lines, key);
		json_auto_t *source =
			line != 0 ? json_sprintf("%s:%lld", name, line) : json_string(name);
		if (first_dynamic) {
			add_dynamic(x, key + strlen(DYNAMIC), value, json_string_value(source));
			continue;
		}
		json_t *offer = offers_add(x, key, value, json_string_value(source));
		if (ignored != NULL)
			offers_ignore(offer, "%s", ignored);
		judge_local(x, key, offer);
	}
}

/* A variable is read on its own to find its key. If the whole environment gives that key another
 * value, the variable has lost to another spelling. */
static void add_variable(const struct explanation *x, char *entry, json_t *layers)
{
	char *alone[] = { entry, NULL }, name[LIMIT_NAME];
	size_t n = strcspn(entry, "=");
	if (!env_is_setting(entry) || !str_copy_n(name, sizeof(name), entry, n))
		return;
	json_auto_t *tree = env_tree(alone), *values = json_object(), *all = json_object();
	json_auto_t *logins = json_pack("{s:{},s:{}}", "etcd", "etcd3");
	env_set_store(logins, name + strlen("PATRONI_"), entry + n + 1, true);
	json_object_update_missing(tree, logins);
	offers_flatten("", tree, values);
	offers_flatten("", x->local.env, all);
	json_t *layer =
		json_pack("{s:o,s:O}", "name", json_sprintf("variable %s", name), "tree", tree);
	const char *key;
	json_t *value;
	json_object_foreach(values, key, value)
	{
		if (json_object_get(all, key) == NULL)
			offers_ignore(layer, "no other variable of its section is set");
		else if (!json_equal(json_object_get(all, key), value))
			offers_ignore(layer, "another variable sets it");
	}
	json_array_append_new(layers, layer);
}

/* In the order of common/config/load/local.c. */
static json_t *read_layers(const struct explanation *x, struct err *err)
{
	json_t *layers = json_copy(x->files);
	if (layers == NULL) {
		err_set(err, ERR_NOMEM, 0, "out of memory");
		return NULL;
	}
	bool one_variable = x->local.path[0] == '\0' && json_array_size(layers) > 0;
	if (x->local.base != NULL)
		json_array_insert_new(layers, 0,
			json_pack("{s:s,s:O}", "name", "container defaults and variables", "tree",
				x->local.base));
	for (char **e = environ; !one_variable && *e != NULL; e++)
		add_variable(x, *e, layers);
	const char *spilo = getenv("SPILO_CONFIGURATION");
	if (x->local.over != NULL)
		json_array_append_new(layers, json_pack("{s:s,s:O}", "name",
						      spilo != NULL && spilo[0] != '\0'
							      ? "variable SPILO_CONFIGURATION"
							      : "variable PATRONI_CONFIGURATION",
						      "tree", x->local.over));
	return layers;
}

static void add_shared(struct explanation *x, const json_t *shared)
{
	json_auto_t *layer = json_pack("{s:s,s:{s:O*,s:O*,s:O*}}", "name", "pgregent set", "tree",
		"backup", json_object_get(shared, "backup"), "pooler",
		json_object_get(shared, "pooler"), "vip", json_object_get(shared, "vip"));
	json_object_set(
		json_object_get(layer, "tree"), "notify", json_object_get(shared, "notify"));
	add_layer(x, layer, false);
}

static void ignore_replaced(struct explanation *x, const json_t *shared)
{
	json_auto_t *values = json_object();
	const char *key;
	json_t *value;
	offers_flatten("", json_object_get(shared, "replaced"), values);
	json_object_foreach(values, key, value)
	{
		json_t *offer = offers_winner(x, key);
		if (json_same(json_object_get(offer, "value"), value) &&
			!str_eq(json_path_str(offer, "source"), "pgregent set"))
			offers_ignore(offer, "pgregent set has replaced the file's section");
	}
}

enum err_code offers_collect(struct explanation *x, struct err *err)
{
	json_auto_t *layers = read_layers(x, err), *values = json_object(), *shared = NULL;
	const char *key;
	json_t *item;
	size_t i;
	if (layers == NULL || shared_read(x->local.tree, &shared, err) != ERR_OK)
		return err->code;
	if (x->dynamic_source != NULL) {
		offers_flatten("", x->dynamic, values);
		json_object_foreach(values, key, item) add_dynamic(x, key, item, x->dynamic_source);
	} else {
		json_array_foreach(layers, i, item) add_layer(x, item, true);
	}
	add_shared(x, shared);
	json_array_foreach(layers, i, item) add_layer(x, item, false);
	ignore_replaced(x, shared);
	return ERR_OK;
}
