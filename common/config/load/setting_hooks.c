/* The hooks of single settings, in the order of their rows. No I/O except for warnings in the log.
 */
#include "common/config/load/setting_hooks.h"

#include "common/config/load/dynamic.h"
#include "common/config/load/setting.h"
#include "common/config/sections/backup.h"
#include "common/config/sections/fast_failover.h"
#include "common/config/validate/validate.h"
#include "common/config/value.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"

/* All hooks of a kind have the same parameters, and few need them all. */
#pragma GCC diagnostic ignored "-Wunused-parameter"

static int64_t at_least(int64_t n, int64_t least)
{
	return n > least ? n : least;
}

static int64_t ttl_s(const struct settings *s)
{
	return s->ttl_ms / 1000;
}

/* A value that is not allowed means no budget, because a guessed one could cost a slot. */
READ(slot_wal_budget)
{
	struct settings *s = in;
	char text[64] = "";
	int64_t mb;
	bool allowed = setting_parse(row, value, &mb) && schema_in_range(row, mb);
	s->slot_wal_budget_bytes = allowed ? mb * row->field.scale : 0;
	if (allowed || value == NULL || json_is_null(value) || !from->warns)
		return;
	log_warning(
		"dynamic configuration: slot_wal_budget: \"%s\" is not allowed (a size of at least %lldMB, such as 10GB, or null), slots are not limited",
		json_text(value, text, sizeof(text)) ? text : "", (long long)row->min);
}

SHOW(slot_wal_budget)
{
	const struct settings *s = in;
	return s->slot_wal_budget_bytes != 0 ? json_integer(s->slot_wal_budget_bytes >> 20) : NULL;
}

DERIVE_DEFAULT(last_leader_timeout)
{
	return ttl_s(in);
}

/* One setting limits both waits for the last leader. Only their defaults differ. */
READ(last_leader_timeout)
{
	struct settings *s = in;
	int64_t given_s;
	bool given = setting_parse(row, value, &given_s) && schema_in_range(row, given_s);
	s->last_leader_timeout_ms = setting_number(row, from, in) * row->field.scale;
	s->stopped_leader_timeout_ms =
		at_least(s->last_leader_timeout_ms, given ? 0 : DEFAULT_STOPPED_LEADER_TIMEOUT_MS);
}

/* A value that is no Boolean keeps the slots, because a drop cannot be undone. */
READ(keep_logical_slots)
{
	struct settings *s = in;
	char text[64];
	bool on;
	s->keep_logical_slots =
		value != NULL && !json_is_null(value) &&
		(!json_text(value, text, sizeof(text)) || !value_parse_bool(text, &on) || on);
}

DERIVE_DEFAULT(hang_timeout)
{
	return at_least(ttl_s(in) / 2, LIMIT_HANG_MIN_S);
}

DERIVE_DEFAULT(outage_timeout)
{
	return at_least(ttl_s(in), DEFAULT_OUTAGE_TIMEOUT_MIN_S);
}

DERIVE_DEFAULT(service_check_interval)
{
	int64_t s = at_least(ttl_s(in) / 3, LIMIT_HANG_MIN_S);
	return s < DEFAULT_SERVICE_CHECK_MAX_S ? s : DEFAULT_SERVICE_CHECK_MAX_S;
}

READ(sync_mode)
{
	struct settings *s = in;
	s->sync_mode = str_eq_nocase(json_string_value(value), "quorum") ? SYNC_QUORUM
		       : setting_bool(value, false)			 ? SYNC_PRIORITY
									 : SYNC_OFF;
}

SHOW(sync_mode)
{
	enum sync_mode mode = settings_sync_mode(in);
	return mode == SYNC_QUORUM ? json_string("quorum") : json_boolean(mode != SYNC_OFF);
}

/* A managed cluster has its own default for the quorum. It is not written to the dynamic
 * configuration, so a value there is always the user's, and means the same to every release. */
DERIVE_DEFAULT(sync_node_count)
{
	const struct settings *s = in;
	int64_t n = s->sync_mode == SYNC_QUORUM ? json_path_int(from->local, "raft.quorum") : 0;
	return n > 0 ? n : setting_default(VALIDATE_DYNAMIC ".synchronous_node_count");
}

READ(fast_failover)
{
	struct settings *s = in;
	struct fast_failover_setting setting;
	if (!fast_failover_read(value, &setting) && from->warns)
		log_warning(FAST_FAILOVER_SETTING
			" is treated as off; allowed are " FAST_FAILOVER_VALUES);
	s->fast_failover_ms = setting.lease_ms;
	s->fast_failover_observes = setting.observes;
	s->fast_failover_auto = setting.is_auto;
}

SHOW(fast_failover)
{
	const struct settings *s = in;
	if (s->fast_failover_auto)
		return json_string("auto");
	if (s->fast_failover_ms != 0)
		return json_sprintf("%lldms", (long long)s->fast_failover_ms);
	return s->fast_failover_observes ? json_string("observe") : json_false();
}

READ(site_promotion)
{
	struct settings *s = in;
	s->site_promotion = dynamic_site_promotion(from->dynamic);
}

DERIVE_DEFAULT(backup_max_age)
{
	const struct backup_settings *s = in;
	return 2 * s->interval_s;
}

/* As with Patroni, an unknown word and any Boolean value mean off. */
READ(watchdog_mode)
{
	static const char *const required[] = { "required", "require", NULL };
	static const char *const automatic[] = { "automatic", "auto", NULL };
	struct settings *s = in;
	const char *word = json_is_string(value)    ? json_string_value(value)
			   : json_is_boolean(value) ? "off"
						    : row->default_value;
	s->watchdog_mode = str_among_nocase(word, required)    ? WATCHDOG_REQUIRED
			   : str_among_nocase(word, automatic) ? WATCHDOG_AUTOMATIC
							       : WATCHDOG_OFF;
}

/* The value -1 is no time, and is stored as it is. */
READ(watchdog_margin)
{
	struct settings *s = in;
	int64_t n = setting_number(row, from, in);
	s->watchdog_margin_ms = n < 0 ? -1 : n * row->field.scale;
}

SHOW(watchdog_margin)
{
	const struct settings *s = in;
	return json_integer(s->watchdog_margin_ms < 0 ? -1 : s->watchdog_margin_ms / 1000);
}

DERIVE_DEFAULT(nofailover)
{
	return setting_number(setting_row("tags.failover_priority"), from, in) == 0;
}

DERIVE_DEFAULT(nosync)
{
	return setting_number(setting_row("tags.sync_priority"), from, in) == 0;
}
