/* restart: replicas first and the leader last, and nobody after the first one that failed, so that
 * one wrong setting takes down one replica and not the cluster. Part of pgregentctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/document.h"
#include "ctl/access/groups.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/restart/plan.h"
#include "ctl/commands/restart/restart.h"
#include "ctl/shared/bar.h"
#include "ctl/shared/choice.h"
#include "ctl/shared/refusal.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/when.h"

#define REPLAY_WAIT_MS 30000
#define POLL_MS	       500
#define SETTLE_MS      3000  /* from the configuration to a server's word on it */
#define READ_MS	       15000 /* for members that read the configuration once in loop_wait */

static void narrow(const struct args *a, struct choice *ch, const char *at)
{
	if (args_has(a, "pending") && at[0] == '\0') {
		unsigned n = 0;
		for (unsigned i = 0; i < ch->count; i++)
			if (json_truthy(json_object_get(ch->members[i], "pending_restart")))
				ch->members[n++] = ch->members[i];
		ch->count = n;
	}
	if (args_has(a, "any") && ch->count > 1) {
		ch->members[0] = ch->members[(uint64_t)clock_boot_us() % ch->count];
		ch->count = 1;
	}
}

/* Whoever does not answer is not waited for. */
static bool has_read(struct ctl *c, const json_t *m, const json_t *config)
{
	json_auto_t *own = rest_get_json(c, m, "/config", 2000);
	return own == NULL || json_equal(own, config);
}

/* After a change of the configuration nobody is pending yet: each member has to read it, and to ask
 * its server. Without a wait the command right after edit-config would restart nobody, or some. */
void restart_wait_settled(struct ctl *c, const struct args *a)
{
	int64_t begun_ms = clock_boot_ms(), read_ms = begun_ms, now_ms = begun_ms;
	for (bool all = false; !all && now_ms < read_ms + SETTLE_MS && now_ms < begun_ms + READ_MS;
		now_ms = clock_boot_ms()) {
		struct view v;
		size_t index;
		json_t *m;
		all = true;
		groups_read(c, a->words[0], &v);
		json_array_foreach(json_object_get(v.doc, "members"), index, m)
		{
			if (json_truthy(json_object_get(m, "pending_restart")) ||
				!choice_named(
					a->words + 1, a->word_count - 1, member_str(m, "name")))
				continue;
			all = false;
			if (!has_read(c, m, groups_view_of(&v, m)->config))
				read_ms = clock_boot_ms();
		}
		source_done(&v);
		if (!all)
			interrupt_sleep(c, POLL_MS);
	}
}

/* Two numbers from 10 on, three before. */
void restart_check_version(const char *text)
{
	unsigned parts = 0;
	for (const char *p = text;;) {
		size_t n = strspn(p, "0123456789");
		if (n == 0 || (p[n] != '.' && p[n] != '\0'))
			fail("Invalid PostgreSQL version: %s", text);
		parts++;
		if (p[n] == '\0')
			break;
		p += n + 1;
	}
	size_t zeros = strspn(text, "0");
	bool old = strspn(text + zeros, "0123456789") < 2;
	if (parts < 2 || parts > 3 || (parts == 2 && old))
		fail("Invalid PostgreSQL version format: X.Y or X.Y.Z is accepted: %s", text);
}

static json_t *restart_body(const struct args *a, const struct choice *ch, const char *at)
{
	char version[64] = "";
	json_t *body = json_object();
	const char *given = args_value(a, "pg-version"), *timeout = args_value(a, "timeout");
	if (given == NULL && !ch->force) {
		prompt_text("Restart if the PostgreSQL version is less than provided (e.g. 9.5.2) ",
			"", version, sizeof(version));
		given = version;
	}
	if (args_has(a, "pending"))
		(void)json_object_set_new(body, "restart_pending", json_true());
	if (given != NULL && given[0] != '\0') {
		restart_check_version(given);
		(void)json_object_set_new(body, "postgres_version", json_string(given));
	}
	if (at[0] != '\0')
		(void)json_object_set_new(body, "schedule", json_string(at));
	if (args_has(a, "terminate-transactions"))
		(void)json_object_set_new(body, "terminate_transactions", json_true());
	if (timeout != NULL)
		(void)json_object_set_new(body, "timeout", json_string(timeout));
	return body;
}

enum outcome {
	RESTART_DONE,
	RESTART_REFUSED, /* by the conditions that were given, or for a schedule that is there */
	RESTART_FAILED,	 /* the server is down, nobody knows, or whoever asks is not let in */
};

static enum outcome restart_one(
	struct ctl *c, const struct choice *ch, const json_t *m, const json_t *body, bool scheduled)
{
	struct answer ans;
	const char *name = member_str(m, "name");
	enum outcome result = RESTART_DONE;
	if (!choice_reaches(c, "restart", ch->v.scope, m))
		return RESTART_FAILED;
	if (scheduled && ch->force && json_truthy(json_object_get(m, "scheduled_restart"))) {
		rest_call(c, m, "DELETE", "/restart", NULL, SHORT_WAIT_MS, &ans);
		if (ans.status != 200)
			choice_report(c, "flush scheduled restart", name, &ans);
		answer_done(&ans);
	}
	json_auto_t *before = scheduled ? NULL : refusal_report_before(c, m);
	struct refusal refusal = { m, clock_boot_ms(), body, &ans, before };
	bar_watch(c, m);
	rest_call(c, m, "POST", "/restart", body, 0, &ans);
	bar_end();
	if (ans.status == 200) {
		printf("Success: restart on member %s\n", name);
	} else if (ans.status == 202) {
		printf("Success: restart scheduled on member %s\n", name);
	} else if (ans.status == 409) {
		printf("Failed: another restart is already scheduled on member %s\n", name);
		result = RESTART_REFUSED;
		fail_at_exit(c);
	} else {
		choice_report(c, "restart", name, &ans);
		refusal_explain(c, &refusal);
		result = ans.code == REPLY_CONDITIONS_UNMET ? RESTART_REFUSED : RESTART_FAILED;
	}
	if (result == RESTART_FAILED)
		c->status = 1;
	(void)fflush(stdout);
	answer_done(&ans);
	return result;
}

/* What a member waits to be restarted for: lower values of those settings, anything else, or both.
 */
static void reasons(const json_t *m, bool *out_lowered, bool *out_other)
{
	const char *key;
	json_t *v;
	*out_lowered = *out_other = false;
	json_object_foreach(json_object_get(m, "pending_restart_reason"), key, v)
	{
		const char *was = json_path_str(v, "old_value"),
			   *is = json_path_str(v, "new_value");
		if (was != NULL && is != NULL && rolling_is_limit(key) &&
			strtoll(is, NULL, 10) < strtoll(was, NULL, 10))
			*out_lowered = true;
		else
			*out_other = true;
	}
	if (!*out_lowered)
		*out_other = true;
}

static int64_t position(struct ctl *c, const json_t *m, const char *path)
{
	struct answer ans;
	rest_call(c, m, "GET", "/patroni", NULL, SHORT_WAIT_MS, &ans);
	json_t *doc = answer_json(&ans);
	const json_t *at = json_path(doc, path);
	int64_t lsn = json_is_integer(at) ? json_integer_value(at) : -1;
	json_decref(doc);
	answer_done(&ans);
	return lsn;
}

/* A standby knows its primary's new values when it has replayed what that wrote at its start. */
static void wait_replayed(struct ctl *c, const json_t *m, int64_t lsn)
{
	int64_t until = clock_boot_ms() + REPLAY_WAIT_MS;
	while (lsn > 0 && clock_boot_ms() < until && position(c, m, "xlog.replayed_location") < lsn)
		interrupt_sleep(c, POLL_MS);
}

/* Each group of a Citus cluster has a leader, and LSNs, of its own. */
static void note_position(
	struct ctl *c, const struct choice *ch, const json_t *leader, int64_t *out)
{
	int64_t lsn = position(c, leader, "xlog.location");
	for (unsigned i = 0; i < ch->count; i++)
		if (groups_view_of(&ch->v, ch->members[i]) == groups_view_of(&ch->v, leader))
			out[i] = lsn;
}

enum pass { REPLICAS, LEADER, REPLICAS_AGAIN, PASSES };

/* Now, one after the other. */
static void restart_in_turn(
	struct ctl *c, const struct args *a, const struct choice *ch, const json_t *body)
{
	bool with_leader = false, pending = args_has(a, "pending");
	unsigned done[LIMIT_MEMBERS] = { 0 }, left = 0;
	int64_t leader_at[LIMIT_MEMBERS] = { 0 }; /* of each member's leader, after its restart */
	for (unsigned i = 0; i < ch->count; i++)
		with_leader = with_leader || member_is_leader(ch->members[i]);
	enum outcome last = RESTART_DONE;
	for (int pass = REPLICAS; pass < PASSES && last != RESTART_FAILED; pass++)
		for (unsigned i = 0; i < ch->count && last != RESTART_FAILED; i++) {
			const json_t *m = ch->members[i];
			bool lowered = false, other = true;
			if (pending && with_leader)
				reasons(m, &lowered, &other);
			if (member_is_leader(m) != (pass == LEADER) ||
				(pass == REPLICAS && !other) ||
				(pass == REPLICAS_AGAIN && !lowered))
				continue;
			if (pass == REPLICAS_AGAIN)
				wait_replayed(c, m, leader_at[i]);
			last = restart_one(c, ch, m, body, false);
			done[i]++;
			if (pass == LEADER && last == RESTART_DONE && pending)
				note_position(c, ch, m, leader_at);
		}
	if (last != RESTART_FAILED)
		return;
	AUTO(buf) names = BUF_INIT(LIMIT_MEMBERS * LIMIT_NAME);
	for (unsigned i = 0; i < ch->count; i++)
		if (done[i] == 0)
			buf_addf(&names, "%s%s", left++ > 0 ? ", " : "",
				member_str(ch->members[i], "name"));
	if (left > 0)
		printf("Stopped after the first failure; not restarted: %s\n", buf_str(&names));
}

void cmd_restart(struct ctl *c, const struct args *a)
{
	struct choice ch;
	char at[64], answer[128], question[160], example[40];
	const char *given = args_value(a, "scheduled");
	if (args_has(a, "rolling") || args_has(a, "all") || args_has(a, "step-timeout") ||
		args_has(a, "allow-fewer-standbys")) {
		restart_rolling(c, a);
		return;
	}
	if (args_has(a, "pending") && (given == NULL || str_eq(given, "now")))
		restart_wait_settled(c, a);
	choice_make(c, a, a->words + 1, a->word_count - 1, choice_role(a), false, &ch);
	if (given == NULL && !ch.force) {
		when_example(example, sizeof(example));
		put_format(question, sizeof(question),
			"When should the restart take place (e.g. %s) ", example);
		prompt_text(question, "now", answer, sizeof(answer));
		given = answer;
	}
	if (!when_parse(given != NULL ? given : "now", at, sizeof(at)))
		fail("Unable to parse scheduled timestamp (%s). It should be in an unambiguous format (e.g. ISO 8601)\nSome forms: " WHEN_FORMS,
			given);
	narrow(a, &ch, at);
	choice_ask_table(c, &ch);
	if (at[0] != '\0' && args_has(a, "pending") && !ch.force) {
		if (!prompt_confirm(
			    "The members that are to be restarted at that time might be different from the ones shown. Go on?"))
			fail("Aborted scheduled restart");
	} else {
		choice_confirm(&ch, "restart", at);
	}
	json_t *body = restart_body(a, &ch, at);
	for (unsigned i = 0; i < ch.count && at[0] != '\0'; i++)
		if (document_paused(groups_view_of(&ch.v, ch.members[i])->config))
			fail("Can't schedule restart in the paused state");
	if (at[0] == '\0')
		restart_in_turn(c, a, &ch, body);
	for (unsigned i = 0; i < ch.count && at[0] != '\0'; i++)
		(void)restart_one(c, &ch, ch.members[i], body, true);
	if (at[0] != '\0' && ch.count > 1)
		(void)fprintf(stderr,
			"Note: these %u members restart at the same moment. Name one at a time to keep the others in service.\n",
			ch.count);
	json_decref(body);
	source_done(&ch.v);
}
