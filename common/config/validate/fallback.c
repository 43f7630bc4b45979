/* See fallback.h. Pure. */
#include "common/config/validate/fallback.h"

#include <string.h>

#include "common/config/load/setting.h"
#include "common/config/sections/ciphers.h"
#include "common/config/load/dynamic.h"
#include "common/config/sections/fast_failover.h"
#include "common/config/validate/fit.h"
#include "common/config/validate/near.h"
#include "common/config/show.h"
#include "common/config/validate/validate.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define KEYS_MAX 1000 /* of one map; the worker must not be held up by a huge document */
#define DYNAMIC	 VALIDATE_DYNAMIC "."

static bool is_seconds(const json_t *value)
{
	int64_t n;
	return json_is_number(value) ||
	       (json_is_string(value) && str_to_i64(json_string_value(value), &n));
}

static bool is_fast_failover(const json_t *value)
{
	struct fast_failover_setting setting;
	return fast_failover_read(value, &setting);
}

static bool is_watchdog_mode(const json_t *value)
{
	static const char *const words[] = { "off", "false", "no", "automatic", "auto", "required",
		"require", NULL };
	return json_is_false(value) ||
	       (json_is_string(value) && str_among_nocase(json_string_value(value), words));
}

static bool is_host_list(const json_t *value)
{
	char text[LIMIT_URL];
	return json_text(value, text, sizeof(text));
}

static bool is_slot_name(const json_t *value)
{
	char text[LIMIT_SLOT_NAME];
	return json_text(value, text, sizeof(text));
}

static bool is_cipher_list(const json_t *value)
{
	AUTO(buf) unknown = BUF_INIT(TLS_PRIORITIES_MAX);
	char priorities[TLS_PRIORITIES_MAX];
	struct err err = ERR_INIT;
	return json_is_string(value) &&
	       tls_priorities(json_string_value(value), priorities, &unknown, &err) == ERR_OK;
}

/* For a setting whose invalid value is refused elsewhere, and whose misspelled name is not. */
static bool is_anything(const json_t *value)
{
	(void)value;
	return true;
}

static const struct guarded {
	const char *path; /* in the table of settings */
	const char *effect;
	bool (*valid)(const json_t *value); /* NULL: its row decides */
} guarded[] = {
	{ DYNAMIC "standby_cluster", "this is not a standby cluster", NULL },
	{ DYNAMIC "standby_cluster.host", "no remote primary is followed", is_host_list },
	{ DYNAMIC "standby_cluster.primary_slot_name", "no remote slot is used", is_slot_name },
	{ DYNAMIC "synchronous_mode", "a failover can lose commits", dynamic_sync_mode_valid },
	{ DYNAMIC "synchronous_mode_strict", "commits may go on without a standby", NULL },
	{ DYNAMIC "synchronous_node_count", "the default applies", NULL },
	{ DYNAMIC "protect_commits", "clients may see commits that a failover loses", NULL },
	{ DYNAMIC "maximum_lag_on_failover", "the default applies", NULL },
	{ DYNAMIC "maximum_lag_on_syncnode", "a lagging synchronous standby is not replaced",
		NULL },
	{ DYNAMIC "check_timeline", "a member on an old timeline may be promoted", NULL },
	{ DYNAMIC "minimum_timeline", "a promotion may reuse a timeline ID", NULL },
	{ DYNAMIC "failsafe_mode", "the primary may be demoted when the DCS fails", NULL },
	{ DYNAMIC "pause", "maintenance mode may be off", NULL },
	{ DYNAMIC "pause_enforce", "there may be no fencing in maintenance mode", NULL },
	{ DYNAMIC "ttl", "members keep their previous timing, or use the defaults", is_seconds },
	{ DYNAMIC "loop_wait", "members keep their previous timing, or use the defaults",
		is_seconds },
	{ DYNAMIC "retry_timeout", "members keep their previous timing, or use the defaults",
		is_seconds },
	{ DYNAMIC "last_leader_timeout", "the default applies", NULL },
	{ DYNAMIC "primary_hang_timeout", "the default applies", NULL },
	{ DYNAMIC "primary_outage_timeout", "the default applies", NULL },
	{ DYNAMIC "service_check_interval", "the default applies", NULL },
	{ DYNAMIC "fast_failover", "a failover takes the whole ttl", is_fast_failover },
	{ DYNAMIC "slot_wal_budget", "replication slots can fill the disk", NULL },
	{ DYNAMIC "manage_synchronized_standby_slots",
		"logical consumers may get ahead of the standbys", NULL },
	{ "watchdog", "a member without a watchdog may lead", NULL },
	{ "watchdog.mode", "a member without a watchdog may lead", is_watchdog_mode },
	{ "restapi.verify_client", "the REST API asks for no client certificate", NULL },
	{ "restapi.ciphers", "the REST API keeps its previous or default ciphers", is_cipher_list },
	{ "restapi.certfile", "the REST API has no TLS", is_anything },
	{ "postgresql.pre_promote", "no script runs before a promotion", is_anything },
	{ "tags.nofailover", "this member may be promoted", is_anything },
};

static const char *shown(const char *path)
{
	return path + (str_starts(path, DYNAMIC) ? strlen(DYNAMIC) : 0);
}

static bool is_valid(const struct guarded *g, const json_t *value)
{
	AUTO(buf) allowed = BUF_INIT(1024);
	json_auto_t *better = NULL;
	const struct schema_row *row = schema_find(g->path);
	int64_t n;
	/* Who writes 0 wants no limit, and gets none. */
	if (g->valid == NULL && row != NULL && row->min > 0 && setting_warns_of_range(row))
		return setting_parse(row, value, &n) && (n == 0 || schema_in_range(row, n));
	if (g->valid != NULL)
		return g->valid(value);
	return row == NULL || fit_value(row, value, &better, &allowed) != FIT_BAD;
}

/* Returns a key of the setting's section that is no setting, and resembles this one. Any short word
 * resembles a short name such as "ttl". */
static const char *misspelling(const struct guarded *g, const json_t *root)
{
	const char *name = schema_last_key(g->path), *key;
	int section_len = (int)(name - g->path);
	char path[NEAR_PATH];
	unsigned budget = KEYS_MAX, most = strlen(name) < 8 ? 1 : 2;
	json_t *value;
	if (strlen(name) < 4 || !str_format(path, sizeof(path), "%.*s", section_len, g->path))
		return NULL;
	if (shown(path)[0] != '\0') {
		path[section_len - 1] = '\0';
		root = json_path(root, shown(path));
	}
	json_object_foreach((json_t *)root, key, value)
	{
		if (budget-- == 0)
			break;
		if ((unsigned)near_distance(key, name, 2) <= most &&
			str_format(path, sizeof(path), "%.*s%s", section_len, g->path, key) &&
			schema_find(path) == NULL)
			return key;
	}
	return NULL;
}

bool fallback_find_adjusted(const json_t *dynamic, const struct settings *set, struct buf *out)
{
	const struct {
		const char *key;
		int64_t used_ms;
	} timings[] = { { "ttl", set->ttl_ms }, { "retry_timeout", set->retry_timeout_ms } };
	for (unsigned i = 0; i < ARRAY_LEN(timings); i++) {
		char text[32];
		int64_t s;
		if (!json_text(json_object_get(dynamic, timings[i].key), text, sizeof(text)) ||
			!str_to_i64(text, &s) || s == timings[i].used_ms / 1000)
			continue;
		buf_addf(out,
			"%s is %lld, which is not possible in this cluster, so %lld s apply and %s",
			timings[i].key, (long long)s, (long long)(timings[i].used_ms / 1000),
			s < timings[i].used_ms / 1000
				? "a failover takes longer"
				: "the primary survives only a shorter outage of the DCS");
		return true;
	}
	return false;
}

bool fallback_find(const json_t *local, const json_t *dynamic, struct buf *out)
{
	for (const struct guarded *g = guarded; g < guarded + ARRAY_LEN(guarded); g++) {
		const json_t *root = str_starts(g->path, DYNAMIC) ? dynamic : local;
		const json_t *value = json_path(root, shown(g->path));
		const char *typo = value == NULL ? misspelling(g, root) : NULL;
		if (typo == NULL && (value == NULL || json_is_null(value) || is_valid(g, value)))
			continue;
		buf_addf(out, "%s is ", shown(g->path));
		if (typo != NULL) {
			buf_adds(out, "misspelled as ");
			buf_add_shown(out, typo);
		} else if (json_string_length(value) > LIMIT_SLOT_NAME - 1 ||
			   json_is_array(value) || json_is_object(value) ||
			   schema_find(g->path)->type == SCHEMA_SECTION) {
			buf_adds(out, "invalid"); /* such a value may contain secrets */
		} else {
			show_value(g->path, value, out);
			buf_adds(out, ", which is not allowed");
		}
		buf_addf(out, ", so %s", g->effect);
		return true;
	}
	return false;
}
