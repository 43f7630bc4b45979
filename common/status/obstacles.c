/* Whether each member of a status document is eligible for a failover. See assessment.h. */
#include "common/status/assessment.h"

/* These follow from the member key too, so they remain when the condition is not reported. */
static bool follows_from_key(const json_t *obstacle)
{
	const char *name = json_path_or_empty(obstacle, "name");
	return str_starts(name, "ineligible_") || entry_named(name) == CONDITION_DIVERGED ||
	       entry_named(name) == CONDITION_WATCHDOG_UNUSABLE;
}

static json_t *new_obstacle(
	const struct assessment *a, const json_t *member, enum entry_id id, struct fields fields)
{
	json_auto_t *stored = json_pack(
		"{s:s,s:o}", "name", entry_of(id)->name, "fields", entry_fields(id, &fields));
	return entry_describe(
		stored, json_path_str(member, "name"), json_path_str(a->status, "scope"));
}

/* Software that the leader lacks too makes a standby no worse than the leader. */
static const json_t *lack_of_standby(const json_t *member, const json_t *leader)
{
	const json_t *list = json_object_get(member, "conditions");
	const json_t *shared = condition_with(leader, 0, CONDITION_DATABASE_LACKS_SOFTWARE);
	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *own = json_array_get(list, i);
		if (condition_has_flag(own, CANNOT_SERVE) &&
			!json_equal(json_object_get(own, "message"),
				json_object_get(shared, "message")))
			return own;
	}
	return NULL;
}

/* A member knows better than its key why it is not promoted: there its agent shows several causes
 * as the tag nofailover, and the wait for the last leader not at all. Returns a new reference. */
static json_t *obstacle_of(const struct assessment *a, const json_t *m)
{
	json_t *of_key = json_object_get(m, "failover_obstacle");
	const json_t *own = condition_with(m, BARS_PROMOTION, ENTRY_NONE);
	bool only_lags = entry_named(json_path_str(own, "name")) == CONDITION_REPLICA_LAGS;
	if (follows_from_key(of_key) && (own == NULL || only_lags))
		return json_incref(of_key);
	if (own != NULL)
		return json_incref((json_t *)own);
	if (json_is_null(json_object_get(m, "lsn")))
		return new_obstacle(a, m, CONDITION_INELIGIBLE_DOWN,
			(struct fields){ .state = json_path_str(m, "state") });
	if (json_object_get(m, "address") == NULL)
		return new_obstacle(a, m, CONDITION_INELIGIBLE,
			(struct fields){ .reason = "it has no member key in the DCS" });
	own = lack_of_standby(m, a->leader);
	/* No standby gets WAL from a leader that has failed, and they are still promoted. */
	if (own == NULL && a->serves)
		own = condition_with(m, GETS_NO_WAL, ENTRY_NONE);
	return own != NULL ? json_incref((json_t *)own) : json_null();
}

static uint64_t lsn_of(const json_t *member)
{
	uint64_t lsn = 0;
	return str_to_lsn(json_path_or_empty(member, "lsn"), &lsn) ? lsn : 0;
}

/* WAL past the leader's LSN is not the leader's, so it says nothing about what the member lacks. */
static bool has_foreign_wal(const struct assessment *a, const json_t *m)
{
	return a->serves && is_live(a->leader) && lsn_of(a->leader) != 0 &&
	       lsn_of(m) > lsn_of(a->leader) && condition_with(m, GETS_NO_WAL, ENTRY_NONE) != NULL;
}

void obstacles_assess(const struct assessment *a)
{
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		json_t *m = json_array_get(a->members, i);
		if (m == a->leader || is_true(m, "holds_leader_key"))
			continue;
		json_object_set_new(m, "failover_obstacle", obstacle_of(a, m));
		if (has_foreign_wal(a, m))
			json_object_set_new(m, "lag_bytes", json_null());
	}
}
