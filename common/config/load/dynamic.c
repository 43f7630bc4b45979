/* Makes struct settings from the dynamic configuration and the member's own. The table of settings
 * reads the single values (setting.h); this file has what depends on several, and the lists. */
#include "common/config/load/dynamic.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/config/load/setting.h"
#include "common/config/sections/chart.h"
#include "common/config/sections/citus.h"
#include "common/config/sections/rebuild.h"
#include "common/config/validate/validate.h"
#include "common/config/value.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/stop_keys.h"
#include "common/model/defaults.h"
#include "common/model/site.h"

#define TTL	      VALIDATE_DYNAMIC ".ttl"
#define LOOP_WAIT     VALIDATE_DYNAMIC ".loop_wait"
#define RETRY_TIMEOUT VALIDATE_DYNAMIC ".retry_timeout"

bool dynamic_bool(const json_t *map, const char *key, bool def)
{
	return setting_bool(json_object_get(map, key), def);
}

/* ---- ttl, loop_wait and retry_timeout ---- */

static int64_t whole_seconds(double s)
{
	const double most = SETTING_SECONDS_MAX;
	return (int64_t)(s > most ? most : s > -most ? s : -most); /* not-a-number too */
}

/* Patroni converts these three with Python's int(), and refuses the document if that fails. */
static enum err_code read_timing(const json_t *doc, const char *path, int64_t *out, struct err *err)
{
	const char *key = schema_last_key(path);
	const json_t *v = json_object_get(doc, key);
	int64_t n;
	if (v == NULL)
		*out = setting_default(path);
	else if (json_is_number(v))
		*out = whole_seconds(json_number_value(v));
	else if (json_is_boolean(v))
		*out = json_is_true(v);
	else if (json_is_string(v) && str_to_i64(json_string_value(v), &n))
		*out = whole_seconds((double)n);
	else
		return err_set(err, ERR_INVAL, 0,
			"dynamic configuration: %s: %s is not a number of seconds", key,
			json_is_string(v) ? json_string_value(v) : "value");
	return ERR_OK;
}

static int64_t least_timing(const char *path, bool low_limits)
{
	const struct schema_row *row = setting_row(path);
	return !low_limits && row->patroni_min != 0 ? row->patroni_min : row->min;
}

static enum err_code read_timings(
	const json_t *doc, bool low_limits, bool loud, struct settings *s, struct err *err)
{
	int64_t ttl = 0, loop_wait = 0, retry = 0;
	if (read_timing(doc, TTL, &ttl, err) != ERR_OK ||
		read_timing(doc, LOOP_WAIT, &loop_wait, err) != ERR_OK ||
		read_timing(doc, RETRY_TIMEOUT, &retry, err) != ERR_OK)
		return err->code;
	int64_t min_ttl = least_timing(TTL, low_limits), max_ttl = setting_row(TTL)->cap;
	int64_t min_wait = least_timing(LOOP_WAIT, low_limits);
	int64_t min_retry = least_timing(RETRY_TIMEOUT, low_limits);
	int64_t was[3] = { ttl, loop_wait, retry };
	ttl = ttl < min_ttl ? min_ttl : ttl > max_ttl ? max_ttl : ttl;
	loop_wait = loop_wait < min_wait ? min_wait : loop_wait;
	retry = retry < min_retry ? min_retry : retry;
	if (min_wait + 2 * retry > ttl) {
		loop_wait = min_wait;
		retry = (ttl - min_wait) / 2;
	} else if (loop_wait + 2 * retry > ttl) {
		loop_wait = ttl - 2 * retry;
	}
	if (loud && (ttl != was[0] || loop_wait != was[1] || retry != was[2]))
		log_warning("ttl=%lld loop_wait=%lld retry_timeout=%lld are adjusted to %lld, "
			    "%lld, %lld (minimums %lld, %lld, "
			    "%lld; loop_wait + 2 * retry_timeout <= ttl <= %lld)",
			(long long)was[0], (long long)was[1], (long long)was[2], (long long)ttl,
			(long long)loop_wait, (long long)retry, (long long)min_ttl,
			(long long)min_wait, (long long)min_retry, (long long)max_ttl);
	s->ttl_ms = ttl * 1000;
	s->loop_wait_ms = loop_wait * 1000;
	s->retry_timeout_ms = retry * 1000;
	return ERR_OK;
}

static int64_t previous_timing_ms(int64_t previous_ms, const char *path)
{
	return previous_ms != 0 ? previous_ms : setting_default(path) * 1000;
}

/* ---- lists and sections ---- */

static void copy_text(char *dst, size_t len, const json_t *v)
{
	if (v == NULL || !json_text(v, dst, len) || json_is_null(v))
		dst[0] = '\0';
}

bool dynamic_slot_names_fit(const json_t *entry)
{
	static const char *const keys[] = { "name", "database", "plugin" };
	char text[LIMIT_SLOT_NAME];
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		const json_t *v = json_object_get(entry, keys[i]);
		if (json_truthy(v) && !json_text(v, text, sizeof(text)))
			return false;
	}
	return true;
}

static void permanent_slots(const json_t *doc, bool loud, struct settings *s)
{
	static const char *const keys[] = { "permanent_replication_slots", "permanent_slots",
		"slots" };
	const json_t *map = NULL;
	for (unsigned i = 0; i < ARRAY_LEN(keys) && !json_truthy(map); i++)
		map = json_object_get(doc, keys[i]);
	s->permanent = NULL;
	s->permanent_count = 0;
	if (!json_is_object(map))
		return;
	size_t n = json_object_size(map);
	s->permanent = calloc(
		n < LIMIT_PERMANENT_SLOTS ? n + 1 : LIMIT_PERMANENT_SLOTS, sizeof(*s->permanent));
	const char *name;
	json_t *v;
	json_object_foreach((json_t *)map, name, v)
	{
		struct permanent_slot p = { 0 };
		if (s->permanent == NULL || s->permanent_count == LIMIT_PERMANENT_SLOTS) {
			s->permanent_omitted++;
			continue;
		}
		bool ok = str_is_slot_name(name) && str_copy(p.name, sizeof(p.name), name) &&
			  dynamic_slot_names_fit(v);
		copy_text(p.database, sizeof(p.database), json_object_get(v, "database"));
		copy_text(p.plugin, sizeof(p.plugin), json_object_get(v, "plugin"));
		copy_text(
			p.cluster_type, sizeof(p.cluster_type), json_object_get(v, "cluster_type"));
		const char *type = json_path_str(v, "type");
		p.logical = type != NULL ? strcasecmp(type, "logical") == 0
					 : p.database[0] != '\0' && p.plugin[0] != '\0';
		if (p.logical && (p.database[0] == '\0' || p.plugin[0] == '\0'))
			ok = false;
		if (json_truthy(v) && !json_is_object(v) && !json_is_number(v))
			ok = false;
		if (ok)
			s->permanent[s->permanent_count++] = p;
		else if (loud)
			log_error("slots.%s: not a slot: the name must match [a-z0-9_]{1,63}, a "
				  "logical one needs database "
				  "and plugin of at most 63 bytes",
				name);
	}
}

static void ignore_slots(const json_t *doc, struct settings *s)
{
	const json_t *list = json_object_get(doc, "ignore_slots");
	size_t n = json_array_size(list);
	s->ignore = n > 0 ? calloc(n, sizeof(*s->ignore)) : NULL;
	s->ignore_count = 0;
	for (size_t i = 0; i < n && s->ignore != NULL; i++) {
		const json_t *m = json_array_get(list, i);
		struct ignore_slot *g = &s->ignore[s->ignore_count];
		if (!json_is_object(m))
			continue;
		copy_text(g->name, sizeof(g->name), json_object_get(m, "name"));
		copy_text(g->type, sizeof(g->type), json_object_get(m, "type"));
		copy_text(g->database, sizeof(g->database), json_object_get(m, "database"));
		copy_text(g->plugin, sizeof(g->plugin), json_object_get(m, "plugin"));
		s->ignore_count++;
	}
}

bool dynamic_sync_mode_valid(const json_t *value)
{
	char text[64];
	bool on;
	return json_text(value, text, sizeof(text)) &&
	       (value_parse_bool(text, &on) || strcasecmp(text, "quorum") == 0);
}

bool dynamic_is_standby_cluster(const json_t *doc)
{
	const json_t *sc = json_object_get(doc, "standby_cluster");
	return json_is_object(sc) && (json_truthy(json_object_get(sc, "host")) ||
					     json_truthy(json_object_get(sc, "port")) ||
					     json_truthy(json_object_get(sc, "restore_command")));
}

int64_t dynamic_site_promotion(const json_t *doc)
{
	int64_t n = json_integer_value(json_object_get(doc, SITE_PROMOTION_KEY));
	return n > 0 && n <= SITE_PROMOTION_MAX ? n : 0;
}

static bool has_custom_bootstrap(const json_t *bootstrap)
{
	const char *method = json_path_text(bootstrap, "method");
	return method != NULL && strcmp(method, "initdb") != 0 &&
	       json_is_string(json_object_get(json_object_get(bootstrap, method), "command"));
}

/* What it restores may be meant to stay a standby: PostgreSQL's own recovery settings are kept, or
 * say so. */
static bool custom_may_stand_by(const json_t *bootstrap)
{
	const char *method = json_string_value(json_object_get(bootstrap, "method"));
	const json_t *section = method != NULL ? json_object_get(bootstrap, method) : NULL;
	return json_truthy(json_object_get(section, "keep_existing_recovery_conf")) ||
	       json_truthy(
		       json_object_get(json_object_get(section, "recovery_conf"), "standby_mode"));
}

static bool has_no_leader_method(const json_t *pg)
{
	const json_t *list = json_object_get(pg, "create_replica_methods");
	if (json_array_size(list) == 0)
		list = json_object_get(pg, "create_replica_method");
	for (size_t i = 0; i < json_array_size(list); i++) {
		const char *name = json_string_value(json_array_get(list, i));
		if (name != NULL && dynamic_bool(json_object_get(pg, name), "no_leader", false))
			return true;
	}
	return false;
}

static void read_stop(const json_t *doc, const json_t *local, struct settings *s)
{
	s->stopped_cluster = stop_of_cluster(doc) != NULL;
	s->stopped_member = stop_names_member(doc, json_path_str(local, "name"));
	copy_text(s->stopped_leader, sizeof(s->stopped_leader),
		json_object_get(stop_of_cluster(doc), "leader"));
}

enum err_code dynamic_settings(const json_t *doc, const json_t *local, bool low_limits, bool loud,
	struct settings *out, struct err *err)
{
	struct settings s = { 0 };
	json_auto_t *pg = dynamic_postgresql(doc, local);
	const struct setting_source from = {
		.local = local, .dynamic = doc, .postgresql = pg, .warns = loud
	};
	enum err_code rc = read_timings(doc, low_limits, loud, &s, err);
	if (rc != ERR_OK) {
		s.ttl_ms = previous_timing_ms(out->ttl_ms, TTL);
		s.loop_wait_ms = previous_timing_ms(out->loop_wait_ms, LOOP_WAIT);
		s.retry_timeout_ms = previous_timing_ms(out->retry_timeout_ms, RETRY_TIMEOUT);
	}
	setting_read_all(SCHEMA_IN_SETTINGS, &from, &s);
	if (s.tags.nofailover)
		s.tags.failover_priority = 0;
	if (s.tags.nosync)
		s.tags.sync_priority = 0;
	read_stop(doc, local, &s);
	s.managed = json_is_true(json_path(local, "raft.managed"));
	s.of_chart = chart_is_used(local);
	s.chart_replicas = json_path_int(local, "kubernetes.chart.replicas");
	s.standby_cluster = dynamic_is_standby_cluster(doc);
	rebuild_settings(doc, &s);
	s.have_bootstrap = json_is_object(json_object_get(local, "bootstrap"));
	s.custom_bootstrap = has_custom_bootstrap(json_object_get(local, "bootstrap"));
	s.custom_stands_by =
		s.custom_bootstrap && custom_may_stand_by(json_object_get(local, "bootstrap"));
	s.no_leader_methods = has_no_leader_method(pg);
	permanent_slots(doc, loud, &s);
	ignore_slots(doc, &s);
	settings_sort_slots(&s);
	s.citus = citus_group_of(local) >= 0;
	if (s.citus) {
		s.citus_group = citus_group_of(local);
		copy_text(s.citus_database, sizeof(s.citus_database),
			json_path(local, "citus.database"));
	}
	settings_done(out);
	*out = s;
	return rc;
}

/* ---- postgresql section ---- */

/* Settings that the file may not set. */
static const char *const controlled[] = { "listen_addresses", "port", "cluster_name", "wal_level",
	"hot_standby", "max_connections", "max_wal_senders", "max_prepared_transactions",
	"max_locks_per_transaction", "track_commit_timestamp", "max_replication_slots",
	"max_worker_processes", "wal_log_hints", "wal_keep_size", "wal_keep_segments", NULL };
static const char *const local_only[] = { "connect_address", "proxy_address", "listen",
	"config_dir", "data_dir", "pgpass", "authentication", NULL };

bool dynamic_is_shared(const char *name)
{
	return str_among_nocase(name, controlled);
}

/* Names of settings are case-insensitive: the later source wins with its spelling. */
static void set_parameter(json_t *map, const char *name, json_t *v)
{
	const char *key;
	json_t *old;
	void *tmp;
	json_object_foreach_safe(map, tmp, key, old)
	{
		if (strcasecmp(key, name) == 0 && strcmp(key, name) != 0)
			json_object_del(map, key);
	}
	json_object_set(map, name, v);
}

bool dynamic_is_local_only(const char *key)
{
	return str_among_nocase(key, local_only);
}

json_t *dynamic_postgresql(const json_t *doc, const json_t *local)
{
	json_t *out = json_object();
	const json_t *dyn = json_object_get(doc, "postgresql"),
		     *loc = json_object_get(local, "postgresql");
	const char *key;
	json_t *v;
	if (out == NULL)
		return NULL;
	json_object_foreach((json_t *)dyn, key, v)
	{
		if (!dynamic_is_local_only(key))
			json_object_set_new(out, key, json_deep_copy(v));
	}
	json_t *params = json_object();
	const json_t *dp = json_object_get(dyn, "parameters"),
		     *lp = json_object_get(loc, "parameters");
	json_object_foreach((json_t *)dp, key, v) set_parameter(params, key, v);
	json_object_foreach((json_t *)lp, key, v)
	{
		if (!str_among_nocase(key, controlled))
			set_parameter(params, key, v);
	}
	json_object_foreach((json_t *)loc, key, v)
	{
		if (strcmp(key, "parameters") != 0 && strcmp(key, "use_slots") != 0)
			json_object_set_new(out, key, json_deep_copy(v));
	}
	json_object_set_new(out, "parameters", params);
	return out;
}

/* ---- tags ---- */

static void warn_pair(const json_t *tags, const char *flag, const char *priority)
{
	const json_t *f = json_object_get(tags, flag), *p = json_object_get(tags, priority);
	char ft[64], pt[64];
	if (f == NULL || p == NULL || json_is_null(f) || json_is_null(p) ||
		!json_text(f, ft, sizeof(ft)) || !json_text(p, pt, sizeof(pt)))
		return;
	bool no = dynamic_bool(tags, flag, false);
	int64_t n;
	if (!value_parse_int(pt, NULL, &n))
		n = DEFAULT_TAG_PRIORITY;
	if (no == (n > 0))
		log_warning(
			"Conflicting configuration between %s: %s and %s: %s. Defaulting to %s: %s",
			flag, ft, priority, pt, flag, ft);
}

void dynamic_warn_tags(const json_t *tags)
{
	warn_pair(tags, "nofailover", "failover_priority");
	warn_pair(tags, "nosync", "sync_priority");
}

json_t *dynamic_tags(const json_t *tags)
{
	static const char *const builtin[] = { "clonefrom", "nofailover", "noloadbalance", "nosync",
		"nostream", NULL };
	json_t *out = json_object();
	const char *key;
	json_t *v;
	json_object_foreach((json_t *)tags, key, v)
	{
		bool drop = str_among_nocase(key, builtin) && !dynamic_bool(tags, key, false);
		if (drop && strcmp(key, "nofailover") == 0 &&
			json_object_get(tags, "failover_priority") != NULL)
			drop = false;
		if (drop && strcmp(key, "nosync") == 0 &&
			json_object_get(tags, "sync_priority") != NULL)
			drop = false;
		if (!drop)
			json_object_set(out, key, v);
	}
	return out;
}
