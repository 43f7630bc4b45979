/* Subscriptions and background workers that wait for the user. Worker process. */
#include "common/ext/json.h"
#include "worker/explain/explain.h"
#include "worker/postgres/config/render.h"

json_t *held_work_describe(const struct explain *ex)
{
	json_t *work = json_object_get(ex->vitals.sample, "background_work");
	bool current = ex->server->probe.facts.valid &&
		       ex->vitals.generation == ex->server->host.pg.generation &&
		       ex->vitals.sampled_ms == ex->vitals.asked_ms;
	return current && work != NULL ? json_incref(work) : json_null();
}

void detect_held_work(struct explain *ex, const json_t *work)
{
	const json_t *first = json_array_get(json_object_get(work, "subscriptions"), 0);
	if (json_is_true(json_object_get(work, "held")))
		condition_holds(&ex->conditions, CONDITION_WORKERS_HELD,
			.setting = render_holds_workers(&ex->server->pg) ? "postgresql.hold_workers"
									 : "",
			.reason = render_holds_workers(&ex->server->pg)
					  ? json_path_or_empty(work, "libraries")
					  : "");
	if (json_path_int(work, "detached") > 0 && !ex->server->probe.facts.in_recovery)
		condition_holds(&ex->conditions, CONDITION_SUBSCRIPTION_DETACHED,
			.subscription = json_path_str(first, "name"),
			.database = json_path_str(first, "database"),
			.count = json_path_int(work, "detached"));
}
