/* See refusal.h. Part of pgregentctl. */
#include "ctl/shared/refusal.h"

#include <stdarg.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "common/status/status.h"
#include "ctl/access/view.h"

#define RESPONSE_MS    3000 /* for each of at most three rounds of requests */
#define WARNINGS_MAX   3
#define CANDIDATES_MAX 8
#define LINE_BYTES     (4 * ENTRY_TEXT_BYTES)

/* Text from members is printed with its control characters escaped. */
static void PRINTF(2, 3) print_line(const char *label, const char *fmt, ...)
{
	AUTO(buf) shown = BUF_INIT(4 * LINE_BYTES);
	char text[LINE_BYTES];
	va_list ap;
	va_start(ap, fmt);
	(void)vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	buf_add_shown(&shown, text);
	(void)fflush(stdout);
	(void)fprintf(stderr, "%-8s%s\n", label, buf_str(&shown));
}

/* No response, one to an invalid request, or one that has its reason and what to do. */
static bool has_no_other_reason(const struct answer *a)
{
	return a->status == 0 || a->status == 400 || a->status == 422 ||
	       a->code == REPLY_OPERATION_CONFLICT;
}

static void print_entry(const char *member, const json_t *entry)
{
	print_line("Reason:", "%s: %s", member, member_str(entry, "message"));
	if (member_str(entry, "hint")[0] != '\0')
		print_line("To do:", "%s", member_str(entry, "hint"));
}

/* Patroni responds to an unknown path with its health check, which lacks the array. */
static json_t *document_of(struct answer *a, const char *array_key)
{
	json_auto_t *doc = answer_json_ok(a);
	answer_done(a);
	return json_is_array(json_object_get(doc, array_key)) ? json_incref(doc) : NULL;
}

static json_t *fetch(struct ctl *c, const json_t *member, const char *path, const char *array_key)
{
	struct answer a;
	/* Unlike rest_call, this does not try again when there is no connection. */
	json_auto_t *one = member != NULL ? json_pack("[O]", member) : NULL;
	if (one != NULL)
		rest_get_each(c, one, path, RESPONSE_MS, &a);
	else
		rest_call(c, NULL, "GET", path, NULL, RESPONSE_MS, &a);
	return document_of(&a, array_key);
}

static bool is_entry(const json_t *entry, enum entry_id id)
{
	return entry_named(json_path_str(entry, "name")) == id;
}

/* The member's events since the request was sent. The clocks of two machines may differ, so the
 * time that has passed here is subtracted from the time of the member's document. */
static json_t *events_since(struct ctl *c, const struct refusal *r)
{
	json_auto_t *doc = fetch(c, r->member, "/pgregent/events", "events");
	int64_t since_us = status_time_us(json_object_get(doc, "time")) -
			   (clock_boot_ms() - r->asked_ms + 1) * 1000;
	json_t *out = json_array(), *event;
	size_t index;
	json_array_foreach(json_object_get(doc, "events"), index, event)
	{
		if (status_time_us(json_object_get(event, "time")) >= since_us)
			json_array_append(out, event);
	}
	return out;
}

/* Prints the first events of one kind, because later ones tend to follow from them. */
static unsigned print_events(
	const char *member, const json_t *events, enum entry_id id, unsigned count_max)
{
	unsigned count = 0;
	for (size_t i = 0; i < json_array_size(events) && count < count_max; i++) {
		const json_t *event = json_array_get(events, i);
		if (!is_entry(event, id))
			continue;
		print_line("Reason:", "%s: %s", member, member_str(event, "message"));
		count++;
	}
	return count;
}

/* Conditions of the level INFO describe what somebody has asked for, and refuse nothing. */
static unsigned print_conditions(const json_t *report, enum entry_level level_min)
{
	unsigned count = 0;
	size_t index;
	json_t *condition;
	json_array_foreach(json_object_get(report, "conditions"), index, condition)
	{
		if (entry_level_of_word(member_str(condition, "level")) < level_min ||
			is_entry(condition, CONDITION_NO_FAILOVER_CANDIDATE))
			continue;
		print_entry(member_str(report, "name"), condition);
		count++;
	}
	return count;
}

static void print_why(const struct ctl *c, const char *name)
{
	print_line("To do:", "Run %s why %s, or %s events.", c->prog, name, c->prog);
}

/* True: the request was refused before it reached the worker, so no event is about it. */
bool refusal_explain_access(const char *name, const struct answer *a)
{
	if (a != NULL && a->status == 401) {
		print_line("Reason:",
			"%s: its REST API requires a user name and password, and the request had none or wrong ones",
			name);
		print_line("To do:",
			"Set ctl.authentication in the configuration of pgregentctl to the restapi.authentication of %s.",
			name);
	} else if (a != NULL && a->status == 403) {
		print_line("Reason:", "%s: its REST API does not accept this client: %s", name,
			a->body);
		print_line("To do:",
			"Check restapi.allowlist and restapi.verify_client of %s, and ctl.certfile on this machine.",
			name);
	} else {
		return false;
	}
	return true;
}

/* ---- switchover, failover ---- */

static bool is_candidate(const json_t *status, const json_t *m, const char *named)
{
	const char *name = member_str(m, "name");
	return named[0] != '\0' ? str_eq(name, named)
				: !str_eq(name, json_path_str(status, "leader"));
}

/* Each candidate knows its own conditions better than its member key does. */
static json_t *candidates_of(struct ctl *c, json_t *status, const char *named)
{
	struct answer answers[CANDIDATES_MAX];
	json_t *out = json_array(), *m;
	size_t index;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		if (is_candidate(status, m, named) && json_array_size(out) < CANDIDATES_MAX)
			json_array_append(out, m);
	}
	rest_get_each(c, out, "/pgregent/member", RESPONSE_MS, answers);
	json_array_foreach(out, index, m)
	{
		if (answers[index].status == 0 && answers[index].body != NULL)
			status_mark_unreachable(status, member_str(m, "name"), answers[index].body);
		json_auto_t *report = document_of(&answers[index], "conditions");
		if (str_eq(json_path_str(report, "name"), member_str(m, "name")))
			status_merge_report(status, report);
	}
	return out;
}

static bool has_condition(const json_t *m, enum entry_id id)
{
	const json_t *conditions = json_object_get(m, "conditions");
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		if (is_entry(json_array_get(conditions, i), id))
			return true;
	}
	return false;
}

static void print_found(
	const json_t *status, const json_t *m, enum entry_id id, const struct fields *values)
{
	json_auto_t *stored = json_pack(
		"{s:s,s:o}", "name", entry_of(id)->name, "fields", entry_fields(id, values));
	json_auto_t *entry =
		entry_describe(stored, member_str(m, "name"), member_str(status, "scope"));
	print_entry(member_str(m, "name"), entry);
}

/* A member reports lag only after it has lasted a while, but the leader refuses at once. */
static bool explain_lag(const json_t *status, const json_t *m)
{
	struct fields values = { .bytes = json_path_int(m, "lag_bytes"),
		.limit_bytes = json_path_int(status, "settings.maximum_lag_on_failover") };
	if (values.bytes <= values.limit_bytes || has_condition(m, CONDITION_REPLICA_LAGS))
		return false;
	print_found(status, m, CONDITION_REPLICA_LAGS, &values);
	return true;
}

/* The same holds for a standby that does not stream, or whose walsender delivers nothing (X50).
 * The leader's LSN was read first, so a standby that receives WAL has reached it. */
static bool explain_stream(const json_t *status, const json_t *m)
{
	const json_t *leader = status_member(status, json_path_str(status, "leader"));
	const char *lsn = json_path_str(m, "lsn"), *leader_lsn = json_path_str(leader, "lsn");
	char reason[FIELD_TEXT_BYTES];
	uint64_t at = 0, leader_at = 0;
	if (lsn == NULL || leader_lsn == NULL || !str_to_lsn(lsn, &at) ||
		!str_to_lsn(leader_lsn, &leader_at) || at >= leader_at)
		return false;
	snprintf(reason, sizeof(reason),
		"no new WAL has arrived; its LSN is %s, the leader's is %s, and its state is %s",
		lsn, leader_lsn, member_str(m, "state"));
	print_found(status, m, CONDITION_NOT_STREAMING,
		&(struct fields){ .reason = reason,
			.member = json_path_str(m, "upstream") != NULL
					  ? member_str(m, "upstream")
					  : member_str(leader, "name") });
	return true;
}

static void explain_candidate(
	const struct ctl *c, const json_t *status, const json_t *m, bool refused)
{
	const json_t *obstacle = json_object_get(m, "failover_obstacle");
	enum entry_id id = entry_named(json_path_str(obstacle, "name"));
	/* The hint of the obstacle for lag is meant for a cluster that has lost its leader. */
	bool by_obstacle = id != ENTRY_NONE && id != CONDITION_INELIGIBLE_LAG;
	if (by_obstacle && !has_condition(m, id))
		print_entry(member_str(m, "name"), obstacle);
	bool explained = explain_lag(status, m);
	explained |= print_conditions(m, LEVEL_WARNING) > 0 || by_obstacle;
	if (!explained && !(refused && explain_stream(status, m)))
		print_why(c, member_str(m, "name"));
}

/* The leader's conditions have the command that keeps each slot, with its database and plugin. */
static void explain_slots(struct ctl *c, const struct refusal *r)
{
	json_auto_t *status = fetch(c, r->member, "/pgregent/status", "members");
	const char *name = json_path_str(status, "observer");
	const json_t *conditions = json_object_get(status_member(status, name), "conditions");
	for (size_t i = 0; name != NULL && i < json_array_size(conditions); i++) {
		if (str_eq(member_str(json_array_get(conditions, i), "name"), "slot_not_permanent"))
			print_entry(name, json_array_get(conditions, i));
	}
}

void refusal_explain_handover(struct ctl *c, const struct refusal *r, const char *candidate)
{
	if (r->answer->code == REPLY_SLOT_WOULD_BE_LOST) {
		explain_slots(c, r);
		return;
	}
	/* The response on a transaction has the reason and the option already. */
	if (has_no_other_reason(r->answer) || r->answer->code == REPLY_LONG_TRANSACTION)
		return;
	json_auto_t *status = fetch(c, r->member, "/pgregent/status", "members");
	const char *name = json_path_str(status, "observer");
	if (name == NULL || refusal_explain_access(name, r->answer))
		return;
	json_auto_t *events = events_since(c, r);
	bool refused = print_events(name, events, EVENT_SWITCHOVER_REFUSED, 1) > 0;
	if (print_events(name, events, EVENT_OPERATION_FAILED, 1) == 0 && !refused)
		(void)print_events(name, events, EVENT_LOG_WARNING_LINE, WARNINGS_MAX);
	(void)print_conditions(status_member(status, name), LEVEL_CRITICAL);
	json_auto_t *candidates = candidates_of(c, status, candidate);
	for (size_t i = 0; i < json_array_size(candidates); i++)
		explain_candidate(c, status, json_array_get(candidates, i), refused);
}

/* ---- restart, reinit, reload ---- */

static void explain_restart_conditions(const json_t *report, const json_t *body)
{
	const char *name = member_str(report, "name");
	const char *wanted = json_path_str(body, "postgres_version");
	int version = (int)json_path_int(report, "server_version");
	if (json_object_get(body, "restart_pending") != NULL &&
		!has_condition(report, CONDITION_RESTART_PENDING)) {
		print_line("Reason:", "%s: no changed setting needs a restart", name);
		print_line("To do:", "To restart it regardless, leave out --pending.");
	} else if (wanted != NULL && version == 0) {
		print_line("Reason:",
			"%s: its version is unknown, because PostgreSQL does not respond", name);
		print_line("To do:", "To restart it regardless, leave out --pg-version.");
	} else if (wanted != NULL) {
		print_line("Reason:",
			"%s: it runs PostgreSQL %d.%d, and only versions below %s were to be restarted",
			name, version / 10000, version % 10000, wanted);
		print_line("To do:", "To restart it regardless, leave out --pg-version.");
	}
}

static void explain_busy(const struct ctl *c, const json_t *report)
{
	const char *name = member_str(report, "name"),
		   *work = json_path_str(report, "progress.text");
	if (work == NULL)
		work = json_path_str(report, "operation");
	if (work != NULL)
		print_line("Reason:", "%s: another operation is running: %s", name, work);
	print_line(
		"To do:", "Try again when it has finished; %s status shows its progress.", c->prog);
}

json_t *refusal_report_before(struct ctl *c, const json_t *member)
{
	return fetch(c, member, "/pgregent/member", "conditions");
}

/* The hints of these conditions warn of the restart that has now failed, so they are replaced. */
static bool explain_invalid_files(const struct ctl *c, const json_t *before)
{
	const char *name = member_str(before, "name");
	bool found = false;
	size_t index;
	json_t *condition;
	json_array_foreach(json_object_get(before, "conditions"), index, condition)
	{
		bool hba = is_entry(condition, CONDITION_HBA_INVALID);
		if (!hba && !is_entry(condition, CONDITION_SETTINGS_FILE_INVALID))
			continue;
		found = true;
		print_line("Reason:", "%s: %s", name, member_str(condition, "message"));
		if (hba)
			print_line("To do:",
				"Correct that line in postgresql.pg_hba, with %s edit-config or in the member's file followed by %s reload. "
				"If that setting is not used, edit pg_hba.conf on %s.",
				c->prog, c->prog, name);
		else
			print_line("To do:", "Correct or remove that line on %s.", name);
	}
	return found;
}

static void explain_failure(struct ctl *c, const struct refusal *r, const json_t *report)
{
	const char *name = member_str(report, "name");
	bool is_down = json_path_str(report, "lsn") == NULL;
	if (is_down && explain_invalid_files(c, r->report_before))
		return;
	/* That condition repeats the event. */
	if (!has_condition(report, CONDITION_OPERATION_FAILS)) {
		json_auto_t *events = events_since(c, r);
		if (print_events(name, events, EVENT_OPERATION_FAILED, 1) == 0)
			(void)print_events(name, events, EVENT_LOG_WARNING_LINE, WARNINGS_MAX);
	}
	if (print_conditions(report, LEVEL_WARNING) == 0)
		print_why(c, name);
}

void refusal_explain(struct ctl *c, const struct refusal *r)
{
	if (r->answer != NULL && has_no_other_reason(r->answer))
		return;
	enum reply_code code = r->answer != NULL ? r->answer->code : REPLY_OTHER;
	json_auto_t *report = fetch(c, r->member, "/pgregent/member", "conditions");
	const char *name = json_path_str(report, "name");
	if (name == NULL || refusal_explain_access(name, r->answer))
		return;
	if (code == REPLY_CONDITIONS_UNMET) {
		explain_restart_conditions(report, r->body);
	} else if (code == REPLY_BUSY) {
		explain_busy(c, report);
	} else if (code == REPLY_IS_LEADER) {
		print_line("To do:", "Make another member the leader first, with %s switchover.",
			c->prog);
	} else {
		explain_failure(c, r, report);
	}
}
