/* See notices.h. */
#include "common/status/notices.h"

#include <string.h>

#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define MINUTE_MS 60000
/* A switchover or a restart changes the level for a shorter time, and that is no trouble. */
#define SETTLE_MS 10000
/* After those, a replica needs some time to stream again, and its member key an HA cycle to show
 * that. */
#define REJOIN_MS 30000
/* Trouble that returns within this time adds up, so a fault that comes and goes is reported too. */
#define CALM_MS 30000
/* A longer gap between two observations says nothing of the time between them. */
#define STEP_MAX_MS 2000
/* The end of a warning that returns again and again is reported only after 1 to 16 minutes. */
#define RELAPSE_MS    (30 * MINUTE_MS)
#define RELAPSES_FREE 3
#define DOUBLINGS_MAX 4
/* A lasting warning must not hide later trouble, so other conditions at the same level are reported
 * too, but only every 5 to 80 minutes. */
#define CAUSES_SETTLE_MS MINUTE_MS
#define REPEAT_GAP_MS	 (5 * MINUTE_MS)
#define REPEATS_END_MS	 (180 * MINUTE_MS)
/* A new leader writes the cause to /history after its promotion. A standby leader never does. */
#define HISTORY_WAIT_MS 15000

/* ---- what was told ---- */

json_t *told_encode(const struct told *t)
{
	return json_pack("{s:{s:I,s:o,s:I},s:{s:I,s:i,s:I,s:I,s:I,s:I}}", "leader", "at",
		(json_int_t)t->leader.at_ms, "name", json_string_or_null(t->leader.name),
		"timeline", (json_int_t)t->leader.timeline, "status", "at",
		(json_int_t)t->status.at_ms, "level", (int)t->status.level, "causes",
		(json_int_t)t->status.causes, "relapses", (json_int_t)t->status.relapses, "repeats",
		(json_int_t)t->status.repeats, "writes", (json_int_t)t->status.writes);
}

/* The value comes from the DCS or from another member. */
static int64_t bounded(const json_t *doc, const char *path, int64_t max)
{
	int64_t value = json_path_int(doc, path);
	return value < 0 ? 0 : value > max ? max : value;
}

void told_adopt(struct told *t, const json_t *doc)
{
	int64_t leader_at_ms = bounded(doc, "leader.at", INT64_MAX / 2);
	int64_t status_at_ms = bounded(doc, "status.at", INT64_MAX / 2);
	if (leader_at_ms > t->leader.at_ms) {
		t->leader.at_ms = leader_at_ms;
		t->leader.timeline = json_path_int(doc, "leader.timeline");
		str_copy_or_empty(
			t->leader.name, sizeof(t->leader.name), json_path_str(doc, "leader.name"));
	}
	if (status_at_ms > t->status.at_ms)
		t->status = (struct told_status){ .at_ms = status_at_ms,
			.level = (enum entry_level)bounded(doc, "status.level", LEVEL_CRITICAL),
			.causes = json_path_int(doc, "status.causes"),
			.writes = json_path_int(doc, "status.writes"),
			.relapses = bounded(doc, "status.relapses", INT32_MAX),
			.repeats = bounded(doc, "status.repeats", INT32_MAX) };
}

/* The clock of the previous sender may be ahead. */
static int64_t later_than(int64_t at_ms, int64_t wall_ms)
{
	return wall_ms > at_ms ? wall_ms : at_ms + 1;
}

/* ---- observing ---- */

/* Without the DCS a member cannot know who leads. */
static const char *leader_of(const json_t *status)
{
	return json_is_true(json_path(status, "dcs.reachable")) ? json_path_str(status, "leader")
								: NULL;
}

static int64_t last_timeline(const json_t *status)
{
	const json_t *rows = json_object_get(status, "history");
	return json_path_int(json_array_get(rows, json_array_size(rows) - 1), "timeline");
}

/* A sum does not depend on the order of the conditions. */
static int64_t hash_of_causes(const json_t *status)
{
	const json_t *conditions = json_object_get(status, "conditions");
	uint64_t sum = 0;
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *c = json_array_get(conditions, i);
		if (!str_eq(json_path_str(c, "level"), "info"))
			sum += hash_add_str(hash_add_str(HASH_START, json_path_str(c, "name")),
				json_path_str(c, "member"));
	}
	return (int64_t)(sum & INT32_MAX);
}

/* The text also has names and numbers that change without a change for the clients. So only its
 * first word counts, and the condition that keeps some clients from writing. */
static int64_t hash_of_writes(const json_t *status)
{
	const char *text = json_path_or_empty(status, "health.writes.text");
	const char *condition = strstr(text, "; see the condition ");
	if (json_is_true(json_path(status, "health.writes.ok")) ||
		json_is_true(json_path(status, "settings.standby_cluster")))
		return 0;
	uint64_t hash = hash_add_bytes(HASH_START, text, strcspn(text, ":"));
	return (int64_t)(hash_add_str(hash, condition) & INT32_MAX) | 1;
}

/* Whether the only trouble is a replica that does not stream, without a known cause. */
static bool awaits_replica(const json_t *status)
{
	const json_t *conditions = json_object_get(status, "conditions");
	bool awaits = false;
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *c = json_array_get(conditions, i);
		if (entry_named(json_path_str(c, "name")) == CONDITION_MEMBER_NOT_STREAMING)
			awaits = true;
		else if (!str_eq(json_path_str(c, "level"), "info"))
			return false;
	}
	return awaits && str_eq(json_path_str(status, "health.level"), "warning");
}

static void track(int64_t *since_ms, bool holds, int64_t now_ms)
{
	if (!holds || *since_ms == 0)
		*since_ms = holds ? now_ms : 0;
}

static bool has_lasted(const struct notices *n, int64_t since_ms, int64_t duration_ms)
{
	return since_ms != 0 && n->observed_ms - since_ms >= duration_ms;
}

static void observe_leader(struct notices *n, const json_t *status, int64_t wall_ms)
{
	struct told_leader *told = &n->told.leader;
	const char *leader = leader_of(status);
	/* The first leader is no change, and a bootstrap is no trouble. */
	if (told->at_ms == 0 && leader != NULL &&
		json_path_str(status, "system_identifier") != NULL) {
		*told = (struct told_leader){ .at_ms = wall_ms, .timeline = last_timeline(status) };
		str_copy_or_empty(told->name, sizeof(told->name), leader);
	}
	/* A major upgrade begins the timelines again. */
	if (leader != NULL && told->timeline > last_timeline(status))
		told->timeline = last_timeline(status);
	track(&n->other_leader_since_ms,
		told->at_ms != 0 && leader != NULL && !str_eq(leader, told->name), n->observed_ms);
}

static bool is_bootstrapping(const struct notices *n, const json_t *status)
{
	return n->told.leader.at_ms == 0 && json_path_str(status, "system_identifier") == NULL;
}

/* Short failures of writes add up, as those of the level do. */
static void observe_writes(struct notices *n, int64_t writes, int64_t step_ms)
{
	if (n->writes != 0)
		n->untold_writes_ms += step_ms < STEP_MAX_MS ? step_ms : STEP_MAX_MS;
	if (writes != n->writes || n->writes_since_ms == 0)
		n->writes_since_ms = n->observed_ms;
	n->writes = writes;
	if (n->told.status.writes != 0 ||
		(writes == 0 && has_lasted(n, n->writes_since_ms, CALM_MS)))
		n->untold_writes_ms = 0;
}

void notices_observe(struct notices *n, const json_t *status, int64_t now_ms, int64_t wall_ms)
{
	const char *word = json_path_str(status, "health.level");
	int64_t step_ms = now_ms - n->observed_ms;
	enum entry_level before = n->level;
	n->observed_ms = now_ms;
	observe_leader(n, status, wall_ms);
	n->level = is_bootstrapping(n, status) ? n->told.status.level
		   : str_eq(word, "ok")	       ? LEVEL_INFO
					       : entry_level_of_word(word);
	n->causes = hash_of_causes(status);
	n->settle_ms = awaits_replica(status)
			       ? REJOIN_MS + json_path_int(status, "settings.loop_wait_ms")
			       : SETTLE_MS;
	observe_writes(n,
		is_bootstrapping(n, status) ? n->told.status.writes : hash_of_writes(status),
		step_ms);
	for (enum entry_level level = LEVEL_WARNING; level <= LEVEL_CRITICAL; level++) {
		track(&n->below_since_ms[level], n->level < level, now_ms);
		if (before >= level)
			n->untold_ms[level] += step_ms < STEP_MAX_MS ? step_ms : STEP_MAX_MS;
		if (n->told.status.level >= level ||
			has_lasted(n, n->below_since_ms[level], CALM_MS))
			n->untold_ms[level] = 0;
	}
	track(&n->other_causes_since_ms,
		n->level == n->told.status.level && n->level != LEVEL_INFO &&
			n->causes != n->told.status.causes,
		now_ms);
}

bool notices_are_waiting(const struct notices *n)
{
	return n->level != n->told.status.level || n->writes != n->told.status.writes ||
	       n->other_leader_since_ms != 0;
}

/* ---- what is due ---- */

/* The rows keep each change, so none is skipped while the receiver is down. */
static const json_t *untold_row(const struct told_leader *told, const json_t *status)
{
	const json_t *rows = json_object_get(status, "history");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		const json_t *row = json_array_get(rows, i);
		const char *leader = json_path_str(row, "new_leader");
		if (json_path_int(row, "timeline") > told->timeline && leader != NULL &&
			!str_eq(leader, told->name))
			return row;
	}
	return NULL;
}

static json_t *next_of_leader(
	const struct notices *n, const json_t *status, int64_t wall_ms, struct told_leader *out)
{
	const struct told_leader *told = &n->told.leader;
	if (told->at_ms == 0 || leader_of(status) == NULL)
		return NULL;
	const json_t *row = untold_row(told, status);
	if (row == NULL && !has_lasted(n, n->other_leader_since_ms, HISTORY_WAIT_MS))
		return NULL;
	out->at_ms = later_than(told->at_ms, wall_ms);
	out->timeline = row != NULL ? json_path_int(row, "timeline") : last_timeline(status);
	str_copy_or_empty(out->name, sizeof(out->name),
		row != NULL ? json_path_str(row, "new_leader") : leader_of(status));
	return notice_of_leader(status, told, row);
}

static int64_t doubled(int64_t ms, int64_t times)
{
	return ms << (times < DOUBLINGS_MAX ? times : DOUBLINGS_MAX);
}

static int64_t hold_of(const struct told_status *told)
{
	return told->relapses < RELAPSES_FREE || told->level == LEVEL_CRITICAL
		       ? SETTLE_MS
		       : doubled(MINUTE_MS, told->relapses - RELAPSES_FREE);
}

/* No earlier notification delays this one. */
static bool writes_are_due(const struct notices *n)
{
	return n->writes != n->told.status.writes &&
	       (has_lasted(n, n->writes_since_ms, SETTLE_MS) || n->untold_writes_ms >= SETTLE_MS);
}

static bool status_is_due(const struct notices *n, int64_t age_ms)
{
	const struct told_status *told = &n->told.status;
	if (writes_are_due(n))
		return true;
	if (n->level > told->level)
		return n->untold_ms[n->level] >= n->settle_ms;
	if (n->level < told->level)
		return has_lasted(n, n->below_since_ms[n->level + 1], hold_of(told));
	return has_lasted(n, n->other_causes_since_ms, CAUSES_SETTLE_MS) &&
	       age_ms >= doubled(REPEAT_GAP_MS, told->repeats);
}

static json_t *next_of_status(
	const struct notices *n, const json_t *status, int64_t wall_ms, struct told_status *out)
{
	const struct told_status *told = &n->told.status;
	/* After the clock was set back, the age is unknown, and must not stop the notifications. */
	int64_t age_ms = wall_ms + MINUTE_MS < told->at_ms ? INT64_MAX : wall_ms - told->at_ms;
	if (!status_is_due(n, age_ms))
		return NULL;
	*out = (struct told_status){ .at_ms = later_than(told->at_ms, wall_ms),
		.level = n->level,
		.causes = n->causes,
		.writes = n->writes,
		.relapses = age_ms < RELAPSE_MS ? told->relapses + (n->level > told->level) : 0,
		.repeats = n->level == told->level && age_ms < REPEATS_END_MS
				   ? told->repeats + (n->writes == told->writes)
				   : 0 };
	bool flaps = n->level > told->level && hold_of(out) > SETTLE_MS;
	return notice_of_status(status, told, out, flaps ? hold_of(out) : 0);
}

json_t *notices_next(
	const struct notices *n, const json_t *status, int64_t wall_ms, json_t **out_told)
{
	struct told after;
	memset(&after, 0, sizeof(after));
	json_t *notice = next_of_leader(n, status, wall_ms, &after.leader);
	if (notice == NULL)
		notice = next_of_status(n, status, wall_ms, &after.status);
	if (notice != NULL)
		*out_told = told_encode(&after);
	return notice;
}
