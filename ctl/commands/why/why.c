/* pgregentctl why: the causes of the present state of a cluster or of one member, and of its last
 * change of leader; or the meaning of a rule or a condition. Part of pgregentctl. */
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "common/config/sections/chart.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/rules.h"
#include "common/status/advice.h"
#include "common/status/status.h"
#include "ctl/access/gather.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/why/rule_text.h"
#include "ctl/shared/status_text.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

#define INDENT		 12
#define RECENT_US	 (600 * 1000000LL)
#define RECENT_MAX	 5
#define AFTER_CHANGE_US	 (15 * 1000000LL) /* the losers of a race record it a cycle later */
#define SAME_START_BYTES 40
#define CHANGE_LINES_MAX 14

static int64_t time_of(const json_t *object)
{
	return status_time_us(json_object_get(object, "time"));
}

static bool is_named(const json_t *event, enum entry_id id)
{
	return str_eq(json_path_str(event, "name"), entry_of(id)->name);
}

static bool is_trouble(const json_t *event)
{
	return !str_eq(member_str(event, "level"), "info") &&
	       !str_eq(member_str(event, "kind"), "ended");
}

static void print_heading(const char *text)
{
	printf("\n");
	text_print(COLOUR_BOLD, text);
	printf("\n");
}

/* The last rows, and the hint of each kind of event that has one. */
static void print_events(const json_t *events, size_t most)
{
	json_auto_t *hinted = json_object();
	size_t count = json_array_size(events);
	for (size_t i = count > most ? count - most : 0; i < count; i++) {
		const json_t *event = json_array_get(events, i);
		const char *hint = member_str(event, "hint"), *name = member_str(event, "name");
		events_print_one(event, events_name_columns(events));
		if (hint[0] != '\0' && str_eq(member_str(event, "kind"), "event") &&
			json_object_get(hinted, name) == NULL)
			text_paragraph(COLOUR_BOLD, "  To do:", INDENT, hint);
		json_object_set_new(hinted, name, json_true());
	}
}

/* ---- the last change of leader ---- */

static bool explains_change(const json_t *event, int64_t change_us)
{
	static const enum entry_id steps[] = { EVENT_SWITCHOVER_REQUESTED, EVENT_DEMOTING,
		EVENT_AGENT_STOPPING, EVENT_MEMBER_LEFT, EVENT_LEADER_KEY_FREED };
	if (is_named(event, EVENT_LEADER_RACE_LOST))
		return time_of(event) >= change_us - 1000000;
	if (time_of(event) > change_us)
		return false;
	for (unsigned i = 0; i < ARRAY_LEN(steps); i++) {
		if (is_named(event, steps[i]))
			return true;
	}
	return is_trouble(event) && !is_named(event, EVENT_LOG_WARNING_LINE);
}

/* A failover has its cause up to two ttl earlier: the leader's last renewal, and the lease. */
static json_t *events_of_change(const json_t *status, const json_t *events, int64_t change_us)
{
	int64_t from_us = change_us - 2000 * status_dcs_lease_ms(status);
	json_t *out = json_array(), *event;
	size_t index;
	json_array_foreach(events, index, event)
	{
		if (time_of(event) < from_us || time_of(event) > change_us + AFTER_CHANGE_US)
			continue;
		if (is_named(event, EVENT_LEADER_CHANGED) && time_of(event) < change_us)
			json_array_clear(out);
		else if (time_of(event) == change_us || explains_change(event, change_us))
			json_array_append(out, event);
	}
	return out;
}

static const json_t *last_named(const json_t *events, enum entry_id id, const char *member)
{
	for (size_t i = json_array_size(events); i > 0; i--) {
		const json_t *event = json_array_get(events, i - 1);
		if (is_named(event, id) && str_eq(member_str(event, "member"), member))
			return event;
	}
	return NULL;
}

/* A primary that takes its expired leader key again is not promoted, and adds no row to /history.
 */
static const json_t *change_of(const json_t *events, const json_t *promotion)
{
	const char *leader = member_str(promotion, "new_leader");
	for (size_t i = json_array_size(events); i > 0; i--) {
		const json_t *event = json_array_get(events, i - 1);
		bool later = time_of(promotion) != 0 &&
			     time_of(event) > time_of(promotion) + AFTER_CHANGE_US;
		if (is_named(event, EVENT_LEADER_CHANGED) && !later &&
			(leader[0] == '\0' ||
				str_eq(json_path_str(event, "fields.member"), leader)))
			return event;
	}
	return NULL;
}

static void print_last_change(const json_t *status, const json_t *events)
{
	static const char unhelpful[] = "no recovery target specified; ";
	const json_t *history = json_object_get(status, "history");
	const json_t *row = json_array_get(history, json_array_size(history) - 1);
	const json_t *change = change_of(events, row);
	const char *reason = member_str(row, "reason");
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	if (row == NULL)
		return;
	print_heading("Last change of leader");
	if (time_of(row) != 0)
		text_add_time(&text, time_of(row), false);
	buf_addf(&text, "%s%s was promoted at LSN %s: %s", text.len > 0 ? ": " : "",
		member_str(row, "new_leader")[0] != '\0' ? member_str(row, "new_leader")
							 : "a member",
		member_str(row, "lsn"),
		reason + (str_starts(reason, unhelpful) ? strlen(unhelpful) : 0));
	text_paragraph(COLOUR_NONE, "", 0, buf_str(&text));
	if (change == NULL)
		return;
	json_auto_t *steps = events_of_change(status, events, time_of(change));
	print_events(steps, CHANGE_LINES_MAX);
}

/* Many conditions have a rule's log line as their message. */
static bool repeats_condition(const json_t *status, const json_t *event)
{
	const json_t *conditions = json_object_get(status, "conditions");
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *condition = json_array_get(conditions, i);
		if (str_eq(member_str(condition, "member"), member_str(event, "member")) &&
			strncmp(member_str(condition, "message"), member_str(event, "message"),
				SAME_START_BYTES) == 0)
			return true;
	}
	return false;
}

/* Conditions are left out: those that still hold were printed above. */
static json_t *recent_trouble(const json_t *status, const json_t *events, const char *member)
{
	json_t *recent = json_array(), *event;
	size_t index;
	json_array_foreach(events, index, event)
	{
		if (is_trouble(event) && str_eq(member_str(event, "kind"), "event") &&
			time_of(status) - time_of(event) < RECENT_US &&
			!repeats_condition(status, event) &&
			(member == NULL || str_eq(member_str(event, "member"), member)))
			json_array_append(recent, event);
	}
	return recent;
}

static void print_recent_trouble(const json_t *status, const json_t *events, const char *member)
{
	json_auto_t *recent = recent_trouble(status, events, member);
	if (json_array_size(recent) == 0)
		return;
	print_heading("Latest warnings of the last 10 minutes (pgregentctl events has all)");
	print_events(recent, RECENT_MAX);
}

/* ---- the present ---- */

static bool concerns(const json_t *condition, const char *member)
{
	const char *owner = json_path_str(condition, "member");
	return member == NULL || owner == NULL || str_eq(owner, member);
}

static size_t print_conditions(const json_t *status, const char *member)
{
	const json_t *conditions = json_object_get(status, "conditions");
	size_t shown = 0;
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *condition = json_array_get(conditions, i);
		if (!concerns(condition, member))
			continue;
		printf("\n");
		text_print_condition(status, condition);
		shown++;
	}
	return shown;
}

/* An obstacle that the member also reports as a condition is not repeated. */
static void print_obstacle(const json_t *member)
{
	const json_t *obstacle = json_object_get(member, "failover_obstacle");
	const json_t *conditions = json_object_get(member, "conditions");
	AUTO(buf) text = BUF_INIT(2 * ENTRY_TEXT_BYTES);
	if (!json_is_object(obstacle))
		return;
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		if (str_eq(member_str(json_array_get(conditions, i), "name"),
			    member_str(obstacle, "name")))
			return;
	}
	buf_addf(&text, "%s: %s", member_str(member, "name"), member_str(obstacle, "message"));
	printf("\n");
	text_paragraph(COLOUR_NONE, "Failover:", INDENT, buf_str(&text));
	text_paragraph(COLOUR_BOLD, "  To do:", INDENT, member_str(obstacle, "hint"));
}

static void print_work(const json_t *member)
{
	const char *progress = json_path_str(member, "progress.text");
	const char *work = progress != NULL ? progress : member_str(member, "operation");
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	if (work[0] == '\0')
		return;
	buf_addf(&text, "%s: %s", member_str(member, "name"), work);
	text_paragraph(COLOUR_NONE, "Running:", INDENT, buf_str(&text));
}

static void why_cluster(const json_t *status, const json_t *events)
{
	const json_t *members = json_object_get(status, "members");
	text_print_health(status);
	for (size_t i = 0; i < json_array_size(members); i++)
		print_work(json_array_get(members, i));
	if (print_conditions(status, NULL) == 0)
		printf("\nNo member reports a condition.\n");
	for (size_t i = 0; !json_is_true(json_path(status, "health.failover.ok")) &&
			   i < json_array_size(members);
		i++)
		print_obstacle(json_array_get(members, i));
	print_last_change(status, events);
	print_recent_trouble(status, events, NULL);
}

/* Which slot keeps the most WAL, for the question why pg_wal is large. */
static void print_retention(const json_t *member)
{
	const json_t *slots = json_object_get(member, "slots"), *largest = NULL;
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	json_int_t most = 0, waiting = json_path_int(member, "archive.waiting");
	for (size_t i = 0; i < json_array_size(slots); i++) {
		json_int_t bytes = json_path_int(json_array_get(slots, i), "retained_bytes");
		largest = bytes > most ? json_array_get(slots, i) : largest;
		most = bytes > most ? bytes : most;
	}
	if (largest != NULL) {
		text_of_bytes(most, &text);
		buf_addf(&text, " for replication slot %s", member_str(largest, "name"));
	}
	if (waiting > 0)
		buf_addf(&text, "%s%lld files for the archiver", text.len > 0 ? "; " : "",
			(long long)waiting);
	if (text.len > 0)
		text_paragraph(COLOUR_NONE, "WAL kept:", INDENT, buf_str(&text));
}

static void print_replay_lag(const json_t *member)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	json_int_t bytes = json_path_int(member, "replay_lag_bytes");
	if (bytes <= 0)
		return;
	text_of_bytes(bytes, &text);
	buf_adds(&text, " of the received WAL is not replayed yet");
	text_paragraph(COLOUR_NONE, "Replay:", INDENT, buf_str(&text));
}

static void why_member(const json_t *status, const json_t *events, const json_t *member)
{
	const char *name = member_str(member, "name"), *upstream = member_str(member, "upstream");
	const json_t *race = last_named(events, EVENT_LEADER_RACE_LOST, name);
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	buf_addf(&text, "%s, %s%s%s", member_str(member, "role"), member_str(member, "state"),
		upstream[0] != '\0' ? ", upstream " : "", upstream);
	text_print(COLOUR_BOLD, "Member ");
	text_print(COLOUR_BOLD, name);
	text_paragraph(COLOUR_NONE, ": ", 0, buf_str(&text));
	if (member_str(member, "decision")[0] != '\0')
		text_paragraph(COLOUR_NONE, "Decision:", INDENT, member_str(member, "decision"));
	print_work(member);
	print_replay_lag(member);
	print_retention(member);
	if (!str_eq(name, json_path_str(status, "leader")) &&
		json_is_null(json_object_get(member, "failover_obstacle")))
		text_paragraph(COLOUR_NONE, "Failover:", INDENT, "eligible for promotion");
	print_obstacle(member);
	if (print_conditions(status, name) == 0)
		printf("\n%s\n", str_eq(member_str(member, "source"), "agent")
					 ? "This member reports no condition."
					 : "This member's agent cannot report conditions.");
	if (race != NULL) {
		print_heading("Last leader race that it did not win");
		events_print_one(race, 1);
	}
	print_recent_trouble(status, events, name);
}

/* Takes doc. Each word of the command line gets one line. */
static void print_json(json_t *doc)
{
	if (doc == NULL)
		fail("no memory");
	text_print_json(doc, true);
	json_decref(doc);
}

static json_t *last_change_json(const json_t *status, const json_t *events)
{
	const json_t *history = json_object_get(status, "history");
	json_t *row = json_copy(json_array_get(history, json_array_size(history) - 1));
	const json_t *change = change_of(events, row);
	if (row != NULL)
		json_object_set_new(row, "events",
			change != NULL ? events_of_change(status, events, time_of(change))
				       : json_array());
	return row;
}

/* member: NULL = the whole cluster. */
static void why_json(const json_t *status, const json_t *events, const json_t *member)
{
	const char *name = json_path_str(member, "name");
	json_t *conditions = json_array(), *condition;
	size_t index;
	json_array_foreach(json_object_get(status, "conditions"), index, condition)
	{
		if (concerns(condition, name))
			json_array_append(conditions, condition);
	}
	if (member != NULL)
		print_json(json_pack("{s:s,s:s,s:O,s:o,s:O?,s:o}", "kind", "member", "name", name,
			"member", member, "conditions", conditions, "last_lost_race",
			last_named(events, EVENT_LEADER_RACE_LOST, name), "warnings",
			recent_trouble(status, events, name)));
	else
		print_json(json_pack("{s:s,s:s,s:O?,s:o,s:o?,s:o}", "kind", "cluster", "name",
			member_str(status, "scope"), "health", json_object_get(status, "health"),
			"conditions", conditions, "last_change", last_change_json(status, events),
			"warnings", recent_trouble(status, events, NULL)));
}

/* A member without a key is known by its event or by its replication slot. False: by neither. */
static bool why_absent(const json_t *status, const json_t *events, const char *name, bool json)
{
	const json_t *left = NULL, *missing = NULL;
	char slot[LIMIT_SLOT_NAME];
	size_t index;
	json_t *item;
	str_slot_name(name, slot);
	json_array_foreach(events, index, item)
	{
		if (is_named(item, EVENT_MEMBER_LEFT) &&
			str_eq(json_path_str(item, "fields.member"), name))
			left = item;
	}
	json_array_foreach(json_object_get(status, "conditions"), index, item)
	{
		if (is_named(item, CONDITION_MEMBER_MISSING) &&
			str_eq(json_path_str(item, "fields.slot"), slot))
			missing = item;
	}
	if (left == NULL && missing == NULL)
		return false;
	if (json) {
		print_json(json_pack("{s:s,s:s,s:[O*],s:O?}", "kind", "absent_member", "name", name,
			"conditions", missing, "left", left));
		return true;
	}
	text_print(COLOUR_BOLD, "Member ");
	text_print(COLOUR_BOLD, name);
	text_paragraph(COLOUR_NONE, ": ", 0,
		"it has no key in the DCS, because its agent is stopped or cannot reach the DCS");
	printf("\n");
	if (missing != NULL)
		text_print_condition(status, missing);
	else
		events_print_one(left, 1);
	return true;
}

/* ---- words ---- */

static bool explain_rule(const char *word, bool json)
{
	const struct rule_text *t = rule_text_of(word + (str_starts(word, "rule=") ? 5 : 0));
	if (!json || t == NULL)
		return why_write(stdout, word);
	print_json(json_pack("{s:s,s:s,s:s,s:s,s:s}", "kind", "rule", "name", t->name, "title",
		t->title, "message", t->says, "hint", t->act));
	return true;
}

/* A name is explained also without a usable configuration, so an error in it ends nothing. */
static void choose_advice(const struct ctl *c)
{
	struct local_config config;
	struct err err = ERR_INIT;
	if (c->config_path == NULL || !caller_may_read(c->config_path))
		return;
	if (local_load_for_caller(&config, c->config_path, &err) == ERR_OK)
		advice_set_for_chart(chart_is_used(config.tree));
	local_done(&config);
}

static bool explain_entry(const struct ctl *c, const char *word, bool json)
{
	const char *equals = strchr(word, '=');
	enum entry_id id = entry_named(equals != NULL ? equals + 1 : word);
	if (id == ENTRY_NONE)
		return false;
	choose_advice(c);
	const struct entry *e = entry_of(id);
	const struct entry_check *check = entry_check_of(id);
	bool finding = (e->flags & ONLY_DOCTOR) != 0;
	const char *kind = finding ? "finding" : e->is_condition ? "condition" : "event";
	AUTO(buf) message = BUF_INIT(ENTRY_TEXT_BYTES);
	AUTO(buf) hint = BUF_INIT(ENTRY_TEXT_BYTES);
	entry_render_template(e->message, &message);
	entry_render_template(advice_hint(e), &hint);
	if (json) {
		print_json(json_pack("{s:s,s:s,s:s,s:s,s:s}", "kind", kind, "name", e->name,
			"level", entry_level_word(e->level), "message", buf_str(&message), "hint",
			buf_str(&hint)));
		return true;
	}
	printf("%s: %s %s of level %s\n", e->name, kind[0] == 'e' ? "an" : "a", kind,
		entry_level_word(e->level));
	if (check != NULL && check->alias != NULL)
		text_paragraph(COLOUR_NONE, "Alias:", INDENT, check->alias);
	text_paragraph(COLOUR_NONE, finding ? "When:" : "Message:", INDENT, buf_str(&message));
	if (finding)
		text_paragraph(COLOUR_NONE, "Why:", INDENT, check->why);
	if (hint.len > 0)
		text_paragraph(COLOUR_NONE, "To do:", INDENT, buf_str(&hint));
	return true;
}

static _Noreturn void fail_unknown(const json_t *status, const char *word)
{
	const json_t *members = json_object_get(status, "members");
	AUTO(buf) text = BUF_INIT(LIMIT_MEMBERS * 4 * LIMIT_NAME);
	buf_adds(&text, "there is no rule '");
	buf_add_shown(&text, word);
	buf_adds(&text, "', and no condition or member of that name. The members are:");
	for (size_t i = 0; i < json_array_size(members); i++) {
		buf_adds(&text, i > 0 ? ", " : " ");
		buf_add_shown(&text, member_str(json_array_get(members, i), "name"));
	}
	fail("%s", buf_str(&text));
}

static void why_live(struct ctl *c, const char *cluster, const char *word, bool json)
{
	char context[LIMIT_NAME + 80] = "";
	if (word != NULL)
		snprintf(context, sizeof(context),
			"there is no rule '%s', and could not look for a member of that name: ",
			word);
	fail_context(context, 1);
	source_open(c);
	json_auto_t *status = gather_status(c, source_scope(c, cluster));
	json_auto_t *events = gather_events(c, status, NULL);
	const json_t *member = status_member(status, word);
	fail_context("", 1);
	bool whole = word == NULL || str_eq(word, json_path_str(status, "scope"));
	if (json && (member != NULL || whole))
		why_json(status, events, member);
	else if (member != NULL)
		why_member(status, events, member);
	else if (whole)
		why_cluster(status, events);
	else if (!why_absent(status, events, word, json))
		fail_unknown(status, word);
	source_close(c);
	*c = (struct ctl){ .prog = c->prog,
		.config_path = c->config_path,
		.dcs_url = c->dcs_url,
		.insecure = c->insecure,
		.as_patronictl = c->as_patronictl,
		.group = c->group };
}

/* Members are often named n1 or a2, and rules N1 or A2. A word that is written as the log writes a
 * rule is that rule. Any other spelling is a member if there is one, and the rule otherwise. An
 * error ends a run of pgregentctl, so a child process looks for the member. */
static bool explain_namesake(struct ctl *c, const char *cluster, const char *word, bool json)
{
	const struct rule_text *rule = rule_text_of(word);
	int status;
	if (rule == NULL || str_eq(rule->name, word) || !source_is_available(c))
		return false;
	(void)fflush(stdout);
	pid_t pid = fork();
	if (pid == 0) {
		if (freopen("/dev/null", "w", stderr) == NULL)
			_exit(1);
		why_live(c, cluster, word, json);
		_exit(fflush(stdout) != 0);
	}
	return pid > 0 && waitpid(pid, &status, 0) == pid && status == 0;
}

void cmd_why(struct ctl *c, const struct args *a)
{
	const char *cluster = args_value(a, "cluster"), *member = args_value(a, "member");
	bool json = args_want_json(a);
	if (a->word_count == 0 || member != NULL)
		why_live(c, cluster, member, json);
	for (unsigned i = 0; i < a->word_count; i++) {
		const char *word = a->words[i];
		if (!json && (i > 0 || member != NULL))
			printf("\n");
		if (!explain_namesake(c, cluster, word, json) && !explain_rule(word, json) &&
			!explain_entry(c, word, json))
			why_live(c, cluster, word, json);
	}
}
