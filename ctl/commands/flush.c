/* flush: cancels a scheduled restart or switchover. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>

#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/choice.h"
#include "ctl/shared/refusal.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/when.h"

static void flush_restart(struct ctl *c, const struct args *a)
{
	struct choice ch;
	choice_make(c, a, a->words + 1, a->word_count - 2, choice_role(a), false, &ch);
	choice_ask_table(c, &ch);
	choice_confirm(&ch, "flush", NULL);
	for (unsigned i = 0; i < ch.count; i++) {
		struct answer ans;
		const char *name = member_str(ch.members[i], "name");
		if (!json_truthy(json_object_get(ch.members[i], "scheduled_restart"))) {
			printf("No scheduled restart for member %s\n", name);
			continue;
		}
		rest_call(c, ch.members[i], "DELETE", "/restart", NULL, SHORT_WAIT_MS, &ans);
		if (ans.status == 200)
			printf("Success: flush scheduled restart for member %s\n", name);
		else
			choice_report(c, "flush scheduled restart", name, &ans);
		(void)refusal_explain_access(name, &ans);
		answer_done(&ans);
	}
	source_done(&ch.v);
}

/* True: the member's answer ends the command. */
static bool flush_at(struct ctl *c, const json_t *m)
{
	struct answer ans;
	const char *name = m != NULL ? member_str(m, "name") : c->socket_member;
	rest_call(c, m, "DELETE", "/switchover", NULL, SHORT_WAIT_MS, &ans);
	bool ends = ans.status == 200 || ans.status == 404;
	if (ends)
		printf("%s: %s\n", ans.status == 200 ? "Success" : "Failed", ans.body);
	else if (ans.status != 0)
		printf("Failed: member=%s, status_code=%ld, (%s)\n", name, ans.status, ans.body);
	else
		(void)fprintf(stderr, "Warning: member %s: %s\n", name, ans.body);
	if (ans.status == 404)
		fail_at_exit(c);
	(void)refusal_explain_access(name, &ans);
	answer_done(&ans);
	return ends;
}

static void flush_switchover(struct ctl *c, const struct args *a)
{
	struct view v;
	source_read(c, a->words[0], &v);
	if (json_object_get(v.doc, "scheduled_switchover") == NULL) {
		printf("No pending scheduled switchover\n");
		source_done(&v);
		return;
	}
	bool done = !c->store && flush_at(c, NULL);
	for (int leader = 1; leader >= 0 && !done && c->store; leader--) {
		size_t index;
		json_t *m;
		json_array_foreach(json_object_get(v.doc, "members"), index,
			m) if (!done && member_str(m, "api_url")[0] != '\0' &&
			       member_is_leader(m) == (leader == 1)) done = flush_at(c, m);
	}
	if (!done) {
		char stamp[48];
		when_stamp(stamp, sizeof(stamp), 5);
		printf("%s Could not find any accessible member of cluster %s\n", stamp, v.scope);
		if (v.c == NULL || source_write(c, DCS_SET_FAILOVER, "{}",
					   dcs_when_read(v.c->failover_version)) != DCS_OK)
			fail("The scheduled switchover could not be removed");
	}
	source_done(&v);
}

void cmd_flush(struct ctl *c, const struct args *a)
{
	const char *what = a->words[a->word_count - 1];
	if (strcmp(what, "restart") == 0)
		flush_restart(c, a);
	else if (strcmp(what, "switchover") == 0)
		flush_switchover(c, a);
	else
		fail_usage(
			"Invalid value for '{restart|switchover}': '%s' is not one of 'restart', 'switchover'.",
			what);
}
