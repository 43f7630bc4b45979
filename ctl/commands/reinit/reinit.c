/* reinit: makes the chosen replicas delete their data and take a new base backup. Part of
 * pgregentctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/reinit/from_remote.h"
#include "ctl/shared/bar.h"
#include "ctl/shared/choice.h"
#include "ctl/shared/refusal.h"
#include "ctl/terminal/interrupt.h"
#include "ctl/terminal/prompt.h"

#define POLL_MS 2000

/* True: it has begun. */
static bool reinit_one(
	struct ctl *c, const struct args *a, const char *scope, const json_t *m, bool force)
{
	struct answer ans;
	const char *name = member_str(m, "name");
	if (!choice_reaches(c, "reinitialize", scope, m))
		return false;
	json_t *body = json_object();
	(void)json_object_set_new(body, "force", json_boolean(force));
	(void)json_object_set_new(body, "from_leader", json_boolean(args_has(a, "from-leader")));
	struct refusal refusal = { m, clock_boot_ms(), NULL, &ans, NULL };
	int status_before = c->status;
	rest_call(c, m, "POST", "/reinitialize", body, SHORT_WAIT_MS, &ans);
	json_decref(body);
	bool begun = ans.status == 200;
	if (begun)
		printf("Success: reinitialize for member %s\n", name);
	else
		choice_report(c, "reinitialize", name, &ans);
	if (!begun)
		refusal_explain(c, &refusal);
	bool busy = ans.code == REPLY_BUSY;
	answer_done(&ans);
	if (!busy || force || !prompt_confirm("Do you want to cancel it and reinitialize anyway?"))
		return begun;
	c->status = status_before;
	return reinit_one(c, a, scope, m, true);
}

/* How far a member is that was asked to copy its data anew. */
enum progress { REINIT_OFF, REINIT_GOES_ON, REINIT_DOWN, REINIT_ENDED };

static enum progress progress_of(const char *state)
{
	static const char *const under_way[] = { "creating replica", "starting", "stopping",
		"restarting" };
	if (str_eq(state, "running") || str_eq(state, "streaming"))
		return REINIT_ENDED;
	for (size_t i = 0; i < ARRAY_LEN(under_way); i++)
		if (str_eq(state, under_way[i]))
			return REINIT_GOES_ON;
	return REINIT_DOWN;
}

/* Between its steps a copy that goes well is stopped for a moment, so twice in a row is a failure.
 */
static enum progress look(struct ctl *c, const json_t *m, enum progress before, int64_t asked_ms)
{
	struct answer ans;
	const char *name = member_str(m, "name");
	rest_call(c, m, "GET", "/patroni", NULL, 5000, &ans);
	json_auto_t *doc = answer_json(&ans);
	const char *state = json_path_str(doc, "state");
	enum progress now = state != NULL ? progress_of(state) : REINIT_GOES_ON;
	answer_done(&ans);
	if (now == REINIT_ENDED || (now == REINIT_DOWN && before == REINIT_DOWN))
		bar_end();
	if (now == REINIT_ENDED)
		printf("Reinitialize is completed on: %s\n", name);
	if (now == REINIT_DOWN && before == REINIT_DOWN) {
		printf("Failed: reinitialize for member %s, its PostgreSQL is: %s. See that "
		       "member's log\n",
			name, state);
		refusal_explain(c, &(struct refusal){ .member = m, .asked_ms = asked_ms });
		c->status = 1;
		now = REINIT_ENDED;
	}
	return now == REINIT_ENDED ? REINIT_OFF : now;
}

/* Every 2 s until each member runs again, or has failed. */
static void wait_reinit(struct ctl *c, const struct choice *ch, enum progress *at, int64_t asked_ms)
{
	unsigned before = 0;
	for (;;) {
		AUTO(buf) names = BUF_INIT(LIMIT_MEMBERS * LIMIT_NAME);
		unsigned n = 0;
		for (unsigned i = 0; i < ch->count; i++)
			if (at[i] != REINIT_OFF)
				buf_addf(&names, "%s%s", n++ > 0 ? ", " : "",
					member_str(ch->members[i], "name"));
		if (n == 0)
			return;
		if (n != before)
			printf("Waiting for reinitialize to complete on: %s\n", buf_str(&names));
		(void)fflush(stdout);
		for (unsigned i = 0; n != before && i < ch->count; i++)
			if (at[i] != REINIT_OFF)
				bar_watch(c, ch->members[i]);
		before = n;
		interrupt_sleep(c, POLL_MS);
		for (unsigned i = 0; i < ch->count; i++)
			if (at[i] != REINIT_OFF)
				at[i] = look(c, ch->members[i], at[i], asked_ms);
	}
}

void cmd_reinit(struct ctl *c, const struct args *a)
{
	struct choice ch;
	enum progress at[LIMIT_MEMBERS] = { REINIT_OFF };
	if (args_has(a, "from-remote")) {
		reinit_from_remote(c, a);
		return;
	}
	choice_make(c, a, a->words + 1, a->word_count - 1, "replica", true, &ch);
	choice_ask_table(c, &ch);
	if (ch.count > 0)
		choice_confirm(&ch, "reinitialize", NULL);
	int64_t asked_ms = clock_boot_ms();
	for (unsigned i = 0; i < ch.count; i++)
		if (reinit_one(c, a, ch.v.scope, ch.members[i], ch.force))
			at[i] = REINIT_GOES_ON;
	if (args_has(a, "wait"))
		wait_reinit(c, &ch, at, asked_ms);
	source_done(&ch.v);
}
