/* The values in effect, for --explain-config. They come from the functions that the agent uses, so
 * the two cannot disagree on precedence. See explain_config.h. */
#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/config/load/setting.h"
#include "common/config/show.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/stores.h"
#include "worker/oneshot/explain_config.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/parameters.h"
#include "worker/postgres/config/validate.h"

#define KEY_MAX	     1024
#define NEWEST_MAJOR 19 /* is assumed when the version is unknown */

void effective_prepare(struct explanation *x)
{
	static const struct validate_options silent = { 0 };
	AUTO(buf) unused = BUF_INIT(1024);
	struct err err = ERR_INIT;
	x->timings_invalid = dynamic_settings(x->dynamic, x->local.tree, x->all_pgregent, false,
				     &x->settings, &err) != ERR_OK;
	json_auto_t *root =
		json_pack("{s:o}", "postgresql", dynamic_postgresql(x->dynamic, x->local.tree));
	validate_fit(root, &silent, &unused);
	x->postgresql = json_incref(json_object_get(root, "postgresql"));
}

/* Takes value. It is in effect above all offers of the key. */
static void impose(struct explanation *x, const char *key, json_t *value, const char *source)
{
	offers_add(x, key, value, source);
	json_object_set_new(x->effective, key, value);
}

/* ---- struct settings ---- */

/* local_fit() removes a value of the file that cannot be used. Tags explain one another instead. */
static bool was_removed(const struct explanation *x, const struct schema_row *row)
{
	const json_t *value = json_object_get(x->effective, row->path);
	return !setting_is_dynamic(row) && !str_starts(row->path, "tags.") &&
	       (value == NULL || json_is_null(value));
}

void effective_add_settings(struct explanation *x)
{
	const struct settings *s = &x->settings;
	for (unsigned i = 0; i < schema_row_count; i++) {
		const struct schema_row *row = &schema_rows[i];
		const char *key = setting_key(row);
		/* The agent suspends a deletion whose switch is invalid. The merged section shows
		 * that, and the field does not. */
		if (row->field.in != SCHEMA_IN_SETTINGS || row->deletes)
			continue;
		json_t *value = setting_show(row, s);
		if (value != NULL && was_removed(x, row))
			offers_reject(x, key, OFFERS_UNUSABLE);
		if (value != NULL)
			json_object_set_new(x->effective, key, value);
		else if (row->hooks.show != NULL)
			json_object_del(x->effective, key);
		if (row->read_first && x->timings_invalid)
			offers_reject(x, key,
				"one of ttl, loop_wait and retry_timeout is no number of seconds; a running agent keeps its previous values");
	}
	if (s->standby_cluster && s->sync_mode != SYNC_OFF)
		offers_reject(x, "synchronous_mode", "this is a standby cluster");
}

/* Of a tag such as nofailover and its priority, each follows from the other one. */
static void derive_tag(struct explanation *x, const char *key, const char *other)
{
	json_auto_t *source = json_sprintf("derived from %s", other);
	if (offers_winner(x, key) == NULL && offers_winner(x, other) != NULL)
		offers_add(x, key, json_object_get(x->effective, key), json_string_value(source));
}

static void derive_tags(struct explanation *x)
{
	static const char *const pairs[][2] = { { "tags.nofailover", "tags.failover_priority" },
		{ "tags.nosync", "tags.sync_priority" } };
	for (unsigned i = 0; i < ARRAY_LEN(pairs); i++) {
		derive_tag(x, pairs[i][0], pairs[i][1]);
		derive_tag(x, pairs[i][1], pairs[i][0]);
	}
}

/* ---- the role ---- */

/* Moves the offers of postgresql.NAME_ROLE above those of postgresql.NAME. */
static void move_role_offers(
	struct explanation *x, const char *key, const char *name, const char *role)
{
	char from[64], to[KEY_MAX];
	size_t i;
	json_t *offer;
	if (!str_format(from, sizeof(from), "postgresql.%s_%s", name, role) ||
		!str_starts(key, from))
		return;
	const char *rest = key + strlen(from);
	if ((*rest != '\0' && *rest != '.') ||
		!str_format(to, sizeof(to), "postgresql.%s%s", name, rest))
		return;
	json_object_del(x->effective, key);
	json_array_foreach(json_object_get(x->offers, key), i, offer)
	{
		if (!str_eq(role, x->role)) {
			offers_ignore(offer, "this member's role is %s", x->role);
			continue;
		}
		json_auto_t *source =
			json_sprintf("%s, in %s_%s", json_path_str(offer, "source"), name, role);
		json_t *moved = offers_add(
			x, to, json_object_get(offer, "value"), json_string_value(source));
		json_object_update_missing(moved, offer);
		if (*rest == '.' && params_ours_find(rest + 1) != NULL)
			offers_ignore(moved, "it is the same for all roles");
	}
	if (str_eq(role, x->role))
		json_object_del(x->offers, key);
}

static void apply_role(struct explanation *x)
{
	static const char *const names[] = { "pg_hba", "pg_ident", "parameters" };
	static const char *const roles[] = { "primary", "replica", "standby_leader" };
	json_auto_t *before = json_copy(x->offers);
	const char *key;
	json_t *list;
	json_object_foreach(before, key, list)
	{
		for (unsigned i = 0; i < ARRAY_LEN(names) * ARRAY_LEN(roles); i++)
			move_role_offers(
				x, key, names[i / ARRAY_LEN(roles)], roles[i % ARRAY_LEN(roles)]);
	}
	json_auto_t *files =
		json_pack("{s:O*,s:O*}", "pg_hba", conf_role_list(x->postgresql, "pg_hba", x->role),
			"pg_ident", conf_role_list(x->postgresql, "pg_ident", x->role));
	offers_flatten("postgresql.", files, x->effective);
}

/* ---- PostgreSQL's parameters ---- */

static int32_t major_of(const struct explanation *x)
{
	return x->major != 0 ? x->major : NEWEST_MAJOR;
}

/* The parameters as the agent writes them, with those of recovery. New reference. */
static json_t *compute_parameters(struct explanation *x)
{
	AUTO(buf) unused = BUF_INIT(1024);
	struct err err = ERR_INIT;
	char overlay[40];
	json_t *merged = NULL, *params = NULL;
	json_auto_t *section = json_copy(x->postgresql), *recovery = NULL;
	const char *scope = json_path_str(x->local.tree, "scope");
	const char *dir = json_path_text(section, "config_dir"),
		   *data = json_path_text(section, "data_dir");
	struct params_env env = { .major = major_of(x),
		.scope = scope != NULL ? scope : "",
		.listen = json_path_str(section, "listen"),
		.config_dir = dir != NULL    ? dir
			      : data != NULL ? data
					     : ".",
		.overlay = str_format(overlay, sizeof(overlay), "parameters_%s", x->role) ? overlay
											  : NULL,
		.citus = x->settings.citus,
		.slot_wal_budget_mb = x->settings.slot_wal_budget_bytes / (1024 * 1024) };
	if (params_merge(json_path(x->dynamic, "postgresql.parameters"),
		    json_path(x->local.tree, "postgresql.parameters"), &merged, &unused,
		    &err) != ERR_OK)
		return json_object();
	json_object_set_new(section, "parameters", merged);
	json_object_del(section, "recovery_conf"); /* it has keys of its own */
	if (params_compute(section, &env, &params, &recovery, &unused, &err) != ERR_OK)
		return json_incref(
			merged); /* postgresql.listen is invalid, which the caller reports */
	json_object_update(params, recovery);
	return params;
}

/* The agent omits what PostgreSQL rejects, and moves a number to the nearest limit. */
static void check_parameter(struct explanation *x, const char *key, const json_t *refused)
{
	AUTO(buf) text = BUF_INIT(65536);
	AUTO(buf) note = BUF_INIT(65536);
	const char *name = key + strlen(OFFERS_PARAMETERS);
	const json_t *value = json_object_get(x->effective, key);
	bool recovery = params_is_recovery(name);
	enum param_verdict verdict =
		params_check(name, value, major_of(x) * 10000 + 99, recovery, &text, &note);
	const char *why = json_path_str(params_get(refused, name), "note");
	if (why == NULL && verdict == PARAM_DROP && note.len > 0 && (refused == NULL || recovery))
		why = buf_str(&note);
	if (why != NULL || !conf_name_ok(name)) {
		offers_reject(x, key, why != NULL ? params_reason(why) : "invalid name");
		json_auto_t *preset = json_object();
		json_object_del(x->effective, key);
		if (params_preset(preset, name))
			offers_flatten(OFFERS_PARAMETERS, preset, x->effective);
	} else if (verdict == PARAM_KEEP && note.len > 0) {
		json_object_set_new(x->effective, key, json_string(buf_str(&text)));
	}
}

/* The setting from which the agent derives a parameter; NULL: none. */
static const char *derived_from(const struct explanation *x, const char *name)
{
	if (str_eq(name, "listen_addresses") || str_eq(name, "port"))
		return "derived from postgresql.listen";
	if (str_eq(name, "cluster_name"))
		return "derived from scope";
	if (str_eq(name, "wal_keep_size") &&
		offers_winner(x, OFFERS_PARAMETERS "wal_keep_size") == NULL &&
		offers_winner(x, OFFERS_PARAMETERS "wal_keep_segments") != NULL)
		return "derived from wal_keep_segments";
	const char *key = OFFERS_PARAMETERS "max_slot_wal_keep_size";
	if (str_eq(name, "max_slot_wal_keep_size") && x->settings.slot_wal_budget_bytes != 0 &&
		!json_equal(json_object_get(offers_winner(x, key), "value"),
			json_object_get(x->effective, key)))
		return "derived from slot_wal_budget";
	return NULL;
}

static void add_parameters(struct explanation *x)
{
	json_auto_t *params = compute_parameters(x), *values = json_object();
	json_auto_t *asked = json_object(), *refused = json_object();
	const char *key;
	json_t *value;
	json_object_foreach(params, key, value)
	{
		if (!params_is_recovery(key) && conf_name_ok(key))
			json_object_set(asked, key, value);
	}
	bool answered = pg_validate_ask(x->local.tree, asked, major_of(x) * 10000 + 99, refused);
	offers_flatten(OFFERS_PARAMETERS, params, values);
	json_object_update(x->effective, values);
	json_object_foreach(values, key, value)
	{
		const char *source = derived_from(x, key + strlen(OFFERS_PARAMETERS));
		if (source != NULL)
			offers_add(x, key, value, source);
		else
			check_parameter(x, key, answered ? refused : NULL);
	}
}

/* The setting that makes the agent choose the value of a parameter at run time; NULL: none. */
static const char *managed_by(const struct explanation *x, const char *name)
{
	if (str_eq_nocase(name, "synchronous_standby_names") &&
		settings_sync_mode(&x->settings) != SYNC_OFF)
		return "synchronous_mode";
	if (str_eq_nocase(name, "synchronized_standby_slots") &&
		settings_manage_standby_slots(&x->settings, major_of(x)))
		return "manage_synchronized_standby_slots";
	return NULL;
}

static void add_managed(struct explanation *x, const char *key)
{
	const char *setting = managed_by(x, key + strlen(OFFERS_PARAMETERS));
	if (setting != NULL)
		impose(x, key, json_string("(set by the agent)"), setting);
}

static void add_altered(struct explanation *x, const json_t *entry)
{
	const char *name = json_path_str(entry, "name");
	const struct param_ours *ours = params_ours_find(name);
	json_t *value = json_object_get(entry, "value");
	json_auto_t *one = json_pack("{s:O}", name, value), *flat = json_object();
	json_auto_t *source = json_sprintf(
		"ALTER SYSTEM, postgresql.auto.conf:%lld", (long long)json_path_int(entry, "line"));
	offers_flatten(OFFERS_PARAMETERS, one, flat);
	const char *key = json_object_iter_key(json_object_iter(flat));
	json_t *offer = offers_add(x, key, value, json_string_value(source));
	if (ours != NULL && ours->cmdline)
		offers_ignore(offer, "the agent sets it on PostgreSQL's command line");
	else if (managed_by(x, name) != NULL || (params_is_recovery(name) && major_of(x) >= 12))
		offers_ignore(offer, "the agent removes it from that file");
	else
		json_object_set(x->effective, key, value);
}

/* ---- defaults ---- */

/* The defaults of a DCS that is not used, for example, would only be in the way. */
static bool default_matters(const struct explanation *x, const char *key)
{
	if (show_is_secret(schema_last_key(key)))
		return false; /* it would be masked, and look like a value */
	if (strchr(key, '*') != NULL || str_starts(key, "bootstrap.") ||
		str_starts(key, OFFERS_PARAMETERS))
		return false;
	if (str_starts(key, "standby_cluster."))
		return x->settings.standby_cluster;
	const char *used = NULL;
	for (unsigned i = 0; i < store_name_count; i++) {
		const char *store = store_names[i].name;
		if (used == NULL && json_object_get(x->local.tree, store) != NULL)
			used = store;
		if (str_starts(key, store) && key[strlen(store)] == '.')
			return used == store;
	}
	return true;
}

/* The table describes some defaults in words. Those are put in parentheses. */
static json_t *default_value(const char *text)
{
	AUTO(buf) out = BUF_INIT(1024);
	bool words = (strchr(text, ' ') != NULL && text[0] != '%') ||
		     (text[0] == '`' && strpbrk(text, "[~") == NULL);
	buf_adds(&out, words ? "(" : "");
	for (const char *p = text; *p != '\0'; p++)
		buf_add(&out, p, *p != '`');
	buf_adds(&out, words ? ")" : "");
	return json_string(buf_str(&out));
}

static void add_defaults(struct explanation *x)
{
	for (unsigned i = 0; i < schema_row_count; i++) {
		const struct schema_row *row = &schema_rows[i];
		const struct about *about = schema_about(row->path);
		const char *key = setting_key(row), *by_default = schema_default_text(row);
		const json_t *value = json_object_get(x->effective, key);
		if (about == NULL || about->when == ABOUT_NEVER || row->old ||
			!default_matters(x, key) || (value != NULL && !json_is_null(value)) ||
			(by_default == NULL && row->type != SCHEMA_BOOL))
			continue;
		offers_reject(x, key, OFFERS_UNUSABLE);
		json_object_set_new(x->effective, key,
			by_default != NULL ? default_value(by_default) : json_false());
	}
}

/* Only what some offer accounts for is in effect: the trees also have keys that nothing reads. */
static void add_tree(struct explanation *x, const char *prefix, const json_t *tree)
{
	json_auto_t *values = json_object();
	const char *key;
	json_t *value;
	offers_flatten(prefix, tree, values);
	json_object_foreach(values, key, value)
	{
		bool offered = json_object_get(x->offers, key) != NULL;
		if (str_starts(key, OFFERS_PARAMETERS) || str_starts(key, VALIDATE_DYNAMIC "."))
			continue;
		if (!offered && tree == x->local.tree && schema_find(key) != NULL)
			offers_add(x, key, value, "derived from other keys");
		if (offers_winner(x, key) != NULL)
			json_object_set(x->effective, key, value);
	}
}

void effective_compute(struct explanation *x)
{
	size_t i;
	json_t *entry;
	json_auto_t *shared = json_copy(x->dynamic), *values = json_object();
	const char *key;
	json_object_del(shared, "postgresql");
	offers_flatten("", shared, values);
	add_tree(x, "", x->local.tree);
	json_object_foreach(values, key, entry)
	{
		/* A key of the same name in the member's file is not read, and the other way round.
		 */
		if (json_equal(json_object_get(offers_winner(x, key), "value"), entry))
			json_object_set(x->effective, key, entry);
	}
	add_tree(x, "postgresql.", x->postgresql);
	effective_add_settings(x);
	derive_tags(x);
	apply_role(x);
	add_parameters(x);
	add_managed(x, OFFERS_PARAMETERS "synchronous_standby_names");
	add_managed(x, OFFERS_PARAMETERS "synchronized_standby_slots");
	json_array_foreach(x->altered, i, entry) add_altered(x, entry);
	add_defaults(x);
}
