/* Which notifications a course of events leads to, and what they say. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "common/config/load/shared.h"
#include "common/config/sections/notify.h"
#include "common/config/show.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/leader_change.h"
#include "common/status/notices.h"

#define WALL_MS	 INT64_C(1800000000000)
#define USUAL	 "no recovery target specified"
#define FAILED	 USUAL "; failover: no sign of life from a"
#define SWITCHED USUAL "; switchover from b, asked for"

/* One member, which observes the status each second. */
struct member_run {
	struct notices notices;
	json_t *status, *last;
	int64_t now_ms;
	bool silent; /* it is not the sender, or the receiver is down */
	struct buf sent;
};

static void member_run_done(struct member_run *m)
{
	json_decref(m->status);
	json_decref(m->last);
	buf_done(&m->sent);
}

static struct member_run healthy(void)
{
	return (struct member_run){ .now_ms = 1000,
		.sent = BUF_INIT(65536),
		.status = json_read_str(
			"{\"scope\":\"s\",\"observer\":\"b\",\"system_identifier\":\"1\",\"time\":"
			"\"t\",\"leader\":\"a\",\"dcs\":{\"reachable\":true},\"history\":[],"
			"\"conditions\":[],\"health\":{\"level\":\"ok\",\"writes\":{\"ok\":true,"
			"\"text\":\"yes\"},\"failover\":{\"text\":\"no: why\"}}}") };
}

static void stay(struct member_run *m, const char *level, int seconds)
{
	json_object_set_new(json_object_get(m->status, "health"), "level", json_string(level));
	for (int i = 0; i < seconds; i++, m->now_ms += 1000) {
		json_auto_t *told = NULL;
		notices_observe(&m->notices, m->status, m->now_ms, WALL_MS + m->now_ms);
		json_t *notice = m->silent ? NULL
					   : notices_next(&m->notices, m->status,
						     WALL_MS + m->now_ms, &told);
		if (notice == NULL)
			continue;
		told_adopt(&m->notices.told, told);
		json_decref(m->last);
		m->last = notice;
		if (json_path_str(notice, "level") != NULL)
			buf_addf(&m->sent, "%s ", json_path_str(notice, "level"));
		else
			buf_addf(&m->sent, "%s:%s>%s ", json_path_str(notice, "event"),
				json_path_str(notice, "previous_leader"),
				json_path_str(notice, "leader"));
	}
}

static void add_condition(struct member_run *m, const char *name, const char *member, json_t *take)
{
	json_auto_t *stored = json_pack("{s:s,s:o}", "name", name, "fields", take);
	json_array_append_new(
		json_object_get(m->status, "conditions"), entry_describe(stored, member, "s"));
}

/* reason NULL: the change leaves no row in the history. */
static void change_leader(struct member_run *m, const char *leader, const char *reason)
{
	json_t *rows = json_object_get(m->status, "history");
	json_object_set_new(m->status, "leader", json_string(leader));
	if (reason != NULL)
		json_array_append_new(rows,
			json_pack("{s:i,s:s,s:s,s:s}", "timeline", (int)json_array_size(rows) + 1,
				"reason", reason, "time", "then", "new_leader", leader));
}

static void test_levels(void **state)
{
	static const struct {
		const char *sent;
		int repeat;
		struct {
			const char *level;
			int seconds;
		} steps[4];
	} rows[] = {
		{ "", 5, { { "critical", 3 }, { "warning", 4 }, { "ok", 60 } } },
		{ "warning ok ", 1, { { "warning", 3600 }, { "ok", 3600 } } },
		{ "critical warning ok ", 1,
			{ { "critical", 15 }, { "warning", 15 }, { "ok", 15 } } },
		{ "critical ok ", 1, { { "critical", 15 }, { "warning", 8 }, { "ok", 15 } } },
		{ "warning ", 1, { { "warning", 9 }, { "critical", 2 }, { "warning", 60 } } },
		/* A fault that never lasts is reported, and only once. */
		{ "warning ", 1000, { { "warning", 3 }, { "ok", 3 } } },
		{ "critical ", 1000, { { "warning", 2 }, { "critical", 2 } } },
		{ "warning ok warning ok warning ok warning ", 200,
			{ { "warning", 15 }, { "ok", 15 } } },
		/* Incidents that are hours apart are no flapping. */
		{ "warning ok warning ok warning ok warning ok warning ok ", 5,
			{ { "ok", 7200 }, { "warning", 15 }, { "ok", 15 } } },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(member_run) m = healthy();
		for (int n = 0; n < rows[i].repeat; n++) {
			for (unsigned k = 0; rows[i].steps[k].level != NULL; k++)
				stay(&m, rows[i].steps[k].level, rows[i].steps[k].seconds);
		}
		const char *sent = buf_str(&m.sent);
		/* Whether the lower of two alternating levels comes first depends on the phase. */
		if (str_eq(rows[i].sent, "critical ") && str_starts(sent, "warning "))
			sent += strlen("warning ");
		assert_string_equal(sent, rows[i].sent);
	}
}

static void test_the_end_of_flapping_is_reported(void **state)
{
	AUTO(member_run) m = healthy();
	(void)state;
	for (int i = 0; i < 100; i++) {
		stay(&m, "warning", 20);
		stay(&m, "ok", 200);
	}
	assert_true(m.sent.len < 8 * strlen("warning ok "));
	assert_non_null(strstr(json_path_str(m.last, "text"), "The level changes often"));
	stay(&m, "ok", 16 * 60);
	assert_string_equal(json_path_str(m.last, "event"), "resolved");
}

static void test_a_lasting_warning_hides_nothing(void **state)
{
	AUTO(member_run) m = healthy();
	(void)state;
	add_condition(&m, "no_automatic_failover", "a", json_object());
	stay(&m, "warning", 3600);
	add_condition(&m, "restart_pending", "a", json_object());
	stay(&m, "warning", 3600);
	assert_string_equal(buf_str(&m.sent), "warning ");
	add_condition(&m, "backup_too_old", "a", json_object());
	stay(&m, "warning", 70);
	assert_string_equal(buf_str(&m.sent), "warning warning ");
	assert_non_null(strstr(json_path_str(m.last, "text"), "backup_too_old"));
	for (int i = 0; i < 180; i++) {
		json_array_remove(json_object_get(m.status, "conditions"), 2);
		stay(&m, "warning", 120);
		add_condition(&m, "backup_too_old", "a", json_object());
		stay(&m, "warning", 120);
	}
	assert_true(m.sent.len < 16 * strlen("warning ")); /* in twelve hours */
}

static void set_writes(struct member_run *m, const char *text)
{
	json_object_set_new(json_object_get(m->status, "health"), "writes",
		json_pack("{s:b,s:s}", "ok", str_starts(text, "yes"), "text", text));
}

static void test_a_change_of_writes_is_told_at_once(void **state)
{
	static const char *const texts[] = {
		"not for all clients: a; see the condition pooler_down",
		"not for all clients: a; see the condition lock_queue", "yes, on a",
		"unknown: the primary is a", "yes, on a"
	};
	AUTO(member_run) m = healthy();
	(void)state;
	stay(&m, "warning", 20);
	for (unsigned i = 0; i < 4 * ARRAY_LEN(texts); i++) {
		buf_reset(&m.sent);
		set_writes(&m, texts[i % ARRAY_LEN(texts)]);
		stay(&m, "warning", 12);
		assert_string_equal(buf_str(&m.sent), "warning ");
		assert_string_equal(json_path_str(m.last, "writes"), texts[i % ARRAY_LEN(texts)]);
	}
	/* Neither a switchover nor another name in the line is such a change. */
	buf_reset(&m.sent);
	set_writes(&m, "no: the cluster has no leader");
	stay(&m, "warning", 3);
	set_writes(&m, "yes, on b");
	stay(&m, "warning", 600);
	assert_string_equal(buf_str(&m.sent), "");
}

static void test_a_cured_critical_is_told_at_once(void **state)
{
	AUTO(member_run) m = healthy();
	(void)state;
	for (int i = 0; i < 10; i++) {
		buf_reset(&m.sent);
		stay(&m, "critical", 40);
		stay(&m, "ok", 12);
		assert_string_equal(buf_str(&m.sent), "critical ok ");
	}
}

static void test_a_replica_gets_time_to_stream_again(void **state)
{
	AUTO(member_run) m = healthy();
	(void)state;
	add_condition(&m, "member_not_streaming", "b", json_object());
	stay(&m, "warning", 25);
	assert_string_equal(buf_str(&m.sent), "");
	stay(&m, "warning", 10);
	assert_string_equal(buf_str(&m.sent), "warning ");
}

static void test_leaders(void **state)
{
	AUTO(member_run) m = healthy();
	(void)state;
	json_object_set_new(m.status, "system_identifier", json_null());
	stay(&m, "critical", 600);
	json_object_set_new(m.status, "system_identifier", json_string("1"));
	stay(&m, "ok", 60);
	assert_string_equal(buf_str(&m.sent), "");
	/* Two changes while the receiver is down, and a promotion of the same member. */
	m.silent = true;
	change_leader(&m, "b", FAILED);
	change_leader(&m, "b", USUAL "; b leads again");
	change_leader(&m, "a", SWITCHED);
	stay(&m, "ok", 60);
	m.silent = false;
	stay(&m, "ok", 60);
	assert_string_equal(buf_str(&m.sent), "failover:a>b switchover:b>a ");
	assert_string_equal(json_path_str(m.last, "cause"), "switchover from b, asked for");
	/* The row comes late, or never. */
	buf_reset(&m.sent);
	change_leader(&m, "c", NULL);
	stay(&m, "ok", 5);
	change_leader(&m, "c", FAILED);
	stay(&m, "ok", 60);
	change_leader(&m, "b", NULL);
	stay(&m, "ok", 60);
	change_leader(&m, "b", FAILED);
	stay(&m, "ok", 60);
	/* A major upgrade empties the history, and Patroni records no cause. */
	json_array_clear(json_object_get(m.status, "history"));
	stay(&m, "ok", 1);
	change_leader(&m, "a", USUAL);
	stay(&m, "ok", 2);
	assert_string_equal(
		buf_str(&m.sent), "failover:a>c leader_changed:c>b leader_changed:b>a ");
}

static void test_another_member_takes_over(void **state)
{
	AUTO(member_run) first = healthy();
	AUTO(member_run) second = healthy();
	AUTO(member_run) cut_off = healthy();
	(void)state;
	second.silent = true;
	stay(&first, "critical", 20);
	stay(&second, "critical", 20);
	stay(&cut_off, "critical", 40);
	assert_string_equal(json_path_str(first.last, "id"), json_path_str(cut_off.last, "id"));
	json_auto_t *told = told_encode(&first.notices.told);
	told_adopt(&second.notices.told, told);
	second.silent = false;
	stay(&second, "critical", 600);
	assert_string_equal(buf_str(&second.sent), "");
	change_leader(&second, "b", FAILED);
	stay(&second, "ok", 20);
	/* What the others remember is older, and changes nothing. */
	told_adopt(&second.notices.told, told);
	stay(&second, "ok", 600);
	assert_string_equal(buf_str(&second.sent), "failover:a>b ok ");
	assert_string_not_equal(json_path_str(first.last, "id"), json_path_str(second.last, "id"));
}

static unsigned count_of(const char *text, char c)
{
	unsigned count = 0;
	for (; *text != '\0'; text++)
		count += *text == c;
	return count;
}

static void test_names_stay_text(void **state)
{
	static const char name[] = "x`\n```\n<!channel> @all <http://h|y> *z*";
	AUTO(member_run) m = healthy();
	char wide[FIELD_TEXT_BYTES] = "";
	(void)state;
	memset(wide, '<', sizeof(wide) - 1);
	json_object_set_new(m.status, "scope", json_string(name));
	add_condition(&m, "database_refuses_sessions", name, json_pack("{s:s}", "database", name));
	add_condition(&m, "setting_rejected", "a", json_pack("{s:s}", "reason", "hunter2"));
	for (int i = 0; i < 100; i++)
		add_condition(&m, "start_fails", "a", json_pack("{s:s}", "reason", wide));
	stay(&m, "warning", 20);
	const char *text = json_path_str(m.last, "text");
	AUTO_FREE char *all = json_dumps(m.last, JSON_COMPACT);
	assert_int_equal(count_of(text, '`'), 2 + 3 + 3);
	assert_true(str_starts(text, "WARNING: cluster `x'") && str_ends(text, "\n```"));
	assert_true(str_starts(strchr(text, '\n') - 1, "`\n```\n"));
	assert_null(strchr(text, '<'));
	assert_true(strlen(text) < 4000 && strlen(all) < NOTICE_BYTES);
	assert_non_null(strstr(text, "further conditions"));
	assert_null(strstr(all, "hunter2"));
	const json_t *listed = json_array_get(json_object_get(m.last, "conditions"), 0);
	assert_string_equal(json_path_str(listed, "member"), name);
	assert_string_equal(json_path_str(m.last, "hint"), json_path_str(listed, "hint"));
}

static void test_kinds_of_change(void **state)
{
	static const struct {
		const char *reason;
		enum leader_change kind;
	} rows[] = { { NULL, CHANGE_OTHER }, { USUAL, CHANGE_OTHER }, { FAILED, CHANGE_FAILOVER },
		{ SWITCHED, CHANGE_SWITCHOVER }, { USUAL "; failover by hand", CHANGE_FAILOVER },
		{ USUAL "; there was no leader", CHANGE_FAILOVER },
		{ USUAL "; automatic switchover from a: why", CHANGE_SWITCHOVER },
		{ USUAL "; failover1 leads again", CHANGE_OTHER } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++)
		assert_int_equal(leader_change_kind(rows[i].reason), rows[i].kind);
}

static void test_the_section(void **state)
{
	static const struct {
		const char *section;
		bool valid;
	} rows[] = { { "{\"secret_url\":\"https://h/TOPSECRET\"}", true },
		{ "{\"command\":\"/bin/my hook\"}", true }, { "null", true },
		{ "{\"secret_url\":\"ftp://h/TOPSECRET\"}", false },
		{ "{\"secret_url\":\"https:///TOPSECRET\"}", false },
		{ "{\"secret_url\":\"https://\"}", false },
		{ "{\"secret_url\":\"http://h/TOPSECRET\\r\\nX: y\"}", false },
		{ "{\"secret_url\":\"http://h/TOPSECRET\",\"command\":\"/bin/x\"}", false },
		{ "{\"url\":\"https://h/TOPSECRET\"}", false },
		{ "\"https://h/TOPSECRET\"", false }, { "{\"command\":\"hook\"}", false },
		{ "{\"command\":1}", false } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct notify_settings set;
		struct err err = ERR_INIT;
		json_auto_t *tree = json_pack(
			"{s:o}", "notify", json_loads(rows[i].section, JSON_DECODE_ANY, NULL));
		json_auto_t *masked = show_without_secrets(tree);
		AUTO_FREE char *shown = json_compact(masked);
		assert_int_equal(notify_settings_read(tree, &set, &err) == ERR_OK, rows[i].valid);
		assert_null(strstr(err.text, "TOPSECRET"));
		assert_null(strstr(shown, "TOPSECRET"));
	}
	json_auto_t *shared = json_read_str("{\"notify\":{\"secret_url\":\"https://h/\"}}");
	json_auto_t *own =
		json_read_str("{\"raft\":{},\"postgresql\":{},\"notify\":{\"command\":\"/x\"}}");
	shared_apply(own, shared);
	assert_null(json_path(own, "notify.secret_url"));
	assert_string_equal(json_path_str(own, "raft.overridden"), "notify");
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_levels),
		cmocka_unit_test(test_the_end_of_flapping_is_reported),
		cmocka_unit_test(test_a_lasting_warning_hides_nothing),
		cmocka_unit_test(test_a_change_of_writes_is_told_at_once),
		cmocka_unit_test(test_a_cured_critical_is_told_at_once),
		cmocka_unit_test(test_a_replica_gets_time_to_stream_again),
		cmocka_unit_test(test_leaders), cmocka_unit_test(test_another_member_takes_over),
		cmocka_unit_test(test_names_stay_text), cmocka_unit_test(test_kinds_of_change),
		cmocka_unit_test(test_the_section) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
