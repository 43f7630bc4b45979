/* The documents of the notifications (docs/reference/notifications.md). Slack and Mattermost show
 * the field "text", and ignore the others. No I/O. */
#include <inttypes.h>
#include <string.h>

#include "common/core/hash.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/leader_change.h"
#include "common/status/notices.h"
#include "common/status/withhold.h"

/* Both programs split a message of 4000 characters, which would end its code block too early. */
#define BLOCK_BYTES	 3200
#define LINE_BYTES	 700
#define CONDITIONS_SHOWN 10
#define FENCE		 "```"

/* Names and messages are shown as code, in which neither program reads markup or mentions. Only a
 * backtick could end the code, and both still interpret <!channel> and <URL|label> inside it. */
static void add_inert(struct buf *out, const char *text)
{
	AUTO(buf) shown = BUF_INIT(16 * ENTRY_TEXT_BYTES);
	size_t limit = out->len + LINE_BYTES;
	buf_add_shown(&shown, text != NULL ? text : "unknown");
	for (const char *p = buf_str(&shown); *p != '\0'; p++) {
		if (out->len >= limit && (*p & 0xc0) != 0x80) {
			buf_adds(out, "...");
			return;
		}
		if (*p == '<')
			buf_adds(out, "\u2039");
		else
			buf_add(out, *p == '`' ? "'" : p, 1);
	}
}

static void add_line(struct buf *block, const char *label, const char *text)
{
	buf_addf(block, "%-10s", label);
	add_inert(block, text);
	buf_adds(block, "\n");
}

/* Takes the fields, and adds those that every notification has. A notification that is repeated,
 * also by another member, has the same id, because that depends on what was told before it. */
static json_t *finish(const json_t *status, const char *title, int64_t previous_ms,
	const struct buf *block, json_t *fields)
{
	AUTO(buf) text = BUF_INIT(4 * ENTRY_TEXT_BYTES);
	const json_t *group = json_object_get(status, "citus_group");
	uint64_t id = hash_add_str(HASH_START, json_path_str(status, "scope"));
	id = hash_add(hash_add_str(id, title), (uint64_t)json_integer_value(group));
	buf_addf(&text, "%s: cluster `", title);
	add_inert(&text, json_path_str(status, "scope"));
	buf_adds(&text, "`");
	if (group != NULL)
		buf_addf(&text, ", Citus group %lld", (long long)json_integer_value(group));
	buf_addf(&text, "\n" FENCE "\n%s" FENCE, buf_str(block));
	json_t *doc = json_pack("{s:s,s:o,s:O?,s:O*,s:O?,s:O?}", "text", buf_str(&text), "id",
		json_sprintf("%016" PRIx64, hash_add(id, (uint64_t)previous_ms)), "cluster",
		json_object_get(status, "scope"), "citus_group", group, "sender",
		json_object_get(status, "observer"), "time", json_object_get(status, "time"));
	json_object_update_new(doc, fields);
	return doc;
}

json_t *notice_of_leader(const json_t *status, const struct told_leader *before, const json_t *row)
{
	static const struct {
		const char *event, *title, *hint;
	} kinds[] = {
		[CHANGE_OTHER] = { "leader_changed", "New leader",
			"If this was not planned, pgregentctl why and pgregentctl events show what happened." },
		[CHANGE_SWITCHOVER] = { "switchover", "Switchover",
			"Nothing, if this was planned. Otherwise remove the cause on the previous leader; pgregentctl why shows it." },
		[CHANGE_FAILOVER] = { "failover", "FAILOVER",
			"Check the machine of the previous leader, and start its agent; it then rejoins as a replica. pgregentctl why shows what happened." },
	};
	AUTO(buf) block = BUF_INIT(4 * ENTRY_TEXT_BYTES);
	const char *reason = json_path_str(row, "reason"), *cause = leader_change_cause(reason);
	const char *leader =
		json_path_str(row != NULL ? row : status, row != NULL ? "new_leader" : "leader");
	const char *time = json_path_str(json_path_str(row, "time") != NULL ? row : status, "time");
	enum leader_change kind = leader_change_kind(reason);
	cause = cause != NULL ? cause : "the new leader has recorded none";
	add_line(&block, "Leader:", leader);
	add_line(&block, "Before:", before->name);
	add_line(&block, "Cause:", cause);
	add_line(&block, "To do:", kinds[kind].hint);
	add_line(&block, "Time:", time);
	return finish(status, kinds[kind].title, before->at_ms, &block,
		json_pack("{s:s,s:o,s:o,s:o,s:o,s:s}", "event", kinds[kind].event, "time",
			json_string_or_null(time), "leader", json_string_or_null(leader),
			"previous_leader", json_string_or_null(before->name), "cause",
			json_string_or_null(cause), "hint", kinds[kind].hint));
}

/* Returns false if the block has no room for the condition. */
static bool add_condition(struct buf *block, const json_t *c)
{
	AUTO(buf) lines = BUF_INIT(2 * ENTRY_TEXT_BYTES);
	AUTO(buf) cause = BUF_INIT(2 * ENTRY_TEXT_BYTES);
	const char *member = json_path_or_empty(c, "member");
	buf_addf(&cause, "%s%s%s (%s)", member, member[0] != '\0' ? ": " : "",
		json_path_or_empty(c, "message"), json_path_or_empty(c, "name"));
	buf_adds(&lines, "\n");
	add_line(&lines, "Cause:", buf_str(&cause));
	add_line(&lines, "To do:", json_path_str(c, "hint"));
	if (block->len + lines.len > BLOCK_BYTES)
		return false;
	buf_adds(block, buf_str(&lines));
	return true;
}

static json_t *list_conditions(const json_t *conditions, struct buf *block)
{
	json_t *listed = json_array();
	unsigned omitted = 0;
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *c = json_array_get(conditions, i);
		if (str_eq(json_path_str(c, "level"), "info"))
			continue;
		json_auto_t *row = json_pack("{s:O?,s:O?,s:O?,s:O?,s:O?}", "name",
			json_object_get(c, "name"), "level", json_object_get(c, "level"), "member",
			json_object_get(c, "member"), "message", json_object_get(c, "message"),
			"hint", json_object_get(c, "hint"));
		size_t bytes = json_dumpb(listed, NULL, 0, JSON_COMPACT) +
			       json_dumpb(row, NULL, 0, JSON_COMPACT);
		if (omitted == 0 && json_array_size(listed) < CONDITIONS_SHOWN &&
			bytes < NOTICE_BYTES / 4 && add_condition(block, c))
			json_array_append(listed, row);
		else
			omitted++;
	}
	if (omitted > 0)
		buf_addf(block, "\npgregentctl status lists further conditions: %u\n", omitted);
	return listed;
}

static const char *title_of(
	const char *level, const struct told_status *told, const struct told_status *now)
{
	enum entry_level before = told->level;
	if (str_eq(level, "ok"))
		return "OK again";
	if (now->level == before && now->writes != told->writes && before == LEVEL_WARNING)
		return now->writes == 0 ? "Writes work again, but still WARNING"
					: "Still WARNING, and writes are affected";
	if (now->level == before && now->writes != told->writes)
		return now->writes == 0 ? "Writes work again, but still CRITICAL"
					: "Still CRITICAL, and writes are affected";
	if (str_eq(level, "critical"))
		return before == LEVEL_CRITICAL ? "Still CRITICAL, with other causes" : "CRITICAL";
	return before == LEVEL_CRITICAL	 ? "No longer critical, but WARNING"
	       : before == LEVEL_WARNING ? "Still WARNING, with other causes"
					 : "WARNING";
}

json_t *notice_of_status(const json_t *status, const struct told_status *before,
	const struct told_status *after, int64_t hold_ms)
{
	AUTO(buf) block = BUF_INIT(4 * ENTRY_TEXT_BYTES);
	/* A chat has more readers than the REST API has logins. */
	json_auto_t *parts = json_pack("{s:o?,s:o?}", "health",
		json_deep_copy(json_object_get(status, "health")), "conditions",
		json_deep_copy(json_object_get(status, "conditions")));
	withhold_values(parts, "", json_path_or_empty(status, "scope"));
	const char *level = json_path_or_empty(parts, "health.level");
	const char *writes = json_path_or_empty(parts, "health.writes.text");
	const char *failover = json_path_or_empty(parts, "health.failover.text");
	bool ok = str_eq(level, "ok");
	add_line(&block, "Writes:", writes);
	add_line(&block, "Failover:", failover);
	add_line(&block, "Time:", json_path_str(status, "time"));
	json_t *listed = list_conditions(json_object_get(parts, "conditions"), &block);
	const char *cause = json_path_str(json_array_get(listed, 0), "message");
	const char *hint = json_path_str(json_array_get(listed, 0), "hint");
	if (cause == NULL && !ok) {
		bool writes_fail = !json_is_true(json_path(parts, "health.writes.ok")) &&
				   !json_is_true(json_path(status, "settings.standby_cluster"));
		cause = writes_fail ? writes : failover;
		hint = "Run pgregentctl why, which explains the state of each member.";
		add_line(&block, "To do:", hint);
	}
	if (hold_ms > 0)
		buf_addf(&block,
			"\nThe level changes often. An improvement is reported after %lld min.\n",
			(long long)hold_ms / 60000);
	return finish(status, title_of(level, before, after), before->at_ms, &block,
		json_pack("{s:s,s:s,s:s,s:O?,s:s,s:s,s:s?,s:s?,s:o}", "event",
			ok ? "resolved" : "status", "level", level, "previous_level",
			before->level == LEVEL_INFO ? "ok" : entry_level_word(before->level),
			"leader", json_object_get(status, "leader"), "writes", writes, "failover",
			failover, "cause", cause, "hint", hint, "conditions", listed));
}

json_t *notice_of_test(const json_t *status)
{
	AUTO(buf) block = BUF_INIT(ENTRY_TEXT_BYTES);
	add_line(&block, "Sender:", json_path_str(status, "observer"));
	add_line(&block, "Cause:", "pgregentctl test-notify");
	add_line(&block, "Time:", json_path_str(status, "time"));
	return finish(status, "Test", (int64_t)(hash_add_str(HASH_START, buf_str(&block)) >> 1),
		&block, json_pack("{s:s}", "event", "test"));
}
