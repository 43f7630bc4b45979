/* Conditions of values that the agent cannot use: too large, or unreadable. Worker process. */
#include "common/core/str.h"
#include "worker/explain/explain.h"

/* Only one limit is reported at a time, so the list begins with the most harmful. */
static void detect_sizes(struct explain *ex)
{
	const struct cluster *c = ex->store->c;
	const struct settings *set = &ex->g->set;
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct {
		bool exceeded;
		const char *what;
		int64_t count, limit;
		const char *effect;
	} limits[] = {
		{ cluster_has_too_many_members(c), "member keys in the DCS",
			c->member_count + c->members_omitted, LIMIT_MEMBERS,
			"further members are ignored, and no unknown slot is dropped" },
		{ set->permanent_omitted > 0, "entries of the setting slots",
			set->permanent_count + set->permanent_omitted, LIMIT_PERMANENT_SLOTS,
			"further slots are not created or copied, and no unknown slot is dropped" },
		{ f->valid && f->slots_omitted > 0, "replication slots",
			f->slot_count + f->slots_omitted, LIMIT_SLOTS,
			"further slots are not monitored, and no unknown slot is dropped" },
		{ c->retain_count == LIMIT_RETAINED_SLOTS, "slots of present and absent members",
			c->retain_count, LIMIT_RETAINED_SLOTS,
			"no unknown slot is dropped until some have passed member_slots_ttl" },
		{ f->valid && f->sync_names_bytes >= LIMIT_SYNC_TEXT,
			"bytes of synchronous_standby_names", f->sync_names_bytes,
			LIMIT_SYNC_TEXT - 1, "the agent reads its names as *" },
		{ f->valid && f->standby_slots_bytes >= LIMIT_STANDBY_SLOTS,
			"bytes of synchronized_standby_slots", f->standby_slots_bytes,
			LIMIT_STANDBY_SLOTS - 1, "the agent does not check its names" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(limits); i++) {
		if (!limits[i].exceeded)
			continue;
		condition_holds(&ex->conditions, CONDITION_LIMIT_EXCEEDED,
			.setting = limits[i].what, .count = limits[i].count,
			.limit = limits[i].limit, .reason = limits[i].effect);
		return;
	}
}

static const char *effect_of_unreadable(const char *key)
{
	static const struct {
		const char *key, *effect;
	} effects[] = {
		{ "config", "members keep their last configuration, and drop no unknown slot" },
		{ "sync",
			"no standby counts as synchronous, so none is promoted automatically in synchronous mode" },
		{ "status", "maximum_lag_on_failover cannot be checked" },
		{ "history", "check_timeline cannot be checked" },
		{ "failsafe", "failsafe mode cannot keep the primary running" },
		{ "initialize", "the system identifier of the cluster is unknown" },
		{ "members/", "that member's address and tags are unknown" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(effects); i++) {
		if (str_starts(key, effects[i].key))
			return effects[i].effect;
	}
	return "its content is unknown";
}

void detect_limits(struct explain *ex)
{
	const char *key = ex->store->c->unreadable_key;
	detect_sizes(ex);
	if (key[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_DCS_KEY_UNREADABLE, .setting = key,
			.reason = effect_of_unreadable(key));
}
