/* See subscriptions.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"

struct subscription *subscriptions_find(
	const struct subscriptions *subs, int64_t oid, const json_t **out_row)
{
	for (size_t i = 0; i < json_array_size(subs->listed); i++) {
		if (subs->all[i].oid != oid)
			continue;
		if (out_row != NULL)
			*out_row = json_array_get(subs->listed, i);
		return &subs->all[i];
	}
	return NULL;
}

static bool is_enabled(const json_t *row)
{
	return json_is_true(json_object_get(row, "enabled"));
}

struct worker_sample subscription_worker_sample(const json_t *worker, int64_t at_ms)
{
	const char *wait = json_path_or_empty(worker, "wait");
	return (struct worker_sample){ .at_ms = at_ms,
		.pid = json_path_int(worker, "pid"),
		.age_ms = json_path_int(worker, "age_ms"),
		.connects = strcasecmp(wait, "LibPQWalReceiverConnect") == 0,
		.idle = str_eq(wait, "LogicalApplyMain") };
}

static void watch(struct subscription *s, const json_t *row, int64_t at_ms)
{
	struct worker_sample now =
		subscription_worker_sample(json_object_get(row, "worker"), at_ms);
	now.progress = hash_add_str(HASH_START, json_path_or_empty(row, "lsn"));
	if (is_enabled(row)) {
		worker_watch_take(&s->apply, &now);
		return;
	}
	s->apply = s->copy = (struct worker_watch){ 0 };
	s->lag_ms = 0;
	s->publisher_error[0] = '\0';
}

/* A standby has the same catalog, but runs no worker. */
void subscriptions_take(struct explain *ex, json_t *listed)
{
	struct subscriptions *subs = &ex->subscriptions;
	size_t count = ex->server->probe.facts.in_recovery ? 0 : json_array_size(listed);
	struct subscription *all = count > 0 ? calloc(count, sizeof(*all)) : NULL;
	for (size_t i = 0; all != NULL && i < count; i++) {
		const json_t *row = json_array_get(listed, i);
		int64_t oid = json_path_int(row, "oid");
		const struct subscription *known = subscriptions_find(subs, oid, NULL);
		all[i] = known != NULL && subs->generation == ex->vitals.generation
				 ? *known
				 : (struct subscription){ .oid = oid, .tables = -1 };
		watch(&all[i], row, ex->vitals.asked_ms);
	}
	free(subs->all);
	json_decref(subs->listed);
	subs->all = all;
	subs->listed = all != NULL ? json_incref(listed) : NULL;
	subs->generation = ex->vitals.generation;
	subscription_check_begin(ex);
}

static bool is_disabled_by_error(const struct subscription *s, const json_t *row)
{
	return !is_enabled(row) && s->disables_on_error && s->errors > s->errors_when_well;
}

bool subscription_fails(const struct subscription *s, const json_t *row)
{
	return s->apply.failing_since_ms != 0 || s->copy.failing_since_ms != 0 ||
	       is_disabled_by_error(s, row);
}

static bool is_stuck(const struct subscription *s, const json_t *row)
{
	return worker_watch_is_stuck(&s->apply) || worker_watch_is_stuck(&s->copy) ||
	       is_disabled_by_error(s, row) || json_path_int(row, "worker.blocker") != 0;
}

static const char *state_of(const struct subscription *s, const json_t *row)
{
	return is_stuck(s, row)					 ? "stuck"
	       : !is_enabled(row)				 ? "disabled"
	       : s->apply.failing_since_ms != 0 || s->tables < 0 ? "starting"
	       : s->tables_ready < s->tables			 ? "copying"
								 : "following";
}

/* Returns "" if the subscription works, or if it has only just begun to fail for an unknown cause.
 */
static const char *reason_of(
	const struct subscription *s, const json_t *row, char text[static FIELD_TEXT_BYTES])
{
	bool copies = s->apply.failing_since_ms == 0 && is_enabled(row);
	if (json_path_int(row, "worker.blocker") != 0) {
		snprintf(text, FIELD_TEXT_BYTES, "it waits for a lock of process %" PRId64,
			json_path_int(row, "worker.blocker"));
		return text;
	}
	if (!subscription_fails(s, row))
		return "";
	if (is_enabled(row) && json_path_int(row, "free_workers") <= 0 &&
		(copies || json_path_int(row, "worker.pid") == 0) && s->logged_error[0] == '\0')
		return "max_logical_replication_workers allows no further worker";
	if (s->logged_error[0] != '\0' || s->publisher_error[0] != '\0')
		return s->logged_error[0] != '\0' ? s->logged_error : s->publisher_error;
	return !is_stuck(s, row) ? ""
	       : copies ? "the copy of a table fails or does not start; see the log of PostgreSQL"
			: "its worker fails or does not start; see the log of PostgreSQL";
}

static json_t *integer_if(bool known, int64_t value)
{
	return known ? json_integer(value) : json_null();
}

static json_t *describe(const struct subscription *s, const json_t *row, int64_t now_ms)
{
	char text[FIELD_TEXT_BYTES];
	return json_pack("{s:O,s:O,s:s,s:O,s:O,s:o,s:o,s:o,s:o,s:o}", "name",
		json_object_get(row, "name"), "database", json_object_get(row, "database"), "state",
		state_of(s, row), "enabled", json_object_get(row, "enabled"), "synchronous_commit",
		json_object_get(row, "synchronous_commit"), "lag_bytes",
		integer_if(s->lag_ms != 0, s->lag_bytes), "lag_age_ms",
		integer_if(s->lag_ms != 0, now_ms - s->lag_ms), "tables",
		integer_if(s->tables >= 0, s->tables), "tables_ready",
		integer_if(s->tables >= 0, s->tables_ready), "reason",
		json_string_or_null(reason_of(s, row, text)));
}

static bool are_current(const struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	return f->valid && !f->in_recovery &&
	       ex->subscriptions.generation == ex->server->host.pg.generation;
}

json_t *subscriptions_describe(const struct explain *ex)
{
	const struct subscriptions *subs = &ex->subscriptions;
	json_t *out = json_array();
	for (size_t i = 0; are_current(ex) && i < json_array_size(subs->listed); i++)
		json_array_append_new(out,
			describe(&subs->all[i], json_array_get(subs->listed, i), clock_boot_ms()));
	return out;
}

void subscriptions_publish(struct explain *ex)
{
	struct subscriptions *subs = &ex->subscriptions;
	json_auto_t *all = subscriptions_describe(ex);
	for (size_t i = 0; i < json_array_size(all); i++) {
		json_object_del(json_array_get(all, i), "lag_age_ms");
		json_object_del(json_array_get(all, i), "reason");
	}
	if (json_array_size(all) == 0 ? subs->published == NULL : json_equal(all, subs->published))
		return;
	json_decref(subs->published);
	subs->published = json_array_size(all) > 0 ? json_incref(all) : NULL;
	stale_page(ex->g);
}

/* The cause is told by the words of PostgreSQL 10 to 19, or by those of this agent. */
static const char *advice_for(const char *reason)
{
	static const char *const rows[][2] = {
		{ "waits for a lock", "End the transaction of that process." },
		{ "max_logical_replication_workers",
			"Unless status shows workers_held, raise max_logical_replication_workers and max_worker_processes with pgregentctl edit-config, and run pgregentctl restart --rolling." },
		{ "connect to the publisher",
			"Start the publisher, and let it admit every node of this cluster. "
			"Correct a wrong address or password with ALTER SUBSCRIPTION and CONNECTION." },
		{ "is active for PID", "End that process on the publisher." },
		{ "replication slot",
			"If the publisher has lost the slot, a new one would skip rows. "
			"Then disable the subscription, set its slot_name to NONE, drop it, empty its tables, and create it again." },
		{ "duplicate key",
			"Delete or change the row of this cluster that has the same key; the log of PostgreSQL shows the key." },
		{ "conflict detected",
			"Delete or change the row of this cluster that has the same key; the log of PostgreSQL shows the key." },
		{ "replicated column", "Add its missing columns as the publisher has them." },
		{ "target relation",
			"Create the table as the publisher has it, and then run ALTER SUBSCRIPTION with REFRESH PUBLICATION. Without that, the table's rows are skipped." },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		if (strstr(reason, rows[i][0]) != NULL)
			return rows[i][1];
	}
	return "Correct what the error in the log of PostgreSQL names.";
}

static void detect_stuck(struct explain *ex)
{
	const struct subscriptions *subs = &ex->subscriptions;
	struct fields first = { 0 };
	char text[FIELD_TEXT_BYTES];
	for (size_t i = 0; i < json_array_size(subs->listed); i++) {
		const json_t *row = json_array_get(subs->listed, i);
		const struct subscription *s = &subs->all[i];
		ex->vitals.watched |= is_enabled(row) && !str_eq(state_of(s, row), "following");
		if (!is_stuck(s, row) || first.count++ > 0)
			continue;
		first.subscription = json_path_str(row, "name");
		first.database = json_path_str(row, "database");
		first.state = is_enabled(row) ? NULL : "disabled";
		first.reason = reason_of(s, row, text);
		first.action = advice_for(first.reason);
	}
	if (first.count > 0)
		conditions_hold(&ex->conditions, CONDITION_SUBSCRIPTION_STUCK, &first);
}

void detect_subscriptions(struct explain *ex)
{
	const json_t *first = json_array_get(ex->subscriptions.listed, 0);
	if (json_path_int(first, "weak") > 0 && settings_sync_mode(&ex->g->set) != SYNC_OFF)
		condition_holds(&ex->conditions, CONDITION_SUBSCRIPTION_NOT_SYNCHRONOUS,
			.subscription = json_path_str(first, "name"),
			.database = json_path_str(first, "database"),
			.setting = json_path_str(first, "synchronous_commit"),
			.count = json_path_int(first, "weak"));
	detect_stuck(ex);
}
