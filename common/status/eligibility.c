#include "common/status/eligibility.h"

#include <string.h>

#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/may_lead.h"

const struct fields eligibility_unchecked = {
	.reason = "it has not yet checked whether it could take over from the present leader",
	.action = "Wait a few seconds.",
};

json_t *member_key_conditions(const struct member *m)
{
	/* Healthy members have none, so their keys are not parsed again in every cycle. */
	if (m->json == NULL || strstr(m->json, "\"conditions\"") == NULL)
		return NULL;
	json_auto_t *key = json_read_str(m->json);
	json_t *list = json_object_get(key, "conditions");
	return json_is_array(list) ? json_incref(list) : NULL;
}

int64_t eligibility_lag_bytes(const struct cluster *c, uint64_t lsn)
{
	uint64_t last = cluster_last_position(c);
	return last > lsn ? (int64_t)(last - lsn) : 0;
}

void sync_standbys_text(const struct cluster *c, struct buf *out)
{
	for (unsigned i = 0; i < c->sync_voter_count; i++)
		buf_addf(out, "%s%s", i > 0 ? ", " : "", c->sync_voters[i]);
}

static void set_obstacle(struct obstacle *out, enum entry_id id, struct fields fields)
{
	out->id = id;
	out->fields = fields;
}

/* Of several obstacles, the one that explains the others: a diverged member also shows the tag
 * nofailover. */
static void describe(const struct cluster *c, const struct settings *set, const struct standby *m,
	unsigned found, struct obstacle *out)
{
	set_obstacle(out, ENTRY_NONE, (struct fields){ 0 });
	if (found & LEAD_DIVERGED) {
		out->id = CONDITION_DIVERGED;
	} else if (found & LEAD_NOFAILOVER) {
		out->id = CONDITION_INELIGIBLE_NOFAILOVER;
	} else if (found & LEAD_NO_WATCHDOG) {
		out->id = CONDITION_WATCHDOG_UNUSABLE;
	} else if (found & LEAD_COLLATION) {
		set_obstacle(
			out, CONDITION_COLLATION_DIFFERS, (struct fields){ .member = c->leader });
	} else if (found & (LEAD_NOT_SYNCHRONOUS | LEAD_NO_VOTERS)) {
		AUTO(buf) holders = BUF_INIT(LIMIT_MEMBERS * (LIMIT_NAME + 2));
		buf_addf(&holders, "%s%s", c->sync_leader, c->sync_voter_count > 0 ? ", " : "");
		sync_standbys_text(c, &holders);
		utf8_copy(out->text, sizeof(out->text), buf_str(&holders));
		set_obstacle(out, CONDITION_INELIGIBLE_NOT_SYNCHRONOUS,
			(struct fields){ .member = out->text });
	} else if (found & LEAD_LAG) {
		set_obstacle(out, CONDITION_INELIGIBLE_LAG,
			(struct fields){ .bytes = eligibility_lag_bytes(c, m->lsn),
				.limit_bytes = set->maximum_lag_on_failover });
	} else if (found & LEAD_TIMELINE_OLD) {
		set_obstacle(out, CONDITION_INELIGIBLE_TIMELINE,
			(struct fields){ .timeline = m->timeline, .limit = cluster_timeline(c) });
	}
}

static void estimate(const struct cluster *c, const struct settings *set, struct candidate m,
	struct obstacle *out)
{
	if (!cluster_position_superseded(c, m.name, m.timeline))
		m.leader_lsn = cluster_last_position(c);
	describe(c, set, &(struct standby){ .lsn = m.lsn, .timeline = m.timeline },
		lead_obstacles(c, set, &m), out);
}

static void describe_forecast(const struct cluster *c, const struct settings *set,
	const struct standby *m, struct obstacle *out)
{
	const struct forecast *f = m->forecast;
	enum forecast_answer answer = forecast_answer_now(f, c);
	unsigned found = answer == FORECAST_NO ? f->obstacles : 0;
	describe(c, set, m, found, out);
	if (found & LEAD_SILENT)
		set_obstacle(out, CONDITION_INELIGIBLE_DOWN, (struct fields){ .state = m->state });
	else if (answer == FORECAST_UNKNOWN)
		set_obstacle(out, CONDITION_INELIGIBLE, eligibility_unchecked);
	else if (answer == FORECAST_NO && out->id == ENTRY_NONE)
		set_obstacle(out, CONDITION_INELIGIBLE,
			(struct fields){ .reason = f->reason,
				.action =
					"Remove that cause; all members must reach each other's REST API." });
}

json_t *obstacle_describe(const struct obstacle *obstacle, const char *member, const char *scope)
{
	if (obstacle->id == ENTRY_NONE)
		return json_null();
	json_auto_t *stored = json_pack("{s:s,s:o}", "name", entry_of(obstacle->id)->name, "fields",
		entry_fields(obstacle->id, &obstacle->fields));
	return entry_describe(stored, member, scope);
}

json_t *eligibility_report(const struct cluster *c, const struct settings *set, const char *scope,
	const struct standby *m)
{
	const struct forecast *f = m->forecast;
	enum forecast_answer answer = forecast_answer_now(f, c);
	struct obstacle obstacle;
	if (answer == FORECAST_NONE || (!cluster_unlocked(c) && str_eq(c->leader, m->name)))
		return json_null();
	describe_forecast(c, set, m, &obstacle);
	bool counted = answer == FORECAST_YES && f->spare_votes != FORECAST_NO_VOTES;
	return json_pack("{s:o,s:o,s:o,s:b,s:o}", "ok",
		answer == FORECAST_UNKNOWN ? json_null() : json_boolean(answer == FORECAST_YES),
		"leader", json_string_or_null(f->leader), "spare_votes",
		counted ? json_integer(f->spare_votes) : json_null(), "holds_back",
		answer == FORECAST_NO && f->holds_back, "obstacle",
		obstacle_describe(&obstacle, m->name, scope));
}

void eligibility_of_standby(const struct cluster *c, const struct settings *set, const char *name,
	const struct pg_sql *own, int64_t timeline, struct obstacle *out)
{
	estimate(c, set,
		(struct candidate){ .name = name,
			.nofailover = set->tags.nofailover,
			.trusts_sync = lead_trusts_sync(set, own),
			.lsn = pg_sql_position(own),
			.timeline = timeline },
		out);
}

static bool has_condition(const json_t *conditions, enum entry_id id)
{
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		if (str_eq(json_path_str(json_array_get(conditions, i), "name"),
			    entry_of(id)->name))
			return true;
	}
	return false;
}

void eligibility_of_member(const struct cluster *c, const struct settings *set,
	const struct member *m, struct obstacle *out)
{
	json_auto_t *conditions = member_key_conditions(m);
	bool standby = str_eq(m->state, "running") && m->xlog_location != 0;
	/* A member key is up to loop_wait older than the leader's LSN, so under load every replica
	 * would seem to lag. An older pgregent that streams reports a lasting lag itself. */
	bool keeps_up = m->is_pgregent && str_eq(m->replication_state, "streaming") &&
			!has_condition(conditions, CONDITION_REPLICA_LAGS) && !cluster_unlocked(c);
	if (!standby)
		set_obstacle(out, CONDITION_INELIGIBLE_DOWN,
			(struct fields){ .state = str_eq(m->state, "running") ? "not responding"
									      : m->state });
	else if (m->forecast.answer != FORECAST_NONE)
		describe_forecast(c, set,
			&(struct standby){ .state = "not responding",
				.lsn = m->xlog_location,
				.timeline = m->timeline,
				.forecast = &m->forecast },
			out);
	else
		estimate(c, set,
			(struct candidate){ .name = m->name,
				.nofailover = m->tags.nofailover,
				.watchdog_failed =
					has_condition(conditions, CONDITION_WATCHDOG_UNUSABLE),
				.collation_differs = m->collation_differs,
				.diverged = str_starts(m->replication_state, "diverged"),
				.lsn = keeps_up ? UINT64_MAX : m->xlog_location,
				.timeline = m->timeline },
			out);
}
